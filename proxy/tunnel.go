package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/proxy/upstream"
)

// tunnel joins client and program after a switch to WebSocket. It ends only when both are done, one
// breaks, or the proxy closes.
func (c *call) tunnel(conn *upstream.Conn, resp *upstream.Response) error {
	h := c.w.Header()
	resp.AddTo(h)
	client, buffered, err := http.NewResponseController(c.w).Hijack()
	if err != nil {
		return fmt.Errorf("take over the client's connection: %w", err)
	}
	defer func() { _ = client.Close() }() // ends both copies, if they have not
	c.answered(resp.Status)
	backend, early := conn.Hijack()
	for _, nc := range []net.Conn{client, backend} {
		_ = nc.SetDeadline(time.Time{}) // fails only on a closed connection, which the copies will find
	}
	head := appendResponseHead(nil, h)
	if _, err := client.Write(append(head, early...)); err != nil {
		return fmt.Errorf("%w: %w", errClientGone, err)
	}
	stop := context.AfterFunc(c.p.ctx, func() {
		_ = client.Close()
		conn.Abort()
	})
	defer stop()
	sent, err := buffered.Peek(buffered.Reader.Buffered())
	if err == nil && len(sent) > 0 {
		_, err = backend.Write(sent)
	}
	toClient := int64(len(early))
	if err == nil {
		toClient += join(client, backend)
	}
	if c.visit != nil {
		c.visit.Bytes = toClient
	}
	conn.Abort()
	return nil
}

// appendResponseHead appends the head of a 101 response.
func appendResponseHead(b []byte, h http.Header) []byte {
	b = append(b, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"...)
	for key, values := range h {
		if upstream.HopByHop(key) {
			continue
		}
		for _, v := range values {
			b = appendField(b, key, v)
		}
	}
	return append(b, "\r\n"...)
}

// join copies both ways until both ends are done, or one breaks. It returns the bytes that a was sent.
func join(a, b net.Conn) (toA int64) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		toA = pipe(a, b)
	}()
	pipe(b, a)
	<-done
	return toA
}

// pipe copies from src to dst. It passes on an orderly end and leaves the other direction open. Any
// error ends both.
func pipe(dst, src net.Conn) int64 {
	n, err := io.Copy(dst, src)
	if half, ok := dst.(interface{ CloseWrite() error }); ok && err == nil {
		if half.CloseWrite() == nil {
			return n
		}
	}
	_ = dst.Close() // one end is broken already
	_ = src.Close()
	return n
}
