// Package acctest runs the provider against a real cluster by the real terraform command:
// the acceptance tests of package provider and of those below it. Only tests import it.
package acctest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-version"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	tfstate "github.com/hashicorp/terraform-plugin-testing/terraform"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// MinTerraform is the oldest terraform that the tests run with.
const MinTerraform = "1.11.0"

// Cluster is a running cluster, and how the provider reaches it.
type Cluster struct {
	// Nodes are those of a cluster that [Here] has started. Tests must not touch the nodes of
	// others.
	Nodes     []*servertest.Node
	Size      int
	Endpoints []string
	Token     string
	// Client talks to the first node.
	Client *client.Client

	mortals *mortals
}

// Steady returns a check that holds only while all nodes are up. Where leaders die it checks
// nothing: one may just have been killed.
func (c *Cluster) Steady(check resource.TestCheckFunc) resource.TestCheckFunc {
	if c.mortals == nil {
		return check
	}
	return func(*tfstate.State) error { return nil }
}

// Config is the configuration of a cluster's nodes.
type Config = servertest.Config

// Breaking returns a machine on which programs with VERSION=broken in their environment end at
// once, with code 3.
func Breaking(t *testing.T) *fake.Machine {
	m := fake.NewMachine(func(s driver.Spec) fake.Behaviour {
		if slices.Contains(s.Env, "VERSION=broken") {
			return fake.Behaviour{ExitAfter: time.Millisecond, ExitCode: 3}
		}
		return fake.Behaviour{Listen: "tcp"}
	})
	t.Cleanup(m.Close)
	return m
}

// Versioned returns a machine on which programs answer with the file "version" of their directory.
// They end at once, with code 3, if that file or their variable KEY says "broken".
func Versioned(t *testing.T) *fake.Machine {
	machine := fake.NewMachine(func(s driver.Spec) fake.Behaviour {
		version, _ := os.ReadFile(filepath.Join(s.Dir, "version"))
		if string(version) == "broken" || slices.Contains(s.Env, "KEY=broken") {
			return fake.Behaviour{ExitAfter: time.Millisecond, ExitCode: 3}
		}
		return fake.Behaviour{Listen: "tcp", Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, "%s", version) })}
	})
	t.Cleanup(machine.Close)
	return machine
}

// Start runs a cluster of a size until the test ends. It skips the test without terraform. Where
// every leader is to die it starts at least three nodes.
func Start(t *testing.T, size int, cfg Config) *Cluster {
	t.Helper()
	if everyLeaderDies() {
		return Mortal(t, max(size, 3), cfg)
	}
	return Here(t, size, cfg)
}

// Alone is Start for exactly one node. Where every leader is to die the node comes back at once.
func Alone(t *testing.T, cfg Config) *Cluster {
	t.Helper()
	if everyLeaderDies() {
		return Mortal(t, 1, cfg)
	}
	return Here(t, 1, cfg)
}

// Here is Start for a test that reaches into the nodes. They are in the test's own process, and
// no leader is killed.
func Here(t *testing.T, size int, cfg Config) *Cluster {
	t.Helper()
	Need(t)
	c := &Cluster{Nodes: servertest.Cluster(t, size, cfg), Size: size}
	for _, n := range c.Nodes {
		self, err := n.Client.Node(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Endpoints = append(c.Endpoints, "http://"+self.HTTPAddress)
	}
	c.Client = c.Nodes[0].Client
	c.Token = newToken(t, c.Client)
	return c
}

func newToken(t *testing.T, c *client.Client) string {
	t.Helper()
	token, err := c.CreateToken(t.Context(), api.TokenRequest{Role: api.RoleAdmin, Description: "acceptance tests"})
	if err != nil {
		t.Fatal(err)
	}
	return token.Secret
}

// HCL returns a configuration that begins with a provider block for the cluster.
func (c *Cluster) HCL(rest string, args ...any) string {
	return Provider(c.Endpoints, c.Token) + fmt.Sprintf(rest, args...)
}

// Provider is a provider block.
func Provider(endpoints []string, token string) string {
	quoted := make([]string, len(endpoints))
	for i, e := range endpoints {
		quoted[i] = fmt.Sprintf("%q", e)
	}
	return fmt.Sprintf("provider \"ten\" {\n  endpoints = [%s]\n  token = %q\n}\n", strings.Join(quoted, ", "), token)
}

// Factories serves the provider in this process. Each command of Terraform gets a new one.
func Factories() map[string]func() (tfprotov6.ProviderServer, error) {
	return map[string]func() (tfprotov6.ProviderServer, error){
		"ten": func() (tfprotov6.ProviderServer, error) {
			p := &provider.Provider{Version: runVersion(), Getenv: func(string) string { return "" }, ParseFile: config.Parse, ParseSettings: config.ParseSettings}
			return provider.NewServer(p), nil
		},
	}
}

// Run runs the steps of a test case.
func Run(t *testing.T, steps ...resource.TestStep) {
	t.Helper()
	Need(t)
	resource.UnitTest(t, resource.TestCase{ProtoV6ProviderFactories: Factories(), Steps: steps})
}

// terraform finds the command, once.
var terraform = sync.OnceValue(func() error {
	path, err := exec.LookPath("terraform")
	if err != nil {
		return errors.New("terraform is not on PATH")
	}
	out, err := exec.Command(path, "version", "-json").Output()
	var v struct {
		Version string `json:"terraform_version"`
	}
	if err == nil {
		err = json.Unmarshal(out, &v)
	}
	if err != nil {
		return fmt.Errorf("ask %s for its version: %w", path, err)
	}
	have, err := version.NewVersion(v.Version)
	if err != nil || have.LessThan(version.Must(version.NewVersion(MinTerraform))) {
		return fmt.Errorf("%s is of version %s", path, v.Version)
	}
	// Without these variables the test kit would download terraform.
	for k, v := range map[string]string{"TF_ACC_TERRAFORM_PATH": path, "CHECKPOINT_DISABLE": "1"} {
		if err := os.Setenv(k, v); err != nil {
			return err
		}
	}
	return nil
})

// Need skips the test, and says so, without a terraform that is new enough.
func Need(t *testing.T) {
	t.Helper()
	if err := terraform(); err != nil {
		t.Skipf("SKIPPED: acceptance tests need terraform %s or later: %v", MinTerraform, err)
	}
}
