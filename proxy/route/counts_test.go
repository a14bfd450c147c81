package route

import (
	"testing"
	"time"
)

func TestQuantile(t *testing.T) {
	for took := 100 * time.Microsecond; took < 100*time.Second; took += took / 7 {
		var l Latencies
		l[bucketOf(0)] = 90
		l[bucketOf(took)] += 10
		if got := l.Quantile(0.99); got < took*2/3 || got > took*3/2 {
			t.Errorf("%v is estimated as %v", took, got)
		}
	}
	if i := bucketOf(1 << 62); i != len(Latencies{})-1 || new(Latencies).Quantile(0.99) != 0 {
		t.Errorf("the longest time has bucket %d", i)
	}
}
