//go:build linux

package lane

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/tenement-fleet/tenement/internal/wire"
)

// ordinary requests stay in a lane.
var ordinary = []string{
	get("/"),
	"HEAD /a/b.css?v=1&w=%20 HTTP/1.1\r\nhost: [::1]:80\r\ncookie: a=b\r\nCookie: \tc=d \r\n\r\n",
	"GET /caf%C3%A9/(x)? HTTP/1.1\r\nHost: a\r\nX_Y: \xe9\r\nEmpty:\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: a\r\nUser-Agent: Mozilla/5.0\r\nConnection: keep-alive\r\nPragma: no-cache\r\nTE: trailers\r\nUpgrade-Insecure-Requests: 1\r\n\r\n",
	"POST /form HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\na=b",
	"PUT //x/../y HTTP/1.1\r\nHost: a\r\nContent-Length: 003\r\nConnection: TE\r\n\r\nabc",
	"DELETE /x HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
}

// unusual ones go to net/http.
var unusual = []string{
	"GET / HTTP/1.0\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", "GET / HTTP/1.1\r\nHost: a b\r\n\r\n",
	"GET http://b/ HTTP/1.1\r\nHost: a\r\n\r\n", "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n", "PROPFIND / HTTP/1.1\r\nHost: a\r\n\r\n", "GET /%zz HTTP/1.1\r\nHost: a\r\n\r\n",
	"GET / HTTP/1.1\nHost: a\n\n", "GET / HTTP/1.1\r\nHost: a\r\nX: b\r\n c\r\n\r\n", "GET / HTTP/1.1\r\nHost: a\r\nX : b\r\n\r\n", "\r\n" + get("/"),
	"GET / HTTP/1.1\r\nHost: a\r\nX: b\nContent-Length: 3\r\n\r\nabc", "GET / HTTP/1.1\r\nHost: a\r\nX: b\r\r\n\r\n",
	"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: +3\r\n\r\nabc", "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc",
	"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
	"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\na", "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: a\r\nConnection: x, close\r\n\r\n", get("/" + strings.Repeat("x", maxHead)),
	"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9000\r\n\r\n" + strings.Repeat("x", 9000),
}

// FuzzRequest demands that net/http reads every request that a lane takes alike, and to the same byte.
// The objects have served another request before.
func FuzzRequest(f *testing.F) {
	for _, text := range append(ordinary, unusual...) {
		f.Add([]byte(text + "GET"))
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		x := &exchange{req: &http.Request{Header: http.Header{}}}
		x.parse([]byte("POST /%41?q HTTP/1.1\r\nHost: old\r\nOld: 1\r\nConnection: close\r\nContent-Length: 9\r\n\r\n"))
		head, ours := x.parse(p), x.req
		size := head + int(ours.ContentLength)
		if head == 0 || size > len(p) {
			return
		}
		x.body.reset(p[head:size])
		source := bytes.NewReader(p)
		in := bufio.NewReader(source)
		theirs, err := http.ReadRequest(in)
		if err != nil || !httpguts.ValidHostHeader(theirs.Host) {
			t.Fatalf("a lane takes %q, and net/http does not: %v", p, err)
		}
		if got, want := describe(ours), describe(theirs); got != want || !reflect.DeepEqual(ours.URL, theirs.URL) {
			t.Fatalf("%q:\nlane     %s\nnet/http %s", p, got, want)
		}
		if read := len(p) - source.Len() - in.Buffered(); read != size {
			t.Fatalf("%q: a lane reads %d bytes, net/http %d", p, size, read)
		}
	})
}

// describe returns all that a handler can learn of a request.
func describe(r *http.Request) string {
	body, err := io.ReadAll(r.Body)
	return fmt.Sprintf("%q %q %#v %q %q %v %d %q %q %v %v %q",
		r.Method, r.RequestURI, *r.URL, r.Host, r.Header, r.Close, r.ContentLength, r.TransferEncoding, body, err != nil, r.Body == http.NoBody, r.Trailer)
}

var (
	statuses = []int{200, 200, 201, 204, 304, 404, 500, 599, 100, 101, 103}
	sizes    = []int{0, 1, 5, 100, chunkSize - 1, chunkSize, chunkSize + 1, 5000, maxOut - 200, maxOut, 40000}
	fields   = [][2]string{
		{"Content-Length", "0"},
		{"Content-Length", "5"},
		{"Content-Length", "5000"},
		{"Content-Length", "x"},
		{"Content-Length", "-1"},
		{"Content-Length", ""},
		{"Content-Type", "text/css"},
		{"Content-Encoding", "gzip"},
		{"Date", "then"},
		{"Set-Cookie", "b=1"},
		{"Set-Cookie", "a=2"},
		{"Transfer-Encoding", "chunked"},
		{"Transfer-Encoding", "identity"},
		{"Transfer-Encoding", "gzip"},
		{"Connection", "close"},
		{"Connection", "Close, x"},
		{"Connection", "Upgrade"},
		{"Connection", "keep-alive"},
		{"Upgrade", "websocket"},
		{"Trailer", "X-Sum, host"},
		{"Trailer", "x-late"},
		{"X-Sum", "7"},
		{"X-Late", ""},
		{http.TrailerPrefix + "X-Sum", "8"},
		{http.TrailerPrefix + "X-New", "9"},
		{"X-Odd", " a\r\nB: c\n"},
		{"bad name", "x"},
		{"lower", "x"},
	}
	page = "<html>" + strings.Repeat("0123456789", 4000)
)

// act does with a writer what a script says: two bytes a step. What the writer returns goes into the answer.
func act(w http.ResponseWriter, script []byte) {
	for ; len(script) > 1; script = script[2:] {
		pick := int(script[1])
		f, size := fields[pick%len(fields)], sizes[pick%len(sizes)]
		switch script[0] % 16 {
		case 0, 1, 2, 3, 4:
			w.Header()[f[0]] = append(w.Header()[f[0]], f[1])
		case 5:
			w.Header()[f[0]] = nil
		case 6:
			delete(w.Header(), f[0])
		case 7, 8:
			w.WriteHeader(statuses[pick%len(statuses)])
		case 9, 10, 11:
			n, err := w.Write([]byte(page[:size]))
			w.Header().Add(http.TrailerPrefix+"Wrote", fmt.Sprint(n, err))
		case 12:
			_, _ = io.WriteString(w, page[:size])
		case 13, 14:
			w.(http.Flusher).Flush()
		case 15:
			if pick%4 == 0 {
				panic(http.ErrAbortHandler)
			}
		}
	}
}

var dates = regexp.MustCompile(`Date: [^\r]* GMT`)

// comparison returns a function that sends the same bytes to a lane and to net/http, and compares all that
// comes back. The bytes are sent in two parts.
func comparison(t testing.TB) func(t testing.TB, requests, script []byte, cut uint16) {
	var present atomic.Pointer[[]byte]
	p := newPort(t, func(w http.ResponseWriter, r *http.Request) {
		saw := crc32.ChecksumIEEE([]byte(describe(r)))
		w.Header().Set("X-Saw", strconv.Itoa(int(saw)))
		if lw, ok := w.(*Writer); ok && saw%4 > 0 {
			lw.Recycle()
		}
		act(w, *present.Load())
	})
	return func(t testing.TB, requests, script []byte, cut uint16) {
		present.Store(new(bytes.Clone(script[:min(len(script), 40)])))
		requests = requests[:min(len(requests), 32<<10)] // the socket takes it whole
		var answers [2][]byte
		for i := range answers {
			near, far := unixPair(t)
			if i == 1 {
				p.give(far)
			} else if !p.Take(context.Background(), wire.New(far)) {
				t.Fatal("no lane takes the connection")
			}
			_ = near.SetDeadline(time.Now().Add(time.Minute))
			at := min(int(cut), len(requests))
			_, _ = near.Write(requests[:at]) // the server may have closed by now
			_, _ = near.Write(requests[at:])
			_ = near.CloseWrite()
			all, _ := io.ReadAll(near) // unread requests end it with a reset
			answers[i], _ = dates.ReplaceAll(all, nil), near.Close()
		}
		if !bytes.Equal(answers[0], answers[1]) {
			short := regexp.MustCompile(`(0123456789){3,}`)
			t.Fatalf("%.300q, script %v:\nlane     %q\nnet/http %q", requests, script, short.ReplaceAll(answers[0], []byte("…")), short.ReplaceAll(answers[1], []byte("…")))
		}
	}
}

// FuzzAnswer demands that a connection gets the same bytes with a lane as without, whatever the client
// sends and the handler does.
func FuzzAnswer(f *testing.F) {
	compare := comparison(f)
	for i, text := range append(ordinary, unusual...) {
		f.Add([]byte(ordinary[4]+"\r\n"+text+get("/next")), []byte{0, byte(i), 9, byte(i), 13, 0}, uint16(48+i))
	}
	for _, rest := range []string{"G", "\r\nG", "\r\nGE", "\r\n\r\n\r\n"} {
		f.Add([]byte(ordinary[4]+rest), []byte{}, uint16(0))
	}
	f.Fuzz(func(t *testing.T, requests, script []byte, cut uint16) { compare(t, requests, script, cut) })
}

// TestAnswers is FuzzAnswer with drawn scripts.
func TestAnswers(t *testing.T) {
	compare, random := comparison(t), rand.New(rand.NewPCG(1, 18))
	for range 1500 {
		script := make([]byte, 2*random.IntN(9))
		for i := range script {
			script[i] = byte(random.Uint32())
		}
		compare(t, []byte(ordinary[random.IntN(len(ordinary))]+get("/next")), script, uint16(random.IntN(1000)))
	}
}

func TestWhatALaneTakes(t *testing.T) {
	p := newPort(t, func(w http.ResponseWriter, _ *http.Request) {
		if _, ok := w.(*Writer); ok {
			w.Header().Set("Lane", "yes")
		}
	})
	for i, text := range append(ordinary, unusual...) {
		c := p.dial(t)
		c.say(text)
		res, err := http.ReadResponse(c.in, &http.Request{Method: http.MethodHead})
		if err != nil || (res.Header.Get("Lane") != "") != (i < len(ordinary)) {
			t.Errorf("%.100q: %v, %v", text, res, err)
		}
	}
}
