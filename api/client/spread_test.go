package client

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func TestEndOfAPushOutlastsTheUsualTimeout(t *testing.T) {
	t.Parallel()
	u := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	c, _ := newClient(t, Config{Endpoints: []string{u}, Timeout: time.Nanosecond})
	if _, err := c.PutBundle(t.Context(), &api.Bundle{Digest: "d", Size: 1 << 30}); err != nil {
		t.Fatal(err)
	}
}
