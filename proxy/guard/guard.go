// Package guard decides who may use a stored route, by address and by password.
package guard

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
)

// Guard is an [api.Guard] in the form that requests read. Its rules never change.
type Guard struct {
	route    string
	limited  bool // only networks may come in
	networks []netip.Prefix
	users    map[string]*user
}

// New returns the guard of a route; nil if the route has none. old is the guard of the route's last
// revision, or nil. Unchanged users take over what old has learned about their passwords.
func New(route *api.Route, old *Guard) *Guard {
	spec := route.Guard
	if spec.Empty() {
		return nil
	}
	g := &Guard{route: route.Name, limited: len(spec.Allow) > 0, networks: spec.Networks(), users: make(map[string]*user)}
	for _, u := range spec.Users {
		if old != nil && old.users[u.Name] != nil && old.users[u.Name].hash == u.Hash {
			g.users[u.Name] = old.users[u.Name]
		} else {
			g.users[u.Name] = &user{hash: u.Hash, salt: rand.Text()}
		}
	}
	return g
}

// Route returns the name of the guard's route.
func (g *Guard) Route() string { return g.route }

// Allows reports whether a visitor may come from an address. An unknown address is in no network.
func (g *Guard) Allows(addr netip.Addr) bool {
	return !g.limited || slices.ContainsFunc(g.networks, func(n netip.Prefix) bool { return n.Contains(addr) })
}

// AsksPassword reports whether the guard has users.
func (g *Guard) AsksPassword() bool { return len(g.users) > 0 }

// maxVisitors bounds the addresses that are remembered for one user.
const maxVisitors = 4096

// user is a stored hash, and what this process has learned about its password.
type user struct {
	hash string
	salt string // of digests

	right    atomic.Pointer[digest] // nil until somebody has given the right password
	visitors sync.Map               // the netip.Prefix of each who has given it
	counted  atomic.Int64           // entries of visitors
}

// digest is a quick hash of a password. It never leaves the memory.
type digest [sha256.Size]byte

func (u *user) digest(password string) digest {
	var buf [128]byte // holds the salt and the longest password
	return sha256.Sum256(append(append(buf[:0], u.salt...), password...))
}

// compare judges a password without the slow hash. It can't while the right password is not known.
func (u *user) compare(d digest) (right, known bool) {
	want := u.right.Load()
	return want != nil && subtle.ConstantTimeCompare(want[:], d[:]) == 1, want != nil
}

// recognises reports whether a visitor repeats the right password.
func (u *user) recognises(from netip.Prefix, d digest) bool {
	if _, seen := u.visitors.Load(from); !seen {
		return false
	}
	right, _ := u.compare(d)
	return right
}

// remember notes a visitor who has given the right password.
func (u *user) remember(from netip.Prefix) {
	if u.counted.Add(1) > maxVisitors {
		u.visitors.Clear()
		u.counted.Store(1)
	}
	u.visitors.Store(from, struct{}{})
}
