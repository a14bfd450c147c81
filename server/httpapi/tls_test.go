package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// fakeCertificates agrees to everything. Package servertest tests the real ones.
type fakeCertificates struct{}

func (fakeCertificates) ACME() (*api.ACME, error) {
	return &api.ACME{Email: "a@b.test", Revision: 1}, nil
}

func (f fakeCertificates) PutACME(context.Context, api.ACME, *uint64) (*api.ACME, error) {
	return f.ACME()
}

func (fakeCertificates) DeleteACME(context.Context, *uint64) error { return nil }

func (fakeCertificates) Renew(_ context.Context, host string) (*api.TLSOrder, error) {
	return &api.TLSOrder{Names: []string{host}}, nil
}
