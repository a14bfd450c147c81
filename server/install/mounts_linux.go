package install

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// unmountBelow unmounts everything in a directory, the last mount first. A busy mount is an error:
// its files may be somebody else's.
func unmountBelow(path string) error {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return fmt.Errorf("list mounts: %w", err)
	}
	for _, at := range slices.Backward(mountsBelow(string(table), path)) {
		if err := unix.Unmount(at, unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", at, err)
		}
	}
	return nil
}

// mountsBelow reads the kernel's table of mounts, as proc(5) describes it.
func mountsBelow(table, path string) (out []string) {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		// Spaces and the like are octal there, as in Go.
		at, err := strconv.Unquote(`"` + strings.ReplaceAll(fields[4], `"`, `\"`) + `"`)
		if err == nil && strings.HasPrefix(at, path+"/") {
			out = append(out, at)
		}
	}
	return out
}
