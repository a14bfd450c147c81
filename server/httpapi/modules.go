package httpapi

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/terraform/modules"
)

// checkModule checks the module that the path names, and its version if the path has one.
func (c *call) checkModule() error {
	if names := modules.Names(); !slices.Contains(names, c.path[0]) {
		return api.Errorf(api.CodeNotFound, "no module %q: this server has %s", clip(c.path[0]), strings.Join(names, ", "))
	}
	if len(c.path) > 1 && c.path[1] != modules.Version {
		return api.Errorf(api.CodeNotFound, "no version %q of this module: this server has %s", clip(c.path[1]), modules.Version)
	}
	return nil
}

func (s *Server) moduleVersions(c *call) (api.ModuleVersions, error) {
	return api.ModuleVersions{Modules: []api.Module{{Versions: []api.ModuleVersion{{Version: modules.Version}}}}}, c.checkModule()
}

func (s *Server) locateModule(c *call) error {
	if err := c.checkModule(); err != nil {
		return err
	}
	c.w.Header().Set("X-Terraform-Get", "./module.zip")
	return nil
}

// sourceHost matches the hosts that may be written into a module.
var sourceHost = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,252}(:[0-9]{1,5})?$`)

// serveModule sends a module whose provider has the host that Terraform asked. A client that forges the
// host deceives only itself, because no cache may store the answer.
func (s *Server) serveModule(c *call) error {
	if err := c.checkModule(); err != nil {
		return err
	}
	host, _, _ := strings.Cut(strings.ToLower(cmp.Or(c.r.Header.Get("X-Forwarded-Host"), c.r.Host)), ",")
	if !sourceHost.MatchString(host) {
		return &api.FieldError{Field: "Host", Got: clip(host), Want: "a name or an IPv4 address, with or without a port"}
	}
	archive, err := modules.Archive(c.path[0], host)
	if err != nil {
		return err
	}
	return send(c.w, mediaBinary, http.StatusOK, archive)
}
