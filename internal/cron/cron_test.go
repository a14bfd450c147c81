package cron

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestNext(t *testing.T) {
	const layout = "2006-01-02T15:04"
	// Each time, in UTC, follows from the one before it.
	for name, c := range map[string]struct{ text, zone, times string }{
		"daily":            {"0 3 * * *", "", "2026-01-01T03:00 2026-01-02T03:00"},
		"sunday as 7":      {"0 0 * * 6,7", "", "2026-01-01T00:00 2026-01-03T00:00 2026-01-04T00:00"},
		"every":            {"@every 2h", "", "2026-01-01T03:10 2026-01-01T04:00 2026-01-01T06:00"},
		"skipped hour":     {"15,45 2 * * *", "Europe/Berlin", "2026-03-28T01:45 2026-03-29T01:00 2026-03-30T00:15"},
		"repeated hour":    {"30 2 * * *", "Europe/Berlin", "2026-10-24T00:30 2026-10-25T00:30 2026-10-26T01:30"},
		"in second pass":   {"30 2 * * *", "Europe/Berlin", "2026-10-25T01:10 2026-10-26T01:30"},
		"hourly in autumn": {"0 * * * *", "Europe/Berlin", "2026-10-25T00:00 2026-10-25T01:00 2026-10-25T02:00"},
		"hourly in spring": {"30 * * * *", "Europe/Berlin", "2026-03-29T00:30 2026-03-29T01:30 2026-03-29T02:30"},
		"no midnight":      {"@daily", "America/Sao_Paulo", "2018-11-03T03:00 2018-11-04T03:00 2018-11-05T02:00"},
		"leap day":         {"0 12 29 2 *", "Europe/Berlin", "2040-02-29T11:00 2044-02-29T11:00"},
		"end of leap year": {"0 12 * * *", "Europe/Berlin", "2040-12-30T11:00 2040-12-31T11:00 2041-01-01T11:00"},
	} {
		s, err := Parse(c.text, c.zone)
		if err != nil {
			t.Fatal(err)
		}
		times := strings.Fields(c.times)
		at, _ := time.Parse(layout, times[0])
		for _, want := range times[1:] {
			if at = s.Next(at); at.Format(layout) != want {
				t.Errorf("%s: got %s, want %s", name, at, want)
			}
		}
	}
}

var refused = []string{"", "* * * *", "0 0 3 * * *", "0 22-2 * * *", "0 0 30 2 *", ", * * * *", "TZ=UTC", "@reboot", "@every 1ms", "@every", "*/0 * * * *"}

func TestRefused(t *testing.T) {
	check := func(text, zone, field string) {
		_, err := Parse(text, zone)
		if e, ok := errors.AsType[*Error](err); !ok || e.Field != field {
			t.Errorf("%q in %q: got %v, want an error about %s", text, zone, err, field)
		}
	}
	for _, text := range refused {
		check(text, "", "schedule")
	}
	check("@daily", "Local", "time_zone")
	check("@daily", "Europe/Nowhere", "time_zone")
}

func FuzzParse(f *testing.F) {
	for _, text := range append(refused, "*/5 1-4 1,15 jan-jun mon", "@weekly", "@every 90s") {
		f.Add(text, int32(1792890000))
	}
	f.Fuzz(func(t *testing.T, text string, sec int32) {
		at := time.Unix(int64(sec), 0)
		if s, err := Parse(text, "Australia/Lord_Howe"); err == nil && !s.Next(at).After(at) {
			t.Errorf("after %s comes %s", at, s.Next(at))
		}
	})
}
