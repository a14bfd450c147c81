package limits

import (
	"os"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func TestUsed(t *testing.T) {
	g, ref := &Groups{mountpoint: t.TempDir(), base: "ten"}, api.Ref{Service: "app", ID: "a"}
	if err := os.MkdirAll(g.path(ref.String()), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, _, ok := g.Used(ref); ok {
		t.Error("a group without controllers counts")
	}
	for file, text := range map[string]string{
		"memory.current": "5000\n", "memory.stat": "anon 3000\nactive_file 500\ninactive_file 1500\n", "cpu.stat": "usage_usec 2500000\nuser_usec 7\n",
	} {
		if err := os.WriteFile(g.path(ref.String(), file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if cpu, memory, ok := g.Used(ref); cpu != 2500*time.Millisecond || memory != 3500 || !ok {
		t.Errorf("got %v, %v, %v", cpu, memory, ok)
	}
}
