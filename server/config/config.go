// Package config turns tenement.toml, TENEMENT_* variables and flags into api types.
//
// [Load] finds everything that is wrong before anything starts. It returns all [Problems] together,
// each with file, line, key, the value and what is allowed. A flag wins over a variable, a variable
// over the file, the file over the default.
package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// The defaults of what is not a field of a service.
const (
	DefaultPort       = 8080
	DefaultGossipPort = 7946
	DefaultPeerPort   = 7947
	// DefaultOvercommit is large because most instances sleep most of the time.
	DefaultOvercommit   = 16
	DefaultDomain       = "localhost"
	DefaultLogMaxAge    = api.Duration(7 * 24 * time.Hour)
	DefaultLogMaxSize   = api.GiB
	DefaultStoreMaxSize = 20 * api.GiB
	rootDataDir         = "/var/lib/tenement"
	fileName            = "tenement.toml"
)

// The default bounds of a server's history.
const (
	DefaultHistoryMaxAge  = api.Duration(30 * 24 * time.Hour)
	DefaultHistoryMaxSize = 64 * api.MiB
)

// Config is the whole configuration of a server.
type Config struct {
	File    string `json:"file,omitempty"` // absolute; empty: there was none
	DataDir string `json:"data_dir"`       // absolute
	Bind    string `json:"bind,omitempty"` // address to listen on; empty: all of them
	Port    int    `json:"port"`           // 0: any free one
	// HTTPBind is the address for Port alone; empty: Bind. See [Config.Open].
	HTTPBind string `json:"http_bind,omitempty"`
	Domain   string `json:"domain"`
	TLS      TLS    `json:"tls"`

	// TLSPort serves the same with a certificate of the cluster's CA, which is for TLSNames too; 0:
	// no such port.
	TLSPort  int      `json:"tls_port,omitempty"`
	TLSNames []string `json:"tls_names,omitempty"`

	// DNSPort answers the internal names for other machines; 0: no such port.
	DNSPort int `json:"dns_port,omitempty"`

	// These are the lists of settings.tls. CertFiles and KeyFiles are pairs; without KeyFiles, each of
	// CertFiles holds its key too.
	Resolvers []string `json:"resolvers,omitempty"`
	CertFiles []string `json:"cert_files,omitempty"`
	KeyFiles  []string `json:"key_files,omitempty"`

	TrustedProxies []string `json:"trusted_proxies,omitempty"` // networks, as netip.Prefix writes them

	// ProxyProtocol lets the trusted proxies name the visitor at the beginning of a connection.
	ProxyProtocol bool `json:"proxy_protocol,omitempty"`

	// FastLane serves ordinary requests past net/http.
	FastLane bool `json:"fast_lane"`

	// PrivateAddresses is the range from which private networks get their addresses; "" is the default.
	PrivateAddresses string `json:"private_addresses,omitempty"`
	// CloseMetadata keeps instances from the metadata service of the cloud.
	CloseMetadata bool `json:"close_metadata,omitempty"`
	// MetricsPublic opens /metrics without a token.
	MetricsPublic bool `json:"metrics_public,omitempty"`

	MaxConcurrentStarts int          `json:"max_concurrent_starts"` // 0: by the number of cores
	MaxConnections      int          `json:"max_connections"`       // 0: by memory and the limit on open files
	HistoryMaxAge       api.Duration `json:"history_max_age"`
	HistoryMaxSize      api.Size     `json:"history_max_size"`
	LogMaxAge           api.Duration `json:"log_max_age"`
	LogMaxSize          api.Size     `json:"log_max_size"`
	StoreMaxSize        api.Size     `json:"store_max_size"`

	AccessLog AccessLog `json:"access_log"`
	Traces    Traces    `json:"traces"`

	Cluster Cluster `json:"cluster"`
	Backup  Backup  `json:"backup,omitzero"`
	Alerts  []Alert `json:"alerts,omitempty"` // by name

	Registries []Registry `json:"registries,omitempty"` // of images

	Defaults  Defaults       `json:"defaults"`
	Services  []*api.Service `json:"services,omitempty"` // by name; defaults filled in, valid
	Instances []api.Ref      `json:"instances,omitempty"`
	Routing   Routing        `json:"routing"`
	// InstanceSettings holds the variables and limits of those Instances that have their own.
	InstanceSettings map[api.Ref]*api.Settings `json:"instance_settings,omitempty"`

	// Missing lists what services name and this machine lacks. Their instances can't start here,
	// all others can.
	Missing Problems `json:"missing,omitempty"`
	// Warnings are for the log. They keep nothing from starting.
	Warnings []string `json:"warnings,omitempty"`
}

// Host returns the host that reaches the root domain. Names below localhost lead to 127.0.0.1, even
// if the server listens elsewhere.
func (c *Config) Host() string {
	ip, err := netip.ParseAddr(c.Bind)
	first := ip == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || ip == netip.IPv6Loopback()
	if err != nil || ip.IsUnspecified() || first || c.Domain != DefaultDomain {
		return c.Domain
	}
	return c.Bind
}

// Cluster is the configuration for a cluster of several servers.
type Cluster struct {
	Join            []string `json:"join,omitempty"`        // host:port of peer ports
	SecretFile      string   `json:"secret_file,omitempty"` // absolute; empty: the server's own
	TokenFile       string   `json:"token_file,omitempty"`  // absolute
	BootstrapExpect int      `json:"bootstrap_expect,omitempty"`
	NodeName        string   `json:"node_name,omitempty"` // empty: the host's
	PeerPort        int      `json:"peer_port"`           // 0: any free one
	GossipPort      int      `json:"gossip_port"`         // 0: any free one
	Advertise       string   `json:"advertise,omitempty"` // a host; empty: found out
	// FixedPeerPort and FixedGossipPort say that the server may take no other port: somebody asked
	// for this one, or people tell other servers about it.
	FixedPeerPort   bool              `json:"-"`
	FixedGossipPort bool              `json:"-"`
	Vote            bool              `json:"vote"`
	Region          string            `json:"region,omitempty"`
	Zone            string            `json:"zone,omitempty"`
	Provider        string            `json:"provider,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	// MemoryOvercommit and CPUOvercommit bound the sum of the limits of the instances on this
	// server, as multiples of what the server has; 0 is no bound.
	MemoryOvercommit int `json:"memory_overcommit"`
	CPUOvercommit    int `json:"cpu_overcommit"`
}

// Defaults are the settings that a service has unless it says otherwise.
type Defaults struct {
	HealthInterval api.Duration `json:"health_interval"`
	MaxRestarts    int          `json:"max_restarts"` // -1: none
	RestartWindow  api.Duration `json:"restart_window"`
	BackoffBase    api.Duration `json:"backoff_base"`
	BackoffMax     api.Duration `json:"backoff_max"`
}

// Routing says which services serve the root domain, its subdomains and its paths. Services and
// instances have hosts of their own besides.
type Routing struct {
	Default   string            `json:"default,omitempty"`
	Subdomain map[string]string `json:"subdomain,omitempty"`
	Path      map[string]string `json:"path,omitempty"`
}

// Open reports whether other machines reach the HTTP port.
func (c *Config) Open() bool {
	bind := cmp.Or(c.HTTPBind, c.Bind)
	ip, err := netip.ParseAddr(bind)
	return bind != "localhost" && (err != nil || !ip.IsLoopback())
}

// Options are what Load starts from.
type Options struct {
	File  string   // --config; empty: TENEMENT_CONFIG, else the usual places
	Flags Flags    // what the command line says
	Env   []string // as os.Environ returns it
	Root  bool     // runs as root: state belongs in /var/lib
	Dir   string   // working directory; empty: the process's
}

// Flags are the settings that a command line can give. A zero value means that the flag is absent.
type Flags struct {
	DataDir string
	Bind    string
	Port    *int
	Domain  string
	TLS     bool
	Email   string
	Staging bool

	DNSPort  *int
	TLSPort  *int
	TLSNames []string

	ACMEDirectory, ACMECAFile string
	DNSProvider, DNSEnvFile   string
	CertFiles, KeyFiles       []string

	Join            []string
	SecretFile      string
	TokenFile       string
	BootstrapExpect *int
	NodeName        string
	PeerPort        *int
	GossipPort      *int
	Advertise       string
	Vote            *bool
}

// texts returns the given flags, by setting.
func (f Flags) texts() map[string]flagText {
	out := make(map[string]flagText)
	add := func(setting, flag, text string) {
		if text != "" {
			out[setting] = flagText{flag, text}
		}
	}
	add("data_dir", "--data-dir", f.DataDir)
	add("bind", "--bind", f.Bind)
	add("domain", "--domain", f.Domain)
	add("tls.acme_email", "--email", f.Email)
	add("tls.acme_directory", "--acme-directory", f.ACMEDirectory)
	add("tls.acme_ca_file", "--acme-ca", f.ACMECAFile)
	add("tls.dns_provider", "--dns-provider", f.DNSProvider)
	add("tls.dns_env_file", "--dns-env-file", f.DNSEnvFile)
	add("tls.cert_files", "--cert-file", strings.Join(f.CertFiles, ","))
	add("tls.key_files", "--key-file", strings.Join(f.KeyFiles, ","))
	add("tls_names", "--tls-name", strings.Join(f.TLSNames, ","))
	add("join", "--join", strings.Join(f.Join, ","))
	add("secret_file", "--secret-file", f.SecretFile)
	add("token_file", "--token-file", f.TokenFile)
	add("node_name", "--node-name", f.NodeName)
	add("advertise", "--advertise", f.Advertise)
	number := func(setting, flag string, n *int) {
		if n != nil {
			add(setting, flag, strconv.Itoa(*n))
		}
	}
	number("port", "--port", f.Port)
	number("tls_port", "--tls-port", f.TLSPort)
	number("dns_port", "--dns-port", f.DNSPort)
	number("bootstrap_expect", "--bootstrap-expect", f.BootstrapExpect)
	number("peer_port", "--peer-port", f.PeerPort)
	number("gossip_port", "--gossip-port", f.GossipPort)
	if f.Vote != nil {
		add("vote", "--vote", strconv.FormatBool(*f.Vote))
	}
	if f.TLS {
		add("tls.enabled", "--tls", "true")
	}
	if f.Staging {
		add("tls.staging", "--staging", "true")
	}
	return out
}

type flagText struct{ flag, text string }

// Load reads the configuration. Its error is [Problems]. There need not be a file, unless the
// options name one.
func Load(o Options) (*Config, error) {
	l := newLoader(o)
	l.readFile()
	return l.load()
}

// load reads everything out of the parsed file, variables and flags.
func (l *loader) load() (*Config, error) {
	l.readSettings()
	l.readServices()
	l.readInstances()
	l.declareConfigured()
	l.readRouting()
	l.readBackup()
	l.readTraces()
	l.checkAccessLog()
	l.readAlerts()
	l.readRegistries()
	l.checkSockets()
	l.checkFixedPorts()
	l.checkListen()
	l.cfg.Warnings = l.warnings()
	l.cfg.Missing.sort()
	if err := l.problems.err(); err != nil {
		return nil, err
	}
	return l.cfg, nil
}

// DataDir returns the data directory that Load would find, even if something else is wrong with the
// configuration. It is for commands that look there for the server's socket and token: the running
// server may have read the file before somebody broke it. DataDir fails if the file may name a
// directory that it can't read.
func DataDir(o Options) (string, error) {
	l := newLoader(o)
	l.readFile()
	if len(l.problems) > 0 && l.doc.root == nil && l.cfg.File != "" {
		if err := l.salvage(); err != nil {
			return "", err
		}
	}
	l.readSettings()
	for _, p := range l.problems {
		if p.setting == "data_dir" {
			return "", Problems{p}
		}
	}
	return l.cfg.DataDir, nil
}

// salvage reads a file that is no TOML up to its first mistake.
func (l *loader) salvage() error {
	data, err := os.ReadFile(l.cfg.File)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	before, after := []byte(typed.Decode(data)), []byte(nil)
	if n := l.problems[0].Line; n > 0 {
		lines := bytes.SplitAfter(before, []byte("\n"))
		n = min(n-1, len(lines))
		before, after = bytes.Join(lines[:n], nil), bytes.Join(lines[n:], nil)
	}
	doc, problem := parseDocument(before)
	if problem != nil || bytes.Contains(after, []byte("data_dir")) {
		return l.problems
	}
	l.doc = doc
	return nil
}

// loader is the state of one Load.
type loader struct {
	o    Options
	env  map[string]string
	dir  string // the directory of the file, from which its relative paths start
	doc  *document
	cfg  *Config
	from map[string]origin // setting → where its value came from

	elsewhere bool // the file is another machine's
	pushed    bool // the file's directory becomes a bundle

	problems Problems
	notes    []string // warnings about services

	secretValues bool // the file itself holds the value of a service's secret
}

// origin is where a setting was given.
type origin struct {
	line int    // in the file
	name string // variable or flag; empty: the file
}

func newLoader(o Options) *loader {
	if o.Dir == "" {
		o.Dir, _ = os.Getwd() // "" leaves paths relative, which works as well
	}
	l := &loader{
		o: o, dir: o.Dir, doc: emptyDocument(),
		env: make(map[string]string, len(o.Env)), from: make(map[string]origin),
	}
	for _, kv := range o.Env {
		if name, v, ok := strings.Cut(kv, "="); ok && v != "" {
			l.env[name] = v
		}
	}
	l.cfg = &Config{
		Port: DefaultPort, Domain: DefaultDomain, DataDir: l.defaultDataDir(), FastLane: true,
		LogMaxAge: DefaultLogMaxAge, LogMaxSize: DefaultLogMaxSize, StoreMaxSize: DefaultStoreMaxSize,
		HistoryMaxAge: DefaultHistoryMaxAge, HistoryMaxSize: DefaultHistoryMaxSize,
		AccessLog: defaultAccessLog, Traces: defaultTraces,
		Cluster: Cluster{
			PeerPort: DefaultPeerPort, GossipPort: DefaultGossipPort, Vote: true,
			MemoryOvercommit: DefaultOvercommit, CPUOvercommit: DefaultOvercommit,
		},
	}
	var s api.Service
	s.SetDefaults()
	l.cfg.Defaults = Defaults{s.HealthInterval, s.MaxRestarts, s.RestartWindow, s.BackoffBase, s.BackoffMax}
	return l
}

// getenv returns the value of TENEMENT_X or else TEN_X, and the name under which it is set.
func (l *loader) getenv(name string) (value, from string) {
	return typed.Variable(func(n string) string { return l.env[n] }, name)
}

// xdg returns an XDG base directory: that of the variable if it is absolute, as the specification
// demands, else the one below the home directory; "" without a home.
func (l *loader) xdg(variable, below string) string {
	if dir := l.env[variable]; filepath.IsAbs(dir) {
		return dir
	}
	if home := l.env["HOME"]; home != "" {
		return filepath.Join(home, below)
	}
	return ""
}

func (l *loader) defaultDataDir() string {
	if l.o.Root {
		return rootDataDir
	}
	if dir := l.xdg("XDG_DATA_HOME", ".local/share"); dir != "" {
		return filepath.Join(dir, "tenement")
	}
	return rootDataDir
}

// findFile returns the file to read: the named one, else the first that exists; "" if none does.
func (l *loader) findFile() string {
	if l.o.File != "" {
		return l.abs(l.o.Dir, l.o.File)
	}
	if name, _ := l.getenv("TENEMENT_CONFIG"); name != "" {
		return l.abs(l.o.Dir, name)
	}
	places := []string{filepath.Join(l.o.Dir, fileName)}
	if dir := l.xdg("XDG_CONFIG_HOME", ".config"); dir != "" {
		places = append(places, filepath.Join(dir, "tenement", fileName))
	}
	places = append(places, filepath.Join("/etc/tenement", fileName))
	for _, name := range places {
		if _, err := os.Stat(name); err == nil {
			return name
		}
	}
	return ""
}

func (l *loader) abs(dir, name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(dir, name)
}

func (l *loader) readFile() {
	name := l.findFile()
	if name == "" {
		return
	}
	data, err := os.ReadFile(name) //nolint:gosec // the file that the operator named
	if err != nil {
		p := Problem{File: name, Got: err.Error(), Want: "a file that can be read"}
		if errors.Is(err, fs.ErrNotExist) {
			p.Got, p.Hint = "no such file", "'ten init --config "+name+"' writes one"
		}
		l.problems = append(l.problems, p)
		return
	}
	l.parse(name, data)
}

// parse reads the text of the file.
func (l *loader) parse(name string, data []byte) {
	l.cfg.File, l.dir = name, filepath.Dir(name)
	doc, problem := parseDocument(data)
	if problem != nil {
		problem.File = name
		l.problems = append(l.problems, *problem)
		return
	}
	l.doc = doc
	for _, table := range sortedKeys(doc.root) {
		if !slices.Contains(tables, table) {
			l.unknown([]string{table}, tables)
		}
	}
}

// tables are the tables of tenement.toml.
var tables = []string{"settings", "cluster", "service", "instances", "routing", "backup", "traces", "alert", "registry"}
