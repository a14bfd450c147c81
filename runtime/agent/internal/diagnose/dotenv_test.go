package diagnose

import (
	"slices"
	"testing"
)

const dotenv = "MODE=production\nKEY=first one # note\r\nexport TOKEN = \"sec\\\"ond\"\nPASS='two\nlines'\nDSN=https://0123456789abcdef0123@host\n"

func TestSecretsIn(t *testing.T) {
	if got, want := secretsIn(dotenv), []string{"first one", `sec"ond`, "lines", "two", "0123456789abcdef0123"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzSecretsIn(f *testing.F) {
	f.Add(dotenv)
	f.Fuzz(func(t *testing.T, text string) {
		if slices.Contains(secretsIn(text), "") {
			t.Error("an empty secret would match everywhere")
		}
	})
}
