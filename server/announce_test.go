package server

import (
	"net"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// TestOpenTo: who starts a server hears who else reaches it.
func TestOpenTo(t *testing.T) {
	for ip, want := range map[string]string{
		"0.0.0.0":   "open on all addresses of this machine: 8080 and 8443 to everybody",
		"::":        "open on all addresses of this machine: 8080 and 8443 to everybody",
		"10.0.0.5":  "open on 10.0.0.5: 8080 and 8443 to everybody",
		"127.0.0.2": "open on 127.0.0.2, to this machine only",
	} {
		got := openTo(&net.TCPAddr{IP: net.ParseIP(ip)}, []string{"8080", "8443"}, []string{"7946", "7947"})
		if !strings.HasPrefix(got, want) || strings.Contains(got, "--bind 127.0.0.1") != net.ParseIP(ip).IsUnspecified() {
			t.Errorf("%s: got %s", ip, got)
		}
	}
}

func TestFirstStep(t *testing.T) {
	notes := []*api.Service{{Name: "notes"}}
	for _, tc := range []struct {
		cfg  config.Config
		want string
	}{
		{config.Config{}, "'ten init' and 'ten deploy'"},
		{config.Config{File: "/a.toml"}, "/a.toml, then run 'ten reload'"},
		{config.Config{Services: notes}, "'ten start notes:main'"},
		{config.Config{Services: notes, Instances: []api.Ref{{Service: "notes", ID: "a"}}}, ""},
		{config.Config{Cluster: config.Cluster{Join: []string{"n1"}}}, ""},
	} {
		if got := firstStep(&tc.cfg); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}
