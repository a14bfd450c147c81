package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const loopControl = "/dev/loop-control"

// attach returns the loop device of an image. The device goes when it is neither mounted nor open.
// An image never has two devices: it may be mounted in another mount namespace, which this process
// does not see, and two mounts of the same blocks would destroy the file system.
func attach(image string) (*os.File, error) {
	devices, err := filepath.Glob("/sys/block/loop*")
	if err != nil {
		return nil, err
	}
	for _, device := range devices {
		if backingFile(device) == filepath.Base(image) {
			return os.OpenFile("/dev/"+filepath.Base(device), os.O_RDWR, 0)
		}
	}
	f, err := os.OpenFile(image, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // the device has its own
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close() //nolint:errcheck // nothing is written
	for {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}
		device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		config := unix.LoopConfig{Fd: uint32(f.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
		err = unix.IoctlLoopConfigure(int(device.Fd()), &config)
		if err == nil {
			return device, nil
		}
		err = errors.Join(fmt.Errorf("set up %s: %w", device.Name(), err), device.Close())
		if !errors.Is(err, unix.EBUSY) { // else somebody was faster
			return nil, err
		}
	}
}

// backingFile returns the name of the file behind a loop device, which sysfs has at path;
// "" for any other device.
func backingFile(path string) string {
	b, err := os.ReadFile(filepath.Join(path, "loop", "backing_file"))
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(filepath.Base(strings.TrimSpace(string(b))), " (deleted)")
}

// enlarge gives an image, its device and the file system that is mounted from it a new size.
func enlarge(image string, size int64, loop, mounted *os.File) error {
	if err := os.Truncate(image, size); err != nil {
		return err
	}
	if err := unix.IoctlSetInt(int(loop.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return fmt.Errorf("enlarge %s: %w", loop.Name(), err)
	}
	blocks := uint64(size) / imageBlock
	return ioctl(mounted, resizeTo, &blocks)
}
