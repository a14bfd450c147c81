package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// browserWait is how long the browser's command may take to fail. One that still runs then is the
// browser itself.
const browserWait = 2 * time.Second

// visit is a way into the dashboard.
type visit struct {
	URL       string    `json:"url"`
	ExpiresAt time.Time `json:"expires_at"`
	// Tunnel is the command by which another machine reaches URL; empty with HTTPS.
	Tunnel string `json:"tunnel,omitempty"`

	far bool // this machine needs the tunnel too
}

func (a *app) openCommand() *cobra.Command {
	var printOnly bool
	cmd := &cobra.Command{
		Use: "open [SERVICE:ID]", Short: "Open the dashboard in a browser, signed in",
		Long: `Opens the dashboard, or its page of one instance. The browser is signed in
with your rights, by a ticket that works once and for a minute. BROWSER names
another browser than the system's.

Without a display, as over SSH, the command prints the address. Signing in from
another machine needs HTTPS or a tunnel, and the command prints the tunnel too.`,
		Example:           "  ten open\n  ten open notes:alice\n  ten open --print",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var ref api.Ref
			if len(args) > 0 {
				if ref, err = api.ParseRef(args[0]); err != nil {
					return refused(cmd, err)
				}
			}
			v, err := fetch(cmd.Context(), a, "getting a ticket", answerTime, func(c *client.Client, ctx context.Context) (*visit, error) {
				return a.planVisit(ctx, c, ref)
			})
			if err != nil {
				return err
			}
			return a.open(v, printOnly)
		},
	}
	cmd.Flags().BoolVar(&printOnly, "print", false, "print the address, and start no browser")
	return cmd
}

// planVisit gets a ticket, and finds the address at which it works.
func (a *app) planVisit(ctx context.Context, c *client.Client, ref api.Ref) (*visit, error) {
	to := ""
	if ref != (api.Ref{}) {
		if _, err := c.Instance(ctx, ref); err != nil {
			return nil, err
		}
		to = "&to=/instance/" + ref.String()
	}
	t, err := c.CreateTicket(ctx)
	if api.CodeOf(err) == api.CodeNotFound {
		return nil, &hintError{err: err, hint: "this server is too old for a dashboard: 'ten upgrade' replaces it"}
	} else if err != nil {
		return nil, err
	}
	origin, onSocket := c.Endpoint(), strings.HasPrefix(c.Endpoint(), "unix:")
	if onSocket {
		origin = t.Origin
	}
	u, err := url.Parse(origin)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("find the dashboard: the server has not told its address: name that with --server")
	}
	v := &visit{ExpiresAt: t.ExpiresAt, far: u.Scheme == "http" && !isLocal(origin)}
	if v.far && onSocket {
		return nil, &hintError{
			err:  fmt.Errorf("sign in: the server has plain HTTP on %s only, and signing in needs HTTPS or loopback", u.Host),
			hint: `turn on settings.tls, or set settings.http_bind to "0.0.0.0" or "127.0.0.1"`,
		}
	}
	if u.Scheme == "http" {
		v.Tunnel = a.tunnel(u, v.far)
	}
	v.URL = u.Scheme + "://" + u.Host + api.DashboardPath + "#ticket=" + url.QueryEscape(t.Ticket) + to
	return v, nil
}

// tunnel returns the ssh command that leads to a server with plain HTTP. For a server that is far it
// changes u to the tunnel's near end.
func (a *app) tunnel(u *url.URL, far bool) string {
	port, server, inside := cmp.Or(u.Port(), "80"), "SERVER", "127.0.0.1"
	near := port
	if ssh := strings.Fields(a.getenv("SSH_CONNECTION")); len(ssh) == 4 {
		server = ssh[2] // the address at which ssh has reached this machine
	}
	if far {
		if n, _ := strconv.Atoi(port); n < 1024 { // only root may listen there
			near = strconv.Itoa(8000 + n)
		}
		server, u.Host = u.Hostname(), net.JoinHostPort(inside, near)
	} else if net.ParseIP(u.Hostname()) != nil {
		inside = u.Hostname()
	}
	return "ssh -N -L " + shellWord(near+":"+net.JoinHostPort(inside, port)) + " " + shellWord(server)
}

// open starts a browser for a visit, or prints what a person needs to make it.
func (a *app) open(v *visit, printOnly bool) error {
	if a.json {
		return a.printJSON(v)
	}
	if browser := a.browser(); browser != nil && !printOnly && !v.far {
		err := startBrowser(append(browser, v.URL))
		if err == nil {
			page, _, _ := strings.Cut(v.URL, "#")
			return a.printResult(nil, "Opened %s", page)
		}
		a.tell("warning", "start "+browser[0]+": "+err.Error())
	}
	if err := a.printResult(nil, "%s", v.URL); err != nil {
		return err
	}
	a.note("The address signs one browser in, within a minute.")
	switch {
	case v.far:
		a.note("The server has no HTTPS, so the address needs a tunnel from the browser's machine:\n  %s", cleanText(v.Tunnel))
	case v.Tunnel != "":
		a.note("A browser on another machine needs a tunnel first:\n  %s", cleanText(v.Tunnel))
	}
	return nil
}

// browser returns the command that opens an address; nil if nobody would see it.
func (a *app) browser() []string {
	switch named := strings.TrimSpace(a.getenv("BROWSER")); {
	case named != "":
		if _, err := exec.LookPath(named); err == nil { // a path may have spaces
			return []string{named}
		}
		return strings.Fields(named)
	case a.getenv("SSH_CONNECTION") != "":
		return nil
	case runtime.GOOS == "darwin":
		return []string{"open"}
	case runtime.GOOS == "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}
	case a.getenv("DISPLAY") != "" || a.getenv("WAYLAND_DISPLAY") != "":
		return []string{"xdg-open"}
	default:
		return nil
	}
}

// startBrowser runs a command that may outlive ten.
func startBrowser(argv []string) error {
	cmd := exec.Command(argv[0], argv[1:]...)
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // ends with the browser, or with ten
	select {
	case err := <-ended:
		return err
	case <-time.After(browserWait):
		return nil
	}
}
