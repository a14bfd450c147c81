package network

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/tenement-fleet/tenement/api"
)

// Examine tells whether private networks work on this machine, and what stands in their way. It changes
// nothing in the machine's network. The zero addresses mean [DefaultAddresses].
func Examine(ctx context.Context, addresses netip.Prefix) []api.Capability {
	addresses = cmp.Or(addresses, DefaultAddresses).Masked()
	c := api.Capability{Name: "private networks", OK: true, Detail: "work"}
	if err := Permitted(); err != nil {
		c.OK, c.Detail, c.Fix = false, err.Error(), `serve as root, or give services network = "host"`
	} else if err := try(addresses); err != nil {
		c.OK, c.Detail = false, err.Error()
		c.Fix = `the kernel needs the modules veth, nf_tables, nft_ct, nft_masq, nft_fib_ipv4, nft_reject_ipv4 and nft_tproxy; or give services network = "host"`
	}
	if !c.OK {
		return []api.Capability{c}
	}
	return append([]api.Capability{c}, obstacles(ctx, addresses)...)
}

// try makes a network on a node that is itself a new namespace.
func try(addresses netip.Prefix) error {
	node, err := newNamespace()
	if err != nil {
		return err
	}
	defer node.Close() //nolint:errcheck // only a name
	inside, err := newNamespace()
	if err != nil {
		return err
	}
	defer inside.Close() //nolint:errcheck // only a name
	address := addresses.Addr().Next()
	if err := within(node, func() error {
		return errors.Join(writeTable(tablePrefix+"try", false, policy{group: 1, neighbours: addresses}.chains()), connect(inside, address, 1))
	}); err != nil {
		return err
	}
	return within(inside, func() error { return furnish(address, addresses) })
}

// obstacles returns what others have set up on the machine that keeps programs from the outside.
func obstacles(ctx context.Context, addresses netip.Prefix) (all []api.Capability) {
	if route := collision(addresses); route != "" {
		all = append(all, api.Capability{
			Name: "addresses of private networks", Detail: route + ", which instances with a private network can't reach",
			Fix: "set private_addresses below [settings] to a range that nothing uses; " + Names.String() + " can't be changed",
		})
	}
	if who := cmp.Or(dropsForwarded(), legacyDropsForwarded(ctx)); who != "" {
		all = append(all, api.Capability{
			Name: "way out of private networks", Detail: who + " drops forwarded packets, so instances with a private network reach no other machine",
			Fix: "let the interfaces ten-* pass: 'iptables -I FORWARD -i ten-+ -j ACCEPT' and the same with -o (Docker: DOCKER-USER for FORWARD), " +
				"'ufw route allow in on ten-+', or 'firewall-cmd --permanent --zone=trusted --add-interface=ten-+'",
		})
	}
	return all
}

// collision describes a route of the machine that leads into ten's ranges; "" for none.
func collision(addresses netip.Prefix) string {
	routes, _ := netlink.RouteList(nil, netlink.FAMILY_V4) // a list that was cut short still tells
	for _, r := range routes {
		to, err := netip.ParsePrefix(r.Dst.String())
		if err != nil || to.Bits() < 8 || !to.Overlaps(addresses) && !to.Overlaps(Names) { // shorter ones are a VPN's default routes
			continue
		}
		if link, err := netlink.LinkByIndex(r.LinkIndex); err == nil && !strings.HasPrefix(link.Attrs().Name, linkPrefix) {
			return fmt.Sprintf("the machine has a route to %s on %s", to, link.Attrs().Name)
		}
	}
	return ""
}

// dropsForwarded names a table of nftables that drops forwarded packets and has no rule for ten's
// interfaces; "" for none. iptables writes such tables too.
func dropsForwarded() string {
	c, err := nftables.New()
	if err != nil {
		return ""
	}
	chains, _ := c.ListChains() // what can't be listed can't be named
	for _, ch := range chains {
		t := ch.Table
		forwards := ch.Hooknum != nil && *ch.Hooknum == *nftables.ChainHookForward && (t.Family == nftables.TableFamilyIPv4 || t.Family == nftables.TableFamilyINet)
		drops := ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop || t.Name == "firewalld" // which rejects by its last rule
		if forwards && drops && !slices.ContainsFunc(chains, func(other *nftables.Chain) bool { return *other.Table == *t && namesLinks(c, other) }) {
			return fmt.Sprintf("the chain %s of the table %s", ch.Name, t.Name)
		}
	}
	return ""
}

// namesLinks reports whether a chain has a rule for ten's interfaces.
func namesLinks(c *nftables.Conn, ch *nftables.Chain) bool {
	rules, _ := c.GetRules(ch.Table, ch) // a chain that can't be read has none
	return slices.ContainsFunc(rules, func(r *nftables.Rule) bool {
		return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
			c, ok := e.(*expr.Cmp)
			return ok && string(c.Data) == linkPrefix
		})
	})
}

// legacyDropsForwarded is dropsForwarded for the older iptables.
func legacyDropsForwarded(ctx context.Context) string {
	if tables, _ := os.ReadFile("/proc/net/ip_tables_names"); !bytes.Contains(tables, []byte("filter")) { // asking would make the table
		return ""
	}
	rules, _ := exec.CommandContext(ctx, "iptables-legacy", "-w", "1", "-S").Output() // without the program nobody can tell
	if bytes.Contains(rules, []byte("-P FORWARD DROP")) && !bytes.Contains(rules, []byte(linkPrefix+"+")) {
		return "the chain FORWARD of iptables"
	}
	return ""
}
