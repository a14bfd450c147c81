package lane

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/net/http/httpguts"

	"github.com/tenement-fleet/tenement/internal/httpfield"
)

// exchange is the objects of one request and its answer.
type exchange struct {
	conn   *conn
	req    *http.Request
	cancel context.CancelFunc
	url    url.URL
	values []string // of the fields
	body   Body
	writer Writer
}

// exchange returns objects for the next request. They stay the spare ones until a handler gets them.
func (c *conn) exchange() *exchange {
	if c.spare == nil {
		ctx := context.WithValue(c.base, http.ServerContextKey, c.server.cfg.HTTP)
		ctx, cancel := context.WithCancel(context.WithValue(ctx, http.LocalAddrContextKey, c.nc.LocalAddr()))
		r := http.Request{Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: make(http.Header), RemoteAddr: c.remote, TLS: c.tls}
		c.spare = &exchange{conn: c, req: r.WithContext(ctx), cancel: cancel}
	}
	return c.spare
}

var headEnd = []byte("\r\n\r\n")

// parse reads the head at the start of p, and returns its size. It returns 0 for a head that is not
// whole, or is unusual in any way. FuzzRequest demands that net/http reads all others alike.
func (x *exchange) parse(p []byte) int {
	end := bytes.Index(p[:min(len(p), maxHead)], headEnd)
	if end < 0 {
		return 0
	}
	line, rest, ok := cutLine(string(p[:end+len("\r\n")]))
	r := x.req
	clear(r.Header)
	r.Host, r.Body, r.ContentLength, r.Close, x.values = "", http.NoBody, 0, false, x.values[:0]
	for ok = ok && x.parseLine(line); ok && rest != ""; {
		line, rest, ok = cutLine(rest)
		ok = ok && x.parseField(line)
	}
	if !ok || r.Host == "" {
		return 0
	}
	if v := r.Header["Pragma"]; v != nil && v[0] == "no-cache" && r.Header["Cache-Control"] == nil {
		r.Header["Cache-Control"] = []string{"no-cache"} // as net/http does (RFC 7234, 5.4)
	}
	return end + len(headEnd)
}

// cutLine cuts text after its first line, which must end with CR LF.
func cutLine(text string) (line, rest string, ok bool) {
	i := strings.IndexByte(text, '\n')
	if i < 1 || text[i-1] != '\r' {
		return "", "", false
	}
	return text[:i-1], text[i+1:], true
}

func (x *exchange) parseLine(line string) bool {
	method, line, _ := strings.Cut(line, " ")
	target, version, _ := strings.Cut(line, " ")
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
	default:
		return false
	}
	if version != "HTTP/1.1" || !strings.HasPrefix(target, "/") {
		return false
	}
	r := x.req
	r.Method, r.RequestURI = method, target
	if path, query, asks := strings.Cut(target, "?"); all(path, &inPath) && all(query, &inQuery) && asks == (query != "") {
		x.url, r.URL = url.URL{Path: path, RawQuery: query}, &x.url
		return true
	}
	var err error
	r.URL, err = url.ParseRequestURI(target)
	return err == nil
}

func (x *exchange) parseField(line string) bool {
	key, value, ok := httpfield.Parse(line)
	if !ok {
		return false
	}
	r := x.req
	if key == "Host" {
		first := r.Host == ""
		r.Host = value
		return first && value != "" && httpguts.ValidHostHeader(value)
	}
	earlier := r.Header[key]
	switch key {
	case "Connection":
		r.Close = isClose(value)
		if earlier != nil || !r.Close && value != "keep-alive" && value != "Keep-Alive" && value != "TE" && value != "keep-alive, TE" {
			return false
		}
	case "Content-Length":
		n, err := strconv.ParseUint(value, 10, 16)
		if earlier != nil || err != nil {
			return false
		}
		if r.ContentLength = int64(n); n > 0 {
			r.Body = &x.body
		}
	case "Transfer-Encoding", "Trailer", "Upgrade", "Expect":
		return false
	}
	if earlier != nil {
		r.Header[key] = append(earlier, value)
		return true
	}
	x.values = append(x.values, value)
	n := len(x.values)
	r.Header[key] = x.values[n-1 : n : n]
	return true
}

// inPath has the bytes of a path that need no escaping either way, inQuery those of an ordinary query.
var inPath, inQuery = func() (path, query [256]bool) {
	for c := range path {
		path[c] = '0' <= c && c <= '9' || 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z' || strings.ContainsRune("-_.~$&+,/:;=@", rune(c))
		query[c] = ' ' < c && c < 0x7f
	}
	return path, query
}()

func all(s string, in *[256]bool) bool {
	for i := range len(s) {
		if !in[s[i]] {
			return false
		}
	}
	return true
}

// Body is the body of a request in a lane. It has arrived whole before the handler is called.
type Body struct {
	mu          sync.Mutex // a goroutine of the handler may outlive it
	whole, rest []byte
	closed      bool
}

func (b *Body) reset(p []byte) { b.whole, b.rest, b.closed = p, p, false }

// Read implements io.Reader.
func (b *Body) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return 0, http.ErrBodyReadAfterClose
	}
	n := copy(p, b.rest)
	if b.rest = b.rest[n:]; len(b.rest) == 0 {
		return n, io.EOF
	}
	return n, nil
}

// Close implements io.Closer.
func (b *Body) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	return nil
}

// Bytes returns the whole body, whatever was read of it. It is valid until the handler returns.
func (b *Body) Bytes() []byte { return b.whole }
