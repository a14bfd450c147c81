//go:build linux

package drivertest

import (
	"errors"
	"testing"

	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

func (s suite) freeze(t *testing.T) {
	d := s.Open(t)
	freezer, ok := d.(driver.Freezer)
	if !ok {
		t.Skip("the driver freezes nothing")
	}
	p := s.start(t, d, "family 6")
	s.ready(t, p)
	thaw, err := freezer.Freeze(t.Context(), p.Handle())
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatalf("Freeze: %v", err)
	}
	if stat, err := proc.ReadStat(p.Handle().PID); err != nil || stat.State != 'T' {
		t.Errorf("state = %c, %v, want T", stat.State, err)
	}
	wantNil(t, "thaw", thaw())
	wantNil(t, "Terminate", p.Terminate())
	wantExit(t, p, code(6))
}
