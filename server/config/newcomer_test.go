package config

import (
	"encoding/binary"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

const oneService = "[service.a]\ncommand = \"app\"\n"

func TestUTF16(t *testing.T) {
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		var data []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + oneService + "env.A = \"é🏠\"\r\n")) {
			data = order.AppendUint16(data, unit)
		}
		if c, _ := load(t, string(data)); c.Services[0].Env["A"] != "é🏠" {
			t.Errorf("%v: got %+v", order, c.Services[0])
		}
		if _, _, err := Parse(data[2:], ""); err == nil || !strings.Contains(err.Error(), "UTF-16") {
			t.Errorf("%v without a mark: got %v", order, err)
		}
	}
}

func TestNoBackoff(t *testing.T) {
	const ms = time.Millisecond
	for text, want := range map[string][2]time.Duration{
		"[settings]\nbackoff_base_ms = 0\n" + oneService:                          {ms, ms},
		"[settings]\nbackoff_max_ms = 0\n" + oneService:                           {ms, ms},
		oneService + "backoff_base_ms = 0":                                        {ms, ms},
		"[settings]\nbackoff_base_ms = 0\n" + oneService + "backoff_base_ms = 50": {50 * ms, time.Minute},
	} {
		c, _ := load(t, text)
		if s := c.Services[0]; [2]time.Duration{s.BackoffBase.Std(), s.BackoffMax.Std()} != want {
			t.Errorf("%s: got %v to %v, want %v", text, s.BackoffBase, s.BackoffMax, want)
		}
	}
}

func TestShortVariables(t *testing.T) {
	c, _ := load(t, "", "TEN_PORT=81", "TEN_DOMAIN=a.example", "TENEMENT_DOMAIN=b.example", "TENEMENT_CA=x", "TENEMENT_ENDPOINTS=x", "TEN_OTHER=x")
	if c.Port != 81 || c.Domain != "b.example" || len(c.Warnings) > 0 {
		t.Errorf("got %+v", c)
	}
	_, err := Load(options(t.TempDir(), "TEN_PORT=x", "TEN_CONFIG=other.toml"))
	if err == nil || !strings.Contains(err.Error(), "TEN_PORT: got") || !strings.Contains(err.Error(), "other.toml") {
		t.Errorf("got %v", err)
	}
}

func TestFixedPorts(t *testing.T) {
	c, _ := load(t, oneService+"port = 3000\n[instances]\na = [\"x\", \"y\", \"z\"]")
	if c.Services[0].Port != 3000 || len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "a:x and a:y both need port 3000") {
		t.Errorf("got port %d and the warnings %q", c.Services[0].Port, c.Warnings)
	}
	dir := write(t, map[string]string{fileName: oneService + "port = 8080"})
	if _, err := Load(options(dir)); err == nil || !strings.Contains(err.Error(), ":3: service.a.port: got 8080") {
		t.Errorf("got %v", err)
	}
	if _, err := Load(options(dir, "TENEMENT_BIND=127.0.0.2")); err != nil {
		t.Errorf("with ten at another address: %v", err)
	}
}

func TestWritableAsTyped(t *testing.T) {
	if c, _ := load(t, oneService+`writable = ["./media/", "var/db"]`); strings.Join(c.Services[0].Writable, " ") != "media var/db" {
		t.Errorf("got %q", c.Services[0].Writable)
	}
}

func TestLikeliestKeys(t *testing.T) {
	for key, want := range map[string]string{
		"comand": "command", "cmd": "command", "idle": "idle_timeout", "timeout": "idle_timeout", "environment": "env",
		"healthcheck": "health", "memory": "memory_limit_mb", "cwd": "workdir", "writeable": "writable", "volumes": "writable",
	} {
		if got := likeliest(key, firstParts("", names(serviceKeys))); len(got) != 3 || got[0] != want {
			t.Errorf("%s: got %q, want three with %s first", key, got, want)
		}
	}
}

// Every example of the manual is a whole file that loads without a warning.
func TestDocsExamples(t *testing.T) {
	text, err := os.ReadFile("../../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile("(?s)```toml\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	if len(examples) == 0 {
		t.Fatal("found no example")
	}
	for _, m := range examples {
		if c, _ := load(t, m[1]); len(c.Services) == 0 || len(c.Warnings) > 0 {
			t.Errorf("%s: %d services, warnings %q", m[1], len(c.Services), c.Warnings)
		}
	}
}
