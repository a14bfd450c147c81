package bundle

import (
	"strings"
	"testing"
)

func TestTerraformFilesAreSuspect(t *testing.T) {
	zip := "PK\x03\x04" + strings.Repeat("\x00", 26)
	for _, tt := range []struct {
		name, head string
		secret     bool
	}{
		{"plan.out", zip + "tfplan", true},
		{"app.jar", zip + "META-INF/", false},
		{"short.zip", zip[:4], false},
		{"prod.tfvars", "key = 1", true},
		{"prod.auto.tfvars.json", "{}", true},
		{"prod.tfvars.example", "key = 1", false},
	} {
		if why := suspect(tt.name, []byte(tt.head)); (why != "") != tt.secret {
			t.Errorf("%s is taken for %q", tt.name, why)
		}
	}
}

func TestEnvFilesAreSuspect(t *testing.T) {
	for name, want := range map[string]bool{".env": true, ".env.local": true, "a/prod.env": true, ".envrc": true, ".env.example": false, "config.env.js": false} {
		if why := suspect(name, []byte("A=1")); (why != "") != want {
			t.Errorf("%s: got %q", name, why)
		}
	}
}

func TestKeyOfBackupsIsSuspect(t *testing.T) {
	key := "AGE-SECRET-KEY-1" + strings.Repeat("Q", 58) + "\r\n"
	utf16 := "\xff\xfe" + strings.ReplaceAll(key, "", "\x00")[1:]
	for text, want := range map[string]bool{key: true, utf16: true, "AGE-SECRET-KEY-1…": false} {
		if got := suspect("backup.key", []byte(text)); (got != "") != want {
			t.Errorf("%q: got %q", text, got)
		}
	}
}
