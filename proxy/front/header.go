package front

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"

	"github.com/pires/go-proxyproto"
)

// The header of the PROXY protocol: a line in version 1, a fixed part with a length in version 2.
const (
	lineStart   = "PROXY "
	maxLine     = 107
	binaryStart = "\r\n\r\n\x00\r\nQUIT\n"
	binaryFixed = 16
	maxBinary   = binaryFixed + 4096
)

// headerSize is the measure of a PROXY header.
func headerSize(p []byte) (size int, known bool) {
	switch {
	case mayBegin(p, lineStart):
		if end := bytes.IndexByte(p[:min(len(p), maxLine)], '\n'); end >= 0 {
			return end + 1, true
		}
		return tooLong, len(p) >= maxLine
	case !mayBegin(p, binaryStart):
		return 0, true
	case len(p) < binaryFixed:
		return 0, false
	}
	size = binaryFixed + int(binary.BigEndian.Uint16(p[binaryFixed-2:]))
	if size > maxBinary {
		return tooLong, true
	}
	return size, len(p) >= size
}

// mayBegin reports whether p and start agree as far as both go.
func mayBegin(p []byte, start string) bool {
	n := min(len(p), len(start))
	return string(p[:n]) == start[:n]
}

// readHeader takes a PROXY header from a connection if all of it has arrived, and no byte more. The client
// is nil if there is no header, or if the header names no TCP client. A malformed header is an errHeader.
func readHeader(nc *net.TCPConn) (client *net.TCPAddr, known bool, err error) {
	size, known, err := look(nc, headerSize)
	switch {
	case err != nil:
		return nil, false, fmt.Errorf("read PROXY header: %w", err)
	case !known || size == 0:
		return nil, known, nil
	case size == tooLong:
		return nil, true, fmt.Errorf("read %w: it is too long", errHeader)
	}
	header := make([]byte, size)
	// The bytes are there. Only one read is made, because the accept loop must never wait.
	if n, err := nc.Read(header); n < size {
		return nil, true, errors.Join(fmt.Errorf("read %w: got %d of %d bytes", errHeader, n, size), err)
	}
	client, err = parseHeader(header)
	return client, true, err
}

// parseHeader needs the whole header, because the library refuses a line that comes in pieces.
func parseHeader(header []byte) (client *net.TCPAddr, err error) {
	h, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(header), len(header)))
	if err != nil {
		return nil, fmt.Errorf("read %w: %w", errHeader, err)
	}
	// A LOCAL header may carry addresses. They mean nothing.
	if source, _, ok := h.TCPAddrs(); ok && h.Command.IsProxy() {
		return source, nil
	}
	return nil, nil
}
