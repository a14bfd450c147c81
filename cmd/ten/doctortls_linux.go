package main

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/listeners"
	"github.com/tenement-fleet/tenement/server/config"
)

// checkFront checks the ports for visitors. With TLS, which is nil or a configuration that enables it,
// it also checks the names that lead to them.
func (a *app) checkFront(ctx context.Context, port int, tls *config.Config) []api.Capability {
	if tls == nil {
		return []api.Capability{a.checkPort(ctx, port)}
	}
	served := a.localTLSStatus(ctx)
	return append([]api.Capability{
		checkWebPort(ctx, cmp.Or(tls.HTTPBind, tls.Bind), tls.Port, served,
			"stop that program, or serve HTTP on another port with --port; the authority then comes by port 443"),
		checkWebPort(ctx, tls.Bind, tls.TLSPort, served,
			"stop that program; if it is to stay in front and serve HTTPS, run ten without TLS"),
	}, checkNames(ctx, tls)...)
}

// localTLSStatus returns the status of this machine's server; an empty one if none answers.
func (a *app) localTLSStatus(ctx context.Context) *api.TLSStatus {
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	if path, ok := a.socket(); ok {
		if c, err := a.clientOf([]string{socketURL(path)}, ""); err == nil {
			defer c.Close()
			if s, err := c.TLSStatus(ctx); err == nil {
				return s
			}
		}
	}
	return &api.TLSStatus{}
}

// checkWebPort wants a port to be free, or to be one of those that are served.
func checkWebPort(ctx context.Context, address string, port int, served *api.TLSStatus, ifTaken string) api.Capability {
	name := "port " + strconv.Itoa(port)
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(port)))
	switch {
	case err == nil:
		_ = ln.Close() // it has accepted nothing
		return needed(found(name, "free"))
	case port == served.HTTPPort || port == served.HTTPSPort:
		return needed(found(name, "in use by the ten of this machine"))
	case errors.Is(err, unix.EADDRINUSE):
		return needed(lacking(name, ifTaken, "in use by %s", listeners.HolderOf(port)))
	case errors.Is(err, fs.ErrPermission):
		return needed(lacking(name, listeners.GetPrivilege, "this user may not listen there"))
	default:
		return needed(lacking(name, "check settings.bind and settings.http_bind", "%v", err))
	}
}
