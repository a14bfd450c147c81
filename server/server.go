package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/proxy/front"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/server/certificates"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/debug"
	"github.com/tenement-fleet/tenement/server/machine"
	"github.com/tenement-fleet/tenement/server/names"
	"github.com/tenement-fleet/tenement/server/node"
)

// ErrInterrupted is the cause of Run's context after Ctrl-C. It ends the programs too. Any other cause
// leaves them running.
var ErrInterrupted = errors.New("interrupted")

// How long the steps of ending and replacing a server may take.
const (
	successorReady   = 30 * time.Second // to check its configuration
	successorServing = 60 * time.Second // to open state and find its programs
	runsWait         = 30 * time.Second // for jobs and commands under way, while requests flow
	wakesWait        = 10 * time.Second // for wakes under way when a successor is ready
	wakesWaitHeld    = 2 * time.Second  // for later wakes, while all requests are held
	drainReplaced    = time.Hour        // for requests under way when a successor serves
	drainUnheard     = 30 * time.Second // the same, when the successor reads no reports
	drainEnd         = 10 * time.Second // the same, without a successor
	drainInterrupted = 2 * time.Second  // the same, after Ctrl-C
	leaveWait        = 2 * time.Second  // to tell the leader
)

// Options configures [Run].
type Options struct {
	// Load returns the configuration. Run calls it once, after inheriting a predecessor's listeners.
	Load    func() (*config.Config, error)
	Version string
	Logger  *slog.Logger
	// Out gets the lines for people: where the server serves.
	Out io.Writer
	// Serving, if set, is told the address of the HTTP port once requests are answered.
	Serving func(net.Addr)
	// Program and Args start a successor; the default is this process's own.
	Program string
	Args    []string
	// Guard names a program whose main function calls [Guard]. Empty means no guard.
	Guard string
	// Drivers are the ways to run a program; the default is every one of this build.
	Drivers map[api.Isolation]driver.Driver
	// simulated says that Drivers are the caller's.
	simulated bool
	Now       func() time.Time // nil means time.Now
	// Hurry, once closed, kills the programs instead of waiting for them to end.
	Hurry <-chan struct{}
	// contained says that this process is its container's first, or a successor of that one.
	contained bool
	// Fatal ends the process after a storage error that makes going on unsafe; the
	// default prints the error to standard error and exits with 1.
	Fatal func(error)
}

func (o *Options) setDefaults() (err error) {
	if o.simulated = o.Drivers != nil; !o.simulated {
		if o.Drivers, err = machine.NewDrivers(); err != nil {
			return err
		}
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Logger = debug.KeepRecent(o.Logger)
	if o.Out == nil {
		o.Out = io.Discard
	}
	if o.Args == nil && len(os.Args) > 0 {
		o.Args = os.Args[1:]
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) {
			fmt.Fprintln(os.Stderr, "ten: fatal:", err)
			os.Exit(1)
		}
	}
	return nil
}

// Run serves until ctx ends or a successor has taken over, and returns nil then.
func Run(ctx context.Context, opts Options) error {
	before, err := findPredecessor(os.Getenv)
	if err != nil {
		return err
	}
	opts.contained = os.Getpid() == 1 || os.Getenv(envContained) != ""
	if err := os.Unsetenv(envContained); err != nil { // no program is to have it
		return fmt.Errorf("read environment: %w", err)
	}
	if err = opts.setDefaults(); err == nil {
		err = run(ctx, &opts, before)
	}
	if err != nil {
		before.fail(err)
	}
	return err
}

func run(ctx context.Context, opts *Options, before *predecessor) error {
	cfg, err := opts.Load()
	if err != nil {
		return err
	}
	for _, w := range cfg.Warnings {
		opts.Logger.Warn(w)
	}
	for i := range cfg.Missing {
		opts.Logger.Error("a service can't start here", "problem", cfg.Missing[i].Error())
	}
	s := &server{
		opts: opts, cfg: cfg, able: machine.Examine(ctx, opts.Drivers, cfg.DataDir, opts.simulated), bound: newBound(cfg, opts.Logger),
		upgrades: make(chan upgrade, 1), ended: make(chan struct{}), streams: newStreams(cfg), calls: names.NewListener(),
	}
	defer s.close()
	if err := s.start(ctx, before); err != nil {
		if ctx.Err() != nil {
			opts.Logger.Info("told to end before it served", "error", err)
			return nil
		}
		return err
	}
	return s.loop(ctx)
}

// server is the part of a process that outlives its node: the listeners and the lock.
type server struct {
	opts    *Options
	cfg     *config.Config
	able    machine.Abilities
	lock    *os.File // on the data directory
	doors   []*door
	bound   *front.Bound // of all doors but the admin socket and the calls
	streams *stream.Set  // the TCP connections that are carried to instances
	node    *node.Node
	past    []released     // nodes that were released for a successor that failed
	before  *predecessor   // nil without a predecessor
	resign  func()         // ends the reports to the service manager
	serving sync.WaitGroup // the doors' accept loops, and the reports to the service manager
	web     atomic.Pointer[certificates.Keeper]

	calls *names.Listener // of the door listenerCalls

	receiving sync.WaitGroup // see receiveStreams

	reachable bool // reportAlive has reached the port for visitors before

	upgrading atomic.Bool  // allows one upgrade at a time
	upgrades  chan upgrade // has room for that one
	ended     chan struct{}
}

// start takes over from a predecessor, if there is one, and returns once requests are
// answered.
func (s *server) start(ctx context.Context, before *predecessor) error {
	s.before = before
	if err := s.inheritDoors(before); err != nil {
		return err
	}
	if err := before.takeOver(ctx, s.opts.Version); err != nil {
		return fmt.Errorf("take over from the running server: %w", err)
	}
	if err := s.receiveShelf(); err != nil {
		return err
	}
	if err := s.lockDir(ctx); err != nil {
		return err
	}
	if err := s.listen(ctx); err != nil {
		return err
	}
	var err error
	if s.node, err = node.Open(ctx, s.nodeConfig(s.uncounted())); err != nil {
		return err
	}
	s.openDoors(before) //nolint:contextcheck // each handshake has its own
	s.serve()
	s.receiveStreams()
	if err := before.confirm(); err != nil {
		s.opts.Logger.Warn("the predecessor does not hear that this server serves", "error", err)
	}
	// A token may have been made after the node opened and before the socket was visible.
	if err := s.node.ImportTokens(ctx); err != nil {
		s.opts.Logger.Warn("tokens wait for the next start", "error", err)
	}
	s.linkSpareSocket()
	s.announce()
	return nil
}

func (s *server) nodeConfig(uncounted func(api.Ref) bool) node.Config {
	_, port, _ := net.SplitHostPort(s.door(listenerHTTP).Addr().String())
	start := node.StartFresh
	if len(s.past) > 0 {
		start = node.StartResumed
	} else if s.before != nil {
		start = node.StartReload
	}
	return node.Config{
		Config: s.cfg, Version: s.opts.Version, Logger: s.opts.Logger, Now: s.opts.Now, Drivers: s.opts.Drivers, Machine: s.able,
		Guard: s.opts.Guard, Fatal: s.opts.Fatal, Upgrade: s.upgrade, HTTPPort: port, Uncounted: uncounted, Bound: s.bound, Start: start,
		Streams: s.streams, Calls: s.calls.Pass,
	}
}

// announce prints the server's addresses, and who can reach them.
func (s *server) announce() {
	var ports []string
	for _, listener := range []struct{ name, scheme string }{{listenerHTTP, "http"}, {listenerTLS, "https"}} {
		if d := s.door(listener.name); d != nil {
			ports = append(ports, portOf(d.Addr().String()))
			host := net.JoinHostPort(s.cfg.Host(), ports[len(ports)-1])
			if listener.name == listenerTLS {
				host = strings.TrimSuffix(host, ":443")
			}
			fmt.Fprintf(s.opts.Out, "ten %s is serving %s://%s\n", s.opts.Version, listener.scheme, host)
		}
	}
	addr := s.door(listenerHTTP).Addr()
	peers := s.node.PeerPorts()
	if s.cfg.HTTPBind != "" { // it applies to the HTTP port only
		fmt.Fprintf(s.opts.Out, "port %s is open on %s only; %s to servers with the cluster's secret\n", ports[0], s.cfg.HTTPBind, strings.Join(peers, " and "))
	} else {
		fmt.Fprintln(s.opts.Out, openTo(addr, ports, peers))
	}
	if next := firstStep(s.cfg); next != "" && len(s.node.Instances()) == 0 {
		fmt.Fprintln(s.opts.Out, "nothing runs yet: "+next)
	}
	s.tellManager(daemon.SdNotifyReady)
	if s.opts.Serving != nil {
		s.opts.Serving(addr)
	}
}

// firstStep says how to get a first instance. It returns "" if the configuration has an instance, or
// names a cluster that gives this server its work.
func firstStep(cfg *config.Config) string {
	switch {
	case len(cfg.Instances) > 0 || len(cfg.Cluster.Join) > 0 || cfg.Cluster.TokenFile != "":
		return ""
	case len(cfg.Services) > 0:
		return "'ten start " + cfg.Services[0].Name + ":main' makes an instance"
	case cfg.File != "":
		return "add a [service.NAME] with a command to " + cfg.File + ", then run 'ten reload'"
	default:
		return "run 'ten init' and 'ten deploy' in your app's directory; or apply services with Terraform"
	}
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // a listener's address is well formed
	return port
}

// openTo says in a line who reaches the ports of a server at an address.
func openTo(addr net.Addr, public, peers []string) string {
	where, hint := "all addresses of this machine", "; --bind 127.0.0.1 keeps others out"
	if tcp, ok := addr.(*net.TCPAddr); ok && !tcp.IP.IsUnspecified() {
		where, hint = tcp.IP.String(), ""
		if tcp.IP.IsLoopback() {
			return "open on " + where + ", to this machine only"
		}
	}
	return fmt.Sprintf("open on %s: %s to everybody, where the API takes a token; %s to servers with the cluster's secret%s",
		where, strings.Join(public, " and "), strings.Join(peers, " and "), hint)
}

// loop waits for the end or for a successor.
func (s *server) loop(ctx context.Context) error {
	alive, stop := context.WithCancel(ctx)
	defer stop()
	s.resign = stop
	s.serving.Go(func() { s.reportAlive(alive) })
	s.serving.Go(func() { s.keepSocket(alive) })
	for {
		select {
		case <-ctx.Done():
			return s.end(ctx, s.opts.endOf(ctx))
		case <-s.node.Done():
			return errors.Join(s.node.Err(), s.end(ctx, endInterrupted))
		case u := <-s.upgrades:
			replaced, err := s.replace(ctx, u)
			if replaced || s.node == nil {
				return err
			}
			s.opts.Logger.Error("the successor did not take over, this server goes on", "error", err)
		}
	}
}

// end stops taking requests, lets those under way finish and closes the node. The programs end too,
// except in a restart. In a shutdown they first move to other nodes, as time allows.
func (s *server) end(ctx context.Context, how endReason) error {
	close(s.ended)
	s.noteEnding()
	s.tellManager(daemon.SdNotifyStopping)
	if how == endShutdown {
		s.tellManager(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", endLimit.Microseconds()))
		s.opts.Logger.Info("this machine is about to be off: the programs move to other servers, or end", "at_most", moveAwayLimit)
		if err := within.Limit(ctx, moveAwayLimit, s.node.MoveAway); err != nil {
			s.opts.Logger.Warn("what could not move waits for this server", "error", err)
		}
	}
	s.node.EndStreams()
	if how == endRestart {
		if err := within.Limit(ctx, leaveWait, s.node.Leave); err != nil {
			s.opts.Logger.Warn("the other nodes don't know that this one comes back", "error", err)
		}
	}
	limit := drainEnd
	if how == endInterrupted {
		limit = drainInterrupted
	}
	visitors := func(d *door) bool { return d.name != listenerCalls } // their requests may still need calls
	for _, d := range s.doors {
		if visitors(d) {
			_ = d.Close() // new clients are refused at once
		}
	}
	s.node.ClosePorts()
	if err := within.Limit(ctx, limit, func(ctx context.Context) error {
		return errors.Join(s.drain(ctx, visitors), s.streams.Drain(ctx))
	}); err != nil {
		s.opts.Logger.Info("connections are cut off", "error", err)
	}
	var errs []error
	if how != endRestart {
		errs = append(errs, s.node.StopPrograms(ctx, s.opts.Hurry))
	}
	if how == endShutdown {
		if err := within.Limit(ctx, leaveWait, s.node.ReportEmpty); err != nil {
			s.opts.Logger.Info("the leader does not know that nothing runs here any more", "error", err)
		}
	}
	return errors.Join(append(errs, s.node.Close())...)
}

// close cuts off what is left and closes the listeners.
func (s *server) close() {
	for _, n := range s.past {
		s.closeReleased(n)
	}
	for _, d := range s.doors {
		if d.http != nil {
			_ = d.http.Close() // nothing of value is left
		}
		_ = d.Close() // its http server may have done so
	}
	s.closeStreams()
	s.serving.Wait()
	s.unlock()
}
