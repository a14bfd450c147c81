package peering

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/proxy"
)

const (
	headerActor     = "Tenement-Actor"      // the [consensus.Actor] of a call, as JSON
	headerUnknown   = "Tenement-Unknown"    // marks the refusal of a caller that is not known
	headerNotLeader = "Tenement-Not-Leader" // marks the refusal of a call that needs the leader
)

// Handler answers the calls of the table, and the visitors' requests that nodes pass on. A removed
// server still has the cluster's secret and can connect, so most calls need a known node.
func Handler(cfg Config) http.Handler {
	forNodes := cfg.mux(nodes, admins)
	calls := cfg.mux(founders, strangers)
	calls.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if cfg.Node.Knows(caller(r)) {
			forNodes.ServeHTTP(w, r)
			return
		}
		w.Header().Set(headerUnknown, "1")
		WriteError(w, api.Errorf(api.CodeForbidden, "answer node %s: this server does not know it: a node that has just joined "+
			"is known soon; a removed node can only join as a new one: %s", caller(r), consensus.JoinAnew))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get(proxy.HeaderInstance) == "":
			calls.ServeHTTP(w, r)
		case cfg.Node.Knows(caller(r)):
			cfg.Proxy.ServeHTTP(w, r)
		default: // the other node holds the request and asks again
			proxy.NotHere(w)
		}
	})
}

// FoundingHandler answers the calls that need no open node. It passes all other requests to next.
func FoundingHandler(f Founder, next http.Handler) http.Handler {
	mux := (&Config{Founder: f}).mux(founders)
	mux.Handle("/", next)
	return mux
}

// mux serves the rows that have one of the given kinds of access.
func (cfg *Config) mux(kinds ...access) *http.ServeMux {
	mux := http.NewServeMux()
	for _, row := range rows {
		if !slices.Contains(kinds, row.access) {
			continue
		}
		mux.HandleFunc(row.pattern, func(w http.ResponseWriter, r *http.Request) {
			var err error
			if row.access == admins {
				err = cfg.authorize(r)
			}
			if err == nil {
				err = row.serve(w, withActorName(r), request{cfg, caller(r)})
			}
			if err != nil {
				WriteError(w, err)
			}
		})
	}
	return mux
}

// caller returns the node id in the peer's certificate.
func caller(r *http.Request) string {
	id, _ := transport.PeerID(r.Context())
	return id
}

// authorize checks a request's actor. A request without an actor is refused, as a command is.
func (cfg *Config) authorize(r *http.Request) error {
	var actor consensus.Actor
	if text := r.Header.Get(headerActor); text != "" {
		if err := json.Unmarshal([]byte(text), &actor); err != nil {
			return api.Errorf(api.CodeInvalid, "read actor: %w", err)
		}
	}
	return cfg.Node.Authorize(caller(r), actor)
}

// WriteError answers with err as a problem.
func WriteError(w http.ResponseWriter, err error) {
	if errors.Is(err, consensus.ErrNotLeader) {
		w.Header().Set(headerNotLeader, "1")
	}
	e, ok := errors.AsType[*api.Error](err)
	if !ok {
		e = &api.Error{Code: api.CodeOf(err), Message: err.Error()}
		if fields, ok := errors.AsType[api.FieldErrors](err); ok {
			e.Fields = fields
		}
	} else if e.Message != err.Error() {
		c := *e
		c.Message = err.Error()
		e = &c
	}
	w.Header().Set("Content-Type", api.ProblemType)
	w.WriteHeader(e.Code.Status())
	_ = json.NewEncoder(w).Encode(e.Problem(http.StatusText(e.Code.Status()))) // the peer may have gone
}
