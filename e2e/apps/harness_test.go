//go:build linux

// Package apps makes apps as their quick-starts do, and runs each by ten init and ten serve.
// make test runs three of them, make test-apps all.
package apps

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/internal/nettest"
)

const (
	patience = 6 * time.Minute // for any one step
	bind     = "127.77.0.1"    // no other test listens here
	nobody   = 65534
)

func TestApps(t *testing.T) {
	all := os.Getenv("TEN_APPS") == "all"
	bin := openDir(t)
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", bin, "../../cmd/ten").CombinedOutput(); err != nil {
		t.Fatalf("build ten: %v\n%s", err, out)
	}
	for _, a := range apps {
		t.Run(a.name, func(t *testing.T) {
			if !all && a.quickIf == "" {
				t.Skip("make test-apps runs it")
			}
			if !all && exec.Command("sh", "-c", a.quickIf).Run() != nil {
				t.Skipf("%q fails: e2e/apps/install.sh installs what it needs", a.quickIf)
			}
			t.Parallel()
			s := site{t: t, bin: bin, dir: filepath.Join(openDir(t), "site"), appPort: strconv.Itoa(nettest.ReservePort(t))}
			s.must(os.Mkdir(s.dir, 0o755))
			s.sh(a.make)
			t.Log(s.sh("ten init\n" + a.edit + "\ncat tenement.toml"))
			t.Run("as this user", func(t *testing.T) { a.check(s.serve(t, nil)) })
			if all && os.Getuid() == 0 {
				t.Run("as an ordinary user", func(t *testing.T) { a.check(s.serve(t, &syscall.Credential{Uid: nobody, Gid: nobody})) })
			}
		})
	}
}

// site is the directory of an app, and the server that runs it.
type site struct {
	t        *testing.T
	bin, dir string
	appPort  string // a free port, for apps with a fixed one
	dataDir  string
	browser  *http.Client
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// openDir returns a temporary directory that other users may enter, unlike t.TempDir.
func openDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "apps-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// sh runs a script in the app's directory and returns its output.
func (s *site) sh(script string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", "umask 022\n"+script)
	cmd.Dir, cmd.WaitDelay = s.dir, time.Second
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "TEN_") && !strings.HasPrefix(kv, "TENEMENT_") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	cmd.Env = append(cmd.Env, "PATH="+s.bin+":"+os.Getenv("PATH"), "APP_PORT="+s.appPort, "TENEMENT_DATA_DIR="+s.dataDir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

// serve runs ten serve until the test ends, and returns once the instance listens. The server has
// the PATH of a system service, not that of ten init.
func (s site) serve(t *testing.T, user *syscall.Credential) *site {
	s.t, s.dataDir = t, openDir(t)
	if user != nil {
		s.sh(fmt.Sprintf(`chown -hR %d:%d . "$TENEMENT_DATA_DIR"`, user.Uid, user.Gid))
	}
	port := strconv.Itoa(nettest.ReservePort(t))
	cmd := exec.CommandContext(t.Context(), filepath.Join(s.bin, "ten"), "serve",
		"--bind", bind, "--port", port, "--peer-port", "0", "--gossip-port", "0", "--data-dir", s.dataDir)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = s.dir, []string{"PATH=/usr/bin:/bin"}, &syscall.SysProcAttr{Credential: user}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, time.Minute
	s.start(cmd)
	jar, err := cookiejar.New(nil)
	s.must(err)
	s.browser = &http.Client{Jar: jar, Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, bind+":"+port)
		},
	}}
	s.sh("ten spawn site:one || { ten logs site:one; exit 1; }")
	return &s
}

// start starts the server and waits until it says that it serves.
func (s *site) start(cmd *exec.Cmd) {
	out, err := cmd.StderrPipe()
	s.must(err)
	cmd.Stdout = cmd.Stderr
	s.must(cmd.Start())
	var log strings.Builder
	serving, ended := make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(ended)
		for lines := bufio.NewScanner(io.TeeReader(out, &log)); lines.Scan(); {
			if strings.Contains(lines.Text(), "serving") && len(serving) == 0 {
				serving <- struct{}{}
			}
		}
	}()
	s.t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test has interrupted it
		if <-ended; s.t.Failed() {
			s.t.Logf("ten serve printed:\n%s", &log)
		}
	})
	select {
	case <-serving:
	case <-ended:
		s.t.Fatal("ten serve ended")
	case <-time.After(time.Minute):
		s.t.Fatal("ten serve does not serve")
	}
}

// visit gets a page, or posts a form to it, and fails unless the answer is 200 and contains want.
func (s *site) visit(path string, form url.Values, want string) string {
	s.t.Helper()
	ask := s.browser.Get
	if form != nil {
		ask = func(to string) (*http.Response, error) { return s.browser.PostForm(to, form) }
	}
	resp, err := ask("http://one.site.localhost" + path)
	s.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	s.must(err)
	if resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
		s.t.Fatalf("%s: got %s %.500q, want %q\n%s", path, resp.Status, body, want, s.sh("ten logs site:one"))
	}
	return string(body)
}
