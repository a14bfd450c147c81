package config

import (
	"path/filepath"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// AccessLog holds the settings of the access log.
type AccessLog struct {
	Path    string   `json:"path,omitempty"` // absolute, or "stdout"; empty: no log
	Format  string   `json:"format"`
	MaxSize api.Size `json:"max_size"` // 0: no rotation
}

const accessLogStdout = "stdout"

var (
	defaultAccessLog = AccessLog{Format: "vhost_combined", MaxSize: 100 * api.MiB}
	accessLogFormats = []string{"common", "combined", "vhost_combined", "json"}
)

var accessLogKeys = []key[Config]{
	text("access_log", "file that gets a line for each request, or \"stdout\"; \"\": none", func(c *Config) *string { return &c.AccessLog.Path }),
	valueAt("access_log_format", "the form of its lines", oneOf(accessLogFormats), func(c *Config) *string { return &c.AccessLog.Format },
		func(v any) (string, bool) { s, _ := v.(string); return s, slices.Contains(accessLogFormats, s) }, func(s string) any { return s }),
	size("access_log_max_size", "size at which that file is renamed to FILE.1, in the place of the last one; 0: never, for logrotate", 0,
		func(c *Config) *api.Size { return &c.AccessLog.MaxSize }),
}

// checkAccessLog makes the path absolute, and warns of a file that programs can read.
func (l *loader) checkAccessLog() {
	a, dir := &l.cfg.AccessLog, l.dir
	if l.from["access_log"].name != "" {
		dir = l.o.Dir
	}
	switch a.Path {
	case "", "off":
		a.Path = ""
		return
	case accessLogStdout, "-", "/dev/stdout":
		a.Path = accessLogStdout
		return
	}
	a.Path = l.abs(dir, a.Path)
	for _, s := range l.cfg.Services {
		if rel, err := filepath.Rel(s.Workdir, a.Path); err == nil && filepath.IsLocal(rel) {
			l.notes = append(l.notes, "settings.access_log lies in the workdir of service "+s.Name+
				", whose programs may read every visitor's requests there: choose a place such as /var/log/tenement/access.log")
			return
		}
	}
}
