package guard

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// wrongTakes is how long a wrong password holds its lane at least. It bounds the guesses of one
	// address for one user.
	wrongTakes = 100 * time.Millisecond
	// patience bounds how long a password waits for its turn.
	patience = 30 * time.Second
)

// The reasons why a password does not pass.
var (
	ErrWrong = errors.New("check password: wrong user or password")
	ErrBusy  = errors.New("check password: too many others wait")
)

// Checker checks the passwords of all guards of a server.
type Checker struct {
	matches func(hash, password string) bool
	hashing chan struct{} // full while a slow hash runs

	mu    sync.Mutex
	lanes map[laneKey]*lane
}

// laneKey names the attempts that take turns: those of one visitor for one user.
type laneKey struct {
	from        netip.Prefix
	route, user string
}

type lane struct {
	turn    chan struct{} // full during an attempt; a channel serves its waiters in order
	waiting int
}

// NewChecker returns a Checker. matches is the slow hash.
func NewChecker(matches func(hash, password string) bool) *Checker {
	return &Checker{matches: matches, hashing: make(chan struct{}, 1), lanes: make(map[laneKey]*lane)}
}

// Check returns nil if a visitor gives the password of one of the guard's users. The error is
// [ErrWrong], [ErrBusy] or the cause of ctx. A visitor who repeats the right password never waits.
func (c *Checker) Check(ctx context.Context, g *Guard, from netip.Prefix, name, password string) error {
	u := g.users[name]
	if !api.ValidPassword(password) {
		u = nil // the slow hash would ignore the end of a long password
	}
	if u != nil && u.recognises(from, u.digest(password)) {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, patience, ErrBusy)
	defer cancel()
	leave, err := c.enter(ctx, laneKey{from, g.route, name})
	if err != nil {
		return err
	}
	defer leave()
	began := time.Now()
	err = ErrWrong
	if u != nil {
		err = c.judge(ctx, u, password)
	}
	if err == nil {
		u.remember(from)
	} else if errors.Is(err, ErrWrong) {
		time.Sleep(wrongTakes - time.Since(began)) // a guesser who hangs up must not free the lane
	}
	return err
}

// judge compares a password with the right one. It runs the slow hash only while that is not known.
func (c *Checker) judge(ctx context.Context, u *user, password string) error {
	d := u.digest(password)
	if right, known := u.compare(d); known {
		return verdict(right)
	}
	select {
	case c.hashing <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-c.hashing }()
	if right, known := u.compare(d); known { // somebody gave it meanwhile
		return verdict(right)
	}
	began := time.Now()
	if !c.matches(u.hash, password) {
		time.Sleep(time.Since(began)) // wrong passwords get half of one processor at most
		return ErrWrong
	}
	u.right.Store(&d)
	return nil
}

func verdict(right bool) error {
	if right {
		return nil
	}
	return ErrWrong
}

// enter waits for an attempt's turn in its lane. The caller leaves the lane afterwards.
func (c *Checker) enter(ctx context.Context, key laneKey) (leave func(), err error) {
	c.mu.Lock()
	l := c.lanes[key]
	if l == nil {
		l = &lane{turn: make(chan struct{}, 1)}
		c.lanes[key] = l
	}
	l.waiting++
	c.mu.Unlock()
	forget := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if l.waiting--; l.waiting == 0 {
			delete(c.lanes, key)
		}
	}
	select {
	case l.turn <- struct{}{}:
		return func() { <-l.turn; forget() }, nil
	case <-ctx.Done():
		forget()
		return nil, context.Cause(ctx)
	}
}
