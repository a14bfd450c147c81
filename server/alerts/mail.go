package alerts

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/smtp"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

var mailPorts = map[string]string{api.SchemeSMTP: "587", api.SchemeSMTPS: "465", api.SchemeSMTPInsecure: "25"}

// boundedConn ends after maxAnswer bytes. Package smtp reads answers of any length.
type boundedConn struct {
	net.Conn
	from io.Reader
}

func (c boundedConn) Read(p []byte) (int, error) { return c.from.Read(p) }

func sendMail(ctx context.Context, r *api.Receiver, u *url.URL, m *message) error {
	raw, err := dialer(r.AllowPrivate).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), mailPorts[u.Scheme])))
	if err != nil {
		return err
	}
	defer raw.Close() //nolint:errcheck // the server has answered, or nothing counts
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conn, secure := net.Conn(boundedConn{raw, io.LimitReader(raw, maxAnswer)}), tlsConfig(r)
	if secure.ServerName = u.Hostname(); u.Scheme == api.SchemeSMTPS {
		conn = tls.Client(conn, secure)
	}
	c, err := smtp.NewClient(conn, u.Hostname())
	if err == nil {
		err = c.Hello(domainOf(r.From))
	}
	if err != nil {
		return fmt.Errorf("greet: %w", err)
	}
	if u.Scheme == api.SchemeSMTP {
		if ok, _ := c.Extension("STARTTLS"); !ok {
			return errors.New("the server offers no STARTTLS: use smtps:// for TLS, or smtp+insecure:// for none")
		}
		if err := c.StartTLS(secure); err != nil {
			return fmt.Errorf("start TLS: %w", err)
		}
	}
	if u.User.Username() != "" {
		if err := logIn(c, u); err != nil {
			return err
		}
	}
	return submit(c, r, m)
}

func domainOf(address string) string { return address[strings.LastIndexByte(address, '@')+1:] }

func logIn(c *smtp.Client, u *url.URL) error {
	user := u.User.Username()
	password, _ := u.User.Password()
	_, offered := c.Extension("AUTH")
	var auth smtp.Auth
	switch ways := strings.Fields(strings.ToUpper(offered)); {
	case slices.Contains(ways, "PLAIN"):
		auth = smtp.PlainAuth("", user, password, u.Hostname())
	case slices.Contains(ways, "LOGIN"):
		auth = &loginAuth{answers: []string{user, password}}
	default:
		return errors.New("the server offers neither AUTH PLAIN nor AUTH LOGIN: remove the user from the URL, or use another port")
	}
	err := c.Auth(auth)
	if e, ok := errors.AsType[*textproto.Error](err); ok { // its text may repeat the password, encoded
		return fmt.Errorf("the server refuses the login with %d: check user and password", e.Code)
	}
	if err != nil {
		return errors.New("the server has broken off the login")
	}
	return nil
}

// loginAuth is AUTH LOGIN, the only way with a password that Microsoft's servers offer.
type loginAuth struct{ answers []string }

// Start implements smtp.Auth.
func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

// Next implements smtp.Auth.
func (a *loginAuth) Next(_ []byte, more bool) ([]byte, error) {
	if !more {
		return nil, nil
	}
	if len(a.answers) == 0 {
		return nil, errors.New("the server asks for more than user and password")
	}
	answer := a.answers[0]
	a.answers = a.answers[1:]
	return []byte(answer), nil
}

// partlyError says that a mail has gone to some of its addresses only.
type partlyError string

func (e partlyError) Error() string { return string(e) }

// submit sends to the addresses that the server accepts. One closed mailbox must not silence the others.
func submit(c *smtp.Client, r *api.Receiver, m *message) error {
	if err := c.Mail(r.From); err != nil {
		return fmt.Errorf("send from %s: %w", r.From, err)
	}
	var refusals []string
	for _, to := range r.To {
		err := c.Rcpt(to)
		if _, refused := errors.AsType[*textproto.Error](err); refused {
			refusals = append(refusals, fmt.Sprintf("send to %s: %v", to, err))
		} else if err != nil {
			return fmt.Errorf("send to %s: %w", to, err)
		}
	}
	if len(refusals) == len(r.To) {
		return errors.New(strings.Join(refusals, "; "))
	}
	w, err := c.Data()
	if err == nil {
		_, err = w.Write(m.mail(r))
		err = cmp.Or(err, w.Close())
	}
	if err != nil {
		return fmt.Errorf("send the mail: %w", err)
	}
	_ = c.Quit() // the server has taken the mail
	if len(refusals) > 0 {
		return partlyError("only the other addresses have the mail: " + strings.Join(refusals, "; "))
	}
	return nil
}

func (m *message) mail(r *api.Receiver) []byte {
	var b bytes.Buffer
	for _, h := range [][2]string{
		{"From", r.From},
		{"To", strings.Join(r.To, ",\r\n ")},
		{"Subject", mime.QEncoding.Encode("utf-8", m.subject())},
		{"Date", m.At.Format(time.RFC1123Z)},
		{"Message-ID", "<" + rand.Text() + "@" + domainOf(r.From) + ">"},
		{"Auto-Submitted", "auto-generated"},
		{"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"},
		{"Content-Transfer-Encoding", "quoted-printable"},
	} {
		b.WriteString(h[0] + ": " + h[1] + "\r\n")
	}
	b.WriteString("\r\n")
	w := quotedprintable.NewWriter(&b)
	_, _ = io.WriteString(w, m.text()) // a buffer takes everything
	_ = w.Close()
	return b.Bytes()
}
