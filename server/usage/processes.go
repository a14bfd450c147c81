package usage

import (
	"cmp"
	"math"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
)

// Groups counts for the instances that have a cgroup.
type Groups interface {
	Used(ref api.Ref) (cpu time.Duration, memory api.Size, ok bool)
}

// cpuMemory is how long the CPU figure remembers. The kernel counts in hundredths of a second, so a
// shorter time would let an idle program flicker.
const cpuMemory = 3 * time.Second

// load follows the processor time and the memory of a program or a machine.
type load struct {
	total  time.Duration // as last read
	spent  time.Duration // between the last two samples
	cpu    float64
	memory api.Size
}

func (l *load) note(total time.Duration, memory api.Size, elapsed time.Duration) {
	l.spent, l.total = max(0, total-l.total), total
	if elapsed > 0 {
		l.cpu += (1 - math.Exp(-float64(elapsed)/float64(cpuMemory))) * (float64(l.spent)/float64(elapsed) - l.cpu)
	} else {
		l.spent = 0 // the first sample finds what was spent before
	}
	if differs(l.memory, memory) {
		l.memory = memory
	}
}

// differs reports whether a size has changed by enough to be shown.
func differs(old, now api.Size) bool { return max(old-now, now-old) > old/64 }

// rounded keeps hundredths below 10, and tenths above.
func rounded(x float64) float64 {
	if x >= 10 {
		return math.Round(x*10) / 10
	}
	return math.Round(x*100) / 100
}

// program is the run of an instance.
type program struct {
	load
	pid int
	// Without a cgroup, shared is the proportional memory. It was read when the tree had this many
	// processes and this much resident memory.
	shared, resident api.Size
	processes        int
}

// programs are the instances that are awake.
type programs map[api.Ref]*program

// sample measures the programs with these first processes, and forgets all others.
func (ps programs) sample(pids map[api.Ref]int, groups Groups, elapsed time.Duration) {
	for ref, p := range ps {
		if pids[ref] != p.pid {
			delete(ps, ref)
		}
	}
	roots := map[int]*program{}
	for ref, pid := range pids {
		p := ps[ref]
		if p == nil {
			p = &program{pid: pid}
			ps[ref] = p
		}
		if groups != nil {
			if cpu, memory, ok := groups.Used(ref); ok {
				p.note(cpu, memory, elapsed)
				continue
			}
		}
		roots[pid] = p
	}
	if len(roots) == 0 {
		return
	}
	all := proc.All()
	trees := map[*program][]int{}
	for pid := range all {
		if p := ownerOf(pid, all, roots); p != nil {
			trees[p] = append(trees[p], pid)
		}
	}
	for _, p := range roots {
		p.noteTree(trees[p], all, elapsed)
	}
}

// maxDepth bounds the way up a process tree. Reused pids can make a circle of it.
const maxDepth = 128

// ownerOf returns the program that a process descends from. An orphan is found by its group or session.
func ownerOf(pid int, all map[int]proc.Stat, roots map[int]*program) *program {
	for range maxDepth {
		s, ok := all[pid]
		if !ok {
			break
		}
		if p := cmp.Or(roots[pid], roots[s.Group], roots[s.Session]); p != nil {
			return p
		}
		pid = s.Parent
	}
	return nil
}

// noteTree adds up the processes of a program. Forked workers share most of their pages, so the memory
// is the proportional one. That is costly, and is read only when the tree has changed.
func (p *program) noteTree(pids []int, all map[int]proc.Stat, elapsed time.Duration) {
	var cpu time.Duration
	var resident api.Size
	for _, pid := range pids {
		cpu, resident = cpu+all[pid].CPU, resident+api.Size(all[pid].Resident)
	}
	if len(pids) != p.processes || differs(p.resident, resident) {
		p.shared, p.resident, p.processes = 0, resident, len(pids)
		for _, pid := range pids {
			n, ok := proc.Proportional(pid)
			if !ok { // of another user
				n = all[pid].Resident
			}
			p.shared += api.Size(n)
		}
	}
	p.note(cpu, p.shared, elapsed)
}
