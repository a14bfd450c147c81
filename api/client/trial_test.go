package client

import (
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func TestOnlyAnOlderInstanceProvesABundle(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	i := &api.Instance{Desired: api.DesiredRunning, Observed: &api.Observed{State: api.StateRunning, Healthy: true, Since: now}}
	if before, after := workedAt(i, now.Add(-time.Second)), workedAt(i, now.Add(time.Second)); before || !after {
		t.Errorf("worked before its start: %t, after it: %t", before, after)
	}
}
