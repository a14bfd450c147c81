// Package cron reads the schedules of jobs and finds their times.
package cron

import (
	"fmt"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for servers and laptops without a zone database

	crontab "github.com/robfig/cron/v3"
)

// Error says what is wrong with a schedule or its zone.
type Error struct {
	Field     string // "schedule" or "time_zone"
	Got, Want string
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s: got %q, want %s", e.Field, e.Got, e.Want) }

// Schedule is a series of times.
type Schedule struct {
	every time.Duration
	spec  *crontab.SpecSchedule // reads a wall clock that is given in UTC
	zone  *time.Location
}

const (
	maxText  = 256
	wantText = `minute, hour, day, month and weekday as in "0 3 * * *", or "@daily", or "@every 90s"`
	allHours = 1<<24 - 1
)

// Parse reads a schedule for a zone such as "Europe/Berlin"; "" is UTC. Its errors are *[Error].
func Parse(text, zone string) (*Schedule, error) {
	loc, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" || zone == "localtime" { // each server may have another
		return nil, &Error{"time_zone", zone, `a name such as "Europe/Berlin"`}
	}
	s := &Schedule{zone: loc}
	if want := s.read(text); want != "" {
		return nil, &Error{"schedule", text[:min(len(text), maxText)], want}
	}
	return s, nil
}

// read returns what is allowed if text is not.
func (s *Schedule) read(text string) (want string) {
	fields := strings.Fields(text)
	switch {
	case len(text) > maxText:
		return "at most 256 bytes"
	case strings.Contains(text, "TZ="):
		return "no zone in it: set time_zone"
	case len(fields) > 0 && fields[0] == "@every":
		s.every, _ = time.ParseDuration(strings.Join(fields[1:], " ")) // 0 on an error
		if s.every < time.Second || s.every%time.Second != 0 {
			return `whole seconds, as in "@every 90s" or "@every 2h"`
		}
		return ""
	case len(fields) == 5: // many crontabs write Sunday as 7
		days := strings.Split(fields[4], ",")
		if i := slices.Index(days, "7"); i >= 0 {
			days[i] = "0"
		}
		fields[4] = strings.Join(days, ",")
	}
	parsed, err := crontab.ParseStandard(strings.Join(fields, " "))
	spec, ok := parsed.(*crontab.SpecSchedule)
	if !ok {
		return fmt.Sprintf("%s (%v)", wantText, err)
	}
	spec.Location, s.spec = time.UTC, spec
	if spec.Minute == 0 || spec.Hour == 0 || spec.Next(time.Unix(0, 0)).IsZero() {
		return "a time that exists"
	}
	return ""
}

// Next returns the first time after a given one, in UTC; the zero time if there is none.
//
// A schedule that names hours has each of its times once when the clocks change. A time that the
// clocks skip comes at the end of the gap, and one that they repeat comes on the first pass. A
// schedule for every hour keeps its rhythm instead.
func (s *Schedule) Next(after time.Time) time.Time {
	if s.every > 0 {
		return after.Truncate(s.every).Add(s.every).UTC()
	}
	namesHours := s.spec.Hour&allHours != allHours
	seen := s.wall(after) // the last reading of the clock that is dealt with
	if change, _ := after.In(s.zone).ZoneBounds(); namesHours && !change.IsZero() {
		seen = later(seen, s.wall(change.Add(-1)))
	}
	for from := after; ; { // one period with a fixed offset after the other
		next := s.spec.Next(seen)
		if next.IsZero() {
			return next
		}
		next = later(from, next.Add(-s.wall(from).Sub(from)))
		_, end := from.In(s.zone).ZoneBounds()
		if end.IsZero() || next.Before(end) {
			return next.UTC()
		}
		if !end.After(from) { // ZoneBounds ends a leap year a day early
			if end = from.Add(24 * time.Hour); next.Before(end) {
				return next.UTC()
			}
		}
		if from = end; !namesHours {
			seen = s.wall(end).Add(-1)
		}
	}
}

// wall returns what the zone's clocks read at t, as a time in UTC.
func (s *Schedule) wall(t time.Time) time.Time {
	_, offset := t.In(s.zone).Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
