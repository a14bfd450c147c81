package schedule

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// group is instances that are spread together: a fleet, or all other instances of a service.
// Instances with limits of their own are a variant of their group. A variant has other needs, and
// is counted and spread with the whole group.
type group struct {
	whole   *group   // the group that it is a variant of, else itself
	limits  [6]int64 // of a variant; see [api.Settings.Limits]
	service *api.Service
	fleet   string
	rules   *api.PlacementRules
	need    amounts
	ports   []int // see [portsOf]
	load    load
	hash    uint64
	total   int  // of the whole group: its instances, wherever they are
	alone   bool // stands for groups of one each, with nothing to spread; see [planner.mergeSingles]

	// The following is only set if the plan has work for the group.
	class *class
	here  counts // its instances, by node
	// away counts the instances that the group keeps away from, in the order of its rules;
	// avoiders counts those that keep away from it.
	away     []counts
	avoiders counts
	// counted are all counts that include the instances of the group.
	counted []counts
}

type groupKey struct{ service, fleet string }

type variantKey struct {
	whole  *group
	limits [6]int64
}

// groupOf returns the group of an instance; nil for one without a service.
func (p *planner) groupOf(i *api.Instance, last *group) *group {
	g := p.wholeGroupOf(i, last)
	if i.Settings == nil || g == nil || i.Settings.Limits() == g.limits {
		return g
	}
	key := variantKey{g, i.Settings.Limits()}
	v, ok := p.variants[key]
	if !ok {
		v = &group{whole: g, limits: key.limits, service: i.Settings.Over(g.service), fleet: g.fleet, rules: g.rules, ports: g.ports, hash: g.hash}
		v.weigh()
		p.variants[key] = v
	}
	return v
}

func (p *planner) wholeGroupOf(i *api.Instance, last *group) *group {
	if last != nil && last.service.Name == i.Service && last.fleet == i.Fleet {
		return last.whole
	}
	key := groupKey{i.Service, i.Fleet}
	g, ok := p.groups[key]
	if !ok {
		g = p.newGroup(key)
		p.groups[key] = g
	}
	return g
}

func (p *planner) newGroup(key groupKey) *group {
	s, ok := p.view.Service(key.service)
	if !ok {
		return nil
	}
	rules := s.Placement
	if key.fleet != "" {
		if f, ok := p.view.Fleet(api.Ref{Service: key.service, ID: key.fleet}); ok && f.Placement != nil {
			rules = f.Placement
		}
	}
	g := &group{
		service: s,
		fleet:   key.fleet,
		rules:   rules.WithDefaults(),
		ports:   portsOf(p.view, s),
		hash:    hash(key.service, key.fleet),
	}
	g.whole = g
	g.weigh()
	for _, name := range g.rules.AntiAffinity {
		p.named[name] = append(p.named[name], g)
	}
	return g
}

// weigh works out what an instance of the group takes of a node.
func (g *group) weigh() {
	g.need = needs(g.service)
	g.load = load{mebibytes: (g.need.memory + 1<<20 - 1) >> 20, shares: g.need.cpu}
	if g.load.mebibytes == 0 {
		g.load.mebibytes = nominalMebibytes
	}
	if g.load.shares == 0 {
		g.load.shares = nominalShares
	}
}

// needs returns the most that an instance of a service may use.
func needs(s *api.Service) amounts {
	a := amounts{memory: int64(s.MemoryLimit), cpu: int64(s.CPUShares), storage: int64(s.StorageQuota)}
	if s.Isolation == api.IsolationFirecracker || s.Isolation == api.IsolationQEMU {
		a.memory = int64(s.Memory)
	}
	return a
}

// needFor returns what one instance needs; a held one, which is stopped, only keeps its data.
func (g *group) needFor(held bool) amounts {
	if held {
		return amounts{storage: g.need.storage}
	}
	return g.need
}

func (b *batch) need() amounts { return b.group.needFor(b.held) }

// name returns the name of the group: web, or web:blue for a fleet.
func (g *group) name() string {
	if g.fleet == "" {
		return g.service.Name
	}
	return g.service.Name + ":" + g.fleet
}

// level returns what the group is spread over. Packing nodes excludes spreading over them, so a
// group that packs is only spread if its rules say so.
func (g *group) level() int {
	switch {
	case g.alone:
		return levelNone
	case g.rules.SpreadBy == api.SpreadByZone:
		return levelZone
	case g.rules.SpreadBy == api.SpreadByRegion:
		return levelRegion
	case g.packs():
		return levelNone
	default:
		return levelNode
	}
}

func (g *group) packs() bool { return g.rules.Strategy == api.StrategyBinpack }

// count adds d to all counts of the group's instances on a node.
func (g *group) count(n, d int32) {
	for _, c := range g.counted {
		c[n] += d
	}
}

// shape says which groups of one are interchangeable: those of the same shape.
type shape struct {
	batchKey
	class    *class
	need     amounts
	strategy api.Strategy
	stop     bool
	persist  bool
}

// mergeSingles merges the batches of groups that have a single instance and the same shape.
// Such an instance is spread over nothing, so that the nodes need not be looked at for each of
// them. Groups with a fixed port keep their batches. So do those with anti-affinity, of their own
// or of others to them.
func (p *planner) mergeSingles() {
	merged := map[shape]*batch{}
	for key, b := range p.batches {
		g := b.group
		if g.whole.total > 1 || len(g.ports) > 0 || len(g.rules.AntiAffinity) > 0 || len(p.named[g.service.Name]) > 0 {
			continue
		}
		s := shape{
			batchKey: key, class: p.classOf(g), need: g.need, strategy: g.rules.Strategy,
			stop: g.service.Disconnect() == api.DisconnectStop, persist: g.service.Persist(),
		}
		s.group = nil
		all, ok := merged[s]
		if !ok {
			all = &batch{batchKey: key}
			merged[s] = all
		}
		if compareGroups(g, all.group) < 0 {
			all.group = g
		}
		all.items = append(all.items, b.items...)
		delete(p.batches, key)
	}
	for _, b := range merged {
		g := *b.group
		g.alone = true
		b.group = &g
		p.batches[b.batchKey] = b
	}
}

func compareGroups(a, b *group) int {
	return cmp.Or(strings.Compare(a.service.Name, b.service.Name), strings.Compare(a.fleet, b.fleet), slices.Compare(a.limits[:], b.limits[:]))
}

// countInstances counts instances by node, for the groups that have work.
func (p *planner) countInstances() {
	scan := map[string]bool{}
	for _, b := range p.batches {
		g := b.group
		if g.class != nil {
			continue
		}
		g.class = p.classOf(g)
		if g.alone {
			continue
		}
		if g.whole.here == nil {
			g.whole.here = counts{}
		}
		g.here = g.whole.here
		scan[g.service.Name] = true
		g.avoiders = countsFor(p.avoiders, g.service.Name)
		for _, other := range p.named[g.service.Name] {
			scan[other.service.Name] = true
		}
		for _, name := range g.rules.AntiAffinity {
			g.away = append(g.away, countsFor(p.present, name))
			scan[name] = true
		}
	}
	for _, g := range p.groups {
		if g != nil && len(g.ports) > 0 {
			scan[g.service.Name] = true
		}
		if g != nil && scan[g.service.Name] {
			g.counted = p.countsOf(g)
		}
	}
	for _, v := range p.variants {
		v.counted = v.whole.counted
	}
	for name := range scan {
		var g *group
		for i := range p.view.Instances(name) {
			if g = p.groupOf(i, g); g == nil || len(g.counted) == 0 {
				continue
			}
			if f, at := p.fateOf(g.service, i); !f.lost() {
				g.count(at, 1)
			}
			if i.Previous != nil && i.Previous.Node != i.Node {
				if n, ok := p.byID[i.Previous.Node]; ok {
					g.count(n, 1)
				}
			}
		}
	}
}

// countsFor returns the counts of a service or a port, which it adds if they are missing.
func countsFor[K comparable](all map[K]counts, name K) counts {
	c, ok := all[name]
	if !ok {
		c = counts{}
		all[name] = c
	}
	return c
}

func (p *planner) countsOf(g *group) []counts {
	var all []counts
	if g.here != nil {
		all = append(all, g.here)
	}
	for _, port := range g.ports {
		all = append(all, countsFor(p.ports, port))
	}
	if c, ok := p.present[g.service.Name]; ok {
		all = append(all, c)
	}
	for _, name := range g.rules.AntiAffinity {
		if c, ok := p.avoiders[name]; ok {
			all = append(all, c)
		}
	}
	return all
}

// class is shared by groups that ask the same of a node, apart from the room and the neighbours
// there.
type class struct {
	holds    []func(*api.Node) bool // the constraints
	reasons  []reason               // by node: why not, zero if it could
	open     []int32                // the nodes that could
	affinity []int32                // by node: the weights of all affinities that match
}

func (p *planner) classOf(g *group) *class {
	key := classKey(g)
	if c, ok := p.classes[key]; ok {
		return c
	}
	c := &class{
		reasons:  make([]reason, len(p.nodes)),
		affinity: make([]int32, len(p.nodes)),
	}
	p.classes[key] = c
	for _, k := range g.rules.Constraints {
		c.holds = append(c.holds, k.Compile())
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		c.reasons[i] = n.shut
		if n.shut.kind == none {
			c.reasons[i] = unsuited(n.Node, g.service, c.holds)
		}
		if c.reasons[i].kind == none {
			c.open = append(c.open, int32(i))
		}
	}
	for _, a := range g.rules.Affinities {
		match := a.Match.Compile()
		for _, i := range c.open {
			if match(p.nodes[i].Node) {
				c.affinity[i] += int32(a.Weight)
			}
		}
	}
	return c
}

func classKey(g *group) string {
	var b strings.Builder
	b.WriteString(string(g.service.Isolation))
	for _, level := range g.service.IsolationFallbacks {
		b.WriteByte('|')
		b.WriteString(string(level))
	}
	if g.service.Image != "" {
		b.WriteString("+image")
	}
	if g.service.Network == api.NetworkPrivate {
		b.WriteString("+network")
	}
	for _, field := range g.service.HardLimits() {
		b.WriteByte('+')
		b.WriteString(field)
	}
	for _, k := range g.rules.Constraints {
		b.WriteByte('\n')
		b.WriteString(string(k))
	}
	for _, a := range g.rules.Affinities {
		b.WriteByte('\n')
		b.WriteByte(0)
		b.WriteString(strconv.Itoa(a.Weight))
		b.WriteByte(' ')
		b.WriteString(string(a.Match))
	}
	return b.String()
}
