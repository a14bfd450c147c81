package config

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestSample(t *testing.T) {
	golden := filepath.Join("testdata", "sample.toml")
	got := Sample("hello", "app --port {port}", nil)
	if *update {
		if err := os.WriteFile(golden, got, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the sample differs from %s; run with -update and look at the difference", golden)
	}
	c, _ := load(t, string(got))
	if len(c.Services) != 1 || c.Services[0].Name != "hello" || c.Services[0].Command != "app" || len(c.Instances) != 1 {
		t.Errorf("got %+v", c)
	}
	if c, _ = load(t, strings.ReplaceAll(string(Sample("", "", nil)), "\n# ", "\n")); len(c.Instances) != 1 {
		t.Errorf("the example without its # declares %+v", c)
	}
	if c, _ = load(t, string(Sample("", "", nil))); len(c.Services) != 0 {
		t.Errorf("a sample without a command declares %+v", c.Services[0])
	}
	c, _ = load(t, string(Sample("", "", map[string]any{"domain": "example.com", "port": 80, "trusted_proxies": []string{"::1"}})))
	if c.Domain != "example.com" || c.Port != 80 || !slices.Equal(c.TrustedProxies, []string{"::1/128"}) {
		t.Errorf("settings that were given came out as %+v", c)
	}
}
