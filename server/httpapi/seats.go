package httpapi

import (
	"context"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
)

// seats bounds how many costly requests of a kind run at once, in all and for each principal.
type seats struct {
	what string // the kind, for the error
	// most is the number of seats. One tenant may take at most tenant of them, one token of an
	// admin at most admin.
	most, tenant, admin int

	mu    sync.Mutex
	taken int
	by    map[string]int
	freed chan struct{} // closed when somebody leaves
}

// take takes a seat. It waits for a free one for as long as wait.
func (s *seats) take(ctx context.Context, p auth.Principal, wait time.Duration) (leave func(), err error) {
	who, own := p.TokenID, s.admin
	if p.Role != api.RoleAdmin {
		who, own = "tenant "+p.Tenant, s.tenant // a tenant may have many tokens
	}
	var timeout <-chan time.Time
	for {
		s.mu.Lock()
		if s.taken < s.most && s.by[who] < own {
			if s.by == nil {
				s.by = make(map[string]int)
			}
			s.taken++
			s.by[who]++
			s.mu.Unlock()
			return sync.OnceFunc(func() { s.leave(who) }), nil
		}
		if s.freed == nil {
			s.freed = make(chan struct{})
		}
		freed := s.freed
		s.mu.Unlock()
		if timeout == nil {
			timeout = time.After(wait)
		}
		select {
		case <-freed:
		case <-timeout:
			e := api.Errorf(api.CodeUnavailable, "too many %s: there may be %d at once, and %d of yours", s.what, s.most, own)
			e.RetryAfter = api.Seconds(5)
			return nil, e
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *seats) leave(who string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken--
	if s.by[who]--; s.by[who] == 0 {
		delete(s.by, who)
	}
	if s.freed != nil {
		close(s.freed)
		s.freed = nil
	}
}

// used returns how many seats are taken.
func (s *seats) used() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.taken
}
