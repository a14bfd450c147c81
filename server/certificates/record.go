package certificates

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

// recordPrefix and a certificate's first name make the name of its sealed value.
const recordPrefix = "certificate/"

// record is what the state keeps for one set of names: the certificate, and how its orders went.
type record struct {
	Names []string `json:"names"`
	issued
	// FirstAt is when Directory first certified these names. Only that counts against its weekly limit.
	FirstAt time.Time `json:"first_at,omitzero"`
	// Tries has the times of the orders that still count against the authority's limit.
	Tries []time.Time `json:"tries,omitempty"`
	failure
	// Forced says that a user has asked for a renewal.
	Forced bool `json:"forced,omitempty"`

	revision uint64
}

// issued is a certificate; zero before the first.
type issued struct {
	Chain     [][]byte  `json:"chain,omitempty"`
	Key       []byte    `json:"key,omitempty"` // PKCS #8
	Directory string    `json:"directory,omitempty"`
	Issuer    string    `json:"issuer,omitempty"`
	NotBefore time.Time `json:"not_before,omitzero"`
	NotAfter  time.Time `json:"not_after,omitzero"`
	StoredAt  time.Time `json:"stored_at,omitzero"` // by the leader's clock, which may be wrong
	RenewAt   time.Time `json:"renew_at,omitzero"`
	Warned    int       `json:"warned,omitempty"` // the days that the last event named
}

// failure is why the last attempt brought no certificate; zero after one that did.
type failure struct {
	Problem string `json:"problem,omitempty"`
	// Astray says that the host does not lead here, so nothing was ordered.
	Astray   bool      `json:"astray,omitempty"`
	Failures int       `json:"failures,omitempty"` // orders in a row
	RetryAt  time.Time `json:"retry_at,omitzero"`
	Settings uint64    `json:"settings,omitempty"` // their revision; new settings get a new attempt
}

func (c *issued) exists() bool              { return !c.NotAfter.IsZero() }
func (c *issued) lifetime() time.Duration   { return c.NotAfter.Sub(c.NotBefore) }
func (c *issued) usable(now time.Time) bool { return now.Before(c.NotAfter) }

func (r *record) describe() api.TLSCertificate {
	return api.TLSCertificate{Names: r.Names, Issuer: r.Issuer, NotAfter: r.NotAfter, Source: api.CertificateACME, Problem: r.Problem}
}

// recordIn returns an empty record for one that the state lacks. So it does for one that an older
// secret has sealed, as after the restore of a snapshot: that certificate is ordered again.
func (k *Keeper) recordIn(v *state.View, name string) *record {
	r := &record{}
	if k.cfg.Sealed.Load(v, recordPrefix+name, r) != nil {
		r = &record{}
	}
	r.revision = sealed.Revision(v, recordPrefix+name)
	return r
}

// changeWait bounds how long a change of a record is tried.
const changeWait = 10 * time.Second

// change applies f to the newest record of these names. It may call f more than once.
func (k *Keeper) change(ctx context.Context, names []string, f func(*record)) error {
	ctx, cancel := context.WithTimeout(ctx, changeWait)
	defer cancel()
	for {
		v := k.cfg.State.View()
		r := k.recordIn(v, names[0])
		r.Names = names
		f(r)
		switch err := k.cfg.Sealed.Store(ctx, v, recordPrefix+names[0], r); api.CodeOf(err) {
		case api.CodeStaleRevision, api.CodeConflict, api.CodeUnavailable: // a rotation of the secret, or an election
			if !within.Pause(ctx, 100*time.Millisecond) {
				return err
			}
		default:
			return err
		}
	}
}

// index keeps the opened records, without their chains and keys.
type index struct {
	mu   sync.Mutex
	last map[string]*record
}

// records returns all records by their first names. Nobody may change the result.
func (k *Keeper) records(v *state.View) map[string]*record {
	k.index.mu.Lock()
	defer k.index.mu.Unlock()
	all := make(map[string]*record, len(k.index.last))
	for s := range v.AllSealed() {
		name, ok := strings.CutPrefix(s.Name, recordPrefix)
		if !ok {
			continue
		}
		r := k.index.last[name]
		if r == nil || r.revision != s.Revision {
			r = k.recordIn(v, name)
			r.Chain, r.Key = nil, nil
		}
		all[name] = r
	}
	k.index.last = all
	return all
}
