package archive

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/tree"
)

// Copy makes the tree below from anew below to, which should be empty, as if it had been sent
// as an archive. Where the file system can do so, files share their blocks on disk until one
// of them is written to. room is called as by [Extract].
func Copy(ctx context.Context, from, to *os.Root, room func() error) error {
	x := newReader(ctx, to)
	x.room = room
	x.clone = func(to, from *os.File, size int64) error {
		if err := share(to, from); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		return x.fill(to, size, from)
	}
	return duplicate(ctx, from, x)
}

// Clone is Copy where blocks can be shared, and else fails with errors.ErrUnsupported.
func Clone(ctx context.Context, from, to *os.Root) error {
	x := newReader(ctx, to)
	x.clone = func(to, from *os.File, _ int64) error { return share(to, from) }
	return duplicate(ctx, from, x)
}

func share(to, from *os.File) error {
	err := unix.IoctlFileClone(int(to.Fd()), int(from.Fd()))
	switch {
	case errors.Is(err, unix.EXDEV), errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOTTY):
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	default:
		return err
	}
}

func duplicate(ctx context.Context, from *os.Root, x *reader) error {
	defer x.close()
	a := writer{ctx: ctx, names: make(map[inode]*names), put: func(h *tar.Header, f *os.File) error {
		return x.entry(h, f)
	}}
	if err := errors.Join(tree.WalkData(from, a.add), x.finish()); err != nil {
		return fmt.Errorf("copy data: %w", err)
	}
	return nil
}
