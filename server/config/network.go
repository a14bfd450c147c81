package config

import "net/netip"

const wantPrivateAddresses = `an IPv4 network from /8 to /24 that nothing else uses, such as "10.213.0.0/16", outside of 198.19.0.0/16`

// PrivateRange returns PrivateAddresses, which Load has checked; the zero value if they are not set.
func (c *Config) PrivateRange() netip.Prefix {
	p, _ := netip.ParsePrefix(c.PrivateAddresses)
	return p
}

func (l *loader) checkPrivateAddresses() {
	if l.cfg.PrivateAddresses == "" {
		return
	}
	p := l.cfg.PrivateRange()
	fine := p.Addr().Is4() && p.Bits() >= 8 && p.Bits() <= 24
	for _, kept := range []string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "198.19.0.0/16", "224.0.0.0/3"} {
		fine = fine && !p.Overlaps(netip.MustParsePrefix(kept))
	}
	if !fine {
		l.addSetting("private_addresses", quoted(l.cfg.PrivateAddresses), wantPrivateAddresses, "")
	}
}
