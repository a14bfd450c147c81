package main

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// recordFlags make 'ten history' show records instead of revisions.
type recordFlags struct {
	node, route, since, until string
	all, brief                bool
	limit                     int
}

func (f *recordFlags) add(a *app, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.node, "node", "", "what happened to this `server` and on it")
	flags.StringVar(&f.route, "route", "", "what happened to this `route`")
	flags.BoolVar(&f.all, "all", false, "all that happened in the cluster, or to SERVICE and its instances")
	flags.BoolVar(&f.brief, "brief", false, "leave out starts, wakes, sleeps and new instances")
	flags.StringVar(&f.since, "since", "", "from this `time` on: 12h, 3d, 22:00, 2026-03-01 or '2026-03-01 22:00'")
	flags.StringVar(&f.until, "until", "", "before this `time`")
	flags.IntVarP(&f.limit, "limit", "n", api.DefaultRecordLimit, "show the newest `N` records")
	must(cmd.RegisterFlagCompletionFunc("node", completeFlag(a.nodeNames)))
	must(cmd.RegisterFlagCompletionFunc("route", completeFlag(a.routeNames)))
}

// wanted reports whether the command line asks for records.
func (f *recordFlags) wanted(cmd *cobra.Command, args []string) bool {
	for _, name := range []string{"node", "route", "since", "until", "limit", "brief"} {
		if cmd.Flags().Changed(name) {
			return true
		}
	}
	return f.all || len(args) > 0 && strings.Contains(args[0], ":")
}

func (f *recordFlags) query(a *app, args []string) (q api.RecordQuery, err error) {
	q = api.RecordQuery{Node: f.node, Route: f.route, Brief: f.brief, Limit: f.limit}
	switch {
	case f.limit < 1 || f.limit > api.MaxRecordLimit:
		return q, &api.FieldError{Field: "--limit", Got: strconv.Itoa(f.limit), Want: "1 to " + strconv.Itoa(api.MaxRecordLimit)}
	case len(args) == 0:
	case f.route != "":
		return q, errors.New("a route's records belong to no service: leave out --route, or " + args[0])
	case api.ValidName(args[0]):
		q.Service = args[0]
	default:
		ref, err := api.ParseRef(args[0])
		if err != nil {
			return q, err
		}
		q.Service, q.ID = ref.Service, ref.ID
	}
	now := a.now().In(a.zone)
	if q.Since, err = parseMoment("--since", f.since, now); err != nil {
		return q, err
	}
	if q.Until, err = parseMoment("--until", f.until, now); err == nil && !q.Until.IsZero() && q.Until.Before(q.Since) {
		err = &api.FieldError{Field: "--until", Got: f.until, Want: "a time after --since"}
	}
	return q, err
}

// parseMoment reads a time in the zone of now, or a duration before now. A time of day is the last one.
func parseMoment(flag, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.Atoi(days); err == nil && 0 <= n && n <= math.MaxInt16 {
			return now.AddDate(0, 0, -n), nil
		}
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{time.TimeOnly, "15:04"} {
		if c, err := time.Parse(layout, text); err == nil {
			t := time.Date(now.Year(), now.Month(), now.Day(), c.Hour(), c.Minute(), c.Second(), 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
			return t, nil
		}
	}
	return time.Time{}, &api.FieldError{Field: flag, Got: text, Want: "a duration such as 12h or 3d, or a time such as 22:00, 2026-03-01 or '2026-03-01 22:00'"}
}

func (a *app) showRecords(cmd *cobra.Command, args []string, f *recordFlags) error {
	q, err := f.query(a, args)
	if err != nil {
		return refused(cmd, err)
	}
	found, err := fetchWith(cmd.Context(), a, "reading the history", waitTime, (*client.Client).Records, q)
	switch {
	case err != nil:
		return err
	case a.json:
		return a.printJSON(found)
	case len(found.Records) == 0:
		a.note("no record matches: check the name and the time; records are kept for history_max_age")
	default:
		err = a.printRecords(found.Records, q.ID == "")
	}
	if len(found.Records) == q.Limit {
		a.note("these are the newest %d: --limit shows more, --until earlier ones", q.Limit)
	}
	if len(found.Silent) > 0 {
		a.note("no answer from %s: starts, crashes and wakes there are missing", cleanText(strings.Join(found.Silent, ", ")))
	}
	return err
}

// printRecords cuts no text: the reason is what people have come for.
func (a *app) printRecords(records []api.Record, about bool) error {
	color := func(kind string) string {
		return map[string]string{
			"crashed": styleRed, "failed": styleRed, "down": styleRed, "unhealthy": styleRed, "leaderless": styleRed,
			"moved": styleYellow, "failover": styleYellow, "woken": styleDim, "asleep": styleDim,
		}[kind]
	}
	t := &table{columns: []column{
		{title: "TIME"}, {title: "ABOUT", optional: true}, {title: "NODE", optional: true}, {title: "EVENT", color: color}, {title: "DETAIL"},
	}}
	for _, r := range records {
		subject, text := "", r.Text
		if about {
			subject = cmp.Or(strings.TrimSuffix(r.Service+":"+r.ID, ":"), r.Route)
		}
		if r.Actor != "" {
			text = strings.TrimPrefix(text+"; by "+r.Actor, "; ")
		}
		t.rows = append(t.rows, []string{r.At.In(a.zone).Format(time.DateTime), subject, r.Node, r.Kind, text})
	}
	return a.printTable(t)
}
