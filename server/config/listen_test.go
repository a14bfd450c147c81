package config

import (
	"strings"
	"testing"
)

func TestListenPorts(t *testing.T) {
	for text, want := range map[string]string{
		"listen = 8080": ":3: service.a.listen: got 8080",
		"listen = 7947": "a port on which ten itself does not listen",
		"listen = 5432\n[service.b]\ncommand = \"true\"\nlisten = 5432": "service a listens there already",
	} {
		dir := write(t, map[string]string{fileName: oneService + text})
		if _, err := Load(options(dir)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
