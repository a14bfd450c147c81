package state

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestCancelledRestoreFindsThePresentData(t *testing.T) {
	m := newMover(t)
	restore := Command{RestoreData: &RestoreData{Ref: ref("app", "a"), Picture: "p"}}
	cancel := Command{RestoreData: &RestoreData{Ref: ref("app", "a"), Cancel: true}}
	m.must(restore)
	m.place("n1", false)
	m.must(cancel)
	if m.is("n1", "", api.DataNone); m.instance().Desired != api.DesiredStopped {
		t.Errorf("an instance without data is %s", m.instance().Desired)
	}
	m.report(api.StateStopped, true)

	m.must(restore)
	m.must(cancel)
	m.is("n1", "", "")
	before := m.View()
	if m.must(cancel); m.View() != before {
		t.Error("the cancel of no restore changed something")
	}

	m.must(restore)
	m.place("n2", false)
	m.must(restore)
	m.is("n2", "", "backup:p@n1")
	m.must(cancel)
	m.is("n2", "", "n1")
}
