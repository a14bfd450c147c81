package proxy

import (
	"net/http"
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestSessionsReachNoProgram(t *testing.T) {
	const ours, others = api.SessionCookie + "a=1", api.SessionCookie + "b=2"
	for _, tc := range []struct{ sent, want []string }{
		{[]string{"a=1;b=2", "c=3"}, []string{"a=1;b=2", "c=3"}},
		{[]string{ours}, nil},
		{[]string{"a=1; " + ours + "; b=2;" + others}, []string{"a=1; b=2"}},
		{[]string{"a=1", ours, "b=" + ours}, []string{"a=1; b=" + ours}},
	} {
		var got []string
		eachForwarded(http.Header{"Cookie": tc.sent}, func(_ string, values []string) { got = values })
		if !slices.Equal(got, tc.want) {
			t.Errorf("%q: got %q, want %q", tc.sent, got, tc.want)
		}
	}
	usual := []string{"a=1; b=2"}
	if n := testing.AllocsPerRun(10, func() { withoutSessions(usual) }); n != 0 {
		t.Errorf("other cookies cost %v allocations", n)
	}
}
