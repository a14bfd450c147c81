package moves

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

var alice = api.Ref{Service: "notes", ID: "alice"}

// pair is a Copier that fetches from itself.
type pair struct {
	*Copier
	from, to      string
	refusal, full error
	last          int // bytes of the last stream
	spoil         func([]byte) []byte
	sent          bool
}

func (p *pair) ReadData(ctx context.Context, _ api.Ref, f func(context.Context, *os.Root) error) error {
	root, err := os.OpenRoot(p.from)
	if err != nil {
		return err
	}
	defer root.Close()
	return f(ctx, root)
}

func (p *pair) PrepareAs(_ context.Context, name string, _ *api.Service) error {
	return os.Mkdir(p.at(name), 0o700)
}

func (p *pair) at(name string) string        { return filepath.Join(p.to, "..", name) }
func (p *pair) Remove(name string) error     { return os.RemoveAll(p.at(name)) }
func (p *pair) Rename(from, to string) error { return os.Rename(p.at(from), p.at(to)) }

func withPair(t *testing.T, test func(*testing.T, *pair)) {
	_, _ = chunks.PackQuickly([]byte{1}).Unpack() // the shared codecs make their channels outside the bubble
	synctest.Test(t, func(t *testing.T) {
		dir, _ := os.MkdirTemp("/dev/shm", "moves-") // a sync of the disk would wait for all other tests
		if dir == "" {
			dir = t.TempDir()
		}
		defer os.RemoveAll(dir)
		p := &pair{from: dir + "/from", to: dir + "/to", spoil: bytes.Clone}
		p.Copier = New(Config{
			DataDir: dir, Storage: p, Logger: slog.New(slog.DiscardHandler), Sent: func(api.Ref) { p.sent = true },
			MaySend: func(peering.ChangesQuery, string) error { return p.refusal }, Room: func() error { return p.full },
			Fetch: func(ctx context.Context, _ string, q peering.ChangesQuery) (io.ReadCloser, error) {
				var b bytes.Buffer
				err := p.SendChanges(ctx, q, "new", &b)
				p.last = b.Len()
				return io.NopCloser(bytes.NewReader(p.spoil(b.Bytes()))), err
			},
		})
		noise := make([]byte, 1<<20)
		_, _ = rand.Read(noise)
		if err := errors.Join(os.Mkdir(dir+"/.ten", 0o700), os.Mkdir(p.from, 0o700), os.Mkdir(p.to, 0o700), os.WriteFile(p.from+"/log", noise, 0o600),
			os.Truncate(p.from+"/log", int64(small))); err != nil {
			t.Fatal(err)
		}
		if copied, err := p.Ahead(t.Context(), alice, nil, "old"); !copied || err != nil || p.sent {
			t.Fatalf("Ahead = %v, %v; marked as sent: %v", copied, err, p.sent)
		}
		if err := errors.Join(os.Rename(p.from+"/log", p.from+"/log.1"), os.WriteFile(p.from+"/new", []byte("new"), 0o600)); err != nil {
			t.Fatal(err)
		}
		test(t, p)
		p.Close()
		if left, _ := os.ReadDir(dir + "/.ten"); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
	})
}

func TestOnlyTheRestFollowsTheStop(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.refusal = api.Errorf(api.CodeConflict, "it still runs")
		if done, err := p.Finish(t.Context(), alice, "old", p.to); done || !errors.Is(err, p.refusal) {
			t.Fatalf("before the stop: %v, %v", done, err)
		}
		p.refusal = nil
		if done, err := p.Finish(t.Context(), alice, "old", p.to); !done || err != nil || !p.sent || p.last > 4096 {
			t.Fatalf("Finish = %v, %v after %d bytes; marked as sent: %v", done, err, p.last, p.sent)
		}
		time.Sleep(keepBase)
		for _, name := range []string{"/log", "/log.1", "/new"} {
			want, _ := os.ReadFile(p.from + name)
			if got, _ := os.ReadFile(p.to + name); !bytes.Equal(got, want) {
				t.Errorf("%s differs", name)
			}
		}
	})
}

func TestAnyDoubtLeavesItToTheWholeTransfer(t *testing.T) {
	for name, happen := range map[string]func(*pair){
		"cut off":   func(p *pair) { p.spoil = func(b []byte) []byte { return b[:len(b)-36] } },
		"damaged":   func(p *pair) { p.spoil = func(b []byte) []byte { b[36]++; return b } },
		"restarted": func(p *pair) { p.bases.close() },
		"refused":   func(p *pair) { p.refusal = errors.New("404") },
		"disk full": func(p *pair) { p.full = errors.New("full") },
		"expired":   func(*pair) { time.Sleep(2 * keepUnused) },
		"small": func(p *pair) {
			_ = os.Remove(p.from + "/log.1")
			_, _ = p.Ahead(context.Background(), alice, nil, "old")
		},
	} {
		withPair(t, func(t *testing.T, p *pair) {
			happen(p)
			done, err := p.Finish(t.Context(), alice, "old", p.to)
			if got, unread := os.ReadDir(p.to); done || err != nil || unread != nil || len(got) > 0 {
				t.Errorf("%s: Finish = %v, %v, and left %v, %v", name, done, err, got, unread)
			}
		})
	}
}

func TestOnlyTheCopyAheadIsSlowedDown(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.limit = replica.NewLimit(1 << 20)
		began := time.Now()
		if _, err := p.Ahead(t.Context(), alice, nil, "old"); err != nil || time.Since(began) < time.Second {
			t.Errorf("Ahead = %v after %v", err, time.Since(began))
		}
		if err := os.WriteFile(p.from+"/new", bytes.Repeat([]byte("x"), 2<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		began = time.Now()
		if done, err := p.Finish(t.Context(), alice, "old", p.to); !done || time.Since(began) > 0 {
			t.Errorf("Finish = %v, %v after %v", done, err, time.Since(began))
		}
	})
}
