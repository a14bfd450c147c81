package install

import (
	_ "embed"
	"strings"
)

//go:embed tenement.service
var unit string

// environment begins the line of the unit that names its configuration.
const environment = "Environment=TENEMENT_CONFIG="

// unitFor returns the unit for a program and a configuration.
func unitFor(program, config string) string {
	return strings.NewReplacer(environment, environment+config, "="+Program+" ", "="+program+" ").Replace(unit)
}

// programOf returns the program that a unit runs; the usual one if the unit is not ours.
func programOf(unit string) string {
	_, after, _ := strings.Cut(unit, "\nExecStart=")
	program, rest, _ := strings.Cut(after, " ")
	if configOf(unit) == "" || !strings.HasPrefix(rest, "serve\n") {
		return Program
	}
	return program
}

// configOfFormer returns the configuration that a unit of earlier versions' user-data names; "" for
// any other unit.
func configOfFormer(unit string) string {
	if !strings.Contains(unit, "\nDescription=tenement\n") {
		return ""
	}
	_, after, _ := strings.Cut(unit, " serve --config ")
	config, _, _ := strings.Cut(after, "\n")
	return config
}

// configOf returns the configuration that a unit names; "" if the unit is not ours.
func configOf(unit string) string {
	_, after, _ := strings.Cut(unit, "\n"+environment)
	config, _, _ := strings.Cut(after, "\n")
	return config
}

// fitsUnit reports whether systemd takes a path in the unit literally.
func fitsUnit(path string) bool {
	return !strings.ContainsFunc(path, func(r rune) bool { return r <= ' ' || r == 0x7f || strings.ContainsRune(`"'\%`, r) })
}
