package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// raftPool is how many idle streams are kept for each node: Raft uses one at a time for
// each of replication, heartbeats and votes.
const raftPool = 3

// RaftTransport carries Raft's messages over the peer port. It satisfies raft.Transport,
// raft.WithPreVote and raft.WithClose.
//
// Raft tells its transport the id and the address of the node that it wants, but the library's
// network transport dials, and keeps streams, by address alone. So the methods here pass
// "id@address" as the address. Then the dialler knows whom to expect, and no stream is used for
// another node that has got the same address. If the address has changed since Raft wrote it
// down, dialling finds the new one: a member that moves changes nothing in Raft's configuration,
// and keeps its vote.
//
// The library's own hook, a ServerAddressProvider, sees only the id. That is not enough on a
// restart: the replicated state, and with it AddressesOf, may be empty until there is a leader,
// and electing one takes the addresses in Raft's own configuration.
type RaftTransport struct {
	*raft.NetworkTransport
	t *Transport
}

// RaftTransport returns the transport for Raft, the same one at each call. The peer port stays
// open when Raft closes it.
func (t *Transport) RaftTransport() *RaftTransport { return t.raft }

func newRaftTransport(t *Transport) *RaftTransport {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft-net", Level: hclog.Debug, Output: io.Discard})
	logger.RegisterSink(raftLog{t.cfg.Logger})
	return &RaftTransport{t: t, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Logger: logger, Stream: &streams{queue: t.raftQueue, t: t}, MaxPool: raftPool, Timeout: t.cfg.RaftTimeout,
	})}
}

// Close implements raft.WithClose. It ends all Raft streams, also those that the library forgets.
func (r *RaftTransport) Close() error {
	err := r.NetworkTransport.Close()
	r.t.conns.closeIf(func(c *conn) bool { return c.proto == protoRaft })
	return err
}

// target joins id and address, which the library would separate.
func target(id raft.ServerID, address raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + address
}

// AppendEntriesPipeline implements raft.Transport.
func (r *RaftTransport) AppendEntriesPipeline(id raft.ServerID, at raft.ServerAddress) (raft.AppendPipeline, error) {
	return r.NetworkTransport.AppendEntriesPipeline(id, target(id, at))
}

// AppendEntries implements raft.Transport.
func (r *RaftTransport) AppendEntries(id raft.ServerID, at raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return r.NetworkTransport.AppendEntries(id, target(id, at), req, resp)
}

// RequestVote implements raft.Transport.
func (r *RaftTransport) RequestVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return onFreshStream(func() error { return r.NetworkTransport.RequestVote(id, target(id, at), req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (r *RaftTransport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return onFreshStream(func() error { return r.NetworkTransport.RequestPreVote(id, target(id, at), req, resp) })
}

// TimeoutNow implements raft.Transport.
func (r *RaftTransport) TimeoutNow(id raft.ServerID, at raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return onFreshStream(func() error { return r.NetworkTransport.TimeoutNow(id, target(id, at), req, resp) })
}

// InstallSnapshot implements raft.Transport.
func (r *RaftTransport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return r.NetworkTransport.InstallSnapshot(id, target(id, at), req, resp, data)
}

// onFreshStream repeats a call that met a dead stream, one that was idle while the peer restarted.
// Otherwise the votes of an election would be lost. Only calls that may arrive twice use it.
func onFreshStream(call func() error) error {
	var err error
	for range raftPool + 1 {
		if err = call(); err == nil || KindOf(err) != ErrRefused {
			return err
		}
		if _, dialling := errors.AsType[*Error](err); dialling {
			return err
		}
	}
	return err
}

// streams is the layer below: it accepts Raft streams and dials them.
type streams struct {
	*queue
	t *Transport
}

// Dial implements raft.StreamLayer.
func (s *streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, fallback, ok := strings.Cut(string(address), "@")
	if !ok {
		return nil, fmt.Errorf("dial raft stream: %q does not name the node", address)
	}
	ctx, cancel := context.WithTimeout(s.t.ctx, timeout)
	defer cancel()
	return s.t.dial(ctx, id, fallback, protoRaft)
}

// Addr implements raft.StreamLayer. Raft tells this address to other nodes.
func (s *streams) Addr() net.Addr { return advertised(s.t.cfg.Advertise) }

// Accept implements raft.StreamLayer.
func (s *streams) Accept() (net.Conn, error) {
	c, err := s.queue.Accept()
	if err != nil {
		return nil, err
	}
	return &stream{Conn: c, patience: s.t.cfg.RaftTimeout}, nil
}

// stream is an accepted stream. It may be silent between two messages, but not within one: Raft's
// main loop itself reads the snapshot that it is sent, and can't vote meanwhile.
type stream struct {
	net.Conn
	patience time.Duration
	within   bool // has read part of a message and not answered yet
}

// Read implements net.Conn.
func (s *stream) Read(b []byte) (int, error) {
	var end time.Time
	if s.within {
		end = time.Now().Add(s.patience)
	}
	if err := s.SetReadDeadline(end); err != nil {
		return 0, err
	}
	n, err := s.Conn.Read(b)
	s.within = s.within || n > 0
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = s.Close() // Raft reads on after an error, to the end of the message
	}
	return n, err
}

// Write implements net.Conn.
func (s *stream) Write(b []byte) (int, error) {
	s.within = false
	return s.Conn.Write(b)
}

type advertised string

// Network implements net.Addr.
func (advertised) Network() string { return "tcp" }

// String implements net.Addr.
func (a advertised) String() string { return string(a) }

// raftLog passes on the library's log lines. Its errors are only warnings here: they tell of peers
// that went away.
type raftLog struct{ log *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (l raftLog) Accept(name string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	if level >= hclog.Warn && !slices.ContainsFunc(args, closedHere) {
		to = slog.LevelWarn
	}
	ctx := context.Background()
	if !l.log.Enabled(ctx, to) {
		return
	}
	for i, a := range args {
		args[i] = fmt.Sprint(a)
	}
	l.log.With("component", name).Log(ctx, to, msg, args...)
}

// closedHere reports whether an argument is the error of a stream that this node has closed
// itself. It closes all of them when it stops.
func closedHere(arg any) bool {
	err, ok := arg.(error)
	return ok && errors.Is(err, net.ErrClosed)
}
