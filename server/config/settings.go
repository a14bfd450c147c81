package config

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/hostname"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// readTable reads the keys below path from values into t. It calls seen for every key with a valid
// value.
func readTable[T any](l *loader, path []string, prefix string, values map[string]any, keys []key[T], t *T, seen func(name string)) {
	for _, name := range sortedKeys(values) {
		v := values[name]
		at := append(slices.Clone(path), name)
		if i := slices.IndexFunc(keys, func(k key[T]) bool { return k.name == prefix+name }); i >= 0 {
			if next := *t; keys[i].set(&next, v) {
				*t = next
				seen(prefix + name)
			} else {
				l.badValue(at, v, keys[i].want)
			}
			continue
		}
		if !slices.ContainsFunc(keys, func(k key[T]) bool { return strings.HasPrefix(k.name, prefix+name+".") }) {
			l.unknown(at, firstParts(prefix, names(keys)))
			continue
		}
		if sub, ok := v.(map[string]any); ok {
			readTable(l, at, prefix+name+".", sub, keys, t, seen)
		} else {
			l.add(at, shown(v), "a table", "")
		}
	}
}

// badValue reports a value that a key does not allow. For a list or table of texts it reports each
// element that is no text. It does not repeat the values of an environment: they may be secrets.
func (l *loader) badValue(at []string, v any, want string) {
	before, say := len(l.problems), shown
	if at[len(at)-1] == "env" {
		say = kindOf
	}
	switch v := v.(type) {
	case []any:
		for i, item := range v {
			if _, ok := item.(string); !ok && strings.HasPrefix(want, "a list of texts") {
				l.add(append(slices.Clone(at), index(i)), say(item), "text in quotes", "")
			}
		}
	case map[string]any:
		for _, name := range sortedKeys(v) {
			if _, ok := v[name].(string); !ok && strings.HasPrefix(want, "a table of texts") {
				l.add(append(slices.Clone(at), name), say(v[name]), "text in quotes", "")
			}
		}
	}
	if len(l.problems) == before {
		l.add(at, say(v), want, "")
	}
}

// firstParts returns what may stand after prefix, up to the next dot.
func firstParts(prefix string, names []string) []string {
	var out []string
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			first, _, _ := strings.Cut(rest, ".")
			if !slices.Contains(out, first) {
				out = append(out, first)
			}
		}
	}
	return out
}

// asTable returns the table at path. It reports anything else and returns nil.
func (l *loader) asTable(path []string, v any) map[string]any {
	m, ok := v.(map[string]any)
	if !ok && v != nil {
		l.add(path, shown(v), "a table", "")
	}
	return m
}

// readSettings reads the settings of ten itself: the tables of ownTables, variables and flags.
func (l *loader) readSettings() {
	for _, t := range ownTables {
		path := []string{t.name}
		before := len(l.problems)
		readTable(l, path, "", l.asTable(path, l.doc.root[t.name]), t.keys, l.cfg, func(name string) {
			l.from[name] = origin{line: l.doc.line(append([]string{t.name}, strings.Split(name, ".")...))}
			l.resolveSetting(l.dir, name)
		})
		for i := range l.problems[before:] {
			p := &l.problems[before+i]
			p.setting = strings.TrimPrefix(p.Key, t.name+".")
		}
	}
	flags := l.o.Flags.texts()
	for _, k := range ownKeys {
		if v, from := l.getenv(variable(k.name)); v != "" {
			l.override(k, from, v)
		}
		if f, ok := flags[k.name]; ok {
			l.override(k, f.flag, f.text)
		}
	}
	l.checkSettings()
}

// resolveSetting makes a path in a setting absolute. It starts from dir.
func (l *loader) resolveSetting(dir, name string) {
	c, t := l.cfg, &l.cfg.TLS
	path := map[string]*string{
		"data_dir": &c.DataDir, "secret_file": &c.Cluster.SecretFile, "token_file": &c.Cluster.TokenFile,
		"tls.acme_ca_file": &t.ACMECAFile, "tls.eab_key_file": &t.EABKeyFile, "tls.dns_env_file": &t.DNSEnvFile,
	}[name]
	if path != nil && *path != "" {
		*path = l.abs(dir, *path)
	}
	paths := map[string][]string{"tls.cert_files": c.CertFiles, "tls.key_files": c.KeyFiles}[name]
	for i := range paths {
		paths[i] = l.abs(dir, paths[i])
	}
}

// variable returns the name of the variable for a setting.
func variable(setting string) string {
	return "TENEMENT_" + strings.ToUpper(strings.ReplaceAll(setting, ".", "_"))
}

// override sets a setting from the text of a variable or flag.
func (l *loader) override(k key[Config], name, text string) {
	text = typed.Text(text)
	candidates := []any{text}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		candidates = append(candidates, n)
	}
	if b, err := strconv.ParseBool(text); err == nil {
		candidates = append(candidates, b)
	}
	candidates = append(candidates, listed(text), paired(text))
	for _, v := range candidates {
		next := *l.cfg
		if k.set(&next, v) {
			*l.cfg = next
			l.from[k.name] = origin{name: name}
			l.resolveSetting(l.o.Dir, k.name)
			return
		}
	}
	l.problems = append(l.problems, Problem{Key: name, Got: quoted(text), Want: k.want, setting: k.name})
}

// listed reads "a,b" as a list.
func listed(text string) []any {
	out := []any{}
	for item := range strings.SplitSeq(text, ",") {
		out = append(out, strings.TrimSpace(item))
	}
	return out
}

// paired reads "a=1,b=2" as a table; nil if it is none.
func paired(text string) any {
	out := make(map[string]any)
	for item := range strings.SplitSeq(text, ",") {
		name, v, ok := strings.Cut(strings.TrimSpace(item), "=")
		if !ok {
			return nil
		}
		out[name] = v
	}
	return out
}

// addSetting reports a setting that breaks a rule, at the place of its value.
func (l *loader) addSetting(setting, got, want, hint string) {
	p := Problem{Key: tableOf(setting) + "." + setting, Got: got, Want: want, Hint: hint, setting: setting}
	if o := l.from[setting]; o.name != "" {
		p.Key = o.name
	} else {
		p.File, p.Line = l.cfg.File, o.line
	}
	l.problems = append(l.problems, p)
}

func tableOf(setting string) string {
	for table, k := range ownKeys {
		if k.name == setting {
			return table
		}
	}
	return ""
}

func (l *loader) checkSettings() {
	for _, domain := range []*string{&l.cfg.Domain, &l.cfg.TLS.Domain} {
		if normal := hostname.Normal(*domain); !validDomain(*domain) && validDomain(normal) {
			*domain = normal
		}
	}
	l.checkTLS()
	l.checkCluster()
	if !validDomain(l.cfg.Domain) {
		l.addSetting("domain", quoted(l.cfg.Domain), `a host name such as "example.com"`, "")
	}
	l.checkProxies()
	l.checkPrivateAddresses()
	// A service with nothing but the defaults checks them by api's rules.
	probe := api.Service{Name: "x", Command: "x"}
	l.applyDefaults(&probe)
	setDefaults(&probe)
	fields, _ := probe.Validate().(api.FieldErrors) //nolint:errorlint // Validate returns no other
	for _, fe := range fields {
		for _, k := range settingKeys {
			if k.field == fe.Field {
				l.addSetting(k.name, quoted(fe.Got), fe.Want, "")
			}
		}
	}
}

// checkProxies checks trusted_proxies and turns addresses into networks.
func (l *loader) checkProxies() {
	var out []string
	for _, given := range l.cfg.TrustedProxies {
		network, err := netip.ParsePrefix(given)
		if addr, addrErr := netip.ParseAddr(given); addrErr == nil {
			network, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			l.addSetting("trusted_proxies", quoted(given), `addresses and networks such as "127.0.0.1" and "10.0.0.0/8"`, "")
			continue
		}
		out = append(out, network.String())
	}
	if l.cfg.ProxyProtocol && len(l.cfg.TrustedProxies) == 0 {
		l.addSetting("proxy_protocol", "true", "trusted_proxies, too: only they may send the header", "")
	}
	l.cfg.TrustedProxies = out
}

func (l *loader) applyDefaults(s *api.Service) {
	d := l.cfg.Defaults
	s.HealthInterval, s.MaxRestarts, s.RestartWindow = d.HealthInterval, d.MaxRestarts, d.RestartWindow
	s.BackoffBase, s.BackoffMax = d.BackoffBase, d.BackoffMax
}

// setDefaults completes a service that has been through applyDefaults. A backoff of 0 means "at
// once" in the file and "unset" in api, so it becomes the shortest pause, which never doubles.
func setDefaults(s *api.Service) {
	if s.BackoffBase == 0 || s.BackoffMax == 0 {
		s.BackoffBase, s.BackoffMax = api.Duration(time.Millisecond), api.Duration(time.Millisecond)
	}
	s.SetDefaults()
}

// validDomain reports whether s is a DNS name: labels of letters, digits and inner hyphens.
func validDomain(s string) bool {
	if len(s) > 253 {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, "-") != label || !bareKey(label) {
			return false
		}
	}
	return true
}

// otherVariables are the variables of other parts of ten, without TENEMENT_.
var otherVariables = []string{
	"CONFIG", "SERVER", "ENDPOINTS", "TOKEN", "CA", // of the command line and the provider
	"SERVICE", "INSTANCE", "START", // of the programs that ten runs
	"HANDOVER", // of a server for its successor
}

// warnings names settings that have no effect, and files with secrets that others can read.
func (l *loader) warnings() []string {
	out := l.notes
	const prefix = "TENEMENT_"
	known := slices.Clone(otherVariables)
	for _, k := range tracesKeys {
		known = append(known, strings.TrimPrefix(variable(k.name), prefix))
	}
	for _, k := range ownKeys {
		known = append(known, strings.TrimPrefix(variable(k.name), prefix))
		if strings.HasPrefix(k.name, "tls.") && k.name != "tls.enabled" && !l.cfg.TLS.Enabled {
			if l.given(k.name) {
				out = append(out, "settings."+k.name+" has no effect while settings.tls.enabled is false")
			}
		}
	}
	if len(l.cfg.TLSNames) > 0 && l.cfg.TLSPort == 0 {
		out = append(out, "settings.tls_names has no effect while settings.tls_port is 0")
	}
	for _, name := range sortedKeys(l.env) {
		if rest, ours := strings.CutPrefix(name, prefix); ours && !slices.Contains(known, rest) {
			w := "the variable " + name + " means nothing to ten"
			if hint := didYouMean(rest, known); hint != "" {
				w += " (" + hint + ")"
			}
			out = append(out, w)
		}
	}
	return append(out, l.exposed()...)
}

// exposed names files with secrets that every user of this machine can read or change.
func (l *loader) exposed() []string {
	if l.elsewhere {
		return nil
	}
	open := func(name string) bool {
		info, err := os.Stat(name)
		return name != "" && err == nil && info.Mode().IsRegular() && info.Mode()&0o006 != 0
	}
	var out []string
	for _, f := range []struct{ setting, name string }{
		{"secret_file", l.cfg.Cluster.SecretFile}, {"token_file", l.cfg.Cluster.TokenFile},
	} {
		if open(f.name) {
			out = append(out, fmt.Sprintf("cluster.%s: every user of this machine may read or change %s, and so join the cluster; "+
				"the next release refuses such a file: chmod 600 %s", f.setting, f.name, f.name))
		}
	}
	if l.holdsSecrets() && open(l.cfg.File) {
		out = append(out, fmt.Sprintf("every user of this machine may read or change %s, which has secret variables: chmod 600 %s", l.cfg.File, l.cfg.File))
	}
	return out
}
