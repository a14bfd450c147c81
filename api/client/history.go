package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// A try takes longer than a server waits for its turn and for the other servers. After it, a server
// that hangs is passed over.
const (
	recordsTry = 15 * time.Second
	debugTry   = 40 * time.Second
)

// Records returns what has happened and why, as far as the servers that answer remember it.
func (c *Client) Records(ctx context.Context, q api.RecordQuery) (*api.Records, error) {
	query := url.Values{}
	for name, value := range map[string]string{"service": q.Service, "id": q.ID, "node": q.Node, "route": q.Route} {
		if value != "" {
			query.Set(name, value)
		}
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			query.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	if q.Brief {
		query.Set("brief", "true")
	}
	if q.Limit != 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}
	var out api.Records
	if _, err := c.do(ctx, request{method: http.MethodGet, path: "/api/history", query: query, again: true, tryTimeout: recordsTry}, &out); err != nil {
		return nil, err
	}
	return &out, nil
}

// Debug writes the archive of 'ten debug' to w, a .tar.gz. It returns the names of the servers that
// have not answered.
func (c *Client) Debug(ctx context.Context, w io.Writer) (silent []string, err error) {
	resp, err := c.send(ctx, request{method: http.MethodGet, path: "/api/debug", again: true, tryTimeout: debugTry})
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return nil, fmt.Errorf("read archive: %w", err)
	}
	return resp.Header.Values(api.HeaderSilent), nil
}
