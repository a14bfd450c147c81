package servertest_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// lives is a cluster on which names come and go, and what each has written last.
type lives struct {
	cluster
	t    *testing.T
	rng  *rand.Rand
	last map[api.Ref]string
}

// TestManyLives removes instances and fleets and makes them again while servers are cordoned and
// drained: whatever happens, a name has what it has written last. TEN_LONG=1 makes it 1,000 steps.
func TestManyLives(t *testing.T) {
	steps := 30
	if os.Getenv("TEN_LONG") != "" {
		steps = 1000
	}
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	l := &lives{startCluster(t, 3), t, rand.New(rand.NewPCG(seed, 0)), map[api.Ref]string{}}
	l.rng.Shuffle(3, func(i, j int) { l.cluster[i], l.cluster[j] = l.cluster[j], l.cluster[i] }) // the first is asked
	_, err := l.cluster[0].Client.PutService(t.Context(), &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess}, nil)
	l.must(err) // and knows the service now
	for step := range steps {
		what := []func() string{l.write, l.recreate, l.scale, l.empty}[l.rng.IntN(4)]()
		t.Logf("step %d: %s", step, what)
		for ref, want := range l.last {
			if _, err := l.cluster[0].Client.Instance(t.Context(), ref); api.CodeOf(err) == api.CodeNotFound {
				continue // it is between two lives
			}
			l.read(t, ref, want)
		}
		if t.Failed() {
			return
		}
	}
}

func (l *lives) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lives) name() api.Ref { return ref(fmt.Sprint("i", l.rng.IntN(3))) }

// write has an instance store something new.
func (l *lives) write() string {
	r := l.name()
	_, err := l.cluster[0].Client.Spawn(l.t.Context(), r)
	l.must(err)
	l.store(r)
	return "write " + r.String()
}

func (l *lives) store(r api.Ref) {
	l.t.Helper()
	i, err := l.cluster[0].Client.WaitInstance(l.t.Context(), r, func(i *api.Instance) (bool, error) {
		return i.Accepts() && i.DataAt() == i.Node && i.Observed.Generation == i.Generation, nil
	})
	l.must(err)
	l.last[r] = fmt.Sprint(r, " ", l.rng.Uint64())
	l.must(os.WriteFile(l.diary(i), []byte(l.last[r]), 0o600))
	// The owner answers with what it has not reported yet. The others show when the cluster knows.
	for _, n := range l.cluster {
		_, err = n.Client.WaitInstance(client.Consistent(l.t.Context()), r, func(now *api.Instance) (bool, error) {
			return now.Observed != nil && now.Observed.Generation >= i.Generation && !now.Observed.NoData, nil
		})
		l.must(err)
	}
}

// recreate removes an instance and makes it again.
func (l *lives) recreate() string {
	r := l.name()
	err := l.cluster[0].Client.Purge(l.t.Context(), r)
	if api.CodeOf(err) == api.CodeNotFound {
		return "nothing"
	}
	l.must(err)
	_, err = l.cluster[0].Client.Spawn(l.t.Context(), r)
	l.must(err)
	return "recreate " + r.String()
}

// scale changes the size of a fleet, whose members write when they are there for the first time.
func (l *lives) scale() string {
	replicas := l.rng.IntN(4)
	_, err := l.cluster[0].Client.PutFleet(l.t.Context(), &api.Fleet{Service: "app", Name: "crew", Replicas: replicas}, nil)
	l.must(err)
	for n := range replicas {
		if r := ref(fmt.Sprint("crew-", n)); l.last[r] == "" {
			l.store(r)
		}
	}
	return fmt.Sprint("scale to ", replicas)
}

// empty drains one server, and has the others take what comes.
func (l *lives) empty() string {
	ctx, one := l.t.Context(), l.cluster[l.rng.IntN(3)]
	for _, n := range l.cluster {
		e := api.EligibilityEligible
		if n == one {
			e = api.EligibilityDraining
		}
		_, err := l.cluster[0].Client.SetEligibility(ctx, n.ID, e, nil)
		l.must(err)
	}
	for {
		all, err := l.cluster[0].Client.Instances(ctx, client.InstanceQuery{Node: one.ID})
		l.must(err)
		if len(all) == 0 {
			return "drain " + one.ID
		}
	}
}
