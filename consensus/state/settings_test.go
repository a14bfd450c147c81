package state

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func putSettings(id string, s *api.Settings) Command {
	return putInstance(testInstance("app", id, func(i *api.Instance) { i.Settings = s }))
}

func sealedKey(value string) *api.Settings {
	return &api.Settings{SecretEnv: []string{"KEY"}, Sealed: map[string]string{"KEY": value}}
}

// settingsOfA returns the settings of app:a, which must have these keys.
func (d *driven) settingsOfA(keys string) *api.Settings {
	d.t.Helper()
	i, _ := d.View().Instance(ref("app", "a"))
	if got := strings.Join(i.Settings.Keys(), " "); got != keys {
		d.t.Fatalf("the settings are %q, want %q", got, keys)
	}
	return i.Settings
}

func TestSettingsStayUnlessNamed(t *testing.T) {
	d := drive(t)
	d.must(putService(testService("app")))
	d.fails(putSettings("a", sealedKey("")), api.CodeInvalid)
	d.must(putSettings("a", sealedKey("s1:x")))
	was := d.settingsOfA("env.KEY")
	d.must(putInstance(testInstance("app", "a", func(i *api.Instance) { i.Desired = api.DesiredStopped })))
	d.must(putSettings("a", was.Redacted()))
	if is := d.settingsOfA("env.KEY"); !is.Equal(was) || is.Revision != was.Revision {
		t.Errorf("%+v became %+v", was, is)
	}
	d.must(putSettings("a", &api.Settings{}))
	if is := d.settingsOfA(""); is != nil {
		t.Errorf("empty settings are stored: %+v", is)
	}
	d.must(putFleet("app", "f", 1))
	d.fails(putSettings("f-0", &api.Settings{CPULimit: 1}), api.CodeConflict)
}

func TestFileOwnsOnlyItsSettings(t *testing.T) {
	d := drive(t)
	file := func(node string, s *api.Settings) {
		c := &SyncFile{Node: node, Services: []api.Service{testService("app")}, Instances: []api.Ref{ref("app", "a")}}
		if s != nil {
			c.Settings = []DeclaredSettings{{ref("app", "a"), *s}}
		}
		d.must(Command{SyncFile: c})
	}
	file("n1", &api.Settings{Env: map[string]string{"A": "1"}, CPULimit: 50})
	declared := d.settingsOfA("env.A cpu_limit")
	d.fails(putSettings("a", &api.Settings{}), api.CodeConflict)
	d.fails(putSettings("a", declared.With(&api.Settings{CPULimit: 60})), api.CodeConflict)
	d.must(putSettings("a", declared.With(sealedKey("s1:x"))))

	file("n1", &api.Settings{CPULimit: 70})
	d.settingsOfA("env.KEY cpu_limit")
	before := d.View()
	if file("n1", &api.Settings{CPULimit: 70}); d.View() != before {
		t.Error("the same file changed the state")
	}
	file("n1", nil)
	d.settingsOfA("env.KEY")

	file("n1", &api.Settings{CPULimit: 70})
	file("n2", nil)
	file("n2", nil)
	d.settingsOfA("env.KEY cpu_limit")
}

func TestSettingsDuringARotation(t *testing.T) {
	d := drive(t)
	d.must(putService(testService("app")))
	d.must(putSettings("a", sealedKey("old:x")))
	d.must(Command{PutSecret: &PutSecret{Phase: api.SecretUse, IDs: []string{"new", "old"}}})
	d.fails(putSettings("a", sealedKey("old:y")), api.CodeUnavailable)
	d.must(putSettings("a", sealedKey("old:x").With(&api.Settings{CPULimit: 1})))
	was := d.settingsOfA("env.KEY cpu_limit")
	d.must(Command{Reseal: &Reseal{Values: []Resealed{
		{ref("app", "a"), "KEY", "old:x", "new:x"},
		{ref("app", "a"), "KEY", "old:earlier", "new:earlier"},
		{ref("app", "gone"), "KEY", "old:x", "new:x"},
	}}})
	if is := d.settingsOfA("env.KEY cpu_limit"); is.Sealed["KEY"] != "new:x" || is.Revision != was.Revision || was.Sealed["KEY"] != "old:x" {
		t.Errorf("%+v became %+v", was, is)
	}
}
