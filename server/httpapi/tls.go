package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Certificates is the cluster's orders of certificates. No result holds a secret.
type Certificates interface {
	ACME() (*api.ACME, error)
	PutACME(ctx context.Context, a api.ACME, ifMatch *uint64) (*api.ACME, error)
	DeleteACME(ctx context.Context, ifMatch *uint64) error
	Renew(ctx context.Context, host string) (*api.TLSOrder, error)
}

func certificateTable() []endpoint {
	fresh := param{name: "consistent", kind: kindBool, about: "answer only from a state that the leader confirms to be the newest"}
	rows := []endpoint{
		{"GET", "/api/tls/acme", admin, "getACME", "Where the cluster orders certificates", []param{fresh}, read((*Server).getACME)},
		{"PUT", "/api/tls/acme", admin, "putACME", "Set the authority, the account and the DNS provider", createParams(), write((*Server).putACME)},
		{"DELETE", "/api/tls/acme", admin, "deleteACME", "Order and renew no more; the certificates serve until they end", matchParam(), act((*Server).deleteACME)},
		{"POST", "/api/tls/renew", admin, "renewCertificate", "Order a host's certificate now, or again", nil, accepted(write((*Server).renewCertificate))},
	}
	return withPart(rows, func(c *Config) bool { return c.Certificates != nil }, "this server orders no certificates")
}

func (s *Server) getACME(*call) (*api.ACME, error) { return s.cfg.Certificates.ACME() }

func (s *Server) acmeMatch(c *call) (*uint64, error) {
	var revision uint64
	if a, err := s.cfg.Certificates.ACME(); err == nil {
		revision = a.Revision
	}
	return sealedMatch(c, revision)
}

func (s *Server) putACME(c *call, a *api.ACME) (*api.ACME, error) {
	match, err := s.acmeMatch(c)
	if err != nil {
		return nil, err
	}
	a.Source = api.SourceAPI
	return s.cfg.Certificates.PutACME(c.ctx, *a, match)
}

func (s *Server) deleteACME(c *call) error {
	match, err := s.acmeMatch(c)
	if err != nil {
		return err
	}
	return s.cfg.Certificates.DeleteACME(c.ctx, match)
}

func (s *Server) renewCertificate(c *call, req *api.RenewRequest) (*api.TLSOrder, error) {
	order, err := s.cfg.Certificates.Renew(c.ctx, req.Host)
	if err == nil {
		c.object = order.Names[0]
	}
	return order, err
}
