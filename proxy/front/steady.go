package front

import (
	"net/http"
	"time"
)

// steady is a response over HTTP/2 whose client must take something within limit while there is something
// to send. The limits of the connection are not enough, because one stream's window may stay closed while
// the others flow. A stream on which nothing is sent may last.
type steady struct {
	http.ResponseWriter
	control *http.ResponseController
	limit   time.Duration
	timer   *time.Timer
}

func newSteady(w http.ResponseWriter, limit time.Duration) *steady {
	return &steady{ResponseWriter: w, control: http.NewResponseController(w), limit: limit}
}

// watch ends the stream after limit unless the returned timer is stopped before.
func (s *steady) watch() *time.Timer {
	if s.timer == nil {
		s.timer = time.AfterFunc(s.limit, func() { _ = s.control.SetWriteDeadline(time.Unix(1, 0)) }) // HTTP/2 has deadlines
	} else {
		s.timer.Reset(s.limit)
	}
	return s.timer
}

// Write implements io.Writer.
func (s *steady) Write(p []byte) (int, error) {
	defer s.watch().Stop()
	return s.ResponseWriter.Write(p)
}

// Flush implements http.Flusher.
func (s *steady) Flush() { _ = s.FlushError() }

// FlushError is Flush for [http.ResponseController].
func (s *steady) FlushError() error {
	defer s.watch().Stop()
	return s.control.Flush()
}

// Unwrap is for [http.ResponseController].
func (s *steady) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// finish bounds how long the rest is sent after the handler has returned.
func (s *steady) finish() { _ = s.control.SetWriteDeadline(time.Now().Add(s.limit)) } // likewise
