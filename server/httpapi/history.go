package httpapi

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/debug"
)

// History is what the servers remember, and what they say about themselves.
type History interface {
	// Query asks all servers.
	Query(ctx context.Context, q api.RecordQuery) api.Records
	// Record keeps what the caller of a context has done.
	Record(ctx context.Context, r api.Record)
	// Debug asks all servers for their files.
	Debug(ctx context.Context) []debug.Server
}

// noHistory is the History of a server that keeps none.
type noHistory struct{}

func (noHistory) Query(context.Context, api.RecordQuery) api.Records {
	return api.Records{Records: []api.Record{}}
}
func (noHistory) Record(context.Context, api.Record)   {}
func (noHistory) Debug(context.Context) []debug.Server { return nil }

const wantMoment = `a time such as "2026-03-01T22:00:00Z", or a duration before now such as "12h"`

func historyTable() []endpoint {
	params := []param{
		{name: "service", kind: kindName, about: "records of this service and its instances"},
		{name: "id", kind: kindName, about: "records of instances with this id, also of removed ones"},
		{name: "node", kind: kindText, about: "records of this server, by its name or id, and of what happened on it"},
		{name: "route", kind: kindName, about: "records of this route"},
		{name: "since", kind: kindText, about: "records from then on: " + wantMoment},
		{name: "until", kind: kindText, about: "records before then; as since"},
		{name: "brief", kind: kindBool, about: "without the routine: starts, wakes, sleeps and new instances"},
		{name: "limit", kind: kindUint, max: api.MaxRecordLimit, about: "the newest that many; default 200"},
	}
	return []endpoint{
		{"GET", "/api/history", tenant, "listRecords", "What has happened and why, from all servers, oldest first", params, read((*Server).listRecords)},
		{"GET", "/api/debug", admin, "getDebug", "What somebody needs to help, from all servers and without secrets (.tar.gz)", nil, raw(mediaGzip, (*Server).serveDebug)},
	}
}

func (s *Server) listRecords(c *call) (api.Records, error) {
	q, err := s.recordQuery(c)
	if err != nil {
		return api.Records{}, err
	}
	leave, err := s.queries.take(c.ctx, c.principal, queryTurn)
	if err != nil {
		return api.Records{}, err
	}
	defer leave()
	out := s.cfg.History.Query(c.ctx, q)
	for i := range out.Records {
		if r := &out.Records[i]; c.principal.Role != api.RoleAdmin && r.Actor != "" {
			r.Actor = "an administrator"
		}
	}
	return out, nil
}

// recordQuery makes a query of the request's parameters. A tenant's query finds only the tenant's own
// instances.
func (s *Server) recordQuery(c *call) (q api.RecordQuery, err error) {
	q = api.RecordQuery{
		Service: c.args.text("service"), ID: c.args.text("id"), Node: c.args.text("node"), Route: c.args.text("route"),
		Brief: c.args.flag("brief"), Limit: int(c.args.uint("limit")),
	}
	if c.principal.Role != api.RoleAdmin {
		if q.ID != "" && !c.principal.Sees(q.ID) {
			return q, api.Errorf(api.CodeNotFound, "no such instance")
		}
		q.ID = c.principal.Tenant
	}
	if n, ok := c.view.Node(q.Node); ok {
		q.Node = n.Name
	}
	if q.Since, err = c.moment("since"); err != nil {
		return q, err
	}
	if q.Until, err = c.moment("until"); err == nil && !q.Until.IsZero() && q.Until.Before(q.Since) {
		err = &api.FieldError{Field: "until", Got: c.args.text("until"), Want: "a time after since"}
	}
	return q, err
}

func (c *call) moment(name string) (time.Time, error) {
	text := c.args.text(name)
	if text == "" {
		return time.Time{}, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	if d, err := api.ParseDuration(text); err == nil && d >= 0 {
		return c.begun.Add(-d.Std()), nil
	}
	return time.Time{}, &api.FieldError{Field: name, Got: clip(text), Want: wantMoment}
}

// recordedActions holds, by endpoint, the actions that no command of the state tells of.
var recordedActions = map[string]api.Record{
	"execCommand":         {Kind: "exec", Text: "a command was run in its surroundings"},
	"adoptData":           {Kind: "restored", Text: "it goes on with data that were a leftover"},
	"restoreDataSnapshot": {Kind: "restored", Text: "a snapshot has replaced its data"},
	"restoreSnapshot":     {Kind: "restored", Text: "a snapshot has replaced the cluster's state"},
}

func (s *Server) recordAction(e *endpoint, c *call) {
	if r, ok := recordedActions[e.name]; ok {
		r.At, r.Service, r.ID = c.begun, c.ref.Service, c.ref.ID
		s.cfg.History.Record(c.ctx, r)
	}
}
