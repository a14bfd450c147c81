package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	defaultLogLimit = 100

	// queriesAtOnce bounds the answers that are in memory at once: each has up to 16 MiB a node.
	queriesAtOnce = 8
	// queryTurn is how long a query waits for its turn, answerTime how long its client may take to
	// read the answer.
	queryTurn  = 5 * time.Second
	answerTime = 2 * time.Minute
)

// logQuery makes a query of the request's parameters. A tenant's query finds only the tenant's own
// instances.
func (c *call) logQuery() (api.LogQuery, error) {
	q := api.LogQuery{
		Service: c.args.text("process"), Instance: c.args.text("id"),
		Level: api.Stream(c.args.text("level")), Search: c.args.text("search"),
		Limit: int(c.args.uint("limit")), After: c.args.uint("after"),
	}
	if q.Limit == 0 {
		q.Limit = defaultLogLimit
	}
	if c.principal.Role == api.RoleTenant {
		if q.Instance != "" && !c.principal.Sees(q.Instance) {
			return q, api.Errorf(api.CodeNotFound, "no such instance")
		}
		q.Instance = c.principal.Tenant
	}
	return q, nil
}

func (s *Server) listLogs(c *call) (list[api.LogEntry], error) {
	q, err := c.logQuery()
	if err != nil {
		return nil, err
	}
	leave, err := s.queries.take(c.ctx, c.principal, queryTurn)
	if err != nil {
		return nil, err
	}
	entries, err := s.cfg.Logs.Query(c.ctx, q)
	if err != nil {
		leave()
		return nil, err
	}
	if c.args.flag("masked") {
		s.mask(entries)
	}
	end := time.Now().Add(answerTime) // of a connection, so it is the real clock's
	return func(yield func(api.LogEntry) bool) {
		defer leave()
		for i, e := range entries {
			if time.Now().After(end) {
				panic(http.ErrAbortHandler) // the client must see that the answer is incomplete
			}
			entries[i] = api.LogEntry{} // frees it while the rest is sent
			if !yield(e) {
				return
			}
		}
	}, nil
}

func maskedParam() param {
	return param{name: "masked", kind: kindBool, about: "with *** for the secret variables of each entry's service and instance"}
}

// mask hides the secrets in entries that are quoted to somebody.
func (s *Server) mask(entries []api.LogEntry) {
	if s.cfg.Mask == nil {
		return
	}
	masks := map[api.Ref]func(string) string{}
	for i := range entries {
		e := &entries[i]
		ref := api.Ref{Service: e.Service, ID: e.Instance}
		if masks[ref] == nil {
			masks[ref] = s.cfg.Mask(ref)
		}
		e.Message = masks[ref](e.Message)
	}
}

// streamLogs sends the entries after ?after, or the newest ?limit of each node (without it none),
// and then new entries as they come.
func (s *Server) streamLogs(c *call) error {
	q, err := c.logQuery()
	if err != nil {
		return err
	}
	if !c.args.has("limit") {
		q.Limit = 0
	}
	if c.args.has("Last-Event-ID") {
		q.After = c.args.uint("Last-Event-ID")
	}
	if c.r.Method == http.MethodHead {
		c.w.Header().Set("Content-Type", mediaSSE)
		return nil
	}
	e, err := s.openSSE(c)
	if err != nil {
		return err
	}
	defer e.close()
	items, stop := s.follow(c.ctx, q)
	defer stop()
	for {
		item, ok, err := next(e, items)
		for more := true; ok && err == nil && more; {
			if err = e.sendItem(item); err != nil {
				break
			}
			select { // what is there already goes out in one write
			case item, ok = <-items:
			default:
				more = false
			}
		}
		if !ok || err != nil {
			return nil // a stream ends, and its status was sent long ago
		}
	}
}

// logItem is an entry, or the error that ends the stream.
type logItem struct {
	entry api.LogEntry
	err   error
}

func (e *sse) sendItem(item logItem) error {
	if item.err != nil {
		problem := toError(item.err)
		return e.send("", "error", problem.Problem(titles[problem.Code]))
	}
	id := uintText(item.entry.Seq)
	if item.entry.Node != "" {
		id = "" // a seq of one node says nothing about the others
	}
	return e.send(id, "", e.c.dialect.logEntry(item.entry))
}

// followAhead is how many entries of a stream wait for their client: each may have 64 KiB.
const followAhead = 32

// follow turns the store's iterator into a channel, which it closes at the end. Stop ends the
// iteration and waits for its end.
func (s *Server) follow(ctx context.Context, q api.LogQuery) (items <-chan logItem, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ch := make(chan logItem, followAhead)
	go func() {
		defer close(ch)
		for entry, err := range s.cfg.Logs.Follow(ctx, q) {
			if ctx.Err() != nil {
				return
			}
			select {
			case ch <- logItem{entry: entry, err: err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return ch, func() {
		cancel()
		for range ch { //nolint:revive // until the goroutine has left
		}
	}
}
