package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// Deploy changes parts of a service; see [api.ServiceChange].
type Deploy struct {
	Service string            `json:"service"`
	Change  api.ServiceChange `json:"change"`
	// Key makes a repeated command answer as the first one did, without an effect.
	Key string `json:"key,omitempty"`
}

// Steer pauses, resumes, promotes or aborts the rollout of a service.
type Steer struct {
	Service string            `json:"service"`
	Action  api.RolloutAction `json:"action"`
	Key     string            `json:"key,omitempty"` // see [Deploy]
}

// Rollback brings a kept revision back; see [api.RollbackRequest].
type Rollback struct {
	Service  string `json:"service"`
	Revision uint64 `json:"revision,omitempty"`
	Key      string `json:"key,omitempty"` // see [Deploy]
}

// DeployOne gives one instance a revision of its own, and results in that revision.
//
// With Bundle, the revision is the promoted one with that bundle, and a missing instance is created
// without weight. While the revision waits for its build, the instance stays as it is: the command
// has to be repeated afterwards. Without Bundle, an instance that has a revision of its own gets
// Revision instead, or the promoted one for 0.
type DeployOne struct {
	Ref      api.Ref `json:"ref"`
	Bundle   string  `json:"bundle,omitempty"`
	Revision uint64  `json:"revision,omitempty"`
}

// once has change work on a service, unless a command with that key has done so already.
func (t *txn) once(name, key string, change func(*draft) (changed bool, err error)) (any, error) {
	have, ok := t.services.get(name)
	if !ok {
		return nil, notFound("service", name)
	}
	d := t.draft(have)
	for _, first := range d.Requests {
		if first.Key != key {
			continue
		}
		// The sender follows the rollout that it has caused, which may have ended.
		if r := d.spec.Rollout; first.Rollout == 0 {
			d.spec.Rollout = nil
		} else if r == nil || r.Revision != first.Rollout {
			d.spec.Rollout = &api.Rollout{State: api.RolloutRolling, Revision: first.Rollout}
		}
		return &d.spec, nil
	}
	if changed, err := change(d); err != nil || !changed {
		return have.spec, err
	}
	return d.storeUnder(key), nil
}

func (d *draft) storeUnder(key string) *api.Service {
	if key != "" {
		d.Requests = last(append(d.Requests, request{key, cmp.Or(d.spec.Rollout, &api.Rollout{}).Revision}), keepRequests)
	}
	return d.store()
}

// checkBundle returns an error if a write gives a service a bundle that the cluster does not have.
func (t *txn) checkBundle(service, digest string) error {
	if have, ok := t.services.get(service); digest == api.BundleNone || ok && have.spec.Bundle == digest {
		return nil
	}
	if err := t.needBundle(digest); err != nil {
		field := api.FieldError{Field: "bundle", Got: digest, Want: "a bundle that was pushed to this cluster"}
		return &api.Error{Code: api.CodeInvalid, Message: err.Error(), Fields: []api.FieldError{field}}
	}
	return nil
}

func (c *Deploy) apply(t *txn) (any, error) {
	if c.Service == "" {
		return nil, noKey("service")
	}
	have, exists := t.services.get(c.Service)
	var s api.Service
	switch declared := c.Change.Service; {
	case declared == nil && !exists:
		return nil, notFound("service", c.Service)
	case declared == nil:
		s = *have.spec
	case exists && have.spec.Source == api.SourceFile:
		return nil, api.Errorf(api.CodeConflict, "service %s is declared in a server's tenement.toml: change it there", c.Service)
	default:
		s = *declared
	}
	s.Name, s.Bundle = c.Service, cmp.Or(c.Change.Bundle, s.Bundle)
	if err := c.setImage(&s); err != nil {
		return nil, err
	}
	if err := t.checkFiles(&s); err != nil {
		return nil, err
	}
	t.inherit(&s, have)
	if !exists {
		d := t.newDraft(&s)
		d.edit(&d.spec, &c.Change)
		return d.storeUnder(c.Key), nil
	}
	return t.once(c.Service, c.Key, func(d *draft) (bool, error) {
		if c.Change.Service != nil {
			d.keepEdits(&s)
		}
		d.edit(&s, &c.Change)
		changed := d.deploy(&s, c.Change.Image != "") || !maps.EqualFunc(d.Edited, have.history().Edited, equalPtr)
		if r := d.spec.Rollout; r != nil && c.Change.Lazy && !r.Lazy {
			r.Lazy, changed = true, true
		}
		return changed, nil
	})
}

// edit sets and removes the variables of a change in s.
func (d *draft) edit(s *api.Service, c *api.ServiceChange) {
	s.Env = writable(s.Env)
	for _, name := range slices.AppendSeq(slices.Clone(c.Unset), maps.Keys(c.Env)) {
		if _, again := d.Edited[name]; !again {
			d.Edited[name] = valueOf(s.Env, name)
		}
		setVariable(s.Env, name, valueOf(c.Env, name))
		if d.Edited[name] == nil && valueOf(s.Env, name) == nil {
			delete(d.Edited, name)
		}
	}
	addSecrets(s, c.SecretEnv)
}

// keepEdits gives s, which a tenement.toml declares, the variables as deploys have left them. The
// file wins for a variable that it has changed since.
func (d *draft) keepEdits(s *api.Service) {
	if len(d.Edited) == 0 {
		return
	}
	s.Env = writable(s.Env)
	var secret []string
	for name, declared := range d.Edited {
		if !equalPtr(declared, valueOf(s.Env, name)) {
			delete(d.Edited, name)
			continue
		}
		setVariable(s.Env, name, valueOf(d.spec.Env, name))
		if slices.Contains(d.spec.SecretEnv, name) {
			secret = append(secret, name)
		}
	}
	addSecrets(s, secret)
}

func setVariable(env map[string]string, name string, value *string) {
	if value == nil {
		delete(env, name)
	} else {
		env[name] = *value
	}
}

// addSecrets marks further variables as secret, and drops the marks of variables that are gone.
func addSecrets(s *api.Service, names []string) {
	if len(s.Env) == 0 { // as a declaration has it: a node would take an empty map for a change, and restart
		s.Env = nil
	}
	all := slices.DeleteFunc(slices.Concat(s.SecretEnv, names), func(name string) bool { return valueOf(s.Env, name) == nil })
	slices.Sort(all)
	s.SecretEnv = slices.Compact(all)
}

func (c *Steer) apply(t *txn) (any, error) {
	return t.once(c.Service, c.Key, func(d *draft) (bool, error) {
		refuse := func(why string) (bool, error) {
			return false, api.Errorf(api.CodeConflict, "%s the rollout of service %s: %s", c.Action, c.Service, why)
		}
		switch r := d.spec.Rollout; {
		case r == nil:
			return refuse("it has none; 'ten history " + c.Service + "' shows how the last one ended")
		case c.Action == api.ActionAbort && r.Phase == api.PhaseBack,
			c.Action == api.ActionPause && r.State == api.RolloutPaused,
			c.Action == api.ActionResume && r.State == api.RolloutRolling:
			return false, nil
		case r.Phase == api.PhaseBack:
			return refuse("it is going back")
		case c.Action == api.ActionAbort:
			return d.rollBack(0)
		case c.Action == api.ActionResume:
			d.resume()
		case c.Action == api.ActionPause && r.State == api.RolloutHalted:
			return refuse("it has halted already")
		case c.Action == api.ActionPause:
			d.setState(api.RolloutPaused, "")
		case c.Action != api.ActionPromote:
			return refuse("there is no such action")
		case r.Phase == api.PhaseBuild, r.Phase == api.PhaseFetch:
			return refuse("the servers don't have its bundle yet")
		default:
			d.setState(api.RolloutRolling, "")
			d.note(api.HistoryStep, "a user gives it to all instances")
			r.Phase, r.Forced = api.PhaseAll, true
			d.giveToAll()
		}
		return true, nil
	})
}

func (c *Rollback) apply(t *txn) (any, error) {
	return t.once(c.Service, c.Key, func(d *draft) (bool, error) {
		r := d.spec.Rollout
		if c.Revision != 0 || r == nil || r.Restores == 0 || r.Promoted == r.Revision {
			return d.rollBack(c.Revision)
		}
		// A rollback is under way. Taking it back would bring the revision that both senders want to leave.
		stands := r.State != api.RolloutRolling
		if stands {
			d.resume()
		}
		return stands, nil
	})
}

// rollBack brings back the revision with that number, or for 0 the last one that worked.
func (d *draft) rollBack(program uint64) (changed bool, err error) {
	s, r, name := d.service(), d.spec.Rollout, d.spec.Name
	if promoted := s.at(0); r != nil && r.Promoted != r.Revision && (program == 0 || program == promoted.Program()) {
		d.goBack(d.spec.WithProgramOf(promoted), api.RevisionRolledBack, "a user aborted the rollout")
		return true, nil
	}
	to := s.program(program)
	if program == 0 {
		to = s.newest(func(k *api.Service) bool {
			return k.Program() != d.spec.Program() && d.Fates[k.Program()] == api.RevisionPrevious
		})
	}
	switch {
	case to == s.spec, program == 0 && r != nil && r.Phase == api.PhaseBack: // it is there, or on its way
		return false, nil
	case to == nil && program == 0:
		return false, api.Errorf(api.CodeConflict, "roll back service %s: it has no earlier revision that worked", name)
	case to == nil:
		return false, api.Errorf(api.CodeNotFound, "roll back service %s: it keeps no revision %d; 'ten history %[1]s' lists those that it keeps", name, program)
	case to.Unbuilt():
		return false, api.Errorf(api.CodeConflict, "roll back service %s: revision %d was never built", name, program)
	case s.single(program):
		return false, api.Errorf(api.CodeConflict, "roll back service %s: revision %d belongs to single instances: deploy its bundle instead", name, program)
	}
	back := d.spec.WithProgramOf(to)
	addSecrets(back, d.spec.SecretEnv) // a variable that was made secret since then stays so
	d.start(back, api.HistoryRollback)
	return true, nil
}

func (c *DeployOne) apply(t *txn) (any, error) {
	have, ok := t.services.get(c.Ref.Service)
	if !ok {
		return nil, notFound("service", c.Ref.Service)
	}
	i, exists := t.listed(c.Ref)
	switch {
	case c.Ref.ID == "":
		return nil, noKey("ref.id")
	case c.Bundle == "":
		to := c.Revision
		if !have.single(to) || have.at(to).Unbuilt() {
			to = 0
		}
		if exists && have.single(i.ServiceRevision) {
			t.assign(i, to)
		}
		return have.at(to), nil
	case have.at(0).Image != "":
		return nil, api.Errorf(api.CodeConflict, "deploy a bundle to %s: its service runs an image", c.Ref)
	case exists && i.Fleet != "":
		return nil, memberConflict("deploy a bundle to", i)
	}
	err := cmp.Or(t.needBundle(c.Bundle), t.checkKind(&api.Service{Name: c.Ref.Service, Bundle: c.Bundle}))
	if err != nil {
		return nil, err
	}
	k := t.singleRevision(have, c)
	if k.Unbuilt() {
		return k, nil
	}
	if !exists {
		fresh := api.Instance{Service: c.Ref.Service, ID: c.Ref.ID, Desired: api.DesiredRunning, Weight: new(0), Source: api.SourceAPI}
		if i, err = t.putInstance(fresh, false); err != nil {
			return nil, err
		}
	}
	t.assign(i, k.Revision)
	return k, nil
}

// singleRevision returns the promoted revision with the command's bundle. It adds that revision,
// unless it was added since the last change of the service.
func (t *txn) singleRevision(have *service, c *DeployOne) *api.Service {
	promoted := have.at(0)
	k := *promoted
	k.Bundle = c.Bundle
	if same := have.newest(func(o *api.Service) bool {
		return have.single(o.Revision) && o.Revision > have.spec.Revision && o.SameProgram(&k)
	}); same != nil {
		return same
	}
	d := t.draft(have)
	k.Revision, k.ProgramRevision, k.UpdatedAt, k.Rollout, k.Built = t.at, t.at, t.now, nil, d.builtFor(&k)
	d.revisions, d.Fates[t.at] = append(d.revisions, &k), api.RevisionSingle
	d.noteOf(&k, api.HistoryRevision, "bundle "+api.ShortDigest(c.Bundle)+", for "+c.Ref.String()+" alone")
	d.store()
	return &k
}
