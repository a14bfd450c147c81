// Package smtptest is a mail server on the loopback interface, for tests.
package smtptest

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"strings"
	"sync"
	"testing"
)

// Config says what a server offers.
type Config struct {
	StartTLS, TLS bool
	// Auth is PLAIN or LOGIN. The server then takes mail only after a login with User and Password.
	Auth, User, Password string
}

// Mail is a mail that has arrived, decoded.
type Mail struct {
	To            []string
	Header        mail.Header
	Subject, Body string
	Encrypted     bool
}

// Server runs until the test ends. It has every mailbox but nobody@.
type Server struct {
	Addr  string
	CA    string // PEM
	Mails chan Mail

	cfg    Config
	secure *tls.Config
}

// Start starts a server.
func Start(t testing.TB, cfg Config) *Server {
	t.Helper()
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{
		Addr: l.Addr().String(), CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})),
		Mails: make(chan Mail, 1000), cfg: cfg, secure: &tls.Config{Certificates: web.TLS.Certificates, MinVersion: tls.VersionTLS12},
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wg.Go(func() { s.serve(conn); _ = conn.Close() })
		}
	})
	return s
}

func (s *Server) serve(conn net.Conn) {
	m, known := Mail{Encrypted: s.cfg.TLS}, s.cfg.Auth == ""
	if s.cfg.TLS {
		conn = tls.Server(conn, s.secure)
	}
	c := textproto.NewConn(conn)
	for answer := "220 ready"; c.PrintfLine("%s", answer) == nil; {
		line, err := c.ReadLine()
		if err != nil {
			return
		}
		answer = "250 ok"
		switch verb, rest, _ := strings.Cut(line, " "); {
		case verb == "EHLO" && s.cfg.StartTLS && !m.Encrypted:
			answer = "250-hello\r\n250 STARTTLS"
		case verb == "EHLO" && s.cfg.Auth != "":
			answer = "250-hello\r\n250 AUTH " + s.cfg.Auth
		case verb == "STARTTLS":
			_ = c.PrintfLine("220 go on")
			c, m.Encrypted = textproto.NewConn(tls.Server(conn, s.secure)), true
			_, _ = c.ReadLine() // EHLO again
			answer = "250-hello\r\n250 AUTH " + s.cfg.Auth
		case verb == "AUTH":
			if answer, known = "535 wrong: "+rest, s.logIn(c, rest); known {
				answer = "235 welcome"
			}
		case verb == "QUIT":
			answer = "221 bye"
		case verb != "EHLO" && !known:
			answer = "530 log in first"
		case verb == "RCPT" && strings.HasPrefix(rest, "TO:<nobody@"):
			answer = "550 no such mailbox"
		case verb == "RCPT":
			m.To = append(m.To, strings.Trim(strings.TrimPrefix(rest, "TO:"), "<>"))
		case verb == "DATA":
			if err := s.take(c, m); err != nil {
				answer = "554 " + err.Error()
			}
		}
	}
}

func (s *Server) logIn(c *textproto.Conn, request string) bool {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	ask := func(question string) string {
		_ = c.PrintfLine("334 %s", encode(question))
		line, _ := c.ReadLine()
		return line
	}
	if s.cfg.Auth == "LOGIN" {
		return request == "LOGIN" && ask("Username:") == encode(s.cfg.User) && ask("Password:") == encode(s.cfg.Password)
	}
	return request == "PLAIN "+encode("\x00"+s.cfg.User+"\x00"+s.cfg.Password)
}

func (s *Server) take(c *textproto.Conn, m Mail) error {
	_ = c.PrintfLine("354 go on")
	text, err := c.ReadDotBytes()
	if err != nil {
		return err
	}
	parsed, err := mail.ReadMessage(bytes.NewReader(text))
	if err != nil {
		return err
	}
	body, err := io.ReadAll(quotedprintable.NewReader(parsed.Body))
	if err != nil {
		return err
	}
	if m.Subject, err = new(mime.WordDecoder).DecodeHeader(parsed.Header.Get("Subject")); err != nil {
		return err
	}
	m.Header, m.Body = parsed.Header, string(body)
	s.Mails <- m
	return nil
}
