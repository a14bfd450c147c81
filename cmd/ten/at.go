package main

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// parseAt reads --at. It returns the end of the day, minute or second that the text names. So 12:00
// finds the backup that began a moment after noon. It returns zero for the newest backup.
func parseAt(text string, now time.Time, zone *time.Location) (time.Time, error) {
	words := strings.Join(strings.Fields(strings.ToUpper(text)), " ")
	if words == "NOW" || words == "LATEST" {
		return time.Time{}, nil
	}
	if age, ok := parseAge(strings.ToLower(words)); ok {
		return now.Add(-age), nil
	}
	start, end := parsePeriod(words, now.In(zone))
	switch {
	case start.IsZero():
		return start, &api.FieldError{Field: "--at", Got: text, Want: `a time like 2026-12-01T12:00 or "yesterday 18:00", a day, an age like 90m or 3d, or latest`}
	case start.After(now.Add(clockSlack)): // a wrong year or zone would select the newest backup
		return start, &api.FieldError{Field: "--at", Got: text, Want: "a time in the past: it is " + now.In(zone).Format(secondLayout+" MST")}
	}
	return end, nil
}

// clockSlack is how far a server's clock may be ahead of this machine's.
const clockSlack = 10 * time.Minute

// parseAge reads Go's durations, 3d, and "2 hours ago".
func parseAge(text string) (time.Duration, bool) {
	text = strings.TrimSuffix(text, " ago")
	if m := regexp.MustCompile(`^(\d{1,4}) ?(d|w|(?:min|minute|hour|day|week)s?)$`).FindStringSubmatch(text); m != nil {
		units := map[byte]time.Duration{'m': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour, 'w': 7 * 24 * time.Hour}
		n, err := strconv.Atoi(m[1])
		return time.Duration(n) * units[m[2][0]], err == nil
	}
	age, err := time.ParseDuration(text)
	return age, err == nil && age >= 0
}

// parsePeriod returns the first and last moment that a text in capitals names, or zeros.
func parsePeriod(text string, now time.Time) (start, end time.Time) {
	if strings.Contains(text[:min(3, len(text))], ":") {
		text = "TODAY " + text
	}
	text = strings.NewReplacer("TODAY", now.Format(time.DateOnly), "YESTERDAY", now.AddDate(0, 0, -1).Format(time.DateOnly),
		" UTC", "Z", " +", "+", " -", "-", " ", "T").Replace(text)
	if t, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		return t, t.AddDate(0, 0, 1).Add(-1)
	}
	for layout, unit := range map[string]time.Duration{"2006-01-02T15:04": time.Minute, secondLayout: time.Second, "20060102T150405": time.Second} {
		for _, offset := range []string{"", "Z07:00", "Z0700", "Z07"} {
			switch t, err := time.ParseInLocation(layout+offset, text, now.Location()); {
			case err != nil:
			case strings.Contains(text, "."):
				return t, t
			default:
				return t, t.Add(unit - 1)
			}
		}
	}
	return start, end
}
