package alerts

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	sendWait     = 5 * time.Second
	maxAnswer    = 64 << 10
	maxRedirects = 3
	alertsPath   = "/api/v2/alerts"
)

var errBadURL = errors.New("the URL can't be read: set it again")

func (k *Keeper) send(ctx context.Context, r receiver, m message) error {
	m.Domain, m.Cluster = k.cfg.Domain, k.cfg.State.ClusterID()
	err, result := transmit(ctx, &r.Receiver, &m), "delivered"
	if err != nil {
		result = "failed"
	}
	k.messages.WithLabelValues(r.Name, result).Inc()
	return err
}

// transmit makes one attempt. Its error is one line, and holds no more of the secrets than the host.
func transmit(ctx context.Context, r *api.Receiver, m *message) error {
	u, err := url.Parse(r.Secrets.URL)
	if err != nil {
		return errBadURL
	}
	if r.Secrets.Password != "" {
		u.User = url.UserPassword(u.User.Username(), r.Secrets.Password)
	}
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	switch r.Type {
	case api.ReceiverMail:
		err = sendMail(ctx, r, u, m)
	case api.ReceiverSlack:
		err = post(ctx, r, u, m.slack())
	case api.ReceiverAlertmanager:
		to := u
		if !strings.HasSuffix(u.Path, alertsPath) {
			to = u.JoinPath(alertsPath)
		}
		err = post(ctx, r, to, m.alertmanager())
	default:
		err = post(ctx, r, u, m.webhook(r.Name))
	}
	if err == nil {
		return nil
	}
	text := oneLine(u.Host + ": " + hide(u, cause(err)))
	if _, ok := errors.AsType[partlyError](err); ok {
		return partlyError(text)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("%s: no answer within %s", u.Host, sendWait)
	}
	return errors.New(text)
}

// cause leaves out the URL, and the local port, which differs at each attempt.
func cause(err error) string {
	if e, ok := errors.AsType[*refusedError](err); ok {
		return e.Error()
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		if e.IsNotFound {
			return "no such host"
		}
		return "the name server does not answer"
	}
	if e, ok := errors.AsType[*os.SyscallError](err); ok {
		return e.Err.Error()
	}
	if e, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return e.Error() + ": give the receiver that authority's root as its ca"
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		if _, ours := errors.AsType[redirectError](err); !ours && strings.Contains(e.Err.Error(), `"`) {
			text, _, _ := strings.Cut(e.Err.Error(), `"`) // net/http quotes what the receiver has sent
			return strings.TrimRight(text, ": ")
		}
		return e.Err.Error()
	}
	return err.Error()
}

// hide removes the URL's secrets from a text, in case the receiver has repeated them.
func hide(u *url.URL, text string) string {
	password, _ := u.User.Password()
	for _, secret := range []string{password, u.EscapedPath(), u.Path, u.RawQuery} {
		if len(secret) > 1 {
			text = strings.ReplaceAll(text, secret, "(hidden)")
		}
	}
	return text
}

func tlsConfig(r *api.Receiver) *tls.Config {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if r.CA != "" {
		system, _ := x509.SystemCertPool() // a machine may have none
		c.RootCAs = cmp.Or(system, x509.NewCertPool())
		c.RootCAs.AppendCertsFromPEM([]byte(r.CA))
	}
	return c
}

// errorWord matches an answer such as Slack's invalid_token. Other answers may repeat the URL.
var errorWord = regexp.MustCompile(`^[a-z]{2,15}(_[a-z]{2,15}){1,4}$`)

// post uses no proxy of the environment: the check of the address would then see only the proxy.
func post(ctx context.Context, r *api.Receiver, u *url.URL, body any) error {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(body); err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), &text)
	if err != nil {
		return errBadURL
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "tenement")
	client := http.Client{CheckRedirect: checkRedirect, Transport: &http.Transport{
		DialContext: dialer(r.AllowPrivate).DialContext, TLSClientConfig: tlsConfig(r), TLSHandshakeTimeout: sendWait,
		DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: maxAnswer,
	}}
	resp, err := client.Do(req) //nolint:gosec // the dialer checks each address
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	if resp.StatusCode/100 == 2 {
		return nil
	}
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	word := string(bytes.TrimSpace(answer))
	if !errorWord.MatchString(word) || strings.Contains(u.String(), word) {
		word = ""
	}
	return fmt.Errorf("the answer is %d %s%s", resp.StatusCode, http.StatusText(resp.StatusCode), because(word))
}

type redirectError string

func (e redirectError) Error() string { return string(e) }

func checkRedirect(req *http.Request, via []*http.Request) error {
	req.Header.Del("Referer") // it holds the secret URL
	switch {
	case len(via) > maxRedirects:
		return redirectError(fmt.Sprintf("more than %d redirects", maxRedirects))
	case req.Method != http.MethodPost:
		return redirectError(fmt.Sprintf("a redirect with %d would drop the message: give the receiver its final URL", req.Response.StatusCode))
	case req.URL.Scheme != "https" && slices.ContainsFunc(via, func(r *http.Request) bool { return r.URL.Scheme == "https" }):
		return redirectError("a redirect leads from https to http")
	default:
		return nil
	}
}
