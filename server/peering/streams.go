package peering

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strconv"

	"github.com/tenement-fleet/tenement/api"
)

// writeLogs sends entries as JSON, one a line, until the peer leaves.
func writeLogs(ctx context.Context, r request, q api.LogQuery, w http.ResponseWriter) error {
	w.Header().Set("Content-Type", "application/x-ndjson")
	out, enc := http.NewResponseController(w), json.NewEncoder(w)
	if out.Flush() != nil {
		return nil // the peer has gone
	}
	for e, err := range r.Logs.Follow(ctx, q) {
		if err != nil || enc.Encode(e) != nil || out.Flush() != nil {
			break // Follow takes any end of the stream for an error
		}
	}
	return nil
}

// maxLine bounds one entry of a followed log: 64 KiB of text, escaped.
const maxLine = 1 << 20

// Follow follows a node's logs. A stream that ends without ctx having ended is an error.
func (c *Client) Follow(ctx context.Context, node string, q api.LogQuery) iter.Seq2[api.LogEntry, error] {
	return func(yield func(api.LogEntry, error) bool) {
		res, err := followLogs.open(ctx, c.To(node), q)
		if err != nil {
			yield(api.LogEntry{}, err)
			return
		}
		defer res.Body.Close() //nolint:errcheck // only read
		lines := bufio.NewScanner(res.Body)
		lines.Buffer(nil, maxLine)
		for lines.Scan() {
			var e api.LogEntry
			if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
				yield(e, fmt.Errorf("follow logs of node %s: %w", node, err))
				return
			}
			if !yield(e, nil) {
				return
			}
		}
		if ctx.Err() == nil {
			err := lines.Err()
			if err == nil {
				err = io.ErrUnexpectedEOF
			}
			yield(api.LogEntry{}, api.Errorf(api.CodeUnavailable, "follow logs of node %s: %w", node, err))
		}
	}
}

// trailerOK follows a complete archive and holds its size.
const trailerOK = "Tenement-Complete"

func writeData(ctx context.Context, r request, ref api.Ref, w http.ResponseWriter) error {
	out := &countingWriter{w: w}
	w.Header().Set("Trailer", trailerOK)
	err := r.Runtime.SendData(ctx, ref, r.from, out)
	switch {
	case err == nil:
		w.Header().Set(trailerOK, strconv.FormatInt(out.n, 10))
	case out.n == 0:
		w.Header().Del("Trailer")
	default:
		r.Logger.Warn("an instance's data could not be sent", "instance", ref, "to", r.from, "error", err)
		panic(http.ErrAbortHandler) // the peer must not take a part for the whole
	}
	return err
}

type countingWriter struct {
	w io.Writer
	n int64
}

// Write implements io.Writer.
func (s *countingWriter) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	s.n += int64(n)
	if err != nil {
		err = fmt.Errorf("send to peer: %w", err)
	}
	return n, err
}

// FetchData writes a node's copy of an instance's data to w, as a tar archive. An incomplete archive
// is an error.
func (c *Client) FetchData(ctx context.Context, node string, ref api.Ref, w io.Writer) error {
	res, err := fetchData.open(ctx, c.To(node), ref)
	if err != nil {
		return err
	}
	defer res.Body.Close() //nolint:errcheck // only read
	n, err := io.Copy(w, res.Body)
	if err != nil {
		return fmt.Errorf("fetch data of %s: %w", ref, err)
	}
	if got := res.Trailer.Get(trailerOK); got != strconv.FormatInt(n, 10) {
		return fmt.Errorf("fetch data of %s: %w: %d bytes came, the node says %q", ref, io.ErrUnexpectedEOF, n, got)
	}
	return nil
}

func writeProvider(_ context.Context, r request, file string, w http.ResponseWriter) error {
	f, err := r.Provider.OpenStock(file)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	w.Header().Set("Content-Type", "application/zip")
	if _, err := io.Copy(w, f); err != nil {
		panic(http.ErrAbortHandler) // the peer must not take a part for the whole
	}
	return nil
}

// FetchProvider writes a node's package of the provider to w. The caller checks it against its name.
func (c *Client) FetchProvider(ctx context.Context, node, file string, w io.Writer) error {
	res, err := fetchProvider.open(ctx, c.To(node), file)
	if err != nil {
		return err
	}
	defer res.Body.Close() //nolint:errcheck // only read
	if _, err := io.Copy(w, res.Body); err != nil {
		return fmt.Errorf("fetch package: %w", err)
	}
	return nil
}
