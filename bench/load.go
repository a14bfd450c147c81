package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	loadConns  = 64
	loadBuffer = 256 << 10
	pacedRate  = 10_000 // requests a second
)

// exchange is a request to bench/backend and the size of its answer's body.
type exchange struct {
	request []byte
	size    int
}

func get(size int) exchange {
	return exchange{fmt.Appendf(nil, "GET /%d HTTP/1.1\r\nHost: %s\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n", size, appHost), size}
}

func post(size int) exchange {
	return exchange{fmt.Appendf(nil, "POST /%d HTTP/1.1\r\nHost: %s\r\nUser-Agent: bench\r\nAccept: */*\r\n"+
		"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 3\r\n\r\na=1", size, appHost), size}
}

// caller is a keep-alive connection of the load. It spends much less on a request than net/http does.
type caller struct {
	net.Conn
	r *bufio.Reader
}

// call connects from an address, which may be nil, and makes one request.
func (t *target) call(ctx context.Context, from net.IP, buffer int, x exchange) (*caller, error) {
	conn, err := dialFrom(ctx, from, t.addr)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(patience)) // fails only on a closed connection
	if t.tls != nil {
		conn = tls.Client(conn, t.tls)
	}
	c := &caller{conn, bufio.NewReaderSize(conn, buffer)}
	if err := c.ask(x); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// callers opens count connections, each of which has made a small request.
func (t *target) callers(ctx context.Context, count, buffer int, from func(i int) net.IP) ([]*caller, error) {
	all := make([]*caller, count)
	err := inParallel(count, func(i int) (err error) {
		all[i], err = t.call(ctx, from(i), buffer, get(smallAnswer))
		return err
	})
	if err != nil {
		hangUp(all)
		return nil, err
	}
	return all, nil
}

func hangUp(callers []*caller) {
	for _, c := range callers {
		if c != nil {
			_ = c.Close()
		}
	}
}

func (c *caller) ask(x exchange) error {
	if _, err := c.Write(x.request); err != nil {
		return fmt.Errorf("send request: %w", err)
	}
	return c.receive(x.size)
}

// receive reads an answer. Its status must be 200, and its body must have that size.
func (c *caller) receive(size int) error {
	line, err := c.r.ReadSlice('\n')
	if err == nil && !bytes.HasPrefix(line, []byte("HTTP/1.1 200 ")) {
		return fmt.Errorf("read answer: got %.80q, want status 200", line)
	}
	length := -1
	for err == nil && string(line) != "\r\n" {
		line, err = c.r.ReadSlice('\n')
		if name, value, _ := bytes.Cut(line, []byte(":")); err == nil && bytes.EqualFold(name, []byte("Content-Length")) {
			length, err = strconv.Atoi(string(bytes.TrimSpace(value)))
		}
	}
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	if length != size {
		return fmt.Errorf("read answer: its Content-Length is %d, want %d", length, size)
	}
	if got, err := c.r.Discard(size); err != nil {
		return fmt.Errorf("read answer: got %d of %d bytes: %w", got, size, err)
	}
	return nil
}

// A meter puts load on a target for a span of time, and returns one figure in µs.
type meter func(ctx context.Context, t *target, x exchange, span time.Duration) (float64, error)

func anyAddress(int) net.IP { return nil }

// perRequest is the CPU time of a request on a connection that is open already. The connections stay
// for the next round, because a new one has a small window.
func perRequest(ctx context.Context, t *target, x exchange, span time.Duration) (_ float64, err error) {
	if t.open == nil {
		if t.open, err = t.callers(ctx, loadConns, loadBuffer, anyAddress); err != nil {
			return 0, err
		}
	}
	for _, c := range t.open {
		_ = c.SetDeadline(time.Now().Add(span + patience)) // fails only on a closed connection
	}
	return t.spend(span, func(i int) error { return t.open[i].ask(x) })
}

// perConnection is the CPU time of a new connection with one request.
func perConnection(ctx context.Context, t *target, x exchange, span time.Duration) (float64, error) {
	return t.spend(span, func(int) error {
		c, err := t.call(ctx, nil, smallBuffer, x)
		if err == nil {
			_ = c.Close() // the server may have closed first
		}
		return err
	})
}

// spend repeats do on loadConns goroutines, and returns the µs of CPU time that the target spends on each call.
func (t *target) spend(span time.Duration, do func(i int) error) (float64, error) {
	var all errgroup.Group
	var done atomic.Int64
	before, end := cpuTime(t.pids), time.Now().Add(span)
	for i := range loadConns {
		all.Go(func() error {
			for more := true; more; more = time.Now().Before(end) {
				if err := do(i); err != nil {
					return err
				}
				done.Add(1)
			}
			return nil
		})
	}
	err := all.Wait()
	return micros(cpuTime(t.pids)-before) / float64(done.Load()), err
}

// pacedP99 is the 99th percentile of latency at pacedRate. A request's time counts from when it was
// due, not from when it was sent. So a stall counts for every request that it delays.
func pacedP99(ctx context.Context, t *target, x exchange, span time.Duration) (float64, error) {
	callers, err := t.callers(ctx, loadConns, smallBuffer, anyAddress)
	if err != nil {
		return 0, err
	}
	all, ctx := errgroup.WithContext(ctx)
	took, free := make([]sample, loadConns), make(chan int, loadConns)
	dues := make([]chan time.Time, loadConns)
	for i, c := range callers {
		dues[i] = make(chan time.Time, 1)
		free <- i
		all.Go(func() error {
			for {
				err := c.receive(x.size)
				if errors.Is(err, net.ErrClosed) {
					return nil
				} else if err != nil {
					return err
				}
				select {
				case due := <-dues[i]:
					took[i] = append(took[i], time.Since(due))
					free <- i
				default:
					return errors.New("read answer: it has no request")
				}
			}
		})
	}
	all.Go(func() error {
		defer hangUp(callers)
		return pace(ctx, span, free, func(i int, due time.Time) error {
			dues[i] <- due
			_, err := callers[i].Write(x.request)
			return err
		})
	})
	err = all.Wait()
	return micros(slices.Concat(took...).quantile(0.99)), err
}

// pace sends each request on a free connection when it is due, and returns when all connections are
// free again. It sleeps in the kernel, because Go's timers are up to a millisecond late.
func pace(ctx context.Context, span time.Duration, free <-chan int, send func(i int, due time.Time) error) error {
	runtime.LockOSThread() // the thread ends with the goroutine, and its timer slack with it
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set timer slack: %w", err)
	}
	const every = time.Second / pacedRate
	start, count := time.Now(), int(span/every)
	for n := range count + loadConns {
		due := start.Add(time.Duration(n) * every)
		for n < count && time.Now().Before(due) {
			nap := unix.NsecToTimespec(int64(time.Until(due)))
			_ = unix.Nanosleep(&nap, nil) // the loop repeats a sleep that a signal has ended
		}
		select {
		case i := <-free:
			if n >= count {
				continue
			}
			if err := send(i, due); err != nil {
				return fmt.Errorf("send request: %w", err)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func micros(d time.Duration) float64 { return float64(d) / 1e3 }
