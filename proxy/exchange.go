package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/proxy/upstream"
)

// exchange sends the request over an HTTP/1.1 connection and the response to the
// client. The first byte of the response must come by the deadline, which moves on
// while the body is still being sent.
func (c *call) exchange(conn *upstream.Conn, deadline time.Time) (err error) {
	stop := c.watch(conn)
	var up *upload
	defer func() {
		sent := true
		if up != nil {
			if isTimeout(err) && up.waitsForClient() {
				err = errSlowClient
			}
			var cause error
			if sent, cause = up.finish(); cause != nil && c.status == 0 {
				err = cause // the body failed first, and that ended the exchange
			}
			c.sent = c.sent || up.begun
		}
		if !c.unwatch(stop) {
			conn.Abort()
		}
		conn.Done(sent && err == nil)
	}()
	conn.Scratch = append(c.appendHead(conn.Scratch[:0]), c.whole...)
	if !c.streams() {
		err = conn.Ask(conn.Scratch, deadline)
	} else if err = conn.Begin(conn.Scratch, deadline); err == nil {
		up = c.startUpload(conn)
	}
	if err != nil {
		return err
	}
	resp, err := c.readResponse(conn, up)
	if err != nil {
		return err
	}
	if c.passOn && resp.Status == http.StatusMisdirectedRequest && resp.Get(headerMoved) != "" {
		return errMoved
	}
	if resp.Status == http.StatusSwitchingProtocols {
		return c.tunnel(conn, resp)
	}
	if up != nil {
		up.responseBegun()
	}
	conn.Unbind() // the first byte is here: the rest may take any time
	c.passFields(resp, up)
	return c.respond(conn, resp)
}

// streams reports whether the request has a body that is still on its way.
func (c *call) streams() bool { return c.hasBody && c.whole == nil }

// watch has conn aborted when the client goes, until unwatch.
func (c *call) watch(conn *upstream.Conn) (stop func() bool) {
	if c.lane != nil {
		c.lane.Watch(conn)
		return nil
	}
	return context.AfterFunc(c.r.Context(), conn.Abort)
}

// unwatch returns false if the client has gone.
func (c *call) unwatch(stop func() bool) bool {
	if c.lane != nil {
		return c.lane.Unwatch()
	}
	return stop()
}

// readResponse returns the final response. It passes on the informational ones before it, of which
// there may be any number (RFC 9110, 15.2).
func (c *call) readResponse(conn *upstream.Conn, up *upload) (*upstream.Response, error) {
	for {
		resp, err := conn.ReadResponse(c.r.Method)
		switch {
		case err != nil:
			return nil, err
		case resp.Status >= 200:
			return resp, nil
		case resp.Status == http.StatusSwitchingProtocols:
			if !c.upgrade || !strings.EqualFold(resp.Upgrade, "websocket") {
				return nil, fmt.Errorf("%w: switches to protocol %.40q unasked", upstream.ErrMalformed, resp.Upgrade)
			}
			return resp, nil
		case resp.Status == http.StatusContinue:
			if up != nil {
				up.proceed()
			}
		case up != nil:
			up.inform(resp)
		default:
			c.inform(resp)
		}
	}
}

// inform passes an informational response on, unless the client speaks HTTP/1.0.
func (c *call) inform(resp *upstream.Response) {
	if !c.r.ProtoAtLeast(1, 1) {
		return
	}
	h := c.w.Header()
	before := maps.Clone(h)
	clear(h)
	resp.AddTo(h)
	c.w.WriteHeader(resp.Status)
	clear(h)
	maps.Copy(h, before)
}

// passFields gives the fields of the response to the client's writer.
func (c *call) passFields(resp *upstream.Response, up *upload) {
	h, typed := c.w.Header(), false
	if c.lane != nil && len(h) == 0 && len(resp.Trailers) == 0 {
		resp.Each(func(key, value string) {
			if typed = typed || key == "Content-Type"; key != headerMoved {
				c.lane.AddField(key, value)
			}
		})
	} else {
		resp.AddTo(h)
		delete(h, headerMoved) // a program must not set it
		_, typed = h["Content-Type"]
	}
	if !typed {
		h["Content-Type"] = nil // otherwise net/http would guess one
	}
	if len(resp.Trailers) > 0 {
		h["Trailer"] = []string{strings.Join(resp.Trailers, ", ")}
	}
	if up != nil && !up.consumed() && c.r.ProtoMajor == 1 {
		h.Set("Connection", "close") // the rest of the body must not be taken for a request
	}
	if resp.Status == http.StatusUpgradeRequired && c.r.ProtoMajor == 1 && resp.Upgrade != "" {
		c.requireUpgrade(resp.Upgrade)
	}
}

// respond sends the response to the client.
func (c *call) respond(conn *upstream.Conn, resp *upstream.Response) error {
	c.writeHead(resp.Status)
	if resp.Length < 0 && conn.Blocks() {
		c.flush() // a stream: the client learns that it has begun
	}
	splices := c.lane != nil && resp.Length > 0 && c.lane.CanSplice()
	for {
		piece, err := conn.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			c.flush() // the client gets what has come, and then sees the answer break off
			return err
		}
		if err := c.write(piece); err != nil {
			return err
		}
		c.moved.Add(1)
		if splices {
			if err := c.splice(conn); err != nil {
				return err
			}
		}
		if conn.Blocks() {
			c.flush() // before waiting for more
		}
	}
	c.addTrailer(resp)
	return nil
}

// splice has the kernel send the rest of the body, as far as that has arrived.
func (c *call) splice(conn *upstream.Conn) error {
	for {
		moved, err := conn.Splice(c.lane)
		if err != nil {
			return fmt.Errorf("%w: %w", errClientGone, err)
		}
		if !moved {
			return nil
		}
		c.moved.Add(1)
	}
}

// requireUpgrade names the protocols to which the client has to change. Upgrade is hop-by-hop, but a
// 426 is of no use without it (RFC 9110, 15.5.22 and 7.8).
func (c *call) requireUpgrade(protocols string) {
	h := c.w.Header()
	h.Set("Upgrade", protocols)
	if c.r.Close {
		h.Set("Connection", "close") // otherwise net/http would write only that
	}
	h.Add("Connection", "Upgrade")
}

// writeHead writes the response's head.
func (c *call) writeHead(status int) {
	c.answered(status)
	c.w.WriteHeader(status)
}

// answered counts the beginning of a backend's response.
func (c *call) answered(status int) {
	c.status = status
	took := c.p.now().Sub(c.began)
	c.metrics.observe(took, c.woken)
	if c.visit != nil {
		c.visit.FirstByte = c.began.Add(took)
	}
	if !c.passOn {
		c.claimed.CountAnswer(c.backend, status, took)
	}
}

// write sends a piece of the response's body. It fails if the client takes nothing for too long, see
// package front. Otherwise such a client would keep the instance awake for ever.
func (c *call) write(piece []byte) error {
	if _, err := c.w.Write(piece); err != nil {
		return fmt.Errorf("%w: %w", errClientGone, err)
	}
	return nil
}

// addTrailer passes on the trailer fields.
func (c *call) addTrailer(resp *upstream.Response) {
	if !resp.HasTrailer() {
		return
	}
	if len(resp.Trailers) == 0 {
		c.flush() // makes net/http send chunks: without them unannounced trailers would be lost
	}
	resp.AddTrailerTo(c.w.Header(), http.TrailerPrefix)
}

func (c *call) flush() {
	if f, ok := c.w.(http.Flusher); ok {
		f.Flush()
		return
	}
	_ = http.NewResponseController(c.w).Flush() // a writer that can't flush sends later
}
