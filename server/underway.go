package server

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/node"
)

// A download or a WebSocket continues in a server that was replaced. Its program must not fall asleep
// meanwhile. So the old server keeps reporting the instances that it has requests for. Each report is
// a line of JSON, and the successor answers [heard].
const (
	heard       = "heard\n"
	reportEvery = time.Second
	reportWait  = 10 * time.Second // for the answer
)

// reportUnderWay reports to the successor until ctx ends. It calls understood after the first answer.
// Older successors don't answer, and keep all instances awake.
func (c *control) reportUnderWay(ctx context.Context, underWay func() ([]api.Ref, bool), understood func()) error {
	conn, err := c.pass(ctx, sendsReports)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // all has been answered, or is not worth it
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	in, out := bufio.NewReaderSize(conn, 64), json.NewEncoder(conn)
	next := time.NewTicker(reportEvery)
	defer next.Stop()
	for first := true; ; {
		if refs, known := underWay(); known {
			_ = conn.SetDeadline(time.Now().Add(reportWait))
			if err := out.Encode(refs); err != nil {
				return fmt.Errorf("tell the successor what is under way: %w", err)
			}
			if answer, err := in.ReadString('\n'); err != nil || answer != heard {
				return fmt.Errorf("tell the successor what is under way: it answers %q: %w", answer, errors.Join(err, errors.ErrUnsupported))
			}
			if first {
				understood()
				first = false
			}
		}
		select {
		case <-next.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// readReports stores the predecessor's reports until conn ends.
func (p *predecessor) readReports(conn net.Conn) {
	defer conn.Close() //nolint:errcheck // only read from
	in := json.NewDecoder(conn)
	for {
		refs := []api.Ref{}
		if in.Decode(&refs) != nil {
			return
		}
		p.underWay.Store(&refs)
		if _, err := io.WriteString(conn, heard); err != nil {
			return
		}
	}
}

// lingers reports whether requests for an instance may be under way in the predecessor.
func (p *predecessor) lingers(ref api.Ref) bool {
	refs, known := p.stillServes()
	return !known || slices.Contains(refs, ref)
}

// stillServes returns the instances with requests under way in any earlier server. Known is false
// before the first report.
func (p *predecessor) stillServes() (refs []api.Ref, known bool) {
	if p == nil {
		return nil, true
	}
	select {
	case <-p.left:
		return nil, true
	default:
	}
	if told := p.underWay.Load(); told != nil {
		return *told, true
	}
	return nil, false
}

// awaitEnd waits until the predecessor has ended.
func (p *predecessor) awaitEnd(ctx context.Context) error {
	if p == nil {
		return nil
	}
	select {
	case <-p.left:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the server before this one: %w", context.Cause(ctx))
	}
}

// released is a node that only finishes its requests.
type released interface {
	InFlight(ref api.Ref) int
	Close() error
}

// uncounted returns a test for requests that the next node can't count. They run in an earlier server,
// or in a node that was released for a successor that failed.
func (s *server) uncounted() func(api.Ref) bool {
	past := slices.Clone(s.past)
	return func(ref api.Ref) bool {
		return s.before.lingers(ref) || slices.ContainsFunc(past, func(n released) bool { return n.InFlight(ref) > 0 })
	}
}

// underWay returns the instances with requests under way in a node that was released, or elsewhere.
func (s *server) underWay(old *node.Node) (refs []api.Ref, known bool) {
	if _, known = s.before.stillServes(); !known {
		return nil, false
	}
	uncounted := s.uncounted()
	for _, ref := range old.Instances() {
		if old.InFlight(ref) > 0 || uncounted(ref) {
			refs = append(refs, ref)
		}
	}
	return refs, true
}
