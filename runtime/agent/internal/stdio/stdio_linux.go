// Package stdio connects a command to its user, through pipes or a pseudo terminal.
package stdio

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// Files holds both sides of a command's standard streams.
type Files struct {
	// Theirs are the command's descriptors 0, 1 and 2.
	Theirs   [3]*os.File
	ours     [3]*os.File
	terminal bool
}

// Open returns a terminal of a size, or pipes if size is nil.
func Open(size *api.WindowSize) (*Files, error) {
	f := &Files{terminal: size != nil}
	var err error
	if f.terminal {
		err = f.openTerminal(*size)
	} else {
		f.Theirs[0], f.ours[0], err = os.Pipe()
		for fd := 1; fd <= 2 && err == nil; fd++ {
			f.ours[fd], f.Theirs[fd], err = os.Pipe()
		}
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("open standard streams: %w", err)
	}
	return f, nil
}

func (f *Files) openTerminal(size api.WindowSize) error {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	f.ours = [3]*os.File{master, master}
	var number uint32
	err = control(master, func(fd int) (err error) {
		number, err = unix.IoctlGetUint32(fd, unix.TIOCGPTN)
		return errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	})
	if err != nil {
		return err
	}
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	f.Theirs = [3]*os.File{tty, tty, tty}
	return errors.Join(err, f.resize(size))
}

// control calls do with a file's descriptor. File.Fd would make the file blocking.
func control(f *os.File, do func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = do(int(fd)) }); closed != nil {
		return closed
	}
	return err
}

func (f *Files) resize(size api.WindowSize) error {
	return control(f.ours[0], func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Columns})
	})
}

// HangUp closes the terminal, if there is one. An interactive shell ends by that, and not by SIGTERM.
func (f *Files) HangUp() {
	if f.terminal {
		_ = f.ours[0].Close()
	}
}

// Close closes all files.
func (f *Files) Close() {
	for fd := range f.ours {
		_, _ = f.ours[fd].Close(), f.Theirs[fd].Close() // some are nil, or closed already
	}
}

// Copy connects the files to streams. It returns once ended is closed and all output is written.
func (f *Files) Copy(streams api.ExecStreams, ended <-chan struct{}) {
	go f.copyInput(streams.Stdin) // see [api.ExecStreams.Stdin]
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { copyOutput(streams.Stdout, f.ours[1]) })
	if !f.terminal {
		wg.Go(func() { copyOutput(streams.Stderr, f.ours[2]) })
	}
	for sizes := streams.Resized; ; {
		select {
		case size, ok := <-sizes:
			if !ok || f.resize(size) != nil {
				sizes = nil
			}
		case <-ended:
			for _, out := range f.ours[1:] {
				_ = out.SetReadDeadline(time.Now()) // wakes copyOutput
			}
			return
		}
	}
}

// copyInput passes on the input. If that breaks off, the command sees no end of file: it must not take a
// part for the whole.
func (f *Files) copyInput(in io.Reader) {
	if in != nil {
		if _, err := io.Copy(f.ours[0], in); err != nil {
			return
		}
	}
	if f.terminal {
		_, _ = f.ours[0].WriteString("\x04") // Ctrl-D
		return
	}
	_ = f.ours[0].Close()
}

// maxRest is the most that a pipe holds, unless root has raised fs.pipe-max-size.
const maxRest = 1 << 20

// copyOutput copies until the file's deadline, and then the rest of its buffer. It waits for no end of
// file, because a daemon that the command has left behind may hold the other side for ever.
func copyOutput(to io.Writer, from *os.File) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			break
		}
		_, _ = to.Write(buf[:n]) // without a user, the command must not block while it ends
	}
	for rest, n := maxRest, 0; rest > 0; rest -= n {
		if control(from, func(fd int) (err error) { n, err = unix.Read(fd, buf); return err }) != nil || n == 0 {
			return
		}
		_, _ = to.Write(buf[:n])
	}
}
