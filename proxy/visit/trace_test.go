package visit

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const example = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func TestParentOf(t *testing.T) {
	for text, valid := range map[string]bool{
		example: true, example[:53] + "00": true, example[:53] + "09": true, "01" + example[2:] + "-more": true,
		"": false, example[:54]: false, example + "-more": false, "01" + example[2:] + "more": false, "ff" + example[2:]: false,
		strings.ToUpper(example): false, example[:36] + "0000000000000000-01": false, "00-" + strings.Repeat("0", 32) + example[35:]: false,
	} {
		if p := ParentOf(http.Header{HeaderParent: {text}}); p.Valid() != valid || valid && p.String()[2:] != text[2:55] {
			t.Errorf("%q: got %s, want valid %t", text, p, valid)
		}
	}
	if ParentOf(http.Header{HeaderParent: {example, example}}).Valid() {
		t.Error("two fields count as one")
	}
}

// What ten takes for a parent, OpenTelemetry reads alike from the field that ten passes on.
func FuzzStartTrace(f *testing.F) {
	for _, seed := range []string{example, example[:53] + "ff", "01" + example[2:] + "-x", "", strings.Repeat("-", 55)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		h := http.Header{HeaderParent: {text}, HeaderState: {"a=b"}}
		v := Visit{Caller: ParentOf(h)}
		if sampled, ok := Flag(h); v.Caller.Valid() && (!ok || sampled != (v.Caller.Flags&flagSampled != 0)) {
			t.Errorf("Flag: %t, %t", sampled, ok)
		}
		v.StartTrace(h)
		got := trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), propagation.HeaderCarrier(h)))
		continued := got.TraceID() == v.Caller.Trace
		if !got.IsSampled() || got.SpanID() != v.Trace.Next.Span || continued != v.Caller.Valid() || continued != (got.TraceState().Len() == 1) {
			t.Errorf("passed on %v", h)
		}
	})
}
