package names

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/tenement-fleet/tenement/proxy/front"
)

var _ front.Call = (*callConn)(nil) // or no bound would count it

func askOthers(req *dns.Msg) (*dns.Msg, func(context.Context, string) *dns.Msg) {
	return nil, func(context.Context, string) *dns.Msg { return reply(req, dns.RcodeSuccess) }
}

func TestUnreadAnswersKeepTheirPlaces(t *testing.T) {
	var work sync.WaitGroup
	s, writes, read := newServer(askOthers, true, &work), make(chan struct{}), make(chan struct{})
	defer work.Wait()
	defer close(read)
	for range maxForwardsEach {
		s.handle(t.Context(), "tcp", must(questionOf("A go.dev").Pack()), &work, func([]byte) {
			writes <- struct{}{}
			<-read
		})
		<-writes
	}
	if take(s.waiting) {
		t.Errorf("%d answers wait for their client, and there is room for more", maxForwardsEach)
	}
}

// hasty is a connection whose time for a write is over at once.
type hasty struct{ net.Conn }

func (c hasty) SetWriteDeadline(time.Time) error { return c.Conn.SetWriteDeadline(time.Unix(1, 0)) }

func TestClientThatDoesNotReadIsCutOff(t *testing.T) {
	var work sync.WaitGroup
	defer work.Wait()
	ours, theirs := net.Pipe()
	defer theirs.Close()
	work.Go(func() { newServer(askOthers, true, &work).serveStream(t.Context(), hasty{ours}) })
	client := dns.Conn{Conn: theirs}
	if err := errors.Join(client.SetDeadline(time.Now().Add(tcpIdle/2)), client.WriteMsg(questionOf("A go.dev"))); err != nil {
		t.Fatal(err)
	}
	if _, err := client.ReadMsg(); !errors.Is(err, io.EOF) {
		t.Errorf("after a write that has timed out: %v, want the connection's end", err)
	}
}
