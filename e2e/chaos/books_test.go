package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/sqlledger"
)

// books is a fleet whose tenants run the program of that name.
type books struct {
	*fleet
	tenants []*book
	aside   int // acknowledged entries that were found only in leftovers
	entries int
}

// book is what the test knows of a tenant.
type book struct {
	id    string
	safe  sqlledger.Head   // no failover may go back further
	acked []sqlledger.Head // since the last audit
}

func (k *book) path() string { return "/api/instances/books:" + k.id }

const booksFile = `[service.books]
command = %q
isolation = "process"
max_restarts = 1000
env = { UPLOAD_MB = "%d" }
%s
`

const replicated = "storage_replicas = 1\nstorage_replicate_every = \"1s\""

func startBooks(t *testing.T, rounds, tenants, uploadMB int, settings string) *books {
	if *short || rounds == 0 {
		t.Skip("skipped: not in the short run, nor with a count of 0")
	}
	b := &books{fleet: newFleet(t, plain)}
	program := filepath.Join(b.dir, "books")
	b.sh("go build -o " + program + " ./books")
	if err := os.WriteFile(b.nodes[0].config(), fmt.Appendf(nil, booksFile, program, uploadMB, settings), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, m := range b.nodes {
		m.client.Timeout = patience // a move or a backup answers when it is done
	}
	b.bring(0)
	for i := range tenants {
		k := &book{id: fmt.Sprint([]string{"wal-", "delete-"}[i%2], i)}
		b.tenants = append(b.tenants, k)
		b.pick().must("PUT", k.path(), api.Instance{Desired: api.DesiredRunning}, nil)
		k.safe = b.add(k)
	}
	b.awaitWell()
	return b
}

func (b *books) pickBook() *book { return b.tenants[b.rand.IntN(len(b.tenants))] }

// visit sends a tenant one request through a machine.
func (b *books) visit(m *machine, method string, k *book, out any) error {
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+k.id+".books.localhost/ledger", nil)
	if err != nil {
		return err
	}
	resp, err := m.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusTeapot && !b.t.Failed() {
		b.t.Errorf("DAMAGED: %s says: %s", k.id, body)
	}
	if err != nil || resp.StatusCode != http.StatusOK {
		return errors.Join(err, &statusError{resp.StatusCode, string(body)})
	}
	return json.Unmarshal(body, out)
}

func (b *books) add(k *book) (h sqlledger.Head) {
	b.t.Helper()
	b.until("a write to "+k.id, patience, func() error { return b.visit(b.pick(), "POST", k, &h) })
	k.acked = append(k.acked, h)
	return h
}

func (b *books) read(k *book) (heads []sqlledger.Head) {
	b.t.Helper()
	b.until("the ledger of "+k.id, patience, func() error { return b.visit(b.pick(), "GET", k, &heads) })
	return heads
}

// insist repeats a call of the API until it succeeds.
func (b *books) insist(method, path string, in, out any) {
	b.t.Helper()
	b.until(method+" "+path, patience, func() error {
		_, err := b.pick().call(b.t.Context(), method, path, in, out)
		return err
	})
}

// write writes to every tenant through every machine, until stop is called.
func (b *books) write() (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, k := range b.tenants {
		for _, m := range b.nodes {
			wg.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
					var h sqlledger.Head
					if b.visit(m, "POST", k, &h) == nil {
						mu.Lock()
						k.acked = append(k.acked, h)
						mu.Unlock()
					}
				}
			})
		}
	}
	b.t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

func (b *books) replica(k *book) api.Replica {
	b.t.Helper()
	var s api.Storage
	if b.insist("GET", k.path()+"/storage", nil, &s); s.Replica == nil {
		return api.Replica{}
	}
	return *s.Replica
}

// awaitReplicas makes all entries so far safe. Somebody must be writing, or no new picture comes.
func (b *books) awaitReplicas() {
	b.t.Helper()
	for _, k := range b.tenants {
		k.safe = lastHead(b.read(k))
	}
	now := time.Now()
	for _, k := range b.tenants {
		b.until("a new replica of "+k.id, patience, func() error {
			if r := b.replica(k); !r.TakenAt.After(now) || len(r.Nodes) == 0 {
				return fmt.Errorf("it has %+v", r)
			}
			return nil
		})
	}
}

func lastHead(heads []sqlledger.Head) sqlledger.Head { return heads[len(heads)-1] }

// without removes from some heads those that a ledger has had.
func without(heads, ledger []sqlledger.Head) []sqlledger.Head {
	return slices.DeleteFunc(heads, func(h sqlledger.Head) bool { return h.Entries < len(ledger) && ledger[h.Entries] == h })
}

// audit checks that every ledger is whole. It may lack acknowledged entries only after a failover that the
// cluster has told of, and a leftover must then have them.
func (b *books) audit(since time.Time) {
	b.t.Helper()
	b.until("all is well", 2*patience, b.well)
	for _, k := range b.tenants {
		heads := b.read(k)
		if !slices.Contains(heads, k.safe) {
			b.t.Fatalf("TOO OLD: %s is at %v, and lacks %v", k.id, lastHead(heads), k.safe)
		}
		b.entries += len(k.acked)
		if k.acked = without(k.acked, heads); len(k.acked) > 0 {
			if f := b.replica(k).Failover; f == nil || f.At.Before(since) {
				b.t.Fatalf("LOST: %s lacks %v without a failover", k.id, k.acked)
			}
			b.findAside(k)
		}
	}
	b.removeLeftovers()
}

// findAside looks for a tenant's acknowledged entries in what 'ten storage adopt' lists.
func (b *books) findAside(k *book) {
	b.t.Helper()
	b.aside += len(k.acked)
	b.until("LOST: entries of "+k.id, patience, func() (err error) {
		var all []api.Leftover
		b.insist("GET", "/api/storage/leftovers", nil, &all)
		for _, l := range all {
			if l.Adoptable() && l.Instance == "books:"+k.id {
				heads, failure := b.readLeftover(k, l)
				k.acked, err = without(k.acked, heads), errors.Join(err, failure)
			}
		}
		if len(k.acked) > 0 {
			return errors.Join(err, fmt.Errorf("%v are not in %+v", k.acked, all))
		}
		return err
	})
}

func (b *books) readLeftover(k *book, l api.Leftover) ([]sqlledger.Head, error) {
	dir := b.t.TempDir()
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(b.machineOf(l.Node).dataDir, l.Path))); err != nil {
		return nil, err
	}
	journal, _, _ := strings.Cut(k.id, "-")
	ledger, err := sqlledger.Open(dir, journal)
	if err != nil {
		return nil, err
	}
	defer ledger.Close()
	return ledger.Check()
}

func (b *books) removeLeftovers() {
	b.t.Helper()
	var gc api.StorageGC
	b.insist("GET", "/api/storage/leftovers", nil, &gc.Leftovers)
	b.insist("POST", "/api/storage/gc", gc, nil)
}

func (b *books) machineOf(node string) *machine {
	b.t.Helper()
	var n api.Node
	b.insist("GET", "/api/nodes/"+node, nil, &n)
	return b.nodes[slices.IndexFunc(b.nodes, func(m *machine) bool { return m.name == n.Name })]
}

// dataFaults begin a fault of a machine, and return what ends it.
var dataFaults = []struct {
	name  string
	begin func(f *fleet, m *machine) (end func())
}{
	{"power cut", func(_ *fleet, m *machine) func() { m.die(); return m.start }},
	{"kill -9", func(_ *fleet, m *machine) func() { m.kill(); return m.start }},
	{"pause", func(_ *fleet, m *machine) func() { m.signal(syscall.SIGSTOP); return m.signalAll }},
	{"partition", func(f *fleet, m *machine) func() {
		m.deafTo(f.others(m)...)
		for _, o := range f.others(m) {
			o.deafTo(m)
		}
		return f.heal
	}},
}

// strike lets round n's fault last so long that the machine may or may not be given up.
func (b *books) strike(n int, m *machine, role string) {
	b.t.Helper()
	fault, lasts := dataFaults[n%len(dataFaults)], b.between(0, 14*time.Second)
	b.t.Logf("%d at %s: %s of %s, %s, for %s", n, time.Now().Format("15:04:05.000"), fault.name, m.name, role, lasts.Round(time.Millisecond))
	end := fault.begin(b.fleet, m)
	time.Sleep(lasts)
	end()
}

// fetching waits until a machine fetches data. It returns nil if it sees none do so.
func (b *books) fetching(among []*machine, limit time.Duration) *machine {
	for begin := time.Now(); time.Since(begin) < limit; time.Sleep(time.Millisecond) {
		for _, m := range among {
			if found, _ := filepath.Glob(filepath.Join(m.dataDir, "books", "*.incoming")); len(found) > 0 {
				return m
			}
		}
	}
	return nil
}

// meanwhile makes a call of the API in the background.
func (b *books) meanwhile(path string, in any) <-chan error {
	result, m := make(chan error, 1), b.pick()
	go func() {
		_, err := m.call(b.t.Context(), "POST", path, in, nil)
		result <- err
	}()
	return result
}
