package compose

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// volume is an entry of volumes, secrets or configs.
type volume struct {
	source, target string // an anonymous volume has no source
	bind, readOnly bool   // with bind, the source is an absolute path
}

var (
	drive = regexp.MustCompile(`^[A-Za-z]:[\\/].*:`)
	// Compose does not say whether a folder holds data or files of the project. Its target tells.
	dataTarget  = regexp.MustCompile(`^/(var/lib|var/log|var/opt|bitnami)/|(data|/db|/database|/storage|/uploads?|/logs?|/cache)$`)
	inputTarget = regexp.MustCompile(`^/docker-entrypoint|^/etc/`)
)

func (s *service) readVolumes() {
	for _, entry := range listOf(s.take("volumes")) {
		var v volume
		if long, ok := entry.(table); ok {
			kind := s.text(long["type"])
			v = volume{s.text(long["source"]), s.text(long["target"]), kind == "bind", isTrue(s.text(long["read_only"]))}
			if kind != "" && kind != "bind" && kind != "volume" {
				s.note("the %s at %s is not carried over", kind, v.target)
				continue
			}
		} else {
			v = shortVolume(s.text(entry))
		}
		if rest, ok := strings.CutPrefix(v.source, "~"); ok {
			v.source = s.getenv("HOME") + rest
		}
		if v.bind = v.bind || strings.HasPrefix(v.source, ".") || strings.ContainsAny(v.source, `/\`); v.bind {
			v.source = resolve(s.dir, v.source)
		}
		v.target = path.Clean(v.target)
		s.volumes = append(slices.DeleteFunc(s.volumes, func(o volume) bool { return o.target == v.target }), v) // an override wins
	}
	s.readFiles("secrets", "/run/secrets")
	s.readFiles("configs", "/")
}

// shortVolume reads [SOURCE:]TARGET[:OPTIONS].
func shortVolume(text string) volume {
	letter := ""
	if drive.MatchString(text) {
		letter, text = text[:2], text[2:]
	}
	parts := append(strings.Split(text, ":"), "", "")
	if !strings.HasPrefix(parts[1], "/") && strings.HasPrefix(parts[0], "/") || parts[1] == "" {
		return volume{target: parts[0]}
	}
	return volume{source: letter + parts[0], target: parts[1], readOnly: slices.Contains(strings.Split(parts[2], ","), "ro")}
}

// readFiles makes mounts of the secrets or configs that are files.
func (s *service) readFiles(key, dir string) {
	for _, entry := range listOf(s.take(key)) {
		long := tableOf(entry)
		name := cmp.Or(s.text(entry), s.text(long["source"]))
		target := cmp.Or(s.text(long["target"]), name)
		if !path.IsAbs(target) {
			target = path.Join(dir, target)
		}
		if file := s.text(tableOf(tableOf(s.top[key])[name])["file"]); file != "" {
			s.volumes = append(s.volumes, volume{resolve(s.dir, file), target, true, true})
		} else {
			s.note("%s.%s is not carried over, because it is no file: mount a file at %s, or use a variable of secret_env", key, name, target)
		}
	}
}

// storage turns volumes into writable folders and mounts.
func (s *service) storage() {
	for _, v := range s.volumes {
		if v.bind {
			s.bind(v)
			continue
		}
		s.keep(v)
		if declared := tableOf(tableOf(s.top["volumes"])[v.source]); declared["external"] != nil || declared["driver_opts"] != nil {
			s.note("volume %s is external or has a driver's options, which are not carried over: %s is a new folder", v.source, v.target)
		}
	}
	inner := func(p string) bool {
		return slices.ContainsFunc(s.writable, func(outer string) bool { return strings.HasPrefix(p, outer+"/") })
	}
	if outer := slices.DeleteFunc(slices.Clone(s.writable), inner); len(outer) > 0 {
		s.set("writable", outer)
	}
	if len(s.mounts) > 0 {
		s.set("mounts", s.mounts)
	}
	if !isTrue(s.first("read_only")) {
		s.set("writable_root", true)
	}
	for _, entry := range listOf(s.take("tmpfs")) {
		if target, _, _ := strings.Cut(s.text(entry), ":"); target != "/tmp" && target != "/run" {
			s.note("the tmpfs at %s is not carried over", target)
		}
	}
}

// keep makes the target of a volume a folder of the instance's data.
func (s *service) keep(v volume) {
	if want := refusal("writable", []string{v.target}); want != "" {
		s.note("the volume at %q is left out: ten wants %s", v.target, want)
		return
	}
	s.writable = append(s.writable, v.target)
	for _, other := range s.all {
		if other != s && v.source != "" && slices.ContainsFunc(other.volumes, func(o volume) bool { return o.source == v.source }) {
			s.note("volume %s is no longer shared with %s: each instance has its own %s; a mount with :rw shares a folder of one server", v.source, other.name, v.target)
		}
	}
	if s.replicas > 1 && v.source != "" {
		s.note("its replicas no longer share %s: each instance has its own", v.target)
	}
}

// bind decides whether a path of the machine holds the instance's data, or files that it reads.
func (s *service) bind(v volume) {
	info, err := os.Stat(v.source)
	isFile := err == nil && !info.IsDir() || err != nil && path.Ext(v.target) != "" && path.Ext(v.target) != ".d" && !strings.HasPrefix(path.Base(v.target), ".")
	rel, _ := filepath.Rel(s.dir, v.source) // "" on another drive
	inProject, mode := filepath.IsLocal(rel), ""
	switch {
	case slices.Contains([]string{"docker.sock", "podman.sock", "containerd.sock"}, filepath.Base(v.source)):
		s.note("%s is not carried over: there is no Docker, and its socket would give the program the whole server", v.source)
		return
	case v.source == "/" || slices.Contains([]string{"dev", "proc", "sys"}, strings.Split(v.source+"/", "/")[1]):
		s.note("the mount of %s is not carried over: a program does not see the server's own system", v.source)
		return
	case v.source == s.context:
		s.note("the mount of the sources at %s is not carried over: the image has to hold the code", v.target)
		return
	case v.readOnly:
	case !isFile && (dataTarget.MatchString(v.target) && (inProject || err != nil) || !hasFiles(v.source) && !strings.HasPrefix(v.target, "/docker-entrypoint")):
		if s.keep(v); hasFiles(v.source) {
			s.note("%s is now data of the instance; the files in %s are not copied there", v.target, v.source)
		}
		return
	case inputTarget.MatchString(v.target):
	case inProject || isFile:
		s.note("%s is mounted read-only; if the program writes there, add :rw or move the path to writable", v.target)
	default:
		mode = ":rw"
		s.note("all instances on a server share %s and may write there; if they belong to tenants, move %s to writable", v.source, v.target)
	}
	mount := api.Literal(v.source + ":" + v.target + mode)
	if want := refusal("mounts", []string{mount}); want != "" {
		s.note("the mount %s is left out: ten wants %s", mount, want)
		return
	}
	if s.mounts = append(s.mounts, mount); err != nil {
		s.note("%s does not exist here, and the service can't start without it", v.source)
	}
}

// hasFiles reports whether a directory has entries. One that can't be read is taken to have some.
func hasFiles(dir string) bool {
	entries, err := os.ReadDir(dir)
	return len(entries) > 0 || os.IsPermission(err)
}
