package accesslog

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/proxy/visit"
)

// formats maps each format's name to the function that appends a line without its end.
var formats = map[string]func([]byte, *visit.Visit) []byte{
	"common": appendCommon, "combined": appendCombined, "vhost_combined": appendVhostCombined, "json": appendJSON,
}

// The bounds of a client's texts, in bytes as written. A line in Apache's formats stays below 4096 bytes,
// which GoAccess reads and a pipe takes in one piece.
const (
	maxTarget = 2048
	maxField  = 512
	maxName   = 256
	maxWord   = 32
)

// appendCommon appends Apache's `%h %l %u %t "%r" %>s %b`, but 0 for no bytes. The time is the request's
// arrival.
func appendCommon(b []byte, v *visit.Visit) []byte {
	if v.Client.IsValid() {
		b = v.Client.AppendTo(b)
	} else {
		b = append(b, '-')
	}
	b = appendEscaped(append(b, " - "...), v.User, maxName, ` []`)
	b = v.Began.AppendFormat(append(b, " ["...), "02/Jan/2006:15:04:05 -0700")
	b = appendEscaped(append(b, `] "`...), v.Method, maxWord, " ")
	b = appendEscaped(append(b, ' '), target(v), maxTarget, " ")
	b = appendEscaped(append(b, ' '), v.Proto, maxWord, " ")
	b = strconv.AppendInt(append(b, `" `...), int64(v.Status), 10)
	return strconv.AppendInt(append(b, ' '), v.Bytes, 10)
}

func appendCombined(b []byte, v *visit.Visit) []byte {
	b = appendEscaped(append(appendCommon(b, v), ` "`...), v.Referer, maxField, "")
	b = appendEscaped(append(b, `" "`...), v.UserAgent, maxField, "")
	return append(b, '"')
}

// appendVhostCombined puts host:port in front. The host has no colon, because readers split there.
func appendVhostCombined(b []byte, v *visit.Visit) []byte {
	host, port := hostOf(v)
	b = appendEscaped(b, host, maxName, " :")
	b = strconv.AppendUint(append(b, ':'), port, 10)
	return appendCombined(append(b, ' '), v)
}

// hostOf returns the host as the router reads it, and the port that the client has named or meant.
func hostOf(v *visit.Visit) (host string, port uint64) {
	host, named := v.Host, ""
	if strings.Contains(host, ":") {
		if h, p, err := net.SplitHostPort(host); err == nil {
			host, named = h, p
		}
	}
	if port = 80; v.Scheme == "https" {
		port = 443
	}
	if named != "" {
		if n, err := strconv.ParseUint(named, 10, 16); err == nil {
			port = n
		}
	}
	return strings.ToLower(strings.TrimSuffix(host, ".")), port
}

func target(v *visit.Visit) string {
	if v.Query == "" {
		return v.Path
	}
	return v.Path + "?" + v.Query
}

// appendEscaped appends at most most bytes, or "-" for no text. Like nginx it writes \xHH for quotes,
// backslashes and all but printable ASCII, and also for the bytes of also.
func appendEscaped(b []byte, s string, most int, also string) []byte {
	const digits = "0123456789ABCDEF"
	s, end := cmp.Or(s, "-"), len(b)+most
	for i := 0; i < len(s) && len(b) < end; i++ {
		switch c := s[i]; {
		case ' ' <= c && c <= '~' && c != '"' && c != '\\' && strings.IndexByte(also, c) < 0:
			b = append(b, c)
		case len(b)+4 > end:
			return b
		default:
			b = append(b, '\\', 'x', digits[c>>4], digits[c&15])
		}
	}
	return b
}

// entry is a line of the format json.
type entry struct {
	Time      string   `json:"time"`
	Client    string   `json:"client,omitempty"`
	User      string   `json:"user,omitempty"`
	Scheme    string   `json:"scheme"`
	Host      string   `json:"host"`
	Method    string   `json:"method"`
	URI       string   `json:"uri"`
	Proto     string   `json:"proto"`
	Status    int      `json:"status"`
	Bytes     int64    `json:"bytes"`
	Referer   string   `json:"referer,omitempty"`
	UserAgent string   `json:"user_agent,omitempty"`
	Service   string   `json:"service,omitempty"`
	Instance  string   `json:"instance,omitempty"`
	Duration  *float64 `json:"duration_ms"`
	FirstByte *float64 `json:"first_byte_ms,omitempty"`
	Wake      *float64 `json:"wake_ms,omitempty"`
	RequestID string   `json:"request_id,omitempty"`
	TraceID   string   `json:"trace_id,omitempty"`
}

// appendJSON escapes a client's texts as the other formats do. JSON alone would let a terminal's control
// characters above 127 through, and lose bytes that are not UTF-8.
func appendJSON(b []byte, v *visit.Visit) []byte {
	text := func(s string, most int) string {
		if s == "" {
			return ""
		}
		return string(appendEscaped(b[len(b):], s, most, ""))
	}
	host, _ := hostOf(v)
	e := entry{
		Time: v.Began.UTC().Format("2006-01-02T15:04:05.000Z"), User: text(v.User, maxName), Scheme: v.Scheme, Host: text(host, maxName),
		Method: text(v.Method, maxWord), URI: text(target(v), maxTarget), Proto: text(v.Proto, maxWord), Status: v.Status, Bytes: v.Bytes,
		Referer: text(v.Referer, maxField), UserAgent: text(v.UserAgent, maxField), Service: v.Instance.Service,
		Duration: millis(v.Began, v.Ended), FirstByte: millis(v.Began, v.FirstByte), Wake: millis(v.Held, v.Released), RequestID: text(v.ID, maxName),
	}
	if v.Client.IsValid() {
		e.Client = v.Client.String()
	}
	if v.Instance.ID != "" {
		e.Instance = v.Instance.String()
	}
	if p := cmp.Or(v.Trace.Next, v.Caller); p.Valid() {
		e.TraceID = hex.EncodeToString(p.Trace[:])
	}
	out := appender{b}
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(&e) // it has texts and finite numbers only
	return out.b[:len(out.b)-1]
}

type appender struct{ b []byte }

// Write implements io.Writer.
func (a *appender) Write(p []byte) (int, error) {
	a.b = append(a.b, p...)
	return len(p), nil
}

// millis returns nil for a step that did not happen.
func millis(from, to time.Time) *float64 {
	if to.IsZero() {
		return nil
	}
	return new(float64(to.Sub(from).Microseconds()) / 1000)
}
