package debug

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
)

func TestCleanText(t *testing.T) {
	tail := strings.Repeat("aB3", 15)[:43]
	for text, want := range map[string]string{
		"a:b failed: ended with exit code 3: Error: S\nS; gave up after 3 restarts within 5m": "a:b failed: ended with exit code 3: [hidden]; gave up after 3 restarts within 5m",
		"ended with exit code 3; it was started twice":                                        "ended with exit code 3; it was started twice",
		"(it ended with exit code 0 before it accepted connections); Error: S":                "(it ended with exit code 0 before it accepted connections): [hidden]",
		"accepted no connections: startup_timeout allows 0.5 s; Error: S":                     "accepted no connections: startup_timeout allows 0.5 s: [hidden]",
		"within the startup_timeout of 10s: got 500; Error: S":                                "within the startup_timeout of 10s: [hidden]",
		`/bin/hook: exit status 1: "S"`:                                                       "/bin/hook: exit status 1: [hidden]",
		`get /up?key=S: malformed HTTP response "S"`:                                          "get /up?[hidden] malformed HTTP: [hidden]",
		"sftp://ann:S/@S@host/dir is full":                                                    "sftp://[hidden]@host/dir is full",
		`Post "https://hooks.test/S/S?S": refused`:                                            `Post "https://hooks.test/[hidden]": refused`,
		"ten_0123456789ab_" + tail + " tens_" + tail + " tenj_" + tail:                        "ten_[hidden] tens_[hidden] tenj_[hidden]",
		"$2a$10$" + strings.Repeat("S", 53):                                                   "[hidden]",
		"tenement_http_request_duration_seconds_bucket 1":                                     "tenement_http_request_duration_seconds_bucket 1",
	} {
		if got := cleanText(text); got != want {
			t.Errorf("%q\n got %q\nwant %q", text, got, want)
		}
	}
}

func TestCleanJSON(t *testing.T) {
	got := Lines("", "", []string{`{"args":["S"],"build":"A=S make","command":["sh","-c","S"],"env":{"A":"S"},"index":18446744073709551615,"migrate":"up S"}`, `{"env":{"A":"S`}).Text
	want := `{"args":["[hidden]"],"build":"[hidden]","command":["sh","[hidden]","[hidden]"],"env":{"A":"[hidden]"},"index":18446744073709551615,"migrate":"up [hidden]"}` +
		"\n\"[hidden]\"\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

// FuzzClean: the result is JSON, and lacks a variable's value whatever stands beside it.
func FuzzClean(f *testing.F) {
	for _, seed := range []string{`1`, `{"command":[]}`, `{"command":[["a b"]]}`, `"exit code 1: \u0000"`, `[`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, beside string) {
		got := cleanJSON([]byte(`{"env":{"A":"PLANTED"},"x":`+beside+`}`), "")
		if !json.Valid([]byte(got)) || strings.Contains(got, `"A":"PLANTED"`) && !strings.Contains(beside, "PLANTED") {
			t.Errorf("got %s", got)
		}
	})
}

func TestRecentIsBounded(t *testing.T) {
	log := KeepRecent(slog.New(slog.DiscardHandler))
	for i := range 2000 {
		log.With("n", i).Info(strings.Repeat("x", 1000))
	}
	log.Debug("not kept")
	log.Warn(strings.Repeat("x", longestLine))
	lines := Recent(log.With("a", "b"))
	if size := len(strings.Join(lines, "")); size > recentBytes || size < recentBytes/2 {
		t.Fatalf("%d bytes", size)
	}
	if last := strings.Join(lines[len(lines)-2:], ""); !strings.Contains(last, `"n":1999`) || !strings.Contains(last, "too long") {
		t.Errorf("the last lines are %s", last)
	}
}

func TestNamesStayInside(t *testing.T) {
	a := Archive{Servers: []Server{{Name: "../n", Files: []File{{Name: "../../x"}}}}}
	if got := a.files()[0].Name; got != "servers/n/x" {
		t.Errorf("got %s", got)
	}
}
