package backup

import (
	"context"
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// hanging is a mount whose listings ignore their context.
type hanging struct {
	storage
	back chan struct{}
}

func (h hanging) list(_ context.Context, _ string, visit func(object)) error {
	<-h.back
	visit(object{})
	return nil
}

func TestHangingStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mount, visits := hanging{back: make(chan struct{})}, 0
		w := watch(mount, t.Name())
		list := func(ctx context.Context, want error, after time.Duration) {
			t.Helper()
			began := time.Now()
			is(t, w.list(ctx, chunksDir, func(object) { visits++ }), want)
			if took := time.Since(began); took != after {
				t.Errorf("took %v, want %v", took, after)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		list(ctx, context.Canceled, time.Second+abandonAfter)
		for range maxAbandoned - 1 {
			list(t.Context(), errSilent, 0)
			time.Sleep(silentFor)
			list(t.Context(), errSilent, callTimeout+abandonAfter)
		}
		time.Sleep(silentFor)
		list(t.Context(), errSilent, 0)
		close(mount.back)
		synctest.Wait()
		if list(t.Context(), nil, 0); visits != 1 {
			t.Errorf("got %d visits, want none from abandoned listings", visits)
		}
	})
}

func TestWriterResumes(t *testing.T) {
	everywhere(t, func(t *testing.T, target Target) {
		ctx, r, noise := t.Context(), create(t, target), make([]byte, askBefore)
		must(rand.Read(noise))
		c := chunks.Pack(noise)
		is(t, r.storage.put(ctx, chunkName(r.keyed(c.ID)), []byte("cut off")), nil)
		for n, step := range []struct{ resume, sends bool }{{true, true}, {true, false}, {false, true}} {
			w := r.NewWriter(ctx)
			w.Resume = step.resume
			is(t, w.Put(ctx, c), nil)
			if is(t, w.Close(), nil); (w.Sent() > 0) != step.sends {
				t.Errorf("step %d has sent %d bytes", n, w.Sent())
			}
		}
	})
}
