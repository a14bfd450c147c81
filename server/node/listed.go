package node

import (
	"iter"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// listed is the state as users see it. It hides retired instances, whose programs may still serve.
type listed struct{ *state.View }

// Instance implements httpapi.View.
func (l listed) Instance(ref api.Ref) (*api.Instance, bool) {
	i, ok := l.View.Instance(ref)
	if !ok || i.RetiredAt != nil {
		return nil, false
	}
	return i, true
}

// Instances implements httpapi.View.
func (l listed) Instances(service string) iter.Seq[*api.Instance] {
	return func(yield func(*api.Instance) bool) {
		for i := range l.View.Instances(service) {
			if i.RetiredAt == nil && !yield(i) {
				return
			}
		}
	}
}
