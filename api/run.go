package api

import (
	"strings"
	"time"
)

// RunKind says where the command of a run comes from.
type RunKind string

// The kinds of runs.
const (
	RunBuild   RunKind = "build"   // the build of a revision, or the pull of its image
	RunCommand RunKind = "command" // a command that somebody has given once
	RunJob     RunKind = "job"     // a job of the service
)

// RunKinds lists every kind.
func RunKinds() []RunKind { return []RunKind{RunBuild, RunCommand, RunJob} }

// RunState is where a run stands.
type RunState string

// The states of a run.
const (
	RunPending   RunState = "pending" // waits for a node, or for its turn there
	RunRunning   RunState = "running"
	RunSucceeded RunState = "succeeded" // exit code 0
	RunFailed    RunState = "failed"    // another exit code, or it did not start or finish; see Reason
	RunCanceled  RunState = "canceled"
	RunLost      RunState = "lost" // its server stopped or died: nobody knows how far it got
)

// Ended reports whether a run in this state is over.
func (s RunState) Ended() bool { return s != RunPending && s != RunRunning }

// Bad reports whether somebody should look at a run in this state.
func (s RunState) Bad() bool { return s == RunFailed || s == RunLost }

// Run is one execution of a command. It starts at most once.
type Run struct {
	ID      string  `json:"id"`
	Kind    RunKind `json:"kind"`
	Service string  `json:"service"`
	// Instance is the id of the instance whose data it works on; empty for none.
	Instance string   `json:"instance,omitempty"`
	Job      string   `json:"job,omitempty"`      // for RunJob
	Command  []string `json:"command,omitempty"`  // for RunCommand
	Revision uint64   `json:"revision,omitempty"` // for RunBuild
	Pulls    bool     `json:"pulls,omitempty"`    // a RunBuild that pulls an image
	Timeout  Duration `json:"timeout"`
	// Due is the time of the schedule that it belongs to; zero for a run by hand.
	Due time.Time `json:"due,omitzero"`
	// Skipped counts the times of the schedule that were left out because this run had not ended.
	Skipped int `json:"skipped,omitempty"`

	State RunState `json:"state"`
	// Canceling says that its node is to end it.
	Canceling bool `json:"canceling,omitempty"`
	// Node is the id of the node that runs it and keeps its output.
	Node     string `json:"node,omitempty"`
	ExitCode *int   `json:"exit_code,omitempty"` // null unless the command ended by itself
	// Reason says why it waits, or why it has not succeeded.
	Reason    string    `json:"reason,omitempty"`
	CreatedAt time.Time `json:"created_at,omitzero"`
	StartedAt time.Time `json:"started_at,omitzero"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
}

// Ref returns the name of the run's instance. The id is empty if it has none.
func (r *Run) Ref() Ref { return Ref{Service: r.Service, ID: r.Instance} }

// Noun returns what people call the run: its kind, or "pull".
func (r *Run) Noun() string {
	if r.Pulls {
		return "pull"
	}
	return string(r.Kind)
}

// Target returns "service:id", or the service alone for a run without an instance.
func (r *Run) Target() string { return strings.TrimSuffix(r.Ref().String(), ":") }

// RunRequest is the body of POST /api/runs. It has either Job or Command.
type RunRequest struct {
	// ID names the run. A repeated request with the same id starts nothing. Empty: the server chooses.
	ID       string `json:"id,omitempty"`
	Service  string `json:"service"`
	Instance string `json:"instance,omitempty"`
	Job      string `json:"job,omitempty"`
	// Command is a program and its arguments. No shell reads them.
	Command []string `json:"command,omitempty"`
	Timeout Duration `json:"timeout,omitempty"` // 0: that of the job, or an hour
}

// Validate checks a request. Its errors quote no argument.
func (r *RunRequest) Validate() error {
	var c fieldChecks
	c.name("service", r.Service)
	for _, f := range [][2]string{{"id", r.ID}, {"instance", r.Instance}, {"job", r.Job}} {
		if f[1] != "" {
			c.name(f[0], f[1])
		}
	}
	check(&c, r.Job == "" || len(r.Command) == 0, "job", r.Job, "a job or a command, not both")
	if r.Job == "" {
		c.wrap((&ExecRequest{Command: r.Command}).Validate())
		checkRunCommand(&c, "command", strings.Join(r.Command, " "))
	}
	checkRunTimeout(&c, "timeout", r.Timeout)
	return c.err()
}

// RunQuery selects runs. Zero fields don't restrict.
type RunQuery struct {
	Service  string  `json:"service,omitempty"`
	Instance string  `json:"instance,omitempty"`
	Job      string  `json:"job,omitempty"`
	Kind     RunKind `json:"kind,omitempty"`
	Failed   bool    `json:"failed,omitempty"` // only runs that have failed or are lost
	Limit    int     `json:"limit,omitempty"`  // the newest that many; 0 means 100
}

// RunOutput is a part of what a run has printed.
type RunOutput struct {
	Run    Run        `json:"run"`
	Pieces []RunPiece `json:"pieces,omitempty"`
	// Next is the offset of the next part.
	Next int64 `json:"next"`
	// Done says that the run has ended and that no part follows.
	Done bool `json:"done"`
	// Missing says why the output can't be read.
	Missing string `json:"missing,omitempty"`
}

// RunPiece is what a run has written to one stream at once.
type RunPiece struct {
	Stream Stream `json:"stream"`
	Data   []byte `json:"data"`
}
