package listeners

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// GetPrivilege says how a user gets to listen on a port below 1024.
const GetPrivilege = "serve as root, or by the service of 'sudo ten install', which gives any user CAP_NET_BIND_SERVICE; " +
	"or choose ports from 1024 on with --port and --tls-port"

// Explain says what to do about the usual reasons why a port can't be listened on. The setting
// chooses the port.
func Explain(err error, port int, setting string) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE) && (port == 80 || port == 443):
		return fmt.Errorf("port %d is in use by %s: stop that; if it is to stay, leave out --tls, or choose a port with --%s: %w",
			port, HolderOf(port), strings.ReplaceAll(setting, "_", "-"), err)
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("port %d is in use by %s: stop that, or choose a port with --%s, TENEMENT_%s or settings.%s: %w",
			port, HolderOf(port), strings.ReplaceAll(setting, "_", "-"), strings.ToUpper(setting), setting, err)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("port %d needs a privilege that this user lacks: %s: %w", port, GetPrivilege, err)
	}
	return err
}

// HolderOf names the process that listens on a TCP port of this machine, as far as this user may
// know it.
func HolderOf(port int) string {
	var links []string
	_ = Each("/proc/net", func(l Listener) { // what can't be read names nobody
		if int(l.Addr.Port()) == port {
			links = append(links, l.Link())
		}
	})
	for _, link := range links {
		if name := processWith(link); name != "" {
			return name
		}
	}
	return "another program"
}

// processWith names the process that has a file open, which /proc links so.
func processWith(link string) string {
	open, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is right
	for _, fd := range open {
		if to, err := os.Readlink(fd); err == nil && to == link {
			process := filepath.Dir(filepath.Dir(fd))
			name, _ := os.ReadFile(filepath.Join(process, "comm")) //nolint:gosec // of a process
			return fmt.Sprintf("process %s (%s)", filepath.Base(process), strings.TrimSpace(string(name)))
		}
	}
	return ""
}
