package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"syscall"
	"time"
)

// A predecessor sends parcels to its successor: first the sockets of the shelf, then an empty parcel,
// then the streams. A parcel is its length in four bytes, which carry the descriptors, and JSON. The
// successor answers each stream with one byte.
const (
	maxParcel     = 4 << 20
	answerTaken   = '+'
	answerRefused = '-'
)

// parcel is read by other versions of ten: fields may be added, never changed.
type parcel struct {
	Socket string  `json:"socket,omitempty"` // its name on the shelf
	Stream *packed `json:"stream,omitempty"`
}

// packed is a frozen stream.
type packed struct {
	Info  Info          `json:"info"`
	Quiet time.Duration `json:"quiet"`
	Asked bool          `json:"asked,omitempty"`
	// Screened says that nobody has spoken yet, see [Screen].
	Screened bool          `json:"screened,omitempty"`
	Flows    [2]packedFlow `json:"flows"`
}

// packedFlow is a flow, and the records of the end that it reads from.
type packedFlow struct {
	Pending []byte   `json:"pending,omitempty"`
	EOF     bool     `json:"eof,omitempty"`
	Shut    bool     `json:"shut,omitempty"`
	Bytes   int64    `json:"bytes,omitempty"`
	Records *Records `json:"records,omitempty"`
}

// Shelve keeps a copy of a socket for the next node, in this process or in its successor. A listener
// thus refuses no connection in between. A node that is handed over shelves its sockets before it
// closes them.
func (s *Set) Shelve(name string, socket syscall.Conn) error {
	fd, err := duplicate(socket)
	if err != nil {
		return fmt.Errorf("keep socket %s for the successor: %w", name, err)
	}
	s.shelve(name, fd)
	return nil
}

func (s *Set) shelve(name string, fd int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.shelf[name]; ok {
		closeAll([]int{old})
	}
	s.shelf[name] = fd
}

// Unshelve returns the socket that the last node has shelved under a name, or nil. The caller closes
// the file, after net.FileListener or net.FilePacketConn. What a node has not taken when it is open is
// closed.
func (s *Set) Unshelve(name string) *os.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	fd, ok := s.shelf[name]
	if !ok {
		return nil
	}
	delete(s.shelf, name)
	return os.NewFile(uintptr(fd), name)
}

// ClearShelf closes the sockets that nobody has taken.
func (s *Set) ClearShelf() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fd := range s.shelf {
		closeAll([]int{fd})
	}
	clear(s.shelf)
}

// SendShelf sends copies of the shelved sockets to a successor. Nothing may change the shelf meanwhile.
func (s *Set) SendShelf(to *net.UnixConn) error {
	s.mu.Lock()
	shelf := maps.Clone(s.shelf)
	s.mu.Unlock()
	for name, fd := range shelf {
		if err := sendParcel(to, parcel{Socket: name}, fd); err != nil {
			return err
		}
	}
	return sendParcel(to, parcel{})
}

// ReceiveShelf shelves what [Set.SendShelf] sends.
func (s *Set) ReceiveShelf(from *net.UnixConn) error {
	for {
		p, fds, err := receiveParcel(from)
		if err != nil || p.Socket == "" {
			return err
		}
		if len(fds) != 1 {
			closeAll(fds)
			return fmt.Errorf("receive socket %s: it came with %d descriptors: the limit on open files may be too low", p.Socket, len(fds))
		}
		s.shelve(p.Socket, fds[0])
	}
}

// Send hands the streams to a successor, one at a time, and those that begin meanwhile. It returns when
// only streams are left that have to stay: those with TLS, and those that the successor refuses. After
// an error all that were not handed over go on here.
func (s *Set) Send(ctx context.Context, to *net.UnixConn) error {
	defer context.AfterFunc(ctx, func() { _ = to.Close() })()
	tried := make(map[*stream]bool)
	for {
		places, changed := s.nextChange()
		all, fresh := s.find(func(*stream) bool { return true }), false
		for _, st := range all {
			if tried[st] {
				continue
			}
			tried[st], fresh = true, true
			if err := s.send(to, st); err != nil {
				return fmt.Errorf("hand over a TCP connection: %w", err)
			}
		}
		if fresh {
			continue
		}
		if places <= len(all) {
			return nil
		}
		select { // some connections still look for their instances
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// send freezes a stream and hands it over, or lets it go on.
func (s *Set) send(to *net.UnixConn, st *stream) error {
	if !st.ends[0].bare() || !st.ends[1].bare() || !st.freeze() {
		return nil
	}
	var answer [1]byte
	err := sendParcel(to, parcel{Stream: st.pack()}, descriptor(st.ends[0].socket), descriptor(st.ends[1].socket))
	if err == nil {
		_, err = io.ReadFull(to, answer[:])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if answer[0] == answerTaken {
		st.state.Store(ended)
		st.close(false) // the successor's descriptors keep the connections open
		s.forget(st)
		return nil
	}
	st.setDeadline(time.Time{})
	st.done.Store(0)
	st.state.Store(flowing)
	s.start(st)
	return err
}

// freeze stops the flows between two system calls. It returns false if the stream has ended.
func (st *stream) freeze() bool {
	if !st.state.CompareAndSwap(flowing, frozen) {
		return false
	}
	st.setDeadline(time.Unix(1, 0))
	st.set.mu.Lock()
	stopped := st.stopped
	st.set.mu.Unlock()
	<-stopped
	return st.state.Load() == frozen
}

func (st *stream) setDeadline(t time.Time) {
	for i := range st.ends {
		_ = st.ends[i].socket.SetDeadline(t) // fails only on a closed connection
	}
}

func (st *stream) pack() *packed {
	p := &packed{Info: st.info, Quiet: time.Since(st.set.base) - time.Duration(st.last.Load()), Asked: st.asked.Load()}
	p.Screened = st.first.Load() == undecided
	for dir, f := range st.flows {
		p.Flows[dir] = packedFlow{Pending: f.pending, EOF: f.eof, Shut: f.shut, Bytes: f.bytes, Records: st.ends[dir].records}
	}
	return p
}

// Receive goes on with the streams that [Set.Send] sends, until the predecessor hangs up. They count
// towards the bounds, and may exceed them.
func (s *Set) Receive(from *net.UnixConn) error {
	for {
		p, fds, err := receiveParcel(from)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := s.receive(from, s.unpack(p.Stream, fds)); err != nil {
			return fmt.Errorf("take over a TCP connection: %w", err)
		}
	}
}

// receive answers for a stream, nil if it could not be unpacked. The stream counts at its gate before
// the answer, and flows after it.
func (s *Set) receive(from *net.UnixConn, st *stream) error {
	if st == nil {
		_, err := from.Write([]byte{answerRefused})
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count(st.info.Client, 1)
	s.add(st)
	if _, err := from.Write([]byte{answerTaken}); err != nil { // one byte never waits
		st.close(false)
		s.forget(st)
		return err
	}
	s.start(st)
	return nil
}

// unpack makes a stream of the descriptors, or closes them and returns nil.
func (s *Set) unpack(p *packed, fds []int) *stream {
	if p == nil || len(fds) != 2 {
		closeAll(fds)
		return nil
	}
	client, errClient := connOf(fds[0])
	program, errProgram := connOf(fds[1])
	if errClient != nil || errProgram != nil {
		for _, conn := range []net.Conn{client, program} {
			if conn != nil {
				_ = conn.Close() // the predecessor still has it
			}
		}
		return nil
	}
	st := newStream(s, p.Info, End{Conn: client, Records: p.Flows[0].Records}, End{Conn: program, Records: p.Flows[1].Records})
	st.last.Add(-int64(p.Quiet))
	st.asked.Store(p.Asked)
	if p.Screened {
		st.first.Store(undecided)
	}
	for dir, f := range p.Flows {
		st.flows[dir] = flow{pending: f.Pending, eof: f.EOF, shut: f.Shut, bytes: f.Bytes}
	}
	return st
}

func sendParcel(to *net.UnixConn, p parcel, fds ...int) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	var rights []byte
	if len(fds) > 0 {
		rights = syscall.UnixRights(fds...)
	}
	if _, _, err := to.WriteMsgUnix(binary.BigEndian.AppendUint32(nil, uint32(len(body))), rights, nil); err != nil {
		return err
	}
	_, err = to.Write(body)
	return err
}

// receiveParcel returns fewer descriptors than were sent if this process may open no more.
func receiveParcel(from *net.UnixConn) (p parcel, fds []int, err error) {
	var head [4]byte
	n, fds, err := ReadRights(from, head[:])
	if err != nil {
		return p, nil, err
	}
	if size := binary.BigEndian.Uint32(head[:]); n < len(head) || size > maxParcel {
		err = syscall.EBADMSG
	} else {
		body := make([]byte, size)
		if _, err = io.ReadFull(from, body); err == nil {
			err = json.Unmarshal(body, &p)
		}
	}
	if err != nil {
		closeAll(fds)
		return p, nil, fmt.Errorf("read from the predecessor: %w", err)
	}
	return p, fds, nil
}

// ReadRights reads from a connection, and returns the descriptors that came with the bytes: at most two.
func ReadRights(from *net.UnixConn, p []byte) (n int, fds []int, err error) {
	oob := make([]byte, syscall.CmsgSpace(2*4))
	n, size, _, _, err := from.ReadMsgUnix(p, oob)
	if err != nil {
		return 0, nil, err
	}
	if messages, _ := syscall.ParseSocketControlMessage(oob[:size]); len(messages) == 1 { // the kernel's are well formed
		fds, _ = syscall.ParseUnixRights(&messages[0])
	}
	return n, fds, nil
}
