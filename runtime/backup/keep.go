package backup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const maxKeep = 9999

// Keep says which backups stay. The zero value keeps all.
type Keep struct{ terms []term }

type term struct {
	count int
	unit  string
}

// ParseKeep reads a rule such as "3 24h 7d 4w 12m 2y". "7d" keeps the last backup of each of the last
// seven days that have one, in UTC. A bare number keeps that many of the newest.
func ParseKeep(rule string) (Keep, error) {
	invalid := &api.FieldError{Field: "keep", Got: rule, Want: api.WantBackupKeep}
	var k Keep
	for word := range strings.FieldsSeq(rule) {
		digits := strings.TrimRight(word, "hdwmy")
		count, err := strconv.ParseUint(digits, 10, 16)
		if err != nil || count < 1 || count > maxKeep || len(word) > len(digits)+1 {
			return Keep{}, invalid
		}
		k.terms = append(k.terms, term{int(count), word[len(digits):]})
	}
	if k.terms == nil {
		return k, invalid
	}
	return k, nil
}

// Words spells the rule out, because "30m" looks like minutes.
func (k Keep) Words() string {
	names := map[string]string{"h": "hour", "d": "day", "w": "week", "m": "month", "y": "year"}
	var parts, periods []string
	for _, t := range k.terms {
		switch {
		case t.unit == "":
			parts = append(parts, fmt.Sprintf("the newest %d", t.count))
		case t.count == 1:
			periods = append(periods, "1 "+names[t.unit])
		default:
			periods = append(periods, fmt.Sprintf("%d %ss", t.count, names[t.unit]))
		}
	}
	if periods != nil {
		parts = append(parts, "one for each of "+strings.Join(periods, ", "))
	}
	return strings.Join(parts, "; ")
}

func (t term) period(b Backup) string {
	switch t.unit {
	case "h":
		return b.Time.Format("2006010215")
	case "d":
		return b.Time.Format("20060102")
	case "w":
		return fmt.Sprint(b.Time.ISOWeek())
	case "m":
		return b.Time.Format("200601")
	case "y":
		return b.Time.Format("2006")
	}
	return b.Name()
}

// mark marks the last backup and the last complete backup of each period.
func (t term) mark(backups []Backup, kept []bool) {
	current, left, complete := "", t.count, false
	for i, b := range slices.Backward(backups) {
		if period := t.period(b); period != current {
			if left == 0 {
				return
			}
			current, left, complete, kept[i] = period, left-1, b.Complete, true
		} else if b.Complete && !complete {
			complete, kept[i] = true, true
		}
	}
}

// surplus returns the backups that the rule does not keep. Both lists are oldest first.
func (k Keep) surplus(backups []Backup, now time.Time) (surplus []Backup) {
	if k.terms == nil {
		return nil
	}
	// Backups from a clock that ran ahead must not displace today's.
	backups = slices.DeleteFunc(slices.Clone(backups), func(b Backup) bool { return b.Time.After(now.Add(time.Minute)) })
	kept := make([]bool, len(backups))
	for _, t := range k.terms {
		t.mark(backups, kept)
	}
	for i, b := range slices.Backward(backups) {
		if b.Complete {
			kept[i] = true
			break
		}
	}
	for i, b := range backups {
		if !kept[i] {
			surplus = append(surplus, b)
		}
	}
	return surplus
}

// Forget removes the catalogues that the rule does not keep, and returns their backups. The newest
// backup and the newest complete one always stay. So do those before spared.
// [Repository.Prune] frees the space.
func (r *Repository) Forget(ctx context.Context, k Keep, spared time.Time) ([]Backup, error) {
	backups, err := r.List(ctx)
	if err != nil {
		return nil, err
	}
	surplus := slices.DeleteFunc(k.surplus(backups, time.Now()), func(b Backup) bool { return b.Time.Before(spared) })
	for i, b := range surplus {
		if err := unlessMissing(r.storage.remove(ctx, b.object())); err != nil {
			return surplus[:i], fmt.Errorf("remove %s in %s: %w", b.object(), r.url, err)
		}
	}
	return surplus, nil
}
