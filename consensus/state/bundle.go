package state

import (
	"iter"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// PutBundle records a bundle that enough servers have on disk. A second push renews PushedAt.
type PutBundle struct {
	Bundle api.Bundle `json:"bundle"`
}

// ForgetBundles removes the records of bundles. It spares those that are in use, or whose last push
// was not before a time, so it can't race with a deploy.
type ForgetBundles struct {
	Digests []string  `json:"digests"`
	Before  time.Time `json:"before"`
}

var bundlesByDigest = &order[string, *api.Bundle]{func(b *api.Bundle) string { return b.Digest }, strings.Compare}

func (c *PutBundle) apply(t *txn) (any, error) {
	b := c.Bundle
	if b.Digest == "" {
		return nil, noKey("bundle.digest")
	}
	b.CreatedAt, b.PushedAt, b.Servers, b.InUse = t.now, t.now, nil, false
	if have, ok := t.bundles.get(b.Digest); ok {
		b.CreatedAt = have.CreatedAt
	}
	t.bundles, t.changed = t.bundles.put(&b), true
	return &b, nil
}

func (c *ForgetBundles) apply(t *txn) (any, error) {
	used, forgotten := t.BundlesInUse(), 0
	for _, digest := range c.Digests {
		if b, ok := t.bundles.get(digest); ok && !used[b.Digest] && b.PushedAt.Before(c.Before) {
			t.bundles, t.changed = t.bundles.delete(b.Digest), true
			forgotten++
		}
	}
	return forgotten, nil
}

// needBundle returns an error unless the digest is empty or names a recorded bundle.
func (d *data) needBundle(digest string) error {
	if _, ok := d.bundles.get(digest); ok || digest == "" {
		return nil
	}
	return api.Errorf(api.CodeNotFound, "find bundle %s: it was never pushed, or was removed after an hour without use: push it with 'ten push'", digest)
}

// Bundle returns the record of a bundle.
func (v *View) Bundle(digest string) (*api.Bundle, bool) { return v.bundles.get(digest) }

// Bundles yields the record of every bundle, ordered by digest.
func (v *View) Bundles() iter.Seq[*api.Bundle] { return v.bundles.all() }
