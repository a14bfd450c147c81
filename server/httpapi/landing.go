package httpapi

import (
	_ "embed"
	"fmt"
	"html"
	"net"
	"strings"

	"github.com/tenement-fleet/tenement/internal/localhost"
	"github.com/tenement-fleet/tenement/server/dashboard"
)

//go:embed landing.html
var landing string

// maxListed is how many instances of a service the start page lists.
const maxListed = 50

// serveLanding sends the dashboard with the start page in it. That lists the programs only for a person at
// this machine, and only while the domain is localhost: a public server may stand behind a proxy that
// leaves no trace.
func (s *Server) serveLanding(c *call) error {
	programs := ""
	if localhost.Name(s.cfg.Domain) && localhost.Request(c.r) && s.cfg.FromPerson != nil && s.cfg.FromPerson(c.r) {
		programs = s.listPrograms(c)
	}
	dashboard.ServePage(c.w, strings.Replace(landing, "<!-- programs -->\n", programs, 1))
	return nil
}

// listPrograms returns the services and their instances as HTML. Their names need no escaping.
func (s *Server) listPrograms(c *call) string {
	domain := s.cfg.Domain
	if _, port, err := net.SplitHostPort(c.r.Host); err == nil {
		domain += ":" + html.EscapeString(port)
	}
	var b strings.Builder
	for svc := range c.view.Services() {
		link := func(host, text string) string {
			if svc.Internal {
				return text
			}
			return fmt.Sprintf("<a href=\"//%s.%s/\">%s</a>", host, domain, text)
		}
		fmt.Fprintf(&b, "<h2>%s</h2>\n<ul>\n", link(svc.Name, svc.Name))
		n := 0
		for i := range c.view.Instances(svc.Name) {
			if n++; n > maxListed {
				b.WriteString("<li><code>ten ps --all</code> lists the rest.\n")
				break
			}
			i = s.current(i)
			fmt.Fprintf(&b, "<li>%s %s\n", link(i.ID+"."+i.Service, i.Ref().String()), html.EscapeString(i.Standing()))
			if i.Health().Unwell() {
				fmt.Fprintf(&b, "(<code>ten health %s</code> says why)\n", i.Ref())
			}
		}
		if n == 0 {
			fmt.Fprintf(&b, "<li>No instance yet: <code>ten spawn %s:main</code> starts one.\n", svc.Name)
		}
		b.WriteString("</ul>\n")
	}
	if b.Len() == 0 {
		return "<p>There is no service yet. Run <code>ten init</code> in your app's directory, and start <code>ten serve</code> there.</p>\n"
	}
	return b.String()
}
