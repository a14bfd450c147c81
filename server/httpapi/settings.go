package httpapi

import (
	"reflect"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// changeSettings changes the named settings of an instance and keeps the others. Without If-Match it
// tries again after a concurrent change.
func (s *Server) changeSettings(c *call, change *api.SettingsChange) (*api.Instance, error) {
	for {
		view, err := s.cfg.Consistent(c.ctx)
		if err != nil {
			return nil, err
		}
		cur, err := instanceIn(view, c.ref)
		if err != nil {
			return nil, err
		}
		svc, err := serviceIn(view, c.ref.Service)
		if err != nil {
			return nil, err
		}
		given, err := c.args.ifMatch(cur.Revision, true)
		if err != nil {
			return nil, err
		}
		next, match := cur.Clone(), given
		if match == nil {
			match = &cur.Revision
		}
		onlySpec(next)
		next.Settings = changed(cur.Settings, *change, svc)
		out, err := s.cfg.Cluster.PutInstance(c.ctx, next, match)
		if given != nil || !isStale(err) {
			return s.currentOf(out, err)
		}
	}
}

// changed applies a change. An instance's value for a secret variable of its service is secret too.
func changed(settings *api.Settings, change api.SettingsChange, svc *api.Service) *api.Settings {
	change.SecretEnv = slices.Clone(change.SecretEnv)
	for _, name := range svc.SecretEnv {
		if _, set := change.Env[name]; set {
			change.SecretEnv = append(change.SecretEnv, name)
		}
	}
	return change.Apply(settings.Redacted())
}

// shown returns an instance as the caller may see it. A tenant sees its limits. The variables belong
// to the operator, like those of the service.
func (c *call) shown(i *api.Instance) *api.Instance {
	if i.Settings == nil || c.principal.Role == api.RoleAdmin {
		return i
	}
	out, limits := *i, *i.Settings
	limits.Env, limits.SecretEnv, limits.InFile = nil, nil, nil
	out.Settings = &limits
	return &out
}

// checkSettings reads the settings in the body of an instance as strictly as the body itself. With a
// misspelt secret_env a secret would become a plain variable.
func checkSettings(object []byte, dst any) error {
	if i, ok := dst.(*api.Instance); !ok || i.Settings == nil {
		return nil
	}
	for name, raw := range members(object) {
		if name == "settings" {
			return decodeStrict(raw, new(api.Settings), fieldsOf(reflect.TypeFor[api.Settings]()))
		}
	}
	return nil
}
