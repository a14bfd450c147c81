package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	fakeAuthority = "https://ca.test/directory"
	day           = 24 * time.Hour
	astray        = "its AAAA record 2001:db8::7 leads to another web server: point it at this cluster, or remove it"
)

// fakeCerts orders nothing. A renewal succeeds at once, unless the certificate has a problem or is missing.
type fakeCerts struct {
	status   api.TLSStatus
	settings *api.ACME
}

func orderedFor(left time.Duration, names ...string) api.TLSCertificate {
	return api.TLSCertificate{Names: names, Issuer: "Test CA R1", Source: api.CertificateACME, NotAfter: noon.Add(left), RenewAt: noon.Add(left - 30*day)}
}

// stageCerts gives the server few certificates, troubled ones, or many.
func (f *fakeServer) stageCerts(how string) {
	f.certs.settings = &api.ACME{Email: "ops@example.com", Directory: fakeAuthority, Source: api.SourceFile, Revision: 7}
	s := api.TLSStatus{Enabled: true, Authority: fakeAuthority, Certificates: []api.TLSCertificate{
		{Names: []string{"localhost", "example.com", "*.example.com"}, Issuer: "tenement", Source: api.CertificateCluster, NotAfter: noon.Add(20 * day)},
		orderedFor(80*day, "*.example.com", "example.com"), orderedFor(45*day, "*.notes.example.com"),
	}}
	switch how {
	case "troubled":
		failing := orderedFor(6*day, "shop.bob.example")
		failing.Problem, failing.RenewAt = "the authority says \"CAA forbids it\x1b[31m\": allow this authority in the domain's CAA records", noon.Add(4*time.Hour)
		file := api.TLSCertificate{Names: []string{"old.example"}, Issuer: "Corp", Source: api.CertificateFile, NotAfter: noon.Add(-2 * day)}
		s.Certificates = append(s.Certificates, failing, file)
		s.Queue = []api.TLSOrder{{Names: []string{"new.example"}}, {Names: []string{"notes.alice.example"}, Problem: astray}}
		s.Missing = len(s.Queue)
		f.events = []api.Event{
			{Index: 23, Type: api.EventCertificateEnding, Key: failing.Names[0], Certificate: &failing},
			{Index: 24, Type: api.EventCertificateEnding, Key: file.Names[0], Certificate: &file},
		}
	case "locked":
		s.AuthorityProblem = "the authority at " + fakeAuthority + " can't be used: its certificate has an unknown root: give that root with --acme-ca"
		s.Warnings = []string{s.AuthorityProblem}
	case "many":
		for i := range 10000 {
			s.Certificates = append(s.Certificates, orderedFor(31*day+time.Duration(i)*time.Minute, fmt.Sprintf("t%d.example", i)))
		}
		for i := range 1000 {
			o := api.TLSOrder{Names: []string{fmt.Sprintf("u%d.web.example.com", i)}, At: noon.Add(3 * day), Problem: "the weekly limit for example.com is reached"}
			if i >= 988 {
				o.Problem = fmt.Sprintf("its A record 192.0.2.%d leads to another web server", i-987)
			}
			s.Queue = append(s.Queue, o)
		}
		s.Missing, s.Warnings = 1500, []string{"1488 hosts below example.com wait: name a DNS provider, and wildcards cover all instances"}
	}
	f.certs.status = s
}

func (f *fakeCerts) route(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/tls/status", func(w http.ResponseWriter, _ *http.Request) { answer(w, f.status) })
	mux.HandleFunc("PUT /api/tls/acme", f.put)
	mux.HandleFunc("POST /api/tls/renew", f.renew)
	mux.HandleFunc("/api/tls/acme", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case f.settings == nil:
			refuse(w, api.Errorf(api.CodeNotFound, "this cluster orders no certificates: name an e-mail address with 'ten certs set --email'"))
		case r.Method == http.MethodDelete:
			f.settings, f.status.Authority = nil, ""
			w.WriteHeader(http.StatusNoContent)
		default:
			answer(w, f.settings)
		}
	})
}

func (f *fakeCerts) put(w http.ResponseWriter, r *http.Request) {
	var a api.ACME
	_ = json.NewDecoder(r.Body).Decode(&a)
	a.SetDefaults()
	err := a.Validate()
	if err == nil && (f.settings == nil || a.DNSProvider != f.settings.DNSProvider) {
		err = a.ValidateSecrets()
	}
	if err != nil {
		refuse(w, &api.Error{Code: api.CodeInvalid, Message: err.Error(), Fields: api.FieldsOf(err)})
		return
	}
	a.Secrets, a.Revision = api.ACMESecrets{}, 8
	f.settings, f.status.Authority = &a, a.Directory
	answer(w, a)
}

func (f *fakeCerts) renew(w http.ResponseWriter, r *http.Request) {
	var req api.RenewRequest
	_ = json.NewDecoder(r.Body).Decode(&req)
	names := []string{req.Host}
	for i, c := range f.status.Certificates {
		if c.Source != api.CertificateACME || !covers(c.Names, req.Host) {
			continue
		}
		if names = c.Names; f.status.AuthorityProblem != "" {
			f.status.Certificates[i].RenewAt = noon
		} else if c.Problem == "" {
			f.status.Certificates[i] = orderedFor(90*day, names...)
		}
	}
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "unknown.") }) {
		refuse(w, api.Errorf(api.CodeNotFound, "renew %q: the cluster orders no certificate for it: 'ten certs' lists those that it does", req.Host))
		return
	}
	answer(w, api.TLSOrder{Names: names})
}
