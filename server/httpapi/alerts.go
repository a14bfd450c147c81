package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Receivers is where the cluster tells alerts. No result holds a secret.
type Receivers interface {
	Receivers() ([]*api.Receiver, error)
	Receiver(name string) (*api.Receiver, error)
	PutReceiver(ctx context.Context, r api.Receiver, ifMatch *uint64) (*api.Receiver, error)
	DeleteReceiver(ctx context.Context, name string, ifMatch *uint64) error
	TestReceiver(ctx context.Context, name string) error
}

func alertTable() []endpoint {
	fresh := []param{{name: "consistent", kind: kindBool, about: "answer only from a state that the leader confirms to be the newest"}}
	rows := []endpoint{
		{"GET", "/api/alerts", admin, "listAlerts", "The conditions that hold, the most urgent first; needs no leader", nil, read((*Server).listAlerts)},
		{"GET", "/api/alerts/receivers", admin, "listReceivers", "Where alerts are told, and how the last deliveries went", fresh, read((*Server).listReceivers)},
		{"GET", "/api/alerts/receivers/{name}", admin, "getReceiver", "One receiver, without its secrets", fresh, read((*Server).getReceiver)},
		{"PUT", "/api/alerts/receivers/{name}", admin, "putReceiver", "Create or replace a receiver", createParams(), write((*Server).putReceiver)},
		{"DELETE", "/api/alerts/receivers/{name}", admin, "deleteReceiver", "Remove a receiver", matchParam(), act((*Server).deleteReceiver)},
		{"POST", "/api/alerts/receivers/{name}/test", admin, "testReceiver", "Send a test message from this server; 502 says why it was not taken", nil, act((*Server).testReceiver)},
	}
	return withPart(rows, func(c *Config) bool { return c.Receivers != nil }, "this server has no alerts")
}

func (s *Server) listAlerts(c *call) ([]api.Alert, error) {
	if s.cfg.Seeing.Alerts == nil {
		return []api.Alert{}, nil
	}
	return s.cfg.Seeing.Alerts(c.ctx), nil
}

func (s *Server) listReceivers(*call) ([]*api.Receiver, error) { return s.cfg.Receivers.Receivers() }

func (s *Server) getReceiver(c *call) (*api.Receiver, error) { return s.cfg.Receivers.Receiver(c.name) }

func (s *Server) receiverMatch(c *call) (*uint64, error) {
	var revision uint64
	if r, err := s.cfg.Receivers.Receiver(c.name); err == nil {
		revision = r.Revision
	}
	return sealedMatch(c, revision)
}

func (s *Server) putReceiver(c *call, r *api.Receiver) (*api.Receiver, error) {
	if err := fillFromPath("name", &r.Name, c.name); err != nil {
		return nil, err
	}
	match, err := s.receiverMatch(c)
	if err != nil {
		return nil, err
	}
	return s.cfg.Receivers.PutReceiver(c.ctx, *r, match)
}

func (s *Server) deleteReceiver(c *call) error {
	match, err := s.receiverMatch(c)
	if err != nil {
		return err
	}
	return s.cfg.Receivers.DeleteReceiver(c.ctx, c.name, match)
}

func (s *Server) testReceiver(c *call) error { return s.cfg.Receivers.TestReceiver(c.ctx, c.name) }
