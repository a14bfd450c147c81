package state

import (
	"cmp"

	"github.com/tenement-fleet/tenement/api"
)

// pushedImage returns the bundle that a service names as its image; "" if it names none.
func pushedImage(s *api.Service) string {
	if api.ValidDigest(s.Image) {
		return s.Image
	}
	return ""
}

// checkFiles returns an error if a write gives a service files that the cluster lacks or that can't run.
func (t *txn) checkFiles(s *api.Service) error {
	have, ok := t.services.get(s.Name)
	if err := t.needBundle(pushedImage(s)); err != nil && (!ok || have.spec.Image != s.Image) {
		field := api.FieldError{Field: "image", Got: s.Image, Want: "an image that was pushed to this cluster, or a name such as nginx@sha256:…"}
		return &api.Error{Code: api.CodeInvalid, Message: err.Error(), Fields: []api.FieldError{field}}
	}
	return cmp.Or(t.checkBundle(s.Name, s.Bundle), t.checkKind(s))
}

// checkKind refuses a directory in the place of an image, and the reverse.
func (t *txn) checkKind(s *api.Service) error {
	if b, ok := t.bundles.get(s.Bundle); ok && len(b.Architectures) > 0 {
		return api.FieldErrors{{Field: "bundle", Got: s.Bundle, Want: "a pushed directory; this is an image: name it as the image of " + s.Name}}
	}
	if b, ok := t.bundles.get(s.Image); ok && len(b.Architectures) == 0 {
		return api.FieldErrors{{Field: "image", Got: s.Image, Want: "an image; this is a pushed directory: name it as the bundle of " + s.Name}}
	}
	return nil
}

// setImage gives s the image of the change. Only a declaration turns a service into one with an
// image or back, because command, paths and network change their meaning.
func (c *Deploy) setImage(s *api.Service) error {
	switch {
	case s.Image == "" && c.Change.Image != "":
		return api.Errorf(api.CodeConflict, "deploy an image to service %s: it runs a command without an image: "+
			"set image = %q in place of its command where it is declared (tenement.toml, Terraform, 'ten service apply'), "+
			"or deploy the image under a new service's name", s.Name, c.Change.Image)
	case s.Image != "" && api.ValidDigest(c.Change.Bundle):
		return api.Errorf(api.CodeConflict, "deploy a bundle to service %s: it runs an image: 'ten deploy %[1]s --image %s' pulls that anew", s.Name, s.Image)
	}
	s.Image = cmp.Or(c.Change.Image, s.Image)
	return nil
}

// deploy is declare for a [Deploy]. With pull, the image of s is pulled even if the service has it.
func (d *draft) deploy(s *api.Service, pull bool) (changed bool) {
	if pull && d.spec.Source == api.SourceFile && s.Image != d.spec.Image {
		d.FileImage = cmp.Or(d.FileImage, d.spec.Image)
	}
	if !pull || d.spec.Unbuilt() && s.SameProgram(&d.spec) {
		return d.declare(s, false)
	}
	s.ProgramRevision, s.Built = d.t.at, ""
	d.start(s, api.HistoryRevision)
	return true
}

// keepImage gives s, which a server's tenement.toml declares, the image that deploys have left. The
// file wins once it changes the image itself.
func (d *draft) keepImage(s *api.Service) {
	if s.Image != "" && s.Image == d.FileImage && d.spec.Image != "" {
		s.Image = d.spec.Image
	} else {
		d.FileImage = ""
	}
}

// pulledFor returns the files that s goes on with; "" if its image has to be pulled. So a change of
// other settings never moves a service to a newer image of its tag.
func (d *draft) pulledFor(s *api.Service) string {
	switch promoted := d.service().at(0); s.Image {
	case d.spec.Image:
		return d.spec.Built
	case promoted.Image:
		return promoted.Built
	default:
		return ""
	}
}

// endPull gives the newest revision its files. If all instances run just that already, the revision
// is dropped: a rollback must not lead to the same files.
func (d *draft) endPull(built string) {
	s := d.service()
	promoted := s.at(0)
	same := promoted.Built == built && d.Fates[promoted.Program()] == api.RevisionPrevious && d.spec.SameProgram(promoted)
	for i := range ofService(d.t.instances, d.spec.Name) {
		same = same && i.ServiceRevision == 0
	}
	d.spec.Built = built
	d.note(api.HistoryPulled, d.spec.Image+" is bundle "+api.ShortDigest(built))
	if !same {
		d.spec.Rollout.Phase = api.PhaseFetch
		d.setState(d.spec.Rollout.State, "")
		return
	}
	d.spec.ProgramRevision = promoted.Program()
	d.note(api.HistoryPromoted, "the image is the same, so nothing restarts")
	d.spec.Rollout = nil
	d.replace(new(d.spec))
}

// buildFailure says why a run has left its revision without files.
func (t *txn) buildFailure(r *api.Run) string {
	if k, ok := t.Revision(r.Service, r.Revision); ok && k.Image != "" {
		return "the pull of " + k.Image + " failed: " + r.Reason
	}
	return "the build failed: " + r.Reason
}
