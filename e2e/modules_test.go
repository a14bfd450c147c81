package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
)

// TestTerraformModules applies a module that comes from the server, without a mirror.
func TestTerraformModules(t *testing.T) {
	needTerraform(t)
	t.Parallel()
	s := newTen(t, "").secured()
	s.start()
	p := newProject(t, s.source("127.0.0.1"), s.ca(), "")
	p.write("modules.tf", fmt.Sprintf(`
provider "ten" {
  endpoints = ["unix://%s"]
}
module "shop" {
  source  = "127.0.0.1:%d/tenement/fleet/ten"
  version = "~> 1.0"
  name    = "shop"
  command = %q
  fleets  = { web = { replicas = 1 } }
}
module "server" {
  source     = "127.0.0.1:%[2]d/tenement/cloud-init/ten"
  ten_url    = "https://downloads.example.com/ten"
  ten_sha256 = sha256("ten")
}
module "local" {
  source = "127.0.0.1:%[2]d/tenement/local/ten"
  count  = 0
  binary = "ten"
}
`, filepath.Join(s.dataDir, "ten.sock"), s.tlsPort, appBinary))
	p.run("init")
	if source, _ := p.lock(); source != s.source("127.0.0.1") {
		t.Errorf("the only provider is %q", source)
	}
	p.run("apply", "-auto-approve")
	s.want("shop.localhost", "/", "web-0")
}
