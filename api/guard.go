package api

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Guard says who may use a route. A visitor needs an address of Allow and the password of one of
// Users. An empty list asks for nothing.
type Guard struct {
	// Allow has addresses and networks, IPv4 and IPv6.
	Allow []string `json:"allow,omitempty"`
	// Users give their passwords by HTTP Basic.
	Users []GuardUser `json:"users,omitempty"`
	// OpenDefaultHosts leaves the backends' default hosts open. Otherwise the guard holds there too,
	// for the route's paths.
	OpenDefaultHosts bool `json:"open_default_hosts,omitempty"`
}

// GuardUser is a name with a password.
type GuardUser struct {
	Name string `json:"name"`
	// Password is in requests only. A user without one keeps the stored password.
	Password string `json:"password,omitempty"`
	// Hash is in the state only. The server that takes the request makes it.
	Hash string `json:"hash,omitempty"`
}

// The bounds of a guard.
const (
	MaxGuardAllow = 200
	MaxGuardUsers = 50
	MaxPassword   = 72 // bytes: bcrypt reads no more
	maxUserName   = 64 // bytes
)

const (
	hidden       = "(hidden)"
	wantNetwork  = "an address or a network, such as 203.0.113.7, 10.0.0.0/8 or 2001:db8::/32"
	wantUserName = "1 to 64 bytes of text without colons, spaces or control characters"
	// WantPassword describes what [ValidPassword] accepts.
	WantPassword = "1 to 72 bytes of text without control characters" //nolint:gosec // a rule, not a password
)

// Empty reports whether the guard lets everybody in. A nil guard does.
func (g *Guard) Empty() bool { return g == nil || len(g.Allow)+len(g.Users) == 0 }

// SetDefaults sorts the users by name.
func (g *Guard) SetDefaults() {
	if g != nil {
		slices.SortStableFunc(g.Users, func(a, b GuardUser) int { return strings.Compare(a.Name, b.Name) })
	}
}

// Validate checks a guard. No error repeats a password.
func (g *Guard) Validate() error {
	var c fieldChecks
	g.check(&c)
	return c.err()
}

func (g *Guard) check(c *fieldChecks) {
	if g == nil {
		return
	}
	listed(c, "guard.allow", g.Allow, MaxGuardAllow)
	for _, text := range g.Allow {
		_, want := parseNetwork(text)
		check(c, want == "", "guard.allow", text, want)
	}
	for _, u := range g.Users {
		if strings.Contains(u.Name, ":") { // NAME:PASSWORD, as curl takes it
			check(c, false, "guard.users.name", hidden, wantUserName)
			return
		}
		valid := plainText(u.Name, maxUserName) && !strings.ContainsFunc(u.Name, unicode.IsSpace)
		check(c, valid, "guard.users.name", u.Name, wantUserName)
		check(c, u.Password == "" || ValidPassword(u.Password), "guard.users.password", hidden, WantPassword+" for user "+strconv.Quote(u.Name))
	}
	listed(c, "guard.users", g.UserNames(), MaxGuardUsers)
}

// ValidPassword reports whether a guard can have the password.
func ValidPassword(s string) bool { return plainText(s, MaxPassword) }

func plainText(s string, most int) bool {
	return s != "" && len(s) <= most && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// parseNetwork reads an entry of Allow. For a wrong entry it returns what is wanted instead.
func parseNetwork(text string) (network netip.Prefix, want string) {
	network, err := netip.ParsePrefix(text)
	if addr, addrErr := netip.ParseAddr(text); addrErr == nil && addr.Zone() == "" {
		network, err = addr.Prefix(addr.BitLen())
	}
	switch {
	case err != nil:
		return network, wantNetwork
	case network.Addr().Is4In6():
		return network, "an IPv4 address without ::ffff: before it"
	case network != network.Masked(): // a slip here would let in a whole network
		return network, "the address " + network.Addr().String() + " or the network " + network.Masked().String()
	}
	return network, ""
}

// Networks returns the valid entries of Allow. An address becomes a network of one.
func (g *Guard) Networks() []netip.Prefix {
	var all []netip.Prefix
	for _, text := range g.Allow {
		if network, want := parseNetwork(text); want == "" {
			all = append(all, network)
		}
	}
	return all
}

// UserNames returns the names of the users; nil for a nil guard.
func (g *Guard) UserNames() []string {
	if g == nil {
		return nil
	}
	var names []string
	for _, u := range g.Users {
		names = append(names, u.Name)
	}
	return names
}

// HashOf returns the hash of a user's password; "" if the guard is nil or has no such user.
func (g *Guard) HashOf(name string) string {
	if g != nil {
		for _, u := range g.Users {
			if u.Name == name {
				return u.Hash
			}
		}
	}
	return ""
}

// Equal reports whether two guards are the same specification. All empty guards are equal.
func (g *Guard) Equal(o *Guard) bool {
	if g.Empty() || o.Empty() {
		return g.Empty() == o.Empty()
	}
	return slices.Equal(g.Allow, o.Allow) && slices.Equal(g.Users, o.Users) && g.OpenDefaultHosts == o.OpenDefaultHosts
}

// Clone returns a deep copy; nil for nil.
func (g *Guard) Clone() *Guard {
	if g == nil {
		return nil
	}
	c := *g
	c.Allow, c.Users = slices.Clone(g.Allow), slices.Clone(g.Users)
	return &c
}

// Redacted returns the route as answers show it: its users have only their names. A route without
// users is returned itself.
func (r *Route) Redacted() *Route {
	if r == nil || r.Guard == nil || len(r.Guard.Users) == 0 {
		return r
	}
	c := *r
	c.Guard = r.Guard.Clone()
	for i, u := range c.Guard.Users {
		c.Guard.Users[i] = GuardUser{Name: u.Name}
	}
	return &c
}

// PathCovers reports whether a path is the prefix or below it, by whole segments.
func PathCovers(prefix, path string) bool {
	rest, ok := strings.CutPrefix(path, prefix)
	return prefix == "/" || ok && (rest == "" || rest[0] == '/')
}
