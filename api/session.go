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

// SessionCookie begins the name of a session's cookie. The rest of the name tells clusters apart.
const SessionCookie = "__Host-ten-session-"

// DashboardPath is where every server has the dashboard.
const DashboardPath = "/api/dashboard/"

// SessionTicket answers POST /api/session/ticket. It signs one browser in as the caller.
type SessionTicket struct {
	Ticket    string    `json:"ticket"`
	ExpiresAt time.Time `json:"expires_at"`
	// Origin is the scheme, host and port at which a browser on the server's machine reaches it. Only
	// callers on the local socket are told.
	Origin string `json:"origin,omitempty"`
}
