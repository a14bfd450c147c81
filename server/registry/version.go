package registry

import (
	"golang.org/x/mod/semver"

	"github.com/tenement-fleet/tenement/internal/build"
)

// Version returns the version under which a server offers a provider whose own version is of.
func Version(of string) string {
	if v, ok := build.Released(of); ok {
		return v
	}
	return build.Unknown
}

// compareVersions orders versions, the oldest first.
func compareVersions(a, b string) int { return semver.Compare("v"+a, "v"+b) }
