package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
)

const (
	joinPath    = "/join"
	joinName    = "join.tenement"
	joinTimeout = 15 * time.Second // for one address; redeeming a ticket is a write of the cluster
	maxJoinBody = 4 << 10
)

// joinRequest is what a new node with a ticket sends; joinAnswer is what it gets.
type joinRequest struct {
	ID     string `json:"id"`
	Secret string `json:"secret"`
}

type joinAnswer struct {
	Secrets []string `json:"secrets"` // the primary first
}

func (t *Transport) newJoinServer() *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	s := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !t.handlers.enter() {
				writeProblem(w, api.Errorf(api.CodeUnavailable, "this node is shutting down"))
				return
			}
			defer t.handlers.leave()
			t.cfg.JoinHandler.ServeHTTP(w, r)
		}),
		Protocols:      protocols,
		ReadTimeout:    5 * time.Second,
		WriteTimeout:   joinTimeout,
		MaxHeaderBytes: 4 << 10,
		ErrorLog:       slog.NewLogLogger(t.cfg.Logger.Handler(), slog.LevelDebug),
		BaseContext:    func(net.Listener) context.Context { return t.requests },
	}
	s.SetKeepAlivesEnabled(false)
	return s
}

// JoinHandler returns a handler for [Config.JoinHandler]. It gives the secrets of k to a node
// whose ticket redeem accepts. redeem gets the ticket's id and hash, must compare the hash in
// constant time, and counts the use. The joiner is told its *api.Error.
func JoinHandler(k *secret.Keyring, redeem func(ctx context.Context, id string, hash [32]byte) error) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+joinPath, func(w http.ResponseWriter, r *http.Request) {
		var in joinRequest
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxJoinBody)).Decode(&in); err != nil {
			writeProblem(w, api.Errorf(api.CodeInvalid, "the request is malformed"))
			return
		}
		ticket, err := secret.ParseTicket(in.ID, in.Secret)
		if err != nil {
			writeProblem(w, api.Errorf(api.CodeUnauthenticated, "the join token is malformed"))
			return
		}
		if err := redeem(r.Context(), ticket.ID(), ticket.Hash()); err != nil {
			writeProblem(w, err)
			return
		}
		var out joinAnswer
		for _, s := range k.Secrets() {
			out.Secrets = append(out.Secrets, s.Reveal())
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(out) // the joiner may have gone
	})
	return mux
}

// FetchSecrets returns the cluster's secrets, the primary first, for a join token: the secret in
// it, or those that a node of the cluster gives for its ticket. Before it sees the ticket, that
// node must prove with the CA in the token that it is of the cluster.
func FetchSecrets(ctx context.Context, token secret.JoinToken) ([]secret.Secret, error) {
	if !token.Secret.IsZero() {
		return []secret.Secret{token.Secret}, nil
	}
	if token.Ticket.IsZero() || len(token.CA) < hintSize || len(token.Addresses) == 0 {
		return nil, errors.New("fetch cluster secret: the join token is empty")
	}
	var errs []error
	for _, address := range token.Addresses {
		secrets, err := fetchFrom(ctx, address, token)
		if err == nil {
			return secrets, nil
		}
		errs = append(errs, fmt.Errorf("ask %s: %w", address, err))
		if _, refused := errors.AsType[*api.Error](err); refused && api.CodeOf(err) != api.CodeUnavailable {
			break // the others would say the same
		}
		if ctx.Err() != nil {
			break
		}
	}
	return nil, fmt.Errorf("fetch cluster secret: %w", errors.Join(errs...))
}

func fetchFrom(ctx context.Context, address string, token secret.JoinToken) ([]secret.Secret, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	body, err := json.Marshal(joinRequest{ID: token.Ticket.ID(), Secret: token.Ticket.Reveal()})
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+joinName+joinPath, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 5 * time.Second}, Config: pinned(token.CA)}
	client := &http.Transport{
		DialTLSContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, address)
		},
		DisableKeepAlives: true,
	}
	resp, err := client.RoundTrip(request)
	if err != nil {
		return nil, explain(err)
	}
	defer func() { _ = resp.Body.Close() }()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxJoinBody))
	if err != nil {
		return nil, explain(err)
	}
	if resp.StatusCode != http.StatusOK {
		var p api.Problem
		if err := json.Unmarshal(b, &p); err != nil || p.Code == "" {
			return nil, fmt.Errorf("it answered %s", resp.Status)
		}
		switch err := p.Err(); p.Code {
		case api.CodeForbidden, api.CodeUnauthenticated:
			return nil, fmt.Errorf("%w: %s", err, cure)
		default:
			return nil, err
		}
	}
	return readAnswer(b, token.CA)
}

// IsOf returns nil if the server at the address is of the cluster whose CA has the fingerprint.
func IsOf(ctx context.Context, address, fingerprint string) error {
	dialer := tls.Dialer{Config: pinned(fingerprint)}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return explain(err)
	}
	return c.Close()
}

// readAnswer returns the secrets of an answer. One of them must be that of the CA.
func readAnswer(b []byte, fingerprint string) ([]secret.Secret, error) {
	var answer joinAnswer
	if err := json.Unmarshal(b, &answer); err != nil {
		return nil, errors.New("its answer is malformed")
	}
	var secrets []secret.Secret
	for _, text := range answer.Secrets {
		s, err := secret.Parse(text)
		if err != nil {
			return nil, fmt.Errorf("its answer: %w", err)
		}
		secrets = append(secrets, s)
	}
	k, err := secret.NewKeyring(secrets...)
	if err != nil {
		return nil, fmt.Errorf("its answer: %w", err)
	}
	for _, ca := range k.CAs() {
		if ca.Fingerprint() == fingerprint {
			return secrets, nil
		}
	}
	return nil, errors.New("its answer holds no secret of the CA that the join token names")
}

// errPin means that the server does not have the CA of the token.
var errPin = errors.New("it is not of the cluster that the join token is for, or that cluster's secret was replaced since the token was made: " + cure)

// cure is what to do about a worthless join token.
const cure = "make a new one, with 'ten join-token' on a server of the cluster"

// pinned returns a TLS configuration that accepts only servers of the CA with the fingerprint.
// The server must send the CA too, since the joiner has never seen it.
func pinned(fingerprint string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         serverName(joinName, fingerprint),
		NextProtos:         []string{protoJoin},
		InsecureSkipVerify: true, //nolint:gosec // verified below: by fingerprint, as no root is known
		VerifyConnection: func(state tls.ConnectionState) error {
			for _, ca := range state.PeerCertificates[1:] {
				if secret.Fingerprint(ca) != fingerprint {
					continue
				}
				roots := x509.NewCertPool()
				roots.AddCert(ca)
				_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
				return err
			}
			return errPin
		},
	}
}

// explain adds to the error of asking an address what that means in plain words.
func explain(err error) error {
	invalid, bad := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case errors.Is(err, errPin):
		return errPin
	case bad && invalid.Reason == x509.Expired:
		return fmt.Errorf("its certificate is not valid now: the clock of this machine or of that one is wrong: %w", err)
	}
	switch KindOf(err) {
	case ErrRefused:
		return fmt.Errorf("nothing that lets nodes join listens there: %w", err)
	case ErrTimeout, ErrUnreachable:
		return fmt.Errorf("it does not answer: %w: if this machine reaches that server at another address, "+
			"start it there with --advertise and that address, and make a new join token", err)
	case ErrCertificate:
		return fmt.Errorf("it takes no join tokens, or is no peer port: %w", err)
	}
	return err
}
