package accesslog

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

func example() *visit.Visit {
	at := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	return &visit.Visit{
		ID: "r1", Client: netip.MustParseAddr("192.0.2.1"), User: "ann", Method: "GET", Scheme: "https", Host: "A.notes.test", Proto: "HTTP/2.0",
		Path: "/x", Query: "a=1&b", UserAgent: `say "hi"`, Instance: api.Ref{Service: "notes", ID: "a"}, Status: 200, Bytes: 12,
		Began: at, Held: at, Released: at.Add(time.Millisecond), FirstByte: at.Add(1500 * time.Microsecond), Ended: at.Add(time.Second),
		Caller: visit.Parent{Trace: [16]byte{15: 1}, Span: [8]byte{1}},
	}
}

func TestFormats(t *testing.T) {
	const common = `192.0.2.1 - ann [04/Mar/2026:05:06:07 +0000] "GET /x?a=1&b HTTP/2.0" 200 12`
	const combined = common + ` "-" "say \x22hi\x22"`
	for format, want := range map[string]string{
		"common": common, "combined": combined, "vhost_combined": "a.notes.test:443 " + combined,
		"json": `{"time":"2026-03-04T05:06:07.000Z","client":"192.0.2.1","user":"ann","scheme":"https","host":"a.notes.test","method":"GET",` +
			`"uri":"/x?a=1&b","proto":"HTTP/2.0","status":200,"bytes":12,"user_agent":"say \\x22hi\\x22","service":"notes","instance":"notes:a",` +
			`"duration_ms":1000,"first_byte_ms":1.5,"wake_ms":1,"request_id":"r1","trace_id":"00000000000000000000000000000001"}`,
	} {
		if got := string(formats[format](make([]byte, 0, 999), example())); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", format, got, want)
		}
	}
}

// No text moves a field, begins a line or reaches a terminal.
func FuzzLine(f *testing.F) {
	for _, seed := range []string{"", "\n1.2.3.4 - -", `" 200 1 "`, `\`, "\x1b[2J\u009b\xff", "[::1]:80", "a] [b", strings.Repeat("\x00", 9000)} {
		f.Add(seed)
	}
	shape := regexp.MustCompile(`^[^ :"]+:\d+ 192\.0\.2\.1 - [^ "\[\]]+ \[[^\]]+\] "[^ "]+ [^ "]+ [^ "]+" 200 12 "[^"]+" "[^"]+"$`)
	printable := regexp.MustCompile(`^[ -~]+$`)
	f.Fuzz(func(t *testing.T, s string) {
		v := example()
		v.ID, v.User, v.Method, v.Host, v.Proto, v.Path, v.Query, v.Referer, v.UserAgent = s, s, s, s, s, s, s, s, s
		if line := appendVhostCombined(nil, v); !shape.Match(line) || !printable.Match(line) || len(line) >= pipeBatch {
			t.Errorf("%q", line)
		}
		if line := appendJSON(nil, v); !json.Valid(line) || !printable.Match(line) {
			t.Errorf("%q", line)
		}
	})
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func put(t *testing.T, o *file, text string) {
	t.Helper()
	if _, err := o.write([]byte(text)); err != nil {
		t.Error(err)
	}
}

// Two writers cross the size together. A second rename would lose the first lines.
func TestTwoWritersRotateOnce(t *testing.T) {
	for range 50 {
		path := filepath.Join(t.TempDir(), "log")
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				o := &file{path: path, maxSize: 600}
				defer o.close()
				for i := range 100 {
					put(t, o, fmt.Sprintf("%03d\n", i))
				}
			})
		}
		wg.Wait()
		if older, newer := read(t, path+".1"), read(t, path); len(older)+len(newer) != 800 {
			t.Fatalf("%d and %d bytes, want 800 in all", len(older), len(newer))
		}
	}
}

func TestRotationBoundsTheSize(t *testing.T) {
	o := &file{path: filepath.Join(t.TempDir(), "new", "log"), maxSize: 4}
	defer o.close()
	for i := range 7 {
		put(t, o, fmt.Sprintln(i))
	}
	if all, _ := filepath.Glob(o.path + "*"); len(all) != 2 || read(t, o.path+".1") != "4\n5\n" || read(t, o.path) != "6\n" {
		t.Errorf("got %v with %q and %q", all, read(t, o.path+".1"), read(t, o.path))
	}
}

func TestFollowsLogrotate(t *testing.T) {
	for name, rotate := range map[string]func(string) error{
		"rename": func(p string) error { return os.Rename(p, p+".old") }, "remove": os.Remove,
		"copytruncate": func(p string) error { return os.Truncate(p, 0) },
	} {
		o := &file{path: filepath.Join(t.TempDir(), "log")}
		put(t, o, "before\n")
		if err := rotate(o.path); err != nil {
			t.Fatal(err)
		}
		put(t, o, "after\n")
		o.close()
		if got := read(t, o.path); got != "after\n" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func open(t *testing.T, path string) (*Log, *strings.Builder) {
	t.Helper()
	var said strings.Builder
	l, err := Open(Config{Path: path, Format: "common", Logger: slog.New(slog.NewTextHandler(&said, nil)), Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	return l, &said
}

func TestFullDisk(t *testing.T) {
	l, said := open(t, "/dev/full")
	for range 500 {
		l.Add(example())
	}
	l.Close()
	<-l.done
	if got := testutil.ToFloat64(l.failed); got != 500 || strings.Count(said.String(), "no space left") != 1 {
		t.Errorf("%v dropped, and logged: %s", got, said)
	}
}

// A pipe that nobody reads stands for a disk that hangs.
func TestStuckDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	l, _ := open(t, path)
	const n = 3 * maxLines
	for range n {
		l.Add(example())
	}
	l.Close()
	all, err := io.ReadAll(reader)
	written, dropped := strings.Count(string(all), "\n"), int(testutil.ToFloat64(l.slow))
	if err != nil || dropped == 0 || written+dropped != n || written != int(testutil.ToFloat64(l.written)) {
		t.Errorf("%d written and %d dropped of %d: %v", written, dropped, n, err)
	}
}

func TestUnwritableFile(t *testing.T) {
	_, err := Open(Config{Path: t.TempDir(), Format: "json", Registerer: prometheus.NewRegistry()})
	if err == nil || !strings.Contains(err.Error(), "settings.access_log") {
		t.Errorf("got %v", err)
	}
}
