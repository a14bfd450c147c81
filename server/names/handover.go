package names

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// settleWait is how long a hand-over waits for accepted connections to reach their instance, or its wake.
const settleWait = 250 * time.Millisecond

// Shelf keeps sockets open while ten is replaced, so that questions and connections wait in the kernel.
type Shelf interface {
	Shelve(name string, socket syscall.Conn) error
	// Unshelve returns nil if the last node has left no such socket.
	Unshelve(name string) *os.File
}

// Sockets are the listeners in one private network, or those of the DNS port, which has no Calls.
type Sockets struct {
	DNS       net.PacketConn
	DNSStream net.Listener
	// Calls accepts every connection to [network.Names], with the dialled address as LocalAddr.
	Calls net.Listener
}

// socket is what the listeners of package net have in common.
type socket interface {
	syscall.Conn
	io.Closer
	SetDeadline(time.Time) error
}

func (s Sockets) all() (out []socket) {
	for _, one := range []any{s.DNS, s.DNSStream, s.Calls} {
		if one, ok := one.(socket); ok {
			out = append(out, one)
		}
	}
	return out
}

func (s Sockets) close() {
	for _, one := range s.all() {
		_ = one.Close() // a listener has nothing to flush
	}
}

// pause ends the loops that read the sockets. Answers can still be sent.
func (s Sockets) pause() {
	past := time.Unix(1, 0)
	_ = s.DNS.SetReadDeadline(past) // fails only on a closed socket
	for _, ln := range s.all()[1:] {
		_ = ln.SetDeadline(past)
	}
}

func shelfName(id string, i int) string { return fmt.Sprintf("names %s %d", id, i) }

// shelve needs mu.
func (k *Keeper) shelve() error {
	var errs []error
	for id, s := range k.served {
		for i, one := range s.all() {
			if err := k.cfg.Shelf.Shelve(shelfName(id, i), one); !errors.Is(err, net.ErrClosed) { // its network has just ended
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// Inherited returns the sockets that the last node had in a network. They are the caller's to close.
func (k *Keeper) Inherited(id string) (Sockets, bool) { return k.unshelve(id, 3) }

// unshelve returns the first count of the sockets, or none.
func (k *Keeper) unshelve(id string, count int) (s Sockets, ok bool) {
	for i := range count {
		f := k.cfg.Shelf.Unshelve(shelfName(id, i))
		if f == nil {
			continue
		}
		switch i { // a socket that fails is missing below
		case 0:
			s.DNS, _ = net.FilePacketConn(f)
		case 1:
			s.DNSStream, _ = net.FileListener(f)
		default:
			s.Calls, _ = net.FileListener(f)
		}
		_ = f.Close() // package net has a copy
	}
	if len(s.all()) < count {
		s.close()
		return Sockets{}, false
	}
	return s, true
}

// HandOver stops taking connections to names. [Keeper.Release] then shelves the sockets.
func (k *Keeper) HandOver() {
	k.mu.Lock()
	k.handsOver = true
	for _, s := range k.served {
		if ln, ok := s.Calls.(socket); ok {
			_ = ln.SetDeadline(time.Unix(1, 0)) // fails only on a closed listener
		}
	}
	k.mu.Unlock()
	k.accepting.Wait()
	for end := time.Now().Add(settleWait); k.joining.Load() > 0 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}
