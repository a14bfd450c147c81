package servertest_test

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/server"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func rotate(t *testing.T, n *servertest.Node) {
	t.Helper()
	if _, err := n.Client.RotateSecret(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitRotation(t, n)
	k, err := secret.Load(server.SecretPath(n.DataDir))
	if err != nil || len(k.IDs()) != 1 {
		t.Fatalf("the node has the secrets %v, %v", k.IDs(), err)
	}
}

// awaitRotation returns when all nodes have forgotten the old secret.
func awaitRotation(t *testing.T, n *servertest.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for s, err := range n.Client.WatchSecret(ctx) {
		if err != nil {
			t.Fatalf("wait for the end of the rotation: %v", err)
		}
		if s.Complete {
			return
		}
	}
}

// sealedBy returns how in files everything begins that was sealed with a secret.
func sealedBy(t *testing.T, id string) string {
	t.Helper()
	b, err := hex.DecodeString("01" + id)
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(b[:6]) // as many as make whole characters
}

func filesWith(t *testing.T, dir, text string) (out []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return unlessGone(err)
		}
		b, err := os.ReadFile(path)
		if strings.Contains(string(b), text) {
			out = append(out, path)
		}
		return unlessGone(err)
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Who has the old secret, and gets hold of a server's files, does not get the new one, also not
// from a server that was down when the old one was forgotten, or joined afterwards.
func TestRotationLeavesNothingSealedWithTheOldSecret(t *testing.T) {
	nodes := servertest.Cluster(t, 3, servertest.Config{})
	checkSignature(t, everybody(t, nodes)[0]) // makes a key that is sealed with the secret
	old, err := secret.Load(server.SecretPath(nodes[0].DataDir))
	if err != nil {
		t.Fatal(err)
	}
	needle := sealedBy(t, old.IDs()[0])
	if in := filesWith(t, nodes[0].DataDir, needle); len(in) == 0 {
		t.Fatal("the test does not find what is sealed")
	}
	rotate(t, nodes[1])
	nodes = append(nodes, servertest.Start(t, servertest.Config{Name: "late", Join: nodes[:1]}))
	for _, n := range nodes {
		if in := filesWith(t, n.DataDir, needle); len(in) > 0 {
			t.Errorf("%v hold what is sealed with the old secret", in)
		}
	}
	checkSignature(t, everybody(t, nodes)[3])
}

// Who joined with the old secret while it is replaced would be given the new one.
func TestNobodyJoinsDuringARotation(t *testing.T) {
	nodes := servertest.Cluster(t, 3, servertest.Config{})
	const stranger = "00000000-0000-4000-8000-000000000003"
	c := pretend(t, stranger, nodes) // with the old secret
	join := func() error {
		_, err := c.Join(t.Context(), nodes[0].ID, peering.JoinRequest{Node: api.Node{
			ID: stranger, Name: "stranger", PeerAddress: "127.0.0.1:1", StateVersion: state.StateVersion, Isolations: []api.Isolation{api.IsolationProcess},
		}})
		return err
	}
	made, err := nodes[0].Client.CreateJoinToken(t.Context(), api.JoinTokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	token, err := secret.ParseJoinToken(made.Text)
	if err != nil {
		t.Fatal(err)
	}
	nodes[2].Stop() // which holds the rotation up
	if _, err := nodes[0].Client.RotateSecret(t.Context()); err != nil {
		t.Fatal(err)
	}
	for what, ask := range map[string]func() error{
		"join":   join,
		"redeem": func() error { _, err := transport.FetchSecrets(t.Context(), token); return err },
		"create": func() error {
			_, err := nodes[1].Client.CreateJoinToken(t.Context(), api.JoinTokenRequest{})
			return err
		},
	} {
		if err := ask(); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "ten secret status") {
			t.Errorf("%s: got %v", what, err)
		}
	}
	// A member that was down goes on where it was, at another address.
	nodes[2] = servertest.Start(t, servertest.Config{Name: "n3", DataDir: nodes[2].DataDir, Machine: nodes[2].Machine})
	awaitRotation(t, nodes[0])
	if err := join(); !errors.Is(err, transport.ErrCertificate) {
		t.Errorf("join with the old secret afterwards: got %v", err)
	}
	if _, err := transport.FetchSecrets(t.Context(), token); err == nil || !strings.Contains(err.Error(), "ten join-token") {
		t.Errorf("redeem afterwards: got %v", err)
	}
	if left, err := nodes[0].Client.JoinTokens(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("join tokens are left: %v, %v", left, err)
	}
	if all, err := nodes[0].Client.Nodes(t.Context()); err != nil || len(all) != 3 {
		t.Errorf("the nodes are %v, %v", all, err)
	}
}

// A server with several network cards may give an address at which nobody reaches it, or where
// every machine is itself. It would be a member that hears nothing.
func TestJoinFromAnAddressThatLeadsElsewhere(t *testing.T) {
	nodes := servertest.Cluster(t, 2, servertest.Config{})
	const stranger = "00000000-0000-4000-8000-000000000003"
	c := pretend(t, stranger, nodes)
	for _, address := range []string{"127.0.0.1:1", nodes[0].PeerAddr} {
		for _, asked := range nodes {
			_, err := c.Join(t.Context(), asked.ID, peering.JoinRequest{Node: api.Node{
				ID: stranger, Name: "stranger", PeerAddress: address, StateVersion: state.StateVersion, Isolations: []api.Isolation{api.IsolationProcess},
			}})
			if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "--advertise") || !strings.Contains(err.Error(), address) {
				t.Errorf("%s: got %v", address, err)
			}
		}
	}
	if all, err := nodes[0].Client.Nodes(t.Context()); err != nil || len(all) != 2 {
		t.Errorf("the nodes are %v, %v", all, err)
	}
}

// logged is a log that says when a text is in it.
type logged struct {
	mu   sync.Mutex
	text strings.Builder
	want string
	seen chan struct{}
}

// Write implements io.Writer.
func (l *logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := strings.Contains(l.text.String(), l.want)
	l.text.Write(b)
	if !before && strings.Contains(l.text.String(), l.want) {
		close(l.seen)
	}
	return len(b), nil
}

func (l *logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// A server whose disk was set back to before a rotation says how it comes by the new secret, and
// that cures it.
func TestServerSetBackToBeforeARotation(t *testing.T) {
	nodes := servertest.Cluster(t, 3, servertest.Config{})
	back := nodes[2]
	start := func(l io.Writer) *servertest.Node {
		return servertest.Start(t, servertest.Config{Name: "n3", DataDir: back.DataDir, Machine: back.Machine, Logger: slog.New(slog.NewTextHandler(l, nil))})
	}
	back.Stop()
	old := filepath.Join(servertest.TempDir(t), "old")
	copyDir := func(to, from string) {
		t.Helper()
		if err := os.CopyFS(to, os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	internal := filepath.Join(back.DataDir, ".ten")
	for _, sockets := range []string{"sock", "spare.sock"} { // which CopyFS refuses
		if err := os.RemoveAll(filepath.Join(internal, sockets)); err != nil {
			t.Fatal(err)
		}
	}
	copyDir(old, internal)
	n := start(io.Discard)
	rotate(t, nodes[0])
	n.Stop()
	if err := os.RemoveAll(internal); err != nil {
		t.Fatal(err)
	}
	copyDir(internal, old)
	if err := os.Chmod(server.SecretPath(back.DataDir), 0o600); err != nil {
		t.Fatal(err)
	}
	l := &logged{want: "ten secret --out FILE", seen: make(chan struct{})}
	n = start(l)
	select {
	case <-l.seen:
	case <-time.After(time.Minute):
		t.Fatalf("it does not say what to do: %s", l)
	}
	await := func(what string, done func(*api.Member) bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for m, err := range nodes[0].Client.WatchMember(ctx, n.ID) {
			if err != nil {
				t.Fatalf("wait until %s: %v", what, err)
			}
			if done(m) {
				return
			}
		}
	}
	n.Stop()
	b, err := os.ReadFile(server.SecretPath(nodes[0].DataDir))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(server.SecretPath(back.DataDir), b, 0o600); err != nil {
		t.Fatal(err)
	}
	start(io.Discard)
	await("it is back", func(o *api.Member) bool { return o.Status == api.NodeUp })
	awaitRotation(t, nodes[0])
}
