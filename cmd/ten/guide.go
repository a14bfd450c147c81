package main

import (
	"cmp"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// How much the guide lists.
const (
	mostHosts     = 12
	mostInstances = 3 // of a service
)

// guide tells somebody at a terminal what a server with this configuration serves, and where to go
// from here. Program is how this binary was called.
func (a *app) guide(cfg *config.Config, program string) {
	var b strings.Builder
	b.WriteByte('\n')
	hosts := hostsOf(cfg)
	width := 0
	for _, h := range hosts {
		width = max(width, cells(h[0]))
	}
	for _, h := range hosts {
		b.WriteString("  " + h[0] + strings.Repeat(" ", width-cells(h[0])) + "  " + h[1] + "\n")
	}
	if len(hosts) > 0 {
		b.WriteByte('\n')
	}
	if len(hosts) > 0 && cfg.Host() != cfg.Domain {
		text := "*." + cfg.Domain + " leads to 127.0.0.1, not here: curl -H 'Host: NAME' " + urlOf(cfg, "", "")
		b.WriteString(wrap(text, a.tableWidth(), "  ", "  ") + "\n\n")
	}
	ten := shellWord(program)
	if dir, err := a.directory(""); err != nil || dir != cfg.DataDir {
		ten += " --data-dir " + shellWord(near(cfg.DataDir, program))
	}
	https := ""
	if cfg.TLS.Enabled {
		https = "the certificates, and why one is missing: " + ten + " certs"
	}
	for _, line := range [][2]string{
		{"config", cmp.Or(cfg.File, "none found; 'ten init' writes a tenement.toml")},
		{"data", cfg.DataDir},
		{"API", urlOf(cfg, "", "/api/openapi.json")},
		{"look", "in another terminal: " + ten + " ps"},
		{"watch", "the dashboard, in a browser: " + ten + " open"},
		{"logs", "what the programs print: " + ten + " logs -f"},
		{"https", https},
		{"token", "for the API: " + ten + " token-gen"},
		{"stop", "Ctrl-C stops the programs and ten; SIGTERM leaves the programs running"},
	} {
		if line[1] == "" {
			continue
		}
		begin := "  " + line[0] + strings.Repeat(" ", 8-len(line[0]))
		b.WriteString(wrap(line[1], a.tableWidth(), begin, strings.Repeat(" ", len(begin))) + "\n")
	}
	_ = a.printf("%s\n", b.String()) // the server runs on without the advice
}

// near returns a directory as it may be named beside the program: below the working directory by a
// relative path, unless the program has an absolute one.
func near(dir, program string) string {
	if wd, err := os.Getwd(); err == nil && !filepath.IsAbs(program) {
		if rel, err := filepath.Rel(wd, dir); err == nil && filepath.IsLocal(rel) {
			return rel
		}
	}
	return dir
}

// routesOf returns the service for each host and path of [routing].
func routesOf(cfg *config.Config) map[string]string {
	routes := map[string]string{}
	if cfg.Routing.Default != "" {
		routes[cfg.Domain] = cfg.Routing.Default
	}
	for name, service := range cfg.Routing.Subdomain {
		routes[name+"."+cfg.Domain] = service
	}
	for path, service := range cfg.Routing.Path {
		routes[cfg.Domain+"/"+strings.Trim(strings.TrimSuffix(path, "*"), "/")+"/"] = service
	}
	return routes
}

// hostsOf returns pairs of an address and what answers there.
func hostsOf(cfg *config.Config) [][2]string {
	var out [][2]string
	routes := routesOf(cfg)
	for _, route := range slices.Sorted(maps.Keys(routes)) {
		out = append(out, [2]string{urlOf(cfg, route, ""), routes[route] + ", by [routing]"})
	}
	for _, svc := range cfg.Services {
		n := 0
		address := func(host string) string {
			if svc.Internal {
				return host + "." + api.InternalDomain
			}
			return urlOf(cfg, host+"."+cfg.Domain, "/")
		}
		for _, ref := range cfg.Instances {
			if ref.Service != svc.Name {
				continue
			}
			if n++; n <= mostInstances {
				out = append(out, [2]string{address(ref.ID + "." + ref.Service), ref.String()})
			}
		}
		if more := n - mostInstances; more > 0 {
			out = append(out, [2]string{"…", "and " + strconv.Itoa(more) + " more"})
		}
		switch {
		case n > 1:
			out = append(out, [2]string{address(svc.Name), "all instances of " + svc.Name + ", by weight"})
		case n == 0 && svc.SpawnOnRequest && !svc.Internal:
			out = append(out, [2]string{urlOf(cfg, "ID."+svc.Name+"."+cfg.Domain, "/"), "makes an instance of " + svc.Name})
		}
	}
	if more := len(out) - mostHosts; more > 0 {
		out = append(out[:mostHosts], [2]string{"…", "and " + strconv.Itoa(more) + " more; see [service] and [routing]"})
	}
	return out
}

// urlOf returns the address of a host that a server serves, by default of the root domain.
func urlOf(cfg *config.Config, host, path string) string {
	host, below, _ := strings.Cut(cmp.Or(host, cfg.Host()), "/")
	if below != "" {
		path = "/" + below
	}
	scheme, port, usual := "http://", cfg.Port, 80
	if cfg.TLS.Enabled {
		scheme, port, usual = "https://", cfg.TLSPort, 443
	}
	if port != usual {
		host = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return scheme + host + cmp.Or(path, "/")
}
