// Package listeners reads which sockets accept TCP connections on this machine, from /proc.
package listeners

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
)

// Listener is a socket that accepts connections.
type Listener struct {
	Addr  netip.AddrPort
	Inode uint64 // 0: unknown
}

// Link returns the target of the links in /proc/PID/fd to the socket.
func (l Listener) Link() string { return "socket:[" + strconv.FormatUint(l.Inode, 10) + "]" }

// Each calls hit for every listener of a network. Net is a directory such as /proc/PID/net, for the
// network of that process. Each reads all its connections.
func Each(net string, hit func(Listener)) error {
	for _, name := range []string{"tcp", "tcp6"} {
		f, err := os.Open(filepath.Join(net, name)) //nolint:gosec // below /proc
		if errors.Is(err, fs.ErrNotExist) && name == "tcp6" {
			continue // a kernel without IPv6
		}
		if err != nil {
			return fmt.Errorf("read listeners: %w", err)
		}
		err = Parse(f, hit)
		_ = f.Close() // only read
		if err != nil {
			return fmt.Errorf("read %s: %w", f.Name(), err)
		}
	}
	return nil
}

// Parse reads the format of /proc/net/tcp: a header, then lines of
// "sl local_address rem_address st …", the local address as hex in the machine's byte
// order by 32-bit words, a colon, and the port in hex; the tenth is the inode. Lines that
// differ are skipped.
func Parse(r io.Reader, hit func(Listener)) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		fields := bytes.Fields(lines.Bytes())
		if len(fields) < 4 || string(fields[3]) != "0A" { // TCP_LISTEN
			continue
		}
		host, service, ok := bytes.Cut(fields[1], []byte(":"))
		if !ok {
			continue
		}
		port, err := strconv.ParseUint(string(service), 16, 16)
		addr, ok := parseAddr(host)
		if err != nil || !ok {
			continue
		}
		l := Listener{Addr: netip.AddrPortFrom(addr, uint16(port))}
		if len(fields) > 9 {
			l.Inode, _ = strconv.ParseUint(string(fields[9]), 10, 64)
		}
		hit(l)
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("parse listeners: %w", err)
	}
	return nil
}

func parseAddr(text []byte) (netip.Addr, bool) {
	raw, err := hex.AppendDecode(nil, text)
	if err != nil || len(raw)%4 != 0 {
		return netip.Addr{}, false
	}
	for i := 0; i < len(raw); i += 4 {
		binary.BigEndian.PutUint32(raw[i:], binary.NativeEndian.Uint32(raw[i:]))
	}
	return netip.AddrFromSlice(raw)
}
