//go:build linux

package wire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// pair returns an engaged Conn and its other side.
func pair(t *testing.T) (*Conn, *net.TCPConn) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := ln.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	c := New(near)
	if !c.Engage() {
		t.Fatal("a socket is not engaged")
	}
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	return c, far
}

func hold(c *Conn, p []byte) {
	c.Hold(time.Now().Add(time.Minute))
	_, _ = c.Write(p) // can't fail
}

// TestTurns includes turns that the socket does not take at once.
func TestTurns(t *testing.T) {
	c, far := pair(t)
	for _, size := range []int{1, 100, 16 << 20, 1} {
		question := bytes.Repeat([]byte{byte(size)}, size)
		go func() {
			got := make([]byte, size)
			if _, err := io.ReadFull(far, got); err == nil && bytes.Equal(got, question) {
				_, _ = far.Write([]byte("y"))
			}
		}()
		if hold(c, question); !c.Unsent() {
			t.Error("what is held counts as sent")
		}
		if n, err := c.Read(make([]byte, 9)); n != 1 || err != nil || c.Unsent() {
			t.Fatalf("%d bytes: read %d, %v", size, n, err)
		}
	}
}

// TestOutOfTurn: what came before the turn was sent is noticed, although nothing follows it.
func TestOutOfTurn(t *testing.T) {
	for want, speak := range map[error]func(*net.TCPConn){
		nil:    func(far *net.TCPConn) { _, _ = far.Write([]byte("y")) },
		io.EOF: func(far *net.TCPConn) { _ = far.CloseWrite() },
	} {
		c, far := pair(t)
		_, _ = far.Write([]byte("x"))
		speak(far)
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Time{})
		hold(c, []byte("?"))
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestDeadlines(t *testing.T) {
	c, far := pair(t)
	for _, after := range []time.Duration{-time.Second, recheck / 2, 3 * recheck} {
		end := time.Now().Add(after)
		_ = c.SetReadDeadline(end)
		hold(c, []byte("?"))
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Now().Before(end) {
			t.Errorf("deadline in %s: %v, %s early", after, err, time.Until(end))
		}
		if _, err := far.Read(make([]byte, 1)); err != nil {
			t.Errorf("deadline in %s: what was held has not arrived: %v", after, err)
		}
	}

	_ = c.SetReadDeadline(time.Time{})
	go func() {
		_, _ = far.Read(make([]byte, 1))
		_ = c.SetReadDeadline(time.Unix(1, 0))
	}()
	hold(c, []byte("?"))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a deadline from another goroutine: %v", err)
	}

	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	_, _ = far.Write([]byte("y"))
	if _, err := c.Release().Read(make([]byte, 1)); err != nil {
		t.Errorf("a passed deadline has stayed in the socket: %v", err)
	}
}

func TestNothingSentOnAClosedConnection(t *testing.T) {
	c, _ := pair(t)
	hold(c, []byte("?"))
	_ = c.Close()
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) || !c.Unsent() {
		t.Errorf("got %v, unsent %v", err, c.Unsent())
	}
}
