package bundle

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// IgnoreFile names what stays out of a bundle. It is at the top of the directory, and has the syntax
// of .gitignore.
const IgnoreFile = ".tenignore"

// rule is one line of the ignore file.
type rule struct {
	parts    []string // a pattern for each name of a path
	include  bool     // the line starts with "!"
	onlyDirs bool
}

type rules []rule

// anyDirs matches any number of names.
const anyDirs = "**"

func parseRules(text string) (all rules, err error) {
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		pattern := strings.TrimRight(line, " \t\r")
		if strings.HasSuffix(pattern, `\`) && strings.HasPrefix(line[len(pattern):], " ") {
			pattern += " "
		}
		if pattern == "" || pattern[0] == '#' {
			continue
		}
		var r rule
		pattern, r.include = strings.CutPrefix(pattern, "!")
		pattern, r.onlyDirs = strings.CutSuffix(pattern, "/")
		if !strings.Contains(pattern, "/") {
			pattern = anyDirs + "/" + pattern
		}
		if strings.HasSuffix(pattern, "/"+anyDirs) { // what is inside, not the directory itself
			pattern += "/*"
		}
		pattern = strings.TrimPrefix(strings.TrimPrefix(pattern, "./"), "/")
		r.parts = strings.Split(strings.ReplaceAll(pattern, "[!", "[^"), "/")
		for _, part := range r.parts {
			if _, err := path.Match(part, ""); err != nil {
				return nil, &api.FieldError{Field: fmt.Sprintf("%s, line %d", IgnoreFile, i+1), Got: line, Want: "a pattern as in .gitignore"}
			}
		}
		all = append(all, r)
	}
	return all, nil
}

// last returns the last rule that matches a path, or nil.
func (all rules) last(file string, isDir bool) *rule {
	if len(all) == 0 {
		return nil
	}
	names := strings.Split(file, "/")
	for i := range slices.Backward(all) {
		if r := &all[i]; (isDir || !r.onlyDirs) && r.matches(names) {
			return r
		}
	}
	return nil
}

func (all rules) ignore(file string, isDir bool) bool {
	r := all.last(file, isDir)
	return r != nil && !r.include
}

// approve reports whether a "!" line names a file. A line such as "!src/**" approves no secret.
func (all rules) approve(file string) bool {
	r := all.last(file, false)
	return r != nil && r.include && r.parts[len(r.parts)-1] != "*"
}

// matches returns only to the latest anyDirs after a mismatch, so its time is at most quadratic.
func (r *rule) matches(names []string) bool {
	part, name, retryPart, retryName := 0, 0, -1, 0
	for name < len(names) {
		switch {
		case part < len(r.parts) && r.parts[part] == anyDirs:
			part++
			retryPart, retryName = part, name
		case part < len(r.parts) && matchName(r.parts[part], names[name]):
			part, name = part+1, name+1
		case retryPart >= 0:
			retryName++
			part, name = retryPart, retryName
		default:
			return false
		}
	}
	return part == len(r.parts)
}

func matchName(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // parseRules has checked the pattern
	return ok
}
