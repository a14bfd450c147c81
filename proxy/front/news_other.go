//go:build !linux

package front

import "net"

// news has nothing to report here, because look never leaves a connection waiting.
type news struct{}

func newNews() (*news, error)                  { return &news{}, nil }
func (*news) report(func(id uint32))           {}
func (*news) close()                           {}
func (*news) watch(*net.TCPConn, uint32) error { return nil }
func (*news) forget(*net.TCPConn)              {}

// look can't look ahead here, and finds nothing.
func look(*net.TCPConn, measure) (size int, known bool, err error) { return 0, true, nil }
