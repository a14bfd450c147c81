package api

import (
	"reflect"
	"testing"
)

// TestHasData: what is not known counts as data.
func TestHasData(t *testing.T) {
	no := false
	keeps, discards := &Service{}, &Service{StoragePersist: &no}
	for _, c := range []struct {
		name string
		i    Instance
		s    *Service
		want bool
	}{
		{"never started", Instance{Node: "a"}, keeps, false},
		{"never started, and an earlier one of its name left some", Instance{DataNode: "a"}, keeps, true},
		{"started, by a node that does not look", Instance{Node: "a", Observed: &Observed{}}, keeps, true},
		{"nothing stored", Instance{Node: "a", Observed: &Observed{NoData: true}}, keeps, false},
		{"nothing stored, and moving", Instance{Node: "a", DataNode: "b", Observed: &Observed{NoData: true}}, keeps, false},
		{"storage_persist = false", Instance{Node: "a", Observed: &Observed{}}, discards, false},
	} {
		if got := c.i.HasData(c.s); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}

// The state holds a million instances. One more word would cost each of them the allocator's next size.
func TestInstanceStaysSmall(t *testing.T) {
	if i, o := reflect.TypeFor[Instance]().Size(), reflect.TypeFor[Observed]().Size(); i > 256 || o > 192 {
		t.Errorf("an instance takes %d bytes and its report %d, want at most 256 and 192", i, o)
	}
}
