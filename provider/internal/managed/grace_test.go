package managed

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestGraceEnds(t *testing.T) {
	for want, interruptAt := range map[error]time.Duration{context.Canceled: time.Second, context.DeadlineExceeded: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer time.AfterFunc(interruptAt, cancel).Stop()
			late, done := withGrace(ctx)
			defer done()
			<-late.Done()
			if took := time.Since(began); took != min(interruptAt, time.Minute)+answerGrace || !errors.Is(late.Err(), want) {
				t.Errorf("ended after %s with %v, want %v", took, late.Err(), want)
			}
		})
	}
}
