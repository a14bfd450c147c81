package scrape

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// The values of the label reason.
const (
	reasonConnect = "connect"
	reasonTimeout = "timeout"
	reasonStatus  = "status"
	reasonFormat  = "format"
	reasonSize    = "size"
	reasonSeries  = "series"
	reasonBusy    = "busy"
)

// failure is why a scrape has no series.
type failure struct {
	reason string
	error
}

func tooLarge(most int) *failure {
	return &failure{reasonSize, fmt.Errorf("more than its share of %d bytes, unpacked and with labels: export less", most)}
}

// maxHead bounds an answer's headers, interim answers included.
const maxHead = 64 << 10

// statusError is an answer with another status than 200.
type statusError int

func (e statusError) Error() string { return fmt.Sprintf("status %d, want 200", int(e)) }

// ofHost reports whether the host or the scheme that was asked for may be the reason.
func (e statusError) ofHost() bool {
	return e == http.StatusBadRequest || e == http.StatusForbidden || e == http.StatusMisdirectedRequest || e/100 == 3
}

// fetch returns a program's page. Like a health check it follows no redirect, and asks for the
// instance's own host if the program refuses localhost. It goes past the proxy, so it is no request
// that wakes an instance or keeps one awake.
func fetch(ctx context.Context, ep api.Endpoint, path, host string, most int) (string, error) {
	text, err := get(ctx, ep, path, "", most)
	if status, ok := errors.AsType[statusError](err); ok && status.ofHost() {
		text, err = get(ctx, ep, path, host, most)
	}
	if status, ok := errors.AsType[statusError](err); ok {
		return "", &failure{reasonStatus, status}
	}
	return text, err
}

// get uses a connection of its own: nothing lingers at a program that is to sleep.
func get(ctx context.Context, ep api.Endpoint, path, host string, most int) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	if err != nil {
		return "", err
	}
	req.Close = true
	req.Header.Set("User-Agent", "tenement-metrics")
	req.Header.Set("Accept", "text/plain;version=0.0.4,*/*;q=0.1")
	if host != "" {
		req.Host = host
		req.Header.Set("X-Forwarded-Proto", "https")
	}
	conn, err := ep.Dial(ctx, new(net.Dialer))
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }() // whatever matters has been read
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if err := req.Write(conn); err != nil {
		return "", err
	}
	wire := &io.LimitedReader{R: conn, N: maxHead}
	answers := bufio.NewReader(wire)
	resp, err := http.ReadResponse(answers, req)
	for err == nil && resp.StatusCode/100 == 1 && resp.StatusCode != http.StatusSwitchingProtocols {
		resp, err = http.ReadResponse(answers, req)
	}
	if err != nil { // its text quotes the program
		return "", errors.New("the program closed the connection, or its answer is not HTTP")
	}
	if resp.StatusCode != http.StatusOK {
		return "", statusError(resp.StatusCode)
	}
	wire.N = 2*int64(most) + maxHead // chunks have frames
	text, err := readBody(resp, most)
	if wire.N == 0 || len(text) > most {
		return "", tooLarge(most)
	}
	return text, err
}

// readBody returns at most one byte more than most. Some programs compress unasked.
func readBody(resp *http.Response, most int) (_ string, err error) {
	var body io.Reader = resp.Body
	switch strings.ToLower(resp.Header.Get("Content-Encoding")) {
	case "", "identity":
	case "gzip":
		body, err = gzip.NewReader(body)
	default:
		return "", &failure{reasonFormat, errors.New("the answer has a Content-Encoding other than gzip")}
	}
	var text strings.Builder
	if err == nil {
		_, err = io.Copy(&text, io.LimitReader(body, int64(most)+1))
	}
	if err != nil {
		return "", errors.New("the answer breaks off, or is damaged")
	}
	return text.String(), nil
}
