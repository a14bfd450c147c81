package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"
)

const (
	renewEvery     = time.Minute
	trustFor       = 5 * time.Minute  // the holder gives up this long after its last renewal
	staleAfter     = 10 * time.Minute // and others remove the lock after this long
	releaseTimeout = 5 * time.Second

	backupLock = locksDir + "/backup-"
	pruneLock  = locksDir + "/prune-"
)

var (
	// ErrBusy says that a backup and a prune have met.
	ErrBusy = errors.New("the repository is busy")

	errLockLost = errors.New("the lock on the repository has lapsed: try again")
)

// Lock keeps prunes away while a backup is written. Backups don't exclude each other.
type Lock struct {
	repository *Repository
	name       string
	taken      time.Time                 // by the storage's clock
	renewed    atomic.Pointer[time.Time] // by this machine's clock; nil once the lock is lost
	stop       context.CancelFunc
	stopped    chan struct{}
}

// Begin starts a backup for all servers. The chunks of a catalogue that is read after Begin stay
// until [Lock.Release], and so do new chunks. Any other chunk may be gone.
func (r *Repository) Begin(ctx context.Context) (*Lock, error) {
	l, err := r.lock(ctx, backupLock, pruneLock)
	if err != nil {
		return nil, fmt.Errorf("begin a backup in %s: %w", r.url, err)
	}
	return l, nil
}

// lock writes first and lists second, so at least one of two rivals sees the other.
func (r *Repository) lock(ctx context.Context, kind, rival string) (*Lock, error) {
	if err := r.verify(ctx); err != nil {
		return nil, err
	}
	renewing, stop := context.WithCancel(context.WithoutCancel(ctx))
	l := &Lock{repository: r, name: kind + rand.Text(), stop: stop, stopped: make(chan struct{})}
	l.renewed.Store(new(time.Now()))
	err := l.write(ctx)
	go l.keep(renewing)
	for i := 0; i < 2 && err == nil; i++ { // one listing of a directory can miss a lock during its renewal
		err = l.yieldTo(ctx, rival)
	}
	if err != nil {
		l.Release(ctx)
		return nil, err
	}
	return l, nil
}

func (l *Lock) write(ctx context.Context) error {
	return l.repository.storage.put(ctx, l.name, []byte(rand.Text()))
}

// yieldTo fails if a rival's lock is alive. It removes stale locks.
func (l *Lock) yieldTo(ctx context.Context, rival string) error {
	var others []object
	err := l.repository.storage.list(ctx, locksDir, func(o object) {
		if o.name == l.name {
			l.taken = o.written
		} else if strings.HasPrefix(o.name, backupLock) || strings.HasPrefix(o.name, pruneLock) {
			others = append(others, o)
		}
	})
	if err != nil {
		return err
	}
	if l.taken.IsZero() {
		return errors.New("the storage does not list what was just written: backups need consistent listings")
	}
	for _, o := range others {
		if l.taken.Sub(o.written) > staleAfter {
			if err := unlessMissing(l.repository.storage.remove(ctx, o.name)); err != nil {
				return err
			}
		} else if strings.HasPrefix(o.name, rival) {
			return fmt.Errorf("%w with %s: try again later; a dead server's lock ends after %.0f minutes", ErrBusy, o.name, staleAfter.Minutes())
		}
	}
	return nil
}

func (l *Lock) keep(ctx context.Context) {
	defer close(l.stopped)
	defer l.renewed.Store(nil)
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(renewEvery):
		}
		began := time.Now()
		attempt, cancel := context.WithTimeout(ctx, renewEvery)
		err := l.confirm(attempt)
		if err == nil && l.write(attempt) == nil && l.trusted() {
			l.renewed.Store(&began)
		}
		cancel()
		if errors.Is(err, errLockLost) {
			return
		}
	}
}

// trusted also asks the wall clock, because the monotonic clock stands still in a suspended machine.
func (l *Lock) trusted() bool {
	at := l.renewed.Load()
	return at != nil && max(time.Since(*at), time.Since(at.Round(0))) < trustFor
}

// confirm fails unless the lock has been held without a gap.
func (l *Lock) confirm(ctx context.Context) error {
	_, err := l.repository.storage.stat(ctx, l.name)
	if errors.Is(err, fs.ErrNotExist) || !l.trusted() {
		return errLockLost
	}
	return err
}

// Commit makes the backup exist. All its chunks must be stored.
func (l *Lock) Commit(ctx context.Context, c *Catalogue) (Backup, error) {
	if err := l.commit(ctx, c); err != nil {
		return Backup{}, fmt.Errorf("finish the backup in %s: %w", l.repository.url, err)
	}
	return c.backup(), nil
}

func (l *Lock) commit(ctx context.Context, c *Catalogue) error {
	packed, err := c.pack()
	if err != nil {
		return err
	}
	if err := l.confirm(ctx); err != nil {
		return err
	}
	name := c.backup().object()
	if err := l.repository.write(ctx, name, packed); err != nil {
		return err
	}
	if err = l.confirm(ctx); errors.Is(err, errLockLost) { // a prune may have missed the catalogue
		l.discard(ctx, name)
	}
	return err
}

// Release ends the lock, even if ctx has ended. A lock that can't be removed goes stale.
func (l *Lock) Release(ctx context.Context) {
	l.stop()
	<-l.stopped
	l.discard(ctx, l.name)
}

func (l *Lock) discard(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	_ = l.repository.storage.remove(ctx, name)
}
