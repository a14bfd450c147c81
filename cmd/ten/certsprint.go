package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// How much `ten certs` shows without --all.
const (
	mostCertificates = 20
	mostProblems     = 10
	mostNames        = 3 // in one line
)

func (a *app) showCertificates(ctx context.Context, all bool) error {
	var s *api.TLSStatus
	var settings *api.ACME
	err := a.call(ctx, "listing certificates", answerTime, func(ctx context.Context, c *client.Client) (err error) {
		if s, err = c.TLSStatus(ctx); err == nil && s.Authority != "" && !a.json {
			settings, _ = c.ACME(ctx) // the status says enough without them
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case a.json:
		return a.printJSON(s)
	case s.Authority == "" && len(s.Certificates)+len(s.Warnings) == 0:
		a.note("this server has no HTTPS: start it with 'ten serve --tls --domain DOMAIN --email ADDRESS'")
		return nil
	}
	if err := a.printf("%s", a.certificateProblems(s, all)); err != nil {
		return err
	}
	t, more := a.certificateTable(s), ""
	if len(t.rows) > mostCertificates && !all {
		more = "'ten certs --all' lists them, 'ten certs HOST' shows one"
	} else if len(t.rows) > 0 {
		if err := cmp.Or(a.printTable(t), a.printf("\n")); err != nil {
			return err
		}
	}
	return a.printWrapped(append(describeACME(s.Authority, settings), [][2]string{
		{"valid", a.sumOfCertificates(s)}, {"queue", a.sumOfQueue(s)}, {"more", more},
	}...))
}

// printWrapped is printPairs for values that may be longer than a line.
func (a *app) printWrapped(pairs [][2]string) error {
	var b strings.Builder
	for _, p := range pairs {
		if begin := fmt.Sprintf("%-11s", p[0]); p[1] != "" {
			b.WriteString(wrap(cleanText(p[1]), a.tableWidth(), begin, strings.Repeat(" ", len(begin))) + "\n")
		}
	}
	return a.printf("%s", b.String())
}

// certificateProblems returns the warnings, and each reason once with the hosts that it concerns.
func (a *app) certificateProblems(s *api.TLSStatus, all bool) string {
	var b strings.Builder
	for _, w := range s.Warnings {
		b.WriteString(wrap(cleanText(w), a.tableWidth(), "warning: ", "  ") + "\n")
	}
	type problem struct{ state, reason string }
	var problems []problem
	hosts := map[problem][]string{}
	add := func(names []string, p problem) {
		if hosts[p] == nil {
			problems = append(problems, p)
		}
		hosts[p] = append(hosts[p], firstName(names))
	}
	for _, c := range byEnd(s.Certificates) {
		if why := a.troubleOf(&c); why != "" {
			add(c.Names, problem{a.endOf(&c), why})
		}
	}
	for _, o := range s.Queue {
		if o.Problem != "" {
			add(o.Names, problem{"no certificate", o.Problem})
		}
	}
	for i, p := range problems {
		if i == mostProblems && !all {
			b.WriteString("… and " + counted(len(problems)-i, "more problem") + "\n")
			break
		}
		who := firstOf(hosts[p], len(hosts[p]))
		if all {
			who = strings.Join(hosts[p], ", ")
		}
		b.WriteString(paint(wrap(cleanText(who+": "+p.state), a.tableWidth(), "", ""), styleRed, a.colors()) + "\n")
		b.WriteString(wrap(cleanText(p.reason), a.tableWidth(), "  ", "  ") + "\n")
	}
	if b.Len() > 0 {
		b.WriteByte('\n')
	}
	return b.String()
}

// troubleOf returns why a certificate needs attention, or "".
func (a *app) troubleOf(c *api.TLSCertificate) string {
	if c.Problem == "" && !ofCluster(*c) && c.RenewAt.IsZero() && c.NotAfter.Sub(a.now()) <= 30*24*time.Hour {
		return cureOfEnding(c)
	}
	return c.Problem
}

func cureOfEnding(c *api.TLSCertificate) string {
	if c.Source == api.CertificateFile {
		return "replace its file on every server"
	}
	return "nothing renews it: check the authority with 'ten certs' and 'ten certs set'"
}

func (a *app) endOf(c *api.TLSCertificate) string {
	if !a.valid(c) {
		return "ended " + ago(a.now().Sub(c.NotAfter)) + " ago"
	}
	return "ends " + a.within(c.NotAfter)
}

// within says how long it is until a time. A status gives a due order the time of the answer.
func (a *app) within(t time.Time) string {
	if left := t.Sub(a.now()); left >= time.Second {
		return "in " + ago(left)
	}
	return "now"
}

func (a *app) minute(t time.Time) string { return t.In(a.zone).Format("2006-01-02 15:04") }

func firstName(names []string) string { return strings.Join(names[:min(len(names), 1)], "") }

// firstOf names the first few of a list that has total entries.
func firstOf(names []string, total int) string {
	names = names[:min(len(names), mostNames)]
	if total > len(names) {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), total-len(names))
	}
	return strings.Join(names, ", ")
}

func byEnd(list []api.TLSCertificate) []api.TLSCertificate {
	return slices.SortedStableFunc(slices.Values(list), func(x, y api.TLSCertificate) int { return x.NotAfter.Compare(y.NotAfter) })
}

func (a *app) renewalOf(c *api.TLSCertificate) string {
	switch {
	case ofCluster(*c):
		return "by itself"
	case c.Source == api.CertificateFile:
		return "with its file"
	case c.RenewAt.IsZero():
		return "never"
	default:
		return a.within(c.RenewAt)
	}
}

// turnOf says when a missing certificate is ordered.
func (a *app) turnOf(o *api.TLSOrder) string {
	if o.At.IsZero() && o.Problem != "" {
		return "once it is mended"
	}
	return a.within(o.At)
}

// lackOf tells a host that never had a certificate from one whose certificate has ended.
func lackOf(o *api.TLSOrder) string {
	if o.EndedAt.IsZero() {
		return "missing"
	}
	return "ended"
}

// certificateTable lists the queue in its order, then the certificates by their ends.
func (a *app) certificateTable(s *api.TLSStatus) *table {
	color := func(cell string) string { return map[string]string{"missing": styleYellow, "ended": styleRed}[cell] }
	t := &table{columns: []column{{title: "HOSTS", min: 24}, {title: "VALID UNTIL", color: color}, {title: "RENEWS"}, {title: "ISSUER", min: 10, drop: 1}}}
	for i := range s.Queue {
		o := &s.Queue[i]
		t.rows = append(t.rows, []string{firstOf(o.Names, len(o.Names)), lackOf(o), a.turnOf(o), ""})
	}
	for _, c := range byEnd(s.Certificates) {
		if !ofCluster(c) {
			t.rows = append(t.rows, []string{firstOf(c.Names, len(c.Names)), a.minute(c.NotAfter), a.renewalOf(&c), c.Issuer})
		}
	}
	if i := slices.IndexFunc(s.Certificates, ofCluster); i >= 0 {
		c := &s.Certificates[i]
		t.rows = append(t.rows, []string{"(all others)", a.minute(c.NotAfter), a.renewalOf(c), "the cluster's own CA"})
	}
	return t
}

func (a *app) sumOfCertificates(s *api.TLSStatus) string {
	list := slices.DeleteFunc(byEnd(s.Certificates), func(c api.TLSCertificate) bool { return ofCluster(c) || !a.valid(&c) })
	if len(list) == 0 {
		return ""
	}
	text := counted(len(list), "certificate") + "; the first " + a.endOf(&list[0])
	if list = slices.DeleteFunc(list, func(c api.TLSCertificate) bool { return c.RenewAt.IsZero() }); len(list) > 0 {
		next := slices.MinFunc(list, func(x, y api.TLSCertificate) int { return x.RenewAt.Compare(y.RenewAt) })
		text += ", and the next renewal is " + a.within(next.RenewAt)
	}
	return text
}

func (a *app) sumOfQueue(s *api.TLSStatus) string {
	if len(s.Queue) == 0 {
		return ""
	}
	var names []string
	for _, o := range s.Queue {
		names = append(names, firstName(o.Names))
	}
	return strconv.Itoa(s.Missing) + " missing: " + firstOf(names, s.Missing)
}

func authorityName(directory string) string {
	return cmp.Or(map[string]string{
		"": "none; 'ten certs set --email ADDRESS' orders certificates", api.LetsEncrypt: "Let's Encrypt", api.LetsEncryptStaging: "Let's Encrypt's test system",
	}[directory], directory)
}

// describeACME names the authority, and the settings if they are known.
func describeACME(directory string, s *api.ACME) [][2]string {
	if s == nil {
		return [][2]string{{"authority", authorityName(directory)}}
	}
	when := func(is bool, text string) string {
		if !is {
			return ""
		}
		return text
	}
	return [][2]string{
		{"authority", authorityName(directory) + when(s.CA != "", ", with a root of its own")},
		{"account", s.Email + when(s.EABKeyID != "", ", bound to "+s.EABKeyID)},
		{"wildcards", when(s.DNSProvider != "", "by "+s.DNSProvider)},
		{"resolvers", strings.Join(s.Resolvers, ", ")},
		{"check", when(s.SkipCheck, "hosts are ordered without a check of their addresses")},
	}
}

func (a *app) printHost(s *api.TLSStatus, h hostCertificate) error {
	if c := h.Certificate; a.valid(c) || h.Order == nil {
		issuer := c.Issuer
		if ofCluster(*c) {
			issuer = "the cluster's own CA, which browsers do not trust; 'ten cluster ca' prints it"
		}
		return a.printWrapped([][2]string{
			{"names", strings.Join(c.Names, ", ")},
			{"issuer", issuer},
			{"until", a.minute(c.NotAfter) + "; it " + a.endOf(c)},
			{"renews", a.renewalOf(c)},
			{"problem", a.troubleOf(c)},
		})
	}
	place := slices.IndexFunc(s.Queue, func(o api.TLSOrder) bool { return slices.Equal(o.Names, h.Order.Names) }) + 1
	return a.printWrapped([][2]string{
		{"names", strings.Join(h.Order.Names, ", ")},
		{lackOf(h.Order), fmt.Sprintf("number %d of %d in the queue", place, s.Missing)},
		{"order", a.turnOf(h.Order)},
		{"problem", cmp.Or(h.Order.Problem, s.AuthorityProblem)},
	})
}
