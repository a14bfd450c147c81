package install

import _ "embed"

// The .deb and the .rpm put their files here.
const (
	packageProgram = "/usr/bin/ten"
	packageUnit    = "/usr/lib/systemd/system/" + service
)

// packageConfig should rarely change: dpkg then asks everybody who has edited it which one to keep.
//
//go:embed package.toml
var packageConfig string

// PackageFiles returns the unit and the first configuration of the packages, by file name.
func PackageFiles() map[string]string {
	return map[string]string{service: unitFor(packageProgram, DefaultConfig), "tenement.toml": packageConfig}
}

// FromPackage reports whether the service runs the package's binary. A unit of 'ten install' takes
// precedence over the package's.
func (m Machine) FromPackage() bool {
	return m.Package && (m.Unit == "" || programOf(m.Unit) == packageProgram)
}
