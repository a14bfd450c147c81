package upstream

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/textproto"
	"os"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/tenement-fleet/tenement/internal/httpfield"
)

// Response is the head of a response. It is valid until the next one is read from its connection.
type Response struct {
	Status int
	// Length is the length of the body; -1 if it is not known in advance.
	Length int64
	// Upgrade is the Upgrade field of a 101 response.
	Upgrade string
	// Trailers are the announced names of trailer fields.
	Trailers []string

	fields    []field // end-to-end fields, in order
	trailer   []field
	keepAlive bool
	chunked   bool
	lengths   int // number of Content-Length fields seen
}

type field struct{ key, value string }

// Get returns the first value of a field, by its canonical name.
func (r *Response) Get(key string) string {
	for i := range r.fields {
		if r.fields[i].key == key {
			return r.fields[i].value
		}
	}
	return ""
}

// AddTo adds the end-to-end fields to h.
func (r *Response) AddTo(h http.Header) { addFields(h, "", r.fields) }

// Each calls yield with the end-to-end fields, in order. Names are canonical, values valid and trimmed.
func (r *Response) Each(yield func(key, value string)) {
	for _, f := range r.fields {
		yield(f.key, f.value)
	}
}

// AddTrailerTo adds the trailer fields to h, each name behind prefix.
func (r *Response) AddTrailerTo(h http.Header, prefix string) { addFields(h, prefix, r.trailer) }

// HasTrailer reports whether trailer fields came after the body.
func (r *Response) HasTrailer() bool { return len(r.trailer) > 0 }

func addFields(h http.Header, prefix string, fields []field) {
	values := make([]string, len(fields)) // one allocation for all
	for i, f := range fields {
		key := f.key
		if prefix != "" {
			key = prefix + key
		}
		if old, ok := h[key]; ok {
			h[key] = append(old, f.value)
			continue
		}
		values[i] = f.value
		h[key] = values[i : i+1 : i+1]
	}
}

// ReadResponse reads the head of the next response to a request of that method. It returns
// informational responses (1xx) like any other; the final one follows.
func (c *Conn) ReadResponse(method string) (*Response, error) {
	if _, err := c.br.Peek(1); err != nil && c.unsent() {
		return nil, sendError(0, err)
	} else if err != nil {
		return nil, headError(err, 0)
	}
	text, err := c.readHead()
	if err != nil {
		return nil, err
	}
	if err := c.resp.parse(text); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	r := &c.resp
	switch {
	case r.Status < 200, r.Status == http.StatusNoContent, r.Status == http.StatusNotModified, method == http.MethodHead:
		if r.chunked && method != http.MethodHead {
			r.keepAlive = false // the backend may send chunks although there must be no body
		}
		c.startBody(noBody, 0)
	case r.chunked:
		c.startBody(byChunks, 0)
	case r.Length >= 0:
		c.startBody(byLength, r.Length)
	default:
		r.keepAlive = false
		c.startBody(byClose, 0)
	}
	return r, nil
}

var headEnd = []byte("\n\r\n")

// readHead is readBlock, without a copy of each line if the whole head has arrived.
func (c *Conn) readHead() (string, error) {
	p, _ := c.br.Peek(c.br.Buffered())
	end := bytes.Index(p, headEnd)
	if end < 0 || p[0] != 'H' || bytes.Contains(p[:end+1], []byte("\n\n")) {
		return c.readBlock()
	}
	text := string(p[:end+len(headEnd)])
	_, _ = c.br.Discard(len(text)) // was peeked, so it is there
	return text, nil
}

// readBlock reads lines up to and including an empty one.
func (c *Conn) readBlock() (string, error) {
	c.head = c.head[:0]
	fresh := true // at the start of a line
	for {
		line, err := c.br.ReadSlice('\n')
		c.head = append(c.head, line...)
		switch {
		case len(c.head) > maxHead:
			return "", fmt.Errorf("%w: head over %d bytes", ErrMalformed, maxHead)
		case errors.Is(err, bufio.ErrBufferFull):
			fresh = false
			continue
		case err != nil:
			return "", headError(err, len(c.head))
		case fresh && (len(line) == 1 || len(line) == 2 && line[0] == '\r'):
			return string(c.head), nil
		}
		fresh = true
	}
}

func headError(err error, got int) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("read response: %w", err)
	}
	if got > 0 && errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%w: %w", ErrNoResponse, err)
}

// readTrailer reads the fields after the last chunk. With later set, it leaves a trailer that has not
// arrived yet for the next call.
func (c *Conn) readTrailer(later bool) error {
	if later && c.br.Buffered() < 2 {
		return nil
	}
	if p, err := c.br.Peek(2); err == nil && p[0] == '\r' && p[1] == '\n' {
		_, _ = c.br.Discard(2)
		c.body.ended = true
		return io.EOF
	}
	if later {
		return nil
	}
	text, err := c.readBlock()
	if err != nil {
		return err
	}
	fields, err := parseFields(c.resp.trailer[:0], text)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	c.resp.trailer = fields[:0]
	for _, f := range fields {
		if !HopByHop(f.key) && !strings.HasPrefix(f.key, "Content-") && f.key != "Host" {
			c.resp.trailer = append(c.resp.trailer, f)
		}
	}
	c.body.ended = true
	return io.EOF
}

// parse reads a whole head, from the status line to the empty line.
func (r *Response) parse(text string) error {
	*r = Response{Length: -1, fields: r.fields[:0], trailer: r.trailer[:0], Trailers: r.Trailers[:0]}
	line, rest := cutLine(text)
	minor, err := r.parseStatus(line)
	if err != nil {
		return err
	}
	r.keepAlive = minor >= 1
	if r.fields, err = parseFields(r.fields, rest); err != nil {
		return err
	}
	return r.readFraming(minor)
}

// parseStatus reads the status line and returns the minor version.
func (r *Response) parseStatus(line string) (minor byte, err error) {
	version, rest, _ := strings.Cut(line, " ")
	code, _, _ := strings.Cut(rest, " ")
	status, err := strconv.ParseUint(code, 10, 16)
	if len(version) != 8 || version[:7] != "HTTP/1." || version[7] < '0' || version[7] > '9' || len(code) != 3 || status < 100 || err != nil {
		return 0, fmt.Errorf("status line %.40q", line)
	}
	r.Status = int(status)
	return version[7] - '0', nil
}

// readFraming reads the hop-by-hop fields and removes them from r.fields.
func (r *Response) readFraming(minor byte) error {
	all := r.fields
	r.fields = r.fields[:0]
	var nominating []string
	var length string
	for _, f := range all {
		switch f.key {
		case "Connection":
			if f.value == "keep-alive" && minor >= 1 { // says nothing new, and most programs send it
				continue
			}
			nominating = append(nominating, f.value)
			if httpguts.HeaderValuesContainsToken([]string{f.value}, "close") {
				r.keepAlive = false
			} else if minor == 0 && httpguts.HeaderValuesContainsToken([]string{f.value}, "keep-alive") {
				r.keepAlive = true
			}
			continue
		case "Transfer-Encoding":
			if r.chunked || minor == 0 || !strings.EqualFold(f.value, "chunked") {
				return fmt.Errorf("transfer encoding %.40q", f.value)
			}
			r.chunked = true
		case "Content-Length":
			if err := r.setLength(f.value); err != nil {
				return err
			}
			length = f.value
			continue
		case "Upgrade":
			r.Upgrade = f.value
		case "Trailer":
			for name := range strings.SplitSeq(f.value, ",") {
				if key := textproto.CanonicalMIMEHeaderKey(textproto.TrimString(name)); httpguts.ValidHeaderFieldName(key) && !HopByHop(key) {
					r.Trailers = append(r.Trailers, key)
				}
			}
		}
		if !HopByHop(f.key) {
			r.fields = append(r.fields, f)
		}
	}
	if r.chunked && r.lengths > 0 {
		// Chunks win (RFC 9112, 6.3). The pair may be an attempt at smuggling, so the connection is
		// not used again.
		r.Length, r.lengths, r.keepAlive = -1, 0, false
	}
	if r.lengths > 0 {
		if length[0] == '0' { // may be padded
			length = strconv.FormatInt(r.Length, 10)
		}
		r.fields = append(r.fields, field{"Content-Length", length})
	}
	Nominated(nominating, r.drop)
	return nil
}

func (r *Response) drop(key string) {
	kept := r.fields[:0]
	for _, f := range r.fields {
		if f.key != key {
			kept = append(kept, f)
		}
	}
	r.fields = kept
}

func (r *Response) setLength(value string) error {
	n, err := strconv.ParseUint(value, 10, 63)
	if err != nil || r.lengths > 0 && int64(n) != r.Length {
		return fmt.Errorf("content length %.40q", value)
	}
	r.Length = int64(n)
	r.lengths++
	return nil
}

// parseFields appends the fields of lines up to an empty one.
func parseFields(fields []field, text string) ([]field, error) {
	for {
		var line string
		line, text = cutLine(text)
		if line == "" {
			return fields, nil
		}
		key, value, ok := httpfield.Parse(line)
		if !ok {
			key, value, ok = httpfield.Parse(strings.TrimRight(line, "\r \t")) // CR CR LF, from a file in text mode
		}
		if !ok {
			return nil, fmt.Errorf("field %.40q", line)
		}
		fields = append(fields, field{key, value})
	}
}

// cutLine cuts text after its first line, which is returned without its end.
func cutLine(text string) (line, rest string) {
	line = text
	if i := strings.IndexByte(text, '\n'); i >= 0 {
		line, rest = text[:i], text[i+1:]
	}
	return strings.TrimSuffix(line, "\r"), rest
}
