package auth

import (
	"context"
	"crypto/rand"
	"maps"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	ticketLife    = time.Minute
	ticketPurpose = "ticket"
	// maxTickets is how many unused tickets one tenant, or one admin's token, may have at a server.
	maxTickets = 16
)

// tickets are those that this server has made and nobody has used. Only their maker knows them, so
// each works once in the whole cluster, without a write to the state.
type tickets struct {
	mu     sync.Mutex
	unused map[string]ticket // by id
}

type ticket struct {
	owner   string
	expires time.Time
}

// NewTicket returns a ticket with which one browser signs in as p.
func (a *Authenticator) NewTicket(p Principal) (api.SessionTicket, error) {
	if a.cfg.Keys == nil {
		return api.SessionTicket{}, api.Errorf(api.CodeConflict, "this server has no sessions")
	}
	if p.session != nil { // or a session could renew itself for ever
		return api.SessionTicket{}, api.Errorf(api.CodeForbidden, "a session gets no ticket: send a token, or use the local socket")
	}
	now := a.cfg.Now()
	expires := now.Add(ticketLife).Truncate(time.Second).UTC()
	g, owner := grant{Node: a.cfg.Node, UID: p.UID, Ticket: rand.Text(), Expires: expires.Unix()}, p.Actor()
	if !p.Local {
		t, ok := a.cfg.Token(p.TokenID)
		if !ok {
			return api.SessionTicket{}, api.Errorf(api.CodeUnauthenticated, "token was revoked")
		}
		g.Token, g.Mark = t.ID, markOf(t)
	}
	if p.Role == api.RoleAdmin {
		owner += p.TokenID
	}
	if !a.tickets.add(g.Ticket, ticket{owner: owner, expires: expires}, now) {
		e := api.Errorf(api.CodeTooManyRequests, "you have %d unused tickets: use one, or wait a minute", maxTickets)
		e.RetryAfter = api.Duration(ticketLife)
		return api.SessionTicket{}, e
	}
	return api.SessionTicket{Ticket: a.sign(g, ticketPurpose), ExpiresAt: expires}, nil
}

func (t *tickets) add(id string, one ticket, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.unused, func(_ string, old ticket) bool { return !now.Before(old.expires) })
	owned := 0
	for _, other := range t.unused {
		if other.owner == one.owner {
			owned++
		}
	}
	if owned >= maxTickets {
		return false
	}
	if t.unused == nil {
		t.unused = map[string]ticket{}
	}
	t.unused[id] = one
	return true
}

// Spend uses up a ticket that this server has made, and reports whether it was still good.
func (a *Authenticator) Spend(id string) bool {
	a.tickets.mu.Lock()
	defer a.tickets.mu.Unlock()
	one, ok := a.tickets.unused[id]
	delete(a.tickets.unused, id)
	return ok && a.cfg.Now().Before(one.expires)
}

// redeem uses up a ticket at the server that made it. A name with several addresses may have led the
// browser to another.
func (a *Authenticator) redeem(ctx context.Context, text string) (grant, error) {
	g, good := a.open(text, ticketPurpose)
	switch {
	case !good:
	case g.Node == a.cfg.Node:
		good = a.Spend(g.Ticket)
	default:
		var err error
		if good, err = a.cfg.SpendAt(ctx, g.Node, g.Ticket); err != nil {
			return g, api.Errorf(api.CodeUnavailable, "the server that made the ticket does not answer: run 'ten open' again, or sign in with a token")
		}
	}
	if !good {
		return g, api.Errorf(api.CodeUnauthenticated, "the ticket was used, has expired or is of another cluster: run 'ten open' again")
	}
	return g, nil
}
