package typed

import (
	"maps"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

const envSample = "# comment\r\n\nexport A = a b # c\nB=p#$x=\nC='1\\n\n2' # c\nD=\"1\\n\\\" # 2\"\nE=\nF= # c\nG=#fff"

func TestEnv(t *testing.T) {
	want := map[string]string{"A": "a b", "B": "p#$x=", "C": "1\\n\n2", "D": "1\n\" # 2", "E": "", "F": "", "G": "#fff"}
	if got, err := Env(envSample); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	for _, bad := range []string{"sesame", "A='sesame", `A="x"sesame`, "=sesame"} {
		if _, err := Env("X='1\n2'\n" + bad); err == nil || !strings.Contains(err.Error(), "line 3") || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: got %v", bad, err)
		}
	}
}

// Any text yields valid names or an error, and survives as a quoted value.
func FuzzEnv(f *testing.F) {
	f.Add(envSample)
	f.Add("A=\"\\")
	f.Fuzz(func(t *testing.T, text string) {
		env, _ := Env(text)
		for name := range env {
			if !regexp.MustCompile("^" + NamePattern + "$").MatchString(name) {
				t.Errorf("name %q", name)
			}
		}
		env, err := Env(`A="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(text) + `"`)
		if utf8.ValidString(text) && (err != nil || env["A"] != text) {
			t.Errorf("got %q, %v", env, err)
		}
	})
}
