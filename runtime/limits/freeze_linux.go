package limits

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// Freeze returns once no thread in an instance's cgroup runs. Without a cgroup or a freezer the error
// is [errors.ErrUnsupported]. After an error nothing is frozen.
func (g *Groups) Freeze(ctx context.Context, ref api.Ref) (thaw func() error, err error) {
	f, err := g.openFreezer(ref) // it stays open: a thaw must not fail for want of a descriptor
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteString("1"); err == nil {
		err = within.Poll(ctx, func() (bool, error) {
			events, err := os.ReadFile(g.path(ref.String(), "cgroup.events"))
			return strings.Contains(string(events), "frozen 1"), err
		})
	}
	if err != nil && !removed(err) {
		return nil, errors.Join(fmt.Errorf("freeze cgroup: %w", err), closeFreezer(f))
	}
	return func() error { return closeFreezer(f) }, nil
}

// Thaw continues what an earlier ten has left frozen. Its errors are those of [Groups.Freeze].
func (g *Groups) Thaw(ref api.Ref) error {
	f, err := g.openFreezer(ref)
	if err != nil {
		return err
	}
	return closeFreezer(f)
}

func (g *Groups) openFreezer(ref api.Ref) (*os.File, error) {
	if g.base == "" {
		return nil, errors.ErrUnsupported
	}
	f, err := os.OpenFile(g.path(ref.String(), "cgroup.freeze"), os.O_WRONLY, 0)
	if removed(err) {
		return nil, errors.ErrUnsupported
	}
	return f, err
}

func closeFreezer(f *os.File) error {
	defer f.Close() //nolint:errcheck // the write tells
	if _, err := f.WriteString("0"); err != nil && !removed(err) {
		return fmt.Errorf("thaw cgroup: %w", err)
	}
	return nil
}

// removed reports whether an error says that a cgroup is gone.
func removed(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) }
