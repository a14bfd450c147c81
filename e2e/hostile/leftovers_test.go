package main

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// TestLeftovers starts and removes instances, each a new one, and looks for what is left of
// them on the machine. $TEN_E2E_LONG has it go on for a thousand.
func TestLeftovers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: ten gives tenants users of their own")
	}
	cycles := 10
	if os.Getenv("TEN_E2E_LONG") != "" {
		cycles = 1000
	}
	for _, level := range []string{"process", "namespace", "sandbox"} {
		t.Run(level, func(t *testing.T) {
			works(t, level)
			s := newSite(t)
			ten := s.serve(t, "[service.app]\ncommand = %q\nisolation = %q\nstorage_persist = false\nenv = { HOSTILE = \"1\" }\n", s.program, level)
			defer end(ten, syscall.SIGINT)
			c := s.client(t)
			cycle := func(n int) {
				ref := api.Ref{Service: "app", ID: fmt.Sprint("n", n)}
				if _, err := c.Spawn(t.Context(), ref); err != nil {
					t.Fatal(err)
				}
				if err := c.Purge(t.Context(), ref); err != nil {
					t.Fatal(err)
				}
				gone(t, c, ref)
			}
			cycle(0) // makes what stays for all
			before := s.traces(t, ten.Process.Pid)
			for n := range cycles {
				cycle(n + 1)
			}
			var left []string
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for n := 0; n < 100; n++ { // the kernel takes its time with what nobody uses
				if left = more(before, s.traces(t, ten.Process.Pid)); len(left) == 0 {
					t.Logf("%d cycles left nothing", cycles)
					return
				}
				<-tick.C
			}
			t.Errorf("left by %d cycles: %s", cycles, strings.Join(left, "\n"))
		})
	}
}

func (s *site) client(t *testing.T) *client.Client {
	c, err := client.New(client.Config{Endpoints: []string{"unix://" + s.data + "/ten.sock"}, Timeout: patience, Attempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// more returns what is in after and not in before, a line for each kind.
func more(before, after map[string][]string) (out []string) {
	for _, kind := range slices.Sorted(maps.Keys(after)) {
		extra := slices.DeleteFunc(after[kind], func(s string) bool { return slices.Contains(before[kind], s) })
		if len(extra) > 0 {
			out = append(out, fmt.Sprintf("%d %s, such as %s", len(extra), kind, extra[0]))
		}
	}
	return out
}

// gone returns when a removed instance has left the list.
func gone(t *testing.T, c *client.Client, ref api.Ref) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	look := func(ctx context.Context) (bool, error) {
		list, err := c.Instances(ctx, client.InstanceQuery{Service: ref.Service})
		return !slices.ContainsFunc(list, func(in *api.Instance) bool { return in.Ref() == ref }), err
	}
	see := func(api.Event) (bool, error) { return look(ctx) }
	if err := c.Follow(ctx, func(r api.Ref) bool { return r == ref }, look, see); err != nil {
		t.Fatalf("%s is still there: %v", ref, err)
	}
}

// belongs reports whether a process is ten, a child of ten, or names the site's directory. The
// tests of other packages make namespaces at the same time.
func belongs(pid, ten int, dir string) bool {
	has := func(file, text string) bool {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		return bytes.Contains(b, []byte(text))
	}
	return pid == ten || has("status", fmt.Sprintf("\nPPid:\t%d\n", ten)) ||
		has("cmdline", dir) || has("environ", dir) || has("mountinfo", dir)
}

// traces returns, by kind, all that programs of the site could leave on the machine.
func (s *site) traces(t *testing.T, ten int) map[string][]string {
	t.Helper()
	out := map[string][]string{}
	add := func(kind, what string) { out[kind] = append(out[kind], what) }
	dir := filepath.Dir(s.program)
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.Contains(b, []byte(dir)) {
			add("processes", fmt.Sprintf("%d %s", pid, bytes.ReplaceAll(b, []byte{0}, []byte{' '})))
		}
		if !belongs(pid, ten, dir) {
			continue
		}
		for _, kind := range []string{"net", "mnt", "pid", "user", "ipc", "uts", "cgroup"} {
			if link, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/%s", pid, kind)); err == nil && !slices.Contains(out["namespaces"], link) {
				add("namespaces", link)
			}
		}
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) {
		if strings.Contains(line, filepath.Base(dir)) {
			add("mounts", line)
		}
	}
	groups, _ := filepath.Glob("/sys/fs/cgroup/" + api.CgroupOf(s.data) + "/*/")
	out["cgroups"] = groups
	descriptors, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", ten))
	for _, d := range descriptors {
		link, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", ten, d.Name()))
		if strings.Contains(link, "/n") { // whatever names an instance
			add("descriptors", link)
		}
	}
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, s.data+"/.ten/")
		if err == nil && !strings.HasPrefix(name, "raft") && !strings.HasPrefix(name, "logs") && !strings.HasPrefix(name, "history") {
			add("files", path)
		}
		return nil //nolint:nilerr // gone meanwhile
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
