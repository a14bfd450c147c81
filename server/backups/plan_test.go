package backups

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

func TestNextBackup(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 5, 0, 0, time.UTC)
	tried := func(ago time.Duration, problem string, plan uint64) record {
		return record{BackupStatus: api.BackupStatus{TriedAt: now.Add(-ago), Problem: problem}, Plan: plan}
	}
	for name, c := range map[string]struct {
		record
		in time.Duration
	}{
		"the first":          {record{}, 0},
		"after a good one":   {tried(5*time.Minute, "", 1), 55 * time.Minute},
		"missed":             {tried(3*time.Hour, "", 1), -125 * time.Minute},
		"after a failure":    {tried(0, "full", 1), retryAfter},
		"a corrected plan":   {tried(0, "full", 0), 0},
		"the clock was fast": {tried(-48*time.Hour, "", 1), 0},
	} {
		if got := c.next(api.BackupPlan{Schedule: "@hourly", Revision: 1}, now).Sub(now); got != c.in {
			t.Errorf("%s: due in %s, want %s", name, got, c.in)
		}
		if got := c.next(api.BackupPlan{Schedule: api.BackupManual}, now); !got.IsZero() {
			t.Errorf("%s: a manual backup is due at %s", name, got)
		}
	}
}

func TestCredentialsStayWithTheirPlace(t *testing.T) {
	have := api.BackupPlan{To: "s3://b", Endpoint: "one", Secrets: api.BackupSecrets{Key: "k", AccessKey: "a", SecretKey: "s"}}
	for endpoint, want := range map[string]api.BackupSecrets{"one": have.Secrets, "two": {Key: "k"}} {
		if got := keptSecrets(api.BackupPlan{To: have.To, Endpoint: endpoint}, have); got != want {
			t.Errorf("%s: got %+v, want %+v", endpoint, got, want)
		}
	}
}

func TestLostLeaderIsUnavailable(t *testing.T) {
	for err, want := range map[error]api.Code{io.ErrUnexpectedEOF: api.CodeUnavailable, errNoPlan: api.CodeNotFound} {
		if got := api.CodeOf(unanswered(t.Context(), err, "restore")); got != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}

func TestSampleGoesRound(t *testing.T) {
	written, after := peering.BackupWritten{}, ""
	for _, id := range "abcdefg" {
		written[api.Ref{Service: "s", ID: string(id)}] = peering.BackupPicture{ID: chunks.ID{1}}
	}
	written[api.Ref{Service: "s", ID: "e"}] = peering.BackupPicture{ID: chunks.ID{1}, Sent: 1}
	for _, want := range []string{"[s:a s:b s:e]", "[s:c s:d s:e]", "[s:f s:g s:e]", "[s:a s:b s:e]"} {
		var refs []api.Ref
		if refs, after = sample(written, after); fmt.Sprint(refs) != want {
			t.Errorf("got %v, want %s", refs, want)
		}
	}
}
