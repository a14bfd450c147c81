package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/image"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/venv"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Bundles has the files of programs.
type Bundles interface {
	// Dir returns the directory of a bundle, which nobody may change. It fetches the bundle if need be.
	Dir(ctx context.Context, digest string) (string, error)
	// Copy makes a writable copy of a bundle at dst, whole or not at all.
	Copy(ctx context.Context, digest, dst string) error
	// Prepare reports whether Dir would return at once. It never blocks.
	Prepare(digest string) (ready bool, err error)
}

// copiesDir is below DataDir. It has the copies of bundles that programs at level process run from.
const copiesDir = ".ten/apps"

const reasonUnbuilt = "waiting for its build"

func whyUnbuilt(svc *api.Service) string {
	if svc.Image != "" {
		return "waiting for its image"
	}
	return reasonUnbuilt
}

// stepTimeout bounds the fetch of a bundle, and a snapshot with its migration.
func stepTimeout(svc *api.Service) time.Duration {
	return svc.RolloutRules.WithDefaults().Timeout.Std()
}

// hasBundle reports whether a program could start without waiting for its files.
func (a *Agent) hasBundle(ref api.Ref, svc *api.Service) bool {
	switch {
	case !svc.HasBundle():
		return true
	case svc.Unbuilt() || a.cfg.Bundles == nil:
		return false
	case svc.Isolation == api.IsolationProcess:
		return a.has(copiesDir, a.copyName(ref, svc))
	}
	ready, _ := a.cfg.Bundles.Prepare(svc.RunBundle()) // whoever waits gets the error from Dir
	return ready
}

// appDir returns the directory that a program runs from at a level; "" if its service has no bundle.
func (a *Agent) appDir(ctx context.Context, ref api.Ref, svc *api.Service, level api.Isolation) (dir string, err error) {
	if !svc.HasBundle() {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout(svc))
	defer cancel()
	switch {
	case svc.Unbuilt():
		return "", api.Errorf(api.CodeConflict, "service %s is %s", svc.Name, whyUnbuilt(svc))
	case a.cfg.Bundles == nil:
		err = errNoBundles
	case level == api.IsolationProcess:
		dir, err = a.copyOf(ctx, ref, svc)
	default:
		dir, err = a.cfg.Bundles.Dir(ctx, svc.RunBundle())
	}
	return dir, cantFetch(svc.RunBundle(), err)
}

var errNoBundles = errors.New("this node has no store of bundles")

func cantFetch(digest string, err error) error {
	if err == nil {
		return nil
	}
	return api.Errorf(api.CodeFailed, "can't fetch bundle %s: %w", api.ShortDigest(digest), err)
}

// copyName names the copy that an instance runs from at level process. The instances of a service share
// one, unless they have writable folders.
func (a *Agent) copyName(ref api.Ref, svc *api.Service) string {
	key := []string{svc.RunBundle()}
	if len(svc.Writable) > 0 {
		key = append(append(key, ref.ID, svc.Workdir), svc.Writable...)
	}
	sum := sha256.Sum256([]byte(strings.Join(key, "\x00")))
	return fmt.Sprintf("%s.%x", svc.Name, sum[:8])
}

func (a *Agent) copyOf(ctx context.Context, ref api.Ref, svc *api.Service) (string, error) {
	name := a.copyName(ref, svc)
	dir := filepath.Join(a.cfg.DataDir, copiesDir, name)
	unlock, err := a.changes.copies.Lock(ctx, name)
	if err != nil {
		return "", err
	}
	defer unlock()
	now := a.cfg.Now()
	if err := os.Chtimes(dir, now, now); !errors.Is(err, fs.ErrNotExist) { // see sweepCopies
		return dir, err
	}
	if err := a.data.MkdirAll(copiesDir, 0o700); err != nil {
		return "", err
	}
	if err := a.makeCopy(ctx, svc.RunBundle(), dir); err != nil {
		return "", err
	}
	return dir, os.Chtimes(dir, now, now)
}

// makeCopy copies a bundle to dir, whole or not at all.
func (a *Agent) makeCopy(ctx context.Context, digest, dir string) error {
	if err := a.data.MkdirAll(scratchDir, 0o700); err != nil {
		return err
	}
	own := filepath.Join(scratchDir, "copy-"+rand.Text())
	draft := filepath.Join(a.cfg.DataDir, own)
	err := a.cfg.Bundles.Copy(ctx, digest, draft)
	if err == nil {
		err = a.appAt(dir, api.IsolationProcess).attach(draft)
	}
	if err == nil {
		err = os.Rename(draft, dir)
	}
	return errors.Join(err, contents.Remove(a.data, own))
}

// BundlesInUse returns the digests that processes run from. The state may have forgotten their revisions.
func (a *Agent) BundlesInUse() (digests []string, err error) {
	all, err := a.recorded()
	for _, r := range all {
		if r.Bundle != "" && !slices.Contains(digests, r.Bundle) {
			digests = append(digests, r.Bundle)
		}
	}
	return digests, err
}

// recorded returns the records of all processes. One that was just being written makes it fail.
func (a *Agent) recorded() ([]*records.Record, error) {
	var torn error
	all, err := records.Read(a.cfg.RunDir, func(_ int64, err error) { torn = fmt.Errorf("read run record: %w", err) })
	return all, errors.Join(err, torn)
}

// app is the bundle of one run. The zero app is none.
type app struct {
	dir     string // on the node
	mounted bool   // the program sees it as /app; else where it is
	dataDir string // the node's, which may lie below a real /app
	// image is set in place of all these for a service with an image.
	image *image.Image
}

func (a *Agent) appAt(dir string, level api.Isolation) app {
	return app{dir: dir, mounted: dir != "" && level != api.IsolationProcess, dataDir: a.cfg.DataDir}
}

// appOf returns the bundle of a process, and notes in its record that it is in use.
func (a *Agent) appOf(ctx context.Context, ref api.Ref, svc *api.Service, rec *records.Record) (app, error) {
	dir, err := a.appDir(ctx, ref, svc, rec.Driver)
	if rec.Bundle = svc.RunBundle(); dir != "" && rec.Driver == api.IsolationProcess {
		rec.Copy = filepath.Base(dir)
	}
	if svc.Image == "" || err != nil {
		return a.appAt(dir, rec.Driver), err
	}
	img, err := a.images.open(dir, rec.Bundle)
	if err == nil {
		rec.StopSignal = int(cmp.Or(image.Signal(img.StopSignal), syscall.SIGTERM))
	}
	return app{image: img}, err
}

// seen returns the bundle's path for the program.
func (b app) seen() string {
	if b.mounted {
		return driver.AppDir
	}
	return b.dir
}

// rewrite replaces /app at the beginning of each path in a text, for a program that has no /app.
func (b app) rewrite(text string) string {
	if b.dir == "" || b.mounted {
		return text
	}
	var out strings.Builder
	for at := 0; ; {
		n := strings.Index(text[at:], driver.AppDir)
		if n < 0 {
			return out.String() + text[at:]
		}
		before, after := text[:at+n], text[at+n+len(driver.AppDir):]
		begins := before == "" || strings.ContainsAny(before[len(before)-1:], " \t\n'\":;,=(<>") ||
			strings.HasSuffix(before, "file://") || strings.HasSuffix(before, ":///") || before == "#!"
		ends := after == "" || strings.ContainsAny(after[:1], "/"+pathEnds)
		out.WriteString(before[at:])
		if begins && ends && !strings.HasPrefix(text[at+n:], b.dataDir+"/") {
			out.WriteString(b.dir)
		} else {
			out.WriteString(driver.AppDir)
		}
		at += n + len(driver.AppDir)
	}
}

// detach makes the virtual environments of a finished build name /app, as those of an isolated build do.
func (b app) detach() error {
	if b.mounted {
		return nil
	}
	return venv.Rewrite(b.dir, strings.NewReplacer(b.dir, driver.AppDir, driver.Resolved(b.dir), driver.AppDir).Replace)
}

// attach makes the virtual environments in dir, a new copy of the bundle, name the path that the program sees.
func (b app) attach(dir string) error {
	if b.mounted {
		return nil
	}
	return venv.Rewrite(dir, b.rewrite)
}

// has reports whether the bundle has a file or a link at a path that the program sees.
func (b app) has(path string) bool {
	rest, inside := strings.CutPrefix(path, b.seen()+"/")
	if !inside {
		return false
	}
	info, err := os.Lstat(filepath.Join(b.dir, rest))
	return err == nil && !info.IsDir()
}

// displace returns a service that was declared for a directory of the server, with the bundle in that
// directory's place. Without this, a deploy to a service of the server's tenement.toml would run the old files.
func (b app) displace(svc *api.Service) *api.Service {
	old := filepath.Clean(svc.Workdir)
	mounted := func(m api.Mount) bool { _, target, _, _ := m.Parse(); return driver.Contains(target, old) }
	if b.dir == "" || !filepath.IsAbs(old) || strings.Contains(old, "{") || driver.Contains(driver.AppDir, old) || slices.ContainsFunc(svc.Mounts, mounted) {
		return svc
	}
	c := *svc
	c.Workdir, c.Args = "", slices.Clone(svc.Args)
	if rest, below := strings.CutPrefix(c.Command, old+"/"); below && !driver.Contains(b.dataDir, c.Command) && (b.has(filepath.Join(b.seen(), rest)) || !driver.Personal(old)) {
		c.Command = filepath.Join(driver.AppDir, rest)
	}
	for i, arg := range c.Args { // an argument may name data, which stay where they are
		if rest, below := strings.CutPrefix(arg, old+"/"); below && b.has(filepath.Join(b.seen(), rest)) && !slices.Contains(fileSuffixes, filepath.Ext(rest)) {
			c.Args[i] = filepath.Join(driver.AppDir, rest)
		}
	}
	return &c
}

// locate returns the absolute path of a command in the bundle, and any other command as it is. As
// beside a tenement.toml, PATH comes first, then the bundle's root, then the working directory.
func (b app) locate(command, workdir string, search []string, root string) string {
	if b.dir == "" || filepath.IsAbs(command) || strings.Contains(command, "=") {
		return command
	}
	bare := !strings.Contains(command, "/")
	for i := 0; bare && i < len(search); i++ {
		path := filepath.Join(search[i], command)
		if !filepath.IsAbs(path) {
			path = filepath.Join(workdir, path)
		}
		if b.has(path) {
			return path
		}
		if _, err := lookPath(command, search[i:i+1], root); err == nil {
			return command
		}
	}
	if path := filepath.Join(b.seen(), command); b.has(path) {
		return path
	}
	if path := filepath.Join(workdir, command); !bare || b.has(path) {
		return path
	}
	return command
}

// awaitBundle has a pending instance wait for its files, without a start slot. The start reports a failure.
func (s *supervisor) awaitBundle() {
	svc := s.m.Service
	if svc.Unbuilt() { // requeue hears of the build's end
		s.m.Reason = whyUnbuilt(svc)
		return
	}
	s.m.Reason = "fetching bundle " + api.ShortDigest(svc.RunBundle())
	s.during(func(ctx context.Context) func() {
		_, err := s.agent.appDir(ctx, s.ref, svc, svc.Isolation)
		return func() {
			s.m.Reason, s.unfetched = "", err
			s.awaitSlot()
		}
	})
}

// requeue begins the wait of a pending instance anew if it needs other files by now.
func (s *supervisor) requeue() {
	if was, now := s.queuedFor, s.m.Service; s.m.Phase == pending && (was.Bundle != now.Bundle || was.Image != now.Image || was.RunBundle() != now.RunBundle()) {
		s.cancelPhase()
		s.beginPhase()
		s.m.Reason = ""
		s.queue()
	}
}
