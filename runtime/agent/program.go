package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/image"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// defaultPath is where programs are looked for when ten itself has no PATH.
const defaultPath = image.DefaultPath

// specSum identifies what a program is started from: a change of it needs a restart to
// take effect, a change of any other field of the service applies at once. Fields that
// join must have omitempty, or a new version of ten would restart every instance.
func specSum(svc *api.Service) string {
	b, err := json.Marshal(struct {
		Command     string
		Args        []string
		Workdir     string
		Env         map[string]string
		Socket      string
		Isolation   api.Isolation
		Fallbacks   []api.Isolation `json:",omitempty"`
		Mounts      []api.Mount     `json:",omitempty"`
		Network     api.Network     `json:",omitempty"`
		CPULimit    int             `json:",omitempty"`
		PidsLimit   int             `json:",omitempty"`
		IOLimit     api.Size        `json:",omitempty"`
		MemoryLimit api.Size
		CPUShares   int
		Kernel      string
		Rootfs      string
		Memory      api.Size
		VCPUs       int
		VsockPort   int
		Port        int      `json:",omitempty"`
		Writable    []string `json:",omitempty"`
		Bundle      string   `json:",omitempty"`
		User        string   `json:",omitempty"`
		Layer       bool     `json:",omitempty"`
	}{
		svc.Command, svc.Args, svc.Workdir, svc.Env, svc.Socket, svc.Isolation,
		svc.IsolationFallbacks, svc.Mounts, svc.Network, svc.CPULimit, svc.PidsLimit, svc.IOLimit, svc.MemoryLimit,
		svc.CPUShares, svc.Kernel, svc.Rootfs, svc.Memory, svc.VCPUs, svc.VsockPort, svc.Port, svc.Writable, svc.RunBundle(),
		svc.User, svc.WritableRoot,
	})
	if err != nil {
		return "" // can't be: nothing in it refuses to be encoded
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

// removedService stands in for the service of an instance that has none any more.
func removedService(ref api.Ref, ephemeral bool) *api.Service {
	persist := !ephemeral
	svc := &api.Service{Name: ref.Service, StoragePersist: &persist}
	svc.SetDefaults()
	return svc
}

// dataPath is an instance's data directory, relative to DataDir.
func dataPath(ref api.Ref) string { return path.Join(ref.Service, ref.ID) }

// Storage has the instances' data directories and keeps them within their quotas. Names are
// paths relative to DataDir.
type Storage interface {
	// Prepare makes an instance's data directory, if there is none, and has its quota
	// enforced, whatever was there before.
	Prepare(ctx context.Context, ref api.Ref, svc *api.Service) error
	// Remove removes a directory with all that is in it. That there is none is no error.
	Remove(name string) error
	Rename(from, to string) error
	// NoData reports whether an instance at rest is known to have nothing to keep in its data
	// directory.
	NoData(ref api.Ref) bool
	// WatchData reports the same of an instance that runs, or is about to. If it has nothing, stored is
	// called once it has something, unless UnwatchData comes first.
	WatchData(ref api.Ref, stored func()) (nothing bool)
	UnwatchData(ref api.Ref)
}

// plainStorage is directories without quotas.
type plainStorage struct{ *Agent }

// Prepare implements Storage. Directories are made by [Agent.prepare].
func (plainStorage) Prepare(context.Context, api.Ref, *api.Service) error { return nil }

// Remove implements Storage.
func (p plainStorage) Remove(name string) error { return p.data.RemoveAll(name) }

// Rename implements Storage.
func (p plainStorage) Rename(from, to string) error { return p.data.Rename(from, to) }

// NoData implements Storage: it never knows.
func (plainStorage) NoData(api.Ref) bool { return false }

// WatchData implements Storage.
func (plainStorage) WatchData(api.Ref, func()) bool { return false }

// UnwatchData implements Storage.
func (plainStorage) UnwatchData(api.Ref) {}

// socketPath is where an instance may listen when its service names no socket: short,
// whatever the names, because a socket's path must fit 108 bytes.
func (a *Agent) socketPath(ref api.Ref) string {
	sum := sha256.Sum256([]byte(ref.String()))
	return filepath.Join(a.cfg.SocketDir, hex.EncodeToString(sum[:8]), "s")
}

// place is where one run of a program lives.
type place struct {
	dataDir   string // absolute
	owned     string // the directory that its user gets, relative to DataDir
	socketDir string // of its default socket
	app       app
	port      int
	socket    string
	pinned    string // the socket's path without a link that was not made by who runs the node
	short     []form // what stands for dataDir besides {data_dir}
	// beside is the running program, for a command; nil if none runs.
	beside *driver.Handle
}

// prepare makes the directories of a run and gets a former run's socket out of the way.
func (a *Agent) prepare(ref api.Ref, svc *api.Service, port int) (place, error) {
	p, err := a.makePlace(ref, svc, port)
	if err != nil {
		return p, err
	}
	return p, a.removeSocket(ref, p.socket)
}

// makePlace makes the directories of a run.
func (a *Agent) makePlace(ref api.Ref, svc *api.Service, port int) (place, error) {
	p := place{dataDir: filepath.Join(a.cfg.DataDir, ref.Service, ref.ID), owned: dataPath(ref), port: port}
	if err := a.data.MkdirAll(dataPath(ref), 0o700); err != nil {
		return p, fmt.Errorf("prepare data directory: %w", err)
	}
	p.socket, p.short = a.socketPath(ref), a.shortForms(ref, svc)
	if svc.Socket != "" {
		p.socket = p.expand(ref, svc.Socket)
		if !filepath.IsAbs(p.socket) {
			p.socket = filepath.Join(p.dataDir, p.socket)
		}
	}
	own := filepath.Dir(a.socketPath(ref))
	if err := os.MkdirAll(own, 0o700); err != nil {
		return p, fmt.Errorf("prepare socket: %w", err)
	}
	p.socketDir, p.pinned = own, pinned(p.socket, p.dataDir, own)
	return p, nil
}

// pinned resolves the links in a path, except in the program's own directories: links there are not
// followed when somebody connects.
func pinned(path string, own ...string) string {
	base := filepath.Dir(path)
	for _, dir := range own {
		if rel, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(rel) {
			base = dir
		}
	}
	real, err := filepath.EvalSymlinks(base)
	if err != nil {
		return path // there is nothing yet
	}
	return filepath.Join(real, strings.TrimPrefix(path, base))
}

// removeSocket removes a socket, and nothing else that may stand in its place. The program may have put
// links into the instance's data: removeSocket follows none that leads out.
func (a *Agent) removeSocket(ref api.Ref, name string) error {
	lstat, remove := os.Lstat, os.Remove
	if rel, err := filepath.Rel(filepath.Join(a.cfg.DataDir, ref.Service, ref.ID), name); err == nil && filepath.IsLocal(rel) {
		root, err := a.data.OpenRoot(dataPath(ref))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("remove old socket: %w", err)
		}
		defer func() { _ = root.Close() }()
		name, lstat, remove = rel, root.Lstat, root.Remove
	}
	fi, err := lstat(name)
	if err == nil && fi.Mode().Type() == fs.ModeSocket {
		err = remove(name)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	return nil
}

// removeSocketDir removes the directory of the default socket. The directory stays until the instance
// is removed, to spare each wake the time to make it.
func (a *Agent) removeSocketDir(ref api.Ref) error {
	if err := os.RemoveAll(filepath.Dir(a.socketPath(ref))); err != nil {
		return fmt.Errorf("remove socket directory: %w", err)
	}
	return nil
}

// spec is the program as the driver is to start it, but for its output.
func (a *Agent) spec(ref api.Ref, svc *api.Service, p place, start string) (driver.Spec, error) {
	if p.app.image != nil {
		return imageSpec(ref, svc, p, start)
	}
	svc = p.app.displace(svc)
	expand := func(text string) string { return p.expand(ref, text) }
	env := a.environment(ref, svc, p, expand)
	base := cmp.Or(p.app.seen(), p.dataDir)
	spec := driver.Spec{Ref: ref, Start: start, Dir: base}
	if p.app.mounted {
		spec.App = p.app.dir
	}
	for _, arg := range svc.Args {
		spec.Args = append(spec.Args, expand(arg))
	}
	if svc.Workdir != "" {
		spec.Dir = filepath.Clean(expand(svc.Workdir))
		if !filepath.IsAbs(spec.Dir) {
			spec.Dir = filepath.Join(base, spec.Dir)
		}
	}
	err := a.findProgram(svc, p, env, &spec)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		spec.Env = append(spec.Env, name+"="+env[name])
	}
	return spec, err
}

// environment returns the program's variables. Of ten's own variables it has only those that are named
// here.
func (a *Agent) environment(ref api.Ref, svc *api.Service, p place, expand func(string) string) map[string]string {
	env := map[string]string{
		"PATH":              a.cfg.Getenv("PATH"),
		"HOME":              p.dataDir,
		"PORT":              strconv.Itoa(p.port),
		"SOCKET_PATH":       p.socket,
		"TENEMENT_SERVICE":  ref.Service,
		"TENEMENT_INSTANCE": ref.ID,
		"TENEMENT_DATA_DIR": p.dataDir,
	}
	if p.app.dir != "" {
		env["TENEMENT_APP_DIR"] = p.app.seen()
	}
	if env["PATH"] == "" {
		env["PATH"] = defaultPath
	}
	for _, name := range []string{"LANG", "TZ"} {
		if v := a.cfg.Getenv(name); v != "" {
			env[name] = v
		}
	}
	for name, v := range svc.Env {
		env[name] = expand(v)
	}
	return env
}

// lookPath finds a program. An absolute path stays as it is. A bare name is looked for in the
// directories given, below root.
func lookPath(command string, search []string, root string) (string, error) {
	if filepath.IsAbs(command) {
		return command, nil
	}
	if name, _, variable := strings.Cut(command, "="); variable { // the value may be a secret
		return "", &api.FieldError{Field: "command", Got: name + "=…", Want: "a program: variables belong in env"}
	}
	if command == "" || filepath.Base(command) != command {
		return "", &api.FieldError{Field: "command", Got: command, Want: "an absolute path, or a name in PATH"}
	}
	for _, dir := range search {
		if !filepath.IsAbs(dir) {
			continue // "." would be the program's directory, under its own control
		}
		full := filepath.Join(dir, command)
		if fi, err := os.Stat(filepath.Join(root, full)); err == nil && fi.Mode().IsRegular() && fi.Mode()&0o111 != 0 {
			return full, nil
		}
	}
	return "", &api.FieldError{Field: "command", Got: command, Want: "an executable in PATH=" + strings.Join(search, ":")}
}
