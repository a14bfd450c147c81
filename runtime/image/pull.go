package image

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/tenement-fleet/tenement/api"
)

// TokenUser is Docker's name for the user of a login whose password is an OAuth refresh token.
const TokenUser = "<token>"

// Registries says how to reach registries. Nothing else does: no file of Docker is read.
type Registries struct {
	// Settings are those of the hosts that have any, with their passwords.
	Settings []api.ImageRegistry
	// Closed reports whether an address must never be dialled, wherever a registry leads. It is required.
	Closed func(netip.Addr) bool
}

func (r *Registries) of(host string) *api.ImageRegistry {
	if i := slices.IndexFunc(r.Settings, func(s api.ImageRegistry) bool { return s.Host == host }); i >= 0 {
		return &r.Settings[i]
	}
	return &api.ImageRegistry{Host: host}
}

// reference is the name of an image in its parts.
type reference struct{ host, path, tag, digest string }

// parseReference reads a name that [api.Service.Validate] accepts.
func parseReference(text string) (ref reference) {
	text, ref.digest, _ = strings.Cut(text, "@")
	ref.host, ref.path, ref.tag = api.DockerHub, text, "latest"
	if host, rest, ok := strings.Cut(text, "/"); ok && api.ValidImageHost(strings.ToLower(host)) {
		ref.host, ref.path = api.ImageHost(host), rest
	}
	if path, tag, ok := strings.Cut(ref.path, ":"); ok {
		ref.path, ref.tag = path, tag
	}
	if ref.host == api.DockerHub && !strings.Contains(ref.path, "/") {
		ref.path = "library/" + ref.path
	}
	return ref
}

func (r reference) String() string {
	if r.digest != "" {
		return r.host + "/" + r.path + "@" + r.digest
	}
	return r.host + "/" + r.path + ":" + r.tag
}

// Pull reads an image from the mirrors of its registry, or else from the registry. The errors say what
// to do, and hold no password.
func Pull(ctx context.Context, image string, from Registries, o Options) (*Flat, error) {
	origin := parseReference(image)
	for _, mirror := range from.of(origin.host).Mirrors {
		ref := origin
		ref.host, ref.path, _ = strings.Cut(mirror+"/"+origin.path, "/")
		flat, err := from.pull(ctx, ref, &o)
		if err == nil || ctx.Err() != nil || api.CodeOf(err) == api.CodeDiskFull {
			return flat, err
		}
		o.say("mirror %s has failed: %v", mirror, err)
	}
	return from.pull(ctx, origin, &o)
}

// pull begins anew after a broken connection.
func (r *Registries) pull(ctx context.Context, ref reference, o *Options) (*Flat, error) {
	const tries = 3
	settings := r.of(ref.host)
	t := newTransport(settings, r.Closed)
	defer t.CloseIdleConnections()
	for try := 1; ; try++ {
		o.say("pulling %s", ref)
		flat, err := pullOnce(ctx, ref, settings, t, o)
		if err == nil || ctx.Err() != nil {
			return flat, err
		}
		_, broken := errors.AsType[*brokenError](err)
		if err = explain(err, ref, settings); !broken || try == tries {
			return nil, err
		}
		o.say("%v", err)
	}
}

func pullOnce(ctx context.Context, ref reference, settings *api.ImageRegistry, t *guardedTransport, o *Options) (*Flat, error) {
	var opts []name.Option
	if t.plain {
		opts = append(opts, name.Insecure)
	}
	registry, err := name.NewRegistry(ref.host, opts...)
	if err != nil {
		return nil, err
	}
	login := authn.Anonymous
	if settings.Username == TokenUser {
		login = authn.FromConfig(authn.AuthConfig{IdentityToken: settings.Password})
	} else if settings.Username != "" {
		login = &authn.Basic{Username: settings.Username, Password: settings.Password}
	}
	puller, err := remote.NewPuller(remote.WithTransport(t), remote.WithAuth(login), remote.WithUserAgent("tenement"),
		remote.WithRetryStatusCodes(http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout))
	if err != nil {
		return nil, err
	}
	repo := registry.Repo(ref.path)
	var first name.Reference = repo.Tag(ref.tag)
	if ref.digest != "" {
		first = repo.Digest(ref.digest) // the library checks the answer against it
	}
	top, err := puller.Get(ctx, first)
	if err != nil {
		return nil, err
	}
	o.say("digest: %s", top.Digest)
	r := resolver{open: openRemote(puller, repo), wanted: o.wanted()}
	if err := r.document(ctx, top.Descriptor, top.Manifest); err != nil {
		return nil, err
	}
	return flatten(ctx, r.variants, r.others, o)
}

// openRemote ignores the URLs that a descriptor may name: all comes from the registry.
func openRemote(puller *remote.Puller, repo name.Repository) opener {
	return func(ctx context.Context, d v1.Descriptor) (io.ReadCloser, error) {
		if d.MediaType.IsImage() || d.MediaType.IsIndex() {
			got, err := puller.Get(ctx, repo.Digest(d.Digest.String()))
			if err != nil {
				return nil, err
			}
			return io.NopCloser(bytes.NewReader(got.Manifest)), nil
		}
		blob, err := puller.Layer(ctx, repo.Digest(d.Digest.String()))
		if err != nil {
			return nil, err
		}
		return blob.Compressed()
	}
}

// explain turns the error of a pull into what happened and what to do. A registry may quote anything.
func explain(err error, ref reference, settings *api.ImageRegistry) error {
	text := err.Error()
	if e, ok := errors.AsType[*url.Error](err); ok {
		text = e.Err.Error() // the URL may be signed
	}
	text = shown(withoutLogin(text, settings))
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return invalid("the certificate of %s is not trusted: %s; 'ten registry set %[1]s --ca-file FILE' names its authority", ref.host, text)
	}
	if e, ok := errors.AsType[*transport.Error](err); ok {
		return explainStatus(e, text, ref, settings)
	}
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	_, broken := errors.AsType[*brokenError](err)
	_, failed := errors.AsType[*net.OpError](err)
	switch _, own := errors.AsType[*api.Error](err); {
	case own:
		return err
	case broken:
		return api.Errorf(api.CodeUnavailable, "the download from %s broke off: %s; try again", ref.host, text)
	case (notTLS || errors.Is(err, http.ErrSchemeMismatch)) && !allowsPlain(settings):
		return invalid("%s speaks HTTP without TLS: 'ten registry set %[1]s --plain-http' allows that", ref.host)
	case failed, errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, context.DeadlineExceeded):
		return api.Errorf(api.CodeUnavailable, "%s can't be reached: %s; check the name of the image and the servers' way to it", ref.host, text)
	default:
		return fmt.Errorf("read from %s: %s", ref.host, text)
	}
}

func explainStatus(e *transport.Error, text string, ref reference, settings *api.ImageRegistry) error {
	has := func(code transport.ErrorCode) bool {
		return slices.ContainsFunc(e.Errors, func(d transport.Diagnostic) bool { return d.Code == code })
	}
	denied := e.StatusCode == http.StatusUnauthorized || e.StatusCode == http.StatusForbidden
	switch {
	case e.StatusCode == http.StatusTooManyRequests || has(transport.TooManyRequestsErrorCode):
		return api.Errorf(api.CodeUnavailable, "%s limits the rate of pulls: try later, log in with 'ten registry login %[1]s', or name a mirror", ref.host)
	case denied && settings.Username == "":
		return invalid("%s wants a login for %s, or has no such image: check the name, or run 'ten registry login %[1]s'", ref.host, ref.path)
	case denied:
		return invalid("%s refuses user %s for %s, or has no such image: check the name, or run 'ten registry login %[1]s' again", ref.host, settings.Username, ref.path)
	case has(transport.ManifestUnknownErrorCode):
		return api.Errorf(api.CodeNotFound, "%s has no %s of %s: check the tag, or push it first", ref.host, cmp.Or(ref.digest, "tag "+ref.tag), ref.path)
	case e.StatusCode == http.StatusNotFound && !has(transport.BlobUnknownErrorCode):
		return api.Errorf(api.CodeNotFound, "%s has no image %s: check the name, or push it first", ref.host, ref.path)
	default:
		return api.Errorf(api.CodeUnavailable, "%s answers with status %d: %s", ref.host, e.StatusCode, text)
	}
}
