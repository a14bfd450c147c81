package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// fakeReceivers agrees to everything. Package servertest tests the real ones.
type fakeReceivers struct{}

func (fakeReceivers) Receivers() ([]*api.Receiver, error) { return []*api.Receiver{}, nil }

func (fakeReceivers) Receiver(name string) (*api.Receiver, error) {
	return &api.Receiver{Name: name, Type: api.ReceiverSlack, Revision: 1}, nil
}

func (f fakeReceivers) PutReceiver(_ context.Context, r api.Receiver, _ *uint64) (*api.Receiver, error) {
	return f.Receiver(r.Name)
}

func (fakeReceivers) DeleteReceiver(context.Context, string, *uint64) error { return nil }

func (fakeReceivers) TestReceiver(context.Context, string) error { return nil }
