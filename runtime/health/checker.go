package health

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// The bounds of one check.
const (
	// CheckTimeout is how long a program has to answer.
	CheckTimeout = 2 * time.Second

	maxHead = 64 << 10 // of an answer: headers, interim answers included
	maxBody = 64 << 10 // read so that the program can finish writing; not looked at
)

// ErrNoAnswer is wrapped by the error of a check that took too long.
var ErrNoAnswer = errors.New("no answer")

// CheckerConfig is what a Checker is made from.
type CheckerConfig struct {
	Timeout time.Duration // 0 means CheckTimeout
	Domain  string        // below which instances have their hosts
}

// Checker asks programs whether they are healthy. It may be used by many goroutines.
type Checker struct {
	timeout time.Duration
	domain  string
}

// NewChecker returns a Checker.
func NewChecker(cfg CheckerConfig) *Checker {
	if cfg.Timeout == 0 {
		cfg.Timeout = CheckTimeout
	}
	return &Checker{timeout: cfg.Timeout, domain: cfg.Domain}
}

// Check returns nil when the program at ep answers GET path with status 200. It follows no
// redirects. When path is empty, it is enough that the program accepts a connection. Otherwise the
// error says what happened instead.
//
// Some programs serve only the hosts that visitors use, or redirect to HTTPS. If a program refuses
// localhost for such a reason, Check asks for the instance's own host, as a proxy does that visitors
// reach over HTTPS.
func (c *Checker) Check(ctx context.Context, ref api.Ref, ep api.Endpoint, path string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("%w within %v", ErrNoAnswer, c.timeout))
	defer cancel()
	err := check(ctx, ep, path, "")
	if refused, ok := errors.AsType[statusError](err); ok && refused.ofHost() {
		again := check(ctx, ep, path, ref.ID+"."+ref.Service+"."+c.domain)
		if again == nil {
			return nil
		}
		if status, ok := errors.AsType[statusError](again); ok && !status.ofHost() {
			err = again // what visitors get says more
		}
	}
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx) // says more than the "use of closed connection" that it led to
		}
		if path == "" {
			return fmt.Errorf("connect to %s: %w", ep.Address, err)
		}
		return fmt.Errorf("get %s: %w", path, err)
	}
	return nil
}

func check(ctx context.Context, ep api.Endpoint, path, host string) error {
	conn, err := ep.Dial(ctx, new(net.Dialer))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // whatever matters has been read
	if path == "" {
		return nil
	}
	// A connection of its own for each check: nothing lingers at a program that is to
	// sleep, and no goroutine of a pool here.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	return get(ctx, conn, path, host)
}

// statusError is an answer with another status than 200.
type statusError int

func (e statusError) Error() string { return fmt.Sprintf("status %d, want 200", int(e)) }

// ofHost reports whether the host or the scheme that was asked for may be the reason.
func (e statusError) ofHost() bool {
	switch int(e) {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusMisdirectedRequest:
		return true
	default:
		return e >= 300 && e < 400
	}
}

func get(ctx context.Context, conn net.Conn, path, host string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	if err != nil {
		return err
	}
	req.Close = true
	req.Header.Set("User-Agent", "tenement-health")
	if host != "" {
		req.Host = host
		req.Header.Set("X-Forwarded-Proto", "https")
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	limited := &io.LimitedReader{R: conn, N: maxHead}
	answers := bufio.NewReader(limited)
	for {
		resp, err := http.ReadResponse(answers, req)
		if err != nil {
			return fmt.Errorf("read answer: %w", err)
		}
		if resp.StatusCode >= 100 && resp.StatusCode < 200 && resp.StatusCode != http.StatusSwitchingProtocols {
			continue
		}
		if resp.StatusCode != http.StatusOK {
			return statusError(resp.StatusCode)
		}
		limited.N = maxBody
		_, _ = io.Copy(io.Discard, resp.Body) // healthy already; a body that breaks off changes nothing
		return nil
	}
}
