package certificates

import (
	"context"
	"crypto"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/internal/within"
)

func TestStaples(t *testing.T) {
	now := time.Now()
	c, _ := acmetest.SelfSigned(t, now.Add(90*day), "shop.test") // its own issuer
	c.Certificate = append(c.Certificate, c.Certificate[0])
	var status, asked atomic.Int64
	responder := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		answer := ocsp.Response{Status: int(status.Load()), SerialNumber: c.Leaf.SerialNumber, ThisUpdate: now, NextUpdate: now.Add(4 * day)}
		signed, err := ocsp.CreateResponse(c.Leaf, c.Leaf, answer, c.PrivateKey.(crypto.Signer))
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(signed)
	}))
	defer responder.Close()
	c.Leaf.OCSPServer = []string{responder.URL}
	s := &served{leaf: c.Leaf, plain: c}
	k := &Keeper{cfg: Config{Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, unsigned: make(chan *served, 1)}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { k.fetchStaples(ctx) })
	if err := within.Poll(ctx, func() (bool, error) { return k.withStaple(s, now).OCSPStaple != nil, nil }); err != nil || asked.Load() != 1 {
		t.Fatalf("asked %d times: %v", asked.Load(), err)
	}
	status.Store(ocsp.Revoked)
	if _, err := fetchStaple(ctx, s); err == nil {
		t.Error("a revocation is stapled")
	}
	if k.withStaple(s, now.Add(3*day)).OCSPStaple == nil || k.withStaple(s, now.Add(5*day)).OCSPStaple != nil {
		t.Error("a staple does not serve exactly until its end")
	}
}
