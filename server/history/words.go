package history

import (
	"cmp"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// settingInWords names a sealed value.
func settingInWords(name string) string {
	return cmp.Or(map[string]string{
		"backup-plan": "the plan for backups", "backup-record": "the list of backups", "acme": "the settings for certificates",
	}[name], "the cluster's setting "+name)
}

// changeInWords tells of a field whose values are not shown.
func changeInWords(field string) string {
	return cmp.Or(map[string]string{
		"bundle": "it has new files", "args": "its arguments have changed", "command": "its command has changed", "jobs": "its jobs have changed",
	}[field], "its setting "+field+" has changed")
}

// desiredInWords completes "it is set to".
func desiredInWords(d api.Desired) string {
	return cmp.Or(map[api.Desired]string{api.DesiredRunning: "run", api.DesiredAsleep: "sleep", api.DesiredStopped: "stay stopped"}[d], string(d))
}

func eligibilityInWords(was, is api.Eligibility) string {
	switch {
	case is == api.EligibilityDraining:
		return "its instances are to move to other servers"
	case is != api.EligibilityEligible:
		return "it keeps its instances, and takes no new ones"
	case was == api.EligibilityDraining:
		return "it takes instances again, after a drain"
	}
	return "it takes new instances again"
}

// reasonInWords makes a sentence of the scheduler's "CAUSE: CHOICE", which is worded for the table of a
// plan. It keeps the parts that it does not know.
func reasonInWords(why, to string) string {
	at := strings.LastIndex(why, ": ")
	if at < 0 {
		return why
	}
	cause, choice := why[:at], why[at+2:]
	cause = cmp.Or(map[string]string{"new": "it is new", "on no node": "it had no server"}[cause], cause)
	cause = strings.TrimSuffix(strings.TrimSuffix(cause, ", new first"), ", old first")
	if choice == "the only node that can take it" {
		choice = to + " is the only server that can take it"
	} else if rest, ok := strings.CutPrefix(choice, "best of "); ok {
		count, figures, _ := strings.Cut(rest, " nodes")
		if choice = to + " suits it best of " + count + " servers"; figures != "" {
			choice += " (" + strings.TrimPrefix(figures, ", ") + ")"
		}
	}
	return cause + ", and " + choice
}
