package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// variable returns the value of TENEMENT_name, else of TEN_name.
func (a *app) variable(name string) string {
	value, _ := typed.Variable(a.getenv, "TENEMENT_"+name)
	return value
}

// byDirectory reports whether --data-dir chooses the server. The provider's variables then don't count:
// scripts that Terraform runs inherit them, and mean the server of the directory.
func (a *app) byDirectory() bool {
	return a.dataDir != "" && len(a.servers) == 0 && a.getenv("TENEMENT_SERVER") == ""
}

func (a *app) serversOfEnvironment() []string {
	if a.byDirectory() {
		return nil
	}
	list, from := typed.Variable(a.getenv, "TENEMENT_SERVER")
	if strings.HasSuffix(from, "_SERVER") {
		return strings.Split(list, ",") // the path of a socket may have blanks
	}
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func (a *app) tokenOfEnvironment() string {
	if a.byDirectory() {
		return a.getenv("TENEMENT_TOKEN")
	}
	return a.variable("TOKEN")
}

// authorityFor returns the PEM of TENEMENT_CA, if it is set and one of the servers needs it.
func (a *app) authorityFor(servers []string) ([]byte, error) {
	value := typed.Text(a.variable("CA"))
	if value == "" || !slices.ContainsFunc(servers, func(s string) bool { return strings.HasPrefix(s, "https:") }) {
		return nil, nil
	}
	if strings.Contains(value, "-----BEGIN") {
		return []byte(value), nil
	}
	b, err := os.ReadFile(value)
	if err != nil {
		return nil, fmt.Errorf("read the file of TENEMENT_CA or TEN_CA: %w", err)
	}
	return []byte(typed.Text(b)), nil
}
