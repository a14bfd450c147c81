package scrape

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/tenement-fleet/tenement/api"
)

func ownFamilies(t testing.TB) []*dto.MetricFamily {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector())
	own, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return own
}

// checkValid holds a page against Prometheus' own parser, and against what that lets through.
func checkValid(t testing.TB, text string) {
	t.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	if _, err := parser.TextToMetricFamilies(strings.NewReader(text)); err != nil || !utf8.ValidString(text) {
		t.Fatalf("invalid page: %v\n%s", err, text)
	}
	seen := map[string]bool{}
	for line := range strings.Lines(text) {
		if line[0] == '#' {
			continue
		}
		series := line[:strings.LastIndexByte(line, ' ')]
		if seen[series] {
			t.Fatalf("%s is there twice in\n%s", series, text)
		}
		seen[series] = true
	}
}

// joined returns the server's page for the pages of the instances a, b and so on.
func joined(t testing.TB, own []*dto.MetricFamily, pages ...string) (string, error) {
	t.Helper()
	var all []*block
	for i, text := range pages {
		blocks, _, err := parsePage(text, api.Ref{Service: "s", ID: string(rune('a' + i))}, namesOf(own), share{100, 10_000})
		if err != nil {
			return "", err
		}
		all = append(all, blocks...)
	}
	var out bytes.Buffer
	if err := writePage(&out, own, all); err != nil {
		t.Fatal(err)
	}
	checkValid(t, out.String())
	return out.String(), nil
}

const aHistogram = "# TYPE h histogram\nh_bucket{le=\"+Inf\"} 2\nh_sum 3\nh_count 2\n"

// In want, A and B stand for the labels of the two instances.
var merges = []struct{ name, a, b, want string }{
	{
		"by name", "# HELP n Jobs.\n# TYPE n counter\nn 1\n", "# HELP n Other.\n# TYPE n counter\nn 2\n",
		"# HELP n Jobs.\n# TYPE n counter\nn{A} 1\nn{B} 2\n",
	},
	{"two types", "# TYPE n counter\nn 1\n", "# TYPE n gauge\nn 2\n", "# TYPE n untyped\nn{A} 1\nn{B} 2\n"},
	{
		"histogram", aHistogram, "",
		"# TYPE h histogram\nh_bucket{instance=\"a\",le=\"+Inf\",service=\"s\"} 2\nh_sum{A} 3\nh_count{A} 2\n",
	},
	{
		"a part of a histogram", aHistogram, "# TYPE h_count gauge\nh_count 9\n",
		"# TYPE h_bucket untyped\nh_bucket{instance=\"a\",le=\"+Inf\",service=\"s\"} 2\n" +
			"# TYPE h_count untyped\nh_count{A} 2\nh_count{B} 9\n# TYPE h_sum untyped\nh_sum{A} 3\n",
	},
	{"a bucket without a bound", "# TYPE h histogram\nh_bucket 1\n", "", "# TYPE h_bucket untyped\nh_bucket{A} 1\n"},
	{
		"forged labels", `n{instance="b",exported_instance="c",job="j",__name__="up"} 1`, "",
		"# TYPE n untyped\n" + `n{exported___name__="up",exported_exported_instance="b",exported_instance="c",exported_job="j",A} 1` + "\n",
	},
	{
		"forged names", "tenement_raft_leader 1\nup 0\n# TYPE tenement summary\ntenement_sum 1\n", "",
		"# TYPE exported_tenement summary\nexported_tenement_sum{A} 1\n# TYPE exported_tenement_raft_leader untyped\n" +
			"exported_tenement_raft_leader{A} 1\n# TYPE exported_up untyped\nexported_up{A} 0\n",
	},
	{
		"duplicates", `n{a="1",b="2"} 1` + "\nm 1\n" + `n{b="2",a="1",c=""} 2`, "",
		"# TYPE m untyped\nm{A} 1\n# TYPE n untyped\n" + `n{a="1",b="2",A} 1` + "\n",
	},
	{"BOM, CRLF, timestamp", "\ufeff# TYPE n gauge\r\n\r\n n { } 1.50 1700000000000\r\n", "", "# TYPE n gauge\nn{A} 1.5\n"},
	{
		"OpenMetrics", "# TYPE n counter\n# UNIT n s\n# HELP n A \\\"b\\\".\nn_total 1 17.5 # {trace=\"x\"} 1\n# TYPE v info\nv_info 1\n# EOF\n", "",
		"# HELP n_total A \"b\".\n# TYPE n_total counter\nn_total{A} 1\n# TYPE v_info gauge\nv_info{A} 1\n",
	},
	{
		"odd text", "# HELP n caf\xe9\\\nn{a=\"caf\xe9\x00\x1b\",b=\"\\\"}\\n\\d\",} NaN", "",
		"# HELP n caf\ufffd\\\\\n# TYPE n untyped\nn{a=\"caf\ufffd\ufffd\ufffd\",b=\"\\\"}\\n\\\\d\",A} NaN\n",
	},
}

func TestMerge(t *testing.T) {
	labels := strings.NewReplacer("A}", `instance="a",service="s"}`, "B}", `instance="b",service="s"}`)
	for _, tc := range merges {
		if got, err := joined(t, nil, tc.a, tc.b); err != nil || got != labels.Replace(tc.want) {
			t.Errorf("%s: got %v\n%s\nwant\n%s", tc.name, err, got, labels.Replace(tc.want))
		}
	}
}

func TestServersOwnKeepTheirTypes(t *testing.T) {
	got, err := joined(t, ownFamilies(t),
		"# TYPE go_goroutines counter\ngo_goroutines 7\n# TYPE go_gc_duration_seconds summary\ngo_gc_duration_seconds_count 4\n",
		"go_gc_duration_seconds_count 5\n# TYPE go_threads histogram\ngo_threads_sum 6\n")
	for _, want := range []string{
		"\n# TYPE go_goroutines gauge\ngo_goroutines ", "\n# TYPE go_gc_duration_seconds summary\n", "\n# TYPE go_threads gauge\n",
		"\ngo_goroutines{instance=\"a\",service=\"s\"} 7\n", "\ngo_gc_duration_seconds_count{instance=\"a\",service=\"s\"} 4\n",
		"\nexported_go_gc_duration_seconds_count{instance=\"b\",service=\"s\"} 5\n", "\nexported_go_threads_sum{",
	} {
		if err != nil || !strings.Contains(got, want) {
			t.Fatalf("got %v\n%s\nwant %q", err, got, want)
		}
	}
}

func manySeries(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "n{i=\"%d\"} 1\n", i)
	}
	return b.String()
}

func TestBadPages(t *testing.T) {
	var labels strings.Builder
	for i := range maxLabels + 1 {
		fmt.Fprintf(&labels, `l%d="sesame",`, i)
	}
	for _, tc := range []struct{ page, reason, want string }{
		{"\n<!doctype html>sesame", reasonFormat, "got HTML"},
		{`{"sesame": 1}`, reasonFormat, "got JSON"},
		{"\xff\xfen\x00", reasonFormat, "got UTF-16"},
		{"n 1\nn{a=\"sesame 2", reasonFormat, "line 2: want labels"},
		{"n 1\n{\"sesame.b\"} 1", reasonFormat, "line 2: a name is in quotes"},
		{"n sesame", reasonFormat, "want a number"},
		{"n 1 sesame", reasonFormat, "nothing but a timestamp"},
		{"sesame-x 1", reasonFormat, "want a name"},
		{`n{a="1",a="2"} 1`, reasonFormat, "twice"},
		{"n{" + labels.String() + "} 1", reasonFormat, "at most 64 labels"},
		{manySeries(101), reasonSeries, "100 series"},
		{`n{a="` + strings.Repeat("\xff", 4000) + `"} 1`, reasonSize, "10000 bytes"},
	} {
		_, err := joined(t, nil, tc.page)
		if f, ok := errors.AsType[*failure](err); !ok || f.reason != tc.reason || !strings.Contains(f.Error(), tc.want) || strings.Contains(f.Error(), "sesame") {
			t.Errorf("%.40q: got %v, want %s: %s", tc.page, err, tc.reason, tc.want)
		}
	}
	if _, err := joined(t, nil, manySeries(100)); err != nil {
		t.Errorf("a page that fills its share: %v", err)
	}
}

// FuzzPages: whatever two programs serve, the server's page is valid and has nothing forged.
func FuzzPages(f *testing.F) {
	for _, tc := range merges {
		f.Add(tc.a, tc.b)
	}
	f.Add("# TYPE go_gc_duration_seconds summary\ngo_gc_duration_seconds{quantile=\"1\"} 1\n", "# TYPE h summary\nh{quantile=\"0.5\"} 1\nh_bucket 1\n")
	own := ownFamilies(f)[:1]
	f.Fuzz(func(t *testing.T, a, b string) {
		if got, _ := joined(t, own, a, b); strings.Contains(got, "\ntenement_") || strings.Contains(got, "\nup{") {
			t.Errorf("forged:\n%s", got)
		}
	})
}
