package httpapi

import (
	"context"
	"io"

	dto "github.com/prometheus/client_model/go"

	"github.com/tenement-fleet/tenement/api"
)

// fakeMetrics has no series. Package servertest tests the real ones.
type fakeMetrics struct{}

func (fakeMetrics) Page(context.Context) func(io.Writer, []*dto.MetricFamily) error { return nil }
func (fakeMetrics) Sources(context.Context, api.Ref) []api.MetricSource             { return nil }

func (fakeMetrics) Push(m *api.MetricPush, _ string) (api.MetricSource, error) {
	return api.MetricSource{Service: m.Service, ID: m.ID, Pushed: true, Series: 1}, nil
}
