package main

import (
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// declaredWith returns what a directory's file declares beside a service; nil if none of its services can
// make calls. A list that is too long stays empty, and then shares nothing.
func declaredWith(file *config.Config, service string) *api.DeclaredWith {
	var d api.DeclaredWith
	for _, s := range file.Services {
		if s.Network == api.NetworkPrivate {
			d.Services = append(d.Services, s.Name)
		}
	}
	if len(d.Services) == 0 || len(d.Services) > api.MaxDeclaredWith {
		return nil
	}
	for _, ref := range file.Instances {
		if ref.Service == service {
			d.Instances = append(d.Instances, ref.ID)
		}
	}
	if len(d.Instances) > api.MaxDeclaredWith {
		d.Instances = nil
	}
	slices.Sort(d.Services)
	slices.Sort(d.Instances)
	return &d
}
