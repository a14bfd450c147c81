package names

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The sockets stay open while ten is replaced, so that questions and connections wait in the kernel. The
// released keeper offers them at a unix socket, one message for each network. The next keeper takes them
// from there: the successor's, or this process's own if the successor fails.
const (
	offerFile = "handover"
	offerWait = 10 * time.Second
)

// Sockets are the listeners in one private network.
type Sockets struct {
	DNS       net.PacketConn
	DNSStream net.Listener
	// Calls accepts every connection to [Addresses], with the dialled address as LocalAddr.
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

// offer holds copies of the sockets' descriptors for the next keeper.
type offer struct {
	path  string
	ln    *net.UnixListener
	files map[string][]int
	wg    sync.WaitGroup
}

// atOffer calls f with an address of the offer that is short enough for a unix socket.
func atOffer(dir string, f func(*net.UnixAddr) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close() //nolint:errcheck // only a name
	return f(&net.UnixAddr{Net: "unixpacket", Name: fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), offerFile)})
}

func newOffer(dir string, served map[string]Sockets) (*offer, error) {
	o := &offer{path: filepath.Join(dir, offerFile), files: map[string][]int{}}
	_ = os.Remove(o.path) // of a server that was killed
	err := errors.Join(os.MkdirAll(dir, 0o700), atOffer(dir, func(at *net.UnixAddr) (err error) {
		o.ln, err = net.ListenUnix(at.Net, at)
		return err
	}))
	if err != nil {
		return nil, err
	}
	o.ln.SetUnlinkOnClose(false) // its address names another directory by then
	for key, s := range served {
		if fds, err := duplicate(s); err == nil { // else its network has just ended
			o.files[key] = fds
		}
	}
	o.wg.Go(o.serve)
	return o, nil
}

func duplicate(s Sockets) (fds []int, err error) {
	for _, one := range s.all() {
		var copied int
		var dupErr error
		raw, err := one.SyscallConn()
		if err == nil {
			err = raw.Control(func(fd uintptr) { copied, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
		}
		if err = errors.Join(err, dupErr); err != nil {
			closeAll(fds)
			return nil, err
		}
		fds = append(fds, copied)
	}
	return fds, nil
}

func closeAll(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd) // a copy
	}
}

func (o *offer) serve() {
	for {
		conn, err := o.ln.AcceptUnix()
		if err != nil {
			return
		}
		_ = conn.SetDeadline(time.Now().Add(offerWait))
		for key, fds := range o.files {
			if _, _, err := conn.WriteMsgUnix([]byte(key), unix.UnixRights(fds...), nil); err != nil {
				break // the taker has failed, and says so itself
			}
		}
		_ = conn.Close()
	}
}

func (o *offer) close() {
	_ = o.ln.Close()
	_ = os.Remove(o.path) // the next offer replaces it
	o.wg.Wait()
	for _, fds := range o.files {
		closeAll(fds)
	}
}

// takeOffer adds the sockets that an earlier keeper offers, if one does.
func takeOffer(ctx context.Context, dir string, into map[string]Sockets) error {
	var conn net.Conn
	err := atOffer(dir, func(at *net.UnixAddr) (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, at.Net, at.Name)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return nil
	} else if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // only read from
	_ = conn.SetDeadline(time.Now().Add(offerWait))
	key, oob := make([]byte, 512), make([]byte, unix.CmsgSpace(3*4))
	for {
		n, oobn, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(key, oob)
		if errors.Is(err, io.EOF) || err == nil && n == 0 {
			return nil
		} else if err != nil {
			return err
		}
		s, err := socketsOf(oob[:oobn])
		if err != nil {
			return err
		}
		into[string(key[:n])] = s
	}
}

// socketsOf reads the descriptors of one message of an offer.
func socketsOf(oob []byte) (s Sockets, err error) {
	var fds []int
	messages, err := unix.ParseSocketControlMessage(oob)
	if err == nil && len(messages) == 1 {
		fds, err = unix.ParseUnixRights(&messages[0])
	}
	if err != nil || len(fds) < 2 {
		closeAll(fds)
		return s, errors.Join(err, unix.EBADMSG)
	}
	errs := make([]error, len(fds))
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "inherited")
		switch i {
		case 0:
			s.DNS, errs[i] = net.FilePacketConn(f)
		case 1:
			s.DNSStream, errs[i] = net.FileListener(f)
		default:
			s.Calls, errs[i] = net.FileListener(f)
		}
		_ = f.Close() // package net has a copy
	}
	if err = errors.Join(errs...); err != nil {
		s.close()
	}
	return s, err
}

// Inherited returns the sockets that the keeper before this one had in a network. They are the caller's to
// close.
func (k *Keeper) Inherited(id string) (Sockets, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, ok := k.inherited[id]
	delete(k.inherited, id)
	return s, ok
}

// closeInherited closes the sockets that nobody has claimed, of those whose key has a prefix.
func (k *Keeper) closeInherited(prefix string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.inherited, func(key string, s Sockets) bool {
		if strings.HasPrefix(key, prefix) {
			s.close()
		}
		return strings.HasPrefix(key, prefix)
	})
}

// HandOver stops taking questions and connections. [Keeper.Release] then offers the sockets.
func (k *Keeper) HandOver() {
	k.mu.Lock()
	k.handsOver = true
	k.mu.Unlock()
	k.pause()
}

// Withdraw ends the offer of a released keeper.
func (k *Keeper) Withdraw() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.offer != nil {
		k.offer.close()
		k.offer = nil
	}
}
