package usage

import (
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// slotTime is the time between two samples that nobody has asked for. Slots begin at its multiples.
const slotTime = 10 * time.Second

// window holds the traffic of the last [api.RecentFor], oldest first. A slot without any is left out.
type window []slot

type slot struct {
	begin int64 // Unix time
	api.Traffic
}

func sum(a, b api.Traffic) api.Traffic {
	return api.Traffic{Requests: a.Requests + b.Requests, Errors: a.Errors + b.Errors}
}

func (w window) add(at time.Time, t api.Traffic) window {
	begin := at.Truncate(slotTime).Unix()
	switch last := len(w) - 1; {
	case t == api.Traffic{}:
	case last >= 0 && w[last].begin >= begin: // also after the clock was set back
		w[last].Traffic = sum(w[last].Traffic, t)
	default:
		w = append(w, slot{begin, t})
	}
	return w
}

// trim drops the slots that have ended before the window begins.
func (w window) trim(now time.Time) window {
	for len(w) > 0 && w[0].begin <= now.Add(-api.RecentFor-slotTime).Unix() {
		w = w[1:]
	}
	if len(w) == 0 {
		return nil
	}
	return w
}

// read returns the traffic, and the requests a second in this slot and the one before.
func (w window) read(now time.Time) (all api.Traffic, rate float64) {
	from := now.Truncate(slotTime).Add(-slotTime)
	for _, s := range w {
		if all = sum(all, s.Traffic); s.begin >= from.Unix() {
			rate += float64(s.Requests)
		}
	}
	return all, rounded(rate / now.Sub(from).Seconds())
}
