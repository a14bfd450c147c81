package main

import (
	"bufio"
	"strings"
	"testing"
)

// TestReceive checks that no wrong answer counts as a request served.
func TestReceive(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\n"
	for answer, want := range map[string]string{
		ok + "content-length: 3\r\n\r\nabc":                            "",
		"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 3\r\n\r\nabc":     "want status 200",
		ok + "Content-Length: 4\r\n\r\nabcd":                           "is 4, want 3",
		ok + "Content-Length: 3\r\n\r\nab":                             "got 2 of 3 bytes",
		ok + "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n": "want 3",
		ok + "Content-Le": "EOF",
	} {
		c := &caller{r: bufio.NewReader(strings.NewReader(answer))}
		if err := c.receive(3); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", answer, err, want)
		}
	}
}
