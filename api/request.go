package api

import (
	"strconv"
	"strings"
	"time"
)

// Header names of the HTTP API.
const (
	// HeaderIndex carries, on every reply, the Raft index that the answering node has applied.
	HeaderIndex = "X-Tenement-Index"
	// HeaderKey carries the key of a PUT that only creates: see [Service.CreateKey].
	HeaderKey = "Idempotency-Key"
	// HeaderStale is "true" on an answer that may be old: the node has lost the leader.
	HeaderStale = "X-Tenement-Stale"
	// HeaderAsOf, beside HeaderStale, is when the node last heard of a change, in the format of RFC
	// 3339. It is absent if the node has known no leader since it started.
	HeaderAsOf = "X-Tenement-As-Of"
	// ProblemType is the media type of an error's body; see [Problem].
	ProblemType = "application/problem+json"
)

// SpawnRequest is the body of POST /api/instances/spawn: create the instance or set its
// desired state to running, and answer once it accepts connections.
type SpawnRequest struct {
	Process string `json:"process"` // the service
	ID      string `json:"id"`
	// Fresh makes a new instance start without the data of an earlier one of its name, which stay
	// on disk. There must be no instance of that name.
	Fresh bool `json:"fresh,omitempty"`
}

// WeightRequest is the body of PUT /api/instances/{service:id}/weight.
type WeightRequest struct {
	Weight *int `json:"weight"` // required
}

// DeployRequest is the body of POST /api/deploy: run instance Version of service Process, give it
// Weight once it is healthy, and answer then. So a version that never becomes healthy gets no
// weighted traffic.
type DeployRequest struct {
	Process string `json:"process"`
	Version string `json:"version"`
	// Weight null means 100 for the service's first instance and 0 for any other new one
	// (POST /api/route shifts the traffic); a version that exists keeps what it has.
	Weight  *int     `json:"weight,omitempty"`
	Timeout Duration `json:"timeout,omitempty"` // zero: the service's startup_timeout and 5 s
}

// RouteRequest is the body of POST /api/route: all weighted traffic of service Process
// goes to instance To, none to From.
type RouteRequest struct {
	Process string `json:"process"`
	From    string `json:"from"`
	To      string `json:"to"`
}

// RoutesRequest is the body of POST /api/routes. It makes, changes and removes stored routes in one
// step, all of them or none: a host or path can move between routes without a refused request.
// Sending it again changes nothing.
type RoutesRequest struct {
	Put    []RoutePut    `json:"put,omitempty"`
	Delete []RouteDelete `json:"delete,omitempty"`
}

// RoutePut makes or changes a route as PUT /api/routes/{name} does.
type RoutePut struct {
	Route Route `json:"route"`
	// IfMatch, if set, must be the current revision, 0 for a route that does not exist. A route
	// that is already as wanted may have another revision.
	IfMatch *uint64 `json:"if_match,omitempty"`
	// PasswordsFrom names another route. A user who is given without a password gets the password
	// that the user has there. A rename and a swap need it.
	PasswordsFrom string `json:"passwords_from,omitempty"`
}

// RouteDelete removes a route. It is no error if there is none.
type RouteDelete struct {
	Name    string  `json:"name"`
	IfMatch *uint64 `json:"if_match,omitempty"`
}

// MaxRouteChanges is how many routes a [RoutesRequest] may name.
const MaxRouteChanges = 100

// Validate checks a request after SetDefaults of its routes; see [Service.Validate].
func (r *RoutesRequest) Validate() error {
	var c fieldChecks
	named := make(map[string]bool)
	once := func(field, name string) {
		check(&c, !named[name], field, name, "each route once")
		named[name] = true
	}
	check(&c, len(r.Put)+len(r.Delete) <= MaxRouteChanges, "put", len(r.Put)+len(r.Delete), "at most "+strconv.Itoa(MaxRouteChanges)+" routes, those of delete included")
	for i := range r.Delete {
		c.name("delete.name", r.Delete[i].Name)
		once("delete.name", r.Delete[i].Name)
	}
	for i := range r.Put {
		once("put.route.name", r.Put[i].Route.Name)
		if from := r.Put[i].PasswordsFrom; from != "" {
			c.name("put.passwords_from", from)
		}
	}
	if err := c.err(); err != nil {
		return err
	}
	for i := range r.Put {
		if err := r.Put[i].Route.Validate(); err != nil {
			return err
		}
	}
	return nil
}

// TokenRequest is the body of POST /api/tokens.
type TokenRequest struct {
	Role        Role      `json:"role,omitempty"` // default: tenant when Tenant is set, else admin
	Tenant      string    `json:"tenant,omitempty"`
	Description string    `json:"description,omitempty"`
	ExpiresAt   time.Time `json:"expires_at,omitzero"`  // zero, and ExpiresIn zero: never
	ExpiresIn   Duration  `json:"expires_in,omitempty"` // instead of ExpiresAt
}

// TokenPut is the body of PUT /api/tokens/{id}. It makes a token of a secret that the server does
// not learn, or changes the rights of a token.
type TokenPut struct {
	Role        Role      `json:"role,omitempty"` // default: tenant when Tenant is set, else admin
	Tenant      string    `json:"tenant,omitempty"`
	Description string    `json:"description,omitempty"`
	ExpiresAt   time.Time `json:"expires_at,omitzero"`  // zero, and ExpiresIn zero: never
	ExpiresIn   Duration  `json:"expires_in,omitempty"` // instead of ExpiresAt
	// SHA256 is the hash of the secret, as [ParseSecret] returns it. A new token needs it.
	SHA256 []byte `json:"sha256,omitempty"`
}

// CreatedToken answers POST /api/tokens. No other answer has the secret.
type CreatedToken struct {
	Token
	Secret string `json:"secret"`
}

// QuotaMethod is how a storage quota is enforced.
type QuotaMethod string

// The quota methods.
const (
	QuotaByProject QuotaMethod = "project" // by the file system that the data directory is on
	QuotaByImage   QuotaMethod = "image"   // by a file system in an image file
)

// Storage answers GET /api/instances/{service:id}/storage.
type Storage struct {
	Service string `json:"service"`
	ID      string `json:"id"`
	Path    string `json:"path"`
	Used    Size   `json:"used"`
	Quota   Size   `json:"quota,omitempty"` // 0: none
	// Enforced says what makes writes beyond Quota fail; empty: nothing does.
	Enforced QuotaMethod `json:"enforced,omitempty"`
	Over     bool        `json:"over"` // Used exceeds Quota
	Persist  bool        `json:"persist"`
	Node     string      `json:"node,omitempty"` // its id, if several nodes answer
	// Replica is the newest picture on other servers.
	Replica *Replica `json:"replica,omitempty"`
	// ReplicaAge is for how long the data may have had changes that no replica has.
	ReplicaAge Duration `json:"replica_age,omitempty"`
	// Backup is only in the list of all instances. It is absent without a plan or without data.
	Backup *StorageBackup `json:"backup,omitempty"`
	// Unmeasured says that no server answered for the instance. Path and Used are then unknown.
	Unmeasured bool `json:"unmeasured,omitempty"`
}

// StorageBackup is the newest backup of an instance's data. It is empty if there is none.
type StorageBackup struct {
	TakenAt time.Time `json:"taken_at,omitzero"`
	Problem string    `json:"problem,omitempty"` // why the repository could not be read
}

// Leftover is a file or directory of a node that belongs to no instance there. GET
// /api/storage/leftovers lists them, POST /api/storage/gc removes the given ones.
type Leftover struct {
	Node   string `json:"node"` // its id
	Path   string `json:"path"` // relative to the node's data directory
	Reason string `json:"reason"`
	Size   Size   `json:"size"` // on disk
	// ChangedAt is when something in it changed last.
	ChangedAt time.Time `json:"changed_at,omitzero"`
	// Instance is the service:id whose data or snapshots they are, or were.
	Instance string `json:"instance,omitempty"`
	// Precious says that it may be the only copy of an instance's data. The instance runs without it.
	Precious bool `json:"precious,omitempty"`
}

// StorageGC is the body of POST /api/storage/gc: what to remove. An entry that is no leftover any more
// stays.
type StorageGC struct {
	Leftovers []Leftover `json:"leftovers"`
}

// Adoptable reports whether an instance can take it back, see [DataAdoption].
func (l *Leftover) Adoptable() bool {
	return l.Precious && l.Instance != "" && strings.HasPrefix(l.Path, strings.Replace(l.Instance, ":", "/", 1))
}

// DataAdoption is the body of POST /api/instances/{service:id}/adopt: the instance takes back data
// of its name that are a [Leftover] of a node. Its present data become a leftover.
type DataAdoption struct {
	Node string `json:"node"` // its id or name
	Path string `json:"path"` // as the leftover's
}

// DataSnapshot is a copy of an instance's data, on the node that the instance was on.
type DataSnapshot struct {
	Service   string    `json:"service"`
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	CreatedAt time.Time `json:"created_at"`
	Size      Size      `json:"size"`   // of the data
	Format    string    `json:"format"` // "reflink" or "tar.zst"
}

// DataSnapshotRequest is the body of POST /api/instances/{service:id}/snapshots.
type DataSnapshotRequest struct {
	Name string `json:"name,omitempty"` // default: the time, as 20060102-150405
}

// UpgradeRequest is the body of POST /api/upgrade: the server hands its listeners to a new process
// of the program at Path and ends. No instance restarts.
type UpgradeRequest struct {
	Path string `json:"path,omitempty"` // absolute; empty: the program that the server was started from
}

// UpgradeResult answers POST /api/upgrade once the successor serves.
type UpgradeResult struct {
	PID     int    `json:"pid"`
	Version string `json:"version,omitempty"`
}

// Problem is the body of every error answer, RFC 9457.
type Problem struct {
	Type       string       `json:"type,omitempty"`
	Title      string       `json:"title,omitempty"`
	Status     int          `json:"status,omitempty"`
	Code       Code         `json:"code"`
	Detail     string       `json:"detail"`
	Fields     []FieldError `json:"fields,omitempty"`
	RetryAfter Duration     `json:"retry_after,omitempty"`
}

// Problem returns the error in its form on the wire.
func (e *Error) Problem(title string) Problem {
	return Problem{
		Type: "about:blank", Title: title, Status: e.Code.Status(), Code: e.Code, Detail: e.Message,
		Fields: e.Fields, RetryAfter: e.RetryAfter,
	}
}

// Err returns the error that the problem describes.
func (p *Problem) Err() *Error {
	return &Error{Code: p.Code, Message: p.Detail, Fields: p.Fields, RetryAfter: p.RetryAfter}
}
