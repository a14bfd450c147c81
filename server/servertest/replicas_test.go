package servertest_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestReplicaOutlivesARemovedNode also restores a snapshot, and makes the first holder fail.
func TestReplicaOutlivesARemovedNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	ctx, admin, a, owner := t.Context(), c[0].Client, ref("a"), c[2]
	ok := func(_ any, err error) { t.Helper(); noError(t, err) }
	want := func(replicas int) {
		ok(admin.PutService(ctx, &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess, StorageReplicas: replicas}, nil))
	}
	current := func() (r *api.Replica) {
		pollStore(t, "a current replica", func() bool {
			s, err := admin.Storage(ctx, a)
			noError(t, err)
			r = s.Replica
			return r != nil && len(r.Nodes) > 0 && s.ReplicaAge == 0
		})
		return r
	}
	noError(t, os.WriteFile(filepath.Join(c[0].DataDir, ".ten", "replicas"), nil, 0o600)) // it can store none
	c.cordonAllBut(t, owner)
	ok(admin.PutInstance(ctx, &api.Instance{Service: "app", ID: "a"}, nil))
	in := c.write(t, a)
	c.cordonAllBut(t, c[0])
	ok(admin.CreateDataSnapshot(ctx, a, "good"))
	noError(t, os.WriteFile(c.diary(in), []byte("a mistake"), 0o600))
	ok(admin.PutInstance(ctx, &api.Instance{Service: "app", ID: "a", Desired: api.DesiredStopped}, nil))
	owner.Wait(a, api.StateStopped)
	want(1)
	if r := current(); !slices.Equal(r.Nodes, []string{c[1].ID}) {
		t.Fatalf("got %+v, want it on the node that works", r)
	}
	noError(t, admin.RestoreDataSnapshot(ctx, a, "good"))
	current()
	want(3)
	pollStore(t, "a word on too few replicas", func() bool { return hasProblem(t, c[0], "app:a has 1 of 3 replicas") })

	owner.Interrupt()
	pollStore(t, "the removal", func() bool {
		err := admin.RemoveNode(ctx, owner.ID, true)
		return err == nil || api.CodeOf(err) == api.CodeNotFound
	})
	ok(admin.PutInstance(ctx, &api.Instance{Service: "app", ID: "a"}, nil))
	c.read(t, a, a.String()) // on the first node, from the second
	if all, err := admin.Replicas(ctx); err != nil || len(all) != 1 || all[0].Failover == nil {
		t.Errorf("got %v, %v; want a failover", all, err)
	}
}

// TestInterruptSendsTheLastWrites: Ctrl-C comes minutes before the next replica is due.
func TestInterruptSendsTheLastWrites(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	ctx, admin, a, owner := t.Context(), c[0].Client, ref("a"), c[2]
	ok := func(_ any, err error) { t.Helper(); noError(t, err) }
	ok(admin.PutService(ctx, &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess, StorageReplicas: 1}, nil))
	c.cordonAllBut(t, owner)
	ok(admin.PutInstance(ctx, &api.Instance{Service: "app", ID: "a"}, nil))
	in := c.write(t, a)
	c.cordonAllBut(t, c[0])
	pollStore(t, "the first replica", func() bool {
		all, err := admin.Replicas(ctx)
		return err == nil && len(all) == 1 && len(all[0].Nodes) == 1
	})
	noError(t, os.WriteFile(c.diary(in), []byte("the last write"), 0o600))

	owner.Interrupt()
	pollStore(t, "the removal", func() bool {
		err := admin.RemoveNode(ctx, owner.ID, true)
		return err == nil || api.CodeOf(err) == api.CodeNotFound
	})
	ok(admin.WaitInstance(ctx, a, func(i *api.Instance) (bool, error) { return i.DataAt() == c[0].ID, nil }))
	c.read(t, a, "the last write")
}
