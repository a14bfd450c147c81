package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func readLogs(path string, q api.LogQuery, more ...string) request {
	limit, after := "", ""
	if q.Limit > 0 {
		limit = strconv.Itoa(q.Limit)
	}
	if q.After > 0 {
		after = strconv.FormatUint(q.After, 10)
	}
	return read(path, append(more, "process", q.Service, "id", q.Instance, "level", string(q.Level), "search", q.Search, "limit", limit, "after", after)...)
}

// Logs returns the newest entries that match, oldest first.
func (c *Client) Logs(ctx context.Context, q api.LogQuery) ([]api.LogEntry, error) {
	var out []api.LogEntry
	_, err := c.do(ctx, readLogs("/api/logs", q), &out)
	return out, err
}

// MaskedLogs is [Client.Logs] with *** for the secrets of each entry's service and instance.
// An older server refuses it.
func (c *Client) MaskedLogs(ctx context.Context, q api.LogQuery) ([]api.LogEntry, error) {
	var out []api.LogEntry
	_, err := c.do(ctx, readLogs("/api/logs", q, "masked", "true"), &out)
	return out, err
}

// FollowLogs yields each new entry that matches once, until the context ends. After is what
// [Client.Logs] has returned for the same query. A broken connection is made again where it broke.
// The last yield is the error that ended it.
func (c *Client) FollowLogs(ctx context.Context, q api.LogQuery, after []api.LogEntry) iter.Seq2[api.LogEntry, error] {
	cursor := &logCursor{q: q, seen: make(map[string]uint64)}
	if len(after) > 0 && len(after) == q.Limit {
		cursor.since = after[0].Time // there may be older ones
	}
	for _, e := range after {
		cursor.admit(e)
	}
	return follow(ctx, c, cursor)
}

// Events yields each change of the cluster's state after an index (0: from now on) once, until the
// context ends. A broken connection is made again where it broke. An event of type
// [api.EventResync] says that the server no longer has all the changes: read the objects again, the
// next events are the changes after that event's index. The last yield is the error that ended it.
func (c *Client) Events(ctx context.Context, after uint64) iter.Seq2[api.Event, error] {
	return follow(ctx, c, &eventCursor{at: after})
}

// cursor is a position in a stream of T.
type cursor[T any] interface {
	// request asks for what comes after the position.
	request() request
	// opened receives the index at which a server began to answer.
	opened(index uint64)
	// admit moves the position past a value and reports whether it is new.
	admit(v T) bool
}

// logCursor is a position in the logs. Each node numbers its entries by itself, so no single number
// is a position in the logs of several nodes. Their stream begins with the latest entries, and the
// cursor skips those that it knows.
type logCursor struct {
	q     api.LogQuery
	seen  map[string]uint64 // the newest number by node; the node is "" if there is only one
	since time.Time         // older entries are known too
}

// overlap is how many entries of each node a stream of several nodes begins with.
const overlap = 1000

func (l *logCursor) request() request {
	q := l.q
	q.Limit = overlap
	if newest, alone := l.seen[""]; alone && len(l.seen) == 1 {
		q.Limit, q.After = 0, newest
	}
	return readLogs("/api/logs/stream", q)
}

func (l *logCursor) opened(uint64) {}

func (l *logCursor) admit(e api.LogEntry) bool {
	newest, known := l.seen[e.Node]
	if known && e.Seq <= newest || !known && e.Time.Before(l.since) {
		return false
	}
	l.seen[e.Node] = e.Seq
	return true
}

// eventCursor counts the events of the present index. Several events may share an index, and the
// connection may break between them. The cursor then asks for that index again and skips the events
// that it has seen.
type eventCursor struct {
	at     uint64
	seen   int // of index at, over all connections
	passed int // of index at, over this connection
}

func (c *eventCursor) request() request {
	c.passed = 0
	switch {
	case c.seen > 0:
		return read("/api/events", "index", strconv.FormatUint(c.at-1, 10))
	case c.at > 0:
		return read("/api/events", "index", strconv.FormatUint(c.at, 10))
	default:
		return read("/api/events")
	}
}

func (c *eventCursor) opened(index uint64) {
	if c.at == 0 {
		c.at = index
	}
}

func (c *eventCursor) admit(e api.Event) bool {
	if e.Index > c.at {
		c.at, c.seen, c.passed = e.Index, 0, 0
	}
	if e.Index < c.at {
		return false
	}
	c.passed++
	if c.passed <= c.seen {
		return false
	}
	c.seen = c.passed
	return true
}

// follow yields the values of a stream, over as many connections as it takes.
func follow[T any](ctx context.Context, c *Client, at cursor[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var zero T
		failures := 0 // connections in a row that brought nothing
		for patient := false; ; patient = true {
			r := at.request()
			r.accept, r.patient = "text/event-stream", patient
			resp, closeBody, err := c.open(ctx, r)
			if err != nil {
				yield(zero, err)
				return
			}
			at.opened(indexOf(resp))
			failures++
			goOn := true
			err = readStream(resp.Body, func(v T) bool {
				failures = 0
				if at.admit(v) {
					goOn = yield(v, nil)
				}
				return goOn
			})
			closeBody()
			if !goOn {
				return
			}
			if err = c.pause(ctx, failures, err); err != nil {
				yield(zero, err)
				return
			}
		}
	}
}

// pause waits before the stream is opened again. It returns an error that a new connection would not
// cure.
func (c *Client) pause(ctx context.Context, failures int, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if _, malformed := errors.AsType[*streamError](err); malformed {
		return err
	}
	if _, refused := errors.AsType[*api.Error](err); refused && !temporary(err) {
		return err
	}
	wait := c.backoff(max(failures, 1), err)
	c.cfg.Notify(fmt.Errorf("read event stream: %w", err), wait)
	return c.sleep(ctx, wait)
}

// open sends the request of a stream. It bounds the time to the answer's headers, and then the
// silence between two reads.
func (c *Client) open(ctx context.Context, r request) (*http.Response, context.CancelFunc, error) {
	ctx, cancel := context.WithCancel(ctx)
	limit := c.cfg.Timeout
	if r.patient {
		limit = forever // the server may be away for long
	}
	watchdog := time.AfterFunc(limit, cancel)
	resp, err := c.send(ctx, r)
	if err != nil {
		watchdog.Stop()
		cancel()
		return nil, nil, err
	}
	body := resp.Body
	watchdog.Reset(maxSilence)
	resp.Body = &watchedBody{ReadCloser: body, watchdog: watchdog}
	return resp, func() {
		watchdog.Stop()
		cancel()
		_ = body.Close()
	}, nil
}

const (
	// maxSilence is how long a stream may be silent; servers send a heartbeat every 15 s.
	maxSilence = time.Minute
	forever    = time.Duration(1<<63 - 1)
)

// watchedBody resets the watchdog at every read.
type watchedBody struct {
	io.ReadCloser
	watchdog *time.Timer
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.watchdog.Reset(maxSilence)
	}
	return n, err
}

// streamError says that a server sent something that is no event of the kind asked for.
type streamError struct{ err error }

func (e *streamError) Error() string { return fmt.Sprintf("read event stream: %v", e.err) }
func (e *streamError) Unwrap() error { return e.err }

// readStream calls each for every value until it returns false, the stream breaks or the
// server reports an error in it.
func readStream[T any](body io.Reader, each func(v T) bool) error {
	r := newSSEReader(body)
	for {
		ev, err := r.next()
		if errors.Is(err, errEventTooLarge) {
			return &streamError{err: err}
		}
		if err != nil {
			return err
		}
		if ev.Name == "error" {
			var p api.Problem
			if err := json.Unmarshal(ev.Data, &p); err != nil {
				return &streamError{err: err}
			}
			return p.Err()
		}
		var v T
		if err := json.Unmarshal(ev.Data, &v); err != nil {
			return &streamError{err: err}
		}
		if !each(v) {
			return nil
		}
	}
}
