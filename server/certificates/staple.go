package certificates

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"time"

	"golang.org/x/crypto/ocsp"
)

// stapleRetry is the pause after a responder has failed, and the least between two questions.
const stapleRetry = 10 * time.Minute

// staple is a certificate with its issuer's signed word that it is not revoked.
type staple struct {
	tls.Certificate
	until, refreshAt time.Time
}

// withStaple asks for a staple in the background, so only certificates in use get one. Let's Encrypt
// names no responder.
func (k *Keeper) withStaple(s *served, now time.Time) *tls.Certificate {
	if len(s.leaf.OCSPServer) == 0 || len(s.plain.Certificate) < 2 {
		return &s.plain
	}
	have := s.stapled.Load()
	if have == nil || now.After(have.refreshAt) {
		next := staple{refreshAt: now.Add(stapleRetry)}
		if have != nil {
			next.Certificate, next.until = have.Certificate, have.until
		}
		if s.stapled.CompareAndSwap(have, &next) {
			offer(k.unsigned, s)
		}
	}
	if have != nil && now.Before(have.until) {
		return &have.Certificate
	}
	return &s.plain
}

func (k *Keeper) fetchStaples(ctx context.Context) {
	for {
		select {
		case s := <-k.unsigned:
			fresh, err := fetchStaple(ctx, s)
			if err == nil {
				fresh.refreshAt = latest(fresh.refreshAt, k.cfg.Now().Add(stapleRetry))
				s.stapled.Store(fresh)
			} else if ctx.Err() == nil {
				k.cfg.Logger.Warn("a certificate has no new OCSP staple", "names", s.leaf.DNSNames, "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func fetchStaple(ctx context.Context, s *served) (*staple, error) {
	issuer, err := x509.ParseCertificate(s.plain.Certificate[1])
	if err != nil {
		return nil, err
	}
	question, err := ocsp.CreateRequest(s.leaf, issuer, nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.leaf.OCSPServer[0], bytes.NewReader(question))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/ocsp-request")
	req.Close = true
	res, err := http.DefaultClient.Do(req) //nolint:gosec // the certificate's issuer names the responder
	if err != nil {
		return nil, err
	}
	defer res.Body.Close() //nolint:errcheck // only read
	signed, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err != nil {
		return nil, err
	}
	answer, err := ocsp.ParseResponseForCert(signed, s.leaf, issuer)
	if err != nil {
		return nil, err
	}
	if answer.Status != ocsp.Good {
		return nil, errors.New("its issuer has revoked it, or does not know it: replace it, or run 'ten certs renew'")
	}
	fresh := &staple{Certificate: s.plain, until: answer.NextUpdate, refreshAt: answer.ThisUpdate.Add(answer.NextUpdate.Sub(answer.ThisUpdate) / 2)}
	fresh.OCSPStaple = signed
	return fresh, nil
}
