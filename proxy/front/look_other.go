//go:build !linux

package front

import "net"

// look can't look ahead here, and finds nothing.
func look(*net.TCPConn, measure) (size int, known bool, err error) { return 0, true, nil }
