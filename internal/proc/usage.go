package proc

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of times in /proc. Linux fixes it for programs, whatever its own clock does.
const tick = 10 * time.Millisecond

// Numbers reads a file of the kernel whose lines are a name and a number, such as /proc/meminfo.
// Numbers in kB become bytes. A file that can't be read has none.
func Numbers(path string) map[string]int64 {
	b, _ := os.ReadFile(path)
	out := map[string]int64{}
	for line := range strings.Lines(string(b)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		n, err := strconv.ParseInt(fields[1], 10, 64)
		if err != nil {
			continue
		}
		if fields[len(fields)-1] == "kB" {
			n <<= 10
		}
		out[strings.TrimSuffix(fields[0], ":")] = n
	}
	return out
}

// All returns the state of every process that can be seen, by pid.
func All() map[int]Stat {
	entries, _ := os.ReadDir("/proc") // without /proc none can be seen
	out := make(map[int]Stat, len(entries))
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if s, err := ReadStat(pid); err == nil {
				out[pid] = s
			}
		}
	}
	return out
}

// Proportional returns the memory of a process with each shared page divided among its users. The
// kernel has to go through all the pages for it.
func Proportional(pid int) (bytes int64, ok bool) {
	bytes, ok = Numbers("/proc/" + strconv.Itoa(pid) + "/smaps_rollup")["Pss"]
	return bytes, ok
}

// Processors returns how many processors the machine has, and how long they have worked since it booted.
func Processors() (count int, busy time.Duration) {
	b, _ := os.ReadFile("/proc/stat") // without /proc both are unknown
	for line := range strings.Lines(string(b)) {
		if !strings.HasPrefix(line, "cpu") {
			break
		}
		if fields := strings.Fields(line); fields[0] != "cpu" {
			count++
		} else if len(fields) > 7 {
			busy = ticks(fields[1], fields[2], fields[3], fields[6], fields[7]) // user, nice, system, irq, softirq
		}
	}
	return count, busy
}

func ticks(fields ...string) (sum time.Duration) {
	for _, f := range fields {
		n, _ := strconv.ParseInt(f, 10, 64) // the kernel writes numbers
		sum += time.Duration(n) * tick
	}
	return sum
}
