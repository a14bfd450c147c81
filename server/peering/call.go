package peering

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// prefix starts every path. An incompatible version of the calls gets another one.
const prefix = "/peer/v1"

// access says who may make a call. The peer port has checked the cluster's secret before.
type access int

const (
	founders  access = iota // any server, even before this one has a node
	strangers               // any server: one that joins is not known yet
	nodes                   // the nodes of the cluster
	admins                  // nodes that act for an actor whom this node authorises
)

// request is a call as its function sees it.
type request struct {
	*Config
	from string // the id of the calling node
}

// row is a call as the handler sees it.
type row struct {
	pattern string
	access  access
	serve   func(http.ResponseWriter, *http.Request, request) error
}

// rows lists the calls of table.go. It does not change after the package is initialised.
var rows []row

// route is a call as the client sees it.
type route[In any] struct{ method, path string }

// stream declares a call whose function writes the response itself. The function may return an
// error only before its first byte.
func stream[In any](pattern string, who access, f func(context.Context, request, In, http.ResponseWriter) error) route[In] {
	method, path, _ := strings.Cut(pattern, " ")
	rows = append(rows, row{method + " " + prefix + path, who, func(w http.ResponseWriter, h *http.Request, r request) error {
		var in In
		if err := readInput(w, h, &in); err != nil {
			return err
		}
		return f(h.Context(), r, in, w)
	}})
	return route[In]{method, prefix + path}
}

// function runs a call on this node.
type function[In, Out any] = func(context.Context, request, In) (Out, error)

// Call runs on a node that the caller names. Its answer is JSON.
type Call[In, Out any] struct {
	route[In]
	run function[In, Out]
}

func atNode[In, Out any](pattern string, who access, f function[In, Out]) Call[In, Out] {
	return Call[In, Out]{run: f, route: stream(pattern, who, func(ctx context.Context, r request, in In, w http.ResponseWriter) error {
		out, err := f(ctx, r, in)
		if err == nil {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(out) // the peer may have gone
		}
		return err
	})}
}

// maxAnswer bounds an answer. Log queries have the largest ones.
const maxAnswer = 64 << 20

// Send makes the call at the server that h connects to.
func (c Call[In, Out]) Send(ctx context.Context, h *http.Client, in In) (out Out, err error) {
	res, err := c.open(ctx, h, in)
	if err != nil {
		return out, err
	}
	defer res.Body.Close() //nolint:errcheck // only read
	if err := json.NewDecoder(io.LimitReader(res.Body, maxAnswer)).Decode(&out); err != nil {
		return out, fmt.Errorf("read answer of peer: %w", err)
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(res.Body, 1<<10)) // frees the connection
	return out, nil
}

// Err returns the error of a call whose answer is empty.
func Err(_ Empty, err error) error { return err }
