package replica

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

// These bounds let a listing fit into one answer of a peer.
const (
	maxListed     = 100_000
	maxListedText = 6 << 20
)

// Listing describes a tree by its paths, so that trees on two servers can be compared.
type Listing map[string]Listed

// Listed is a file of a [Listing].
type Listed struct {
	api.DataFile
	Sum []byte `json:"sum,omitempty"` // of a file's content, or of a link's target
}

// List reads a whole tree. A program may be changing it.
func List(ctx context.Context, root *os.Root) (Listing, error) {
	all, text, buf := Listing{}, 0, make([]byte, 32*pageSize)
	err := tree.WalkData(root, func(e tree.Entry, err error) error {
		var l Listed
		if err == nil && e.Path != "." {
			l, err = listed(ctx, e, buf)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrChanged) {
			return nil
		}
		if err != nil || l.Type == "" {
			return err
		}
		path := strconv.Quote(e.Path)
		if path[1:len(path)-1] == e.Path {
			path = e.Path
		}
		all[path] = l
		if text += len(path); len(all) > maxListed || text > maxListedText {
			return api.Errorf(api.CodeTooLarge, "they have more than 100,000 names, or 6 MiB of them: compare the directories with rsync --dry-run")
		}
		return context.Cause(ctx)
	})
	if err != nil {
		return nil, fmt.Errorf("list data: %w", err)
	}
	return all, nil
}

// listed returns no type for what no picture holds.
func listed(ctx context.Context, e tree.Entry, buf []byte) (l Listed, err error) {
	if at := e.ModTime().UTC(); at.Year() >= 0 && at.Year() <= 9999 { // JSON has no other years
		l.ChangedAt = at
	}
	sum := sha256.New()
	switch e.Mode().Type() {
	case fs.ModeDir:
		l.Type = "directory"
	case fs.ModeSymlink:
		var target string
		target, err = e.Dir.Readlink(e.Name)
		fmt.Fprint(sum, target)
		l.Type, l.Sum = "link", sum.Sum(nil)
	case 0:
		err = writePages(ctx, sum, e, buf)
		l.Type, l.Sum, l.Size = "file", sum.Sum(nil), api.Size(e.Size())
	}
	if err != nil {
		return l, readError(e, err)
	}
	return l, nil
}

// writePages writes a file's pages with their positions. It leaves out holes and zeros alike.
func writePages(ctx context.Context, w io.Writer, e tree.Entry, buf []byte) error {
	f, info, err := openFile(e.Dir, e.Name, e.FileInfo)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	_, err = eachPage(ctx, f, info.Size(), buf, nil, func(at int64, page []byte) error {
		fmt.Fprintln(w, at)
		_, err := w.Write(page)
		return err
	})
	return err
}

// Diff returns the paths whose type or content differs, sorted. Times, modes and owners don't count.
func Diff(present, leftover Listing) (all []api.DataDifference) {
	for path, p := range present {
		if l, ok := leftover[path]; !ok {
			all = append(all, api.DataDifference{Path: path, Present: &p.DataFile})
		} else if p.Type != l.Type || p.Size != l.Size || !bytes.Equal(p.Sum, l.Sum) {
			all = append(all, api.DataDifference{Path: path, Present: &p.DataFile, Leftover: &l.DataFile})
		}
	}
	for path, l := range leftover {
		if _, ok := present[path]; !ok {
			all = append(all, api.DataDifference{Path: path, Leftover: &l.DataFile})
		}
	}
	slices.SortFunc(all, func(a, b api.DataDifference) int { return strings.Compare(a.Path, b.Path) })
	return all
}

// ModifiedAfter reports whether anything in a tree has a later modification time. It skips what it
// can't read.
func ModifiedAfter(ctx context.Context, root *os.Root, at time.Time) bool {
	found := errors.New("found")
	return errors.Is(tree.WalkData(root, func(e tree.Entry, err error) error {
		if err == nil && e.ModTime().After(at) {
			return found
		}
		return context.Cause(ctx)
	}), found)
}
