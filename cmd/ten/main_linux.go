package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/server"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/install"
	"github.com/tenement-fleet/tenement/server/telemetry"
)

func platformHooks() hooks {
	return hooks{
		Serve: serve,
		Load:  config.Load,
		DataDir: func(file string) (string, error) {
			return config.DataDir(surroundings(file))
		},
		InstallSandbox: server.InstallSandbox,
		Capabilities:   server.Capabilities,

		PrivateNetworks: server.PrivateNetworks,

		Machine:   install.Look,
		Apply:     install.Apply,
		Secret:    secretOf,
		NewSecret: server.NewSecret,
		LongToken: server.LongToken,
		Recover:   recoverServer,
		InspectSnapshot: func(r io.Reader) (*snapshotInfo, error) {
			s, err := server.InspectSnapshot(r)
			return &snapshotInfo{
				Version: s.Version, ClusterID: s.ClusterID, Index: s.Index, Node: s.Node, CreatedAt: s.CreatedAt,
				Services: s.Services, Instances: s.Instances, Fleets: s.Fleets, Nodes: s.Nodes, Tokens: s.Tokens,
			}, err
		},
	}
}

// guard runs this process as a guard, if its arguments say that it is one; see server.Guard.
func guard(args []string) (code int, is bool) { return server.Guard(args) }

// secretOf reads the secret from a server's data directory. While the secret is replaced there are
// two: it returns the first.
func secretOf(dataDir string) (string, error) {
	b, err := os.ReadFile(server.SecretPath(dataDir))
	if err != nil {
		return "", fmt.Errorf("read secret: %w", err)
	}
	first, _, _ := strings.Cut(typed.Text(b), "\n")
	if first == "" {
		return "", fmt.Errorf("read secret: %s is empty", server.SecretPath(dataDir))
	}
	return first, nil
}

// recoverServer makes a stopped server its cluster's only member, or returns what that would do.
func recoverServer(dataDir string, preview bool) (*recovery, error) {
	log, err := telemetry.NewLogger(os.Stderr, telemetry.FormatAuto, slog.LevelWarn)
	if err != nil {
		return nil, err
	}
	r, err := server.RecoverPreview(dataDir)
	if err == nil && !preview {
		r, err = server.Recover(dataDir, log)
	}
	if err != nil {
		return nil, err
	}
	out := &recovery{Node: r.Node, ClusterID: r.ClusterID, Index: r.Index, Backup: r.Backup, Members: []recoveryMember{}}
	for _, m := range r.Before {
		after := "gone"
		if m.ID == r.Node {
			after = "votes"
		}
		out.Members = append(out.Members, recoveryMember{ID: m.ID, Address: m.Address, Voter: m.Voter, After: after})
	}
	return out, nil
}

// serve runs the server. Its log goes to stderr, as text on a terminal and as JSON elsewhere.
// Ctrl-C ends the programs too, any other signal leaves them running.
func serve(ctx context.Context, o config.Options, tell func(*config.Config)) error {
	log, err := telemetry.NewLogger(os.Stderr, telemetry.FormatAuto, slog.LevelInfo)
	if err != nil {
		return err
	}
	run, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	hurry, over := make(chan struct{}), make(chan struct{})
	defer close(over)
	stop := context.AfterFunc(ctx, func() {
		if signalOf(ctx) != os.Interrupt {
			cancel(context.Cause(ctx))
			return
		}
		again := make(chan os.Signal, 1)
		signal.Notify(again, os.Interrupt)
		cancel(server.ErrInterrupted)
		awaitSecond(again, over, hurry)
	})
	defer stop()
	defer onHangup(log, func() { cancel(server.ErrInterrupted) })()
	var cfg *config.Config
	options := server.Options{
		Load:    func() (_ *config.Config, err error) { cfg, err = config.Load(o); return cfg, err },
		Version: version, Logger: log, Out: os.Stdout, Now: clock(), Hurry: hurry,
		Guard: "/proc/self/exe",
	}
	// After an upgrade the user has seen it already.
	if tell != nil && os.Getenv("TENEMENT_HANDOVER") == "" {
		options.Serving = func(at net.Addr) {
			here := *cfg
			if tcp, ok := at.(*net.TCPAddr); ok {
				here.Port = tcp.Port
			}
			tell(&here)
		}
	}
	return server.Run(run, options)
}

// stopsSlowly is how long ten stops silently. Then it says what it waits for.
const stopsSlowly = 3 * time.Second

// awaitSecond closes hurry at the second Ctrl-C. A third one ends ten at once.
func awaitSecond(again chan os.Signal, over <-chan struct{}, hurry chan<- struct{}) {
	defer signal.Stop(again)
	slow := time.NewTimer(stopsSlowly)
	defer slow.Stop()
	for {
		select {
		case <-slow.C:
			fmt.Fprintln(os.Stderr, "ten waits for its programs to end; Ctrl-C again kills them")
		case <-again:
			close(hurry)
			return
		case <-over:
			return
		}
	}
}
