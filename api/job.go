package api

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// JobScope says how many runs a job has each time.
type JobScope string

// The scopes of a job.
const (
	PerInstance JobScope = "instance" // one for each instance, beside its data
	PerService  JobScope = "service"  // one, on a node that could take an instance, without data
)

// JobScopes lists every scope.
func JobScopes() []JobScope { return []JobScope{PerInstance, PerService} }

// The bounds of jobs and runs.
const (
	DefaultRunTimeout = Duration(time.Hour)
	MaxRunTimeout     = Duration(7 * 24 * time.Hour)
	MaxJobs           = 32 // of one service
	maxRunCommand     = 16 << 10
)

// Job is a named command of a service. It runs by its schedule, or by hand. Unset fields stay unset.
type Job struct {
	// Command is a line for /bin/sh.
	Command string `json:"command"`
	// Schedule has the five fields of cron, or is like "@daily" or "@every 90s". Empty: only by hand.
	Schedule string `json:"schedule,omitempty"`
	// TimeZone is the zone of Schedule, such as "Europe/Berlin"; empty means UTC.
	TimeZone string `json:"time_zone,omitempty"`
	// Per is the job's scope; empty means instance.
	Per JobScope `json:"per,omitempty"`
	// Timeout ends a run that takes longer; 0 means an hour.
	Timeout Duration `json:"timeout,omitempty"`
}

// validateJobs checks all but the meaning of schedule and time zone. That takes a library, so the
// server checks it.
func validateJobs(c *fieldChecks, jobs map[string]Job) {
	check(c, len(jobs) <= MaxJobs, "jobs", len(jobs), "at most 32 jobs")
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		j, at := jobs[name], "jobs."+name+"."
		c.name("jobs", name)
		check(c, strings.TrimSpace(j.Command) != "", at+"command", "", "a line for the shell")
		checkRunCommand(c, at+"command", j.Command)
		check(c, j.TimeZone == "" || j.Schedule != "", at+"time_zone", j.TimeZone, "a schedule beside it")
		check(c, j.Per == "" || slices.Contains(JobScopes(), j.Per), at+"per", j.Per, oneOf[JobScope](JobScopes()))
		checkRunTimeout(c, at+"timeout", j.Timeout)
	}
}

func checkRunCommand(c *fieldChecks, field, text string) {
	check(c, len(text) <= maxRunCommand && !hasNUL(text), field, "(hidden)", "at most 16 KiB of text without NUL bytes")
}

func checkRunTimeout(c *fieldChecks, field string, d Duration) {
	check(c, d == 0 || Seconds(1) <= d && d <= MaxRunTimeout, field, d, durationRange{Seconds(1), MaxRunTimeout})
}

// JobStatus is a job and what became of its runs.
type JobStatus struct {
	Service string    `json:"service"`
	Name    string    `json:"name"`
	Job     Job       `json:"job"`
	Next    time.Time `json:"next,omitzero"` // by its schedule
	Active  int       `json:"active"`        // runs that wait or run
	// Last is the run that ended last.
	Last *Run `json:"last,omitempty"`
	// Failing counts the instances whose last run has failed or is lost; a job per service counts as
	// one. Failure is the newest of those runs.
	Failing int  `json:"failing"`
	Failure *Run `json:"failure,omitempty"`
}

// Problem returns the entry for a failing job in a list of problems; nil if it does not fail.
func (j *JobStatus) Problem() *Health {
	r := j.Failure
	if r == nil {
		return nil
	}
	who := r.Target()
	if j.Failing > 1 {
		who += fmt.Sprintf(" and %d more", j.Failing-1)
	}
	return &Health{
		About: "job " + j.Service + "/" + j.Name, State: State(r.State), Since: r.EndedAt,
		Reason: fmt.Sprintf("%s: %s; see 'ten jobs log %s'", who, r.Reason, r.ID),
	}
}
