package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// envWatchdogPID names the process that the service manager watches. A successor gets it empty, or it
// would ignore the watchdog.
const envWatchdogPID = "WATCHDOG_PID"

// managerWait bounds the wait for a service manager that hangs.
const managerWait = 5 * time.Second

// portWait bounds a request to the port for visitors.
const portWait = 5 * time.Second

// tellManager sends a state to the service manager, if there is one.
func (s *server) tellManager(state string) {
	if err := notify(os.Getenv("NOTIFY_SOCKET"), state); err != nil {
		s.opts.Logger.Warn("the service manager is not told", "state", state, "error", err)
	}
}

// notify is sd_notify(3) with a timeout; go-systemd's can block forever.
func notify(socket, state string) error {
	if socket == "" {
		return nil
	}
	conn, err := net.DialTimeout("unixgram", socket, managerWait) //nolint:gosec // whoever started ten says where
	if err != nil {
		return err
	}
	err = conn.SetWriteDeadline(time.Now().Add(managerWait))
	if err == nil {
		_, err = conn.Write([]byte(state))
	}
	return errors.Join(err, conn.Close())
}

// reportAlive feeds the service manager's watchdog until ctx ends. It skips a report when this server
// does not answer its own request.
func (s *server) reportAlive(ctx context.Context) {
	limit, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.opts.Logger.Warn("the service manager's watchdog is not served", "error", err)
	}
	if limit <= 0 {
		return
	}
	tick := time.NewTicker(limit / 3)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		// A hand-over holds all requests, and has bounds of its own.
		if !s.upgrading.Load() {
			if err := errors.Join(s.askItself(ctx), s.askPort(ctx, portWait)); err != nil {
				s.opts.Logger.Warn("this server does not answer itself", "error", err)
				continue
			}
		}
		s.tellManager(daemon.SdNotifyWatchdog)
	}
}

// askItself requests /health, which needs every part of the API. It uses the admin socket, which
// visitors can't flood.
func (s *server) askItself(ctx context.Context) error {
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", s.adminSocket())
		},
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://ten/health", http.NoBody)
	if err != nil {
		return fmt.Errorf("ask for health: %w", err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("ask for health: %w", err)
	}
	return resp.Body.Close() // any status is an answer
}

// askPort checks that the port for visitors is served. A flood or a firewall is no error, because a
// restart would not help.
func (s *server) askPort(ctx context.Context, wait time.Duration) error {
	addr, before := s.door(listenerHTTP).Addr(), s.bound.Accepted()
	d := net.Dialer{Timeout: wait}
	conn, err := d.DialContext(ctx, addr.Network(), addr.String())
	if err != nil {
		if !s.reachable || s.bound.Accepted() != before {
			return nil
		}
		return fmt.Errorf("connect to the port for visitors: %w", err)
	}
	defer conn.Close() //nolint:errcheck // nothing matters after the first byte
	s.reachable = true
	_ = conn.SetDeadline(time.Now().Add(wait))
	_, err = io.WriteString(conn, "GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) { // a closed connection is an answer too
		return fmt.Errorf("ask the port for visitors: no answer within %s", wait)
	}
	return nil
}
