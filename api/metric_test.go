package api_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestMetricPushRules(t *testing.T) {
	many := map[string]string{}
	for i := range 11 {
		many[fmt.Sprint("l", i)] = "x"
	}
	for i, tc := range []struct {
		field  string
		change func(*api.MetricPush)
	}{
		{"", func(*api.MetricPush) {}},
		{"name", func(m *api.MetricPush) { m.Name = "a.b" }},
		{"name", func(m *api.MetricPush) { m.Name = strings.Repeat("a", 129) }},
		{"type", func(m *api.MetricPush) { m.Type = "histogram" }},
		{"value", func(m *api.MetricPush) { m.Value = nil }},
		{"value", func(m *api.MetricPush) { m.Value = new(math.NaN()) }},
		{"value", func(m *api.MetricPush) { m.Type = api.MetricCounter }},
		{"service", func(m *api.MetricPush) { m.ID = "alice" }},
		{"ttl", func(m *api.MetricPush) { m.TTL = api.Seconds(41 * 86400) }},
		{"labels", func(m *api.MetricPush) { m.Labels = many }},
		{"labels", func(m *api.MetricPush) { m.Labels["instance"] = "bob" }},
		{"labels", func(m *api.MetricPush) { m.Labels["a:b"] = "x" }},
		{"labels", func(m *api.MetricPush) { m.Labels["a"] = "\x00" }},
		{"labels", func(m *api.MetricPush) { m.Labels["a"] = strings.Repeat("x", 512) }},
	} {
		m := api.MetricPush{Name: "a:b_1", Value: new(-1.0), Labels: map[string]string{"city": "Zürich"}}
		tc.change(&m)
		got := ""
		for _, f := range api.FieldsOf(m.Validate()) {
			got += f.Field
		}
		if got != tc.field {
			t.Errorf("case %d: got %v, want an error of %q", i, m.Validate(), tc.field)
		}
	}
}
