package route

// Shares reports whether programs answer some paths of one of the node's own hosts.
func (r *Router) Shares(host string) bool {
	h, err := ParseHost(host)
	own := h.Name == r.domain
	if err != nil || !own && (h.IP || h.Name == "localhost") {
		return false
	}
	routed := func(name string) bool {
		_, ok := r.hosts.Load().get(r.hasher(name), name)
		return ok
	}
	return routed(h.Name) || own && (routed("") || r.pathDepth > 0 || r.fallback != "")
}
