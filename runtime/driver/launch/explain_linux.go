//go:build amd64 || arm64

package launch

import (
	"bufio"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
)

// Executable returns the error that Start would return for a program that the kernel refuses to
// execute. It is for a driver that has another program execute it.
func Executable(path string) error {
	if errno := refusal(path); errno != 0 {
		return &StepError{What: "execute " + path, Err: explainExec(path, errno)}
	}
	return nil
}

// refusal returns the errno of execve, as far as the file tells; 0 when execve would succeed.
func refusal(path string) syscall.Errno {
	info, err := os.Stat(path)
	if err != nil {
		errno, _ := errors.AsType[syscall.Errno](err)
		return errno
	}
	if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
		return syscall.EACCES
	}
	f, err := openProgram(path)
	if err != nil {
		return 0 // may be executed all the same
	}
	defer f.Close() //nolint:errcheck // only read from
	var magic [4]byte
	n, _ := io.ReadFull(f, magic[:])
	if head := string(magic[:n]); head != elf.ELFMAG && !strings.HasPrefix(head, "#!") {
		return syscall.ENOEXEC
	}
	if interpreter := InterpreterOf(path); interpreter != "" {
		if _, err := os.Stat(interpreter); errors.Is(err, os.ErrNotExist) {
			return syscall.ENOENT
		}
	}
	return 0
}

// explainExec says why a program could not be executed where the errno leaves that open: "no such
// file or directory" may mean the program's interpreter.
func explainExec(path string, errno syscall.Errno) error {
	info, err := os.Stat(path)
	if err != nil {
		return errno
	}
	switch {
	case info.IsDir():
		return fmt.Errorf("%w: it is a directory", errno)
	case errno == syscall.EACCES && info.Mode()&0o111 == 0:
		return fmt.Errorf("%w: the file is not executable (mode %#o)", errno, info.Mode().Perm())
	case errno == syscall.EACCES:
		return fmt.Errorf("%w: check the permissions of the file and its directories, and for a noexec mount", errno)
	case errno == syscall.ENOEXEC && hasByteOrderMark(path):
		return fmt.Errorf("%w: a byte order mark stands before its #! line: save it as plain UTF-8", errno)
	case errno == syscall.ENOEXEC:
		return fmt.Errorf("%w: neither a program for this machine nor a script with a #! line", errno)
	}
	interpreter := InterpreterOf(path)
	if strings.HasSuffix(interpreter, "\r") {
		return fmt.Errorf("%w: the script has Windows line endings: convert it with dos2unix", errno)
	}
	if interpreter == "" {
		return errno
	}
	if _, err := os.Stat(interpreter); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: its interpreter %s is missing", errno, interpreter)
	}
	return errno
}

// InterpreterOf returns the program that the kernel runs a file with: what its #! line
// or, in a dynamically linked ELF file, its program header names. "" for none.
func InterpreterOf(path string) string {
	f, err := openProgram(path)
	if err != nil {
		return ""
	}
	defer f.Close() //nolint:errcheck // only read from
	line, err := bufio.NewReader(io.LimitReader(f, 256)).ReadString('\n')
	if rest, ok := strings.CutPrefix(line, "#!"); ok {
		if words := strings.FieldsFunc(rest, func(r rune) bool { return r == ' ' || r == '\t' || r == '\n' }); len(words) > 0 {
			return words[0]
		}
		return ""
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return ""
	}
	return loaderOf(f)
}

// loaderOf returns the interpreter of a 64-bit ELF file. Package elf would also read the sections, and a
// hostile file can make those gigabytes.
func loaderOf(f io.ReaderAt) string {
	const mostSegments, mostPath = 64, 4096
	read := func(at uint64, into any) bool {
		return at < 1<<40 && binary.Read(io.NewSectionReader(f, int64(at), mostPath), binary.NativeEndian, into) == nil
	}
	var head elf.Header64
	if !read(0, &head) || string(head.Ident[:4]) != elf.ELFMAG || elf.Class(head.Ident[elf.EI_CLASS]) != elf.ELFCLASS64 {
		return ""
	}
	segments := make([]elf.Prog64, min(head.Phnum, mostSegments))
	if !read(head.Phoff, segments) {
		return ""
	}
	for _, p := range segments {
		if elf.ProgType(p.Type) == elf.PT_INTERP && p.Filesz < mostPath {
			if name := make([]byte, p.Filesz); read(p.Off, name) {
				return strings.TrimRight(string(name), "\x00")
			}
		}
	}
	return ""
}

// openProgram does not wait for a FIFO that has taken the program's place.
func openProgram(path string) (*os.File, error) {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), path)
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(syscall.EACCES, f.Close())
	}
	return f, nil
}

func hasByteOrderMark(path string) bool {
	f, err := openProgram(path)
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read from
	head := make([]byte, 4)
	_, _ = io.ReadFull(f, head) // a shorter file has none
	return string(head) == "\xef\xbb\xbf#" || string(head) == "\xff\xfe#\x00"
}
