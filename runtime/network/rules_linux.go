package network

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// tablePrefix begins the name of each ten's table of nftables.
const tablePrefix = "tenement-"

// publicPorts are the node's only ports that programs reach: an app calls its own public URL.
var publicPorts = []uint16{80, 443}

// terms is a rule of nftables, or a part of one.
type terms = []expr.Any

func rule(parts ...terms) terms { return slices.Concat(parts...) }

func compare(op expr.CmpOp, load expr.Any, value []byte) terms {
	return terms{load, &expr.Cmp{Op: op, Register: 1, Data: value}}
}

func masked(op expr.CmpOp, load expr.Any, mask, value []byte) terms {
	and := &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(mask)), Mask: mask, Xor: make([]byte, len(mask))}
	return append(terms{load}, compare(op, and, value)...)
}

func meta(key expr.MetaKey) expr.Any { return &expr.Meta{Key: key, Register: 1} }

func payload(base expr.PayloadBase, offset, length uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: base, Offset: offset, Len: length}
}

func native(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

func protocol(p byte) terms { return compare(expr.CmpOpEq, meta(expr.MetaKeyL4PROTO), []byte{p}) }

func toRange(p netip.Prefix) terms {
	return masked(expr.CmpOpEq, payload(expr.PayloadBaseNetworkHeader, 16, 4), ipNet(p).Mask, p.Addr().AsSlice())
}

func toPort(port uint16) terms {
	return compare(expr.CmpOpEq, payload(expr.PayloadBaseTransportHeader, 2, 2), binary.BigEndian.AppendUint16(nil, port))
}

// toKind compares what the destination is to the node, such as RTN_LOCAL.
func toKind(op expr.CmpOp, kind uint32) terms {
	return compare(op, &expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true}, native(kind))
}

// tcpFlags matches TCP segments that have, of the flags in mask, those in set.
func tcpFlags(mask, set byte) terms {
	return rule(protocol(unix.IPPROTO_TCP), masked(expr.CmpOpEq, payload(expr.PayloadBaseTransportHeader, 13, 1), []byte{mask}, []byte{set}))
}

// known matches the packets that belong to a tracked connection, or the others.
func known(yes bool) terms {
	op := expr.CmpOpEq
	if yes {
		op = expr.CmpOpNeq
	}
	return masked(op, &expr.Ct{Register: 1, Key: expr.CtKeySTATE}, native(expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), native(0))
}

const flagSYN, flagACK = 0x02, 0x10

func verdict(kind expr.VerdictKind) terms { return terms{&expr.Verdict{Kind: kind}} }

// chain is a chain of nftables. One without a hook is reached by a jump.
type chain struct {
	nftables.Chain
	rules []terms
}

func filter(name string, hook *nftables.ChainHook, rules ...terms) chain {
	// Mangle comes after connection tracking, and before another table's DNAT can change a destination.
	return chain{nftables.Chain{Name: name, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityMangle}, rules}
}

func tableOf(name string) *nftables.Table {
	return &nftables.Table{Name: name, Family: nftables.TableFamilyIPv4}
}

// writeTable replaces a table in one transaction, in the thread's network namespace.
func writeTable(name string, replace bool, chains []chain) error {
	c, err := nftables.New(nftables.WithSockOptions(roomy))
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	table := c.AddTable(tableOf(name))
	if replace { // it makes the transaction wait for the kernel's readers, for some milliseconds
		c.DelTable(table)
		c.AddTable(table)
	}
	for _, ch := range chains {
		ch.Table = table
		c.AddChain(&ch.Chain)
		for _, r := range ch.rules {
			c.AddRule(&nftables.Rule{Table: table, Chain: &ch.Chain, Exprs: r})
		}
	}
	if err := c.Flush(); err != nil {
		return fmt.Errorf("write nftables table %s: %w", name, err)
	}
	return nil
}

// writeInsideRules writes the rules of a private network. Nothing on the node flushes them.
func writeInsideRules() error {
	toCalls := terms{
		&expr.Immediate{Register: 1, Data: Resolver.AsSlice()},
		&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, callsPort)},
		&expr.TProxy{Family: unix.NFPROTO_IPV4, TableFamily: unix.NFPROTO_IPV4, RegAddr: 1, RegPort: 2},
	}
	return writeTable("tenement", false, []chain{filter("arrive", nftables.ChainHookPrerouting,
		rule(compare(expr.CmpOpNeq, meta(expr.MetaKeyIIF), native(loopback)), tcpFlags(flagSYN|flagACK, flagSYN), verdict(expr.VerdictDrop)),
		rule(toRange(Names), protocol(unix.IPPROTO_TCP), toCalls, verdict(expr.VerdictAccept)),
		// No ten listens. The program tries again by itself, and must not reach its own listener on that port.
		rule(toRange(Names), verdict(expr.VerdictDrop)),
	)})
}

// policy is what a ten's table on the node is made from.
type policy struct {
	group      uint32 // of its veths
	neighbours netip.Prefix
	servers    []netip.AddrPort
	guarded    []string // interfaces that forward only because of ten
}

func (p policy) chains() []chain {
	const adminProhibited = 13 // a code of ICMP
	var (
		from    = compare(expr.CmpOpEq, meta(expr.MetaKeyIIFGROUP), native(p.group))
		to      = compare(expr.CmpOpEq, meta(expr.MetaKeyOIFGROUP), native(p.group))
		unasked = known(false)
		refuse  = terms{&expr.Verdict{Kind: expr.VerdictGoto, Chain: "refuse"}}
		clamp   = terms{
			&expr.Rt{Register: 1, Key: expr.RtTCPMSS},
			&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 2, Size: 2},
			&expr.Exthdr{SourceRegister: 1, Type: 2, Offset: 2, Len: 2, Op: expr.ExthdrOpTcpopt},
		}
	)
	var leave []terms
	for _, closed := range closedRanges(p.neighbours) {
		leave = append(leave, rule(toRange(closed), refuse))
	}
	for _, port := range publicPorts {
		leave = append(leave, rule(protocol(unix.IPPROTO_TCP), toPort(port), toKind(expr.CmpOpEq, unix.RTN_LOCAL), verdict(expr.VerdictAccept)))
	}
	leave = append(leave, rule(toKind(expr.CmpOpNeq, unix.RTN_UNICAST), refuse), rule(known(true), verdict(expr.VerdictAccept)))
	for _, s := range p.servers { // only a connection's first packet comes this far
		leave = append(leave, rule(toRange(single(s.Addr())), toPort(s.Port()), refuse))
	}
	forward := []terms{rule(to, unasked, verdict(expr.VerdictDrop)), rule(from, tcpFlags(flagSYN, flagSYN), clamp)}
	for _, name := range p.guarded {
		forward = append(forward, rule(
			compare(expr.CmpOpEq, meta(expr.MetaKeyIIFNAME), append([]byte(name), 0)),
			compare(expr.CmpOpNeq, meta(expr.MetaKeyOIFNAME), []byte(linkPrefix)), verdict(expr.VerdictDrop)))
	}
	return []chain{
		{nftables.Chain{Name: "refuse"}, []terms{ // the kernel limits the rate of ICMP, and not that of resets
			rule(protocol(unix.IPPROTO_TCP), terms{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}),
			{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: adminProhibited}},
		}},
		{nftables.Chain{Name: "leave"}, leave},
		filter("prerouting", nftables.ChainHookPrerouting, rule(from, terms{&expr.Verdict{Kind: expr.VerdictJump, Chain: "leave"}})),
		filter("forward", nftables.ChainHookForward, forward...),
		filter("output", nftables.ChainHookOutput, rule(to, tcpFlags(flagACK, flagACK), verdict(expr.VerdictAccept)), rule(to, unasked, refuse)),
		{
			nftables.Chain{Name: "nat", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource},
			[]terms{rule(from, terms{&expr.Masq{}})},
		},
	}
}
