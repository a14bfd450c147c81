// Package deb_test installs, upgrades and removes the .deb with apt. It changes the whole machine, so it
// runs only in the VM of 'make test-deb', which puts two versions of the package into its directory.
package deb_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	config = "/etc/tenement/tenement.toml"
	note   = "/var/lib/tenement/app/main/note"
)

// app answers with its start time, which a restart changes. It also appends a letter to a file of its data.
const app = `import http.server, os, socketserver, time
started = b"started %d" % time.time_ns()
with open(os.environ["TENEMENT_DATA_DIR"] + "/note", "a") as f:
    f.write("x")
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(started)
socketserver.ThreadingTCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
`

func inVM(t *testing.T) {
	t.Helper()
	if os.Getenv("TEN_VM") != "systemd" {
		t.Skip("changes the machine that it runs on: 'make test-deb' runs it in a VM")
	}
	t.Setenv("PATH", "/usr/sbin:/usr/bin:/sbin:/bin") // without the VM's own ten
	t.Setenv("DEBIAN_FRONTEND", "noninteractive")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(sh(t, "journalctl -u tenement -u caddy --no-pager -n 60"))
		}
	})
}

func TestPackage(t *testing.T) {
	inVM(t)
	sh(t, "sed -i /path-exclude/d /etc/dpkg/dpkg.cfg.d/*") // the image leaves man pages out
	sh(t, "mkdir /srv/app && cat >/srv/app/app.py <<'END'\n"+app+"END")

	t.Log("install")
	want(t, "apt install -y ./tenement_1.0.0_amd64.deb", "Edit "+config)
	want(t, "zcat /usr/share/man/man1/ten-serve.1.gz", ".TH TEN-SERVE 1")
	want(t, "bash -c '. /usr/share/bash-completion/completions/ten; complete -p ten'", "__start_ten")
	// The time-outs are for the emulated processor. TestManual has HTTPS, with an authority of its own.
	sh(t, `sed -i -e '/^# \[settings.tls/,+2d' -e 's/^# //' -e '/^workdir/a startup_timeout = 240\nrequest_timeout = 240' `+config)
	first := start(t)
	want(t, "! ten uninstall", "apt remove tenement")

	t.Log("upgrade")
	ctx, stop := context.WithCancel(t.Context())
	var visitor sync.WaitGroup
	defer visitor.Wait()
	defer stop()
	visitor.Go(func() {
		for last := false; !last; {
			last = ctx.Err() != nil
			if got, err := get(); err != nil || got != first {
				t.Errorf("during the upgrade: got %q, %v, want %q", got, err, first)
				return
			}
		}
	})
	sh(t, "apt install -y ./tenement_1.0.1_amd64.deb")
	stop()
	visitor.Wait()
	want(t, "/proc/$(systemctl show --value -p MainPID tenement)/exe --version", "ten 1.0.1")

	t.Log("remove")
	sh(t, "pgrep -f '[a]pp.py'")
	sh(t, "apt remove -y tenement")
	gone(t)
	sh(t, "grep -x x "+note+" && grep ^command "+config)

	t.Log("install again")
	sh(t, "apt install -y ./tenement_1.0.1_amd64.deb")
	start(t)

	t.Log("purge, with a stopped server and a broken configuration")
	sh(t, "systemctl stop tenement && echo mistake >>"+config)
	want(t, "apt purge -y tenement", "/var/lib/tenement are kept")
	gone(t)
	sh(t, "grep -x xx "+note+" && test ! -e /etc/tenement")
	sh(t, "rm -r /var/lib/tenement") // the next test wants a clean machine
}

// start starts the service and returns the app's answer.
func start(t *testing.T) string {
	t.Helper()
	sh(t, "systemctl is-enabled tenement && systemctl start tenement")
	body, err := get()
	if err != nil || !strings.HasPrefix(body, "started ") {
		t.Fatalf("got %q, %v", body, err)
	}
	return body
}

// gone checks that no process, binary or unit is left.
func gone(t *testing.T) {
	t.Helper()
	sh(t, "! pgrep -af '[a]pp.py|[t]en serve'")
	sh(t, "! find /usr/bin /etc/systemd /usr/lib/systemd /run/systemd/system -name ten -o -name 'ten*.service*' | grep .")
}

func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("bash", "-c", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func want(t *testing.T, script, text string) {
	t.Helper()
	if out := sh(t, script); !strings.Contains(out, text) {
		t.Errorf("%s: want %q in\n%s", script, text, out)
	}
}

// get requests the app by its host name.
func get() (string, error) {
	req, err := http.NewRequest(http.MethodGet, "http://127.0.0.1:8080/", http.NoBody)
	if err != nil {
		return "", err
	}
	req.Host = "app.example.com"
	resp, err := (&http.Client{Timeout: 4 * time.Minute}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %s", resp.Status)
	}
	return string(body), err
}
