package config

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const alerted = `
[alert.chat]
type = "slack"
url = "https://chat.test/SECRET"
kinds = ["error_rate"]
services = ["a"]
after = 0
repeat = "12h"
allow_private = true

[alert.ops]
type = "mail"
url = "smtp+insecure://mail.test"
from = "ten@a.test"
to = ["ops@a.test"]
`

func TestAlertURLsAreRedacted(t *testing.T) {
	c, _ := load(t, alerted)
	asJSON, err := json.Marshal(c.Redacted())
	if shown := string(asJSON) + string(c.Redacted().Render()); err != nil || strings.Contains(shown, "SECRET") {
		t.Errorf("%v: %s", err, shown)
	}
	if all, err := c.Receivers(); err != nil || all[0].Secrets.URL != "https://chat.test/SECRET" || *all[0].After != 0 || all[1].After.String() != "1m" {
		t.Errorf("%+v, %v", all, err)
	}
}

func TestAlertFiles(t *testing.T) {
	const mail = "[alert.a]\ntype = 'mail'\nfrom = 'a@b.test'\nto = ['c@b.test']\n"
	for text, want := range map[string]string{
		mail + "url_file = 'url'\npassword_file = 'password'":                   "",
		mail + "url_file = 'url'":                                               "alert.a.password_file",
		mail + "url_file = 'password'":                                          "alert.a.url_file",
		mail + "url_file = 'https://SECRET'":                                    "no such file",
		mail + "url = 'https://b.test/SECRET'":                                  ":5: alert.a.url",
		mail + "url = 'smtp+insecure://u:SECRET@b.test'":                        "only encrypted",
		mail + "url = 'smtp://b.test'\nurl_file = 'url'":                        "one of them",
		mail + "url = 'smtp://b.test'\nkinds = ['down']":                        "server_down",
		mail + "url_file = 'absent.url'":                                        `absent.url", want a readable file with the URL (no such file`,
		mail + "url = 'smtp://b.test'\nca_file = 'absent'":                      ":6: alert.a.ca_file",
		mail + "url_file = 'url'\npassword_file = 'SECRET'":                     ":6: alert.a.password_file",
		mail + "url = 'smtp://b.test'\nkinds = ['disk_full']\nservices = ['a']": ":7: alert.a.services",
		"[alert]\nurl = 'https://b.test/SECRET'":                                "[alert.ops]",
		"[alert.a]\nurl = 'https://b.test/SECRET'":                              "alert.a.type",
	} {
		dir := t.TempDir()
		for name, content := range map[string]string{fileName: text, "url": "\ufeffsmtp://u@b.test\r\n", "password": " SECRET \r\n"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c, err := Load(Options{File: fileName, Dir: dir})
		if want != "" {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
				t.Errorf("%s\ngot %v, want %q", text, err, want)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		all, err := c.Receivers()
		if err != nil || all[0].Secrets.URL != "smtp://u@b.test" || all[0].Secrets.Password != " SECRET " || len(c.AlertSecretFiles()) != 2 {
			t.Errorf("%+v, %v", all, err)
		}
	}
}
