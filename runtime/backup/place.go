package backup

import (
	"bytes"
	"context"
	"net/url"
	"path"
	"path/filepath"
)

// Inside reports whether the target is a directory in dir, by whatever links.
func (t Target) Inside(ctx context.Context, dir string) (bool, error) {
	place, err := t.directory(ctx)
	if err != nil || place == "" {
		return false, err
	}
	below, err := filepath.Rel(resolve(dir), place)
	return err == nil && filepath.IsLocal(below), nil
}

// directory returns the target's path without links; "" for a remote target.
func (t Target) directory(ctx context.Context) (string, error) {
	s, err := t.storage()
	if err != nil {
		return "", err
	}
	defer s.close()
	d, ok := s.(directory)
	if !ok {
		return "", nil
	}
	return ask(ctx, watch(s, t.URL), func(context.Context) (string, error) { return resolve(d.path("")), nil })
}

// resolve follows the links in the part of a path that exists.
func resolve(name string) string {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	}
	if parent := filepath.Dir(name); parent != name {
		return filepath.Join(resolve(parent), filepath.Base(name))
	}
	return name
}

// enclosing returns the repository in which the target lies, or "". A place that can't be read
// counts as no repository, because credentials may end at the target.
func (t Target) enclosing(ctx context.Context) string {
	u, ok := plainURL(t.URL)
	if dir, _ := t.directory(ctx); dir != "" {
		u = &url.URL{Path: filepath.ToSlash(dir)}
	} else if !ok {
		return ""
	}
	for u.Path = path.Clean("/" + u.Path); u.Path != "/"; {
		u.Path = path.Dir(u.Path)
		if t.URL = u.Path; u.Scheme != "" {
			t.URL = u.String()
		}
		if t.hasMarker(ctx) {
			return t.URL
		}
	}
	return ""
}

// hasMarker recognises a repository of any key.
func (t Target) hasMarker(ctx context.Context) bool {
	s, err := t.storage()
	if err != nil {
		return false
	}
	defer s.close()
	content, err := watch(s, t.URL).get(ctx, markerName, envelope)
	return err == nil && bytes.HasPrefix(content, []byte("age-encryption.org/"))
}
