package lane

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	// chunkSize is net/http's: an answer that ends within it gets a length, and smaller writes share a chunk.
	chunkSize = 2 << 10
	// maxOut is how much is collected for one write. It fills a record of TLS.
	maxOut = 16 << 10
	// maxSplices bounds the pipes of the process: each takes two descriptors, and up to 1 MiB in the kernel.
	maxSplices = 32
)

var errFinished = errors.New("write response: the handler has returned")

// Writer is the http.ResponseWriter of a lane. It sends the bytes that net/http would; FuzzAnswer
// demands that. Its methods beyond those of net/http's writer save work for a handler that knows them.
type Writer struct {
	conn   *conn // nil once the handler has returned
	req    *http.Request
	turn   uint64
	header http.Header

	status   int   // 0 until WriteHeader
	length   int64 // -1 while unknown
	written  int64
	trailers []string // the announced names

	framed   bool // the head is in the buffer, or sent
	begun    bool // some of the final answer is sent
	chunked  bool
	last     bool // the connection ends after this answer
	returned bool // the handler has
	deadline bool // the handler has set one for writing
	hijacked bool
	recycled bool
	err      error
}

func (w *Writer) reset(x *exchange) {
	clear(w.header)
	*w = Writer{conn: x.conn, req: x.req, header: w.header, length: -1}
	w.conn.body.Reset((*framer)(w))
	clear(w.conn.fields)
	w.conn.fields = w.conn.fields[:0]
}

// Header implements http.ResponseWriter.
func (w *Writer) Header() http.Header {
	if w.header == nil {
		w.header = make(http.Header)
	}
	return w.header
}

// AddField adds a field to the final answer without the cost of the header map. It is valid before
// WriteHeader only. The name must be canonical, and the value valid and trimmed.
func (w *Writer) AddField(name, value string) {
	w.conn.fields = append(w.conn.fields, field{name: name, value: value})
}

// Recycle promises that nothing uses the request, its context or the Writer after the handler's return,
// and that no field of the request but Header was changed. The next request then gets the same objects.
func (w *Writer) Recycle() { w.recycled = true }

// WriteHeader implements http.ResponseWriter.
func (w *Writer) WriteHeader(status int) {
	if w.unusable() != nil || w.status != 0 {
		return
	}
	if status < 100 || status > 999 {
		panic(fmt.Sprintf("invalid WriteHeader code %v", status))
	}
	if status < http.StatusOK && status != http.StatusSwitchingProtocols {
		w.inform(status)
		return
	}
	w.status = status
	w.conn.fields = sorted(appendFields(w.conn.fields, w.header))
	if text, _ := first(w.conn.fields, "Content-Length"); text != "" {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= 0 {
			w.length = n
		}
	}
}

func (w *Writer) unusable() error {
	switch {
	case w.hijacked:
		return http.ErrHijacked
	case w.conn == nil:
		return errFinished
	}
	return nil
}

// admit counts n bytes of the body, if they may be written.
func (w *Writer) admit(n int) error {
	if err := w.unusable(); err != nil {
		return err
	}
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if n == 0 {
		return nil
	}
	if !hasBody(w.status) {
		return http.ErrBodyNotAllowed
	}
	if w.written += int64(n); w.length >= 0 && w.written > w.length {
		return http.ErrContentLength
	}
	return nil
}

// Write implements http.ResponseWriter.
func (w *Writer) Write(p []byte) (int, error) {
	if err := w.admit(len(p)); err != nil || len(p) == 0 {
		return 0, err
	}
	return w.conn.body.Write(p)
}

// WriteString implements io.StringWriter.
func (w *Writer) WriteString(s string) (int, error) {
	if err := w.admit(len(s)); err != nil || s == "" {
		return 0, err
	}
	return w.conn.body.WriteString(s)
}

// framer takes the body's pieces from the Writer's buffer.
type framer Writer

// Write implements io.Writer.
func (f *framer) Write(p []byte) (int, error) {
	w, c := (*Writer)(f), f.conn
	if w.frame(p); w.req.Method == http.MethodHead {
		return len(p), nil
	}
	if w.chunked {
		c.out = append(strconv.AppendInt(c.out, int64(len(p)), 16), "\r\n"...)
	}
	if len(c.out)+len(p) <= maxOut {
		c.out = append(c.out, p...)
	} else if err := w.send(p); err != nil {
		return 0, err
	}
	if w.chunked {
		c.out = append(c.out, "\r\n"...)
	}
	return len(p), nil
}

// send sends what is collected, and then p.
func (w *Writer) send(p []byte) error {
	c := w.conn
	out := c.out
	if c.out = out[:0]; w.err != nil || len(out)+len(p) == 0 {
		return w.err
	}
	if w.framed {
		w.noteBegun()
	}
	switch {
	case len(p) == 0:
		_, w.err = c.nc.Write(out)
	case len(out) == 0:
		_, w.err = c.nc.Write(p)
	case c.tls == nil:
		_, w.err = (&net.Buffers{out, p}).WriteTo(c.wire.Conn)
	default: // the first record is filled up
		n := min(len(p), max(0, maxOut-len(out)))
		out = append(out, p[:n]...)
		if _, w.err = c.nc.Write(out); w.err == nil {
			_, w.err = c.nc.Write(p[n:])
		}
		c.out = out[:0]
	}
	if w.err != nil {
		c.lose(w.turn)
	}
	return w.err
}

func (w *Writer) noteBegun() {
	if !w.begun {
		w.begun = true
		w.conn.noteAnswer(w.turn)
	}
}

// FlushError sends what was written; see [http.ResponseController].
func (w *Writer) FlushError() error {
	if err := w.admit(0); err != nil {
		return err
	}
	_ = w.conn.body.Flush() // send repeats its error
	w.frame(nil)
	return w.send(nil)
}

// Flush implements http.Flusher.
func (w *Writer) Flush() { _ = w.FlushError() }

var splices atomic.Int32

// Splice lets the kernel move n bytes of the body that have arrived on a TCP or unix socket. It returns
// errors.ErrUnsupported, and has done nothing, if they have to go through Write.
func (w *Writer) Splice(src net.Conn, n int64) (moved int64, err error) {
	defer splices.Add(-1)
	if splices.Add(1) > maxSplices || !w.CanSplice() || w.length-w.written < n {
		return 0, errors.ErrUnsupported
	}
	_ = w.conn.body.Flush() // send repeats its error
	w.frame(nil)
	if c := w.conn; w.err == nil { // what is collected shares a packet with what follows
		w.noteBegun()
		c.out = c.out[:copy(c.out, c.out[c.wire.WriteAhead(c.out):])]
	}
	if err := w.send(nil); err != nil {
		return 0, err
	}
	moved, err = io.Copy(w.conn.wire.Conn, &io.LimitedReader{R: src, N: n})
	if w.written += moved; err == nil && moved < n {
		err = io.ErrUnexpectedEOF
	}
	return moved, err
}

// CanSplice reports whether the body goes to the socket as it is.
func (w *Writer) CanSplice() bool {
	if w.unusable() != nil || w.conn.tls != nil || w.length < 0 || !hasBody(w.status) || w.req.Method == http.MethodHead {
		return false
	}
	encoding, _ := first(w.conn.fields, "Transfer-Encoding")
	return encoding == "" && !w.chunked
}

// SetWriteDeadline is for [http.ResponseController].
func (w *Writer) SetWriteDeadline(t time.Time) error {
	if err := w.unusable(); err != nil {
		return err
	}
	w.deadline = true
	return w.conn.nc.SetWriteDeadline(t)
}

// SetReadDeadline is for [http.ResponseController]. It has nothing to bound, as the body has arrived.
func (w *Writer) SetReadDeadline(time.Time) error { return nil }

// EnableFullDuplex is for [http.ResponseController]. The body can be read at any time.
func (w *Writer) EnableFullDuplex() error { return nil }

// Hijack implements http.Hijacker.
func (w *Writer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if err := w.unusable(); err != nil {
		return nil, nil, err
	}
	c := w.conn
	if w.status != 0 {
		w.frame(nil)
	}
	_ = w.send(nil) // the next write meets its error too
	c.noteAnswer(w.turn)
	if !c.quit() {
		return nil, nil, net.ErrClosed
	}
	w.hijacked = true
	c.noteLeft()
	nc, early := c.nc, bytes.Clone(c.in[c.start:c.end])
	if c.tls == nil {
		nc = c.wire.Conn // it has the methods of its socket
	}
	in := bufio.NewReaderSize(io.MultiReader(bytes.NewReader(early), nc), maxRequest)
	_, _ = in.Peek(len(early)) // makes Buffered count them
	return nc, bufio.NewReadWriter(in, bufio.NewWriter(nc)), nil
}

// finish ends the answer, and reports whether the connection goes on.
func (w *Writer) finish() bool {
	if w.returned = true; w.admit(0) != nil {
		return false
	}
	c := w.conn
	_ = c.body.Flush() // send repeats its error
	if w.frame(nil); w.chunked {
		c.out = append(w.appendTrailer(append(c.out, "0\r\n"...)), "\r\n"...)
	}
	whole := w.length < 0 || w.written == w.length || w.req.Method == http.MethodHead || !hasBody(w.status)
	goesOn := whole && !w.last
	if goesOn && !c.pipelines && !w.deadline && w.err == nil && len(c.out) > 0 {
		w.noteBegun() // before Hold, which would keep a 100 Continue back
		c.wire.Hold(time.Time{})
	}
	if w.send(nil) != nil {
		return false
	}
	if w.deadline {
		_ = c.nc.SetWriteDeadline(time.Time{})
	}
	return goesOn
}

// abandon sends what net/http would have sent of an answer whose handler has panicked.
func (w *Writer) abandon() {
	if !w.hijacked {
		_ = w.send(nil) // the connection ends anyway
		w.conn.noteAnswer(w.turn)
	}
}
