package chaos

import (
	"cmp"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/sqlledger"
)

var (
	failovers    = flag.Int("chaos.failovers", 100, "kills of a server whose sleeping tenants have replicas")
	clusters     = flag.Int("chaos.clusters", 1, "clusters that share those kills, side by side")
	replications = flag.Int("chaos.replications", 12, "faults while replicas are sent, or restored")
	moves        = flag.Int("chaos.moves", 8, "faults during a move, without replicas and with them")
	restores     = flag.Int("chaos.restores", 12, "faults during a backup or a restore")
)

// TestFailovers: a server dies just after its tenants fell asleep. They answer elsewhere with all their
// entries. Every fifth server also drops all packets, so nobody is told that its ports are closed.
func TestFailovers(t *testing.T) {
	var wg sync.WaitGroup
	waits := make([]map[bool][]time.Duration, *clusters)
	for n := range waits {
		wg.Go(func() {
			t.Run(fmt.Sprint(n), func(t *testing.T) { waits[n] = failOver(t, (*failovers+n) / *clusters) })
		})
	}
	wg.Wait()
	for _, silent := range []bool{false, true} {
		var all []time.Duration
		for _, w := range waits {
			all = append(all, w[silent]...)
		}
		if slices.Sort(all); len(all) > 0 {
			t.Logf("silent %t: %d tenants answered after p50 %s, p99 %s", silent, len(all), all[len(all)/2], all[len(all)*99/100])
		}
	}
}

// failOver kills servers of one cluster. It returns how long the tenants took, by whether their server was silent.
func failOver(t *testing.T, kills int) map[bool][]time.Duration {
	b := startBooks(t, kills, 6, 0, "storage_replicas = 1")
	waits := map[bool][]time.Duration{}
	for n := range kills {
		victim, silent := b.owner(b.pickBook().id), n%5 == 4
		hit := slices.DeleteFunc(slices.Clone(b.tenants), func(k *book) bool { return b.owner(k.id) != victim })
		for _, k := range hit {
			k.safe = b.add(k)
			b.insist("DELETE", k.path(), nil, nil)
		}
		if silent {
			victim.deafTo(b.others(victim)...)
		}
		killed := time.Now()
		victim.die()
		took := b.awaitAnswers(hit, b.others(victim), killed)
		t.Logf("%d at %s: %s, silent %t: %v", n, killed.Format("15:04:05.000"), victim.name, silent, took)
		if waits[silent] = append(waits[silent], took...); t.Failed() {
			return waits
		}
		victim.filter()
		victim.start()
		b.audit(killed)
	}
	t.Logf("%d kills: every database opened, and had every entry", kills)
	return waits
}

// awaitAnswers returns how long each tenant took to answer with its whole ledger.
func (b *books) awaitAnswers(tenants []*book, through []*machine, since time.Time) []time.Duration {
	took := make([]time.Duration, len(tenants))
	var wg sync.WaitGroup
	for i, k := range tenants {
		wg.Go(func() {
			var heads []sqlledger.Head
			ask := func() error { return b.visit(through[i%len(through)], "GET", k, &heads) }
			err := ask()
			for ; err != nil && time.Since(since) < patience; err = ask() {
				time.Sleep(20 * time.Millisecond)
			}
			if took[i] = time.Since(since).Round(time.Millisecond); !slices.Contains(heads, k.safe) {
				b.t.Errorf("LOST: %s has %d entries, want %v: %v", k.id, len(heads)-1, k.safe, err)
			}
		})
	}
	wg.Wait()
	return took
}

// TestReplicationFaults: tenants write, and a picture is taken every second. A fault hits a tenant's
// server, its replica's, or the one that restores the replica.
func TestReplicationFaults(t *testing.T) {
	b := startBooks(t, *replications, 4, 4, replicated)
	for n := range *replications {
		begin, stop, k := time.Now(), b.write(), b.pickBook()
		b.awaitReplicas()
		owner, holders := b.owner(k.id), b.replica(k).Nodes
		time.Sleep(b.between(0, time.Second))
		switch {
		case n%3 == 1 && len(holders) > 0:
			b.strike(n, b.machineOf(holders[0]), "which holds a replica of "+k.id)
		case n%3 == 2:
			owner.die()
			if m := b.fetching(b.others(owner), 15*time.Second); m != nil {
				b.strike(n, m, "which restores a replica of "+owner.name)
			}
			owner.start()
		default:
			b.strike(n, owner, "which runs "+k.id)
		}
		b.until("all is well", 2*patience, b.well)
		stop()
		b.audit(begin)
	}
	t.Logf("%d faults, %d entries: %d were only in leftovers, 0 lost", *replications, b.entries, b.aside)
}

// TestMoveFaults: a fault hits either end of a move while the tenant writes.
func TestMoveFaults(t *testing.T) {
	for name, settings := range map[string]string{"alone": "", "replicated": replicated} {
		t.Run(name, func(t *testing.T) {
			b := startBooks(t, *moves, 2, 40, settings)
			move := func(k *book) (from, to *machine, result <-chan error) {
				from = b.owner(k.id)
				to = b.others(from)[b.rand.IntN(2)]
				return from, to, b.meanwhile(k.path()+"/migrate", api.Move{To: to.name})
			}
			for n := range *moves {
				b.until("no server is behind", patience, b.noneBehind)
				begin, stop, k := time.Now(), b.write(), b.pickBook()
				_, _, result := move(k) // shows how long a move takes
				if err := <-result; err != nil {
					t.Fatalf("a move without a fault: %v", err)
				}
				takes := time.Since(begin)
				if b.until("all is well", patience, b.well); settings != "" {
					b.awaitReplicas()
				}
				from, to, result := move(k)
				if time.Sleep(b.between(0, takes)); n/len(dataFaults)%2 == 0 {
					b.strike(n, from, "which hands over "+k.id)
				} else {
					b.strike(n, to, "which takes over "+k.id)
				}
				t.Logf("%d: the move answered: %v", n, <-result)
				b.until("all is well", 2*patience, b.well)
				stop()
				b.audit(begin)
			}
			t.Logf("%d faults, %d entries: %d were only in leftovers, 0 lost", *moves, b.entries, b.aside)
		})
	}
}

// noneBehind fails while a server that is back has not caught up. Such a server takes no instance.
func (b *books) noneBehind() error {
	for _, m := range b.nodes {
		c, err := m.cluster()
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(c.Members, func(o api.Member) bool { return o.Behind != "" }); i >= 0 {
			return fmt.Errorf("%s: %s", c.Members[i].Name, c.Members[i].Behind)
		}
	}
	return nil
}

// TestRestoreFaults: a fault hits a backup, the restore of a tenant, or that of everything. The tenants then
// have exactly the entries of the backup, although their replicas were newer. Leftovers have the rest.
func TestRestoreFaults(t *testing.T) {
	b := startBooks(t, *restores, 2, 16, replicated)
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	b.insist("PUT", "/api/backup", api.BackupPlan{
		To: filepath.Join(b.dir, "backups"), Schedule: api.BackupManual, Secrets: api.BackupSecrets{Key: key.String()},
	}, nil)
	for n := range *restores {
		if n%3 == 2 {
			b.disturbBackup(n)
		}
		restored, req := b.tenants, api.RestoreRequest{Force: true}
		if n%3 != 1 {
			k := b.pickBook()
			restored, req = []*book{k}, api.RestoreRequest{Instance: &api.Ref{Service: "books", ID: k.id}}
		}
		for _, k := range restored {
			k.safe, k.acked = b.add(k), nil
		}
		req.At = b.completeBackup()
		for _, k := range restored {
			b.add(k)
			b.insist("DELETE", k.path(), nil, nil) // sends a replica
			b.add(k)
		}
		begin := time.Now()
		if b.insist("POST", "/api/restore", req, nil); n%3 != 2 {
			b.strike(n, cmp.Or(b.fetching(b.nodes, 2*time.Second), b.owner(restored[0].id)), fmt.Sprint("in a restore of ", len(restored)))
		}
		b.until("all is well", 2*patience, b.well)
		for _, k := range restored {
			if got := lastHead(b.read(k)); got != k.safe {
				t.Fatalf("NOT RESTORED: %s is at %v, and its backup at %v", k.id, got, k.safe)
			}
			b.findAside(k)
		}
		b.audit(begin)
	}
	t.Logf("%d faults: every restore was exact, and what it replaced was kept", *restores)
}

func (b *books) disturbBackup(n int) {
	begin, stop := time.Now(), b.write()
	b.awaitReplicas()
	m, result := b.owner(b.pickBook().id), b.meanwhile("/api/backups", api.BackupRequest{})
	time.Sleep(b.between(0, 100*time.Millisecond))
	b.strike(n, m, "in a backup")
	b.t.Logf("%d: the backup answered: %v", n, <-result)
	stop()
	b.audit(begin)
}

func (b *books) completeBackup() time.Time {
	b.t.Helper()
	var made api.Backup
	b.until("a complete backup", patience, func() error {
		if b.insist("POST", "/api/backups", api.BackupRequest{}, &made); !made.Complete {
			return fmt.Errorf("got %+v", made)
		}
		return nil
	})
	return made.Time
}
