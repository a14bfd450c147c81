package alerts

import (
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// An alert begins at the first share and ends below the second, so a figure near one does not flap.
const (
	fullFrom, fullUntil     = 0.90, 0.85
	errorsFrom, errorsUntil = 0.05, 0.025
)

const (
	// An error rate needs that many requests and errors within api.RecentFor.
	leastRequests, leastErrors = 20, 5

	endingWithin = 14 * 24 * time.Hour // of a certificate
	renewalTime  = 24 * time.Hour      // that the leader may take for a certificate that is due
)

func (j *judge) over(a api.Alert, share, from, until float64) bool {
	return share >= from || share >= until && j.held(a)
}

func (j *judge) space() {
	check := func(a api.Alert, what string, used, total api.Size) {
		if share := float64(used) / float64(total); j.over(a, share, fullFrom, fullUntil) {
			j.add(a, "%s is %d %% full: %d of %d MiB", what, int(100*share), used/api.MiB, total/api.MiB)
		}
	}
	for _, n := range j.Usage.Nodes {
		if n.DiskTotal > 0 {
			check(api.Alert{Kind: api.AlertDiskFull, Node: n.Name}, "the disk of "+n.Name, n.Disk, n.DiskTotal)
		}
	}
	for i := range j.Usage.Instances {
		u := &j.Usage.Instances[i]
		if u.Quota <= 0 || float64(u.Disk) < fullUntil*float64(u.Quota) {
			continue
		}
		if in, ok := j.View.Instance(api.Ref{Service: u.Service, ID: u.ID}); ok { // the figures are older than the view
			check(api.Alert{Kind: api.AlertQuotaFull, Service: u.Service, ID: u.ID, Node: j.names[u.Node]}, "the quota of "+in.Ref().String(), u.Disk, u.Quota)
		}
	}
}

// errorRates judges each service as a whole, and names its instance with the most errors.
func (j *judge) errorRates() {
	type tally struct {
		api.Traffic
		worst *api.InstanceUsage
	}
	all := map[string]tally{}
	for i := range j.Usage.Instances {
		u := &j.Usage.Instances[i]
		if u.Requests == 0 {
			continue
		}
		t := all[u.Service]
		t.Requests, t.Errors = t.Requests+u.Requests, t.Errors+u.Errors
		if t.worst == nil || u.Errors > t.worst.Errors {
			t.worst = u
		}
		all[u.Service] = t
	}
	for _, r := range j.Usage.Revisions {
		if t := all[r.Service]; t.Errors > 0 && j.replaced(r) {
			t.Requests, t.Errors = t.Requests-min(t.Requests, r.Requests), t.Errors-min(t.Errors, r.Errors)
			all[r.Service] = t
		}
	}
	for service, t := range all {
		a, share := api.Alert{Kind: api.AlertErrorRate, Service: service}, float64(t.Errors)/float64(max(1, t.Requests))
		if (j.held(a) || t.Requests >= leastRequests && t.Errors >= leastErrors) && j.over(a, share, errorsFrom, errorsUntil) {
			j.add(a, "%s has answered %d of %d requests with a 5xx in %s, most of them at %[1]s:%[5]s",
				service, t.Errors, t.Requests, api.Duration(api.RecentFor), t.worst.ID)
		}
	}
}

// replaced reports whether no instance runs a revision any more. Its errors must not outlast a rollback,
// and its good answers must not hide the errors of its successor.
func (j *judge) replaced(u api.RevisionUsage) bool {
	h, ok := j.View.History(u.Service)
	return ok && slices.ContainsFunc(h.Revisions, func(r api.Revision) bool { return r.Revision == u.Revision && r.Instances == 0 })
}

// certificates judges an ordered certificate by its host, and those in files by their server.
func (j *judge) certificates() {
	near := func(end time.Time) bool { return !end.IsZero() && end.Sub(j.Now) <= endingWithin }
	date := func(end time.Time) string { return end.UTC().Format(timeLayout) }
	ordered := map[int64]bool{}
	for _, c := range j.Certificates.Certificates {
		switch {
		case !near(c.NotAfter) || len(c.Names) == 0:
		case c.Source == api.CertificateFile:
			self := j.names[j.Cluster.Node]
			j.ending[c.Names[0]] = true
			j.add(api.Alert{Kind: api.AlertCertificateEnding, Node: self}, "the certificate for %s on %s is valid until %s: replace its file", c.Names[0], self, date(c.NotAfter))
		case c.Source == api.CertificateACME:
			ordered[c.NotAfter.Unix()] = true
			if c.Problem != "" || j.Now.Sub(c.RenewAt) > renewalTime { // a short-lived one that is renewed in time is fine
				j.ending[c.Names[0]] = true
				j.add(api.Alert{Kind: api.AlertCertificateEnding, Host: c.Names[0]},
					"the certificate for %s is valid until %s and was not renewed%s", c.Names[0], date(c.NotAfter), because(c.Problem))
			}
		}
	}
	for _, o := range j.Certificates.Queue {
		if !o.EndedAt.IsZero() && len(o.Names) > 0 {
			ordered[o.EndedAt.Unix()], j.ending[o.Names[0]] = true, true
			j.add(api.Alert{Kind: api.AlertCertificateEnding, Host: o.Names[0]}, "the certificate for %s ended at %s%s", o.Names[0], date(o.EndedAt), because(o.Problem))
		}
	}
	for _, n := range j.Usage.Nodes {
		if near(n.CertificateEnds) && !ordered[n.CertificateEnds.Unix()] {
			j.add(api.Alert{Kind: api.AlertCertificateEnding, Node: n.Name}, "a certificate on %s is valid until %s: 'ten certs' there names it", n.Name, date(n.CertificateEnds))
		}
	}
}
