package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/runtime/health"
)

func TestWhatIsOpen(t *testing.T) {
	if !isolated(t) {
		return
	}
	world := outside(t, "203.0.113.1", "169.254.169.254", "100.100.100.200", "192.168.7.7")
	stranger := nettest.NewMachine(t, 3)
	for _, port := range []string{":80", ":5432", ":7000"} {
		serve(t, world, "tcp", port)
		serve(t, node, "tcp", port)
	}
	peer := netip.MustParseAddrPort(world.Address + ":7000")
	m := newManager(t, Config{Servers: func(context.Context) []netip.AddrPort { return []netip.AddrPort{peer} }})
	other := newManager(t, Config{Addresses: netip.MustParsePrefix("10.213.0.0/24")})
	a, b, c := open(t, m, "a"), open(t, m, "b"), open(t, other, "c")
	check := func() {
		t.Helper()
		for _, address := range []string{"203.0.113.1:80", "192.168.7.7:5432", world.Address + ":80"} {
			reaches(t, a, address, nettest.Router)
		}
		reaches(t, a, nettest.Router+":80", a.Address.String())
		for _, address := range []string{"169.254.169.254:80", "100.100.100.200:80", peer.String(), nettest.Router + ":5432"} {
			reaches(t, node, address, nettest.Router)
			closed(t, a, address)
		}
		closed(t, a, "127.0.0.1:5432")
		closed(t, a, b.Address.String()+":80")
		closed(t, a, c.Address.String()+":80")
		closed(t, node, b.Address.String()+":80")
		closed(t, stranger, b.Address.String()+":80")
		closed(t, stranger, "203.0.113.1:80") // the node is no router
	}
	for _, n := range []*Network{b, c} {
		serve(t, n, "tcp", ":80")
		reaches(t, n, n.Address.String()+":80", n.Address.String())
	}
	check()
	noDatagramEnters(t, b, node, stranger, a)

	nft, err := nftables.New()
	must(t, err)
	nft.FlushRuleset()
	must(t, nft.Flush())
	eventually(t, "the rules are back", func() bool { tables, _ := nft.ListTables(); return len(tables) == 2 })
	check()

	must(t, sysctl("ipv4/ip_forward", "1"))
	must(t, errors.Join(m.check(), other.check()))
	reaches(t, stranger, "203.0.113.1:80", stranger.Address) // the operator wants a router
}

func noDatagramEnters(t *testing.T, n *Network, from ...place) {
	var socket net.PacketConn
	must(t, n.Do(func() (err error) { socket, err = net.ListenPacket("udp", ":4000"); return err }))
	defer socket.Close()
	for i, p := range append(from, n) {
		_ = p.Do(func() error { // most are refused at once
			c, err := net.Dial("udp", n.Address.String()+":4000")
			if err == nil {
				_, err = c.Write([]byte{byte(i)})
				c.Close()
			}
			return err
		})
	}
	first := make([]byte, 1)
	must(t, socket.SetDeadline(time.Now().Add(patience)))
	if _, _, err := socket.ReadFrom(first); err != nil || int(first[0]) != len(from) {
		t.Errorf("the first datagram is that of sender %d, %v; want the network's own", first[0], err)
	}
}

func TestEndpoints(t *testing.T) {
	if !isolated(t) {
		return
	}
	m, ready := newManager(t, Config{Serve: func(*Network) {}}), health.NewReadiness(health.Config{})
	defer ready.Close()
	for _, c := range []struct{ network, address, from, stream string }{
		{"tcp", ":80", Source.String(), StreamSource.String()},
		{"tcp4", "127.0.0.1:4711", Source.String(), StreamSource.String()},
		{"tcp6", "[::1]:3000", source6.String(), streamSource6.String()},
		{"tcp6", "[::]:3000", source6.String(), streamSource6.String()},
	} {
		n := open(t, m, "a")
		serve(t, n, "tcp", "127.0.0.1:9229")
		serve(t, n, "tcp", ":9100")
		serve(t, n, c.network, c.address)
		ep, err := ready.WaitPrivate(t.Context(), awaited(n), "")
		must(t, err)
		if from, err := dial(ep); err != nil || from != c.from || !strings.Contains(ep.Address, c.address[strings.LastIndex(c.address, ":"):]+"@") {
			t.Errorf("%s is found as %v, and sees ten as %q, %v", c.address, ep, from, err)
		}
		if from, err := read(ep.Dial(t.Context(), &net.Dialer{LocalAddr: new(net.TCPAddr)})); err != nil || from != c.stream {
			t.Errorf("%s sees a stream come from %q, %v", c.address, from, err)
		}
		for port, want := range map[int]error{9100: nil, 9229: syscall.ECONNREFUSED, 53: syscall.ECONNREFUSED} {
			other, _ := ep.WithPort(port)
			if _, err := dial(other); !errors.Is(err, want) {
				t.Errorf("port %d: %v, want %v", port, err, want)
			}
		}
		command, err := m.Join(n.Ref)
		must(t, err)
		m.End(n)
		if _, err := dial(ep); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("the endpoint of an ended program: %v", err)
		}
		reaches(t, command, "127.0.0.1:9229", "127.0.0.1")
		m.Leave(command)
		<-n.Done()
	}
}

func awaited(n *Network) health.Private {
	return health.Private{ID: n.ID, Address: n.Address, Ten: Resolver, Do: n.Do, Ports: health.Ports{Wanted: []int{8080}, Patience: patience}}
}

func TestHandOver(t *testing.T) {
	if !isolated(t) {
		return
	}
	outside(t)
	cfg := Config{File: t.TempDir() + "/network", Serve: func(n *Network) {
		go answer(n.Calls, func(c net.Conn) string { return n.Ref.ID + " calls " + c.LocalAddr().String() })
	}}
	first := newManager(t, cfg)
	n := open(t, first, "a")
	serve(t, n, "tcp", ":5432")
	reaches(t, n, "198.19.3.4:5432", "a calls 198.19.3.4:5432")
	program := exec.Command("sleep", "600")
	must(t, n.Do(program.Start))
	defer func() { _ = program.Process.Kill() }()
	ep := api.PrivateEndpoint(n.ID, ":5432")

	must(t, first.Release(true))
	closed(t, n, "198.19.3.4:5432") // and not the program's own listener
	_, err := dial(ep)
	must(t, err)
	second := newManager(t, cfg)
	if _, err := find(n.ID, os.Getpid()); err == nil {
		t.Error("the node's own network is adopted")
	}
	n, err = second.Adopt(n.Ref, n.ID, program.Process.Pid)
	must(t, err)
	first.Close()
	_, err = dial(ep)
	must(t, err)
	reaches(t, n, "198.19.255.1:1", "a calls 198.19.255.1:1")

	second.End(n)
	must(t, second.Release(true))
	nft, err := nftables.New()
	must(t, err)
	if tables, err := nft.ListTables(); len(tables) > 0 || err != nil || forwarding("lan") != "0" {
		t.Errorf("left on the node: tables %v, %v; forwarding %s", tables, err, forwarding("lan"))
	}
}

func TestExamine(t *testing.T) {
	if !isolated(t) {
		return
	}
	want := func(texts ...string) {
		t.Helper()
		got := Examine(t.Context(), netip.Prefix{})
		if !got[0].OK || !slices.EqualFunc(got[1:], texts, func(c api.Capability, text string) bool { return !c.OK && strings.Contains(c.Detail, text) }) {
			t.Errorf("got %+v, want obstacles %q", got, texts)
		}
	}
	world := outside(t)
	want()
	if veths() > 0 || forwarding("lan") != "0" {
		t.Error("examining has changed the node")
	}
	open(t, newManager(t, Config{}), "a")
	want()
	docker := filter("FORWARD", nftables.ChainHookForward)
	docker.Policy = new(nftables.ChainPolicyDrop)
	must(t, writeTable("filter", false, []chain{docker}))
	must(t, netlink.RouteAdd(&netlink.Route{Dst: ipNet(netip.MustParsePrefix("198.18.0.0/15")), Gw: net.ParseIP(world.Address)}))
	want("198.18.0.0/15 on lan", "FORWARD of the table filter")
	docker.rules = []terms{rule(compare(expr.CmpOpEq, meta(expr.MetaKeyIIFNAME), []byte("ten-")), verdict(expr.VerdictAccept))}
	must(t, writeTable("filter", true, []chain{docker}))
	want("198.18.0.0/15 on lan")
}

func TestMTU(t *testing.T) {
	if !isolated(t) {
		return
	}
	outside(t)
	lan, err := netlink.LinkByName("lan")
	must(t, err)
	must(t, netlink.LinkSetMTU(lan, 1400))
	var link *net.Interface
	must(t, open(t, newManager(t, Config{}), "a").Do(func() (err error) { link, err = net.InterfaceByName(insideLink); return err }))
	if link.MTU != 1400 {
		t.Errorf("MTU %d, want the node's 1400", link.MTU)
	}
}

// TestMany also prints what a network costs.
func TestMany(t *testing.T) {
	if !isolated(t) {
		return
	}
	count := 20
	if os.Getenv("TEN_E2E_LONG") != "" {
		count = 1100 // more than the kernel keeps learned neighbours
	}
	serve(t, outside(t, "203.0.113.1"), "tcp", ":80")
	m, ready := newManager(t, Config{Serve: func(*Network) {}}), health.NewReadiness(health.Config{})
	defer ready.Close()
	all, began := make([]*Network, count), time.Now()
	var wg sync.WaitGroup
	for worker := range 4 {
		wg.Go(func() {
			for i := worker; i < count; i += 4 {
				var err error
				if all[i], err = m.Open(api.Ref{Service: "web", ID: fmt.Sprint(i)}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	if wg.Wait(); t.Failed() {
		return
	}
	t.Logf("%d networks in %v", count, time.Since(began))
	var noticed []time.Duration
	for _, n := range all {
		reaches(t, n, "203.0.113.1:80", nettest.Router)
		listens := make(chan time.Time, 1)
		time.AfterFunc(2*time.Millisecond, func() {
			var ln net.Listener
			err := n.Do(func() (err error) { ln, err = net.Listen("tcp", ":8080"); return err })
			if listens <- time.Now(); err == nil {
				<-n.Done()
				ln.Close()
			}
		})
		_, err := ready.WaitPrivate(t.Context(), awaited(n), "")
		must(t, err)
		noticed = append(noticed, time.Since(<-listens))
	}
	slices.Sort(noticed)
	eventually(t, "there are spares", func() bool { return len(m.spares) == spares })
	began = time.Now()
	all = append(all, open(t, m, "spare"))
	t.Logf("a spare is taken in %v; a listen is noticed after %v (median)", time.Since(began), noticed[count/2])
	for _, n := range all {
		m.End(n)
	}
	must(t, m.Release(true))
	eventually(t, "no veth is left", func() bool { return veths() == 0 })
}
