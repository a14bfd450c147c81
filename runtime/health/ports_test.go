package health

import (
	"testing"
	"time"
)

func TestChoosePort(t *testing.T) {
	const patience = 10 * time.Second
	guess, declared := Ports{Wanted: []int{8080}, Patience: patience}, Ports{Wanted: []int{3000, 22}, Declared: true, Patience: patience}
	for name, c := range map[string]struct {
		ports     Ports
		listening []int
		want      int
		after     time.Duration
	}{
		"the wanted one":          {guess, []int{80, 8080}, 8080, 0},
		"any other":               {guess, []int{4711}, 4711, 0},
		"a web port first":        {guess, []int{1234, 3000, 9229}, 3000, 0},
		"a debugger alone":        {guess, []int{9229}, 9229, patience},
		"a port of the kernel's":  {guess, []int{41234}, 41234, patience},
		"the best declared one":   {declared, []int{22, 3000}, 3000, 0},
		"ssh came first":          {declared, []int{22}, 22, patience},
		"not where it says":       {declared, []int{8000}, 8000, declaredPatience},
		"a declared metrics port": {Ports{Wanted: []int{9090}, Declared: true, Patience: patience}, []int{9090}, 9090, 0},
		"a fixed port":            {Ports{Wanted: []int{80}, Only: true}, []int{8080}, 0, time.Hour},
	} {
		listening, began, choice := map[int]listener{}, time.Now(), choice{Ports: c.ports}
		for _, port := range c.listening {
			listening[port] = listener{}
		}
		if c.after > 0 && choice.choose(listening, began)+choice.choose(listening, began.Add(c.after-1)) != 0 {
			t.Errorf("%s: chosen before %v", name, c.after)
		}
		if got := choice.choose(listening, began.Add(c.after)); got != c.want {
			t.Errorf("%s: port %d, want %d", name, got, c.want)
		}
	}
}
