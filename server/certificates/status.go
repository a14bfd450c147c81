package certificates

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/hostname"
)

const (
	maxQueued   = 1000 // in a status
	maxProblems = 20   // in the cluster's health
	// nearlyWeekly is the number of a week's certificates from which the status warns.
	nearlyWeekly = newPerWeek * 3 / 5
)

// survey is what one server can say of all certificates.
type survey struct {
	status   api.TLSStatus
	problems []api.Health
	ended    []api.TLSCertificate // hosts still need them
}

// surveys keeps the last survey. Anybody may ask for the cluster's health, and a survey goes through all hosts.
type surveys struct {
	mu    sync.Mutex
	last  *survey
	until time.Time
}

func (k *Keeper) recentSurvey() *survey {
	k.surveys.mu.Lock()
	defer k.surveys.mu.Unlock()
	if begin := time.Now(); !begin.Before(k.surveys.until) {
		k.surveys.last = k.survey(k.cfg.State.View())
		k.surveys.until = time.Now().Add(planRest * time.Since(begin))
	}
	return k.surveys.last
}

// Status returns the certificates, the queue and the warnings. The caller adds this server's ports.
func (k *Keeper) Status() api.TLSStatus { return k.survey(k.cfg.State.View()).status }

// Problems returns what somebody should look at. A tenant's domain that never led here is not among it.
func (k *Keeper) Problems() []api.Health { return k.recentSurvey().problems }

func (k *Keeper) survey(v *state.View) *survey {
	s := &survey{}
	settings, err := k.settingsIn(v)
	in := k.queueInput(v, settings)
	s.status.Authority = settings.Directory
	if why := k.undeclared.Load(); why != nil {
		s.alarm("not set", "this server's settings for certificates are not in effect: "+*why)
	} else if err != nil && (api.CodeOf(err) != api.CodeNotFound || k.cfg.Enabled && len(k.cfg.CertFiles) == 0) {
		s.alarm("not set", err.Error())
	}
	due := queue(in)
	if settings.Email != "" {
		k.addAccount(s, v, settings, len(due) > 0)
		k.addAdvice(s, settings)
	} else if k.cfg.Enabled && len(k.cfg.CertFiles) > 0 {
		k.addUncovered(s, v, in.now)
	}
	s.addWeekly(in, due)
	s.addFiles(*k.files.Load(), in.now)
	s.addRecords(in)
	s.addQueue(in, due)
	if more := len(s.problems) - maxProblems; more > 0 {
		s.problems = s.problems[:maxProblems]
		s.addProblem("certificates", api.StateFailed, fmt.Sprintf("%d more have problems: 'ten certs' lists them", more))
	}
	return s
}

func (s *survey) warn(text string) { s.status.Warnings = append(s.status.Warnings, text) }

func (s *survey) addProblem(about string, state api.State, reason string) {
	s.problems = append(s.problems, api.Health{About: about, State: state, Reason: reason})
}

func (s *survey) alarm(state api.State, text string) {
	s.warn(text)
	s.addProblem("certificates", state, text)
}

// addAccount reports what the leader has noted. A failing authority is a problem once an order is due.
func (k *Keeper) addAccount(s *survey, v *state.View, settings api.ACME, due bool) {
	var have account
	if k.cfg.Sealed.Load(v, sealedAccount, &have) != nil || have.Settings != settings.Revision {
		return
	}
	if s.status.AuthorityProblem = have.Problem; have.Problem != "" {
		if s.warn(have.Problem); due {
			s.addProblem("certificates", api.StateFailed, have.Problem)
		}
	}
	if have.Domain != k.cfg.Domain {
		s.alarm("other domain", "the leader orders certificates for "+have.Domain+", and this server's domain is "+k.cfg.Domain+": give all servers the same")
	}
}

// addUncovered is for a server that has only files. A bought wildcard covers no instance's host.
func (k *Keeper) addUncovered(s *survey, v *state.View, now time.Time) {
	if lacking := wanted(v, k.cfg.Domain, k.cfg.Subdomains, api.ACME{}, k.inFile(now)); len(lacking) > 0 {
		s.warn(fmt.Sprintf("no certificate file covers %s (hosts without one: %d): add a file, or order the rest with 'ten certs set --email'", lacking[0].names[0], len(lacking)))
	}
}

func (k *Keeper) addAdvice(s *survey, settings api.ACME) {
	if !k.cfg.Enabled {
		s.warn("this server does not serve the certificates: start it with --tls")
	}
	if why := k.overruled(settings); why != "" {
		s.warn(why)
	}
	if settings.Directory == api.LetsEncryptStaging {
		s.warn("certificates come from Let's Encrypt's test system, which browsers do not trust: turn staging off once they arrive")
	}
	if public(settings.Directory) && hostname.Private(k.cfg.Domain) {
		s.warn("Let's Encrypt certifies no name below " + k.cfg.Domain + ": start the servers with a public --domain")
	}
}

// addWeekly warns of the weekly limit before it is reached.
func (s *survey) addWeekly(in queueInput, due []order) {
	spent := spentIn(in)
	count, waiting := map[string]int{}, map[string]int{}
	for domain, w := range spent.weekly {
		count[domain] = len(w.times)
	}
	for i := range due {
		if o := &due[i]; spent.limited && !o.renewal && o.refusal == "" {
			domain := hostname.Registered(o.names[0])
			if count[domain]++; o.overWeekly {
				waiting[domain]++
			}
		}
	}
	cure := ""
	if in.settings.DNSProvider == "" {
		cure = ": name a DNS provider, and wildcards cover all instances"
	}
	for _, domain := range slices.Sorted(maps.Keys(count)) {
		if waiting[domain] > 0 {
			s.alarm("limited", fmt.Sprintf("%d hosts below %s wait, because Let's Encrypt gives it %d new certificates a week%s", waiting[domain], domain, newPerWeek, cure))
		} else if count[domain] >= nearlyWeekly {
			s.warn(fmt.Sprintf("%s takes %d of the %d new certificates that Let's Encrypt gives it a week%s", domain, count[domain], newPerWeek, cure))
		}
	}
}

func (s *survey) addFiles(files []*fileCertificate, now time.Time) {
	for _, f := range files {
		c := f.describe()
		s.status.Certificates = append(s.status.Certificates, c)
		if c.Problem != "" || warningFor(c.NotAfter, now) == 7 {
			s.addEnding(c, now, cmp.Or(c.Problem, "replace its file"))
		}
	}
}

// addRecords leaves out the certificates that no host needs any more.
func (s *survey) addRecords(in queueInput) {
	needed := in.needed()
	for _, name := range slices.Sorted(maps.Keys(in.records)) {
		r := in.records[name]
		if !needed(name) || !r.usable(in.now) {
			continue
		}
		c := r.describe()
		if at, renews := renewsAt(r, in.settings, in.now); renews && in.settings.Email != "" {
			c.RenewAt = latest(at, r.RetryAt)
		}
		s.status.Certificates = append(s.status.Certificates, c)
		if !in.renews(r) && (c.Problem != "" || warningFor(c.NotAfter, in.now) != 0) {
			s.addEnding(c, in.now, cmp.Or(c.Problem, "nothing renews it: 'ten certs' says why"))
		}
	}
}

func (s *survey) addEnding(c api.TLSCertificate, now time.Time, why string) {
	state := api.State("ending")
	if !now.Before(c.NotAfter) {
		state = "ended"
	}
	s.addProblem("certificate "+c.Names[0], state, "valid until "+c.NotAfter.UTC().Format(time.RFC3339)+"; "+why)
}

func (s *survey) addQueue(in queueInput, due []order) {
	for i := range due {
		o := &due[i]
		if o.usable(in.now) {
			continue
		}
		one := api.TLSOrder{Names: o.names, Problem: cmp.Or(o.refusal, o.Problem)}
		if o.at.After(in.now) && o.refusal == "" {
			one.At = o.at
		}
		if o.exists() {
			one.EndedAt, s.ended = o.NotAfter, append(s.ended, o.describe())
			s.addEnding(o.describe(), in.now, cmp.Or(one.Problem, "the leader has not renewed it yet"))
		} else if one.Problem != "" && (o.own || o.Failures > 0) {
			s.addProblem("certificate "+o.names[0], "missing", one.Problem)
		}
		if one.Problem == "" && o.overWeekly {
			one.Problem = "Let's Encrypt's weekly limit for " + hostname.Registered(o.names[0]) + " is reached"
		}
		if s.status.Missing++; s.status.Missing <= maxQueued {
			s.status.Queue = append(s.status.Queue, one)
		}
	}
}

var (
	countMetric   = prometheus.NewDesc("tenement_certificates", "Certificates in use, by source.", []string{"source"}, nil)
	missingMetric = prometheus.NewDesc("tenement_certificates_missing", "Certificates that hosts wait for.", nil, nil)
	failingMetric = prometheus.NewDesc("tenement_certificates_failing", "Certificates in use whose renewal has failed, or whose files can't be read.", nil, nil)
	endMetric     = prometheus.NewDesc("tenement_certificate_first_end_timestamp_seconds", "The earliest end of a certificate in use, by source.", []string{"source"}, nil)
)

// Describe implements prometheus.Collector.
func (*Keeper) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{countMetric, missingMetric, failingMetric, endMetric} {
		to <- d
	}
}

// Collect implements prometheus.Collector. No label names a host, so the series stay few.
func (k *Keeper) Collect(to chan<- prometheus.Metric) {
	s := k.recentSurvey()
	status := &s.status
	if status.Authority == "" && len(status.Certificates) == 0 {
		return
	}
	count, first, failing := map[api.CertificateSource]int{}, map[api.CertificateSource]time.Time{}, 0
	for _, c := range slices.Concat(status.Certificates, s.ended) { // an alert must not stop at the end
		if count[c.Source]++; count[c.Source] == 1 || c.NotAfter.Before(first[c.Source]) {
			first[c.Source] = c.NotAfter
		}
		if c.Problem != "" {
			failing++
		}
	}
	for source, n := range count {
		to <- prometheus.MustNewConstMetric(countMetric, prometheus.GaugeValue, float64(n), string(source))
		to <- prometheus.MustNewConstMetric(endMetric, prometheus.GaugeValue, float64(first[source].Unix()), string(source))
	}
	to <- prometheus.MustNewConstMetric(missingMetric, prometheus.GaugeValue, float64(status.Missing))
	to <- prometheus.MustNewConstMetric(failingMetric, prometheus.GaugeValue, float64(failing))
}
