package api

import (
	"crypto/x509"
	"net/mail"
	"net/url"
	"slices"
	"strings"
	"time"
)

// ReceiverType says in which form a receiver takes alerts.
type ReceiverType string

// The types of receivers.
const (
	ReceiverWebhook      ReceiverType = "webhook"      // the JSON that Alertmanager sends, version 4
	ReceiverAlertmanager ReceiverType = "alertmanager" // an Alertmanager itself
	ReceiverSlack        ReceiverType = "slack"        // {"text": …}
	ReceiverMail         ReceiverType = "mail"
)

// ReceiverTypes lists every type.
func ReceiverTypes() []ReceiverType {
	return []ReceiverType{ReceiverWebhook, ReceiverAlertmanager, ReceiverSlack, ReceiverMail}
}

// The schemes of a mail server's URL.
const (
	SchemeSMTP         = "smtp"          // STARTTLS is required
	SchemeSMTPS        = "smtps"         // TLS from the first byte
	SchemeSMTPInsecure = "smtp+insecure" // no TLS and no login
)

// The defaults of a [Receiver].
const (
	DefaultAlertAfter  = Duration(time.Minute)
	DefaultAlertRepeat = Duration(4 * time.Hour)
)

// Receiver is where alerts are told.
type Receiver struct {
	Name string       `json:"name"`
	Type ReceiverType `json:"type"`
	// From and To are the addresses of a mail.
	From string   `json:"from,omitempty"`
	To   []string `json:"to,omitempty"`
	// Kinds and Services choose the alerts; empty means all. With Services, the receiver gets no alerts
	// about servers or the cluster.
	Kinds    []AlertKind `json:"kinds,omitempty"`
	Services []string    `json:"services,omitempty"`
	// After is how long an alert must hold before it is told, and be gone before its end is told.
	After *Duration `json:"after,omitempty"`
	// Repeat is the time after which alerts that still hold are told again.
	Repeat Duration `json:"repeat,omitempty"`
	// AllowPrivate lets the URL lead to private, loopback and link-local addresses.
	AllowPrivate bool `json:"allow_private,omitempty"`
	// CA holds further roots, in PEM, by which to trust the connection.
	CA string `json:"ca,omitempty"`
	// Secrets are in no answer. A put without a URL keeps the stored one while Type stays. A put
	// without a password keeps the stored one while the URL stays.
	Secrets ReceiverSecrets `json:"secrets,omitzero"`

	// The server writes the rest. Host is all that answers show of the URL.
	Host     string         `json:"host,omitempty"`
	Source   Source         `json:"source,omitempty"`
	Revision uint64         `json:"revision,omitempty"`
	Status   ReceiverStatus `json:"status,omitzero"`
	// SecretsRevision is the revision at which the URL or the password last changed.
	SecretsRevision uint64 `json:"secrets_revision,omitempty"`
	// DeclaredBy names the servers whose files declare it as it is.
	DeclaredBy []string `json:"declared_by,omitempty"`
	// Warnings say which of its settings have no effect.
	Warnings []string `json:"warnings,omitempty"`
}

// ReceiverSecrets lead to a receiver.
type ReceiverSecrets struct {
	// URL may name a user, for a mail server's login or HTTP's basic authentication.
	URL string `json:"url,omitempty"`
	// Password is that user's. It replaces one in the URL, and needs no escaping.
	Password string `json:"password,omitempty"`
}

// ReceiverStatus says how the deliveries to a receiver go.
type ReceiverStatus struct {
	DeliveredAt time.Time `json:"delivered_at,omitzero"`
	// TestedAt is when it last took a test message.
	TestedAt time.Time `json:"tested_at,omitzero"`
	// Problem says why the last delivery has failed. None has worked since FailingSince.
	Problem      string    `json:"problem,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
}

// SetDefaults fills every unset field with its default.
func (r *Receiver) SetDefaults() {
	if r.After == nil {
		r.After = new(DefaultAlertAfter)
	}
	setDefault(&r.Repeat, DefaultAlertRepeat)
	setDefault(&r.Source, SourceAPI)
}

// Equal reports whether two receivers have the same user-written fields, after SetDefaults. It
// ignores the secrets.
func (r *Receiver) Equal(o *Receiver) bool {
	return r.Name == o.Name && r.Type == o.Type && r.From == o.From && slices.Equal(r.To, o.To) &&
		slices.Equal(r.Kinds, o.Kinds) && slices.Equal(r.Services, o.Services) &&
		*r.After == *o.After && r.Repeat == o.Repeat && r.AllowPrivate == o.AllowPrivate && r.CA == o.CA
}

// Validate checks a receiver after SetDefaults, without its secrets.
func (r *Receiver) Validate() error {
	const day, wantAddress = Duration(24 * time.Hour), "an address such as ops@example.com"
	var c fieldChecks
	c.name("name", r.Name)
	check(&c, slices.Contains(ReceiverTypes(), r.Type), "type", r.Type, oneOf[ReceiverType](ReceiverTypes()))
	if r.Type == ReceiverMail {
		check(&c, validMailAddress(r.From), "from", r.From, wantAddress)
		check(&c, 1 <= len(r.To) && len(r.To) <= 20, "to", len(r.To), "1 to 20 addresses")
		for _, to := range r.To {
			check(&c, validMailAddress(to), "to", to, wantAddress)
		}
	} else {
		check(&c, r.From == "", "from", r.From, "none: only mail has a sender")
		check(&c, len(r.To) == 0, "to", "addresses", "none: only mail has them")
	}
	for _, kind := range r.Kinds {
		check(&c, slices.Contains(AlertKinds(), kind), "kinds", kind, oneOf[AlertKind](AlertKinds()))
	}
	check(&c, len(r.Kinds) <= 100, "kinds", len(r.Kinds), "at most 100")
	check(&c, len(r.Services) <= 100, "services", len(r.Services), "at most 100")
	for _, name := range r.Services {
		c.name("services", name)
	}
	if len(r.Services) > 0 && len(r.Kinds) > 0 && !slices.ContainsFunc(r.Kinds, AlertKind.OfService) {
		fitting := slices.DeleteFunc(AlertKinds(), func(k AlertKind) bool { return !k.OfService() })
		check(&c, false, "services", strings.Join(r.Services, ","),
			"none, since no chosen kind of alert is about a service; or add a kind that is: "+oneOf[AlertKind](fitting).String())
	}
	check(&c, 0 <= *r.After && *r.After <= day, "after", *r.After, durationRange{0, day})
	check(&c, Duration(5*time.Minute) <= r.Repeat && r.Repeat <= 365*day, "repeat", r.Repeat, durationRange{Duration(5 * time.Minute), 365 * day})
	check(&c, r.CA == "" || x509.NewCertPool().AppendCertsFromPEM([]byte(r.CA)), "ca", "no certificate", "certificates in PEM")
	check(&c, !strings.Contains(r.CA, "PRIVATE KEY"), "ca", "a private key", "certificates only")
	check(&c, len(r.CA) <= 16<<10, "ca", Size(len(r.CA)), "at most 16KiB: the system's roots are trusted anyway")
	return c.err()
}

func validMailAddress(s string) bool {
	address, err := mail.ParseAddress(s)
	return err == nil && address.Address == s && len(s) <= 254 && !strings.ContainsFunc(s, func(r rune) bool { return r > '~' })
}

// ValidateSecrets checks that the secrets fit the type. Its errors hold no secret.
func (r *Receiver) ValidateSecrets() error {
	const hidden = "(hidden)"
	schemes, want := []string{"http", "https"}, "a URL that starts with https:// or http://"
	if r.Type == ReceiverMail {
		schemes, want = []string{SchemeSMTP, SchemeSMTPS, SchemeSMTPInsecure}, "smtp://USER@HOST:PORT for STARTTLS, smtps:// for TLS, or smtp+insecure://HOST:PORT"
	}
	s := r.Secrets
	if s.URL == "" {
		return FieldErrors{{Field: "secrets.url", Want: want}}
	}
	u, err := url.Parse(s.URL)
	if err != nil || u.Hostname() == "" || !slices.Contains(schemes, u.Scheme) || len(s.URL) > 4096 || strings.Contains(s.URL, " ") {
		return FieldErrors{{Field: "secrets.url", Got: hidden, Want: want}}
	}
	var c fieldChecks
	_, inURL := u.User.Password()
	user := u.User.Username() != ""
	check(&c, len(s.Password) <= 4096, "secrets.password", hidden, "at most 4096 bytes")
	check(&c, user || s.Password == "", "secrets.url", hidden, "a user for the password, as in "+u.Scheme+"://USER@HOST")
	if r.Type == ReceiverMail {
		check(&c, strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment == "", "secrets.url", hidden, "nothing after the port; give a password with / ? or # apart from the URL")
		check(&c, !user || u.Scheme != SchemeSMTPInsecure, "secrets.url", hidden, "smtp:// or smtps:// for a login: passwords travel only encrypted")
		check(&c, !user || inURL || s.Password != "", "secrets.password", "", "the password of the URL's user")
	}
	return c.err()
}
