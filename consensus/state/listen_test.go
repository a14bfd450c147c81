package state

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestListenIsOneServices(t *testing.T) {
	d := drive(t)
	with := func(name string, listen, port int, network api.Network) api.Service {
		return testService(name, func(s *api.Service) { s.Listen, s.Port, s.Network = listen, port, network })
	}
	file := func(services ...api.Service) Command { return Command{SyncFile: &SyncFile{Services: services}} }
	d.must(file(with("a", 5432, 5432, api.NetworkPrivate), with("b", 6379, 3000, "")))
	for want, s := range map[string]api.Service{
		"service a listens there already": with("c", 5432, 0, ""),
		"programs of service b":           with("c", 3000, 0, ""),
		"programs of service c":           with("c", 4000, 4000, ""),
		"ten listens there for service b": with("c", 0, 6379, ""),
	} {
		if got := d.fails(putService(s), api.CodeConflict); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	d.must(file(with("a", 6379, 0, ""), with("b", 5432, 0, ""))) // one write may swap them
}
