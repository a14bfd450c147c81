package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Seeing is what the event stream reads besides the state.
type Seeing struct {
	// Usage asks all nodes what they use. An id narrows it to the instances with that id.
	Usage func(ctx context.Context, id string) api.Usage
	// Alerts returns the conditions that hold, as far as this node knows.
	Alerts func(ctx context.Context) []api.Alert
}
