package front

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestHalfClosed: whoever closes his sending side together with his last request gets every answer,
// whichever of the server's goroutines runs first.
func TestHalfClosed(t *testing.T) {
	s, _ := start(t, listen(t), Config{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Millisecond) // in which the end is noticed
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, r.Proto)
	}), patience: time.Minute}) // the machine may be busy
	to := s.address()
	var wg sync.WaitGroup
	for range 200 {
		for _, proto := range []string{"HTTP/1.1", "HTTP/1.0"} {
			wg.Go(func() {
				nc, err := net.Dial("tcp", to)
				if err != nil {
					t.Error(err)
					return
				}
				defer nc.Close() //nolint:errcheck // all was read
				request := "GET / " + proto + "\r\nHost: x\r\nConnection: keep-alive\r\n\r\n"
				_, _ = io.WriteString(nc, strings.Repeat(request, 3))
				_ = nc.(*net.TCPConn).CloseWrite()
				br := bufio.NewReader(nc)
				for i := range 3 {
					res, err := http.ReadResponse(br, nil)
					if err != nil {
						t.Errorf("%s, answer %d: %v", proto, i, err)
						return
					}
					_, _ = io.Copy(io.Discard, res.Body)
				}
			})
		}
	}
	wg.Wait()
}
