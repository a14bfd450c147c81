package route

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
)

// Backend is one run of an instance at one endpoint. It lives from the gate's opening to its closing. The
// proxy attaches its pooled connections to it, which are closed with it.
type Backend struct {
	Endpoint api.Endpoint
	// Peer is the node at the endpoint, if that is another one. Then the backend lives for as long as
	// the node is up.
	Peer *Peer

	// Moved counts the pieces of bodies that have gone to the program and come from it.
	Moved atomic.Uint64
	// Ready says that TCP connections need not wait for the program any more.
	Ready atomic.Bool

	tally    atomic.Pointer[tally] // nil: its answers are not counted
	attached attachment
	retired  chan struct{}
}

func newBackend(ep api.Endpoint) *Backend {
	return &Backend{Endpoint: ep, retired: make(chan struct{})}
}

// Attached returns the value that is attached to the backend. open makes it the first time; it is closed
// when the backend retires.
func (b *Backend) Attached(open func(api.Endpoint) io.Closer) io.Closer {
	return b.attached.get(func() io.Closer { return open(b.Endpoint) })
}

// Retired returns a channel that is closed when the gate closes. New requests must not use the endpoint
// then.
func (b *Backend) Retired() <-chan struct{} { return b.retired }

func (b *Backend) close() {
	close(b.retired)
	b.attached.close()
}

// attachment is a value that is made on first use and closed once with its owner.
type attachment struct {
	value  atomic.Pointer[io.Closer]
	mu     sync.Mutex // guards making and closing
	closed bool
}

func (a *attachment) get(open func() io.Closer) io.Closer {
	if v := a.value.Load(); v != nil {
		return *v
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if v := a.value.Load(); v != nil {
		return *v
	}
	v := open()
	a.value.Store(&v)
	if a.closed {
		_ = v.Close() // the owner is gone: late users get a closed value
	}
	return v
}

func (a *attachment) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if v := a.value.Load(); v != nil {
		_ = (*v).Close()
	}
}
