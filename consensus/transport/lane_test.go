package transport

import (
	"io"
	"net/http"
	"testing"
)

func TestDisconnectCancelsRequests(t *testing.T) {
	w, s := newWorld(), newSecret(t)
	began, ended := make(chan struct{}), make(chan struct{})
	a := w.start(t, id(0), newKeyring(t, s))
	b := w.start(t, id(1), newKeyring(t, s), func(c *Config) {
		c.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			close(began)
			<-r.Context().Done()
			close(ended)
		})
	})
	nc, err := a.DialHTTP1(t.Context(), id(1))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, _ = io.WriteString(nc, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	<-began
	b.Disconnect(id(0))
	<-ended
}
