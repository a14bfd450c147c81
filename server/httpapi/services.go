package httpapi

import (
	"errors"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func (s *Server) listServices(c *call) (list[*api.Service], error) {
	return func(yield func(*api.Service) bool) {
		for svc := range c.view.Services() {
			if c.args.flag("rolling") && svc.Rollout == nil {
				continue
			}
			if !yield(svc.Redacted()) {
				return
			}
		}
	}, nil
}

func (s *Server) getService(c *call) (*api.Service, error) {
	return redacted(serviceIn(c.view, c.name))
}

// redacted returns a service without its secrets: the API answers these to nobody.
func redacted(svc *api.Service, err error) (*api.Service, error) {
	if err != nil {
		return nil, err
	}
	return svc.Redacted(), nil
}

// putService keeps the value of a secret variable that is named without one, so that what was read
// can be put back. It keeps the newest value.
func (s *Server) putService(c *call, svc *api.Service) (*api.Service, error) {
	if err := fillFromPath("name", &svc.Name, c.name); err != nil {
		return nil, err
	}
	// Clients can't set what the cluster writes.
	svc.Source, svc.Revision, svc.CreatedAt, svc.UpdatedAt = api.SourceAPI, 0, time.Time{}, time.Time{}
	svc.CreateKey = c.args.createKey()
	svc.Rollout = nil
	keeps := slices.ContainsFunc(svc.SecretEnv, func(k string) bool { _, given := svc.Env[k]; return !given })
	const attempts = 8
	for attempt := 1; ; attempt++ {
		if keeps {
			view, err := s.cfg.Consistent(c.ctx)
			if err != nil {
				return nil, err
			}
			c.view = view
		}
		next := svc.Clone()
		cur, exists := c.view.Service(c.name)
		var revision uint64
		if exists {
			if cur.Source == api.SourceFile {
				return nil, errInFile("service " + c.name)
			}
			revision = cur.Revision
			next.KeepSecrets(cur)
		}
		ifMatch, err := c.args.ifMatch(revision, exists)
		if err != nil {
			return nil, err
		}
		again := keeps && ifMatch == nil && attempt < attempts
		if keeps && ifMatch == nil {
			ifMatch = &revision
		}
		out, err := s.cfg.Cluster.PutService(c.ctx, next, ifMatch)
		if !again || !isStale(err) {
			return redacted(out, err)
		}
	}
}

func (s *Server) deleteService(c *call) error {
	cur, err := serviceIn(c.view, c.name)
	if err != nil {
		return err
	}
	if cur.Source == api.SourceFile {
		return errInFile("service " + c.name)
	}
	ifMatch, err := c.args.ifMatch(cur.Revision, true)
	if err != nil {
		return err
	}
	_, err = s.cfg.Cluster.DeleteService(c.ctx, c.name, ifMatch)
	return err
}

func serviceIn(view View, name string) (*api.Service, error) {
	if svc, ok := view.Service(name); ok {
		return svc, nil
	}
	var names []string
	for svc := range view.Services() {
		names = append(names, svc.Name)
	}
	return nil, notFound("service", name, names)
}

// notFound is the error for a name that nothing has. It suggests a similar one.
func notFound(what, name string, known []string) error {
	if near := closest(name, known); near != "" {
		return api.Errorf(api.CodeNotFound, "no %s %q; perhaps %q", what, clip(name), near)
	}
	return api.Errorf(api.CodeNotFound, "no %s %q", what, clip(name))
}

// fillFromPath sets a name in the body to the one in the path. Another name there is an error.
func fillFromPath(field string, got *string, want string) error {
	if *got != "" && *got != want {
		return &api.FieldError{Field: field, Got: clip(*got), Want: want + ", as in the path"}
	}
	*got = want
	return nil
}

// errInFile is the error of a change that tenement.toml would undo at the next start.
func errInFile(what string) error {
	return api.Errorf(api.CodeConflict, "%s is declared in tenement.toml: change it there", what)
}

// checkName checks a name in the body.
func checkName(field, got string) *api.FieldError {
	if api.ValidName(got) {
		return nil
	}
	return &api.FieldError{Field: field, Got: clip(got), Want: wantName}
}

// joinErrors returns the errors of the checks that failed; nil if none did.
func joinErrors(checks ...*api.FieldError) error {
	var errs api.FieldErrors
	for _, c := range checks {
		if c != nil {
			errs = append(errs, *c)
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return errs
}

func isStale(err error) bool { return errors.Is(err, &api.Error{Code: api.CodeStaleRevision}) }
