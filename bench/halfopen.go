package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	halfOpen    = 10000
	halfOpenBar = 200e6 // bytes
	// halfOpenFor outlasts ten's time-out, so that the garbage of ended connections is measured too.
	halfOpenFor = 6 * time.Second
	// badLink is the delay of a slow visitor before each thing that it sends.
	badLink      = 1500 * time.Millisecond
	visitTimeout = 30 * time.Second
)

// halfOpenKind is what connections send before they fall silent, and from how many addresses.
type halfOpenKind struct {
	name      string
	sends     []byte
	addresses int
}

// benchHalfOpen measures ten's peak resident memory under TLS connections that never finish their
// handshake. Each is opened anew when ten closes it. Real visitors ask meanwhile.
func benchHalfOpen(ctx context.Context, b *bench) error {
	hello, err := clientHello()
	if err != nil {
		return err
	}
	part := slices.Concat([]byte{22, 3, 1, 0x3f, 0, 1, 0, 0x3e, 0xfc}, make([]byte, 15000))
	return b.holdKinds(ctx, []halfOpenKind{{"silent", nil, 8}, {"15 KB of a ClientHello", part, 8}, {"a ClientHello", hello, 8}})
}

// benchHalfOpenWide is benchHalfOpen for the hardest kinds: each connection has an address of its own, or
// also begins the largest record that ten takes.
func benchHalfOpenWide(ctx context.Context, b *bench) error {
	hello, err := clientHello()
	if err != nil {
		return err
	}
	record := slices.Concat(hello, []byte{23, 3, 3, 0x0d, 0}, make([]byte, 3000))
	return b.holdKinds(ctx, []halfOpenKind{{"a ClientHello", hello, halfOpen}, {"a ClientHello and part of a record", record, 8}})
}

// allowedConns returns how many of the wanted connections ten takes, and says so if that is fewer.
func allowedConns(want int) (int, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("read the limit on open files: %w", err)
	}
	const reserved, visitors = 1024, 100 // ten takes as many connections as half of the other files
	count := min(want, (int(files.Cur)-reserved)/2-visitors)
	if count < 1 {
		return 0, fmt.Errorf("open connections: the limit on open files is %d", files.Cur)
	}
	if count < want {
		fmt.Printf("the limit of %d open files allows %d connections; the bar is judged by the figure scaled to %d\n", files.Cur, count, want)
	}
	return count, nil
}

func (b *bench) holdKinds(ctx context.Context, kinds []halfOpenKind) error {
	want := b.scaled(halfOpen)
	count, err := allowedConns(want)
	if err != nil {
		return err
	}
	for _, k := range kinds {
		if err := b.holdHalfOpen(ctx, k, count, want); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) holdHalfOpen(ctx context.Context, k halfOpenKind, count, want int) error {
	t, err := b.startTen(ctx, overTLS)
	if err != nil {
		return err
	}
	defer t.stop()
	addr, pid := t.addr, t.pids[0]
	idle, own := rss(pid), openFiles(pid)
	holding, release := context.WithCancel(ctx)
	var holders, opened, asking sync.WaitGroup
	defer holders.Wait()
	defer release()
	for i := range count {
		a := i % k.addresses
		opened.Add(1)
		holders.Go(func() {
			keepHalfOpen(holding, net.IPv4(127, 1+byte(a>>16), byte(a>>8), byte(a)), addr, k.sends, sync.OnceFunc(opened.Done))
		})
	}
	opened.Wait()
	var quick, slow visits
	held, tick := 0, time.Tick(halfOpenFor/12)
	for end := time.Now().Add(halfOpenFor); time.Now().Before(end) && ctx.Err() == nil; <-tick {
		held = max(held, openFiles(pid)-own)
		from := net.IPv4(127, 0, 1, byte(1+quick.asked))
		quick.asked, slow.asked = quick.asked+1, slow.asked+1
		asking.Go(func() { quick.add(visit(ctx, from, addr, 0)) })
		asking.Go(func() { slow.add(visit(ctx, from, addr, badLink)) })
	}
	asking.Wait()
	peak := float64(highWater(pid))
	scaled := float64(idle) + (peak-float64(idle))*float64(want)/float64(max(1, min(held, count)))
	fmt.Printf("%s, from %d addresses: %d held, peak %.0f MB (%.0f idle), %.0f MB for %d; bar %.0f MB: %s\n", k.name, min(k.addresses, count),
		min(held, count), peak/1e6, float64(idle)/1e6, scaled/1e6, want, halfOpenBar/1e6, met(scaled <= halfOpenBar))
	fmt.Printf("  quick visitors: %s\n  slow visitors:  %s\n", &quick, &slow)
	return ctx.Err()
}

// keepHalfOpen keeps one connection open until ctx ends. It calls tried after each attempt.
func keepHalfOpen(ctx context.Context, from net.IP, addr string, sends []byte, tried func()) {
	defer tried()
	for ctx.Err() == nil {
		conn, err := dialFrom(ctx, from, addr)
		tried()
		if err != nil {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		_, err = conn.Write(sends)
		for buf := make([]byte, 1024); err == nil; {
			_, err = conn.Read(buf)
		}
		stop()
		_ = conn.Close()
	}
}

// dialFrom makes a connection that ends with a reset. Thousands of ports in TIME_WAIT would keep the
// next server from listening.
func dialFrom(ctx context.Context, from net.IP, addr string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Timeout: visitTimeout}
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = conn.(*net.TCPConn).SetLinger(0) // fails only on a closed connection
	}
	return conn, err
}

// visits are the outcomes of real visitors' requests.
type visits struct {
	asked  int
	mu     sync.Mutex
	served sample
	failed error // the last failure
}

func (v *visits) add(took time.Duration, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		v.failed = err
		return
	}
	v.served = append(v.served, took)
}

func (v *visits) String() string {
	text := fmt.Sprintf("%d of %d served, median %s, slowest %s", len(v.served), v.asked, ms(v.served.median()), ms(v.served.quantile(1)))
	if v.failed != nil {
		text += fmt.Sprintf("; MISSED: %v", v.failed)
	}
	return text
}

// visit makes one request on a new TLS connection, with a delay before each write.
func visit(ctx context.Context, from net.IP, addr string, delay time.Duration) (time.Duration, error) {
	start := time.Now()
	raw, err := dialFrom(ctx, from, addr)
	if err != nil {
		return 0, err
	}
	defer raw.Close() //nolint:errcheck // one request only
	_ = raw.SetDeadline(start.Add(visitTimeout))
	conn := tls.Client(delayed{raw, delay}, visitorTLS())
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: "+appHost+"\r\n\r\n"); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0, err
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("got %s", resp.Status)
	}
	return time.Since(start), nil
}

type delayed struct {
	net.Conn
	by time.Duration
}

// Write implements net.Conn.
func (c delayed) Write(p []byte) (int, error) {
	time.Sleep(c.by)
	return c.Conn.Write(p)
}

// clientHello returns the first thing that a visitor sends. It has a post-quantum key, as a browser's has.
func clientHello() ([]byte, error) {
	client, server := net.Pipe()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer server.Close() //nolint:errcheck // ends the handshake
	wg.Go(func() { _ = tls.Client(client, visitorTLS()).Handshake() })
	hello := make([]byte, 16<<10)
	n, err := server.Read(hello)
	if err != nil {
		return nil, fmt.Errorf("make a ClientHello: %w", err)
	}
	return hello[:n], nil
}

// highWater returns the most resident memory that a process has had, in bytes.
func highWater(pid int) (bytes int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // 0 for a process that has ended
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes << 10
}

func openFiles(pid int) int {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)) // likewise
	return len(entries)
}
