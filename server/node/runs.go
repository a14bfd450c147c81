package node

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/jobs"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/runner"
	"github.com/tenement-fleet/tenement/server/peering"
)

func (n *Node) openRunner(context.Context, Config) (err error) {
	n.runner, err = runner.New(runner.Config{
		Node: n.consensus.ID(), Dir: n.path("runs"), View: func() runner.View { return n.consensus.View() },
		Report: n.consensus.ReportRun, Execute: n.executeRun, CutOff: n.runIsCutOff, Logger: n.log, Now: n.now,
	})
	return err
}

func (n *Node) leadRuns(ctx context.Context) error { return jobs.Lead(ctx, n.consensus, n.now) }

// FinishRuns starts no more runs on this node, and waits for its jobs and commands.
func (n *Node) FinishRuns(ctx context.Context) error { return n.runner.Finish(ctx) }

// runIsCutOff reports whether this node has had no leader for so long that the job of a run may soon
// start elsewhere. An instance that is bound to its data starts nowhere else, except from a replica.
func (n *Node) runIsCutOff(r *api.Run) bool {
	asOf, stale := n.consensus.Stale()
	if r.Kind != api.RunJob || !stale || n.now().Sub(asOf) < jobs.LostAfter/2 {
		return false
	}
	v := n.consensus.View()
	in, ok := v.Instance(r.Ref())
	svc, known := v.Service(r.Service)
	return !ok || !known || !in.BoundToData(svc) || svc.StorageReplicas > 0
}

func (n *Node) executeRun(ctx context.Context, r *api.Run, stdout, stderr io.Writer) (res runner.Result, _ error) {
	if svc, ok := n.consensus.View().Revision(r.Service, r.Revision); ok && r.Kind == api.RunBuild && svc.Image != "" {
		built, err := n.pull(ctx, svc, stdout)
		return runner.Result{Built: built}, err
	}
	t, err := taskOf(n.consensus.View(), r)
	if err != nil {
		return res, err
	}
	started := false
	t.Stdout, t.Stderr = stdout, stderr
	t.Started, t.Cause = func() { started = true }, func(line string) { res.Cause = line }
	if r.Kind == api.RunBuild { // its output goes to the logs of pipelines
		out, errOut := runner.NewMask(stdout, t.Service), runner.NewMask(stderr, t.Service)
		defer out.Flush()
		defer errOut.Flush()
		t.Stdout, t.Stderr = out, errOut
		t.Keep = func(ctx context.Context, dir string) (err error) {
			res.Built, err = n.storeBuilt(ctx, dir)
			return err
		}
	}
	res.Code, err = n.agent.Execute(ctx, t)
	if code := api.CodeOf(err); !started && r.Instance != "" && ctx.Err() == nil && (code == api.CodeConflict || code == api.CodeUnavailable) {
		err = &runner.NotNowError{Why: err.Error()}
	}
	n.replicas.Changed(r.Ref())
	if started {
		n.replicas.Await(ctx, r.Ref())
	}
	n.awaitDataKnown(ctx, r.Ref())
	return res, err
}

// awaitDataKnown waits until the cluster knows that an instance here has data. Until then this node's
// death would give the instance an empty directory, so its run must not count as done.
func (n *Node) awaitDataKnown(ctx context.Context, ref api.Ref) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		v := n.consensus.View()
		in, ok := v.Instance(ref)
		svc, known := v.Service(ref.Service)
		if !ok || !known || in.Node != n.consensus.ID() || !svc.Persist() || in.HasData(svc) {
			return
		}
		if here, ok := n.agent.Observed(ref); !ok || here.NoData || !within.Pause(ctx, outputPause) {
			return
		}
	}
}

// storeBuilt makes a bundle of a build's result. It outlasts an election.
func (n *Node) storeBuilt(ctx context.Context, dir string) (digest string, _ error) {
	for {
		b, err := n.bundles.PushDir(asNode(ctx, n.consensus), dir)
		if err == nil {
			return b.Digest, nil
		}
		if !isTemporary(err) || api.CodeOf(err) == api.CodeDiskFull || !within.Pause(ctx, time.Second) {
			return "", fmt.Errorf("store its result: %w", err)
		}
	}
}

// taskOf returns the command of a run and its surroundings.
func taskOf(v *state.View, r *api.Run) (agent.Task, error) {
	t := agent.Task{Command: r.Command, Env: map[string]string{"TENEMENT_RUN": r.ID}}
	svc, ok := v.ServiceOf(&api.Instance{Service: r.Service})
	if r.Kind == api.RunBuild {
		svc, ok = v.Revision(r.Service, r.Revision)
	}
	switch {
	case !ok:
		return t, api.Errorf(api.CodeNotFound, "its service or revision was removed")
	case r.Kind == api.RunBuild:
		t.Service, t.Command = forBuild(*svc), agent.Shell(svc.Build)
	case r.Instance != "":
		t.Ref = r.Ref()
	default:
		t.Service = svc
	}
	if r.Kind == api.RunJob {
		t.Command, t.Expand, t.Env["TENEMENT_JOB"] = agent.Shell(jobs.Command(v, r)), true, r.Job
	}
	return t, nil
}

// forBuild raises the limits of a service: a compiler does not fit into those of one small tenant.
func forBuild(s api.Service) *api.Service {
	if s.MemoryLimit != 0 {
		s.MemoryLimit = max(s.MemoryLimit, 2*api.GiB)
	}
	if s.PidsLimit != 0 {
		s.PidsLimit = max(s.PidsLimit, api.DefaultPidsLimit)
	}
	s.CPULimit, s.IOLimit = 0, 0
	return &s
}

// allRuns implements httpapi.Jobs.
type allRuns struct {
	*consensus.Node
	calls *peering.Cluster
}

func (a allRuns) Jobs(service string) []*api.JobStatus { return a.View().Jobs(service) }

func (a allRuns) Runs(q api.RunQuery) []*api.Run { return a.View().Runs(q) }

// Run also finds a run that was just started through another node.
func (a allRuns) Run(ctx context.Context, id string) (*api.Run, error) {
	if r, ok := a.View().Run(id); ok {
		return r, nil
	}
	v, err := a.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	if r, ok := v.Run(id); ok {
		return r, nil
	}
	return nil, api.Errorf(api.CodeNotFound, "find run %s: it does not exist, or was removed", id)
}

const (
	outputPause = 50 * time.Millisecond // between two looks for more output
	outputLimit = 5 * time.Second       // for another node's answer
)

func (a allRuns) RunOutput(ctx context.Context, id string, offset int64, wait time.Duration) (*api.RunOutput, error) {
	for began := time.Now(); ; {
		r, err := a.Run(ctx, id) // first: the file is complete before the run ends
		if err != nil {
			return nil, err
		}
		out, err := a.readOutput(ctx, r, offset)
		if err != nil {
			return nil, err
		}
		out.Run, out.Next, out.Done = *r, max(out.Next, offset), r.State.Ended() && len(out.Pieces) == 0
		if out.Done || len(out.Pieces) > 0 || time.Since(began) >= wait || !within.Pause(ctx, outputPause) {
			return &out, nil
		}
	}
}

func (a allRuns) readOutput(ctx context.Context, r *api.Run, offset int64) (none api.RunOutput, _ error) {
	node, ok := a.View().Node(r.Node)
	switch {
	case r.StartedAt.IsZero():
		return none, nil
	case !ok:
		return api.RunOutput{Missing: "its server was removed"}, nil
	case !node.Reachable() && node.ID != a.ID():
		return api.RunOutput{Missing: "it is on server " + node.Name + ", which is not up"}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, outputLimit)
	defer cancel()
	out, err := peering.RunOutput.At(ctx, a.calls, r.Node, peering.OutputQuery{Run: r.ID, Offset: offset})
	switch {
	case err == nil:
		return out, nil
	case api.CodeOf(err) != api.CodeNotFound:
		return none, api.Errorf(api.CodeUnavailable, "read output on server %s: %w", node.Name, err)
	case r.State.Ended():
		return api.RunOutput{Missing: err.Error()}, nil
	}
	return none, nil // the command is about to start
}
