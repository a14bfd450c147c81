package stream

import (
	"errors"
	"io"
	"net"
	"time"
)

// Screen watches a client that was joined to a program because it was silent. If it speaks before the
// program after all, and names an instance, nothing of it may reach this program. The Screen takes the
// connection over then. It must not block.
type Screen func(conn net.Conn, first []byte)

// Who has spoken first.
const (
	decided   = iota // there is no screen, or not any more
	undecided        // nobody
	withdrawn        // the client, with a name
)

var errWithdrawn = errors.New("the client has named an instance")

// screened reports whether bytes that have come must go no further.
func (st *stream) screened(dir int, p []byte) bool {
	switch {
	case st.first.Load() != undecided:
	case dir == toClient || OpeningOf(p) == Plain:
		st.first.CompareAndSwap(undecided, decided)
	case st.first.CompareAndSwap(undecided, withdrawn):
		st.withdraw(p)
	}
	return st.first.Load() == withdrawn
}

// withdraw ends the stream, and gives its client back. A stream from a predecessor has nobody to give it
// to.
func (st *stream) withdraw(first []byte) {
	st.state.Store(ended) // also if it is about to be handed over
	if st.screen != nil {
		if fd, err := duplicate(st.ends[toProgram].socket); err == nil {
			if conn, err := connOf(fd); err == nil {
				st.close(false)
				st.screen(conn, append([]byte(nil), first...))
				return
			}
		}
	}
	st.close(true)
}

// Ask sends a question to an end that is not joined yet, and returns the first piece of the answer.
func (e *End) Ask(question []byte, wait time.Duration) (answer []byte, err error) {
	_ = e.Conn.SetDeadline(time.Now().Add(wait))
	if e.Records != nil {
		question = e.Records.sealAll(question)
	}
	if _, err := e.Conn.Write(question); err != nil {
		return nil, err
	}
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	for eof := false; len(answer) == 0; {
		from := 0
		if e.Records != nil {
			from = len(e.Records.Partial)
		}
		n, err := e.Conn.Read(buf[from:])
		if answer = buf[:from+n]; err == nil && e.Records != nil {
			answer, eof, err = e.Records.open(answer)
		}
		if err != nil {
			return nil, err
		}
		if eof {
			return nil, io.EOF
		}
	}
	return append([]byte(nil), answer...), nil
}
