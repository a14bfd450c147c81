package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// scrapeTime is more than the servers take to scrape their instances.
const scrapeTime = 20 * time.Second

func (a *app) metricsCommand() *cobra.Command {
	list := &cobra.Command{
		Use: "metrics [SERVICE[:ID]]", Short: "Show the programs' own metrics, or push a number",
		Long: `Has the servers scrape their instances that are awake, and shows how each scrape
went and what was pushed. For one instance it prints the series as they are
exported. It wakes nothing. It exits with 1 if a scrape fails.`,
		Example:           "  ten metrics\n  ten metrics notes:alice",
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			var only api.Ref
			if len(args) == 1 {
				var err error
				if only, err = serviceOrInstance(args[0]); err != nil {
					return refused(cmd, err)
				}
			}
			return a.showMetrics(cmd.Context(), only)
		},
	}
	alone(list, a.metricsPushCommand()).Args = between(0, 1)
	return list
}

func serviceOrInstance(text string) (api.Ref, error) {
	if api.ValidName(text) {
		return api.Ref{Service: text}, nil
	}
	return api.ParseRef(text)
}

func (a *app) showMetrics(ctx context.Context, only api.Ref) error {
	all, err := fetch(ctx, a, "scraping the instances", scrapeTime, func(c *client.Client, ctx context.Context) ([]api.MetricSource, error) {
		if only.ID != "" { // a wrong name must not look like a sleeper
			if _, err := c.Instance(ctx, only); err != nil {
				return nil, err
			}
		}
		return c.Metrics(ctx, only.Service, only.ID)
	})
	if err != nil {
		return err
	}
	if only.ID != "" && !a.json && len(all) > 0 {
		err = a.printSeries(all, true)
	} else {
		err = printRows(a, all, `nothing is scraped or pushed; an instance is scraped while it is awake, if its service has metrics = "/metrics"`, metricsTable)
		if err == nil && !a.json {
			err = a.printSeries(all, false)
		}
	}
	failed := 0
	for _, s := range all {
		if s.Error != "" {
			failed++
		}
	}
	if err == nil && failed > 0 {
		return fmt.Errorf("scrape metrics: %d of %d failed", failed, len(all))
	}
	return err
}

// printSeries prints the series of the sources that have them, and notes where each comes from. A table
// has told about the scrapes already, unless withScrapes is set.
func (a *app) printSeries(all []api.MetricSource, withScrapes bool) error {
	for _, s := range all {
		switch {
		case s.Pushed:
			a.note("pushed to %s:", s.Node)
		case withScrapes && s.Error != "":
			a.note("%s: %s", s.Node, cleanText(s.Error))
		case withScrapes:
			a.note("scraped by %s:", s.Node)
		}
		for line := range strings.Lines(s.Text) {
			if err := a.printf("%s\n", cleanText(strings.TrimSuffix(line, "\n"))); err != nil {
				return err
			}
		}
	}
	return nil
}

func metricsTable(all []api.MetricSource) *table {
	t := &table{columns: []column{
		{title: "OF", min: 12}, {title: "NODE", drop: 1}, {title: "FROM"}, {title: "SERIES", right: true}, {title: "PROBLEM", min: 20, optional: true},
	}}
	for _, s := range all {
		of, from, series := cmp.Or(s.Service, "-"), "scrape", strconv.Itoa(s.Series)
		if s.ID != "" {
			of += ":" + s.ID
		}
		if s.Pushed {
			from = "push"
		} else if s.Service == "" {
			from, series = "-", "?"
		}
		t.rows = append(t.rows, []string{of, s.Node, from, series, s.Error})
	}
	return t
}

func (a *app) metricsPushCommand() *cobra.Command {
	var (
		add bool
		of  string
		ttl api.Duration
	)
	cmd := &cobra.Command{
		Use: "push NAME VALUE [LABEL=VALUE...]", Short: "Have a server export a number",
		Long: `Sets a gauge, or with --add adds to a counter. The server that answers keeps the
series and exports it in its /metrics.`,
		Example:     "  ten metrics push queue_length 17 queue=mail\n  ten metrics push --add --of notes:alice imports_total 1",
		Args:        between(2, 64),
		Annotations: map[string]string{takesNegatives: "yes"},
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := metricOf(args, of)
			if m.TTL = ttl; add {
				m.Type = api.MetricCounter
			}
			if err == nil {
				err = m.Validate()
			}
			if err != nil {
				return refused(cmd, err)
			}
			out, err := fetchWith(cmd.Context(), a, "pushing "+m.Name, answerTime, (*client.Client).PushMetric, m)
			if err != nil {
				return err
			}
			return a.printResult(out, "%s exports %s", out.Node, strings.TrimSpace(out.Text))
		},
	}
	cmd.Flags().BoolVar(&add, "add", false, "add the value to a counter")
	cmd.Flags().StringVar(&of, "of", "", "the `service[:id]` that the number is about")
	cmd.Flags().Func("ttl", "`time` that it lasts without another push, such as 3d (default 48h)", func(text string) (err error) {
		ttl, err = parseDuration(text)
		return err
	})
	return cmd
}

// metricOf reads the arguments of 'ten metrics push'.
func metricOf(args []string, of string) (m api.MetricPush, _ error) {
	number := strings.TrimSpace(args[1]) // wc and padNegatives pad numbers
	value, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return m, &api.FieldError{Field: "value", Got: number, Want: "a number such as 17 or 0.5"}
	}
	m = api.MetricPush{Name: args[0], Value: &value, Labels: map[string]string{}}
	for _, arg := range args[2:] {
		name, text, ok := strings.Cut(arg, "=")
		if _, twice := m.Labels[name]; !ok || twice {
			return m, &api.FieldError{Field: "label", Got: arg, Want: "LABEL=VALUE, each label once"}
		}
		m.Labels[name] = text
	}
	if of == "" {
		return m, nil
	}
	ref, err := serviceOrInstance(of)
	m.Service, m.ID = ref.Service, ref.ID
	return m, err
}
