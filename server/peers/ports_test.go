package peers

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/server/config"
)

// Another port than the usual one is taken only where nobody counts on that, and not silently.
func TestPeerPortInUse(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := taken.Addr().(*net.TCPAddr).Port
	load := func(f config.Flags) *config.Config {
		t.Helper()
		f.DataDir, f.Bind = t.TempDir(), "127.0.0.1"
		cfg, err := config.Load(config.Options{Flags: f, Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	holder := fmt.Sprintf("port %d is in use by process %d (", port, os.Getpid())
	usual := config.DefaultPeerPort
	for name, c := range map[string]struct {
		config.Flags
		fixed bool
	}{
		"nothing said":             {config.Flags{}, false},
		"asked for":                {config.Flags{PeerPort: &usual}, true},
		"founds with a secret":     {config.Flags{SecretFile: "secret"}, true},
		"founds with others":       {config.Flags{SecretFile: "secret", BootstrapExpect: new(3), Join: []string{"10.0.0.1"}}, true},
		"behind another address":   {config.Flags{Advertise: "192.0.2.1"}, true},
		"joins, and says where is": {config.Flags{SecretFile: "secret", Join: []string{"10.0.0.1"}}, false},
	} {
		var log bytes.Buffer
		p := &Peers{cfg: load(c.Flags), log: slog.New(slog.NewTextHandler(&log, nil))}
		ln, err := p.listen(t.Context(), "peer", port, p.cfg.Cluster.FixedPeerPort)
		if err == nil {
			_ = ln.Close()
		}
		said := log.String()
		if c.fixed {
			said = fmt.Sprint(err)
		}
		if (err != nil) != c.fixed || !strings.Contains(said, holder) || !strings.Contains(said, "--peer-port") {
			t.Errorf("%s: got %v, log %s", name, err, log.String())
		}
	}
}
