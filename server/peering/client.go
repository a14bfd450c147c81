package peering

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/internal/within"
)

// Client connects to other nodes by id. Contexts bound its calls.
type Client struct {
	// To returns a client whose requests all go to one node; see [transport.Transport]. Probe
	// returns one that shares no connection with large transfers.
	To, Probe func(node string) *http.Client
	// HTTP1 returns a client whose connections can become WebSockets.
	HTTP1 func(node string) *http.Client
}

// Ping asks whether a node answers.
func (c *Client) Ping(ctx context.Context, node string) (Pong, error) {
	return ping.Send(ctx, c.Probe(node), "")
}

var manyPackets = padding(strings.Repeat("0123456789abcdef", 1<<10))

// PingLarge is Ping with several packets each way. It fails on a link whose MTU is set too high.
func (c *Client) PingLarge(ctx context.Context, node string) error {
	_, err := ping.Send(ctx, c.To(node), manyPackets)
	return err
}

// Forward sends writes to the leader; see [consensus.Config].
func (c *Client) Forward(ctx context.Context, leader string, batch []consensus.Forwarded) ([]consensus.ForwardResult, error) {
	out, err := forward.Send(ctx, c.To(leader), batch)
	if err == nil && len(out) != len(batch) {
		err = api.Errorf(api.CodeInternal, "forward writes: %d answers to %d commands", len(out), len(batch))
	}
	return out, err
}

// ReadIndex returns the leader's index, verified with a quorum; see [consensus.Config].
func (c *Client) ReadIndex(ctx context.Context, leader string) (uint64, error) {
	return readIndex.Send(ctx, c.To(leader), Empty{})
}

// A node that has just joined is unknown to the others for a moment. It repeats its calls meanwhile.
const (
	unknownWait  = 2 * time.Second
	unknownPause = 50 * time.Millisecond
)

var errUnknown = fmt.Errorf("%w: the other node does not know this one", consensus.ErrNotSent)

// errNoSuchCall is the answer of a node whose version lacks a call.
var errNoSuchCall = errors.New("ask peer: 404 Not Found")

// open makes a call and returns its successful response. The error of a call that certainly had no
// effect wraps [consensus.ErrNotSent] or [consensus.ErrNotLeader].
func (r route[In]) open(ctx context.Context, h *http.Client, in In) (*http.Response, error) {
	_, once := any(in).(Upload)
	for end := time.Now().Add(unknownWait); ; {
		req, err := r.newRequest(ctx, in)
		if err != nil {
			return nil, err
		}
		res, err := roundTrip(h, req)
		if !errors.Is(err, errUnknown) || once || time.Now().After(end) || !within.Pause(ctx, unknownPause) {
			return res, err
		}
	}
}

// roundTrip turns a problem response back into the error that [WriteError] was given.
func roundTrip(h *http.Client, req *http.Request) (*http.Response, error) {
	res, err := h.Do(req)
	if err != nil {
		return nil, markNotSent(err)
	}
	if res.StatusCode < 300 {
		return res, nil
	}
	defer res.Body.Close() //nolint:errcheck // only read
	var p api.Problem
	if err := json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&p); err != nil || p.Code == "" {
		if res.StatusCode == http.StatusNotFound {
			return nil, errNoSuchCall
		}
		return nil, fmt.Errorf("ask peer: %s", res.Status)
	}
	switch {
	case res.Header.Get(headerNotLeader) != "":
		return nil, &nothingDone{p.Err(), consensus.ErrNotLeader}
	case res.Header.Get(headerUnknown) != "":
		return nil, &nothingDone{p.Err(), errUnknown}
	default:
		return nil, p.Err()
	}
}

// setActor puts the context's actor into a header; see [consensus.WithActor].
func setActor(req *http.Request) error {
	actor := consensus.ActorOf(req.Context())
	if actor == (consensus.Actor{}) {
		return nil
	}
	b, err := json.Marshal(actor)
	if err != nil {
		return fmt.Errorf("encode actor: %w", err)
	}
	req.Header.Set(headerActor, string(b))
	return nil
}

// nothingDone is the error of a call that certainly had no effect.
type nothingDone struct{ err, why error }

// Error implements error.
func (e *nothingDone) Error() string { return e.err.Error() }

// Unwrap makes both known to errors.Is and errors.As.
func (e *nothingDone) Unwrap() []error { return []error{e.err, e.why} }

// markNotSent marks the errors of connections that were never made.
func markNotSent(err error) error {
	if e, ok := errors.AsType[*transport.Error](err); ok && e.Dial {
		return fmt.Errorf("%w: %w", consensus.ErrNotSent, err)
	}
	return err
}
