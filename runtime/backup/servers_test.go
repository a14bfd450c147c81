package backup

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

const secret = "hunter2"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func is(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got the error %v, want %v", err, want)
	}
}

func errOf[T any](_ T, err error) error { return err }

func create(t testing.TB, target Target) *Repository {
	t.Helper()
	r, err := Create(t.Context(), target, must(NewKey()))
	is(t, err, nil)
	t.Cleanup(func() { r.Close() })
	return r
}

func everywhere(t *testing.T, test func(*testing.T, Target)) {
	t.Run("directory", func(t *testing.T) { test(t, Target{URL: filepath.Join(t.TempDir(), "a b/c")}) })
	t.Run("sftp", func(t *testing.T) { test(t, serveSFTP(t)) })
	t.Run("s3", func(t *testing.T) { test(t, serveS3(t, fakeS3(t))) })
}

func fakeS3(t testing.TB) http.Handler {
	memory := s3mem.New()
	is(t, memory.CreateBucket("bucket"), nil)
	return gofakes3.New(memory).Server()
}

func serveS3(t testing.TB, h http.Handler) Target {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return Target{URL: "s3://bucket/a/b/", Endpoint: s.URL, AccessKey: "id-" + secret, SecretKey: secret}
}

// serveSFTP starts a server with two host keys. The target names the one that clients like less.
func serveSFTP(t testing.TB) Target {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	user := must(ssh.NewSignerFromKey(private))
	host := must(ssh.NewSignerFromKey(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))))
	admit := func(got, want []byte) (*ssh.Permissions, error) {
		if !bytes.Equal(got, want) {
			return nil, errors.New("refused")
		}
		return nil, nil
	}
	config := &ssh.ServerConfig{
		PasswordCallback: func(_ ssh.ConnMetadata, p []byte) (*ssh.Permissions, error) { return admit(p, []byte(secret)) },
		PublicKeyCallback: func(_ ssh.ConnMetadata, k ssh.PublicKey) (*ssh.Permissions, error) {
			return admit(k.Marshal(), user.PublicKey().Marshal())
		},
	}
	config.AddHostKey(user)
	config.AddHostKey(host)
	dir, l := t.TempDir(), must(net.Listen("tcp", "127.0.0.1:0"))
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wg.Go(func() { serveSSH(conn, config) })
		}
	})
	return Target{
		URL:        "sftp://ten@" + l.Addr().String() + dir + "/a/b",
		HostKey:    "# a comment\n[host]:22 " + string(ssh.MarshalAuthorizedKey(host.PublicKey())),
		PrivateKey: string(pem.EncodeToMemory(must(ssh.MarshalPrivateKey(private, "")))),
	}
}

func serveSSH(conn net.Conn, config *ssh.ServerConfig) {
	defer conn.Close()
	_, channels, _, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	for offer := range channels {
		channel, requests, err := offer.Accept()
		if err != nil {
			return
		}
		if subsystem := <-requests; subsystem != nil && subsystem.Reply(true, nil) == nil {
			_ = must(sftp.NewServer(channel)).Serve()
		}
	}
}
