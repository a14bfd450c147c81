package state

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"iter"

	"github.com/tenement-fleet/tenement/api"
)

// A snapshot is JSON with one value a line: a header, the objects in order of kind and key,
// and an end that counts them. The same state gives the same bytes.

const (
	snapshotFormat  = "tenement state"
	snapshotVersion = 1
)

type snapshotHeader struct {
	Format    string `json:"format"`
	Version   int    `json:"version"`
	Index     uint64 `json:"index"`
	ClusterID string `json:"cluster_id"`
	// StateVersion is set once it is more than 1. A build that does not know this field is too
	// old to understand the rest, and refuses the snapshot because of it.
	StateVersion int `json:"state_version,omitempty"`
}

// snapshotLine is every other line; one field is set.
type snapshotLine struct {
	Node     *api.Node     `json:"node,omitempty"`
	Service  *api.Service  `json:"service,omitempty"`
	Instance *api.Instance `json:"instance,omitempty"`
	Token    *api.Token    `json:"token,omitempty"`
	End      *snapshotEnd  `json:"end,omitempty"`

	Fleet     *api.Fleet     `json:"fleet,omitempty"`
	JoinToken *api.JoinToken `json:"join_token,omitempty"`
	Secret    *Secret        `json:"secret,omitempty"`
	Sealed    *Sealed        `json:"sealed,omitempty"`
	Route     *api.Route     `json:"route,omitempty"`
	// Revision is another revision of a service that is kept.
	Revision *api.Service `json:"revision,omitempty"`
	Ledger   *ledger      `json:"ledger,omitempty"`
	Remains  *Remains     `json:"remains,omitempty"`
	Replica  *api.Replica `json:"replica,omitempty"`
	Run      *api.Run     `json:"run,omitempty"`
	JobClock *JobClock    `json:"job_clock,omitempty"`
	Bundle   *api.Bundle  `json:"bundle,omitempty"`
}

type snapshotEnd struct {
	Objects int `json:"objects"`
}

// WriteTo writes the view as a snapshot.
func (v *View) WriteTo(w io.Writer) (int64, error) {
	out := &countingWriter{w: bufio.NewWriterSize(w, 64<<10)}
	if err := v.writeLines(out); err != nil {
		return out.n, fmt.Errorf("write snapshot: %w", err)
	}
	if err := out.w.Flush(); err != nil {
		return out.n, fmt.Errorf("write snapshot: %w", err)
	}
	return out.n, nil
}

func (v *View) writeLines(out io.Writer) error {
	enc := json.NewEncoder(out)
	err := enc.Encode(snapshotHeader{snapshotFormat, snapshotVersion, v.index, v.clusterID, v.stateVersion})
	put := func(l snapshotLine) {
		if err == nil {
			err = enc.Encode(l)
		}
	}
	// Nodes, services and fleets first: restoring an instance looks them up.
	for n := range v.Nodes() {
		put(snapshotLine{Node: n})
	}
	for s := range v.Services() {
		put(snapshotLine{Service: s})
	}
	for l := range v.revisions() {
		put(l)
	}
	for f := range v.fleets.all() {
		put(snapshotLine{Fleet: f})
	}
	if err == nil {
		err = v.writeInstances(out)
	}
	for t := range v.tokens.all() {
		put(snapshotLine{Token: t})
	}
	for t := range v.joinTokens.all() {
		put(snapshotLine{JoinToken: t})
	}
	if v.secret != nil {
		put(snapshotLine{Secret: v.secret})
	}
	for s := range v.sealed.all() {
		put(snapshotLine{Sealed: s})
	}
	for r := range v.routes.all() {
		put(snapshotLine{Route: r})
	}
	for r := range v.replicas.all() {
		put(snapshotLine{Replica: r})
	}
	for r := range v.remains.all() {
		put(snapshotLine{Remains: r})
	}
	for b := range v.bundles.all() {
		put(snapshotLine{Bundle: b})
	}
	v.runs.write(put)
	put(snapshotLine{End: &snapshotEnd{Objects: v.objects()}})
	return err
}

// writeInstances writes what enc.Encode(snapshotLine{Instance: i}) would.
func (v *View) writeInstances(out io.Writer) error {
	var line jsonWriter
	for i := range v.instances.all() {
		line.b = append(line.b[:0], `{"instance":`...)
		line.instance(i)
		line.raw("}\n")
		if line.err != nil {
			return line.err
		}
		if _, err := out.Write(line.b); err != nil {
			return err
		}
	}
	return nil
}

func (d *data) objects() int {
	n := d.nodes.len + d.services.len + d.fleets.len + d.instances.len + d.tokens.len + d.joinTokens.len + d.sealed.len + d.routes.len + d.remains.len + d.bundles.len
	for range d.revisions() {
		n++
	}
	n += d.runs.objects() + d.replicas.len
	if d.secret != nil {
		n++
	}
	return n
}

// revisions yields the lines of the kept revisions and of the ledgers.
func (d *data) revisions() iter.Seq[snapshotLine] {
	return func(yield func(snapshotLine) bool) {
		for s := range d.services.all() {
			for _, r := range s.revisions {
				if !yield(snapshotLine{Revision: r}) {
					return
				}
			}
			if s.ledger != nil && !yield(snapshotLine{Ledger: s.ledger}) {
				return
			}
		}
	}
}

type countingWriter struct {
	w *bufio.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}
