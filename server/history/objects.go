package history

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

func (t *teller) sayOf(c class, i *api.Instance, kind, text string) *Entry {
	return t.say(c, i.Ref().String(), api.Record{Kind: kind, Service: i.Service, ID: i.ID, Node: nodeName(t.Change, i.Node), Text: text})
}

func (t *teller) instance(ref api.Ref) {
	was, existed := t.Before.Instance(ref)
	is, exists := t.After.Instance(ref)
	listed := existed && was.RetiredAt == nil
	if !exists {
		if listed {
			t.sayOf(t.classOf(was), was, "removed", t.whyRemoved(was))
		}
		return
	}
	switch {
	case listed && is.RetiredAt != nil:
		t.sayOf(t.classOf(is), is, "removed", "it serves on while a route leads to it")
	case !listed && is.RetiredAt == nil:
		t.sayOf(t.classOf(is), is, "created", origin(is))
	case listed:
		if text := t.instanceChanges(was, is); text != "" {
			t.sayOf(t.classOf(is), is, "changed", text)
		}
	}
	if existed && was.Node != is.Node {
		t.placement(was, is)
	}
}

// classOf keeps instances that visitors and fleets make by the thousand from the decisions.
func (t *teller) classOf(i *api.Instance) class {
	if t.actor == "" || i.Fleet != "" && t.Command.PutInstance == nil {
		return routine
	}
	return decision
}

func origin(i *api.Instance) string {
	switch {
	case i.Source == api.SourceRequest:
		return "a request came for its host"
	case i.IsSpare():
		return "a spare of fleet " + i.Fleet + ", for a rollout"
	case i.Fleet != "":
		return "a member of fleet " + i.Fleet
	}
	return fmt.Sprintf("it is set to %s, with weight %d", desiredInWords(i.Desired), i.EffectiveWeight())
}

func (t *teller) whyRemoved(i *api.Instance) string {
	switch _, ok := t.After.Service(i.Service); {
	case !ok:
		return "its service was removed"
	case i.Fleet != "":
		return "fleet " + i.Fleet + " no longer needs it"
	case t.Command.SyncFile != nil:
		return "the file no longer declares it"
	}
	return ""
}

func (t *teller) instanceChanges(was, is *api.Instance) string {
	var d differences
	if was.Desired != is.Desired {
		d = append(d, "it is set to "+desiredInWords(is.Desired)+" and was set to "+desiredInWords(was.Desired))
	}
	d.value("weight", was.EffectiveWeight(), is.EffectiveWeight())
	if was.Pin != is.Pin {
		d.value("pin", nodeName(t.Change, was.Pin), nodeName(t.Change, is.Pin))
	}
	if was.Settings != is.Settings {
		a, b := cmp.Or(was.Settings, &api.Settings{}), cmp.Or(is.Settings, &api.Settings{})
		d.variables("variable", a.Env, b.Env)
		d.variables("secret variable", a.Sealed, b.Sealed)
		d.fields(a, b, "env", "secret_env", "sealed", "in_file")
	}
	return d.String()
}

func (t *teller) placement(was, is *api.Instance) {
	from, to, why := nodeName(t.Change, was.Node), nodeName(t.Change, is.Node), t.whyPlaced(is.Ref(), was.Node)
	why = reasonInWords(why, to)
	placed := "on " + to + ", because " + why
	if strings.HasPrefix(why, unknownReason) {
		placed = "on " + to + "; " + why
	}
	switch {
	case from != "":
		t.sayOf(decision, is, "moved", fmt.Sprintf("from %s to %s: %s", from, cmp.Or(to, "no server"), why)).From = from
	case was.Observed == nil:
		t.sayOf(routine, is, "placed", placed)
	default:
		t.sayOf(decision, is, "placed", placed)
	}
}

const unknownReason = "the reason is unknown, because a server runs an older ten"

func (t *teller) whyPlaced(ref api.Ref, from string) string {
	switch c := t.Command; {
	case c.DeleteNode != nil:
		return nodeName(t.Change, from) + " was removed from the cluster"
	case c.Adopt != nil:
		return "it is to go on with data that are there"
	case c.RestoreData != nil:
		return "its data are restored"
	case c.Place != nil && t.whys == nil:
		t.whys = make(map[api.Ref]string, len(c.Place.Placements))
		for _, p := range c.Place.Placements {
			t.whys[p.Ref] = p.Why
		}
	}
	if why := t.whys[ref]; why != "" {
		return why
	}
	switch n, ok := t.Before.Node(from); {
	case ok && !n.Reachable():
		return fmt.Sprintf("%s; %s was %s then", unknownReason, n.Name, n.Status)
	case ok && n.Eligibility == api.EligibilityDraining:
		return fmt.Sprintf("%s; %s was draining then", unknownReason, n.Name)
	}
	return unknownReason
}

// lifeOf tells of an object that was created, changed or removed. Was or is may be nil.
func lifeOf[T any](t *teller, name string, r api.Record, was, is *T, describe func(*T) string, compare func(*differences)) {
	var d differences
	switch {
	case was == nil && is == nil:
		return
	case was == nil:
		r.Kind, r.Text = "created", name+describe(is)
	case is == nil:
		r.Kind, r.Text = "removed", name+describe(was)
	default:
		if compare(&d); len(d) == 0 {
			return
		}
		if r.Kind, r.Text = "changed", d.String(); name != "service "+r.Service && name != "route "+r.Route { // else it is the record's subject
			r.Text = name + ": " + r.Text
		}
	}
	t.say(decision, name, r)
}

func (t *teller) service(name string) {
	was, _ := t.Before.Service(name)
	is, _ := t.After.Service(name)
	lifeOf(t, "service "+name, api.Record{Service: name}, was, is, func(*api.Service) string { return "" }, func(d *differences) {
		d.variables("variable", was.Env, is.Env)
		d.path("metrics", was.Metrics, is.Metrics)
		d.value("image", was.Image, is.Image)
		d.fields(was, is, "env", "metrics", "image", "rollout", "built", "program_revision", "source_node")
	})
	for n, e := range t.Timeline(name) {
		t.say(decision, name+" "+strconv.Itoa(n), api.Record{Kind: "rollout", Service: name, Text: e.String()})
	}
}

func (t *teller) fleet(ref api.Ref) {
	was, _ := t.Before.Fleet(ref)
	is, _ := t.After.Fleet(ref)
	describe := func(f *api.Fleet) string {
		return fmt.Sprintf(": replicas %d, weight %d", f.Replicas, f.EffectiveWeight())
	}
	lifeOf(t, "fleet "+ref.String(), api.Record{Service: ref.Service}, was, is, describe, func(d *differences) { d.fields(was, is) })
}

func (t *teller) route(name string) {
	was, _ := t.Before.Route(name)
	is, _ := t.After.Route(name)
	describe := func(r *api.Route) string {
		return ": " + strings.Join(slices.Concat(r.Hosts, r.Paths), " ") + " to " + cmp.Or(backends(r), "nothing")
	}
	lifeOf(t, "route "+name, api.Record{Route: name}, was, is, describe, func(d *differences) {
		d.value("hosts", strings.Join(was.Hosts, " "), strings.Join(is.Hosts, " "))
		d.value("paths", strings.Join(was.Paths, " "), strings.Join(is.Paths, " "))
		d.value("backends", backends(was), backends(is))
		d.fields(was, is, "hosts", "paths", "backends")
	})
}

// backends lists a route's backends with their weights, such as "web:v1=90 web:v2=10".
func backends(r *api.Route) string {
	all := make([]string, len(r.Backends))
	for i, b := range r.Backends {
		name := strings.TrimSuffix(b.Service+":"+cmp.Or(b.Instance, b.Fleet), ":")
		all[i] = fmt.Sprintf("%s=%d", name, *cmp.Or(b.Weight, new(api.DefaultWeight)))
	}
	return strings.Join(all, " ")
}

func (t *teller) token(id string) {
	was, _ := t.Before.Token(id)
	is, _ := t.After.Token(id)
	describe := func(k *api.Token) string {
		text := ": " + strings.TrimSpace(string(k.Role)+" "+k.Tenant)
		if k.Description != "" {
			text += ", " + strconv.Quote(k.Description)
		}
		return text
	}
	lifeOf(t, "token "+id, api.Record{}, was, is, describe, func(d *differences) { d.fields(was, is) })
}

func (t *teller) node(id string) {
	was, existed := t.Before.Node(id)
	is, exists := t.After.Node(id)
	name := nodeName(t.Change, id)
	say := func(kind, text string) {
		t.say(decision, id, api.Record{Kind: kind, Node: name, Text: text})
	}
	switch {
	case !exists:
		say("removed", "it was taken out of the cluster")
		return
	case !existed:
		say("joined", "it has joined the cluster, with ten "+is.Version)
		return
	case was.Status == is.Status:
	case is.Status == api.NodeDown:
		say("down", cmp.Or(is.StatusReason, "it does not answer"))
	case is.Status == api.NodeLeft:
		say("left", "it was stopped, and is expected back")
	case !was.Reachable():
		say("back", "it is up again")
	}
	if was.Eligibility != is.Eligibility {
		say(string(is.Eligibility), eligibilityInWords(was.Eligibility, is.Eligibility))
	}
	if was.Behind == "" && is.Behind != "" {
		say("behind", "it does not follow the cluster: "+is.Behind)
	} else if was.Behind != "" && is.Behind == "" {
		say("back", "it follows the cluster again")
	}
	var d differences
	d.value("name", was.Name, is.Name)
	d.value("version", was.Version, is.Version)
	d.fields(was, is, "name", "version", "eligibility", "status", "status_reason", "status_since", "deadline", "behind", "secret_ids")
	if len(d) > 0 {
		say("changed", d.String())
	}
}
