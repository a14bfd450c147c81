package names

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/time/rate"
)

const (
	// The pace at which one network's questions are read, in a second. The rest waits in the socket.
	questionRate  = 2000
	questionBurst = 4000
	// maxStreams bounds one network's DNS connections.
	maxStreams = 32
	// rest is the pause after a socket's error that may pass, such as a shortage of descriptors.
	rest = 50 * time.Millisecond
)

// answerer answers a question at once, or returns a function that does so after asking others.
type answerer func(req *dns.Msg) (now *dns.Msg, later func(ctx context.Context, network string) *dns.Msg)

// server answers DNS on one pair of sockets. The library's server is not used: it starts a goroutine for
// every packet, and can't stop reading without closing its sockets.
type server struct {
	answer    answerer
	recursive bool
	pace      *rate.Limiter
	waiting   chan struct{} // capacity maxForwardsEach: one for each question that waits for others, until it is answered
	streams   chan struct{} // capacity maxStreams
	work      *sync.WaitGroup
}

func newServer(answer answerer, recursive bool, work *sync.WaitGroup) *server {
	return &server{
		answer: answer, recursive: recursive, work: work, pace: rate.NewLimiter(questionRate, questionBurst),
		waiting: make(chan struct{}, maxForwardsEach), streams: make(chan struct{}, maxStreams),
	}
}

// take takes a place in a bounded set, if one is free.
func take(places chan struct{}) bool {
	select {
	case places <- struct{}{}:
		return true
	default:
		return false
	}
}

// goesOn reports whether a socket is still to be read after an error. Only a pause sets deadlines.
func goesOn(err error) bool {
	if t, ok := errors.AsType[net.Error](err); errors.Is(err, net.ErrClosed) || ok && t.Timeout() {
		return false
	}
	time.Sleep(rest)
	return true
}

// handle answers one message. It may call send from another goroutine, and after it has returned.
func (s *server) handle(ctx context.Context, network string, packet []byte, work *sync.WaitGroup, send func([]byte)) {
	time.Sleep(s.pace.Reserve().Delay())
	req, refusal := readQuestion(packet)
	finish := func(m *dns.Msg) {
		m.RecursionAvailable = s.recursive
		if out := pack(req, m, network); out != nil {
			send(out)
		}
	}
	if req == nil {
		if refusal != nil {
			finish(refusal)
		}
		return
	}
	switch now, later := s.answer(req); {
	case now != nil:
		finish(now)
	case take(s.waiting):
		work.Go(func() {
			defer func() { <-s.waiting }() // after the write, which waits for a client that does not read
			finish(later(ctx, network))
		})
	default:
		finish(reply(req, dns.RcodeServerFailure))
	}
}

// servePackets answers until conn is closed or paused.
func (s *server) servePackets(ctx context.Context, conn *net.UDPConn) {
	packet := make([]byte, maxUDP)
	for {
		n, from, err := dns.ReadFromSessionUDP(conn, packet)
		if err == nil {
			s.handle(ctx, "udp", packet[:n], s.work, func(out []byte) {
				_, _ = dns.WriteToSessionUDP(conn, out, from) // the client asks again
			})
		} else if !goesOn(err) {
			return
		}
	}
}

// serveStreams accepts until ln is closed or paused. Open connections end with ctx.
func (s *server) serveStreams(ctx context.Context, ln net.Listener) {
	for {
		conn, err := ln.Accept()
		switch {
		case err != nil && !goesOn(err):
			return
		case err != nil:
		case take(s.streams):
			s.work.Go(func() {
				defer func() { <-s.streams }()
				s.serveStream(ctx, conn)
			})
		default:
			_ = conn.Close() // one too many
		}
	}
}

func (s *server) serveStream(ctx context.Context, conn net.Conn) {
	var answers sync.WaitGroup
	defer conn.Close() //nolint:errcheck // all is answered
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer answers.Wait()
	framed, packet := &dns.Conn{Conn: conn}, make([]byte, maxUDP)
	var writing sync.Mutex // so that no answer renews the deadline of another
	send := func(out []byte) {
		writing.Lock()
		defer writing.Unlock()
		_ = conn.SetWriteDeadline(time.Now().Add(tcpIdle)) // the write tells
		if _, err := framed.Write(out); err != nil {
			_ = conn.Close() // half an answer may be out
		}
	}
	for {
		_ = conn.SetReadDeadline(time.Now().Add(tcpIdle)) // fails only on a closed connection
		n, err := framed.Read(packet)
		if err != nil {
			return
		}
		s.handle(ctx, "tcp", packet[:n], &answers, send)
	}
}
