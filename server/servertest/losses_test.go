package servertest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// withStopped returns a cluster whose last node has the stopped instance app:a, with data and current
// replicas. New placements go to the first node.
func withStopped(t *testing.T, replicas int) (cluster, *api.Instance) {
	t.Helper()
	c := startCluster(t, 3)
	ctx, admin, a := t.Context(), c[0].Client, ref("a")
	_, err := admin.PutService(ctx, &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess, StorageReplicas: replicas}, nil)
	noError(t, err)
	c.cordonAllBut(t, c[2])
	desire(t, c[0], api.DesiredRunning)
	in := c.write(t, a)
	c.cordonAllBut(t, c[0])
	desire(t, c[0], api.DesiredStopped)
	c[0].Wait(a, api.StateStopped)
	pollStore(t, "current replicas", func() bool {
		s, err := admin.Storage(ctx, a)
		return replicas == 0 || err == nil && len(s.Replica.Nodes) == replicas && s.ReplicaAge == 0
	})
	return c, in
}

func desire(t *testing.T, n *servertest.Node, d api.Desired) {
	t.Helper()
	_, err := n.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "a", Desired: d}, nil)
	noError(t, err)
}

func awaitReason(t *testing.T, n *servertest.Node, text string) {
	t.Helper()
	pollStore(t, "the reason "+text, func() bool {
		in, err := n.Client.Instance(t.Context(), ref("a"))
		return err == nil && in.Observed != nil && strings.Contains(in.Observed.Reason, text)
	})
}

func TestMissingDataKeepTheirReplica(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(diary string) error{
		"removed":     func(diary string) error { return os.RemoveAll(filepath.Dir(diary)) },
		"not mounted": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, in := withStopped(t, 1)
			noError(t, remove(c.diary(in)))
			desire(t, c[0], api.DesiredRunning)
			awaitReason(t, c[0], "'ten migrate app:a' goes on from the replica")
			_, err := c[0].Client.MoveInstance(t.Context(), in.Ref(), api.Move{})
			noError(t, err)
			c.read(t, in.Ref(), "app:a")
		})
	}
}

func TestMissingDataWithoutReplicaAreNamed(t *testing.T) {
	t.Parallel()
	c, in := withStopped(t, 0)
	noError(t, os.RemoveAll(filepath.Dir(c.diary(in))))
	desire(t, c[0], api.DesiredRunning)
	awaitReason(t, c[0], "started empty")
	c.read(t, in.Ref(), "")
}

func TestOnlyWhatWasSentIsACopy(t *testing.T) {
	t.Parallel()
	c, in := withStopped(t, 0)
	ctx, admin := t.Context(), c[0].Client
	noError(t, os.Mkdir(filepath.Dir(c.diary(in))+".outdated", 0o700))
	_, err := admin.CreateDataSnapshot(ctx, in.Ref(), "one")
	noError(t, err)
	_, err = admin.MoveInstance(ctx, in.Ref(), api.Move{})
	noError(t, err)
	var all []*api.Leftover
	pollStore(t, "three leftovers", func() bool {
		all, err = admin.Leftovers(ctx)
		return err == nil && len(all) == 3
	})
	for _, l := range all {
		if strings.Contains(l.Reason, "a copy") != (l.Path == "app/a") {
			t.Errorf("%s: %s", l.Path, l.Reason)
		}
	}
}

// TestHealthFollowsALoss: an instance at rest waits for its server, and starts empty after its removal.
func TestHealthFollowsALoss(t *testing.T) {
	t.Parallel()
	c, in := withStopped(t, 0)
	ctx, admin := t.Context(), c[0].Client
	withPlan(t, manualPlan(t), c[0])
	c[2].Stop()
	pollStore(t, "a word on the wait", func() bool { return hasProblem(t, c[0], "waiting: app:a waits for") })
	if hasProblem(t, c[0], "ten restore") {
		t.Error("health advises a restore, which would wait for a server that is expected back")
	}
	if got, err := admin.Telemetry(ctx); err != nil || got.Stranded != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
	pollStore(t, "the removal", func() bool {
		err := admin.RemoveNode(ctx, in.Node, true)
		return err == nil || api.CodeOf(err) == api.CodeNotFound
	})
	desire(t, c[0], api.DesiredRunning)
	c.read(t, in.Ref(), "")
	if want := "lost data: app:a lost its data on a removed server, and started empty; 'ten restore app:a --at 2"; !hasProblem(t, c[0], want) {
		t.Errorf("health lacks %q", want)
	}
}

func TestHealthNamesAFailedFetch(t *testing.T) {
	t.Parallel()
	c, in := withStopped(t, 0)
	dir := filepath.Dir(c.diary(in))
	noError(t, os.RemoveAll(dir))
	noError(t, os.WriteFile(dir, nil, 0o600))
	_, err := c[0].Client.SetEligibility(t.Context(), in.Node, api.EligibilityDraining, nil)
	noError(t, err)
	pollStore(t, "a word on the fetch", func() bool { return hasProblem(t, c[0], "failed fetch: app:a can't start") })
}
