package proxy

import (
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// withoutSessions returns the values of Cookie without the dashboard's sessions. A browser sends them to
// every program that shares the dashboard's host. It allocates only if there is one.
func withoutSessions(values []string) []string {
	if !slices.ContainsFunc(values, func(v string) bool { return strings.Contains(v, api.SessionCookie) }) {
		return values
	}
	var kept []string
	for _, v := range values {
		for pair := range strings.SplitSeq(v, ";") {
			if pair = strings.TrimSpace(pair); pair != "" && !strings.HasPrefix(pair, api.SessionCookie) {
				kept = append(kept, pair)
			}
		}
	}
	if kept == nil {
		return nil
	}
	return []string{strings.Join(kept, "; ")}
}
