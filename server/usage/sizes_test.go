package usage

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// dormitory measures sleepers of which every hundredth has data. It needs the false time of synctest.
type dormitory struct {
	*Sizes
	view     atomic.Pointer[sleepers]
	measured atomic.Int64
}

func sleeper(i int) api.Ref { return api.Ref{Service: "app", ID: fmt.Sprintf("%04d", i)} }

func startDormitory(t *testing.T, count int) *dormitory {
	d := &dormitory{Sizes: NewSizes()}
	d.resize(count)
	go d.Run(t.Context(), SizesConfig{
		Node: "n", View: func() View { return d.view.Load() }, Stirred: func() []api.Ref { return nil },
		Measure: func(_ context.Context, ref api.Ref) (got api.Storage, _ error) {
			d.measured.Add(1)
			time.Sleep(time.Millisecond) // so a sweep takes several rounds
			if ref.ID[2:] == "00" {
				got.Used = 7
			}
			return got, nil
		},
	})
	return d
}

func (d *dormitory) resize(count int) {
	v := &sleepers{}
	for i := range count {
		v.all = append(v.all, &api.Instance{Service: "app", ID: sleeper(i).ID, Node: "n"})
	}
	d.view.Store(v)
}

// expect lets an hour pass. It checks how many instances were measured in it, and how many take memory.
func (d *dormitory) expect(t *testing.T, when string, measured, kept int) {
	t.Helper()
	time.Sleep(time.Hour)
	d.mu.Lock()
	defer d.mu.Unlock()
	if got := int(d.measured.Swap(0)); got != measured || len(d.all) != kept || len(d.due) > 0 {
		t.Errorf("%s: %d are measured, %d kept and %d due; want %d, %d and 0", when, got, len(d.all), len(d.due), measured, kept)
	}
}

func TestSleepersCostNothingUnasked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDormitory(t, 1000)
		d.assume(sleeper(100), 5)
		d.expect(t, "before a question", 0, 1)
		d.Refresh(t.Context(), 0)
		d.expect(t, "after a question", 1000, 10)
		if a, b := d.Of(sleeper(100)), d.Of(sleeper(900)); a != 7 || b != 7 {
			t.Errorf("the sizes are %d and %d, want 7", a, b)
		}
		d.resize(1001)
		d.Refresh(t.Context(), 0)
		d.expect(t, "with a new instance", 1, 11)
		time.Sleep(2 * restFor)
		d.expect(t, "long after the last question", 0, 11)
		d.Refresh(t.Context(), 0)
		d.expect(t, "after the next question", 1001, 11)
	})
}

func TestWantedSizesStayCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDormitory(t, 1000)
		for _, when := range []string{"at first", "after restFor"} {
			if _, current := d.Want(sleeper(1)); current {
				t.Errorf("%s: the size counts as measured", when)
			}
			d.expect(t, when, 1, 1)
			if _, current := d.Want(sleeper(1)); !current {
				t.Errorf("%s: the measured size does not hold", when)
			}
			time.Sleep(restFor)
		}
	})
}
