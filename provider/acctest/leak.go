package acctest

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// lingers bounds how long a provider's stream of events and its idle connections, which it keeps
// for the next call, outlive the last test.
const lingers = 15 * time.Second

// Main runs a package's tests, and fails if they leave goroutines behind.
func Main(m *testing.M) { MainExcept(m) }

// MainExcept is Main for tests that can't end some goroutines.
func MainExcept(m *testing.M, except ...goleak.Option) {
	code := m.Run()
	if code == 0 {
		code = leaked(except)
	}
	os.Exit(code)
}

func leaked(except []goleak.Option) int {
	ctx, cancel := context.WithTimeout(context.Background(), lingers)
	defer cancel()
	var left error
	if until(ctx, func() bool { left = goleak.Find(except...); return left == nil }) {
		return 0
	}
	fmt.Fprintln(os.Stderr, "goroutines are left behind:", left)
	return 1
}
