package peering

import "context"

// Certificates is the leader's part in ordering certificates.
type Certificates interface {
	// Challenge returns the answer to the authority's challenge for a host; zero if none is open.
	Challenge(host string) Challenge
	// Visited says that a visitor has asked for a host that has no certificate.
	Visited(host string)
}

// Challenge is what the authority expects of a host.
type Challenge struct {
	Token            string `json:"token,omitempty"`
	KeyAuthorization string `json:"key_authorization,omitempty"`
}

// HostQuery names a host.
type HostQuery struct {
	Host string `json:"host"`
}

// Orders of certificates.
var (
	OpenChallenge = atLeader("POST /certificates/challenge", nodes, func(_ context.Context, r request, q HostQuery) (Challenge, error) {
		return r.Certificates.Challenge(q.Host), nil
	})
	HostVisited = atLeader("POST /certificates/visited", nodes, func(_ context.Context, r request, q HostQuery) (Empty, error) {
		r.Certificates.Visited(q.Host)
		return Empty{}, nil
	})
)
