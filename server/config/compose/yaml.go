package compose

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// A few lines of aliases, extends or variables can describe gigabytes. These constants bound them.
const (
	maxFile  = 4 << 20
	maxWork  = 32 << 20 // bytes of all that is read and expanded
	maxDepth = 64
	nodeCost = 64
)

var errTooLarge = errors.New("it is too large, or refers to itself")

// table is a mapping of a compose file. Its values are nil, string, []any or table. A scalar stays
// as it is written, so that 1.10 and 0755 keep their digits.
type table = map[string]any

// replacing is a value with the tag !override or !reset. It is not merged with the value before it.
type replacing struct{ value any }

// reader reads the files of one project.
type reader struct {
	dir     string // of the first compose file, absolute
	getenv  func(string) string
	dotenv  map[string]string
	work    int
	outside []string // the variables that have given their values since the last call of text
	unset   []string // the variables without a value in the present service
	err     error    // the first error of an expansion
}

func (r *reader) spend(bytes, depth int) error {
	if r.work += bytes + nodeCost; r.work > maxWork || depth > maxDepth {
		return errTooLarge
	}
	return nil
}

func (r *reader) read(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // only read
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if len(data) > maxFile || r.spend(len(data), 0) != nil {
		return "", fmt.Errorf("read %s: %w", name, errTooLarge)
	}
	return typed.Decode(data), err
}

// document returns the top of a compose file.
func (r *reader) document(name string) (table, error) {
	text, err := r.read(name)
	if err != nil {
		return nil, err
	}
	var root yaml.Node
	var v any
	if err = yaml.Unmarshal([]byte(text), &root); err == nil && len(root.Content) > 0 {
		v, err = r.value(root.Content[0], 0)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	top := tableOf(v)
	for _, s := range top {
		if s := tableOf(s); top["services"] == nil && (s["image"] != nil || s["build"] != nil) {
			return table{"services": top}, nil // the first version of the format
		}
	}
	return top, nil
}

func (r *reader) value(n *yaml.Node, depth int) (v any, err error) {
	if err := r.spend(len(n.Value), depth); err != nil {
		return nil, err
	}
	switch {
	case n.Tag == "!reset":
		return replacing{}, nil
	case n.Kind == yaml.AliasNode:
		return r.value(n.Alias, depth+1)
	case n.Kind == yaml.MappingNode:
		v, err = r.mapping(n, depth)
	case n.Kind == yaml.SequenceNode:
		items := make([]any, len(n.Content))
		for i := 0; i < len(items) && err == nil; i++ {
			items[i], err = r.value(n.Content[i], depth+1)
		}
		v = items
	case n.Tag != "!!null":
		v = n.Value
	}
	if n.Tag == "!override" {
		v = replacing{v}
	}
	return v, err
}

// mapping applies YAML's merge key: the mapping's own keys win, then those of the earlier source.
func (r *reader) mapping(n *yaml.Node, depth int) (table, error) {
	own, all := table{}, table{}
	for pair := range slices.Chunk(n.Content, 2) {
		v, err := r.value(pair[1], depth+1)
		if err != nil {
			return nil, err
		}
		if pair[0].Tag != "!!merge" {
			own[pair[0].Value] = v
			continue
		}
		for _, source := range slices.Backward(listOf(v)) {
			maps.Copy(all, tableOf(source))
		}
	}
	maps.Copy(all, own)
	return all, nil
}

// tableOf returns a mapping; an empty one for any other value.
func tableOf(v any) table {
	if t, ok := v.(table); ok {
		return t
	}
	return table{}
}

// listOf returns the items of a list. A single value is a list of one.
func listOf(v any) []any {
	if items, ok := v.([]any); ok || v == nil {
		return items
	}
	return []any{v}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// take removes the value at a dotted path and returns it. What nobody takes is not carried over.
func take(t table, path string) any {
	key, rest, deeper := strings.Cut(path, ".")
	if deeper {
		return take(tableOf(t[key]), rest)
	}
	defer delete(t, key)
	return t[key]
}

// services returns the services of a file and of those that it includes. It merges the rest of
// each file into top. Relative paths in the file start from dir.
func (r *reader) services(name, dir string, top table, depth int) (table, error) {
	doc, err := r.document(name)
	if err == nil {
		err = r.spend(0, depth)
	}
	if err != nil {
		return nil, err
	}
	all := table{}
	for _, entry := range listOf(take(doc, "include")) {
		if long, ok := entry.(table); ok {
			entry = long["path"]
		}
		for _, file := range listOf(entry) {
			file := resolve(dir, r.text(file))
			more, err := r.services(file, filepath.Dir(file), top, depth+1)
			if err != nil {
				return nil, err
			}
			mergeInto(all, more)
		}
	}
	for _, service := range sortedKeys(tableOf(doc["services"])) {
		s, err := r.extended(doc, dir, service, 0)
		if err != nil {
			return nil, fmt.Errorf("read %s: service %s: %w", name, service, err)
		}
		if all[service] == nil {
			all[service] = s
		} else {
			mergeInto(all, table{service: s})
		}
	}
	delete(doc, "services")
	mergeInto(top, doc)
	return all, nil
}

// extended returns a service together with the one that it extends.
func (r *reader) extended(doc table, dir, name string, depth int) (table, error) {
	written, ok := tableOf(doc["services"])[name]
	if !ok {
		return nil, fmt.Errorf("extends: there is no service %q", name)
	}
	if err := r.spend(len(fmt.Sprint(written)), depth); err != nil {
		return nil, err
	}
	s := maps.Clone(tableOf(written))
	for _, key := range []string{"environment", "depends_on", "networks"} {
		r.asMapping(s, key)
	}
	r.rebase(s, dir)
	parent := take(s, "extends")
	if parent == nil {
		return s, nil
	}
	var err error
	if long, ok := parent.(table); ok {
		if parent = long["service"]; long["file"] != nil {
			file := resolve(dir, r.text(long["file"]))
			if doc, err = r.document(file); err != nil {
				return nil, err
			}
			dir = filepath.Dir(file)
		}
	}
	base, err := r.extended(doc, dir, r.text(parent), depth+1)
	if err != nil {
		return nil, err
	}
	merged := table{}
	mergeInto(merged, base)
	mergeInto(merged, s)
	return merged, nil
}

// asMapping turns the list form of a key, NAME=VALUE or NAME, into its mapping form.
func (r *reader) asMapping(s table, key string) {
	v := s[key]
	tagged, replaces := v.(replacing)
	if replaces {
		v = tagged.value
	}
	items, ok := v.([]any)
	if !ok {
		return
	}
	t := table{}
	for _, item := range items {
		text, _ := item.(string)
		if name, value, ok := strings.Cut(text, "="); ok {
			t[r.text(name)] = value
		} else if text != "" {
			t[r.text(name)] = nil
		}
	}
	if s[key] = t; replaces {
		s[key] = replacing{t}
	}
}

// rebase makes the relative paths of a file in another directory absolute.
func (r *reader) rebase(s table, dir string) {
	for _, key := range []string{"env_file", "volumes"} {
		if _, tagged := s[key].(replacing); tagged || s[key] == nil {
			continue
		}
		from := func(v any) any {
			if p, ok := v.(string); ok && dir != r.dir && (strings.HasPrefix(p, ".") || key == "env_file" && filepath.IsLocal(p)) {
				return strings.ReplaceAll(dir, "$", "$$") + "/" + p
			}
			return v
		}
		items := slices.Clone(listOf(s[key]))
		for i := range items {
			if long, ok := items[i].(table); ok {
				long = maps.Clone(long)
				long["path"], long["source"] = from(long["path"]), from(long["source"])
				items[i] = long
			}
			items[i] = from(items[i])
		}
		s[key] = items
	}
}

// mergeInto merges as Docker merges files: mappings by key, and lists by appending. It copies the
// mappings of over.
func mergeInto(base, over table) {
	for key, v := range over {
		if tagged, ok := v.(replacing); ok {
			delete(base, key)
			if v = tagged.value; v == nil {
				continue
			}
		}
		switch v := v.(type) {
		case table:
			below := tableOf(base[key])
			mergeInto(below, v)
			base[key] = below
		case []any:
			before, _ := base[key].([]any)
			if base[key] = slices.Concat(before, v); key == "command" || key == "entrypoint" || key == "test" {
				base[key] = v
			}
		default:
			base[key] = v
		}
	}
}

func resolve(dir, name string) string {
	if filepath.IsAbs(name) || strings.HasPrefix(name, "/") {
		return filepath.Clean(name)
	}
	return filepath.Join(dir, name)
}
