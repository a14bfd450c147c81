//go:build linux

package lane

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// echo answers with the path and the body.
func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = io.WriteString(w, r.URL.Path+string(body))
}

func TestLateBody(t *testing.T) {
	p := newPort(t, echo)
	c := p.dial(t)
	c.say("POST /a HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nx")
	eventually(t, "net/http gets a body that does not come", func() bool { return p.passed.Load() == 1 })
	c.say("yz")
	c.want(200, "/axyz")

	// A busy machine may take longer than the lane waits, but not every time.
	eventually(t, "a body follows its head in the lane", func() bool {
		c, passed := p.dial(t), p.passed.Load()
		c.say("POST /b HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\n")
		eventually(t, "the head is read", func() bool { return p.count(busy) == 1 || p.passed.Load() > passed })
		c.say("xyz")
		c.want(200, "/bxyz")
		return p.passed.Load() == passed
	})
}

// TestRequestOutOfTurn: a request that arrives during another one's handler is not forgotten.
func TestRequestOutOfTurn(t *testing.T) {
	began, goOn := make(chan struct{}), make(chan struct{})
	p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/1" {
			close(began)
			<-goOn
		}
		echo(w, r)
	})
	c := p.dial(t)
	c.say(get("/1"))
	<-began
	c.say(get("/2"))
	close(goOn)
	c.want(200, "/1")
	c.want(200, "/2")
}

func TestIdleConnectionsHaveNoGoroutine(t *testing.T) {
	p := newPort(t, echo)
	clients := make([]*client, crowd+100)
	for round := range 2 {
		for i := range clients {
			if round == 0 {
				clients[i] = p.dial(t)
			}
			clients[i].say(get("/" + strconv.Itoa(i)))
			clients[i].want(200, "/"+strconv.Itoa(i))
		}
		eventually(t, "all are parked", func() bool { return p.count(parked) == len(clients) && p.awake.Load() == 0 })
	}
	_ = clients[0].Close()
	eventually(t, "a parked connection's end is noticed", func() bool { return p.left.Load() == 1 })
	p.CloseIdle()
	clients[1].wantEnd()
	eventually(t, "each has left once", func() bool { return int(p.left.Load()) == len(clients) && len(p.all()) == 0 })
}

func TestTimeouts(t *testing.T) {
	for _, limit := range []time.Duration{linger / 10, linger + linger/10} {
		t.Run(limit.String(), func(t *testing.T) {
			t.Parallel()
			idle := newPort(t, echo, func(c *Config) { c.HTTP.IdleTimeout = limit })
			silent := newPort(t, echo, func(c *Config) { c.HTTP.ReadHeaderTimeout = limit })
			began := time.Now()
			a, b := idle.dial(t), silent.dial(t)
			a.say(get("/"))
			a.want(200, "/")
			for _, c := range []*client{a, b} {
				if c.wantEnd(); time.Since(began) < limit {
					t.Errorf("closed after %s", time.Since(began))
				}
			}
		})
	}
}

type aborter chan struct{}

func (a aborter) Abort() { close(a) }

func TestClientGoes(t *testing.T) {
	for name, c := range map[string]struct {
		patience time.Duration
		flush    bool
		leave    func(*client)
	}{
		"reset":                  {time.Hour, false, func(c *client) { _, _ = c.SetLinger(0), c.Close() }},
		"closed":                 {time.Millisecond, false, func(c *client) { _ = c.Close() }},
		"ended within answer":    {time.Millisecond, true, func(c *client) { _ = c.CloseWrite() }},
		"ended without patience": {0, false, func(c *client) { _ = c.CloseWrite() }},
	} {
		t.Run(name, func(t *testing.T) {
			began, ended := make(chan struct{}), make(chan error)
			p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
				if c.flush {
					w.(http.Flusher).Flush()
				}
				aborted := make(aborter)
				w.(*Writer).Watch(aborted)
				close(began)
				if <-aborted; w.(*Writer).Unwatch() {
					t.Error("Unwatch says that the client is there")
				}
				ended <- r.Context().Err()
			}, func(cfg *Config) { cfg.Patience = c.patience })
			client := p.dial(t)
			client.say("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx\r\n") // more than the request
			<-began
			c.leave(client)
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("the request's context: %v", err)
			}
			eventually(t, "the connection is closed", func() bool { return p.left.Load() == 1 })
		})
	}
}

// TestEndAfterAnotherRequest: a client that has sent its next request has not gone.
func TestEndAfterAnotherRequest(t *testing.T) {
	began, goOn := make(chan *Writer), make(chan struct{})
	p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/1" {
			w.(http.Flusher).Flush()
			began <- w.(*Writer)
			<-goOn
		}
		echo(w, r)
	})
	c := p.dial(t)
	c.say(get("/1"))
	w := <-began
	c.say(get("/2"))
	_ = c.CloseWrite()
	eventually(t, "the request has arrived", func() bool { return w.conn.wire.Unread() > 0 })
	w.conn.probe(w.turn, func() bool { return false })
	close(goOn)
	c.want(200, "/1")
	c.want(200, "/2")
}

// TestWhatOutlivesAHandler: a handler's leftovers reach neither the next request nor its answer.
func TestWhatOutlivesAHandler(t *testing.T) {
	var oldWriter http.ResponseWriter
	var old *http.Request
	p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
		if old == nil {
			oldWriter, old = w, r
			return
		}
		_, writing := io.WriteString(oldWriter, "stray")
		_, reading := old.Body.Read(make([]byte, 9))
		if writing == nil || !errors.Is(reading, http.ErrBodyReadAfterClose) || old.Context().Err() == nil || old.Header.Get("Secret") != "1" || r.Context().Err() != nil {
			t.Errorf("write: %v; read: %v; context: %v; fields: %v", writing, reading, old.Context().Err(), old.Header)
		}
		echo(w, r)
	})
	c := p.dial(t)
	c.say("POST /1 HTTP/1.1\r\nHost: a\r\nSecret: 1\r\nContent-Length: 3\r\n\r\nold")
	c.want(200, "")
	c.say("POST /2 HTTP/1.1\r\nHost: a\r\nSecret: 2\r\nContent-Length: 3\r\n\r\nnew")
	c.want(200, "/2new")
}

func TestHijack(t *testing.T) {
	p := newPort(t, func(w http.ResponseWriter, _ *http.Request) {
		nc, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		if _, err := w.Write([]byte("x")); !errors.Is(err, http.ErrHijacked) || buffered.Reader.Buffered() != len("early ") {
			t.Errorf("write: %v; buffered: %d", err, buffered.Reader.Buffered())
		}
		go func() { // outlives the handler
			defer nc.Close()
			_, _ = io.Copy(nc, buffered.Reader)
		}()
	})
	c := p.dial(t)
	c.say(get("/") + "early ")
	eventually(t, "the connection has left", func() bool { return p.left.Load() == 1 && p.awake.Load() == 0 })
	p.Server.Close()
	c.say("late")
	_ = c.CloseWrite()
	if got, err := io.ReadAll(c); string(got) != "early late" || err != nil || p.left.Load() != 1 {
		t.Errorf("got %q, %v; left %d times", got, err, p.left.Load())
	}
}

func TestDrain(t *testing.T) {
	began, goOn := make(chan struct{}), make(chan struct{})
	p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(began)
			<-goOn
		}
		echo(w, r)
	})
	unused, idle, slow := p.dial(t), p.dial(t), p.dial(t)
	idle.say(get("/"))
	idle.want(200, "/")
	slow.say(get("/slow"))
	<-began
	drained := make(chan error, 1)
	go func() { drained <- p.Drain(t.Context(), p.cfg.HTTP.Shutdown) }()
	unused.wantEnd()
	idle.wantEnd()
	if len(drained) > 0 {
		t.Error("the drain has not waited")
	}
	close(goOn)
	if res := slow.want(200, "/slow"); !res.Close {
		t.Error("the answer does not say that the connection ends")
	}
	if err := <-drained; err != nil {
		t.Error(err)
	}
}

func TestDrainWaitsForALateBody(t *testing.T) {
	p := newPort(t, echo)
	var c *client
	eventually(t, "the drain begins while a lane waits for a body", func() bool {
		c = p.dial(t)
		passed := p.passed.Load()
		c.say("POST /a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n")
		eventually(t, "the head is read", func() bool { return p.count(busy) == 1 || p.passed.Load() > passed })
		return p.passed.Load() == passed
	})
	passed := p.passed.Load()
	p.stop()
	if p.passed.Load() > passed || p.count(busy) == 0 {
		t.Skip("skipped: the machine has paused for longer than a lane waits")
	}
	began := time.Now()
	eventually(t, "the usual wait is over", func() bool { return time.Since(began) > 2*lateBody })
	c.say("x")
	if res := c.want(200, "/ax"); !res.Close {
		t.Error("the answer is not a draining lane's")
	}
}

// TestAnswersAreNotLost: no dismissal or change of state swallows the answer to a request that a handler got.
func TestAnswersAreNotLost(t *testing.T) {
	var handled sync.Map
	p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
		handled.Store(r.URL.Path, true)
		w.(*Writer).Recycle()
		echo(w, r)
	})
	for round := range 200 {
		c := p.dial(t)
		var closing sync.WaitGroup
		for n := 0; n < 50; n++ {
			if n == 1 {
				closing.Go(p.CloseIdle)
			}
			path := "/" + strconv.Itoa(round) + "/" + strconv.Itoa(n)
			_, _ = io.WriteString(c, get(path)) // may meet the end
			if _, err := c.in.Peek(1); err != nil {
				if _, ok := handled.Load(path); ok {
					t.Fatalf("%s was handled, and its client got %v", path, err)
				}
				break
			}
			c.want(200, path)
		}
		closing.Wait()
		_ = c.Close()
	}
}

func TestSplice(t *testing.T) {
	text := strings.Repeat("0123456789", 300_000)
	for _, sent := range []int{len(text), len(text) / 2} {
		program, source := tcpPair(t)
		go func() { _, _ = io.WriteString(program, text[:sent]); _ = program.Close() }()
		spliced := make(chan error, 1)
		p := newPort(t, func(w http.ResponseWriter, _ *http.Request) {
			w.(*Writer).AddField("Content-Length", strconv.Itoa(len("first ")+len(text)))
			_, _ = io.WriteString(w, "first ")
			if _, err := w.(*Writer).Splice(source, int64(len(text))+1); !errors.Is(err, errors.ErrUnsupported) {
				t.Errorf("a splice beyond the length: %v", err)
			}
			_, err := w.(*Writer).Splice(source, int64(len(text)))
			spliced <- err
		})
		c := p.dial(t)
		c.say(get("/"))
		res, err := http.ReadResponse(c.in, nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(res.Body)
		short := sent < len(text)
		if string(got) != "first "+text[:sent] || errors.Is(err, io.ErrUnexpectedEOF) != short || errors.Is(<-spliced, io.ErrUnexpectedEOF) != short {
			t.Errorf("of %d bytes %d arrived: %v", sent, len(got), err)
		}
	}
}
