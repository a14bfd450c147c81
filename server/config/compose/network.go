package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// notHTTP are the usual ports of databases, queues, mail and SSH.
var notHTTP = []int{21, 22, 25, 53, 389, 587, 1025, 1433, 1521, 1883, 2181, 2222, 3306, 4222, 5432, 5672, 6379, 6432, 9042, 9092, 11211, 25565, 26257, 27017}

// serverImage matches images that people run without naming their port.
var serverImage = regexp.MustCompile(`(^|/)(postgres|postgis|mysql|mariadb|mongo|redis|valkey|memcached|rabbitmq|nginx|httpd)(:|@|$)`)

// port is an entry of ports or of expose.
type port struct {
	target    int
	published int // 0 if Docker chooses it
	mapped    bool
	local     bool // only the machine itself reaches it
}

// readPort reads [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL], or the long form. Of a range it takes the first port.
func (s *service) readPort(entry any, mapped bool) (p port, ok bool) {
	text := s.text(entry)
	if long, isLong := entry.(table); isLong {
		text = strings.TrimLeft(s.text(long["host_ip"])+":"+s.text(long["published"])+":", ":") + s.text(long["target"]) + "/" + cmp.Or(s.text(long["protocol"]), "tcp")
	}
	address, protocol, _ := strings.Cut(text, "/")
	parts := append([]string{""}, strings.Split(address, ":")...)
	target, _, isRange := strings.Cut(parts[len(parts)-1], "-")
	published, _, _ := strings.Cut(parts[len(parts)-2], "-")
	p.target, _ = strconv.Atoi(target) // 0 is refused below
	p.published, _ = strconv.Atoi(published)
	p.mapped, p.local = mapped, strings.HasPrefix(text, "127.") || strings.Contains(text, "::1]") || strings.HasPrefix(text, "::1:")
	switch {
	case protocol != "" && !strings.EqualFold(protocol, "tcp"):
		s.note("port %s is not carried over: ten passes only TCP", text)
	case p.target < 1 || p.target > 65535:
		s.note("port %q is not carried over: want a number from 1 to 65535", text)
	case isRange:
		s.note("of the ports %s only the first counts", text)
		return p, true
	default:
		return p, true
	}
	return p, false
}

// ports chooses the one port that outsiders may reach. It opens none on the servers.
func (s *service) ports() {
	var all []port
	for _, key := range []string{"ports", "expose"} {
		for _, entry := range listOf(s.take(key)) {
			if p, ok := s.readPort(entry, key == "ports"); ok {
				all = append(all, p)
			}
		}
	}
	called := s.calledPorts()
	for _, n := range called {
		all = append(all, port{target: n})
	}
	if len(all) == 0 {
		if !s.needed() && !s.server {
			s.note("it names no port, so ten takes the image's; a worker that listens on none fails to start: give it a listener, or make it a job")
		}
		return
	}
	rank := func(p port) int {
		http := p.target != 443 && !slices.Contains(notHTTP, p.target)
		return slices.Index([]bool{p.mapped && http && !p.local, p.mapped && http, p.mapped, slices.Contains(called, p.target), true}, true)
	}
	chosen := slices.MinFunc(all, func(a, b port) int { return rank(a) - rank(b) })
	s.port, s.public = chosen.target, chosen.mapped && !chosen.local && !slices.Contains(notHTTP, chosen.target)
	s.set("port", s.port)
	for _, p := range all {
		if p.mapped && p.target != s.port {
			s.note("port %d is not published: the other services reach it by name, and only port %d can be opened to outsiders", p.target, s.port)
		}
	}
	if chosen.mapped && slices.Contains(notHTTP, s.port) {
		s.lines = append(s.lines, "# "+line("listen", cmp.Or(chosen.published, s.port)))
		s.note("port %d is not published: the other services reach it by name, and listen would open it on every server", s.port)
	} else if chosen.mapped && chosen.local {
		s.note("port %d was published on loopback only, so the service is internal: a route with a guard lets you in", s.port)
	} else if chosen.mapped {
		s.lines[len(s.lines)-1] += fmt.Sprintf(" # serves http://%s.%s.DOMAIN/; another protocol needs the key listen", firstID, s.name)
	}
}

var hostAndPort = regexp.MustCompile(`([\w.-]+):(\d{1,5})(?:$|[/,;?\s])`)

// calledPorts returns the ports that the variables of other services name together with this one.
func (s *service) calledPorts() (ports []int) {
	for _, other := range s.all {
		for _, name := range sortedKeys(other.env) {
			for _, m := range hostAndPort.FindAllStringSubmatch(other.env[name], -1) {
				if n, _ := strconv.Atoi(m[2]); other != s && n > 0 && n <= 65535 && !secretName.MatchString(name) && other.host(m[1]) == s {
					ports = append(ports, n)
				}
			}
		}
	}
	return ports
}

// needed reports whether another service depends on this one. Such a service is no worker.
func (s *service) needed() bool {
	return slices.ContainsFunc(s.all, func(other *service) bool { _, ok := other.needs[s.original]; return ok })
}

// host returns the service that a host name means to this one; nil for none.
func (s *service) host(name string) *service {
	name = cmp.Or(s.links[name], name)
	i := slices.IndexFunc(s.all, func(o *service) bool { return o.original == name })
	if i < 0 {
		i = slices.IndexFunc(s.all, func(o *service) bool { return slices.Contains(o.aliases, name) })
	}
	if i < 0 {
		return nil
	}
	return s.all[i]
}

var (
	hostWord     = regexp.MustCompile(`[\w.-]+`)
	hostVariable = regexp.MustCompile(`(?i)(HOST(NAME)?|SERVER|ADDR(ESS)?|ENDPOINT|BROKER|NODE|UPSTREAM)S?$`)
	ownHost      = regexp.MustCompile(`(?i)VIRTUAL|LETSENCRYPT|ALLOWED|PUBLIC|EXTERNAL`)
	beforeHost   = regexp.MustCompile(`(?i)(//|@|(host|server)=)$`)
	afterHost    = regexp.MustCompile(`^(:\d+)?($|[/,;?\s"'])`)
)

// withHosts puts the names of services in place of their aliases. It changes only words that stand
// where a host does, because a container often has the name of its database or user.
func (s *service) withHosts(where, variable, text string) string {
	if secretName.MatchString(variable) && !strings.Contains(text, "://") {
		return text
	}
	var b strings.Builder
	done := 0
	for _, at := range hostWord.FindAllStringIndex(text, -1) {
		word, before := text[at[0]:at[1]], text[max(0, at[0]-8):at[0]]
		target := s.host(word)
		if target == nil || target.name == word || target == s && strings.Contains(word, ".") && word != s.original { // its public name
			continue
		}
		after := afterHost.FindStringSubmatch(text[at[1]:])
		listed := hostVariable.MatchString(variable) && !ownHost.MatchString(variable) && !strings.HasSuffix(before, "/")
		if after != nil && (after[1] != "" || listed || beforeHost.MatchString(before)) {
			b.WriteString(text[done:at[0]] + target.name)
			done = at[1]
			s.note("%s now names the host %s in place of %s", where, target.name, word)
		}
	}
	return b.String() + text[done:]
}

// callers keeps the instances of one id among themselves, so that tenants who are added later share
// nothing. The copies of a service have other ids, and are named.
func (s *service) callers() {
	allow := []string{"*:{id}"}
	for _, other := range s.all {
		if other != s && (other.replicas > 1 || s.replicas > 1) {
			allow = append(allow, other.asCallers(s)...)
		}
		for _, alias := range sortedKeys(other.links) {
			if other.links[alias] == s.original && alias != s.original {
				s.note("%s must call it %s: the link %s is no host name here", other.name, s.name, alias)
			}
		}
	}
	if want := refusal("allow", allow); want != "" {
		s.note("allow leaves out the copies of services: ten wants %s", want)
		allow = allow[:1]
	}
	s.set("allow", allow)
	if len(s.aliases) > 0 && len(s.all) > 1 {
		s.note("its only host name is %s: change files that call it %s", s.name, strings.Join(s.aliases, " or "))
	}
}

// asCallers names the instances that need an entry of their own to reach all instances of a service.
func (s *service) asCallers(called *service) (entries []string) {
	for _, id := range s.ids() {
		if id != firstID || called.replicas > 1 {
			entries = append(entries, s.name+":"+id)
		}
	}
	return entries
}
