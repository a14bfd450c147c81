package api

import (
	"fmt"
	"strings"
)

// InternalDomain ends the names by which instances call each other.
const InternalDomain = "internal"

// Callers is an entry of Service.Allow: "SERVICE:ID". Either part may be "*", and the id may be
// "{id}", which is that of the called instance. "SERVICE" means "SERVICE:*".
type Callers string

// CallersNone as the only entry of Service.Allow lets no instance call.
const CallersNone Callers = "none"

// maxAllow bounds Service.Allow: every call goes through it.
const maxAllow = 256

func (c Callers) parts() (service, id string) {
	service, id, both := strings.Cut(string(c), ":")
	if !both {
		id = "*"
	}
	return service, id
}

// Match reports whether the entry lets one instance call another.
func (c Callers) Match(caller, called Ref) bool {
	service, id := c.parts()
	if id == "{id}" {
		id = called.ID
	}
	return c != CallersNone && (service == "*" || strings.EqualFold(service, caller.Service)) && (id == "*" || strings.EqualFold(id, caller.ID))
}

func (s *Service) validateCalls(c *fieldChecks) {
	check(c, s.Listen >= 0 && s.Listen <= 65535, "listen", s.Listen, "1 to 65535, or 0 for none")
	s.DeclaredWith.validate(c)
	if len(s.Allow) > maxAllow {
		check(c, false, "allow", len(s.Allow), fmt.Sprintf("at most %d entries", maxAllow))
		return
	}
	for _, entry := range s.Allow {
		service, id := entry.parts()
		var names fieldChecks
		if service != "*" {
			names.name("allow", service)
		}
		if id != "*" && id != "{id}" {
			names.name("allow", id)
		}
		fine := names.err() == nil && (entry != CallersNone || len(s.Allow) == 1)
		check(c, fine, "allow", entry, `callers such as "shop:*", "shop:alice" or "*:{id}", or "none" alone`)
	}
}
