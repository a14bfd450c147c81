package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/tenement-fleet/tenement/proxy/upstream"
)

const (
	// continueWait is how long a client waits for 100 Continue when the backend says nothing.
	continueWait = time.Second
	// sentWait is how long the last piece of a body may take to be sent after the whole
	// response has come.
	sentWait = 50 * time.Millisecond

	uploadSize = 32 << 10
	chunkRoom  = 8 // for a chunk's size, in hex, and its line end
)

var uploadBuffers = sync.Pool{New: func() any { b := make([]byte, chunkRoom+uploadSize+len("\r\n")); return &b }}

// errSlowClient ends a request whose body stopped coming.
var errSlowClient = &failure{status: http.StatusRequestTimeout, text: textSlowClient}

// upload sends a request's body while its response may already be on the way: a program may answer
// before it has read everything, or piece by piece.
type upload struct {
	call    *call
	conn    *upstream.Conn
	client  *http.ResponseController
	r       *http.Request
	timeout time.Duration

	// interim is held while an informational response is written. net/http itself would write
	// 100 Continue at the first read of a body whose client waits for it.
	interim sync.Mutex
	invites bool // the client waits for 100 Continue, over HTTP/1.1

	start     chan struct{} // closed when the body may be asked for
	startOnce sync.Once
	quit      chan struct{} // closed by finish
	done      chan struct{} // closed when the goroutine has ended
	decide    sync.Once     // sets begun: by run, unless finish comes first

	reading   atomic.Bool // waits for the client
	eof       atomic.Bool // the body was read to its end
	final     atomic.Bool // the response has begun: no deadline any more
	begun     bool        // part of the body may have been read from the client; valid after decide
	complete  bool        // all was sent; valid after done
	clientErr error       // why reading from the client failed; valid after done
}

func (c *call) startUpload(conn *upstream.Conn) *upload {
	u := &upload{
		call: c, conn: conn, client: http.NewResponseController(c.w), r: c.r, timeout: c.spec.RequestTimeout.Std(),
		start: make(chan struct{}), quit: make(chan struct{}), done: make(chan struct{}),
		invites: c.r.ProtoMajor == 1 && httpguts.HeaderValuesContainsToken(c.r.Header["Expect"], "100-continue"),
	}
	if !c.expects && !c.passOn {
		u.proceed()
	}
	go u.run()
	return u
}

// proceed starts an upload that waits for 100 Continue.
func (u *upload) proceed() { u.startOnce.Do(func() { close(u.start) }) }

// responseBegun ends the deadline for the response's first byte.
func (u *upload) responseBegun() {
	u.interim.Lock()
	defer u.interim.Unlock()
	u.final.Store(true)
}

// inform passes an informational response on.
func (u *upload) inform(resp *upstream.Response) {
	u.interim.Lock()
	defer u.interim.Unlock()
	u.call.inform(resp)
}

// invite tells the client to send its body, if it waits for that.
func (u *upload) invite() {
	if !u.invites {
		return
	}
	u.interim.Lock()
	defer u.interim.Unlock()
	if !u.final.Load() {
		u.call.inform(&upstream.Response{Status: http.StatusContinue})
	}
}

// consumed reports whether the client's body was read to its end.
func (u *upload) consumed() bool { return u.eof.Load() }

// waitsForClient reports whether the client keeps the program waiting, not the other way round.
func (u *upload) waitsForClient() bool { return u.reading.Load() && !u.eof.Load() }

// finish ends the upload once the response is complete or has failed. It reports whether the whole
// body was sent, and the client's error if that came first.
func (u *upload) finish() (sent bool, clientErr error) {
	if u.consumed() {
		select {
		case <-u.done:
		case <-time.After(sentWait):
		}
	}
	close(u.quit)
	u.decide.Do(func() {})
	if !u.begun && !u.final.Load() {
		<-u.done // nothing was read from the client: the body can go elsewhere
		return false, nil
	}
	select {
	case <-u.done:
		return u.complete, u.clientErr
	default:
	}
	gone := u.call.gone()
	u.call.cut = &gone
	u.conn.Abort()
	_ = u.client.SetReadDeadline(time.Unix(1, 0)) // a writer without deadlines has the whole body already
	<-u.done
	_ = u.client.SetReadDeadline(time.Now().Add(drainTime)) // likewise
	return false, u.clientErr
}

func (u *upload) run() {
	defer close(u.done)
	wait := continueWait
	if u.call.passOn {
		wait = time.Until(u.call.peerDeadline()) // a node always sends 100 Continue, or an answer
	}
	select {
	case <-u.start:
	case <-time.After(wait):
	case <-u.quit:
		return
	}
	if u.decide.Do(func() { u.begun = true }); !u.begun {
		return
	}
	u.invite()
	buf := uploadBuffers.Get().(*[]byte)
	defer uploadBuffers.Put(buf)
	for {
		u.reading.Store(true)
		n, err := u.r.Body.Read((*buf)[chunkRoom : chunkRoom+uploadSize])
		u.reading.Store(false)
		ended := errors.Is(err, io.EOF)
		if ended {
			u.eof.Store(true)
		}
		if n > 0 || ended {
			if _, err := u.conn.Write(u.frame(*buf, n, ended)); err != nil {
				return // the response tells why, or reading it fails too
			}
			u.call.moved.Add(1)
			u.extend()
		}
		if ended {
			u.complete = true
			return
		}
		if err != nil {
			u.clientFailed(err)
			return
		}
	}
}

// extend moves the deadline on: while the body is being sent the program is not slow.
func (u *upload) extend() {
	if u.final.Load() {
		return
	}
	u.conn.SetDeadline(time.Now().Add(u.timeout))
	if u.final.Load() { // the response began just now, and may have lifted the deadline before this set it
		u.conn.SetDeadline(time.Time{})
	}
}

// clientFailed ends the exchange after an error of reading the body.
func (u *upload) clientFailed(err error) {
	select {
	case <-u.quit: // finish broke off the read
		return
	default:
	}
	switch {
	case u.r.Context().Err() != nil:
		u.clientErr = fmt.Errorf("%w: %w", errClientGone, err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		u.clientErr = errSlowClient
	default:
		u.clientErr = &failure{status: http.StatusBadRequest, text: textBadRequest, cause: fmt.Errorf("read request body: %w", err)}
	}
	u.conn.Abort()
}

// frame returns the n bytes at chunkRoom in buf as they are sent: as a chunk if the length is unknown.
func (u *upload) frame(buf []byte, n int, ended bool) []byte {
	if u.r.ContentLength > 0 {
		return buf[chunkRoom : chunkRoom+n]
	}
	var out []byte
	if n > 0 {
		size := strconv.AppendInt(make([]byte, 0, chunkRoom), int64(n), 16)
		at := chunkRoom - len(size) - len("\r\n")
		copy(buf[at:], size)
		copy(buf[at+len(size):], "\r\n")
		copy(buf[chunkRoom+n:], "\r\n")
		out = buf[at : chunkRoom+n+len("\r\n")]
	}
	if !ended {
		return out
	}
	out = append(out[:len(out):len(out)], "0\r\n"...)
	for key, values := range u.r.Trailer {
		if passes(key) {
			for _, v := range values {
				out = appendField(out, key, v)
			}
		}
	}
	return append(out, "\r\n"...)
}
