package httpapi

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
)

// Sessions is what signing in to the dashboard needs. Without Keys nobody can sign in. With Keys all
// fields are required.
type Sessions struct {
	// Keys returns the keys that all servers have. The first signs, and all are trusted.
	Keys func() [][32]byte
	// Cluster returns the cluster's id.
	Cluster func() string
	// SpendAt calls [Server.SpendTicket] on another node.
	SpendAt func(ctx context.Context, node, ticket string) (bool, error)
	// Shared reports whether programs answer some paths of a host.
	Shared func(host string) bool
	// Origin returns [api.SessionTicket.Origin].
	Origin func() string
}

// dashboardTable is the dashboard's files, and signing in to it.
func dashboardTable() []endpoint {
	return []endpoint{
		{"GET", "/api/dashboard", public, "findDashboard", "Redirects to the dashboard", nil, act((*Server).findDashboard)},
		{"GET", api.DashboardPath, public, "getDashboard", "The dashboard", nil, raw("text/html", (*Server).serveLanding)},
		{"GET", api.DashboardPath + "assets/{asset}", public, "getDashboardAsset", "A file of the dashboard", nil, raw(mediaBinary, (*Server).serveAsset)},
		{"GET", "/api/session", public, "getSession", "Who is signed in, or why nobody can", nil, read((*Server).getSession)},
		{"POST", "/api/session", public, "signIn", "Trade a token or a ticket for a session's cookie", nil, write((*Server).signIn)},
		{"DELETE", "/api/session", public, "signOut", "Make the browser forget its session", nil, act((*Server).signOut)},
		{"POST", "/api/session/ticket", tenant, "createTicket", "A ticket that signs one browser in as the caller, within a minute", nil, created(read((*Server).createTicket))},
	}
}

func (c *Config) authConfig() auth.Config {
	return auth.Config{
		Token: func(id string) (*api.Token, bool) { return c.Cluster.View().Token(id) },
		Now:   c.Now, Remote: c.caller(), TrustedProxies: c.TrustedProxies,
		Keys: c.Sessions.Keys, Cluster: c.Sessions.Cluster, SpendAt: c.Sessions.SpendAt, Node: c.NodeID,
		Member: func(id string) bool {
			n, ok := c.Cluster.View().Node(id)
			return ok && n.Status != api.NodeLeft
		},
	}
}

func (s *Server) findDashboard(c *call) error {
	http.Redirect(c.w, c.r, api.DashboardPath, http.StatusPermanentRedirect)
	return nil
}

func (s *Server) serveAsset(c *call) error {
	if !s.assets.Serve(c.w, c.r, c.name) {
		return api.Errorf(api.CodeNotFound, "the dashboard has no file %q: load its page again", clip(c.name))
	}
	return nil
}

func (s *Server) getSession(c *call) (api.Session, error) {
	c.principal, _ = s.auth.Authenticate(c.r) // wrong credentials are nobody's
	return s.sessionOf(c), nil
}

func (s *Server) sessionOf(c *call) api.Session {
	p := c.principal
	out := api.Session{Role: p.Role, Tenant: p.Tenant, ExpiresAt: p.SessionEnds(), Refusal: s.auth.Refusal(c.r)}
	out.Shared = s.cfg.Sessions.Shared != nil && s.cfg.Sessions.Shared(c.r.Host)
	if p.Role != "" {
		out.Domain = s.cfg.Domain
	}
	return out
}

func (s *Server) signIn(c *call, in *api.SignIn) (_ api.Session, err error) {
	var cookie *http.Cookie
	if c.principal, cookie, err = s.auth.SignIn(c.r, *in); err != nil {
		return api.Session{}, err
	}
	http.SetCookie(c.w, cookie)
	return s.sessionOf(c), nil
}

func (s *Server) signOut(c *call) (err error) {
	var cookie *http.Cookie
	if c.principal, cookie, err = s.auth.SignOut(c.r); err == nil {
		http.SetCookie(c.w, cookie)
	}
	return err
}

func (s *Server) createTicket(c *call) (api.SessionTicket, error) {
	t, err := s.auth.NewTicket(c.principal)
	if err == nil && c.principal.Local {
		t.Origin = s.cfg.Sessions.Origin()
	}
	return t, err
}

// SpendTicket uses up a ticket that this server has made, and reports whether it was still good.
func (s *Server) SpendTicket(id string) bool { return s.auth.Spend(id) }
