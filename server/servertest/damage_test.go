package servertest_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// hasProblem reports whether the line "about: state: reason" of one of the cluster's problems has a text.
func hasProblem(t *testing.T, n *servertest.Node, text string) bool {
	t.Helper()
	status, err := n.Client.Cluster(t.Context())
	noError(t, err)
	return slices.ContainsFunc(status.Problems(time.Now()), func(h api.Health) bool {
		return h.Unwell() && strings.Contains(h.About+": "+string(h.State)+": "+h.Reason, text)
	})
}

func TestHealthNamesALostBundle(t *testing.T) {
	t.Parallel()
	n, tree := storeCluster(t, servertest.Config{})[0], randomTree(t, 99)
	pushTree(t, n.Client, tree)
	runBundle(t, n, tree)
	noError(t, os.Rename(storeFiles(n, "chunks/data")[0], filepath.Join(n.DataDir, ".ten", "gone")))
	if stores, err := n.Client.CleanBundles(t.Context()); err != nil || stores[0].Used != 0 {
		t.Fatalf("got %+v, %v", stores, err)
	}
	pollStore(t, "the problem", func() bool { return hasProblem(t, n, "service app: no copy") })
	pushTree(t, n.Client, tree)
	if hasProblem(t, n, "service app") {
		t.Error("the problem outlasts the push")
	}
}

func TestHealthNamesAFullStore(t *testing.T) {
	t.Parallel()
	first, tree := storeCluster(t, servertest.Config{}), randomTree(t, 3<<20)
	pushTree(t, first[0].Client, tree)
	runBundle(t, first[0], tree)
	full := servertest.Start(t, servertest.Config{Name: "n2", Join: first, TOML: "[settings]\nstore_max_size = \"2MiB\""})
	pollStore(t, "each server's problem at the other", func() bool {
		return hasProblem(t, full, "service app: few copies") && hasProblem(t, first[0], "node n2: takes no push")
	})
}

func TestDamagedTreeIsMended(t *testing.T) {
	t.Parallel()
	n, source, outside := storeCluster(t, servertest.Config{})[0], t.TempDir(), t.TempDir()
	noError(t, errors.Join(os.Mkdir(source+"/lib", 0o700), os.Symlink("main", source+"/link"),
		os.WriteFile(source+"/main", []byte("main"), 0o600), os.WriteFile(source+"/lib/a", []byte("a"), 0o600)))
	tree, err := bundle.Scan(t.Context(), source, bundle.Options{})
	noError(t, err)
	pushTree(t, n.Client, tree)
	runBundle(t, n, tree)
	dir := filepath.Dir(storeFiles(n, "bundles/*/main")[0])
	for name, mend := range map[string]func(){
		"push":    func() { pushTree(t, n.Client, tree) },
		"cleanup": func() { _, err := n.Client.CleanBundles(t.Context()); noError(t, err) },
	} {
		noError(t, errors.Join(os.Chmod(dir+"/main", 0o600), os.WriteFile(dir+"/main", []byte("edit"), 0o600),
			os.Remove(dir+"/link"), os.RemoveAll(dir+"/lib"), os.Symlink(outside, dir+"/lib")))
		mend()
		got, err := bundle.Scan(t.Context(), dir, bundle.Options{})
		noError(t, err)
		if left, _ := os.ReadDir(outside); got.Bundle.Digest != tree.Bundle.Digest || len(left) > 0 {
			t.Fatalf("the %s left %+v, and %v outside", name, got.Bundle, left)
		}
	}
}
