package typed

import "strings"

// Variable returns the value of one of ten's environment variables, and the name under which it is
// set. TENEMENT_X and TEN_X are the same variable, and so are _SERVER and _ENDPOINTS. The name that
// the caller asks for wins over the others.
func Variable(getenv func(string) string, name string) (value, from string) {
	names := []string{name}
	if prefix, rest, _ := strings.Cut(name, "_"); prefix == "TENEMENT" || prefix == "TEN" {
		names = append(names, "TENEMENT_"+rest, "TEN_"+rest)
		if rest == "SERVER" || rest == "ENDPOINTS" {
			names = append(names, "TENEMENT_SERVER", "TEN_SERVER", "TENEMENT_ENDPOINTS", "TEN_ENDPOINTS")
		}
	}
	for _, n := range names {
		if v := getenv(n); v != "" {
			return v, n
		}
	}
	return "", name
}

// ServerURL completes a server's address: a path names a unix socket, and host:port means HTTP.
func ServerURL(address string) string {
	switch {
	case strings.HasPrefix(address, "/"):
		return "unix://" + address
	case !strings.Contains(address, "://"):
		return "http://" + address
	default:
		return address
	}
}
