package certificates

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/mholt/acmez/v3/acme"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

const sealedAccount = "acme-account"

// account is the cluster's identity at every authority. Each leader looks the account up by its key.
type account struct {
	Key []byte `json:"key"` // SEC 1
	// Problem says why the last leader could not use the account under these Settings.
	Problem  string `json:"problem,omitempty"`
	Settings uint64 `json:"settings,omitempty"`
	// Domain is the last leader's. Each server has its own.
	Domain string `json:"domain,omitempty"`
}

// authority is a certificate authority at which the cluster has an account.
type authority struct {
	settings   api.ACME
	client     *acme.Client
	account    acme.Account
	resolver   *net.Resolver
	dns        *dnsProvider // nil without one
	challenges *sync.Map    // Keeper.challenges
}

// connect tries until it has an account, and returns nil if ctx ends first.
func (k *Keeper) connect(ctx context.Context, settings api.ACME) *authority {
	a := &authority{settings: settings, client: newClient(ctx, settings, k.cfg.Version), resolver: resolverAt(settings.Resolvers), challenges: &k.challenges}
	for pause := time.Second; ; pause = min(2*pause, 5*time.Minute) {
		err := k.signIn(ctx, a)
		if ctx.Err() != nil {
			return nil
		}
		problem := ""
		if err != nil {
			problem = hideSecrets(settings, fmt.Sprintf("the authority at %s can't be used: %v", settings.Directory, explain(err)))
			k.cfg.Logger.Warn("no certificate can be ordered", "error", problem, "retry_in", pause)
		}
		if errors.Join(err, k.noteAccount(ctx, problem, settings.Revision)) == nil {
			return a
		}
		if !within.Pause(ctx, pause) {
			return nil
		}
	}
}

// noteAccount writes only what has changed.
func (k *Keeper) noteAccount(ctx context.Context, problem string, settings uint64) error {
	v, have := k.cfg.State.View(), account{}
	if err := k.cfg.Sealed.Load(v, sealedAccount, &have); err != nil {
		return err
	}
	if have.Problem == problem && have.Settings == settings && have.Domain == k.cfg.Domain {
		return nil
	}
	return k.cfg.Sealed.Store(ctx, v, sealedAccount, account{Key: have.Key, Problem: problem, Settings: settings, Domain: k.cfg.Domain})
}

func (k *Keeper) signIn(ctx context.Context, a *authority) (err error) {
	if a.dns, err = newDNSProvider(a.settings); err != nil {
		return err
	}
	useResolvers(a.settings.Resolvers)
	key, err := k.accountKey(ctx)
	if err != nil {
		return err
	}
	contact := []string{"mailto:" + a.settings.Email}
	a.account, err = a.client.GetAccount(ctx, acme.Account{PrivateKey: key})
	if err == nil && len(a.account.Contact) > 0 && !slices.Equal(a.account.Contact, contact) {
		// The result lacks the account's URL.
		_, err = a.client.UpdateAccount(ctx, acme.Account{PrivateKey: key, Location: a.account.Location, Status: a.account.Status, Contact: contact})
	}
	if !isProblem(err, acme.ProblemTypeAccountDoesNotExist) {
		return err
	}
	fresh := acme.Account{PrivateKey: key, Contact: contact, TermsOfServiceAgreed: true}
	if id := a.settings.EABKeyID; id != "" {
		if err := fresh.SetExternalAccountBinding(ctx, a.client, acme.EAB{KeyID: id, MACKey: strings.TrimRight(a.settings.Secrets.EABKey, "=")}); err != nil {
			return err
		}
	}
	a.account, err = a.client.NewAccount(ctx, fresh)
	return err
}

// accountKey stores a new key before it is used, because an account binding may work only once.
func (k *Keeper) accountKey(ctx context.Context) (*ecdsa.PrivateKey, error) {
	v := k.cfg.State.View()
	if have := (account{}); k.cfg.Sealed.Load(v, sealedAccount, &have) == nil && have.Key != nil {
		return x509.ParseECPrivateKey(have.Key)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, err
	}
	return key, k.cfg.Sealed.Store(ctx, v, sealedAccount, account{Key: der})
}

// newClient returns a client whose connections end with ctx.
func newClient(ctx context.Context, settings api.ACME, version string) *acme.Client {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(settings.CA))
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: ordersAtOnce,
	}
	context.AfterFunc(ctx, t.CloseIdleConnections)
	return &acme.Client{
		Directory: settings.Directory, UserAgent: "tenement/" + version, Logger: slog.New(slog.DiscardHandler),
		HTTPClient: &http.Client{Transport: heeding{t}, Timeout: 30 * time.Second},
	}
}

// heeding notes how long a refusing authority wants an order to wait. The library drops that header.
type heeding struct{ http.RoundTripper }

// waitKey is the context key of the *time.Duration that gets the wait.
type waitKey struct{}

const maxAnswer = 1 << 20

// RoundTrip implements http.RoundTripper.
func (h heeding) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := h.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	res.Body = http.MaxBytesReader(nil, res.Body, maxAnswer)
	if wait, ok := r.Context().Value(waitKey{}).(*time.Duration); ok && res.StatusCode >= http.StatusTooManyRequests {
		text := res.Header.Get("Retry-After")
		if seconds, err := strconv.ParseInt(text, 10, 32); err == nil {
			*wait = time.Duration(seconds) * time.Second
		} else if at, err := http.ParseTime(text); err == nil {
			*wait = time.Until(at)
		}
	}
	return res, nil
}

// deferred is the error of an order that the authority wants repeated later.
type deferred struct {
	error
	wait time.Duration
}

func askedToWait(err error) time.Duration {
	d, _ := errors.AsType[deferred](err)
	return d.wait
}

func isProblem(err error, kind string) bool {
	p, ok := errors.AsType[acme.Problem](err)
	return ok && p.Type == kind
}

// advice says what to do about the authority's kinds of problems.
var advice = map[string]string{
	acme.ProblemTypeConnection:              "open port 80 or 443 to the internet, or name a DNS provider",
	acme.ProblemTypeDNS:                     "check the host's DNS records",
	acme.ProblemTypeCAA:                     "allow this authority in the domain's CAA records",
	acme.ProblemTypeUnauthorized:            "check that the host's DNS records and any proxy in front lead to this cluster",
	acme.ProblemTypeRateLimited:             "ten tries again when the authority allows it",
	acme.ProblemTypeExternalAccountRequired: "give eab_key_id and its key",
	acme.ProblemTypeInvalidContact:          "give another e-mail address",
}

// explain replaces the library's account of an error by its cause, and says what to do.
func explain(err error) error {
	if errors.Is(err, errProvider) {
		return err
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return errors.New("the authority's certificate has an unknown root: give that root with --acme-ca")
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		parts := strings.Split(e.Err.Error(), ": ") // the others have ports that differ each time
		return fmt.Errorf("the authority does not answer the leader (%s): check its status, the leader's DNS and its way to the internet", parts[len(parts)-1])
	}
	p, ok := errors.AsType[acme.Problem](err)
	if !ok {
		return err
	}
	text := p.Detail
	for _, sub := range p.Subproblems {
		text += "; " + sub.Detail
	}
	return errors.New(strings.TrimSuffix(fmt.Sprintf("the authority says %.400q: %s", text, advice[p.Type]), ": "))
}

// hideSecrets makes a line for logs and answers of what an authority or a DNS provider has said.
func hideSecrets(a api.ACME, text string) string {
	secrets := []string{a.Secrets.EABKey}
	for name, value := range a.Secrets.DNS {
		if strings.Contains(name, "TOKEN") || strings.Contains(name, "KEY") || strings.Contains(name, "SECRET") || strings.Contains(name, "PASSWORD") {
			secrets = append(secrets, value)
		} else if _, rest, ok := strings.Cut(value, "://"); ok && strings.ContainsAny(rest, "@?") {
			secrets = append(secrets, strings.FieldsFunc(rest, func(r rune) bool { return strings.ContainsRune(":@?&", r) })...)
		}
	}
	for _, s := range secrets {
		if s != "" {
			text = strings.ReplaceAll(text, s, "(hidden)")
		}
	}
	return fmt.Sprintf("%.800s", strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }), " "))
}
