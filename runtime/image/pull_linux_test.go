package image

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"github.com/tenement-fleet/tenement/api"
	rt "github.com/tenement-fleet/tenement/internal/registrytest"
)

func layerFrom(content []byte) *layer {
	return &layer{size: int64(len(content)), open: func(context.Context) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }}
}

// pull reaches nothing but loopback.
func pull(t *testing.T, image string, settings ...api.ImageRegistry) (*Flat, error) {
	from := Registries{Settings: settings, Closed: func(a netip.Addr) bool { return !a.IsLoopback() }}
	flat, err := Pull(t.Context(), image, from, Options{Architectures: []string{runtime.GOARCH}})
	if err == nil {
		t.Cleanup(func() { flat.Close() })
	}
	return flat, err
}

func TestReferences(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("0", 64)
	for text, want := range map[string]string{
		"nginx": "docker.io/library/nginx:latest", "acme/shop:1": "docker.io/acme/shop:1", "index.docker.io/nginx:1": "docker.io/library/nginx:1",
		"localhost/a": "localhost/a:latest", "Host.example:5000/a/b:c" + digest: "host.example:5000/a/b" + digest, "[::1]:5000/a": "[::1]:5000/a:latest",
	} {
		if got := parseReference(text).String(); got != want || (&api.ServiceChange{Image: text}).Validate() != nil {
			t.Errorf("%s: got %s, want %s and no refusal", text, got, want)
		}
	}
	for _, text := range []string{"Nginx", "a:", "a//b", "a/../b", "https://a.example/b", "a@sha256:12", "sha256:12", "u:p@a.example/b"} {
		wantError(t, (&api.ServiceChange{Image: text}).Validate(), "image")
	}
}

func TestPlatforms(t *testing.T) {
	t.Parallel()
	r := rt.Start(t, nil)
	of := func(platform string) v1.Image {
		return rt.Image(t, platform, v1.Config{}, layerOf(t, file("for", platform)))
	}
	index := func(platforms ...string) (all v1.ImageIndex) {
		all = empty.Index
		for _, text := range platforms {
			p, _ := v1.ParsePlatform(text)
			all = mutate.AppendManifests(all, mutate.IndexAddendum{Add: of(text), Descriptor: v1.Descriptor{Platform: p}})
		}
		return all
	}
	name := r.Push("shop:all", index("linux/mips", here+"/v9", here, "linux/s390x", "unknown/unknown"))
	flat, err := Pull(t.Context(), name, Registries{Closed: func(netip.Addr) bool { return false }}, Options{Architectures: []string{"mips", runtime.GOARCH}})
	check(t, err)
	s := newServer(t)
	img, tree, _ := s.unpack(t, flat)
	has, err := s.stored.Architectures()
	if got := listing(t, img.Root); got != "for="+here || listing(t, tree+"/mips") != "" || err != nil || !slices.Equal(has, []string{runtime.GOARCH, "mips"}) {
		t.Errorf("got %q of %v, %v; want only this machine's files of two architectures", got, has, err)
	}
	for name, want := range map[string]string{
		r.Push("shop:one", of("linux/mips")):                                   "it is for mips, and the servers are " + runtime.GOARCH,
		r.Push("shop:others", index("linux/mips", "linux/s390x")):              "it is for mips, s390x, and the servers are",
		r.Push("shop:windows", of("windows/amd64")):                            "not for Linux",
		r.Push("shop:chart", mutate.ConfigMediaType(of(here), "x/helm.chart")): `no container image, but "x/helm.chart"`,
		r.Host + "/shop:typo":                                                  "has no tag typo of shop",
		r.Host + "/typo:1":                                                     "has no image typo",
	} {
		_, err := pull(t, name)
		wantError(t, err, want)
	}
}

func TestLoginsMirrorsAndTrust(t *testing.T) {
	t.Parallel()
	img := rt.Image(t, here, v1.Config{}, layerOf(t, file("a", "1")))
	var asked atomic.Int32
	origin := rt.Start(t, func(w http.ResponseWriter, r *http.Request) bool {
		asked.Add(1)
		return rt.Refuses(w, r, "me", "SECRET")
	})
	mirror := rt.Start(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Authorization") != "" {
			t.Error("the mirror gets the login of the origin")
		}
		return false
	})
	name := origin.Push("shop:1", img)
	_, err := pull(t, name)
	wantError(t, err, "wants a login", "'ten registry login "+origin.Host+"'")
	_, err = pull(t, name, api.ImageRegistry{Host: origin.Host, Username: "me", Password: "wrong"})
	wantError(t, err, "refuses user me")
	settings := api.ImageRegistry{Host: origin.Host, Username: "me", Password: "SECRET", Mirrors: []string{mirror.Host + "/hub"}}
	_, err = pull(t, name, settings) // the mirror lacks it
	check(t, err)
	mirror.Push("hub/shop:1", img)
	asked.Store(0)
	if _, err = pull(t, name, settings); err != nil || asked.Load() > 0 {
		t.Errorf("got %v, and %d requests at the origin", err, asked.Load())
	}
	secure := httptest.NewUnstartedServer(origin.Handler)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	host := secure.Listener.Addr().String()
	_, err = pull(t, host+"/shop:1")
	wantError(t, err, "is not trusted", "--ca-file")
	_, err = pull(t, host+"/shop:1", api.ImageRegistry{Host: host, CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))})
	check(t, err)
	secure.Close()
	_, err = pull(t, host+"/shop:1")
	wantError(t, err, host+" can't be reached")
}

func TestBadRegistries(t *testing.T) {
	t.Parallel()
	content := layerOf(t, file("a", "1"))
	digest, _ := content.Digest()
	var breaks atomic.Int32
	r := rt.Start(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch repo, isLayer := path.Base(path.Dir(path.Dir(r.URL.Path))), path.Base(r.URL.Path) == digest.String(); {
		case repo == "limited":
			w.WriteHeader(http.StatusTooManyRequests)
		case repo == "echo":
			_, password, _ := r.BasicAuth()
			http.Error(w, "\x1b[2J"+password+r.Header.Get("Authorization"), http.StatusTeapot)
		case repo == "swapped" && isLayer:
			other, _ := layerOf(t, file("a", "2")).Compressed()
			_, _ = io.Copy(w, other)
		case repo == "breaks" && isLayer && breaks.Add(1) == 1:
			w.Header().Set("Content-Length", "100")
		default:
			return false
		}
		return true
	})
	img := rt.Image(t, here, v1.Config{}, content)
	_, err := pull(t, r.Push("breaks:1", img))
	check(t, err)
	_, err = pull(t, r.Push("swapped:1", img))
	wantError(t, err, "layer 1")
	_, err = pull(t, r.Host+"/limited")
	wantError(t, err, "limits the rate")
	_, err = pull(t, r.Host+"/echo", api.ImageRegistry{Host: r.Host, Username: "me", Password: "SECRET"})
	wantError(t, err, `status 418`, `\x1b[2J(hidden)Basic (hidden)`)
}

// A second address of loopback stands for the metadata address.
func TestClosedAddress(t *testing.T) {
	t.Parallel()
	closed := netip.MustParseAddr("127.0.0.2")
	l, err := net.Listen("tcp", closed.String()+":0")
	check(t, err)
	mock := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the closed address was asked") })}}
	mock.Start()
	defer mock.Close()
	isClosed := func(a netip.Addr) bool { return a == closed }
	for _, header := range [][2]string{{"Location", mock.URL}, {"WWW-Authenticate", fmt.Sprintf("Bearer realm=%q", mock.URL)}} {
		r := rt.Start(t, func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set(header[0], header[1])
			w.WriteHeader(map[bool]int{true: http.StatusFound, false: http.StatusUnauthorized}[header[0] == "Location"])
			return true
		})
		_, err := Pull(t.Context(), r.Host+"/shop", Registries{Closed: isClosed}, Options{})
		wantError(t, err, closed.String())
	}
	strict := newTransport(&api.ImageRegistry{Host: "registry.example"}, isClosed)
	_, err = strict.DialContext(t.Context(), "tcp", l.Addr().String()) // as after the look-up of a name
	wantError(t, err, "metadata address")
	_, err = strict.RoundTrip(httptest.NewRequest(http.MethodGet, mock.URL, nil))
	wantError(t, err, "without TLS")
}
