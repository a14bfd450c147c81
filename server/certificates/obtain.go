package certificates

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/peering"
)

var errAccountLost = errors.New("the authority does not know the account any more")

// obtain orders a certificate with a new key. It proves each name by the first of the methods that the
// authority offers. replaces may be nil.
func (a *authority) obtain(ctx context.Context, names, methods []string, replaces []byte) (issued, error) {
	var wait time.Duration
	ctx = context.WithValue(ctx, waitKey{}, &wait)
	order, err := a.newOrder(ctx, names, replaces)
	if isProblem(err, acme.ProblemTypeAccountDoesNotExist) {
		return issued{}, errAccountLost
	}
	if err == nil {
		err = a.authorize(ctx, order, methods)
	}
	var c issued
	if err == nil {
		c, err = a.finalize(ctx, order, names)
	}
	if err != nil {
		return issued{}, deferred{explain(err), wait}
	}
	return c, nil
}

func (a *authority) newOrder(ctx context.Context, names []string, replaces []byte) (acme.Order, error) {
	var order acme.Order
	for _, name := range names {
		order.Identifiers = append(order.Identifiers, acme.Identifier{Type: "dns", Value: name})
	}
	directory, err := a.client.GetDirectory(ctx)
	if err != nil {
		return order, err
	}
	if leaf, err := x509.ParseCertificate(replaces); err == nil && directory.RenewalInfo != "" {
		successor := order
		successor.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // without it, this is an ordinary order
		// A dead leader's order may have replaced the certificate already, or the authority has forgotten it.
		successor, err := a.client.NewOrder(ctx, a.account, successor)
		if _, refused := errors.AsType[acme.Problem](err); !refused || isProblem(err, acme.ProblemTypeRateLimited) {
			return successor, err
		}
	}
	return a.client.NewOrder(ctx, a.account, order)
}

// proof is a name that the authority wants proved, and the way to do it.
type proof struct {
	authorization acme.Authorization
	challenge     acme.Challenge
}

func (a *authority) authorize(ctx context.Context, order acme.Order, methods []string) error {
	var open []proof
	for _, url := range order.Authorizations {
		authorization, err := a.client.GetAuthorization(ctx, a.account, url)
		if err != nil {
			return err
		}
		if authorization.Status == acme.StatusValid {
			continue
		}
		p, err := choose(authorization, methods)
		if err != nil {
			return err
		}
		open = append(open, p)
	}
	if a.dns == nil || a.dns.between == 0 {
		return a.prove(ctx, open)
	}
	for i := range open { // a domain and its wildcard share a record, of which this provider keeps one value
		if i > 0 && !within.Pause(ctx, a.dns.between) {
			return context.Cause(ctx)
		}
		if err := a.prove(ctx, open[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

func choose(authorization acme.Authorization, methods []string) (proof, error) {
	for _, method := range methods {
		if i := slices.IndexFunc(authorization.Challenges, func(c acme.Challenge) bool { return c.Type == method }); i >= 0 {
			return proof{authorization, authorization.Challenges[i]}, nil
		}
	}
	return proof{}, fmt.Errorf("the authority does not offer %s for %s", strings.Join(methods, " or "), authorization.IdentifierValue())
}

// prove puts all answers in place, has the authority look at them, and takes them away.
func (a *authority) prove(ctx context.Context, proofs []proof) error {
	for _, p := range proofs {
		c := p.challenge
		if c.Type != acme.ChallengeTypeDNS01 {
			a.challenges.Store(c.Identifier.Value, peering.Challenge{Token: c.Token, KeyAuthorization: c.KeyAuthorization})
			defer a.challenges.Delete(c.Identifier.Value)
			continue
		}
		defer a.dns.remove(ctx, c)
		if err := a.dns.add(ctx, c); err != nil {
			return err
		}
	}
	for _, p := range proofs {
		if p.challenge.Type == acme.ChallengeTypeDNS01 {
			if err := a.dns.await(ctx, a.resolver, p.challenge); err != nil {
				return err
			}
		}
		if p.challenge.Status == acme.StatusPending { // else a dead leader has got this far
			if _, err := a.client.InitiateChallenge(ctx, a.account, p.challenge); err != nil {
				return err
			}
		}
		if _, err := a.client.PollAuthorization(ctx, a.account, p.authorization); err != nil {
			return err
		}
	}
	return nil
}

func (a *authority) finalize(ctx context.Context, order acme.Order, names []string) (issued, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return issued{}, err
	}
	der, keyErr := x509.MarshalPKCS8PrivateKey(key)
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, key)
	if err := cmp.Or(keyErr, err); err != nil {
		return issued{}, err
	}
	if order, err = a.client.FinalizeOrder(ctx, a.account, order, request); err != nil {
		return issued{}, err
	}
	chains, err := a.client.GetCertificateChain(ctx, a.account, order.Certificate)
	if err != nil {
		return issued{}, err
	}
	if len(chains) == 0 {
		return issued{}, errors.New("the authority has sent no certificate")
	}
	c, err := tls.X509KeyPair(chains[0].ChainPEM, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if err != nil {
		return issued{}, fmt.Errorf("read the authority's certificate: %w", err)
	}
	if slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(c.Leaf.DNSNames, name) }) || !c.Leaf.NotAfter.After(c.Leaf.NotBefore) {
		return issued{}, fmt.Errorf("the authority's certificate is for %v until %s", c.Leaf.DNSNames, c.Leaf.NotAfter.Format(time.RFC3339))
	}
	return issued{
		Chain: c.Certificate, Key: der, Directory: a.settings.Directory, Issuer: issuerOf(c.Leaf), NotBefore: c.Leaf.NotBefore, NotAfter: c.Leaf.NotAfter,
	}, nil
}

func issuerOf(leaf *x509.Certificate) string {
	return strings.Join(slices.Concat(leaf.Issuer.Organization, strings.Fields(leaf.Issuer.CommonName)), " ")
}
