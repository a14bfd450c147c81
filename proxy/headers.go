package proxy

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/tenement-fleet/tenement/internal/localhost"
	"github.com/tenement-fleet/tenement/proxy/upstream"
)

// spoofable are the fields by which a client could pose as a proxy in front of this one, and lie about
// its address, or the host or path that was asked for. They never reach a program.
var spoofable = map[string]bool{
	"Forwarded": true, "X-Forwarded": true, "Forwarded-For": true, "X-Real-Ip": true, "X-Client-Ip": true,
	"Client-Ip": true, "True-Client-Ip": true, "Cf-Connecting-Ip": true, "Fastly-Client-Ip": true,
	"X-Cluster-Client-Ip": true, "X-Remote-Ip": true, "X-Remote-Addr": true, "X-Envoy-External-Address": true,
	"X-Original-Forwarded-For": true, "X-Original-Host": true, "X-Original-Url": true, "X-Rewrite-Url": true,
	"X-Host": true, "X-Scheme": true, "X-Url-Scheme": true, "Proxy": true,
}

// ours reports whether only this proxy may set a field, by its canonical name, or whether the field is
// hop-by-hop.
func ours(key string) bool {
	switch key {
	case "Host", "Content-Length", "Expect", "X-Request-Id":
		return true
	}
	return strings.HasPrefix(key, "X-Forwarded-") || strings.HasPrefix(key, "Tenement-") || spoofable[key] || upstream.HopByHop(key)
}

// passes reports whether a request's field goes on to the program. '_' in a name counts as '-', because
// CGI and WSGI programs can't tell the two apart.
func passes(key string) bool {
	if strings.IndexByte(key, '_') >= 0 {
		key = http.CanonicalHeaderKey(strings.ReplaceAll(key, "_", "-"))
	}
	return !ours(key)
}

// eachForwarded calls yield with every field of a request that goes on to the program.
func eachForwarded(h http.Header, yield func(key string, values []string)) {
	nominated := nominatedBy(h["Connection"])
	for key, values := range h {
		if key == "Cookie" {
			values = withoutSessions(values)
		}
		if passes(key) && (nominated == nil || !slices.Contains(nominated, key)) {
			yield(key, values)
		}
	}
}

// nominatedBy returns the fields that Connection declares hop-by-hop.
func nominatedBy(connection []string) (keys []string) {
	if len(connection) == 0 || len(connection) == 1 && (strings.EqualFold(connection[0], "keep-alive") || strings.EqualFold(connection[0], "close")) {
		return nil
	}
	upstream.Nominated(connection, func(key string) { keys = append(keys, key) })
	return keys
}

// provenance is what the program is told about the origin of a request.
type provenance struct {
	forwardedFor string // X-Forwarded-For
	forwarded    string // Forwarded, RFC 7239; "" if it follows from the other three
	proto, host  string
}

// elements returns the whole of Forwarded.
func (t provenance) elements() string {
	if t.forwarded != "" {
		return t.forwarded
	}
	return t.element(t.forwardedFor)
}

// element returns the element of Forwarded for a client at an address.
func (t provenance) element(addr string) string {
	if strings.IndexByte(addr, ':') >= 0 {
		addr = `"[` + addr + `]"`
	}
	return "for=" + addr + `;host="` + quoted(t.host) + `";proto=` + t.proto
}

// eachTrace calls yield with the fields about the origin of the request. Another node gets only those
// that it can't derive, because each field costs time.
func (c *call) eachTrace(yield func(key, value string)) {
	t := c.trace()
	yield("X-Forwarded-For", t.forwardedFor)
	if !c.passOn || t.proto != "http" {
		yield("X-Forwarded-Proto", t.proto)
	}
	if !c.passOn || t.host != c.r.Host {
		yield("X-Forwarded-Host", t.host)
	}
	if !c.passOn || t.forwarded != "" {
		yield("Forwarded", t.elements())
	}
	if c.passOn && localhost.Request(c.r) {
		yield(headerLocal, "1")
	}
	if name := c.callerName(); name != "" {
		yield(HeaderCaller, name)
	}
	if c.passOn && c.traced() {
		yield(headerTraced, "1")
	}
}

// trace returns the origin of the request. For a request from a peer, that node has found it out.
func (c *call) trace() provenance {
	if !c.peer {
		return c.p.trace(c.r)
	}
	h := c.r.Header
	return provenance{
		forwardedFor: h.Get("X-Forwarded-For"), forwarded: h.Get("Forwarded"),
		proto: cmp.Or(h.Get("X-Forwarded-Proto"), "http"), host: cmp.Or(h.Get("X-Forwarded-Host"), c.r.Host),
	}
}

// trace returns the origin of a request. It believes only trusted proxies about the hops before them.
func (p *Proxy) trace(r *http.Request) provenance {
	addr := peerAddr(r.RemoteAddr)
	t := provenance{forwardedFor: addr, proto: "http", host: r.Host}
	if r.TLS != nil {
		t.proto = "https"
	}
	if len(p.trusted) == 0 || !p.isTrusted(addr) {
		return t
	}
	if v := r.Header.Get("X-Forwarded-Proto"); v == "http" || v == "https" {
		t.proto = v
	}
	if v := r.Header.Get("X-Forwarded-Host"); v != "" {
		t.host = v
	}
	if v := r.Header["X-Forwarded-For"]; len(v) > 0 {
		t.forwardedFor = strings.Join(v, ", ") + ", " + addr
		t.forwarded = t.element(addr)
	}
	if v := r.Header["Forwarded"]; len(v) > 0 {
		t.forwarded = strings.Join(v, ", ") + ", " + t.element(addr)
	}
	return t
}

// quoted escapes text for a quoted-string.
func quoted(s string) string {
	if strings.IndexByte(s, '"') >= 0 || strings.IndexByte(s, '\\') >= 0 {
		s = strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace(s)
	}
	return s
}

// peerAddr returns the address part of RemoteAddr, without zone; "unknown" for a unix
// socket, which has none.
func peerAddr(remote string) string {
	i := strings.LastIndexByte(remote, ':')
	if i < 0 {
		return "unknown"
	}
	if remote[0] != '[' {
		return remote[:i]
	}
	addr := strings.Trim(remote[:i], "[]")
	if i := strings.IndexByte(addr, '%'); i >= 0 {
		addr = addr[:i]
	}
	return addr
}

func (p *Proxy) isTrusted(addr string) bool {
	ip, err := netip.ParseAddr(addr)
	if err != nil {
		return false
	}
	ip = ip.Unmap()
	return slices.ContainsFunc(p.trusted, func(net netip.Prefix) bool { return net.Contains(ip) })
}

// maxRequestID is the longest X-Request-Id that is accepted from a client.
const maxRequestID = 128

// requestID returns the client's X-Request-Id if it is sane, else a new one.
func requestID(h http.Header) string {
	if v := h["X-Request-Id"]; len(v) == 1 && saneID(v[0]) {
		return v[0]
	}
	var raw [16]byte
	binary.BigEndian.PutUint64(raw[:8], rand.Uint64()) //nolint:gosec // a name, not a secret
	binary.BigEndian.PutUint64(raw[8:], rand.Uint64()) //nolint:gosec // likewise
	var text [32]byte
	hex.Encode(text[:], raw[:])
	return string(text[:])
}

func saneID(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case strings.IndexByte("-_.:=+/@~", c) >= 0:
		default:
			return false
		}
	}
	return s != "" && len(s) <= maxRequestID
}

// appendHead appends the head of the request for an HTTP/1.1 backend.
func (c *call) appendHead(b []byte) []byte {
	r := c.r
	b = append(b, r.Method...)
	b = append(b, ' ')
	b = append(b, requestTarget(r)...)
	b = append(b, " HTTP/1.1\r\n"...)
	b = appendField(b, "Host", r.Host)
	eachForwarded(r.Header, func(key string, values []string) {
		for _, v := range values {
			b = appendField(b, key, v)
		}
	})
	b = c.appendFraming(b)
	if c.passOn {
		b = appendField(b, HeaderInstance, c.passedTo.String())
	}
	c.eachTrace(func(key, value string) { b = appendField(b, key, value) })
	b = appendField(b, "X-Request-Id", c.id)
	return append(b, "\r\n"...)
}

// appendFraming appends the fields about the body's framing and about the connection.
func (c *call) appendFraming(b []byte) []byte {
	r := c.r
	switch {
	case c.upgrade:
		return append(b, "Connection: Upgrade\r\nUpgrade: websocket\r\n"...)
	case c.hasBody && r.ContentLength > 0:
		b = appendLength(b, r.ContentLength)
	case c.hasBody:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		for name := range r.Trailer {
			if passes(name) {
				b = appendField(b, "Trailer", name)
			}
		}
	case r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodPatch:
		b = appendLength(b, 0)
	}
	if c.expects || c.passOn && c.streams() {
		b = append(b, "Expect: 100-continue\r\n"...)
	}
	if c.expects && c.passOn {
		b = append(b, headerExpects+": 1\r\n"...)
	}
	if httpguts.HeaderValuesContainsToken(r.Header["Te"], "trailers") {
		b = append(b, "Connection: TE\r\nTe: trailers\r\n"...) // never one without the other: RFC 9110, 10.1.4
	}
	return b
}

func appendLength(b []byte, n int64) []byte {
	b = append(b, "Content-Length: "...)
	b = strconv.AppendInt(b, n, 10)
	return append(b, "\r\n"...)
}

func appendField(b []byte, key, value string) []byte {
	b = append(b, key...)
	b = append(b, ": "...)
	b = append(b, value...)
	return append(b, "\r\n"...)
}

// requestTarget returns path and query as the client sent them.
func requestTarget(r *http.Request) string {
	if strings.HasPrefix(r.RequestURI, "/") || r.RequestURI == "*" {
		return r.RequestURI
	}
	return r.URL.RequestURI()
}
