package api

import (
	"fmt"
	"slices"
)

// MaxDeclaredWith bounds each list of a [DeclaredWith].
const MaxDeclaredWith = 256

// DeclaredWith is what the tenement.toml of a deployed directory declares beside a service. The cluster
// does not have that file, and needs these names for the default of Service.Allow.
type DeclaredWith struct {
	// Services are the file's services on a private network.
	Services []string `json:"services,omitempty"`
	// Instances are the ids that the file declares for this service.
	Instances []string `json:"instances,omitempty"`
}

func (d *DeclaredWith) clone() *DeclaredWith {
	if d == nil {
		return nil
	}
	return &DeclaredWith{Services: slices.Clone(d.Services), Instances: slices.Clone(d.Instances)}
}

func (d *DeclaredWith) equal(o *DeclaredWith) bool {
	if d == nil || o == nil {
		return d == o
	}
	return slices.Equal(d.Services, o.Services) && slices.Equal(d.Instances, o.Instances)
}

func (d *DeclaredWith) validate(c *fieldChecks) {
	if d == nil {
		return
	}
	for _, names := range [][]string{d.Services, d.Instances} {
		check(c, len(names) <= MaxDeclaredWith, "declared_with", len(names), fmt.Sprintf("at most %d names in a list", MaxDeclaredWith))
		for _, name := range names[:min(len(names), MaxDeclaredWith)] {
			c.name("declared_with", name)
		}
	}
}

// SharesFileWith reports whether one file declares the service and a caller's service.
func (s *Service) SharesFileWith(caller *Service) bool {
	if s.Source == SourceFile {
		return caller.Source == SourceFile && caller.SourceNode == s.SourceNode
	}
	return s.DeclaredWith != nil && slices.Contains(s.DeclaredWith.Services, caller.Name)
}

// FileDeclares reports whether the file that declares the service also declares an instance of it.
func (s *Service) FileDeclares(i *Instance) bool {
	if s.Source == SourceFile {
		return i.Source == SourceFile
	}
	return s.DeclaredWith != nil && slices.Contains(s.DeclaredWith.Instances, i.ID)
}
