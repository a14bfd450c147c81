package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

// Claim says why what an instance has stored here belongs to nobody; the reason is empty when it
// belongs to somebody. Nothing of a busy instance is a leftover, whatever it looks like.
type Claim func(ref api.Ref) (reason string, busy bool)

// aside is the suffix of data that were an instance's until it got others.
const aside = "outdated"

// beside explains the directories beside an instance's own, by their suffix.
var beside = map[string]string{
	"incoming": "data that were never wholly fetched",
	aside:      "data from before it went on with others",
	"new":      "a copy that was not finished",
}

// Leftovers lists what instances have left: data of those that are gone, copies beside the
// data of others, images and snapshots of nobody. Paths are relative to DataDir.
func (s *Store) Leftovers(ctx context.Context, claim Claim) ([]api.Leftover, error) {
	s.moves.Lock()
	found, err := s.leftovers(ctx, claim)
	s.moves.Unlock()
	for i := 0; i < len(found) && err == nil; i++ {
		err = s.onDisk(ctx, &found[i])
	}
	if err != nil {
		return nil, fmt.Errorf("list leftovers: %w", err)
	}
	return found, nil
}

// RemoveLeftovers removes those of the given leftovers that still are leftovers, and returns them.
func (s *Store) RemoveLeftovers(ctx context.Context, claim Claim, given []api.Leftover) (removed []api.Leftover, err error) {
	s.moves.Lock()
	found, err := s.leftovers(ctx, claim)
	stays := func(l api.Leftover) bool {
		return !slices.ContainsFunc(found, func(f api.Leftover) bool { return f.Path == l.Path })
	}
	given = slices.DeleteFunc(slices.Clone(given), stays)
	for _, l := range given { // an image could be given a directory after that
		if err == nil && strings.HasSuffix(l.Path, imageSuffix) {
			err = s.removeImage(path.Base(l.Path))
		}
	}
	s.moves.Unlock()
	for _, l := range given {
		if err == nil {
			err = s.locked(ctx, l.Path, func() error {
				if ref, suffix, ok := refOf(strings.TrimPrefix(l.Path, s.relative(s.cfg.Dir)+"/snapshots/")); ok {
					// It may have come back meanwhile, to a directory or snapshots of that name.
					if reason, busy := claim(ref); busy && suffix != aside || reason == "" && suffix == "" {
						return fmt.Errorf("%s is in use again", ref)
					}
				}
				return s.remove(l.Path)
			})
		}
		if err != nil {
			return removed, fmt.Errorf("remove leftovers: %w", err)
		}
		removed = append(removed, l)
	}
	return removed, err
}

// leftovers is called with s.moves locked, so that no image is between two directories.
func (s *Store) leftovers(ctx context.Context, claim Claim) (found []api.Leftover, err error) {
	names, err := s.directories()
	if err != nil {
		return nil, err
	}
	used := make(map[string]bool) // images
	for _, name := range names {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		d, err := s.look(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNoDirectory) {
			continue
		}
		if err != nil {
			return nil, err
		}
		d.close()
		used[d.image] = true
		ref, suffix, ok := refOf(name)
		if !ok {
			continue // somebody has put it there, or has given it another name to keep it
		}
		reason, busy := claim(ref)
		busy = busy && suffix != aside // which nobody works on
		// The claim is about the instance's own directory only.
		if suffix != "" {
			reason = beside[suffix]
		}
		if reason != "" && !busy {
			found = append(found, api.Leftover{Path: name, Reason: reason})
		}
	}
	files, err := filepath.Glob(s.imagePath("*" + imageSuffix))
	for _, file := range files {
		if !used[filepath.Base(file)] {
			found = append(found, api.Leftover{Path: s.relative(file), Reason: "an image that no data directory has"})
		}
	}
	return append(found, s.orphans(claim)...), err
}

// directories lists all that may be data directories. It fails rather than leaves one out: the
// image of that one would pass for nobody's.
func (s *Store) directories() (names []string, err error) {
	services, err := fs.ReadDir(s.root.FS(), ".")
	for _, service := range services {
		if err != nil {
			break
		}
		if !service.IsDir() {
			continue
		}
		var all []fs.DirEntry
		if all, err = os.ReadDir(filepath.Join(s.cfg.DataDir, service.Name())); errors.Is(err, fs.ErrNotExist) {
			err = nil // gone meanwhile
		}
		for _, e := range all {
			names = append(names, path.Join(service.Name(), e.Name()))
		}
	}
	return names, err
}

// refOf returns the instance to which a directory belongs, and the suffix of a directory that lies
// beside the instance's own.
func refOf(name string) (ref api.Ref, suffix string, ok bool) {
	service, id := path.Split(name)
	id, suffix, copied := strings.Cut(id, ".")
	if kind, n, numbered := strings.Cut(suffix, "-"); numbered && strings.Trim(n, "0123456789") == "" {
		suffix = kind
	}
	ref = api.Ref{Service: path.Clean(service), ID: id}
	return ref, suffix, api.ValidName(ref.Service) && api.ValidName(id) && copied == (beside[suffix] != "")
}

// orphans lists the snapshots of instances that are gone.
func (s *Store) orphans(claim Claim) (found []api.Leftover) {
	dirs, _ := filepath.Glob(filepath.Join(s.cfg.Dir, "snapshots", "*", "*")) // the pattern is well-formed
	for _, dir := range dirs {
		ref := api.Ref{Service: filepath.Base(filepath.Dir(dir)), ID: filepath.Base(dir)}
		if reason, busy := claim(ref); reason != "" && !busy {
			found = append(found, api.Leftover{Path: s.relative(dir), Reason: "snapshots that their instance has left behind; no other server has them"})
		}
	}
	return found
}

func (s *Store) relative(file string) string {
	name, err := filepath.Rel(s.cfg.DataDir, file)
	if err != nil {
		return file
	}
	return name
}

// onDisk adds how much room a leftover takes, and when anything in it was changed last. For a
// directory with an image it looks at the image.
func (s *Store) onDisk(ctx context.Context, l *api.Leftover) error {
	add := func(fi fs.FileInfo) {
		l.Size += api.Size(fi.Sys().(*syscall.Stat_t).Blocks) * 512
		if at := fi.ModTime().UTC(); at.After(l.ChangedAt) {
			l.ChangedAt = at
		}
	}
	if d, err := s.look(l.Path); err == nil {
		d.close()
		if d.image != "" {
			fi, err := os.Stat(s.imagePath(d.image))
			if err != nil {
				return err
			}
			add(fi)
			return nil
		}
	}
	return tree.Walk(s.root, l.Path, func(e tree.Entry, err error) error {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case uncounted(err):
			return nil
		case err == nil:
			add(e.FileInfo)
		}
		return err
	})
}
