//go:build linux

package drivertest

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

const imageUser = 1_900_000_007

// imageSpec returns a shell in a small image. The image borrows its programs from the node.
func (s suite) imageSpec(t *testing.T) (driver.Driver, driver.Spec) {
	t.Helper()
	d := s.Open(t)
	if owner, ok := d.(driver.UserOwner); !ok || !owner.OwnUsers() {
		t.Skip("skipped: images need a level with users of their own, and root")
	}
	dir := t.TempDir()
	spec := driver.Spec{
		Ref: api.Ref{Service: "image", ID: "a"}, Path: "sh", Dir: "/srv", Env: []string{"PATH=/usr/bin:/bin"},
		Root: dir + "/root", Data: dir + "/data", UID: imageUser, GID: imageUser, Hosts: "127.0.0.1 localhost own\n",
		Resolver: "nameserver 127.0.0.11\n",
		Image:    &driver.Image{User: driver.User{Name: "web", UID: 33, GID: 33, Home: "/home/web"}, Volumes: []string{"/var/db"}},
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"root/etc", "root/srv", "root/var/cache", "root/run", "data/var/db", "data/layer", "node"} {
		must(os.MkdirAll(filepath.Join(dir, name), 0o755)) //nolint:gosec // as in an image
	}
	for name, text := range map[string]string{ //nolint:gosec // names of users
		"root/etc/passwd": "root:x:0:0::/root:/bin/sh\nweb:x:33:33::/home/web:/bin/sh\n", "root/srv/key": "image's\n", "node/secret": "node's\n",
	} {
		must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	must(os.Symlink("/run", dir+"/root/var/run"))
	must(os.Chown(spec.Data, imageUser, imageUser))
	must(os.Chown(spec.Data+"/var/db", imageUser, imageUser))
	for _, name := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		if _, err := os.Stat(name); err == nil {
			spec.Mounts = append(spec.Mounts, driver.Mount{Source: name, Target: name})
		}
	}
	return d, spec
}

// script starts a shell line.
func (s suite) script(t *testing.T, d driver.Driver, spec driver.Spec, line string) *started {
	t.Helper()
	spec.Start, spec.Args = newStart(), []string{"-c", "exec 2>&1; " + line}
	return s.startSpec(t, d, spec)
}

// prints fails unless a shell line prints the words.
func (s suite) prints(t *testing.T, d driver.Driver, spec driver.Spec, line, want string) {
	t.Helper()
	p := s.script(t, d, spec, line)
	out, err := io.ReadAll(p.out)
	if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != want {
		t.Errorf("%s\n got %q, %v\nwant %q", line, got, err, want)
	}
	<-p.Done()
}

// tryWrite prints the directories of a list in which the shell can write.
const tryWrite = `for d in / /etc /srv /tmp /var/tmp /var/run /var/cache /var/db /dev/shm /home/web/.cache; do (: >$d/x) 2>/dev/null && echo $d; done`

func (s suite) imageRoot(t *testing.T) {
	d, spec := s.imageSpec(t)
	s.prints(t, d, spec, `id -un; pwd; cat key /etc/hosts; test -O key && echo owner; echo kept >/var/db/row; `+tryWrite,
		"web /srv image's 127.0.0.1 localhost own owner /tmp /var/tmp /var/run /var/cache /var/db /dev/shm /home/web/.cache")
	s.prints(t, d, spec, `cat /var/db/row; ls /tmp/x /var/cache/x 2>/dev/null`, "kept")
	info, err := os.Stat(spec.Data + "/var/db/row")
	if err != nil || info.Sys().(*syscall.Stat_t).Uid != imageUser {
		t.Errorf("the volume's file on the node: %+v, %v; want one of user %d", info, err, imageUser)
	}
	if _, err := os.Lstat(spec.Root + "/tmp"); err == nil {
		t.Error("the start has changed the image")
	}
}

func (s suite) imageUser(t *testing.T) {
	d, spec := s.imageSpec(t)
	if d.Name() != api.IsolationNamespace {
		t.Skip("skipped: at this level a program sees its user as the node does")
	}
	s.prints(t, d, spec, `id -u; chown 0 /var/db 2>/dev/null || echo refused`, "33 refused")
	spec.Image.User = driver.User{Name: "app", UID: 65532, GID: 65532, Home: "/"}
	s.prints(t, d, spec, `id -u; id -un; id -gn`, "65532 app app")
	spec.Image.User = driver.User{Name: "root", Home: "/root", FromRoot: true}
	s.prints(t, d, spec, `id -u; chown web /var/db && echo pretended; grep -E 'CapEff|CapBnd' /proc/self/status | cut -f2; mount -t tmpfs x /tmp 2>/dev/null || echo powerless`,
		"0 pretended 0000000000000000 0000000000000000 powerless")
	spec.Image.Init = true
	s.prints(t, d, spec, `echo $$`, "1")
}

func (s suite) imageLayer(t *testing.T) {
	d, spec := s.imageSpec(t)
	spec.Image.Layer = spec.Data + "/layer"
	s.prints(t, d, spec, `echo new >/etc/made; echo more >>key; rmdir /var/cache`, "")
	s.prints(t, d, spec, `cat /etc/made key; test -e /var/cache || echo removed`, "new image's more removed")
	if text, err := os.ReadFile(spec.Root + "/srv/key"); string(text) != "image's\n" {
		t.Errorf("the image's own file: %q, %v", text, err)
	}
}

// imageLayerReplaced has a layer that a command of the instance has exchanged during the start.
func (s suite) imageLayerReplaced(t *testing.T) {
	d, spec := s.imageSpec(t)
	spec.Start, spec.Image.Layer = newStart(), spec.Data+"/layer"
	node := filepath.Dir(spec.Root) + "/node"
	for _, replace := range []func() error{
		func() error { return os.Symlink(node, spec.Image.Layer+"/upper") },
		func() error {
			return errors.Join(os.Remove(spec.Image.Layer+"/upper"), os.Chown(spec.Image.Layer, imageUser, imageUser))
		},
	} {
		if err := replace(); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Start(t.Context(), spec); err == nil || !strings.Contains(err.Error(), "taken its place") {
			t.Errorf("got %v, want a refusal", err)
		}
	}
}

// imageBelowShell has a program whose shell would end, and take it along, before it has finished.
func (s suite) imageBelowShell(t *testing.T) {
	d, spec := s.imageSpec(t)
	if d.Name() != api.IsolationNamespace {
		t.Skip("skipped: at this level only the first process gets the signal")
	}
	p := s.script(t, d, spec, `sh -c 'trap "sleep 0.2; echo finished; exit" TERM; echo ready; while :; do sleep 0.05; done' 2>/dev/null; echo went on`)
	if line, err := p.out.ReadString('\n'); line != "ready\n" {
		t.Fatalf("the program printed %q, %v", line, err)
	}
	if err := p.Process.(driver.Signaler).Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(p.out); string(rest) != "finished\n" {
		t.Errorf("after the signal it printed %q, %v", rest, err)
	}
	<-p.Done()
}

func (s suite) imageBeside(t *testing.T) {
	d, spec := s.imageSpec(t)
	program := s.script(t, d, spec, `trap 'echo quit; exit 0' QUIT; echo shared >/run/pid; echo ready; while :; do sleep 0.05; done 2>/dev/null`)
	if line, err := program.out.ReadString('\n'); line != "ready\n" {
		t.Fatalf("the program printed %q, %v", line, err)
	}
	spec.Image.Beside = new(program.Handle())
	s.prints(t, d, spec, `cat /var/run/pid; id -un; (: >/etc/x) 2>/dev/null || echo read-only`, "shared web read-only")
	if err := program.Process.(driver.Signaler).Signal(syscall.SIGQUIT); err != nil {
		t.Fatal(err)
	}
	if line, err := program.out.ReadString('\n'); line != "quit\n" {
		t.Errorf("after its stop signal the program printed %q, %v", line, err)
	}
	<-program.Done()
	s.prints(t, d, spec, `cat /run/pid 2>/dev/null; cat key`, "image's")
}

// imageLinks has an image whose links name files of the node.
func (s suite) imageLinks(t *testing.T) {
	d, spec := s.imageSpec(t)
	node := filepath.Dir(spec.Root) + "/node"
	for link, target := range map[string]string{
		"etc/hosts": node + "/secret", "etc/resolv.conf": "../../node/made", "var/db": node, "var/tmp": node + "/tmp", "proc": node, "dev": node, "sys": node,
	} {
		if err := os.Symlink(target, filepath.Join(spec.Root, link)); err != nil {
			t.Fatal(err)
		}
	}
	spec.Image.Volumes = nil
	s.prints(t, d, spec, `echo x >>/etc/hosts; : >/var/tmp/x; cat /var/db/secret`, "127.0.0.1 localhost own x")
	entries, _ := os.ReadDir(node)
	if text, _ := os.ReadFile(node + "/secret"); len(entries) != 1 || string(text) != "node's\n" {
		t.Errorf("the node's directory has %v, and its file %q", entries, text)
	}
	for _, fd := range []string{"3", "4", "5", "6", "7", "8", "9"} {
		spec.Dir = "/proc/self/fd/" + fd
		spec.Start, spec.Args = newStart(), []string{"-c", "test -e ../../../../../../.." + node + "/secret && cat ../../../../../../.." + node + "/secret | grep -q node"}
		p, err := d.Start(t.Context(), spec)
		if err != nil {
			continue
		}
		if <-p.Done(); p.Exit().Success() {
			t.Errorf("from the working directory %s the program reads the node's file", spec.Dir)
		}
		p.Release()
	}
	if err := os.Rename(spec.Data+"/var/db", spec.Data+"/var/old"); err != nil || os.Symlink(node, spec.Data+"/var/db") != nil {
		t.Fatal(err)
	}
	spec.Dir, spec.Image.Volumes = "/", []string{"/var/db"}
	if _, err := d.Start(t.Context(), spec); err == nil || !strings.Contains(err.Error(), "mount volume /var/db") {
		t.Errorf("a volume that the program has replaced by a link: %v", err)
	}
}

func (s suite) imageErrors(t *testing.T) {
	d, spec := s.imageSpec(t)
	for name, text := range map[string]string{"dos": "#!/bin/sh\r\n", "bom": "\ufeff#!/bin/sh\n"} {
		if err := os.WriteFile(spec.Root+"/srv/"+name, []byte(text), 0o700); err != nil { //nolint:gosec // a program
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{
		"nowhere": `execute "nowhere": the image has no such program in PATH=/usr/bin:/bin`, "./dos": "Windows line endings", "./bom": "byte order mark", "/srv/key": "not executable",
	} {
		spec.Start, spec.Path = newStart(), path
		if _, err := d.Start(t.Context(), spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

// imagesAtOnce has starts fork while others put their root together.
func (s suite) imagesAtOnce(t *testing.T) {
	d, spec := s.imageSpec(t)
	if d.Name() != api.IsolationNamespace {
		t.Skip("skipped: starts at this level are too slow to meet each other")
	}
	var starts sync.WaitGroup
	for range 8 {
		starts.Go(func() {
			for range 24 {
				own := spec
				own.Start, own.Path = newStart(), "true"
				p, err := d.Start(t.Context(), own)
				if err != nil {
					t.Error(err)
					return
				}
				<-p.Done()
				p.Release()
			}
		})
	}
	starts.Wait()
}
