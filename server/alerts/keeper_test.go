package alerts

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

// rig is a real state with figures that the test chooses, and a clock that it moves.
type rig struct {
	cfg         Config
	disk, clock atomic.Int64 // percent, where less than 0 is silence; seconds
	gatherings  atomic.Int64
	stopLeading func()
}

func newRig(t *testing.T) *rig {
	t.Parallel()
	n, err := consensus.Open(t.Context(), consensus.Config{
		Dir: t.TempDir(), Reserve: -1, LowWater: -1, Node: api.Node{Name: "n"}, Fatal: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{stopLeading: func() {}}
	t.Cleanup(func() { r.stopLeading(); _ = n.Close() })
	<-n.CaughtUp()
	r.cfg = Config{
		State: n, Logger: slog.New(slog.DiscardHandler),
		Now: func() time.Time { return epoch.Add(time.Duration(r.clock.Load()) * time.Second) },
		Sealed: sealed.Values{
			State: n, Unseal: func(s *state.Sealed) ([]byte, error) { return s.Value, nil },
			Seal: func(name string, text []byte, ifMatch *uint64) state.PutSealed {
				return state.PutSealed{Name: name, Value: text, SecretID: "none", IfMatch: ifMatch}
			},
		},
		Cluster: func() api.ClusterStatus {
			return api.ClusterStatus{Leader: "1", Members: []api.Member{{Node: api.Node{ID: "1", Name: "n"}}}}
		},
		Usage: func(context.Context, func(api.InstanceUsage) bool) api.Usage {
			if r.gatherings.Add(1); r.disk.Load() < 0 {
				return api.Usage{Silent: []string{"n"}}
			}
			return api.Usage{Nodes: []api.NodeUsage{{Name: "n", Disk: api.Size(r.disk.Load()), DiskTotal: 100}}}
		},
		Certificates: func() api.TLSStatus { return api.TLSStatus{} },
		Health:       func(context.Context) []api.Health { return nil },
	}
	return r
}

// lead replaces the leader by one that knows only the state.
func (r *rig) lead() *Keeper {
	r.stopLeading()
	k := New(r.cfg)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { k.Lead(ctx) })
	r.stopLeading = func() { cancel(); wg.Wait() }
	return k
}

// until lets the clock run until done.
func (r *rig) until(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := within.Poll(ctx, func() (bool, error) { r.clock.Add(1); return done(), nil }); err != nil {
		t.Fatalf("wait until %s: %v", what, err)
	}
}

func TestFiguresAreGatheredOnlyForSomebody(t *testing.T) {
	r := newRig(t)
	r.disk.Store(95)
	k := r.lead()
	k.Problems()
	r.stopLeading()
	if n := r.gatherings.Load(); n != 0 {
		t.Errorf("%d gatherings for nobody", n)
	}
	for range 10 {
		if r.clock.Add(1); len(k.Alerts(t.Context())) != 1 {
			t.Fatal(k.Alerts(t.Context()))
		}
	}
	if n := r.gatherings.Load(); n != 2 {
		t.Errorf("%d gatherings in ten seconds", n)
	}
}

func TestDeliveriesOutlastFailuresAndLeaders(t *testing.T) {
	r := newRig(t)
	var mended atomic.Bool
	good, flaky := make(chan string, 100), make(chan string, 100)
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch body, _ := io.ReadAll(req.Body); {
		case req.URL.Path == "/good":
			good <- string(body)
		case req.URL.Path == "/a-hanging":
			<-req.Context().Done()
		case mended.Load():
			flaky <- string(body)
		default:
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer mock.Close()
	defer func() { r.stopLeading() }()
	k := r.lead()
	for _, name := range []string{"a-hanging", "flaky", "good"} {
		one := local(api.ReceiverSlack, mock.URL+"/"+name)
		one.Name, one.After = name, new(api.Duration(0))
		if _, err := k.PutReceiver(t.Context(), *one, nil); err != nil {
			t.Fatal(err)
		}
	}
	status := func(name string) api.ReceiverStatus { one, _ := k.Receiver(name); return one.Status }
	r.disk.Store(95)
	r.until(t, "one has it and one has failed", func() bool { return !status("good").DeliveredAt.IsZero() && status("flaky").Problem != "" })
	if p := k.Problems(); !strings.Contains(p[len(p)-1].Reason, "502") || testutil.ToFloat64(k.messages.WithLabelValues("flaky", "failed")) == 0 {
		t.Errorf("the failure does not show: %+v", p)
	}

	r.disk.Store(-1)
	k = r.lead()
	mended.Store(true)
	r.until(t, "the next leader has tried again", func() bool { return status("flaky").Problem == "" })
	if len(good) != 1 || len(flaky) != 1 {
		t.Fatalf("%d and %d messages, want one each", len(good), len(flaky))
	}

	r.disk.Store(10)
	k = r.lead()
	r.until(t, "the end is told", func() bool { return len(good) > 1 })
	if first, second := <-good, <-good; !strings.Contains(first, "ALERT: disk_full n") || !strings.Contains(second, "RESOLVED: disk_full n") {
		t.Errorf("%s\n%s", first, second)
	}
}

func TestRevisionsAndKeptSecrets(t *testing.T) {
	k := New(newRig(t).cfg)
	put := func(form api.ReceiverType, s api.ReceiverSecrets, ifMatch *uint64, want api.Code) (stored receiver) {
		t.Helper()
		answer, err := k.PutReceiver(t.Context(), api.Receiver{Name: "r", Type: form, Secrets: s}, ifMatch)
		if api.CodeOf(err) != want || err == nil && answer.Secrets != (api.ReceiverSecrets{}) {
			t.Fatalf("got %+v, %v; want %q", answer, err, want)
		}
		stored, _ = k.receiverIn(k.cfg.State.View(), "r")
		return stored
	}
	none, both := api.ReceiverSecrets{}, api.ReceiverSecrets{URL: "https://u@a.test/x", Password: "p"}
	put(api.ReceiverSlack, none, nil, api.CodeInvalid)
	first := put(api.ReceiverSlack, both, new(uint64), "")
	if again := put(api.ReceiverSlack, none, new(uint64), ""); again.Revision != first.Revision || again.Secrets != both || again.Host != "a.test" {
		t.Errorf("a repeated put: %+v", again)
	}
	put(api.ReceiverWebhook, none, nil, api.CodeInvalid)
	other := api.ReceiverSecrets{URL: "https://u@b.test/x"}
	put(api.ReceiverSlack, other, new(uint64), api.CodeStaleRevision)
	if moved := put(api.ReceiverSlack, other, &first.Revision, ""); moved.Secrets != other || moved.Audience == first.Audience {
		t.Errorf("after another URL: %+v", moved)
	}
	if err := k.DeleteReceiver(t.Context(), "r", &first.Revision); api.CodeOf(err) != api.CodeStaleRevision {
		t.Errorf("a stale delete: %v", err)
	}
}

func TestOneSurvivorSpeaks(t *testing.T) {
	c := newWorld().Cluster
	c.Members[0].Gossip = "dead"
	for id, want := range map[string]bool{"2": true, "3": false} {
		if c.Node = id; speaks(&c) != want {
			t.Errorf("%s speaks: %v", id, !want)
		}
	}
}
