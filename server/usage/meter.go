package usage

import (
	"context"
	"crypto/rand"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// View is the part of the cluster's state that this package reads.
type View interface {
	Index() uint64
	Nodes() iter.Seq[*api.Node]
	Instance(api.Ref) (*api.Instance, bool)
	Instances(service string) iter.Seq[*api.Instance]
	InstancesOn(node string) iter.Seq[*api.Instance]
	ServiceOf(*api.Instance) (*api.Service, bool)
}

// Config is what a [Meter] reads. Only Groups may be nil.
type Config struct {
	DataDir string
	File    string // holds the figures from [Meter.Save] to the next meter's first sample
	Logger  *slog.Logger
	View    func() View
	Router  *route.Router
	PIDs    func() map[api.Ref]int
	Groups  Groups
	Sizes   *Sizes
	// CertificateEnds is as in [api.NodeUsage].
	CertificateEnds func() time.Time
	Now             func() time.Time
}

const (
	// Callers within shareFor of each other get the same figures.
	shareFor = time.Second
	// A report waits sizesWait for new sizes.
	sizesWait = 200 * time.Millisecond
)

// Meter measures one node.
type Meter struct {
	cfg Config

	mu        sync.Mutex
	sampled   time.Time // by cfg.Now
	began     time.Time // the same moment by the real clock, in which processors work
	machine   load
	node      api.NodeUsage
	traffic   window
	programs  programs
	windows   map[api.Ref]window
	revisions map[revision]window

	nodes, services, instances history

	// rows are the instances with any figure. Each change of one takes the next version. Removing one
	// begins a new epoch.
	rows    map[api.Ref]*row
	cursor  Cursor
	lively  map[api.Ref]bool // the rows that had a program or traffic when they were last written
	checked uint64           // the index of the view whose removals the rows follow
	certs   time.Time        // when CertificateEnds was asked
}

type revision struct {
	service string
	number  uint64
}

type row struct {
	api.InstanceUsage
	version uint64
}

// NewMeter returns a meter that has not sampled yet.
func NewMeter(cfg Config) *Meter {
	return &Meter{
		cfg: cfg, programs: programs{}, windows: map[api.Ref]window{}, revisions: map[revision]window{},
		nodes: history{most: steps}, services: history{most: serviceEntries}, instances: history{most: instanceEntries},
		rows: map[api.Ref]*row{}, cursor: Cursor{Epoch: rand.Text()},
	}
}

// Run samples at the beginning of each slot until ctx ends. So no sample covers two slots or steps.
func (m *Meter) Run(ctx context.Context) {
	for {
		m.mu.Lock()
		m.sample()
		wait := m.sampled.Truncate(slotTime).Add(slotTime).Sub(m.sampled)
		m.mu.Unlock()
		if !within.Pause(ctx, wait+time.Millisecond) {
			return
		}
	}
}

// freshen samples, unless that was just done. m.mu is held.
func (m *Meter) freshen() {
	if m.cfg.Now().Sub(m.sampled).Abs() >= shareFor {
		m.sample()
	}
}

// sample books all that has happened since the last sample. m.mu is held.
func (m *Meter) sample() {
	if m.sampled.IsZero() {
		m.restore()
	}
	now, elapsed := m.cfg.Now(), time.Since(m.began)
	from := m.sampled
	if from.IsZero() {
		elapsed = 0
	}
	if now.Sub(from).Abs() > 2*slotTime { // the first sample, or the clock has jumped
		from = now
	}
	m.sampled, m.began = now, time.Now()

	node, services, instances := new(Figures), sampled{}, sampled{}
	m.sampleMachine(elapsed)
	m.programs.sample(m.cfg.PIDs(), m.cfg.Groups, elapsed)
	for ref, p := range m.programs {
		f := Figures{CPU: p.spent.Seconds(), Memory: p.memory}
		instances.of(ref).add(f)
		services.of(api.Ref{Service: ref.Service}).add(f)
	}
	node.CPU, node.Memory = m.machine.spent.Seconds(), m.machine.memory
	m.sampleRequests(from, node, services, instances)
	m.nodes.add(from, elapsed, sampled{{}: node})
	m.services.add(from, elapsed, services)
	m.instances.add(from, elapsed, instances)
	m.traffic = m.traffic.add(from, node.Traffic()).trim(now)
	trimAll(m.windows, now)
	trimAll(m.revisions, now)
	m.writeRows()
}

func trimAll[K comparable](all map[K]window, now time.Time) {
	for key, w := range all {
		if all[key] = w.trim(now); all[key] == nil {
			delete(all, key)
		}
	}
}

func (m *Meter) sampleMachine(elapsed time.Duration) {
	count, busy := proc.Processors()
	memory := proc.Numbers("/proc/meminfo")
	m.machine.note(busy, api.Size(memory["MemTotal"]-memory["MemAvailable"]), elapsed)
	n := &m.node
	n.CPU, n.CPUs = min(rounded(m.machine.cpu), float64(count)), count
	n.Memory, n.MemoryTotal = m.machine.memory, api.Size(memory["MemTotal"])
}

func (m *Meter) sampleRequests(from time.Time, node *Figures, services, instances sampled) {
	taken, v := m.cfg.Router.Take(), m.cfg.View()
	node.StandIns, node.Errors = taken.StandIns, taken.StandIns
	for i := range taken.Revisions {
		r := &taken.Revisions[i]
		f := Figures{Counts: r.Counts, Latencies: &r.Latencies}
		node.add(f)
		services.of(api.Ref{Service: r.Service}).add(f)
		key := revision{r.Service, r.Revision}
		if s, ok := v.ServiceOf(&api.Instance{Service: r.Service, ServiceRevision: r.Revision}); ok && s.Revision == r.Revision {
			key.number = s.Program()
		}
		m.revisions[key] = m.revisions[key].add(from, r.Traffic())
	}
	for ref, c := range taken.Instances {
		instances.of(ref).Counts = c
		node.Wakes += c.Wakes
		services.of(api.Ref{Service: ref.Service}).Wakes += c.Wakes
		if _, exists := v.Instance(ref); !exists || c.Traffic().Requests == 0 {
			continue
		}
		m.windows[ref] = m.windows[ref].add(from, c.Traffic())
		last := m.cfg.Router.LastRequest(ref)
		if last.Before(from) { // no program has seen the request
			last = m.sampled
		}
		m.change(ref, func(u *api.InstanceUsage) { u.LastUsed = last.UTC().Truncate(time.Second) })
	}
}

// change changes the row of an instance.
func (m *Meter) change(ref api.Ref, f func(*api.InstanceUsage)) {
	r := m.rows[ref]
	if r == nil {
		r = &row{InstanceUsage: api.InstanceUsage{Service: ref.Service, ID: ref.ID}}
	}
	before := r.InstanceUsage
	if f(&r.InstanceUsage); r.InstanceUsage != before {
		m.cursor.Version++
		m.rows[ref], r.version = r, m.cursor.Version
	}
}

// writeRows updates the rows of the instances that have a program or traffic, or had one of them.
func (m *Meter) writeRows() {
	v, lively := m.cfg.View(), map[api.Ref]bool{}
	write := func(ref api.Ref) {
		if _, exists := v.Instance(ref); !exists || lively[ref] {
			return
		}
		m.change(ref, func(u *api.InstanceUsage) {
			u.Traffic, u.Rate = m.windows[ref].read(m.sampled)
			u.CPU, u.Memory = 0, 0
			if p := m.programs[ref]; p != nil {
				u.CPU, u.Memory = rounded(p.cpu), p.memory
			}
		})
		if m.programs[ref] != nil || m.windows[ref] != nil {
			lively[ref] = true
		}
	}
	for _, refs := range []iter.Seq[api.Ref]{maps.Keys(m.programs), maps.Keys(m.windows), maps.Keys(m.lively)} {
		for ref := range refs {
			write(ref)
		}
	}
	m.lively = lively
	m.writeSizes(v)
	m.forgetRemoved(v)
}

func (m *Meter) writeSizes(v View) {
	for ref, size := range m.cfg.Sizes.takeChanged() {
		if _, exists := v.Instance(ref); exists {
			m.change(ref, func(u *api.InstanceUsage) { u.Disk = size })
		}
	}
}

func (m *Meter) forgetRemoved(v View) {
	if m.checked == v.Index() {
		return
	}
	m.checked = v.Index()
	before := len(m.rows)
	for ref := range m.rows {
		if _, exists := v.Instance(ref); !exists {
			delete(m.rows, ref)
			delete(m.windows, ref)
		}
	}
	if len(m.rows) < before {
		m.cursor.Epoch = rand.Text()
	}
}

// Cursor names the rows that a caller has. The zero Cursor has none.
type Cursor struct {
	Epoch   string `json:"epoch,omitempty"`
	Version uint64 `json:"version,omitempty"`
}

// Report is a node's part of the usage.
type Report struct {
	Node      api.NodeUsage       `json:"node"`
	Revisions []api.RevisionUsage `json:"revisions,omitempty"`
	// Instances are the rows that have changed since the caller's cursor. They are all rows if Cursor
	// has another epoch. They include the requests that this node has counted for others' instances.
	Instances []api.InstanceUsage `json:"instances,omitempty"`
	Cursor    Cursor              `json:"cursor"`
}

// Report returns the node's present figures.
func (m *Meter) Report(ctx context.Context, since Cursor) Report {
	m.cfg.Sizes.Refresh(ctx, sizesWait)
	disk, total := space(m.cfg.DataDir)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.freshen()
	m.writeSizes(m.cfg.View())
	if m.sampled.Sub(m.certs).Abs() >= slotTime {
		m.node.CertificateEnds, m.certs = m.cfg.CertificateEnds(), m.sampled
	}
	out := Report{Node: m.node, Cursor: m.cursor}
	out.Node.Disk, out.Node.DiskTotal = disk, total
	out.Node.Traffic, out.Node.Rate = m.traffic.read(m.sampled)
	for key, w := range m.revisions {
		t, _ := w.read(m.sampled)
		out.Revisions = append(out.Revisions, api.RevisionUsage{Service: key.service, Revision: key.number, Traffic: t})
	}
	if since == m.cursor {
		return out
	}
	for _, r := range m.rows {
		if since.Epoch != m.cursor.Epoch || r.version > since.Version {
			out.Instances = append(out.Instances, r.InstanceUsage)
		}
	}
	return out
}

// space measures a directory's file system as df does: the blocks that are reserved for root do not
// count. Both sizes are 0 if they are unknown.
func space(dir string) (used, total api.Size) {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil {
		return 0, 0
	}
	used = api.Size(fs.Blocks-fs.Bfree) * api.Size(fs.Bsize)
	return used, used + api.Size(fs.Bavail)*api.Size(fs.Bsize)
}

// Past returns the node's part of a series. It ignores q.Node.
func (m *Meter) Past(q api.SeriesQuery) Past {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.freshen()
	switch {
	case q.ID != "":
		return m.instances.read(q.Service, q.ID)
	case q.Service != "":
		return m.services.read(q.Service, "")
	default:
		return m.nodes.read("", "")
	}
}
