package typed

import "testing"

func TestVariable(t *testing.T) {
	env := map[string]string{"TEN_TOKEN": "a", "TENEMENT_TOKEN": "b", "TEN_PORT": "c", "TENEMENT_SERVER": "d", "TEN_COLOR": "e"}
	for name, want := range map[string]string{
		"TEN_TOKEN": "TEN_TOKEN", "TENEMENT_TOKEN": "TENEMENT_TOKEN", "TENEMENT_PORT": "TEN_PORT",
		"TEN_ENDPOINTS": "TENEMENT_SERVER", "TEN_CA": "TEN_CA", "NO_COLOR": "NO_COLOR",
	} {
		if value, from := Variable(func(n string) string { return env[n] }, name); from != want || value != env[want] {
			t.Errorf("%s: got %q from %s, want the value of %s", name, value, from, want)
		}
	}
}
