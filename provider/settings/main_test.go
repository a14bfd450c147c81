package settings_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/provider/acctest"
)

func TestMain(m *testing.M) { acctest.MainExcept(m, goleak.IgnoreAnyFunction(acmetest.Leak)) }
