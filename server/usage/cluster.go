package usage

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/tenement-fleet/tenement/api"
)

// answerWait is how long a node has to answer.
const answerWait = time.Second

// Nodes asks the meter of any node, this one included.
type Nodes interface {
	Report(ctx context.Context, node string, since Cursor) (Report, error)
	Past(ctx context.Context, node string, q api.SeriesQuery) (Past, error)
}

// Cluster puts the figures of all nodes together.
type Cluster struct {
	self  string
	view  func() View
	nodes Nodes
	now   func() time.Time

	mu       sync.Mutex // held while the nodes are asked, so that callers share the answers
	last     api.Usage  // without instances
	gathered time.Time
	copies   map[string]*rows
	heard    map[string]*rows // the copies of the nodes that have answered
	// instances are those of last. The pointer is weak, because every sleeper has a row there.
	instances weak.Pointer[[]api.InstanceUsage]
}

// rows is the copy of a node's rows.
type rows struct {
	cursor Cursor
	all    map[api.Ref]api.InstanceUsage
}

// NewCluster returns the cluster as the node with the id self sees it.
func NewCluster(self string, view func() View, nodes Nodes, now func() time.Time) *Cluster {
	return &Cluster{self: self, view: view, nodes: nodes, now: now}
}

// askAll asks nodes at once. It returns the answers by id, and the names of the nodes without one. It
// does not wait for a node that is known to be away.
func askAll[T any](ctx context.Context, self string, nodes []*api.Node, ask func(context.Context, string) (T, error)) (answers map[string]T, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers = map[string]T{}
	for _, n := range nodes {
		if !n.Reachable() && n.ID != self {
			continue
		}
		wg.Go(func() {
			if got, err := ask(ctx, n.ID); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[n.ID] = got
			}
		})
	}
	wg.Wait()
	for _, n := range nodes {
		if _, ok := answers[n.ID]; !ok {
			silent = append(silent, n.Name)
		}
	}
	slices.Sort(silent)
	return answers, silent
}

// Usage returns what the cluster uses, sorted by name. With an id it returns only At and the instances
// with that id. The result is the caller's own.
func (c *Cluster) Usage(ctx context.Context, id string) api.Usage {
	c.mu.Lock()
	u := c.current(ctx)
	all := c.instances.Value()
	if all == nil {
		v := c.view()
		count := 0
		for range v.Instances("") {
			count++
		}
		list := slices.AppendSeq(make([]api.InstanceUsage, 0, count), instancesOf(v, c.heard))
		all, c.instances = &list, weak.Make(&list)
	}
	c.mu.Unlock()
	if id == "" {
		u.Instances = slices.Clone(*all)
		return u
	}
	own := api.Usage{At: u.At, Instances: []api.InstanceUsage{}}
	for i := range *all {
		if (*all)[i].ID == id {
			own.Instances = append(own.Instances, (*all)[i])
		}
	}
	return own
}

// Select is [Cluster.Usage] with only the instances that keep accepts. The others take no memory.
func (c *Cluster) Select(ctx context.Context, keep func(api.InstanceUsage) bool) api.Usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.current(ctx)
	for in := range instancesOf(c.view(), c.heard) {
		if keep(in) {
			u.Instances = append(u.Instances, in)
		}
	}
	return u
}

// current asks the nodes, unless that was just done. It returns a copy of c.last. c.mu is held.
func (c *Cluster) current(ctx context.Context) api.Usage {
	if c.now().Sub(c.gathered).Abs() >= shareFor {
		c.last = c.gather(context.WithoutCancel(ctx)) // a caller that leaves must not silence nodes for the others
		c.gathered, c.instances = c.now(), weak.Pointer[[]api.InstanceUsage]{}
	}
	u := c.last
	u.Nodes, u.Revisions, u.Silent = slices.Clone(u.Nodes), slices.Clone(u.Revisions), slices.Clone(u.Silent)
	return u
}

func (c *Cluster) gather(ctx context.Context) api.Usage {
	nodes := slices.SortedFunc(c.view().Nodes(), func(a, b *api.Node) int { return cmp.Compare(a.Name, b.Name) })
	copies := make(map[string]*rows, len(nodes))
	for _, n := range nodes {
		copies[n.ID] = cmp.Or(c.copies[n.ID], &rows{})
	}
	c.copies = copies
	reports, silent := askAll(ctx, c.self, nodes, func(ctx context.Context, node string) (Report, error) {
		return c.nodes.Report(ctx, node, copies[node].cursor)
	})
	out := api.Usage{At: c.now().UTC(), Silent: silent}
	heard, revisions := map[string]*rows{}, map[revision]api.Traffic{}
	for _, n := range nodes {
		r, ok := reports[n.ID]
		if !ok {
			continue
		}
		r.Node.ID, r.Node.Name = n.ID, n.Name
		out.Nodes = append(out.Nodes, r.Node)
		heard[n.ID] = copies[n.ID]
		heard[n.ID].update(r)
		for _, u := range r.Revisions {
			key := revision{u.Service, u.Revision}
			revisions[key] = sum(revisions[key], u.Traffic)
		}
	}
	for key, t := range revisions {
		out.Revisions = append(out.Revisions, api.RevisionUsage{Service: key.service, Revision: key.number, Traffic: t})
	}
	slices.SortFunc(out.Revisions, func(a, b api.RevisionUsage) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Revision, b.Revision))
	})
	c.heard = heard
	return out
}

func (r *rows) update(report Report) {
	if r.all == nil || report.Cursor.Epoch != r.cursor.Epoch {
		r.all = make(map[api.Ref]api.InstanceUsage, len(report.Instances))
	}
	r.cursor = report.Cursor
	for _, u := range report.Instances {
		r.all[api.Ref{Service: u.Service, ID: u.ID}] = u
	}
}

// instancesOf yields a row for each instance that is not on a silent node. Requests are added over all
// nodes: an instance may have moved, and another node may have answered in its place.
func instancesOf(v View, heard map[string]*rows) iter.Seq[api.InstanceUsage] {
	nodes := slices.Collect(maps.Values(heard))
	return func(yield func(api.InstanceUsage) bool) {
		for in := range v.Instances("") {
			owner := heard[in.Node]
			s, ok := v.ServiceOf(in)
			if !ok || in.RetiredAt != nil || owner == nil && in.Node != "" {
				continue
			}
			u := api.InstanceUsage{Service: in.Service, ID: in.ID, Node: in.Node, MemoryLimit: s.MemoryLimit, Quota: s.StorageQuota}
			if own := in.Settings; own != nil {
				u.MemoryLimit, u.Quota = cmp.Or(own.MemoryLimit, u.MemoryLimit), cmp.Or(own.StorageQuota, u.Quota)
			}
			for _, node := range nodes {
				part, ok := node.all[in.Ref()]
				if !ok {
					continue
				}
				u.Traffic, u.Rate = sum(u.Traffic, part.Traffic), rounded(u.Rate+part.Rate)
				if part.LastUsed.After(u.LastUsed) {
					u.LastUsed = part.LastUsed
				}
				if node == owner {
					u.CPU, u.Memory, u.Disk = part.CPU, part.Memory, part.Disk
				}
			}
			if !yield(u) {
				return
			}
		}
	}
}

// Series returns the last hours of what a query names. q.Node is an id.
func (c *Cluster) Series(ctx context.Context, q api.SeriesQuery) api.Series {
	nodes := slices.DeleteFunc(slices.Collect(c.view().Nodes()), func(n *api.Node) bool { return q.Node != "" && n.ID != q.Node })
	parts, silent := askAll(ctx, c.self, nodes, func(ctx context.Context, node string) (Past, error) {
		return c.nodes.Past(ctx, node, q)
	})
	out := merge(slices.Collect(maps.Values(parts)), c.now())
	out.Silent = silent
	return out
}
