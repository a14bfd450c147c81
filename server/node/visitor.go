package node

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/runtime/agent/users"
)

// fromPerson reports whether the client of a request over loopback is known to be none of the instances'
// users. Instances share the node's network, and must not learn their neighbours' names.
func fromPerson(r *http.Request) bool {
	client, err := netip.ParseAddrPort(r.RemoteAddr)
	server, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if err != nil || !ok {
		return false
	}
	from, to := fmt.Sprintf(":%04X", client.Port()), fmt.Sprintf(":%04X", server.Port)
	first, last := users.Range()
	found := false
	for _, name := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(name) // a machine may lack IPv6
		for line := range strings.Lines(string(table)) {
			const local, remote, user, inode = 1, 2, 7, 9
			f := strings.Fields(line)
			if len(f) <= inode || f[inode] == "0" || !strings.HasSuffix(f[local], from) || !strings.HasSuffix(f[remote], to) {
				continue
			}
			if uid, err := strconv.ParseUint(f[user], 10, 32); err != nil || uint64(first) <= uid && uid <= uint64(last) {
				return false
			}
			found = true
		}
	}
	return found
}
