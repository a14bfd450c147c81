package health

import "github.com/tenement-fleet/tenement/internal/listeners"

// readProcNet calls hit for every TCP listener that /proc shows. It reads through every
// connection of the machine, so it is only for where sock_diag does not work.
func readProcNet(hit func(int, listener)) error {
	return listeners.Each("/proc/net", func(l listeners.Listener) {
		// It does not tell whether a [::] listener is IPv6 only: [::1] reaches both kinds.
		hit(int(l.Addr.Port()), listener{addr: dialable(l.Addr.Addr(), true), inode: l.Inode})
	})
}
