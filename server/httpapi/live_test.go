package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// sent lets some time pass, and returns the data of a stream's events by their names. The ids are under "id".
func sent(w *streamWriter, after time.Duration) map[string][]string {
	time.Sleep(after)
	synctest.Wait()
	text, _ := w.take()
	out, name := map[string][]string{}, ""
	for line := range strings.SplitSeq(text, "\n") {
		switch field, value, _ := strings.Cut(line, ": "); field {
		case "event":
			name = value
		case "data":
			out[name] = append(out[name], value)
		case "id":
			out["id"] = append(out["id"], value)
		}
	}
	return out
}

func only[T any](t *testing.T, events map[string][]string, name string) (out T) {
	t.Helper()
	if len(events[name]) != 1 || json.Unmarshal([]byte(events[name][0]), &out) != nil {
		t.Fatalf("want one %s in %q", name, events)
	}
	return out
}

func TestEventsOfATenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		cookie := f.cookieFor(t, "token", secrets["tenant alice"])
		from := f.do(browse(cookie, "GET", "/api/instances", "")).Header().Get(api.HeaderIndex)
		f.admin(t, 200, "PATCH", "/api/instances/notes:alice/settings", `{"env":{"PRICE":"high"}}`, nil)
		w, ended := f.open(browse(cookie, "GET", "/api/events?index="+from, ""))
		got := sent(w, 0)
		if e := only[api.Event](t, got, "instance.updated"); e.Key != "notes:alice" || strings.Contains(fmt.Sprint(got), "PRICE") {
			t.Errorf("got %q", got)
		}
		again, _ := f.open(browse(cookie, "GET", "/api/events?index="+from, "", "Last-Event-ID", got["id"][0]))
		if got := sent(again, 0); len(got) > 0 {
			t.Errorf("after a reconnect: %q", got)
		}

		f.admin(t, 201, "POST", "/api/tokens", `{"tenant":"x"}`, nil)
		f.admin(t, 200, "PUT", "/api/instances/notes:bob/weight", `{"weight":7}`, nil)
		f.admin(t, 204, "DELETE", "/api/services/notes", "", nil)
		got = sent(w, 0)
		if e := only[api.Event](t, got, "instance.deleted"); e.Key != "notes:alice" || len(got) != 2 || got["id"][0] != uintText(e.Index) {
			t.Errorf("got %q", got)
		}

		f.admin(t, 204, "DELETE", "/api/tokens/"+tokenID("tenant alice"), "", nil)
		begin := time.Now()
		if <-ended; time.Since(begin) > time.Second {
			t.Errorf("the stream has outlived its token by %v", time.Since(begin))
		}
		time.Sleep(time.Second) // for the other stream
	})
}

func TestStreamEndsWithItsRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		_, ended := f.open(request("tenant bob", "GET", "/api/events", ""))
		f.admin(t, 200, "PUT", "/api/tokens/"+tokenID("tenant bob"), `{"tenant":"carol"}`, nil)
		time.Sleep(time.Second)
		select {
		case <-ended:
		default:
			t.Error("the stream goes on for the former tenant")
			f.Close()
		}
	})
}

func TestStatusEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stale, alarmed atomic.Bool
		f := newFixture(t, func(c *Config) {
			c.Stale = func() (time.Time, bool) { return time.Time{}, stale.Load() }
			c.Seeing.Usage = nil
			c.Seeing.Alerts = func(context.Context) []api.Alert {
				if alarmed.Load() {
					return []api.Alert{{Summary: "fire"}}
				}
				return []api.Alert{}
			}
		})
		defer f.Close()
		admin, _ := f.open(request("admin", "GET", "/api/events?with=status,usage", ""))
		tenant, _ := f.open(request("tenant alice", "GET", "/api/events?with=status", ""))
		got := sent(admin, 0)
		if s := only[api.Status](t, got, "status"); s.Cluster == nil || s.Health == nil || s.Health.Unwell == 0 || len(got) != 1 {
			t.Errorf("at once: %q", got)
		}
		f.admin(t, 201, "POST", "/api/tokens", `{"tenant":"x"}`, nil)
		if got := sent(admin, 5*time.Second); got["status"] != nil || got["token.updated"] == nil {
			t.Errorf("after a change of the index: %q", got)
		}
		f.cluster.report(alice, api.Observed{State: api.StateFailed, Reason: "it broke"})
		if s := only[api.Status](t, sent(admin, time.Second), "status"); !strings.Contains(fmt.Sprint(s.Health), "it broke") {
			t.Errorf("after a failure: %+v", s.Health)
		}
		alarmed.Store(true)
		if s := only[api.Status](t, sent(admin, time.Second), "status"); len(s.Alerts) != 1 {
			t.Errorf("after an alert: %+v", s)
		}
		stale.Store(true)
		if s := only[api.Status](t, sent(admin, time.Second/2), "status"); !s.Stale {
			t.Errorf("without a leader: %+v", s)
		}
		if got := sent(tenant, 0)["status"]; !slices.Equal(got, []string{`{}`, `{"stale":true}`}) {
			t.Errorf("a tenant gets %q", got)
		}
	})
}

func TestUsageEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		asked := map[string]int{}
		now := []api.InstanceUsage{{Service: "notes", ID: "alice"}, {Service: "notes", ID: "bob"}}
		change := func(do func()) { mu.Lock(); defer mu.Unlock(); do() }
		f := newFixture(t, func(c *Config) {
			c.Seeing.Usage = func(_ context.Context, id string) (u api.Usage) {
				u = api.Usage{Nodes: []api.NodeUsage{{}}, Revisions: []api.RevisionUsage{{}}, Silent: []string{"two"}}
				change(func() { asked[id]++; u.Instances = slices.Clone(now) })
				return u
			}
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		watch := func(role string) *streamWriter {
			w, _ := f.open(request(role, "GET", "/api/events?with=usage", "").WithContext(ctx))
			return w
		}
		expect := func(w *streamWriter, after time.Duration, partial bool, instances int) api.Usage {
			t.Helper()
			got := sent(w, after)
			u := only[api.Usage](t, got, "usage")
			if u.Partial != partial || len(u.Instances) != instances || u.Instances == nil || len(got) != 1 {
				t.Errorf("got %q, want partial %v with %d instances", got, partial, instances)
			}
			return u
		}
		first := watch("admin")
		expect(first, 0, false, 2)
		expect(first, 2*time.Second, true, 0)
		change(func() { now[1].Memory = 7 })
		if u := expect(first, 2*time.Second, true, 1); len(u.Nodes) != 1 {
			t.Errorf("a partial event lacks the nodes: %+v", u)
		}
		expect(watch("admin"), 0, false, 2)
		if u := expect(watch("tenant alice"), 0, false, 1); u.Nodes != nil || u.Revisions != nil || u.Silent != nil {
			t.Errorf("a tenant gets %+v", u)
		}
		change(func() { now = now[:1] })
		expect(first, 2*time.Second, false, 1)
		cancel()
		time.Sleep(time.Minute)
		change(func() {
			if asked[""] != 4 || asked["alice"] != 2 {
				t.Errorf("streams share a computation, which ends with them: asked %v", asked)
			}
		})
	})
}

func TestSlowFiguresDelayNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(c *Config) {
			c.Seeing.Usage = func(ctx context.Context, _ string) api.Usage { <-ctx.Done(); return api.Usage{} }
			c.Seeing.Alerts = func(ctx context.Context) []api.Alert { <-ctx.Done(); return nil }
		})
		defer f.Close()
		w, _ := f.open(request("admin", "GET", "/api/events?with=status,usage", ""))
		plain, _ := f.open(request("admin", "GET", "/api/events", ""))
		only[api.Status](t, sent(w, 0), "status")
		i, _ := f.cluster.View().Instance(alice)
		f.runtime.fresher[alice] = &api.Observed{State: api.StateRunning, Generation: i.Generation, PID: 42}
		f.admin(t, 200, "PUT", "/api/instances/notes:alice/weight", `{"weight":7}`, nil)
		current, stored := only[api.Event](t, sent(w, 0), "instance.updated"), only[api.Event](t, sent(plain, 0), "instance.updated")
		if current.Instance.Observed.PID != 42 || stored.Instance.Observed.PID != 41 {
			t.Errorf("with: %+v; without: %+v", current.Instance.Observed, stored.Instance.Observed)
		}
	})
}

func TestStorageOfATenant(t *testing.T) {
	f := newFixture(t)
	var all []api.Storage
	var one, whole api.Storage
	for path, into := range map[string]any{"/api/storage": &all, "/api/instances/notes:alice/storage": &one} {
		if w := f.do(request("tenant alice", "GET", path, "")); json.Unmarshal(w.Body.Bytes(), into) != nil || w.Code != 200 {
			t.Fatalf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	f.admin(t, 200, "GET", "/api/instances/notes:alice/storage", "", &whole)
	if len(all) != 2 || all[0].Service != "filed" || all[0].ID != "alice" || all[1] != one {
		t.Errorf("the list: %+v", all)
	}
	if whole.Path == "" || one.Path != "" || one.Used != whole.Used || one.Quota != whole.Quota || one.Over != whole.Over {
		t.Errorf("a tenant gets %+v, an admin %+v", one, whole)
	}
}
