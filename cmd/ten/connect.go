package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/hostname"
	"github.com/tenement-fleet/tenement/internal/typed"
)

const (
	defaultServer = "http://127.0.0.1:8080"
	socketName    = "ten.sock"
	tokenName     = "api_token"

	// answerTime bounds calls that the server answers by itself. waitTime bounds calls that wait
	// for programs, whose own time-outs come earlier and have a better reason.
	answerTime = 30 * time.Second
	waitTime   = 15 * time.Minute
	noLimit    = time.Duration(0)
)

// serverNames returns the servers that the flag or the variable names, as URLs.
func (a *app) serverNames() []string {
	names := a.servers
	if len(names) == 0 {
		names = a.serversOfEnvironment()
	}
	var out []string
	for _, name := range names {
		if name = typed.Text(name); name != "" {
			out = append(out, typed.ServerURL(name))
		}
	}
	return out
}

// endpoints returns the servers to talk to: the named ones, else the local socket if it exists, else
// the default port of this machine. A named data directory stands for the server there and no
// other, even if none runs there.
func (a *app) endpoints() []string {
	if names := a.serverNames(); len(names) > 0 {
		return names
	}
	if path, ok := a.socket(); ok || path != "" && a.namesDirectory(filepath.Dir(path)) {
		return []string{socketURL(path)}
	}
	return []string{defaultServer}
}

// namesDirectory reports whether the user asked for the server of a data directory: by the flag, or by
// the variable with a directory that does not exist. An existing directory may hold only a token.
// On a system that the server does not run on, a data directory never names a server.
func (a *app) namesDirectory(dir string) bool {
	if a.hooks.DataDir == nil {
		return false
	}
	_, err := os.Stat(dir)
	return a.dataDir != "" || a.variable("DATA_DIR") != "" && notThere(err)
}

// socket returns the path of the local admin socket, and whether it exists.
func (a *app) socket() (string, bool) {
	dir, err := a.dataDirectory()
	if err != nil {
		return "", false
	}
	path := filepath.Join(dir, socketName)
	fi, err := os.Stat(path)
	return path, err == nil && fi.Mode()&os.ModeSocket != 0
}

func socketURL(path string) string {
	return (&url.URL{Scheme: "unix", Path: filepath.ToSlash(path)}).String()
}

// dataDirectory returns the data directory of the server on this machine.
func (a *app) dataDirectory() (string, error) { return a.directory(a.dataDir) }

// directory is dataDirectory with another value of the flag.
func (a *app) directory(flag string) (string, error) {
	dir := cmp.Or(flag, a.variable("DATA_DIR"))
	if dir == "" && a.hooks.DataDir != nil {
		var err error
		if dir, err = a.hooks.DataDir(a.variable("CONFIG")); err != nil {
			return "", err
		}
	}
	if dir == "" { // no server runs on this system, but a token may be kept here
		config, err := os.UserConfigDir()
		if err != nil {
			return "", fmt.Errorf("find data directory: %w", err)
		}
		dir = filepath.Join(config, "tenement")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("find data directory: %w", err)
	}
	return dir, nil
}

// tokenText returns the token of the flag or the variable, not the one on disk.
func (a *app) tokenText() string { return typed.Text(cmp.Or(a.token, a.tokenOfEnvironment())) }

// savedToken returns the token that token-gen left in the data directory.
func (a *app) savedToken() string {
	dir, err := a.dataDirectory()
	if err != nil {
		return ""
	}
	b, err := os.ReadFile(filepath.Join(dir, tokenName))
	if err != nil {
		return "" // missing, or not readable for this user: the server's refusal says what to do
	}
	return typed.Text(b)
}

// connect returns a client of the server that the user means. The caller closes it.
func (a *app) connect(options ...func(*client.Config)) (*client.Client, error) {
	if a.servers != nil && typed.Text(strings.Join(a.servers, "")) == "" {
		return nil, errors.New("find the server: --server is given, and names none: leave it out for the one on this machine")
	}
	if _, err := a.dataDirectory(); err != nil && len(a.serverNames()) == 0 {
		return nil, &hintError{err: err, hint: "the server on this machine is found by its data directory: correct the file, or name it with --data-dir"}
	}
	names := a.endpoints()
	token := a.tokenText()
	// The saved token belongs to the server on this machine: no other server may see it.
	if token == "" && !slices.ContainsFunc(names, func(n string) bool { return !isLocal(n) }) {
		token = a.savedToken()
	}
	if i := slices.IndexFunc(names, isPlainAndPublic); i >= 0 && token != "" && !a.toldPlain {
		a.toldPlain = true
		a.tell("warning", "the token goes unencrypted to "+names[i]+": write https:// if that server has HTTPS")
	}
	return a.clientOf(names, token, options...)
}

// isPlainAndPublic reports whether an endpoint is plain HTTP to a public name.
func isPlainAndPublic(name string) bool {
	u, err := url.Parse(name)
	return err == nil && u.Scheme == "http" && net.ParseIP(u.Hostname()) == nil && !hostname.Private(u.Hostname())
}

func (a *app) clientOf(names []string, token string, options ...func(*client.Config)) (*client.Client, error) {
	ca, err := a.authorityFor(names)
	if err != nil {
		return nil, err
	}
	cfg := client.Config{
		Endpoints: names, Token: token, CA: ca, UserAgent: "ten/" + version + " (" + runtime.GOOS + ")",
		Timeout: answerTime, Attempts: 4, Backoff: 50 * time.Millisecond, MaxBackoff: 2 * time.Second,
		Notify: func(err error, in time.Duration) {
			a.remark(fmt.Sprintf("%s; trying again in %s", shortly(err), max(in.Round(time.Second), time.Second)))
		},
	}
	for _, set := range options {
		set(&cfg)
	}
	return client.New(cfg)
}

// shortly describes a temporary error in a few words.
func shortly(err error) string {
	if _, ok := errors.AsType[*client.UnreachableError](err); ok {
		return "no connection"
	}
	return err.Error()
}

// isLocal reports whether the name of an endpoint says that it is on this machine.
func isLocal(name string) bool {
	u, err := url.Parse(name)
	if err != nil {
		return false
	}
	host := u.Hostname()
	return u.Scheme == "unix" || host == "localhost" || strings.HasSuffix(host, ".localhost") || net.ParseIP(host).IsLoopback()
}

// call runs f with a connected client, for at most limit. Meanwhile a progress line says what the
// command waits for.
func (a *app) call(ctx context.Context, what string, limit time.Duration, f func(context.Context, *client.Client) error) error {
	c, err := a.connect()
	if err != nil {
		return &usageError{cmd: "ten", err: err}
	}
	defer c.Close()
	if limit != noLimit {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	err = a.wait(what, func() error { return f(ctx, c) })
	if err == nil {
		a.noteAge(c)
	}
	return err
}

// noteAge says once per command that the server's answers are old, and how old.
func (a *app) noteAge(c *client.Client) {
	asOf, stale := c.Stale()
	fresh := !asOf.IsZero() && a.now().Sub(asOf) < time.Second // an upgrade has just replaced the server
	if !stale || a.aged || fresh {
		return
	}
	a.aged = true
	text := "this server has found no leader since it was started: what it tells may be old, and nothing can be changed"
	if !asOf.IsZero() {
		text = fmt.Sprintf("this server has had no leader for %s: what it tells of others is as old, and nothing can be changed", ago(a.now().Sub(asOf)))
	}
	if !a.json {
		a.note("%s", text)
		return
	}
	b, _ := json.Marshal(struct { // a text and a time always encode
		Warning string    `json:"warning"`
		AsOf    time.Time `json:"as_of,omitzero"`
	}{text, asOf})
	a.note("%s", b)
}

// wait shows a progress line while f runs.
func (a *app) wait(what string, f func() error) error {
	p := a.startProgress(what)
	a.waiting.Store(p)
	defer func() {
		a.waiting.Store(nil)
		p.end()
	}()
	return f()
}

// remark adds a remark to the progress line, while there is one.
func (a *app) remark(text string) {
	if p := a.waiting.Load(); p != nil {
		p.remark(text)
	}
}

func notThere(err error) bool { return errors.Is(err, fs.ErrNotExist) }
