package history

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Applied keeps the records of a command, unless it has them from an earlier run of the log. It never
// waits for the disk; see [state.Store.Observe].
func (s *Store) Applied(c state.Change) {
	defer func() { // a panic here would end every server, and again at each start
		if v := recover(); v != nil {
			s.cfg.Logger.Error("a change is missing from the history", "index", c.After.Index(), "error", fmt.Sprint(v))
		}
	}()
	s.mu.Lock()
	seen := s.seen
	s.mu.Unlock()
	at := c.Command.Time
	if c.After.Index() <= seen.Index && !at.After(seen.Time) {
		return
	}
	t := teller{Change: c, actor: plain(actorOf(c))}
	t.tell()
	if len(t.told) == 0 {
		return
	}
	if seen.Index = c.After.Index(); at.After(seen.Time) {
		seen.Time = at
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen = seen
	for _, one := range t.told {
		s.add(one.class, one.Entry)
	}
}

// teller makes the records of one change. It reads nothing else, so all servers make the same ones.
type teller struct {
	state.Change
	actor string
	told  []classed
	whys  map[api.Ref]string // of the command's placements
}

type classed struct {
	class class
	Entry
}

// unknownActor has made a change while a member was too old to be told who.
const unknownActor = "unknown"

func actorOf(c state.Change) string {
	switch cmd := c.Command; {
	case cmd.SyncFile != nil:
		return "tenement.toml of " + cmp.Or(nodeName(c, cmd.SyncFile.Node), "a server")
	case cmd.Actor != "":
		return cmd.Actor
	case byPeople(cmd) && c.Before.MinStateVersion() < state.ReasonsVersion:
		return unknownActor
	}
	return ""
}

// byPeople reports whether a command is one that people ask for, and older servers know.
func byPeople(c *state.Command) bool {
	return c.PutService != nil || c.DeleteService != nil || c.PutInstance != nil && c.PutInstance.Instance.Source != api.SourceRequest ||
		c.DeleteInstance != nil || c.PutFleet != nil || c.DeleteFleet != nil || c.PutRoute != nil || c.DeleteRoute != nil ||
		c.PutToken != nil || c.DeleteToken != nil || c.SetNode != nil || c.DeleteNode != nil || c.PutJoinToken != nil
}

// nodeName returns the name of a node, or its id if the change does not know it.
func nodeName(c state.Change, id string) string {
	for _, v := range []*state.View{c.After, c.Before} {
		if n, ok := v.Node(id); ok {
			return n.Name
		}
	}
	return id
}

// say adds a record. About tells it from the change's other records of that kind.
func (t *teller) say(c class, about string, r api.Record) *Entry {
	r.At, r.Actor, r.Text = t.Command.Time, t.actor, plain(r.Text)
	key := fmt.Sprintf("%d %d %s %s", t.After.Index(), r.At.UnixMilli(), r.Kind, about)
	t.told = append(t.told, classed{c, Entry{Record: r, Key: key}})
	return &t.told[len(t.told)-1].Entry
}

func (t *teller) tell() {
	if t.Command.Reseal != nil {
		return // the values stay the same
	}
	onlyObserved := t.Command.Report != nil // the instance's server records that itself
	done := map[string]bool{}
	for i := range t.Events {
		e := &t.Events[i]
		switch {
		case e.Type == api.EventInstanceFailover:
			t.sayOf(decision, e.Instance, "failover", e.Failover.String()).From = e.Failover.From
		case e.Type == api.EventCertificateEnding:
			t.say(decision, e.Key, api.Record{Kind: "expiring", Text: "the certificate for " + e.Key + " ends soon, and nothing renews it"})
		case !onlyObserved:
			if kind, _, _ := strings.Cut(string(e.Type), "."); !done[kind+e.Key] {
				done[kind+e.Key] = true
				t.object(kind, e.Key)
			}
		}
	}
	t.command()
}

func (t *teller) object(kind, key string) {
	service, id, _ := strings.Cut(key, ":")
	switch ref := (api.Ref{Service: service, ID: id}); kind {
	case "instance":
		t.instance(ref)
	case "fleet":
		t.fleet(ref)
	case "service":
		t.service(key)
	case "route":
		t.route(key)
	case "node":
		t.node(key)
	case "token":
		t.token(key)
	}
}

// command tells of the commands that no event, or no difference of objects, explains.
func (t *teller) command() {
	about := func(ref api.Ref, kind, text string) {
		t.say(decision, "command", api.Record{Kind: kind, Service: ref.Service, ID: ref.ID, Text: text})
	}
	switch c := t.Command; {
	case c.DeployOne != nil:
		if i, ok := t.After.Instance(c.DeployOne.Ref); ok {
			if s, ok := t.After.ServiceOf(i); ok {
				about(i.Ref(), "deployed", fmt.Sprintf("it is to run revision %d", s.Program()))
			}
		}
	case c.RestoreData != nil && !c.RestoreData.Cancel:
		about(c.RestoreData.Ref, "restored", "it is to get its data from a backup")
	case c.PutJoinToken != nil:
		about(api.Ref{}, "created", "a join token")
	case c.DeleteJoinToken != nil:
		about(api.Ref{}, "removed", "join token "+c.DeleteJoinToken.ID)
	case c.PutSecret != nil:
		about(api.Ref{}, "changed", fmt.Sprintf("the rotation of the cluster's secret is in phase %q", c.PutSecret.Phase))
	case c.PutSealed != nil && len(c.PutSealed.Notes) > 0:
		for _, n := range c.PutSealed.Notes {
			t.say(decision, n.Text, api.Record{Kind: n.Kind, Text: n.Text})
		}
	case c.PutSealed != nil && t.actor != "":
		about(api.Ref{}, "changed", settingInWords(c.PutSealed.Name))
	case c.DeleteSealed != nil && t.actor != "":
		about(api.Ref{}, "removed", settingInWords(c.DeleteSealed.Name))
	case c.StartRun != nil && t.actor != "":
		r, what := &c.StartRun.Request, "a command"
		if r.Job != "" {
			what = "job " + r.Job
		}
		about(api.Ref{Service: r.Service, ID: r.Instance}, "exec", what+" is to run")
	case c.ReportRun != nil:
		t.run(c.ReportRun.ID)
	}
}

// run tells of the end of a job, a command or a build.
func (t *teller) run(id string) {
	r, ok := t.After.Run(id)
	if was, known := t.Before.Run(id); !ok || !r.State.Ended() || known && was.State.Ended() {
		return
	}
	text := fmt.Sprintf("%s (run %s): %s", strings.TrimSpace(string(r.Kind)+" "+r.Job), r.ID, r.State)
	if r.ExitCode != nil && *r.ExitCode != 0 {
		text += fmt.Sprintf(" with exit code %d", *r.ExitCode)
	}
	t.say(routine, id, api.Record{Kind: "ran", Service: r.Service, ID: r.Instance, Node: nodeName(t.Change, r.Node), Text: text})
}
