// Package visit describes a finished request for those who look at it afterwards: traces and the access
// log.
package visit

import (
	"net/http"
	"net/netip"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Observer is the proxy's hook. Either part may be nil. Neither may block.
type Observer struct {
	Tracer Tracer
	// Log gets each request that a client has sent to this node. It must not keep the Visit.
	Log func(*Visit)
}

// Tracer chooses the requests to trace, and takes them when they have ended.
type Tracer interface {
	// Sample reports whether to trace a request. Peer says that another node has passed it on.
	Sample(h http.Header, peer bool, now time.Time) bool
	// SampleWake reports whether to trace a request that Sample has refused, because it waits for a wake.
	SampleWake(now time.Time) bool
	// Phases returns the phases of an instance's starts that have ended after a time.
	Phases(ref api.Ref, after time.Time) []Phase
	// Record takes a traced request. It must not keep the Visit.
	Record(*Visit)
}

// Phase is a part of an instance's start.
type Phase struct {
	Name         string
	Began, Ended time.Time
}

// Visit is one request at one node. Its texts are the client's, of any length and encoding.
type Visit struct {
	ID     string     // X-Request-Id; empty if none was needed
	Client netip.Addr // as far as trusted proxies tell it; zero if unknown, or if Peer is set
	User   string     // whom a guard has let in
	Peer   bool       // another node has passed the request on to this one

	Method, Scheme, Host, Proto string
	Path, Query                 string // as sent, without the question mark
	Referer, UserAgent          string

	Instance api.Ref // as far as it is known
	PassedOn bool    // the instance is on another node
	Attempts int     // to send the request to the instance

	Status int   // [StatusGone] if the client left before the answer
	Bytes  int64 // of the response's body, or sent over a WebSocket; counted only for Log
	// Broken says that the response was cut off.
	Broken bool

	// These times are zero for steps that did not happen.
	Began, Ended   time.Time
	Held, Released time.Time // the wait for the instance
	Sent           time.Time // the last attempt began
	FirstByte      time.Time
	Phases         []Phase // of the starts that a traced request waited for
	WakeFailed     bool

	// Caller is the request's traceparent; zero if it had no valid one.
	Caller Parent
	Trace  Trace // zero unless the request is traced
}

// StatusGone is nginx's status for a client that left before the answer.
const StatusGone = 499
