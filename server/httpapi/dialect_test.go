package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/labstack/echo/v4"
)

func TestOwnClientsIgnoreTheOriginalPrefix(t *testing.T) {
	for agent, want := range map[string]dialect{"ten/1": native, "terraform-provider-ten/1": native, "curl/8": original} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/instances", http.NoBody)
		r.Header.Set("User-Agent", agent)
		ec := echo.New().NewContext(r, httptest.NewRecorder())
		ec.Set(originalPrefix, true)
		if got := dialectOf(ec); got != want {
			t.Errorf("%s: got dialect %v, want %v", agent, got, want)
		}
	}
}
