package lane

import (
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// field is a line of an answer's head. An omitted one is not sent, but counts as the handler's choice.
type field struct {
	name, value string
	omitted     bool
	unchecked   bool // the value may hold line ends
}

// appendFields appends the fields of a header map.
func appendFields(fields []field, h http.Header) []field {
	if len(h) == 0 {
		return fields
	}
	for name, values := range h {
		if len(values) == 0 {
			fields = append(fields, field{name: name, omitted: true})
		}
		for _, v := range values {
			fields = append(fields, field{name: name, value: v, unchecked: true, omitted: !httpguts.ValidHeaderFieldName(name)})
		}
	}
	return fields
}

func sorted(fields []field) []field {
	slices.SortStableFunc(fields, func(a, b field) int { return strings.Compare(a.name, b.name) })
	return fields
}

// first returns the first value of a field, and whether the handler has named it at all.
func first(fields []field, name string) (value string, named bool) {
	for i := range fields {
		if f := &fields[i]; f.name == name {
			if named = true; !f.omitted {
				return f.value, true
			}
		}
	}
	return "", named
}

func omit(fields []field, names ...string) {
	for i := range fields {
		fields[i].omitted = fields[i].omitted || slices.Contains(names, fields[i].name)
	}
}

func hasBody(status int) bool {
	return status >= http.StatusOK && status != http.StatusNoContent && status != http.StatusNotModified
}

func appendStatus(b []byte, status int) []byte {
	b = append(strconv.AppendInt(append(b, "HTTP/1.1 "...), int64(status), 10), ' ')
	if text := http.StatusText(status); text != "" {
		return append(append(b, text...), "\r\n"...)
	}
	return append(strconv.AppendInt(append(b, "status code "...), int64(status), 10), "\r\n"...)
}

func appendLines(b []byte, fields []field) []byte {
	for i := range fields {
		switch f := &fields[i]; {
		case f.omitted:
		case f.unchecked: // line ends become spaces, so that a value can't add a field
			b = appendLine(b, f.name, lineEnds.Replace(textproto.TrimString(f.value)))
		default:
			b = appendLine(b, f.name, f.value)
		}
	}
	return b
}

var lineEnds = strings.NewReplacer("\r", " ", "\n", " ")

func appendLine(b []byte, name, value string) []byte {
	return append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
}

// inform sends an informational answer.
func (w *Writer) inform(status int) {
	fields := sorted(appendFields(nil, w.header))
	omit(fields, "Content-Length", "Transfer-Encoding")
	c := w.conn
	c.out = append(appendLines(appendStatus(c.out, status), fields), "\r\n"...)
	_ = w.send(nil) // the next write repeats its error
}

// frame appends the head of the final answer, once. The body begins with p, and is no more than p if the
// handler has returned.
func (w *Writer) frame(p []byte) {
	if w.framed {
		return
	}
	w.framed = true
	c := w.conn
	fields, trailed := c.fields, w.announceTrailers()
	encoding, _ := first(fields, "Transfer-Encoding")
	_, sized := first(fields, "Content-Length")
	measured := w.returned && !sized && !trailed && encoding == "" && hasBody(w.status) && (len(p) > 0 || w.req.Method != http.MethodHead)
	if measured {
		w.length = int64(len(p))
	}
	guessed := w.guessType(p, encoding)
	w.chooseFraming(encoding)
	closes := w.announceClose()

	b := appendLines(appendStatus(c.out, w.status), fields)
	if _, dated := first(fields, "Date"); !dated {
		b = append(time.Now().UTC().AppendFormat(append(b, "Date: "...), http.TimeFormat), "\r\n"...)
	}
	if measured {
		b = append(strconv.AppendInt(append(b, "Content-Length: "...), w.length, 10), "\r\n"...)
	}
	if guessed != "" {
		b = appendLine(b, "Content-Type", guessed)
	}
	if closes {
		b = append(b, "Connection: close\r\n"...)
	}
	if w.chunked {
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	}
	c.out = append(b, "\r\n"...)
}

// announceTrailers notes the names in Trailer, and reports whether the answer is to have a trailer.
func (w *Writer) announceTrailers() (trailed bool) {
	for i := range w.conn.fields {
		switch f := &w.conn.fields[i]; {
		case strings.HasPrefix(f.name, http.TrailerPrefix):
			trailed = true
		case f.name == "Trailer" && !f.omitted:
			trailed = true
			for name := range strings.SplitSeq(f.value, ",") {
				if name = http.CanonicalHeaderKey(textproto.TrimString(name)); name != "" && httpguts.ValidTrailerHeader(name) {
					w.trailers = append(w.trailers, name)
				}
			}
		}
	}
	return trailed
}

// guessType returns the type of a body whose handler has said nothing of it.
func (w *Writer) guessType(p []byte, encoding string) string {
	if _, typed := first(w.conn.fields, "Content-Type"); typed || len(p) == 0 || encoding != "" || !hasBody(w.status) {
		return ""
	}
	if packed, _ := first(w.conn.fields, "Content-Encoding"); packed != "" {
		return ""
	}
	return http.DetectContentType(p)
}

// chooseFraming decides how the body ends, and omits the fields that say otherwise.
func (w *Writer) chooseFraming(encoding string) {
	fields := w.conn.fields
	sized := w.length >= 0 && (encoding == "" || encoding == "identity")
	if w.status == http.StatusNotModified {
		omit(fields, "Content-Type")
	}
	if !hasBody(w.status) || w.length >= 0 && !sized {
		omit(fields, "Content-Length")
	}
	switch {
	case sized || !hasBody(w.status) || w.req.Method == http.MethodHead:
	case encoding == "identity":
		w.last = true
	default:
		w.chunked = true
		if omit(fields, "Content-Length"); encoding != "chunked" {
			return
		}
	}
	omit(fields, "Transfer-Encoding")
}

// announceClose decides whether the connection ends after the answer. It reports whether the Writer has
// to say so, in the place of the handler's Connection.
func (w *Writer) announceClose() bool {
	fields := w.conn.fields
	said, _ := first(fields, "Connection")
	stopping := w.conn.server.closing.Load()
	if w.last = w.last || stopping || w.req.Close || said == "close"; !w.last {
		return false
	}
	if !stopping && slices.ContainsFunc(strings.FieldsFunc(said, separates), isClose) || w.switches() {
		return false
	}
	omit(fields, "Connection")
	return true
}

func separates(r rune) bool { return r == ' ' || r == ',' || r == '\t' }

// isClose ignores the case of ASCII only: Unicode would fold ſ to s.
func isClose(token string) bool {
	return len(token) == len("close") && strings.EqualFold(token, "close")
}

// switches reports whether the answer changes to another protocol.
func (w *Writer) switches() bool {
	to, _ := first(w.conn.fields, "Upgrade")
	return w.status == http.StatusSwitchingProtocols && to != "" && slices.ContainsFunc(w.conn.fields, func(f field) bool {
		return f.name == "Connection" && httpguts.HeaderValuesContainsToken([]string{f.value}, "Upgrade")
	})
}

// appendTrailer appends the fields that follow the last chunk.
func (w *Writer) appendTrailer(b []byte) []byte {
	trailer := make(http.Header)
	for key, values := range w.header {
		if name, ok := strings.CutPrefix(key, http.TrailerPrefix); ok {
			trailer[name] = slices.Clip(values)
		}
	}
	for _, name := range w.trailers {
		trailer[name] = append(trailer[name], w.header[name]...)
	}
	return appendLines(b, sorted(appendFields(nil, trailer)))
}
