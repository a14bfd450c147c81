package gossip

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// errRead ends a mirror's join once it has read the table.
var errRead = errors.New("state was read")

// mirror reads memberlist's own table. memberlist does not say which members it suspects,
// nor which of the gone ones left by themselves, but it sends the whole table to any node
// that joins. The mirror is such a node, connected in memory. It leaves before it joins,
// so that nobody takes it for a member. See DESIGN.md.
type mirror struct {
	list *memberlist.Memberlist
	got  []memberlist.Node
}

// newMirror mirrors the list with the settings main; dial opens a stream to that list.
func newMirror(main *memberlist.Config, dial func() (net.Conn, error)) (*mirror, error) {
	m := &mirror{}
	cfg := memberlist.DefaultLANConfig()
	cfg.Name = "mirror"
	cfg.Label, cfg.Keyring, cfg.EnableCompression = main.Label, main.Keyring, main.EnableCompression
	cfg.DelegateProtocolVersion = main.DelegateProtocolVersion
	cfg.DelegateProtocolMin, cfg.DelegateProtocolMax = main.DelegateProtocolMin, main.DelegateProtocolMax
	cfg.ProbeInterval, cfg.GossipInterval, cfg.PushPullInterval = 0, 0, 0 // it does nothing by itself
	cfg.QueueCheckInterval = 24 * time.Hour
	cfg.Logger = log.New(io.Discard, "", 0)
	cfg.Transport = mirrorTransport{new(memberlist.MockNetwork).NewTransport(cfg.Name), dial}
	cfg.Merge = m
	var err error
	if m.list, err = memberlist.Create(cfg); err != nil {
		return nil, fmt.Errorf("create mirror: %w", err)
	}
	if err := m.list.Leave(0); err != nil {
		return nil, errors.Join(fmt.Errorf("create mirror: %w", err), m.list.Shutdown())
	}
	return m, nil
}

// NotifyMerge implements memberlist.MergeDelegate.
func (m *mirror) NotifyMerge(peers []*memberlist.Node) error {
	m.got = make([]memberlist.Node, len(peers))
	for i, p := range peers {
		m.got[i] = *p
	}
	return errRead
}

// read returns all nodes of the table. One caller at a time.
func (m *mirror) read() ([]memberlist.Node, error) {
	m.got = nil
	if _, err := m.list.Join([]string{"127.0.0.1:1"}); m.got == nil { // any address: see mirrorTransport
		return nil, fmt.Errorf("read member table: %w", err)
	}
	return m.got, nil
}

// mirrorTransport connects to the mirrored list, whatever the address. Of memberlist's
// transport in memory it has the rest: an address of its own, and nobody else in its network.
type mirrorTransport struct {
	*memberlist.MockTransport
	dial func() (net.Conn, error)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t mirrorTransport) DialAddressTimeout(memberlist.Address, time.Duration) (net.Conn, error) {
	return t.dial()
}
