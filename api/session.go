package api

import "time"

// Session answers /api/session: who is signed in to the dashboard.
type Session struct {
	Role      Role      `json:"role,omitempty"` // empty: nobody
	Tenant    string    `json:"tenant,omitempty"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	// Domain ends the programs' host names. It is told to those who are signed in.
	Domain string `json:"domain,omitempty"`
	// Refusal says why nobody can sign in over this connection, and what to do.
	Refusal string `json:"refusal,omitempty"`
	// Shared says that programs are served from this origin too. Their pages can use the session.
	Shared bool `json:"shared,omitempty"`
}

// SignIn is the body of POST /api/session. It has a token, or a ticket from 'ten open'.
type SignIn struct {
	Token  string `json:"token,omitempty"`
	Ticket string `json:"ticket,omitempty"`
}

// Status is the "status" event of GET /api/events?with=status. A tenant gets only Stale and AsOf.
type Status struct {
	// Stale and AsOf are as in [ClusterStatus].
	Stale   bool           `json:"stale,omitempty"`
	AsOf    time.Time      `json:"as_of,omitzero"`
	Cluster *ClusterStatus `json:"cluster,omitempty"`
	Health  *ClusterHealth `json:"health,omitempty"`
	Alerts  []Alert        `json:"alerts,omitempty"`
}
