package alerts

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/smtptest"
)

// Nothing is dialled here.
func TestAddressRule(t *testing.T) {
	for want, addresses := range map[[2]bool]string{ // allowed without and with allow_private
		{true, true}: "1.1.1.1 2606:4700::1 ::ffff:8.8.8.8 64:ff9b::808:808 172.32.0.1",
		{false, true}: "127.0.0.1 127.9.9.9 ::1 0.0.0.0 :: 0.1.2.3 10.0.0.1 172.16.0.1 192.168.0.1 100.64.0.1 169.254.1.1 fe80::1%eth0 fd12::1 " +
			"::ffff:127.0.0.1 64:ff9b::a00:1 2002:7f00:1:: ::127.0.0.1 224.0.0.1 255.255.255.255",
		{false, false}: "169.254.169.254 ::ffff:169.254.169.254 64:ff9b::a9fe:a9fe fd00:ec2::254 fd00:ec2::254%eth0 168.63.129.16 100.100.100.200 fd20:ce::254",
	} {
		for text := range strings.FieldsSeq(addresses) {
			a := netip.MustParseAddr(text)
			if got := [2]bool{checkAddress(a, false) == nil, checkAddress(a, true) == nil}; got != want {
				t.Errorf("%s: got %v, want %v", text, got, want)
			}
		}
	}
}

func news(summary string) *message {
	a := api.Alert{Kind: api.AlertInstanceFailed, Service: "app", ID: "a", Node: "n1", Summary: summary, Since: epoch}
	return &message{Started: []entry{{Alert: a}}, At: epoch, Domain: "example.test", Cluster: "c"}
}

func local(form api.ReceiverType, url string) *api.Receiver {
	return &api.Receiver{Name: "r", Type: form, AllowPrivate: true, Secrets: api.ReceiverSecrets{URL: url}}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET")) {
		t.Errorf("got %v, want %q and no secret", err, want)
	}
}

func TestHTTPFailures(t *testing.T) {
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what := strings.TrimPrefix(r.URL.Path, "/SECRET/")
		switch hops, err := strconv.Atoi(what); {
		case r.Referer() != "":
			http.Error(w, "has_referer", http.StatusBadRequest)
		case err == nil && hops > 0:
			http.Redirect(w, r, strconv.Itoa(hops-1), http.StatusTemporaryRedirect)
		case what == "moved":
			http.Redirect(w, r, "0", http.StatusFound)
		case what == "broken":
			w.Header().Set("Location", "/SECRET%zz")
			w.WriteHeader(http.StatusTemporaryRedirect)
		case what == "echo":
			http.Error(w, "no "+r.URL.Path, http.StatusNotFound)
		case what == "revoked":
			http.Error(w, "invalid_token", http.StatusForbidden)
		case what == "endless":
			w.WriteHeader(http.StatusInternalServerError)
			for err = nil; err == nil; {
				_, err = w.Write(make([]byte, 4096))
			}
		}
	}))
	defer mock.Close()
	for path, want := range map[string]string{
		"3": "", "4": "more than 3 redirects", "moved": "302 would drop", "broken": "Location", "echo": "404 Not Found",
		"revoked": "403 Forbidden: invalid_token", "endless": "500",
	} {
		wantError(t, transmit(t.Context(), local(api.ReceiverSlack, mock.URL+"/SECRET/"+path), news("x")), want)
	}
	for _, url := range []string{mock.URL + "/SECRET/0", strings.Replace(mock.URL, "127.0.0.1", "localhost", 1)} {
		r := local(api.ReceiverWebhook, url)
		r.AllowPrivate = false
		wantError(t, transmit(t.Context(), r, news("x")), "allow_private")
	}
}

func TestBodies(t *testing.T) {
	bodies := make(chan []byte, 1)
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "u" || password != "p/?#" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	}))
	defer mock.Close()
	sent := func(form api.ReceiverType, into any) {
		r := local(form, strings.Replace(mock.URL, "//", "//u@", 1))
		r.Secrets.Password = "p/?#"
		if err := errors.Join(transmit(t.Context(), r, news("<!channel> & @all")), json.Unmarshal(<-bodies, into)); err != nil {
			t.Fatal(err)
		}
	}
	var slack struct{ Text string }
	if sent(api.ReceiverSlack, &slack); !strings.Contains(slack.Text, "&lt;!channel&gt; &amp; @\u200ball") {
		t.Error(slack.Text)
	}
	var hook struct {
		Version, Status string
		Alerts          []wireAlert
	}
	sent(api.ReceiverWebhook, &hook)
	if a := hook.Alerts[0]; hook.Version != "4" || hook.Status != "firing" || a.Labels["instance"] != "app:a" || a.Labels["node"] != "" || !a.StartsAt.Equal(epoch) {
		t.Errorf("%+v", hook)
	}
}

func TestMail(t *testing.T) {
	login := func(way string, implicit bool) smtptest.Config {
		return smtptest.Config{StartTLS: !implicit, TLS: implicit, Auth: way, User: "ten@a.test", Password: "SECRET"}
	}
	for _, c := range []struct {
		server    smtptest.Config
		url, want string
		change    func(*api.Receiver)
	}{
		{server: login("PLAIN", false), url: "smtp://ten@a.test:SECRET@"},
		{server: login("LOGIN", true), url: "smtps://ten%40a.test:SECRET@"},
		{url: "smtp+insecure://"},
		{url: "smtp://", want: "no STARTTLS"},
		{server: login("PLAIN", false), url: "smtp://other:SECRET@", want: "login with 535: check user and password"},
		{server: login("PLAIN", false), url: "smtp://", want: "530"},
		{server: login("PLAIN", false), url: "smtp://u:SECRET@", want: "unknown authority", change: func(r *api.Receiver) { r.CA = "" }},
		{url: "smtp+insecure://", want: "allow_private", change: func(r *api.Receiver) { r.AllowPrivate = false }},
	} {
		s := smtptest.Start(t, c.server)
		r := local(api.ReceiverMail, c.url+s.Addr)
		if r.From, r.To, r.CA = "ten@a.test", []string{"x@a.test", "y@a.test"}, s.CA; c.change != nil {
			c.change(r)
		}
		err := transmit(t.Context(), r, news("größe = 3"))
		if wantError(t, err, c.want); err != nil {
			continue
		}
		m := <-s.Mails
		if !slices.Equal(m.To, r.To) || m.Subject != "[example.test] ALERT: instance_failed app:a" || !strings.Contains(m.Body, "größe = 3") || m.Encrypted == (c.url == "smtp+insecure://") {
			t.Errorf("%s: %+v", c.url, m)
		}
	}
}

func TestAClosedMailboxSilencesNoOther(t *testing.T) {
	s := smtptest.Start(t, smtptest.Config{})
	r := local(api.ReceiverMail, "smtp+insecure://"+s.Addr)
	r.From = "ten@a.test"
	for mails, to := range [][]string{{"nobody@a.test"}, {"nobody@a.test", "x@a.test"}} {
		r.To = to
		err := transmit(t.Context(), r, news("x"))
		wantError(t, err, "nobody@a.test: 550")
		if _, partly := errors.AsType[partlyError](err); partly != (mails == 1) || len(s.Mails) != mails {
			t.Errorf("to %v: %d mails, %v", to, len(s.Mails), err)
		}
	}
}

func TestASilentMailServerIsLeft(t *testing.T) {
	mock := httptest.NewServer(nil) // it waits for a request, and so never greets
	defer mock.Close()
	ctx, cancel := context.WithTimeout(t.Context(), sendWait/100)
	defer cancel()
	wantError(t, transmit(ctx, local(api.ReceiverMail, "smtp://"+mock.Listener.Addr().String()), news("x")), "no answer within")
}

func FuzzSecretsStayOutOfErrors(f *testing.F) {
	for _, url := range []string{"https://h/SECRET", "smtp://u:SECRET/@h", "https://h:SECRET", "SECRET", "smtps://u:SECRET@h/x", "smtp://u:1/SECRET@h"} {
		f.Add(url)
	}
	f.Fuzz(func(t *testing.T, url string) {
		for _, form := range api.ReceiverTypes() {
			if err := local(form, url).ValidateSecrets(); err != nil && strings.Contains(err.Error(), "SECRET") {
				t.Error(err)
			}
		}
	})
}
