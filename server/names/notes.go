package names

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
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
		why = fmt.Sprintf("there is no instance %s, and a call creates none; 'ten spawn %[1]s' does", call.To)
	default:
		reason, why = refusedRule, k.whyRefused(call)
	}
	k.metrics.refused.WithLabelValues(reason).Inc()
	k.tell(call.From, Host(call.To)+" leads nowhere: "+why)
}

func (k *Keeper) whyRefused(call route.Call) string {
	var have []api.Callers
	if s, ok := k.cfg.Router.Service(call.To.Service); ok {
		if spec := s.Spec(); spec != nil {
			have = spec.Allow
		}
	}
	what := fmt.Sprintf("%s may not call %s, if that exists", call.From, call.To)
	if call.To.ID == "" {
		what = fmt.Sprintf("%s has no instance that %s may call", call.To.Service, call.From)
	}
	// The present entries are not shown: they may name tenants.
	how := fmt.Sprintf("add %s to allow", strconv.Quote(call.From.String()))
	if len(have) == 0 || have[0] == api.CallersNone {
		entries := []string{strconv.Quote(call.From.String())}
		if len(have) == 0 {
			entries = append(entries, `"*:{id}"`) // allow replaces the default
		}
		how = "set allow = [" + strings.Join(entries, ", ") + "]"
	}
	return fmt.Sprintf("%s. To let it call every instance of %s, %s in [service.%[2]s]", what, call.To.Service, how)
}
