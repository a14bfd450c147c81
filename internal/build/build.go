// Package build tells which build of tenement this is.
package build

import (
	_ "embed"
	"fmt"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

// series is the MAJOR.MINOR of builds from this tree that are no release. It is that of the last
// release, so that such a build is newer than that release and older than the next one.
//
//go:embed VERSION
var series string

// Unknown is the version of a build that is no release and does not know its commit. It is the
// lowest that Terraform accepts: 0.0.0 is no version to it.
const Unknown = "0.0.1"

// Semantic matches the versions that builds have.
const Semantic = number + `\.` + number + `\.` + number + `(?:-[0-9A-Za-z][0-9A-Za-z.-]{0,62})?`

const number = `(?:0|[1-9][0-9]{0,8})`

var (
	semantic = regexp.MustCompile(`^v?(` + Semantic + `)$`)
	// between matches what git describe and Go add to the last tag for a later commit.
	between = regexp.MustCompile(`-[0-9]+-g[0-9a-f]+$|-dirty$|[-.][0-9]{14}-[0-9a-f]{12}$`)
	// pseudo matches Go's version of a commit without a tag.
	pseudo = regexp.MustCompile(`[-.]([0-9]{14})-([0-9a-f]{12})(?:\+dirty)?$`)
)

// Released returns the version of a tag. It reports false for any other text, also for what git and
// Go say of a commit between tags.
func Released(text string) (version string, ok bool) {
	m := semantic.FindStringSubmatch(text)
	if m == nil || between.MatchString(text) {
		return "", false
	}
	return m[1], true
}

// Next returns the version after that of a build that is no release, and "" for a release. Two
// builds may share a version: if their commits are of the same minute, or their trees have changes.
func Next(version string) string {
	series, last, _ := strings.Cut(version, ".")
	minor, last, _ := strings.Cut(last, ".")
	n, err := strconv.Atoi(last)
	if err != nil || n < firstMinute && series+"."+minor != "0.0" {
		return ""
	}
	return fmt.Sprintf("%s.%s.%d", series, minor, n+1)
}

// firstMinute is the least last number that is a time, in 1989. The last numbers of releases are
// lower.
const firstMinute = 10_000_000

// Version returns the version of this program: the one from the linker, or that of its tag, or the
// series with the time of its commit, in minutes, as the last number. Such a build is no
// pre-release, since Terraform ignores these.
func Version(linked string) string {
	info, _ := debug.ReadBuildInfo() // nil if there is none
	return versionOf(linked, info)
}

func versionOf(linked string, info *debug.BuildInfo) string {
	if v, ok := Released(linked); ok {
		return v
	}
	if info == nil {
		return Unknown
	}
	if v, ok := Released(info.Main.Version); ok {
		return v
	}
	at, err := time.Parse(time.RFC3339, setting(info, "vcs.time"))
	if m := pseudo.FindStringSubmatch(info.Main.Version); err != nil && m != nil {
		at, err = time.Parse("20060102150405", m[1])
	}
	if err != nil {
		return Unknown
	}
	return fmt.Sprintf("%s.%d", strings.TrimSpace(series), at.Unix()/60)
}

// Commit returns the first 12 digits of the commit that this program was built from; "" if it does
// not know.
func Commit() string {
	info, _ := debug.ReadBuildInfo()
	return commitOf(info)
}

func commitOf(info *debug.BuildInfo) string {
	if info == nil {
		return ""
	}
	if id := setting(info, "vcs.revision"); len(id) > 12 {
		return id[:12]
	}
	if m := pseudo.FindStringSubmatch(info.Main.Version); m != nil {
		return m[2]
	}
	return ""
}

func setting(info *debug.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}
