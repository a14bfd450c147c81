//go:build linux

package images

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// listenPort is the listen of the services that speak no HTTP.
const listenPort = "7000"

// user talks to an instance in the protocol of its program.
type user struct {
	t        *testing.T
	host     string // the instance's
	ip, port string // the server's
	saved    time.Time
}

func (s *server) user(service, id string) *user {
	return &user{t: s.t, host: id + "." + service + ".localhost", ip: s.ip, port: "8080"}
}

// request gets a page, or posts a form or JSON to it. The answer must be a success and contain want.
func (u *user) request(path string, form, want string) error {
	browser := http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, u.ip+":"+u.port)
		},
	}}
	ask := browser.Get
	if form != "" {
		kind := "application/x-www-form-urlencoded"
		if strings.HasPrefix(form, "{") {
			kind = "application/json"
		}
		ask = func(to string) (*http.Response, error) { return browser.Post(to, kind, strings.NewReader(form)) }
	}
	resp, err := ask("http://" + u.host + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode/100 != 2 || !strings.Contains(string(body), want)) {
		err = fmt.Errorf("%s: got %s %.300q … %q, want %q", path, resp.Status, body, body[max(0, len(body)-400):], want)
	}
	return err
}

func (u *user) get(path, want string) { u.t.Helper(); must(u.t, u.request(path, "", want)) }

func (u *user) post(path, form, want string) {
	u.t.Helper()
	must(u.t, u.request(path, form, want))
}

// talk sends every other text over one connection, and reads until it has the text after it.
func (u *user) talk(turns ...string) {
	u.t.Helper()
	conn, err := net.Dial("tcp", u.ip+":"+u.port)
	must(u.t, err)
	defer conn.Close()
	must(u.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	for i := 0; i < len(turns); i += 2 {
		_, err := io.WriteString(conn, turns[i])
		must(u.t, err)
		for got, buf := "", make([]byte, 1024); !strings.Contains(got, turns[i+1]); {
			if err != nil {
				u.t.Fatalf("%q: got %q, want %q: %v", turns[i], got, turns[i+1], err)
			}
			var n int
			n, err = conn.Read(buf)
			got += string(buf[:n])
		}
	}
}

// run runs a client from its image.
func (u *user) run(image string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(u.t.Context(), patience)
	defer cancel()
	out, err := built[image].Command(ctx, u.t.TempDir(), args...).CombinedOutput()
	return string(out), err
}

func (u *user) psql(password, query string) (string, error) {
	return u.run("postgres", "PGPASSWORD="+password, "psql", "-wAt", "-h", u.ip, "-p", u.port, "-U", "postgres", "-c", query)
}

func (u *user) mariadb(password, query string) (string, error) {
	return u.run("mariadb", "mariadb", "-h", u.ip, "-P", u.port, "-u", "shop", "-p"+password, "-e", query, "shop")
}

// sql runs a query with the right password.
func (u *user) sql(client func(password, query string) (string, error), query, want string) {
	u.t.Helper()
	if out, err := client("sesame", query); err != nil || !strings.Contains(out, want) {
		u.t.Fatalf("%s: got %q, %v, want %q", query, out, err, want)
	}
}

// refused runs a query with a wrong password.
func (u *user) refused(client func(password, query string) (string, error), want string) {
	u.t.Helper()
	if out, err := client("wrong", "SELECT 1"); err == nil || !strings.Contains(out, want) {
		u.t.Errorf("with a wrong password: got %q, %v, want %q", out, err, want)
	}
}
