package proxy

import (
	"cmp"
	"net/http"
)

// countStandIn counts a failure that is answered in a program's place.
func (c *call) countStandIn(status int) {
	if status < http.StatusInternalServerError {
		return
	}
	target, backend := cmp.Or(c.chosen, c.target), c.backend
	if target != c.claimed {
		backend = nil // of an earlier attempt, at another instance
	}
	c.p.router.CountStandIn(c.service, target, backend)
}
