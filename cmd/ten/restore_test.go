package main

import (
	"testing"
	"time"
)

func TestParseAt(t *testing.T) {
	now, zone := time.Date(2026, 12, 2, 9, 0, 0, 0, time.UTC), time.FixedZone("", 3600)
	for text, want := range map[string]string{
		"2026-12-01": "01 22:59:59.999", "2026-12-01T12:00": "01 11:00:59.999", "2026-12-01 12:00:07": "01 11:00:07.999",
		"2026-12-01T12:00:07.25Z": "01 12:00:07.25", "24h": "01 09:00:00", "": "", "-1h": "", "noon": "",
	} {
		got, err := parseAt(text, now, zone)
		if (err != nil) != (want == "") || err == nil && got.UTC().Format("02 15:04:05.999") != want {
			t.Errorf("%q: got %s, %v; want %q", text, got, err, want)
		}
	}
}
