package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// Alert is [alert.NAME]: an [api.Receiver] whose secrets and roots may be in files.
type Alert struct {
	api.Receiver
	URLFile      string `json:"url_file,omitempty"`
	PasswordFile string `json:"password_file,omitempty"`
	CAFile       string `json:"ca_file,omitempty"`
}

var alertKeys = []key[Alert]{
	word("type", "the form of the messages", func(a *Alert) *api.ReceiverType { return &a.Type }).wants(oneOf(api.ReceiverTypes())),
	text("url", "where they go; a secret", func(a *Alert) *string { return &a.Secrets.URL }).in("secrets.url"),
	text("url_file", "file with the URL, in the place of `url`", func(a *Alert) *string { return &a.URLFile }),
	text("password_file", "file with the password of the URL's user", func(a *Alert) *string { return &a.PasswordFile }).in("secrets.password"),
	text("from", "mail: the sender's address", func(a *Alert) *string { return &a.From }),
	list("to", "mail: the addresses", func(a *Alert) *[]string { return &a.To }),
	list("kinds", "only these kinds of alerts", func(a *Alert) *[]api.AlertKind { return &a.Kinds }),
	list("services", "only alerts about these services", func(a *Alert) *[]string { return &a.Services }),
	duration("after", "how long an alert must hold until it is told; default `"+api.DefaultAlertAfter.String()+"`", time.Second, 0,
		func(a *Alert) *api.Duration { return filled(&a.After) }),
	duration("repeat", "when it is told again; default `"+api.DefaultAlertRepeat.String()+"`", time.Second, 5*time.Minute,
		func(a *Alert) *api.Duration { return &a.Repeat }),
	truth("allow_private", "the URL may lead to a private, loopback or link-local address", func(a *Alert) *bool { return &a.AllowPrivate }),
	text("ca_file", "file with further roots by which to trust the connection", func(a *Alert) *string { return &a.CAFile }).in("ca"),
}

// Read returns the receiver with what its files hold. Its errors hold no secret.
func (a *Alert) Read() (api.Receiver, error) {
	r := a.Receiver
	url, urlErr := readTLSFile("the receiver's URL", a.URLFile)
	password, passwordErr := readTLSFile("the receiver's password", a.PasswordFile)
	ca, caErr := readTLSFile("the receiver's roots", a.CAFile)
	r.Secrets.URL, r.Secrets.Password, r.CA = typed.Text(cmp.Or(url, r.Secrets.URL)), strings.TrimRight(password, "\r\n"), ca
	return r, cmp.Or(urlErr, passwordErr, caErr)
}

// Receivers returns the receivers of the file's [alert.NAME] tables.
func (c *Config) Receivers() (all []api.Receiver, _ error) {
	for i := range c.Alerts {
		r, err := c.Alerts[i].Read()
		if err != nil {
			return nil, fmt.Errorf("declare receiver %s: %w", r.Name, err)
		}
		all = append(all, r)
	}
	return all, nil
}

// AlertSecretFiles returns the files of the [alert.NAME] tables that programs must not see.
func (c *Config) AlertSecretFiles() (names []string) {
	for i := range c.Alerts {
		names = append(names, c.Alerts[i].URLFile, c.Alerts[i].PasswordFile)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

func redactedAlerts(all []Alert) []Alert {
	all = slices.Clone(all)
	for i := range all {
		if all[i].Secrets.URL != "" {
			all[i].Secrets.URL = "(hidden)"
		}
	}
	return all
}

func (l *loader) readAlerts() {
	const want = "a table for each receiver, such as [alert.ops]"
	tables, ok := l.doc.root["alert"].(map[string]any)
	if v := l.doc.root["alert"]; !ok && v != nil {
		l.add([]string{"alert"}, kindOf(v), want, "")
	}
	if len(tables) > 0 && l.pushed {
		l.notes = append(l.notes, "[alert] counts only in a server's own file: 'ten alerts set' names a receiver")
	}
	for _, name := range sortedKeys(tables) {
		path, before := []string{"alert", name}, len(l.problems)
		values, ok := tables[name].(map[string]any)
		if !ok {
			l.add(path, kindOf(tables[name]), want, "") // the value may be a URL
			continue
		}
		a := Alert{Receiver: api.Receiver{Name: name, Source: api.SourceFile}}
		readTable(l, path, "", values, alertKeys, &a, func(string) {})
		for _, file := range []*string{&a.URLFile, &a.PasswordFile, &a.CAFile} {
			if *file != "" {
				*file = l.abs(l.dir, *file)
			}
		}
		a.To, a.Kinds, a.Services = orNil(a.To), orNil(a.Kinds), orNil(a.Services)
		a.SetDefaults()
		if len(l.problems) == before {
			l.checkAlert(path, &a)
		}
		l.cfg.Alerts = append(l.cfg.Alerts, a)
	}
}

func orNil[T any](list []T) []T { return append([]T(nil), list...) }

func (l *loader) checkAlert(path []string, a *Alert) {
	if a.URLFile != "" && a.Secrets.URL != "" {
		l.add(path, "url and url_file", "one of them", "")
	}
	r, err := a.Receiver, error(nil)
	if !l.elsewhere && !l.pushed {
		if !l.checkAlertFiles(path, a) {
			return
		}
		if r, err = a.Read(); err != nil { // a file has changed just now
			l.add(path, "files that can't be read", "readable ones", err.Error())
			return
		}
		err = r.ValidateSecrets()
	}
	for _, f := range api.FieldsOf(cmp.Or(r.Validate(), err)) {
		at := path
		if f.Field == "secrets.url" && a.URLFile != "" {
			f.Field = "url_file"
		}
		if i := slices.IndexFunc(alertKeys, func(k key[Alert]) bool { return k.field == f.Field }); i >= 0 {
			at = append(slices.Clone(path), alertKeys[i].name)
		}
		l.add(at, quoted(f.Got), f.Want, "")
	}
}

// checkAlertFiles reports whether all files of a table can be read.
func (l *loader) checkAlertFiles(path []string, a *Alert) bool {
	before := len(l.problems)
	for _, f := range []struct{ key, name, holds string }{
		{"url_file", a.URLFile, "the URL"}, {"password_file", a.PasswordFile, "the password"}, {"ca_file", a.CAFile, "certificates in PEM"},
	} {
		if _, err := readTLSFile(f.holds, f.name); err != nil {
			cause := "it is empty"
			if inner := errors.Unwrap(err); inner != nil {
				cause = inner.Error()
			}
			l.add(append(slices.Clone(path), f.key), shownFile(f.name, f.key == "password_file"), "a readable file with "+f.holds, cause)
		}
	}
	return len(l.problems) == before
}

// shownFile hides the name of a missing file if that may be the secret itself, given by mistake. A
// URL or a key is told by its looks, and a password is not.
func shownFile(name string, ofPassword bool) string {
	if _, err := os.Lstat(name); err == nil || !ofPassword && !strings.Contains(filepath.ToSlash(name[len(filepath.VolumeName(name)):]), ":/") && !strings.Contains(name, "\n") {
		return strconv.Quote(name)
	}
	if _, err := os.Stat(filepath.Dir(name)); err == nil {
		return "a name in " + filepath.Dir(name) + " that may be the secret itself"
	}
	return "a name that may be the secret itself"
}
