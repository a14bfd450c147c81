package backups

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/cron"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	retryAfter = 10 * time.Minute // a backup with a problem
	lateAfter  = time.Hour        // a backup that is due and not done is a problem then
	tidyEvery  = 24 * time.Hour
	spareFor   = 30 * 24 * time.Hour // another cluster's backups, after a take-over
	lookEvery  = time.Second         // at the clock, or at a changed state
)

// record is what one leader tells the next about the backups in a repository.
type record struct {
	api.BackupStatus
	Place string `json:"place"`
	Plan  uint64 `json:"plan"` // the revision at TriedAt
	// TidiedAt is when all chunks were last looked for, and the unused ones removed.
	TidiedAt time.Time `json:"tidied_at,omitzero"`
	// Sampled is the instance after which the next sample begins.
	Sampled string `json:"sampled,omitempty"`
}

func (k *Keeper) recordIn(v *state.View, p api.BackupPlan) (r record) {
	if err := k.cfg.Sealed.Load(v, sealedRecord, &r); err != nil || r.Place != placeOf(p) {
		return record{Place: placeOf(p)}
	}
	return r
}

// next returns when a backup is due; zero for never. Missed times count as one.
func (r record) next(p api.BackupPlan, now time.Time) time.Time {
	schedule, err := cron.Parse(p.Schedule, "")
	if err != nil { // manual
		return time.Time{}
	}
	wrongClock := r.TriedAt.After(now.Add(lateAfter))
	if r.TriedAt.IsZero() || wrongClock || r.Problem != "" && r.Plan != p.Revision {
		return now
	}
	next := schedule.Next(r.TriedAt)
	if retry := r.TriedAt.Add(retryAfter); r.Problem != "" && retry.Before(next) {
		return retry
	}
	return next
}

// Lead makes the backups that are due, until ctx ends with this node's leadership.
func (k *Keeper) Lead(ctx context.Context) {
	for ctx.Err() == nil {
		v := k.cfg.State.View()
		if _, err := k.planIn(v); api.CodeOf(err) == api.CodeNotFound {
			select {
			case <-v.Changed():
			case <-ctx.Done():
			}
		}
		_ = k.locked(ctx, lockBackup, func() error { // fails only with ctx
			if k.due() {
				_, _ = k.backUp(ctx, api.BackupRequest{}) // it logs and records its outcome
			}
			return nil
		})
		if k.due() && k.unrecorded.Load() {
			within.Pause(ctx, time.Minute)
		}
		within.Pause(ctx, lookEvery)
	}
}

func (k *Keeper) due() bool {
	p, err := k.Plan()
	return err == nil && !p.Status.NextAt.IsZero() && !p.Status.NextAt.After(k.cfg.Now())
}

// Problems returns what is wrong with the backups. It asks no repository.
func (k *Keeper) Problems() (problems []api.Health) {
	add := func(state api.State, reason string, since time.Time) {
		problems = append(problems, api.Health{About: "backup", State: state, Reason: reason, Since: since})
	}
	if why := k.undeclared.Load(); why != nil {
		add("not set", "the file's [backup] is not in effect: "+*why, time.Time{})
	}
	p, err := k.Plan()
	if err == nil && len(p.Status.Damaged) > 0 {
		add("damaged", "a restore has found damage in the backup of "+andMore(p.Status.Damaged[0], len(p.Status.Damaged))+
			": 'ten backup' sends the present data again", time.Time{})
	}
	switch {
	case api.CodeOf(err) == api.CodeNotFound:
	case err != nil:
		add(api.StateFailed, err.Error(), time.Time{})
	case k.cfg.State.View().InstanceCount("") == 0: // it needs no backup
	case p.Status.Problem != "":
		add(api.StateFailed, p.Status.Problem, p.Status.TriedAt)
	case p.Status.CompleteAt.IsZero():
		add("none yet", "this cluster has completed no backup: 'ten backup' makes one", time.Time{})
	case !p.Status.NextAt.IsZero() && k.cfg.Now().Sub(p.Status.NextAt) > lateAfter:
		add("late", "the newest complete backup is of "+p.Status.CompleteAt.Format(time.RFC3339), p.Status.NextAt)
	}
	return problems
}

var (
	completeMetric = prometheus.NewDesc("tenement_backup_complete_timestamp_seconds", "Time of the newest complete backup; 0 before the first.", nil, nil)
	waitingMetric  = prometheus.NewDesc("tenement_backup_restoring_instances", "Instances that wait for their data from a backup.", nil, nil)
)

// Describe implements prometheus.Collector.
func (*Keeper) Describe(to chan<- *prometheus.Desc) {
	to <- completeMetric
	to <- waitingMetric
}

// Collect implements prometheus.Collector. A cluster without a plan has none of the metrics.
func (k *Keeper) Collect(to chan<- prometheus.Metric) {
	if p, err := k.Plan(); err == nil {
		to <- prometheus.MustNewConstMetric(completeMetric, prometheus.GaugeValue, float64(max(0, p.Status.CompleteAt.Unix())))
		to <- prometheus.MustNewConstMetric(waitingMetric, prometheus.GaugeValue, float64(p.Status.Restoring))
	}
}
