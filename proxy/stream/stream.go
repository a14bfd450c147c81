package stream

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The directions of a stream. Each is also the index of the end that it reads from.
const (
	toProgram = iota
	toClient
)

const (
	// bufferSize holds the start of a record and the rest of it, or more.
	bufferSize = 2 * (recordHead + maxRecord + recordTag)
	// smallBuffer is what a stream holds while it waits for a client whose TLS ends here.
	smallBuffer = 2 << 10
	// lastWords is how long the bytes of an end that takes no more may still flow.
	lastWords = 5 * time.Second
)

// buffers are held only while bytes are on their way.
var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// keepAlive finds a machine that has vanished within a minute.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 3}

// End is one connection of a stream.
type End struct {
	// Conn is a TCP or unix connection, or TLS over one. A stream with TLS can't be handed over.
	Conn net.Conn
	// Early is what has been read from a client already.
	Early []byte
	// Records is set on a connection to another server.
	Records *Records
	// Screen may be set on a client that has sent nothing yet.
	Screen Screen
}

// socketOf returns the connection at the bottom of all layers.
func socketOf(conn net.Conn) net.Conn {
	for {
		over, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = over.NetConn()
	}
}

type end struct {
	conn    net.Conn
	socket  net.Conn        // conn, or what is under its TLS
	raw     syscall.RawConn // of socket; nil if it has none
	records *Records
}

func newEnd(e End) end {
	out := end{conn: e.Conn, socket: socketOf(e.Conn), records: e.Records}
	if sc, ok := out.socket.(syscall.Conn); ok {
		out.raw, _ = sc.SyscallConn() // a closed connection has none, and its reader will find that
	}
	if tcp, ok := out.socket.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive)
		allowStall(out.raw)
	}
	_ = e.Conn.SetDeadline(time.Time{})
	return out
}

// bare reports whether the socket is all there is to the connection.
func (e *end) bare() bool { return e.raw != nil && e.conn == e.socket }

func (e *end) closeWrite() {
	type halver interface{ CloseWrite() error }
	if half, ok := e.conn.(halver); ok && e.conn != e.socket {
		_ = half.CloseWrite() // a broken connection shows to its reader
	}
	if half, ok := e.socket.(halver); ok {
		_ = half.CloseWrite()
	}
}

// stream is two connections and the flows between them.
type stream struct {
	set   *Set
	info  Info
	ends  [2]end
	flows [2]flow
	tally *tally

	screen Screen       // nil after a hand-over
	first  atomic.Int32 // see screened

	// Guarded by Set.mu.
	release func()
	stopped chan struct{} // closed when the flows have stopped

	last   atomic.Int64 // when bytes last came, since the set's base
	asked  atomic.Bool  // they came from the client
	done   atomic.Int32 // directions that are over
	broken atomic.Bool  // an end was reset, or takes no more
	state  atomic.Int32
}

// The states of a stream.
const (
	flowing = iota
	frozen  // for a hand-over
	ended
)

// flow is one direction. Only its goroutine touches it while that runs.
type flow struct {
	pending []byte // to be written
	eof     bool   // nothing follows pending
	shut    bool   // the receiver knows that
	bytes   int64

	bulk  bool // the last read filled its buffer
	small []byte
}

func newStream(set *Set, info Info, client, program End) *stream {
	st := &stream{set: set, info: info, ends: [2]end{newEnd(client), newEnd(program)}}
	st.last.Store(int64(time.Since(set.base)))
	st.asked.Store(len(client.Early) > 0)
	if st.screen = client.Screen; st.screen != nil {
		st.first.Store(undecided)
	}
	if st.flows[toProgram].pending = client.Early; program.Records != nil {
		st.flows[toProgram].pending = program.Records.sealAll(client.Early)
	}
	return st
}

// run returns when both flows have stopped. It reports whether the stream has ended.
func (st *stream) run() bool {
	var other sync.WaitGroup
	other.Go(func() { st.pump(toClient) })
	st.pump(toProgram)
	other.Wait()
	if st.broken.Load() {
		st.end(true)
	}
	return st.state.Load() == ended
}

// end closes both connections, unless the stream is frozen and in order.
func (st *stream) end(reset bool) {
	if !st.state.CompareAndSwap(flowing, ended) && (!st.broken.Load() || !st.state.CompareAndSwap(frozen, ended)) {
		return
	}
	if reset {
		st.broken.Store(true)
	}
	st.close(st.broken.Load())
}

func (st *stream) close(reset bool) {
	for i := range st.ends {
		socket := st.ends[i].socket
		if tcp, ok := socket.(*net.TCPConn); ok && reset {
			_ = tcp.SetLinger(0)
		}
		_ = socket.Close() // nothing of ours is buffered
	}
}

// idle reports whether nothing has come for a while, and the program has spoken last.
func (st *stream) idle() bool {
	return !st.asked.Load() && time.Since(st.set.base)-time.Duration(st.last.Load()) >= idleAfter
}

// note counts bytes that have come.
func (st *stream) note(dir, n int) {
	st.flows[dir].bytes += int64(n)
	st.tally.bytes[dir].Add(uint64(n))
	st.last.Store(int64(time.Since(st.set.base)))
	st.asked.Store(dir == toProgram)
}

// errWrite marks the errors of the end that a flow writes to.
var errWrite = errors.New("write")

// pump moves the bytes of one direction until the stream ends or is frozen.
func (st *stream) pump(dir int) {
	f := &st.flows[dir]
	err := st.write(dir, f.pending)
	for err == nil && !f.eof {
		if f.bulk && st.splices() {
			err = st.splice(dir)
		}
		if err == nil {
			err = st.copy(dir)
		}
	}
	switch {
	case err == nil:
		st.finish(dir)
	case errors.Is(err, os.ErrDeadlineExceeded) && st.state.Load() == frozen, errors.Is(err, errWithdrawn):
	case errors.Is(err, net.ErrClosed):
		st.end(false) // as a rule it has ended already
	case errors.Is(err, errWrite):
		// What that end has sent before is still worth delivering: often it says why it left.
		st.broken.Store(true)
		if st.done.Add(1) == 2 {
			st.end(true)
		} else {
			time.AfterFunc(lastWords, func() { st.end(true) })
		}
	default:
		st.broken.Store(true)
		st.end(true)
	}
}

// finish passes an orderly end on. Then it watches the sender, which may be gone altogether.
func (st *stream) finish(dir int) {
	f, src := &st.flows[dir], &st.ends[dir]
	if st.broken.Load() { // the failed write has consumed the error that the read would have met
		st.end(true)
		return
	}
	if !f.shut {
		f.shut = true
		st.ends[1-dir].closeWrite()
	}
	if st.done.Add(1) == 2 || src.raw != nil && src.raw.Read(hungUp) == nil {
		st.end(false)
	}
}

// write sends p. What is left of it after an error becomes the flow's pending bytes.
func (st *stream) write(dir int, p []byte) error {
	f := &st.flows[dir]
	if f.pending = nil; len(p) == 0 {
		return nil
	}
	n, err := st.ends[1-dir].conn.Write(p)
	if err != nil {
		f.pending = append([]byte(nil), p[n:]...)
		return errors.Join(errWrite, err)
	}
	return nil
}

// copy moves one piece through memory.
func (st *stream) copy(dir int) error {
	f, opens, seals := &st.flows[dir], st.ends[dir].records, st.ends[1-dir].records
	from, room := recordHead, maxRecord
	if opens != nil {
		from, room = len(opens.Partial), bufferSize-len(opens.Partial)
	}
	buf, n, err := st.read(dir, from, room)
	if len(buf) == bufferSize {
		defer buffers.Put((*[bufferSize]byte)(buf))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	out := buf[from : from+n]
	switch {
	case opens == nil:
		f.eof = err != nil
	case err != nil:
		return io.ErrUnexpectedEOF // the other server has said nothing of an end
	default:
		if out, f.eof, err = opens.open(buf[:from+n]); err != nil {
			return err
		}
	}
	if len(out) > 0 {
		if st.screened(dir, out) {
			return errWithdrawn
		}
		st.note(dir, len(out))
	}
	if seals != nil {
		if out = buf[:0]; n > 0 {
			out = seals.seal(buf[:from+n])
		}
		if f.eof {
			out = append(out, seals.seal(make([]byte, recordHead, recordHead+recordTag))...)
		}
	}
	return st.write(dir, out)
}

// read waits for at most room bytes, and returns a buffer that has them at from. A bare socket is waited
// for without a buffer.
func (st *stream) read(dir, from, room int) (buf []byte, n int, err error) {
	f, src := &st.flows[dir], &st.ends[dir]
	switch {
	case src.bare():
		buf, n, err = receive(src.raw, from, room)
	case f.bulk || src.records != nil:
		buf, room = buffers.Get().(*[bufferSize]byte)[:], min(room, 16<<10) // a record of TLS
		n, err = src.conn.Read(buf[from : from+room])
	default:
		if f.small == nil {
			f.small = make([]byte, recordHead+smallBuffer+recordTag)
		}
		buf, room = f.small, smallBuffer
		n, err = src.conn.Read(buf[from : from+room])
	}
	f.bulk = n == room
	return buf, n, err
}

// splices reports whether the bytes pass unchanged from socket to socket.
func (st *stream) splices() bool {
	a, b := &st.ends[0], &st.ends[1]
	return a.bare() && b.bare() && a.records == nil && b.records == nil
}
