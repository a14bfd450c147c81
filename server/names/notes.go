package names

import (
	"errors"
	"fmt"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// An instance's log gets each line once in a period, and at most maxNotes lines.
const (
	notePeriod = time.Minute
	maxNotes   = 10
)

// notes holds the lines that an instance was told in the present period.
type notes struct {
	networks int
	since    time.Time
	told     map[string]bool
}

// addNotes and dropNotes need mu.
func (k *Keeper) addNotes(ref api.Ref) {
	if k.notes[ref] == nil {
		k.notes[ref] = &notes{}
	}
	k.notes[ref].networks++
}

func (k *Keeper) dropNotes(ref api.Ref) {
	if k.notes[ref].networks--; k.notes[ref].networks == 0 {
		delete(k.notes, ref)
	}
}

func (k *Keeper) isNews(ref api.Ref, line string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := k.notes[ref]
	if n == nil {
		return false
	}
	if n.told == nil || time.Since(n.since) > notePeriod {
		n.since, n.told = time.Now(), map[string]bool{}
	}
	if n.told[line] || len(n.told) >= maxNotes {
		return false
	}
	n.told[line] = true
	return true
}

// tell writes a line to an instance's log. A job or a build has none, and its line goes to the server's.
func (k *Keeper) tell(ref api.Ref, line string) {
	if k.isNews(ref, line) && k.cfg.Tell(ref, line) != nil && k.logLimit.Allow() {
		k.cfg.Logger.Warn("a call has failed", "instance", ref, "reason", line)
	}
}

func (c *caller) tell(line string) { c.keeper.tell(c.ref, line) }

// refused counts a refused call and tells why. A tenant may read its log, so the line is the same whether
// or not another tenant exists. short says that the name did not end in .internal.
func (k *Keeper) refused(call route.Call, err error, short bool) {
	reason, why, unknown := refusedUnknown, "", errors.Is(err, route.ErrNoService)
	switch {
	case call.To.ID != "" && (isTopLevel(call.To.Service) && (short || unknown) || short && unknown):
		return // most likely an outside name
	case unknown:
		why = "there is no service " + call.To.Service
	case errors.Is(err, route.ErrNoInstance):
		why = noInstance(call.To)
	case k.lacksNamesake(call):
		why = noInstance(api.Ref{Service: call.To.Service, ID: call.From.ID}) + ". It may call no other instance of " + call.To.Service
	default:
		reason, why = refusedRule, k.whyRefused(call)
	}
	k.metrics.refused.WithLabelValues(reason).Inc()
	k.tell(call.From, Host(call.To)+" leads nowhere: "+why)
}

func noInstance(ref api.Ref) string {
	return fmt.Sprintf("there is no instance %s, and a call creates none; 'ten spawn %[1]s' does", ref)
}

// lacksNamesake reports whether a call to a service would work if it had an instance with the caller's id.
func (k *Keeper) lacksNamesake(call route.Call) bool {
	if call.To.ID != "" {
		return false
	}
	call.To.ID = call.From.ID
	_, err := k.cfg.Router.Reach(call)
	return errors.Is(err, route.ErrNoInstance)
}

// whyRefused advises only an entry for the caller's own id. Any other would open every tenant's instance.
// The present entries are not shown: they may name tenants.
func (k *Keeper) whyRefused(call route.Call) string {
	what := fmt.Sprintf("%s may not call %s, if that exists", call.From, call.To)
	if call.To.ID == "" {
		what = fmt.Sprintf("%s has no instance that %s may call", call.To.Service, call.From)
	} else if call.To.ID != call.From.ID {
		return fmt.Sprintf("%s. The ids differ, and allow in [service.%s] does not let it in", what, call.To.Service)
	}
	return fmt.Sprintf(`%s. To let it call %s:%s, put "%s:{id}" into allow in [service.%[2]s]`, what, call.To.Service, call.From.ID, call.From.Service)
}
