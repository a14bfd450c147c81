package acctest

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
)

// Programs are a cluster's programs that never accept a connection.
type Programs struct {
	// Started gets a value for every start.
	Started chan struct{}
	machine *fake.Machine
}

// Silent returns programs for a cluster's Config.
func Silent(t *testing.T) *Programs {
	p := &Programs{Started: make(chan struct{}, 1000)}
	p.machine = fake.NewMachine(func(driver.Spec) fake.Behaviour {
		p.Started <- struct{}{}
		return fake.Behaviour{}
	})
	t.Cleanup(p.machine.Close)
	return p
}

// Config is that of a cluster with these programs.
func (p *Programs) Config() Config { return Config{Machine: p.machine} }

// HeldStart returns a machine on which one start lasts until release is called. The first start
// is number 1. Begun is closed when the held one has begun.
func HeldStart(t *testing.T, number int64) (m *fake.Machine, begun <-chan struct{}, release func()) {
	var starts atomic.Int64
	reached, end := make(chan struct{}), make(chan struct{})
	m = fake.NewMachine(func(driver.Spec) fake.Behaviour {
		if starts.Add(1) == number {
			close(reached)
			<-end
		}
		return fake.Behaviour{Listen: "tcp"}
	})
	t.Cleanup(m.Close)
	release = sync.OnceFunc(func() { close(end) })
	t.Cleanup(release)
	return m, reached, release
}
