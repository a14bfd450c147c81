package servertest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// randomTree scans a directory with one file that can't be compressed.
func randomTree(t *testing.T, size int) *bundle.Tree {
	t.Helper()
	dir, content := t.TempDir(), make([]byte, size)
	_, _ = rand.Read(content)
	noError(t, os.WriteFile(filepath.Join(dir, "file"), content, 0o600))
	tree, err := bundle.Scan(t.Context(), dir, bundle.Options{})
	noError(t, err)
	return tree
}

func pushTree(t *testing.T, to bundle.Cluster, tree *bundle.Tree) bundle.Result {
	t.Helper()
	res, err := bundle.Push(t.Context(), to, tree, nil)
	noError(t, err)
	return res
}

func pushRefused(t *testing.T, to *client.Client, tree *bundle.Tree, want api.Code, words ...string) {
	t.Helper()
	_, err := bundle.Push(t.Context(), to, tree, nil)
	if api.CodeOf(err) != want || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(err.Error(), w) }) {
		t.Fatalf("got %v, want %s with %q", err, want, words)
	}
	t.Log(err)
	if _, err := to.Bundle(t.Context(), tree.Bundle.Digest); err == nil {
		t.Fatal("the refused bundle has a record")
	}
}

// storeFiles returns the files below a node's internal directory that match a pattern.
func storeFiles(n *servertest.Node, pattern string) []string {
	files, _ := filepath.Glob(filepath.Join(n.DataDir, ".ten", pattern))
	return files
}

func pollStore(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for !done() {
		if !within.Pause(ctx, 50*time.Millisecond) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func awaitCopies(t *testing.T, n *servertest.Node, tree *bundle.Tree, servers ...string) {
	t.Helper()
	pollStore(t, fmt.Sprint("copies on ", servers), func() bool {
		b, err := n.Client.Bundle(t.Context(), tree.Bundle.Digest)
		return err == nil && slices.Equal(b.Servers, servers)
	})
}

// storeCluster returns once every node knows that all are up.
func storeCluster(t *testing.T, configs ...servertest.Config) (nodes []*servertest.Node) {
	t.Helper()
	for i, cfg := range configs {
		cfg.Name, cfg.Join = fmt.Sprint("n", i+1), nodes
		nodes = append(nodes, servertest.Start(t, cfg))
	}
	for _, n := range nodes {
		pollStore(t, "all nodes", func() bool {
			s, err := n.Client.Cluster(t.Context())
			return err == nil && len(s.Members) == len(nodes) && !slices.ContainsFunc(s.Members, func(m api.Member) bool { return !m.Reachable() })
		})
	}
	return nodes
}

// noVote lets a test stop a node at any moment, without a wait for three voters.
const noVote = "[cluster]\nvote = false"

// remoteClient calls the nodes' HTTP ports with a token, as CI does.
func remoteClient(t *testing.T, role api.TokenRequest, nodes ...*servertest.Node) *client.Client {
	t.Helper()
	token, err := nodes[0].Client.CreateToken(t.Context(), role)
	noError(t, err)
	cfg := client.Config{Token: token.Secret}
	for _, n := range nodes {
		self, err := n.Client.Node(client.Consistent(t.Context())) // now the node knows the token
		noError(t, err)
		cfg.Endpoints = append(cfg.Endpoints, "http://"+strings.TrimPrefix(self.HTTPAddress, "http://"))
	}
	c, err := client.New(cfg)
	noError(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestPushResumesAndFailsOver(t *testing.T) {
	t.Parallel()
	nodes := storeCluster(t, servertest.Config{}, servertest.Config{TOML: noVote}, servertest.Config{TOML: noVote})
	tree := randomTree(t, 8<<20)
	pushRefused(t, remoteClient(t, api.TokenRequest{Tenant: "alice"}, nodes[1]), tree, api.CodeForbidden)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	broken, err := bundle.Push(ctx, nodes[1].Client, tree, func(p bundle.Progress) {
		if p.Done > p.Total/4 {
			cancel()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	ci := remoteClient(t, api.TokenRequest{Role: api.RoleAdmin}, nodes[2], nodes[1])
	rest := pushTree(t, ci, tree) // at another server
	if broken.Sent+rest.Sent > tree.Bundle.Size*101/100 || len(rest.Bundle.Servers) != 3 {
		t.Errorf("sent %d and %d bytes for %+v", broken.Sent, rest.Sent, rest.Bundle)
	}
	for _, n := range nodes {
		if len(storeFiles(n, "chunks/pins/*")) != 1 {
			t.Error("the push was answered before a server had the bundle")
		}
	}

	// The server goes away with the chunks that it has taken.
	tree = randomTree(t, 8<<20)
	var last bundle.Progress
	res, err := bundle.Push(t.Context(), ci, tree, func(p bundle.Progress) {
		if last = p; p.Done > 0 {
			nodes[2].Stop()
		}
	})
	noError(t, err)
	if !slices.Equal(res.Bundle.Servers, []string{"n1", "n2"}) || last.Done != last.Total || last.Sent != res.Sent {
		t.Errorf("got %+v after %+v", res.Bundle, last)
	}
}

func damageChunks(t *testing.T, files []string) {
	t.Helper()
	for _, file := range files {
		content, err := os.ReadFile(file)
		noError(t, err)
		content[len(content)/2] ^= 0xff
		noError(t, os.WriteFile(file, content, 0o600))
	}
}

func TestCopiesAreRepaired(t *testing.T) {
	t.Parallel()
	first := storeCluster(t, servertest.Config{})
	join := func(name string) *servertest.Node {
		return servertest.Start(t, servertest.Config{Name: name, Join: first, TOML: noVote})
	}
	tree := randomTree(t, 2<<20)
	pushTree(t, first[0].Client, tree)
	damageChunks(t, storeFiles(first[0], "chunks/data/*"))
	if res := pushTree(t, first[0].Client, tree); res.Sent < tree.Bundle.Size {
		t.Errorf("%d bytes were sent to replace the only copy", res.Sent)
	}
	second := join("n2")
	awaitCopies(t, first[0], tree, "n1", "n2")

	// Neither server has a good copy, but each chunk is good on one of them.
	damageChunks(t, storeFiles(first[0], "chunks/data/[0-7]*"))
	damageChunks(t, storeFiles(second, "chunks/data/[89a-f]*"))
	third := join("n3")
	pollStore(t, "a copy on n3", func() bool { return len(storeFiles(third, "chunks/pins/*")) == 1 })
	join("n4")
	third.Stop()
	pollStore(t, "three copies without n3", func() bool {
		_, _ = first[0].Client.CleanBundles(t.Context()) // completes a copy whose damage the repair has exposed
		b, err := first[0].Client.Bundle(t.Context(), tree.Bundle.Digest)
		return err == nil && slices.Equal(b.Servers, []string{"n1", "n2", "n4"})
	})
}

func TestQuotaOfTheStore(t *testing.T) {
	t.Parallel()
	nodes := storeCluster(t, servertest.Config{}, servertest.Config{TOML: "[settings]\nstore_max_size = \"2MiB\""})
	large := randomTree(t, 3<<20)
	pushRefused(t, nodes[1].Client, large, api.CodeDiskFull, "server n2", "store_max_size", "2MiB")
	pushRefused(t, nodes[0].Client, large, api.CodeDiskFull, "server n2", "store_max_size")
	if left := storeFiles(nodes[1], "chunks/data/*"); len(left) > 0 {
		t.Errorf("the refused pushes left %d chunks", len(left))
	}
	pushTree(t, nodes[1].Client, randomTree(t, 1<<20))
	for _, name := range []string{"n3", "n4"} { // other servers stand in for the full one
		servertest.Start(t, servertest.Config{Name: name, Join: nodes})
	}
	if got := pushTree(t, nodes[0].Client, large).Bundle.Servers; !slices.Equal(got, []string{"n1", "n3", "n4"}) {
		t.Errorf("stored on %v", got)
	}
}

func TestFullDiskRefusesPush(t *testing.T) {
	t.Parallel()
	dir := servertest.TempDir(t)
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1g,mode=755"); err != nil {
		t.Skipf("mounting a small disk needs root: %v", err)
	}
	t.Cleanup(func() { noError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	n := storeCluster(t, servertest.Config{DataDir: dir})[0]
	before, tree := randomTree(t, 1<<20), randomTree(t, 1<<20)
	pushTree(t, n.Client, before)
	noError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=400m"))
	pushRefused(t, n.Client, tree, api.CodeDiskFull, "server n1", dir, "free some space")
	if err := n.Client.PutChunks(t.Context(), chunks.Pack([]byte("unannounced")).AppendFrame(nil)); api.CodeOf(err) != api.CodeDiskFull {
		t.Errorf("an upload without a question: %v", err)
	}

	// The state takes writes, and an instance starts from a bundle that has to be unpacked.
	runBundle(t, n, before)
	_, err := n.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "one"}, nil)
	noError(t, err)
	n.Want("one.app.localhost", "/", "")

	noError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=1g"))
	pushTree(t, n.Client, tree)
}

// runBundle gives the service "app" a bundle, and waits until it is promoted.
func runBundle(t *testing.T, n *servertest.Node, tree *bundle.Tree) {
	t.Helper()
	_, err := n.Client.PutService(t.Context(), &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess, Bundle: tree.Bundle.Digest}, nil)
	noError(t, err)
	noError(t, n.Client.WaitRollout(t.Context(), "app", func(*api.Rollout) {}))
}

func TestCleanupOfBundles(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	n := storeCluster(t, servertest.Config{Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})[0]
	cleanAfter := func(d time.Duration, want ...*bundle.Tree) {
		t.Helper()
		ahead.Add(int64(d))
		_, err := n.Client.CleanBundles(t.Context())
		noError(t, err)
		for _, tree := range want {
			if b, err := n.Client.Bundle(t.Context(), tree.Bundle.Digest); err != nil || len(b.Servers) != 1 {
				t.Fatalf("got %+v, %v", b, err)
			}
		}
		all, err := n.Client.Bundles(t.Context())
		if stored := storeFiles(n, "chunks/data/*"); err != nil || len(all) != len(want) || len(stored) != 4*len(want) {
			t.Fatalf("%d records and %d chunks, want %d bundles of 4 chunks: %v", len(all), len(stored), len(want), err)
		}
	}
	former, current, unused, renewed := randomTree(t, 99), randomTree(t, 99), randomTree(t, 99), randomTree(t, 99)
	for _, tree := range []*bundle.Tree{former, current, unused, renewed} {
		pushTree(t, n.Client, tree)
	}
	runBundle(t, n, former)
	runBundle(t, n, current)
	foreign := filepath.Join(n.DataDir, ".ten", "bundles", "notes.txt")
	noError(t, os.WriteFile(foreign, nil, 0o600))
	cleanAfter(50*time.Minute, former, current, unused, renewed)
	pushTree(t, n.Client, renewed)
	cleanAfter(50*time.Minute, former, current, renewed)
	cleanAfter(50*time.Minute, former, current)
	if trees := storeFiles(n, "bundles/*/file"); len(trees) != 2 {
		t.Errorf("a rollback needs both trees, got %v", trees)
	}
	noError(t, n.Client.DeleteService(t.Context(), "app", nil))
	cleanAfter(50*time.Minute, former, current)
	cleanAfter(50 * time.Minute)
	if left := storeFiles(n, "bundles/*/*"); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	noError(t, os.Remove(foreign))
}

// TestBundleIsFetchedOnce starts several instances on a server that has no copy.
func TestBundleIsFetchedOnce(t *testing.T) {
	t.Parallel()
	nodes := storeCluster(t, make([]servertest.Config, 3)...)
	tree := randomTree(t, 2<<20)
	pushTree(t, nodes[0].Client, tree)
	runBundle(t, nodes[0], tree)
	late := servertest.Start(t, servertest.Config{Name: "n4", Join: nodes})
	ids := []string{"a", "b", "c", "d"}
	for _, id := range ids {
		_, err := late.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id, Pin: late.ID}, nil)
		noError(t, err)
	}
	for _, id := range ids {
		late.Wait(ref(id), api.StateRunning)
	}
	// A sleeper's bundle arrives without a start.
	small := randomTree(t, 9)
	pushTree(t, nodes[0].Client, small)
	_, err := late.Client.PutService(t.Context(), &api.Service{Name: "idle", Command: "true", Bundle: small.Bundle.Digest}, nil)
	noError(t, errors.Join(err, late.Client.WaitRollout(t.Context(), "idle", func(*api.Rollout) {})))
	dir := "bundles/" + strings.TrimPrefix(small.Bundle.Digest, api.DigestPrefix)
	noError(t, os.RemoveAll(filepath.Join(late.DataDir, ".ten", dir))) // as if the server had missed the rollout
	_, err = late.Client.PutInstance(t.Context(), &api.Instance{Service: "idle", ID: "z", Pin: late.ID, Desired: api.DesiredAsleep}, nil)
	noError(t, err)
	pollStore(t, "the sleeper's files", func() bool { return len(storeFiles(late, dir+"/file")) == 1 })

	socket := adminSocket(late)
	defer socket.CloseIdleConnections()
	res, err := socket.Get("http://localhost/metrics")
	noError(t, err)
	defer res.Body.Close()
	metrics, err := io.ReadAll(res.Body)
	noError(t, err)
	_, value, _ := strings.Cut(string(metrics), "\ntenement_store_fetched_bytes_total ")
	var fetched float64
	if _, err := fmt.Sscan(value, &fetched); err != nil || fetched < 2<<20 || fetched > 3<<20 {
		t.Errorf("fetched %.0f bytes of %d: %v", fetched, tree.Bundle.Size, err)
	}
}
