package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// waitMargin is how much longer than the service's time-outs a wait lasts: those end it with a
	// better reason.
	waitMargin = 5 * time.Second
	// failureLines is how many lines of a failed program's output the error quotes.
	failureLines = 10
	// logLag is how long a program's output may take to reach its log.
	logLag = 300 * time.Millisecond
)

// spawn creates an instance or sets it to running, and waits until it accepts connections.
func (s *Server) spawn(c *call, req *api.SpawnRequest) (*api.Instance, error) {
	if err := joinErrors(checkName("process", req.Process), checkName("id", req.ID)); err != nil {
		return nil, err
	}
	ref := api.Ref{Service: req.Process, ID: req.ID}
	c.object = ref.String()
	svc, err := serviceIn(c.view, req.Process)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.ctx, startTime(svc))
	defer cancel()
	if req.Fresh {
		if _, err := s.create(ctx, ref, api.DefaultWeight, true); err != nil {
			return nil, err
		}
	}
	i, err := s.start(ctx, ref, api.DefaultWeight)
	return i, s.explain(c, ref, err)
}

// deploy runs a version of a service, waits until it is healthy, and gives it its weight
// only then, so that a version that fails never meets weighted traffic.
func (s *Server) deploy(c *call, req *api.DeployRequest) (*api.Instance, error) {
	if err := joinErrors(checkName("process", req.Process), checkName("version", req.Version)); err != nil {
		return nil, err
	}
	if err := checkDeploy(req.Weight, req.Timeout); err != nil {
		return nil, err
	}
	ref := api.Ref{Service: req.Process, ID: req.Version}
	c.object = ref.String()
	svc, err := serviceIn(c.view, req.Process)
	if err != nil {
		return nil, err
	}
	left, err := s.release(c, ref)
	if err != nil {
		return nil, err
	}
	return s.runVersion(c, ref, svc, req.Timeout, weightAfter(c.view, ref, req.Weight), left)
}

func checkDeploy(weight *int, timeout api.Duration) error {
	if err := checkWeight(weight); err != nil {
		return err
	}
	if timeout < 0 || timeout.Std() > maxWait {
		return &api.FieldError{Field: "timeout", Got: timeout.String(), Want: "a duration up to 10m"}
	}
	return nil
}

// startTime is how long a wait for the start of an instance lasts. Its server may have to fetch a
// bundle or migrate its data first.
func startTime(svc *api.Service) time.Duration {
	d := svc.StartupTimeout.Std() + waitMargin
	if svc.HasBundle() || svc.Migrate != "" {
		d += svc.RolloutRules.WithDefaults().Timeout.Std()
	}
	return d
}

// runVersion starts an instance, waits until it is healthy, and gives it its weight. If its revision
// has just changed, switched tells the reports about the new one from those before.
func (s *Server) runVersion(c *call, ref api.Ref, svc *api.Service, timeout api.Duration, weight int, switched func(seen uint64) bool) (*api.Instance, error) {
	ctx, cancel := context.WithTimeout(c.ctx, cmp.Or(timeout.Std(), startTime(svc)))
	defer cancel()
	var err error
	if switched != nil {
		err = s.awaitSwitch(ctx, ref, switched)
	}
	if err == nil {
		_, err = s.start(ctx, ref, 0)
	}
	if err == nil {
		_, err = s.await(ctx, ref, healthy)
	}
	if err != nil {
		return nil, s.explain(c, ref, err)
	}
	i, err := s.modify(c.ctx, ref, nil, func(i *api.Instance) { i.Weight = &weight })
	return s.currentOf(i, err)
}

// awaitSwitch waits until the reports of an instance are no longer about a program, or a failure, of
// its former revision.
func (s *Server) awaitSwitch(ctx context.Context, ref api.Ref, switched func(seen uint64) bool) error {
	for {
		view := s.cfg.Cluster.View()
		i, ok := view.Instance(ref)
		if !ok || !i.State().Live() && i.State() != api.StateFailed || switched(i.Observed.ServiceRevision) {
			return nil
		}
		select {
		case <-view.Changed():
		case <-ctx.Done():
			return ctx.Err()
		case <-s.closing.Done():
			return errClosing
		}
	}
}

// weightAfter returns the weight that a deployed version gets: the one asked for, else the one it
// has. A new version gets all traffic if it is the service's first instance, else none: /api/route
// moves the traffic later.
func weightAfter(view View, ref api.Ref, asked *int) int {
	if asked != nil {
		return *asked
	}
	if cur, ok := view.Instance(ref); ok {
		return cur.EffectiveWeight()
	}
	for range view.Instances(ref.Service) {
		return 0
	}
	return api.MaxWeight
}

// route moves weighted traffic. The new version gets its weight before the old one loses its own,
// so that one of them always takes requests.
func (s *Server) route(c *call, req *api.RouteRequest) (*api.RouteResult, error) {
	if err := joinErrors(checkName("process", req.Process), checkName("from", req.From), checkName("to", req.To)); err != nil {
		return nil, err
	}
	from, to := api.Ref{Service: req.Process, ID: req.From}, api.Ref{Service: req.Process, ID: req.To}
	c.object = from.String() + " to " + to.String()
	if from == to {
		return nil, &api.FieldError{Field: "to", Got: req.To, Want: "another instance than from"}
	}
	if _, err := serviceIn(c.view, req.Process); err != nil {
		return nil, err
	}
	if _, err := instanceIn(c.view, from); err != nil {
		return nil, err
	}
	target, err := instanceIn(c.view, to)
	if err != nil {
		return nil, err
	}
	if target.Desired != api.DesiredRunning {
		return nil, api.Errorf(api.CodeConflict, "%s takes no weighted traffic: its desired state is %s; spawn it first", to, target.Desired)
	}
	all, nothing := api.MaxWeight, 0
	var out api.RouteResult
	if out.To, err = s.currentOf(s.modify(c.ctx, to, nil, func(i *api.Instance) { i.Weight = &all })); err != nil {
		return nil, fmt.Errorf("set the weight of %s to 100: %w", to, err)
	}
	if out.From, err = s.currentOf(s.modify(c.ctx, from, nil, func(i *api.Instance) { i.Weight = &nothing })); err != nil {
		return nil, fmt.Errorf("%s has weight 100 now; set the weight of %s to 0: %w", to, from, err)
	}
	return &out, nil
}

func (s *Server) restartInstance(c *call) (*api.Instance, error) {
	i, err := instanceIn(c.view, c.ref)
	if err != nil {
		return nil, err
	}
	if i.Desired == api.DesiredStopped {
		return nil, api.Errorf(api.CodeConflict, "%s is held down: spawn it instead", c.ref)
	}
	svc, err := serviceIn(c.view, c.ref.Service)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.ctx, svc.StopTimeout.Std()+svc.StartupTimeout.Std()+waitMargin)
	defer cancel()
	if i.Desired == api.DesiredAsleep { // somebody has stopped it, and this undoes that
		if !s.current(i).State().Live() {
			i, err := s.start(ctx, c.ref, api.DefaultWeight)
			return i, s.explain(c, c.ref, err)
		}
		if _, err := s.modify(ctx, c.ref, nil, func(i *api.Instance) { i.Desired = api.DesiredRunning }); err != nil {
			return nil, err
		}
	}
	if err := s.untilClosing(ctx, func(ctx context.Context) error { return s.cfg.Runtime.Restart(ctx, c.ref) }); err != nil {
		return nil, s.explain(c, c.ref, err)
	}
	if i.Node != s.cfg.NodeID {
		s.awaitNewRun(ctx, i)
	}
	c.view = s.cfg.Cluster.View()
	return s.getInstance(c)
}

// awaitNewRun waits for the report of another node that it has restarted an instance. The report
// arrives after that node's answer. Without a leader none arrives, so the wait ends after waitMargin.
func (s *Server) awaitNewRun(ctx context.Context, before *api.Instance) {
	ctx, cancel := context.WithTimeout(ctx, waitMargin)
	defer cancel()
	for {
		view := s.cfg.Cluster.View()
		i, ok := view.Instance(before.Ref())
		if !ok || i.Accepts() && (!before.Accepts() || i.Observed.PID != before.Observed.PID) {
			return
		}
		select {
		case <-view.Changed():
		case <-ctx.Done():
			return
		case <-s.closing.Done():
			return
		}
	}
}

// start makes an instance run, creating it with the given weight when there is none, and
// returns it once it accepts connections.
func (s *Server) start(ctx context.Context, ref api.Ref, weight int) (*api.Instance, error) {
	before, changed, err := s.wantRunning(ctx, ref, weight)
	if err != nil {
		return nil, err
	}
	placed, err := s.await(ctx, ref, func(i *api.Instance) bool { return i.Node != "" })
	if err != nil {
		return nil, err
	}
	// Wake joins the start that is under way, or begins one, but does nothing for an instance that
	// gave up. The change of Desired starts that one; without a change Restart does.
	kick, gaveUp := s.cfg.Runtime.Wake, before == api.StateFailed || before == api.StateStopped
	if gaveUp {
		kick = s.cfg.Runtime.Restart
	}
	if !gaveUp || !changed {
		err = s.untilClosing(ctx, func(ctx context.Context) error { return kick(ctx, ref) })
		if err != nil && !s.mayRecover(err, placed) {
			return nil, err
		}
	}
	return s.await(ctx, ref, (*api.Instance).Accepts)
}

// mayRecover reports whether an instance may start in spite of an error: its node has not heard of
// it yet, or can't be reached from here. Then that node starts it anyway, or the leader moves it.
func (s *Server) mayRecover(err error, i *api.Instance) bool {
	switch api.CodeOf(err) {
	case api.CodeNotFound:
		return true
	case api.CodeUnavailable, api.CodeMisdirected:
		return i.Node != s.cfg.NodeID && s.closing.Err() == nil
	default:
		return false
	}
}

// wantRunning declares that an instance is to run. It returns the state that the instance was in,
// and whether this has changed what is desired. It creates a missing instance with the given
// weight; the state before is "" then.
func (s *Server) wantRunning(ctx context.Context, ref api.Ref, weight int) (before api.State, changed bool, err error) {
	for {
		if cur, exists := s.cfg.Cluster.View().Instance(ref); exists {
			if before = s.current(cur).State(); cur.Desired == api.DesiredRunning {
				return before, false, nil
			}
			_, err = s.modify(ctx, ref, nil, func(i *api.Instance) { i.Desired = api.DesiredRunning })
			return before, true, err
		}
		_, err := s.create(ctx, ref, weight, false)
		if !isStale(err) { // stale: somebody else created it first
			return "", true, err
		}
	}
}

// create makes a new instance. It goes on with the data that an earlier one of its name has left,
// unless it is to start fresh.
func (s *Server) create(ctx context.Context, ref api.Ref, weight int, fresh bool) (*api.Instance, error) {
	var absent uint64
	i := &api.Instance{Service: ref.Service, ID: ref.ID, Weight: &weight}
	if fresh {
		i.DataNode = api.DataNone
	}
	out, err := s.cfg.Cluster.PutInstance(ctx, i, &absent)
	if fresh && isStale(err) {
		return nil, api.Errorf(api.CodeConflict, "%s exists: only a new instance can start without data: remove it first", ref)
	}
	return out, err
}

// healthy reports whether an instance accepts connections and passed its last check.
func healthy(i *api.Instance) bool { return i.Accepts() && i.Observed.Healthy }

// await waits until done says so of the instance. It is an error if the instance is removed or
// gives up, or if ctx ends.
func (s *Server) await(ctx context.Context, ref api.Ref, done func(*api.Instance) bool) (*api.Instance, error) {
	for {
		view := s.cfg.Cluster.View()
		i, err := instanceIn(view, ref)
		if err != nil {
			return nil, api.Errorf(api.CodeConflict, "%s was removed meanwhile", ref)
		}
		i = s.current(i)
		if done(i) {
			return i, nil
		}
		// A failure from before the user's last change says nothing about that change.
		if i.Standing() == string(api.StateFailed) && (i.Observed.Desired == "" || i.Observed.Desired == i.Desired) {
			return nil, api.Errorf(api.CodeFailed, "%s", i.Observed.Reason)
		}
		select {
		case <-view.Changed():
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.closing.Done():
			return nil, errClosing
		}
	}
}

var errClosing = &api.Error{Code: api.CodeUnavailable, Message: "the server is shutting down; the instance goes on by itself"}

// untilClosing runs f under a context that ends when the server closes.
func (s *Server) untilClosing(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.closing, func() { cancel(errClosing) })() //nolint:contextcheck // joins the two on purpose
	err := f(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errClosing) {
		return errClosing
	}
	return err
}

// explain adds to the error of a start the instance's state and reason, and the last lines that the
// instance has printed since the request began.
func (s *Server) explain(c *call, ref api.Ref, err error) error {
	if err == nil {
		return nil
	}
	timedOut := errors.Is(err, context.DeadlineExceeded) || api.CodeOf(err) == api.CodeTimeout
	if c.ctx.Err() != nil || !timedOut && api.CodeOf(err) != api.CodeFailed {
		return err
	}
	if why := s.behind(c.ctx, ref); timedOut && why != "" {
		return api.Errorf(api.CodeTimeout, "%s is not ready in time, as far as is known here: %s", ref, why)
	}
	var text strings.Builder
	code, state, nowhere := api.CodeFailed, string(api.StateFailed), ""
	if i, ok := s.cfg.Cluster.View().Instance(ref); ok {
		now := s.current(i)
		if state = now.Standing(); i.Node == "" {
			nowhere = "no node takes it: 'ten plan " + ref.String() + "' says why"
			if now.Observed != nil && now.Observed.Reason != "" {
				nowhere = now.Observed.Reason
			}
		}
	}
	if timedOut {
		code = api.CodeTimeout
		fmt.Fprintf(&text, "%s is not ready in time: its state is %s", ref, state)
		if nowhere != "" {
			text.WriteString(", " + nowhere)
		}
		if e, ok := errors.AsType[*api.Error](err); ok {
			fmt.Fprintf(&text, " (%s)", e)
		}
	} else {
		fmt.Fprintf(&text, "%s failed: %s", ref, err)
	}
	for i, e := range withoutRepeats(s.lastLines(c, ref, !timedOut)) {
		if i == 0 {
			text.WriteString("\nit printed last:")
		}
		text.WriteString("\n  " + printable(clipTo(e.Message, 500)))
	}
	return &api.Error{Code: code, Message: text.String()}
}

// withoutRepeats keeps the last of equal lines. A program that is started again says everything again.
func withoutRepeats(lines []api.LogEntry) (kept []api.LogEntry) {
	for i, e := range lines {
		if !slices.ContainsFunc(lines[i+1:], func(later api.LogEntry) bool { return later.Message == e.Message }) {
			kept = append(kept, e)
		}
	}
	return kept
}

// behind says why this server, or the one that has an instance, takes no changes; "" if both do.
func (s *Server) behind(ctx context.Context, ref api.Ref) string {
	on := s.cfg.NodeID
	if i, ok := s.cfg.Cluster.View().Instance(ref); ok && i.Node != "" {
		on = i.Node
	}
	var why []string
	for _, m := range s.cfg.Members.Status(ctx).Members {
		if m.Behind != "" && (m.ID == on || m.ID == s.cfg.NodeID) {
			why = append(why, "server "+m.Name+" is behind: "+m.Behind)
		}
	}
	return strings.Join(why, "; ")
}

// lastLines returns the last lines that an instance has printed since the request began. The lines
// that say why a program has ended reach the log a moment later, so lastLines waits for them if the
// program has ended.
func (s *Server) lastLines(c *call, ref api.Ref, ended bool) []api.LogEntry {
	if ended {
		select {
		case <-time.After(logLag):
		case <-c.ctx.Done():
		case <-s.closing.Done():
		}
	}
	entries, err := s.cfg.Logs.Query(c.ctx, api.LogQuery{Service: ref.Service, Instance: ref.ID, Limit: failureLines})
	if err != nil {
		s.cfg.Logger.WarnContext(c.ctx, "query log of failed instance", "service", ref.Service, "id", ref.ID, "error", err)
	}
	s.mask(entries)
	return slices.DeleteFunc(entries, func(e api.LogEntry) bool { return e.Time.Before(c.begun) })
}

// printable escapes the control and format characters of a program's output, which goes to
// somebody's terminal.
func printable(s string) string {
	var b strings.Builder
	for _, r := range s {
		if !unicode.IsPrint(r) && r != '\t' {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
