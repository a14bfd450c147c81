package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func TestRestShowsAfterTheReplica(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(func(s *api.Service) { s.StorageReplicas, s.IdleTimeout = 1, api.Seconds(60) })
		sent := make(chan struct{}, 1)
		a := n.open(func(c *Config) {
			c.AwaitReplica = func(ctx context.Context, _ api.Ref) {
				select {
				case <-sent:
				case <-ctx.Done():
				}
			}
		})
		shows := func(after time.Duration, want api.State) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			here, _ := a.Shown(ref1)
			if asg, _ := n.Assignment(ref1); here.State != want || asg.Instance.State() != want {
				t.Fatalf("%s here and %s in the cluster, want %s", here.State, asg.Instance.State(), want)
			}
		}
		wake := func() {
			if err := a.Wake(t.Context(), ref1); err != nil {
				t.Fatal(err)
			}
			shows(time.Second, api.StateRunning)
		}
		n.want(ref1, api.DesiredRunning)
		shows(2*time.Minute, api.StateStopping)
		wake()
		shows(2*time.Minute, api.StateStopping)
		sent <- struct{}{} // of the first sleep
		shows(time.Second, api.StateStopping)
		sent <- struct{}{}
		shows(time.Second, api.StateAsleep)

		wake()
		n.want(ref1, api.DesiredStopped)
		shows(time.Second, api.StateStopping)
		n.stop()
		if asg, _ := n.Assignment(ref1); asg.Instance.State() != api.StateStopped {
			t.Errorf("the next ten finds it %s", asg.Instance.State())
		}
	})
}
