package state

import (
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

func (c *SyncFile) apply(t *txn) (any, error) {
	listed := make(map[string]bool, len(c.Services))
	for i := range c.Services {
		s := c.Services[i]
		if s.Name == "" {
			return nil, noKey("services.name")
		}
		s.Source, s.SourceNode = api.SourceFile, c.Node
		if err := t.checkKind(&s); err != nil {
			return nil, err
		}
		t.putService(s, c.Rollout)
		listed[s.Name] = true
	}
	for s := range t.services.all() {
		if c.owns(s.spec.Source, s.spec.SourceNode) && !listed[s.spec.Name] {
			t.deleteService(s.spec.Name)
		}
	}
	return nil, c.syncInstances(t)
}

// owns reports whether this file may remove an object of that source and node. An empty node is
// one that did not name itself.
func (c *SyncFile) owns(source api.Source, node string) bool {
	return source == api.SourceFile && (node == c.Node || node == "")
}

func (c *SyncFile) syncInstances(t *txn) error {
	refs := slices.Clone(c.Instances)
	slices.SortFunc(refs, compareRefs)
	refs = slices.Compact(refs)
	// Removing comes first and makes room, so that renaming the last of max_instances works.
	for i := range t.instances.all() {
		if !c.owns(i.Source, i.SourceNode) || i.RetiredAt != nil {
			continue
		}
		if _, ok := slices.BinarySearchFunc(refs, i.Ref(), compareRefs); !ok {
			t.remove(c.Retire, i)
		}
	}
	settings := make(map[api.Ref]*api.Settings, len(c.Settings))
	for n := range c.Settings {
		settings[c.Settings[n].Ref] = &c.Settings[n].Settings
	}
	for _, ref := range refs {
		if err := t.declareInstance(ref, c.Node, settings[ref]); err != nil {
			return err
		}
	}
	return nil
}

// declareInstance creates a missing instance, or makes an existing one belong to the file.
func (t *txn) declareInstance(ref api.Ref, node string, settings *api.Settings) error {
	// The defaults are spelt out: if they change in api, the commands of today must mean the
	// same.
	weight := 100
	i := api.Instance{Service: ref.Service, ID: ref.ID, Desired: api.DesiredRunning, Weight: &weight}
	if have, ok := t.listed(ref); ok {
		if have.Fleet != "" {
			return memberConflict("declare", have)
		}
		i = *have
	}
	var err error
	if i.Settings, err = t.declaredSettings(&i, node, settings); err != nil {
		return err
	}
	i.Source, i.SourceNode = api.SourceFile, node
	_, err = t.putInstance(i, false)
	return err
}
