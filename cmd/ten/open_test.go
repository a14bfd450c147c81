package main

import (
	"bytes"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func routeTickets(mux *http.ServeMux) {
	mux.HandleFunc("POST /api/session/ticket", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, api.SessionTicket{Ticket: "a.ticket", ExpiresAt: noon.Add(time.Minute)})
	})
}

func TestOpen(t *testing.T) {
	w := newWorld(t)
	browser := filepath.Join(w.dir, "my browser")
	if err := os.WriteFile(browser, []byte("#!/bin/sh\nprintf %s \"$1\" > \"$0.got\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	address := w.url + "/api/dashboard/#ticket=a.ticket"
	port := w.url[strings.LastIndexByte(w.url, ':')+1:]
	for _, tc := range []struct {
		browser, line, stdout, stderr, opened string
		code                                  int
	}{
		{browser: browser, line: "open", stdout: "Opened " + w.url + "/api/dashboard/\n", opened: address},
		{browser: browser, line: "open notes:alice", stdout: "Opened " + w.url + "/api/dashboard/\n", opened: address + "&to=/instance/notes:alice"},
		{browser: browser, line: "open --print", stdout: address + "\n"},
		{browser: "false", line: "open", stdout: address + "\n", stderr: "start false: exit status 1"},
		{line: "open", stdout: address + "\n", stderr: "ssh -N -L " + port + ":127.0.0.1:" + port + " 192.0.2.7\n"},
		{browser: browser, line: "open notes:nobody", stderr: "notes:nobody", code: exitNotFound},
	} {
		w.env["BROWSER"], w.env["SSH_CONNECTION"] = tc.browser, "192.0.2.1 50000 192.0.2.7 22"
		stdout, stderr, code := w.run(t.Context(), strings.Fields(tc.line)...)
		opened, _ := os.ReadFile(browser + ".got")
		_ = os.Remove(browser + ".got")
		if code != tc.code || stdout != tc.stdout || !strings.Contains(stderr, tc.stderr) || string(opened) != tc.opened {
			t.Errorf("%+v: exit %d, stdout %q, stderr %q, opened %q", tc, code, stdout, stderr, opened)
		}
	}
}

func TestTunnelToAFarServer(t *testing.T) {
	a := newWorld(t).app(new(bytes.Buffer), new(bytes.Buffer))
	for host, want := range map[string]string{
		"ten.test":      "127.0.0.1:8080 ssh -N -L 8080:127.0.0.1:80 ten.test",
		"ten.test:9000": "127.0.0.1:9000 ssh -N -L 9000:127.0.0.1:9000 ten.test",
	} {
		u := &url.URL{Scheme: "http", Host: host}
		if command := a.tunnel(u, true); u.Host+" "+command != want {
			t.Errorf("%s: got %s %s, want %s", host, u.Host, command, want)
		}
	}
}
