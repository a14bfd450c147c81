package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

func random(n int) []byte {
	b := make([]byte, n)
	must(rand.Read(b))
	return b
}

func TestOpen(t *testing.T) { everywhere(t, testOpen) }

func testOpen(t *testing.T, target Target) {
	ctx, other := t.Context(), must(NewKey())
	is(t, errOf(Open(ctx, target, other)), ErrNoRepository)
	r := create(t, target)
	is(t, errOf(Create(ctx, target, other)), ErrWrongKey)
	c := save(t, r, 1, "a")

	is(t, r.storage.remove(ctx, markerName), nil)
	is(t, errOf(r.Begin(ctx)), ErrNoRepository)
	is(t, errOf(Create(ctx, target, other)), ErrWrongKey)
	again := must(Create(ctx, target, "# from age-keygen\r\n"+r.identity.String()+"\r\n"))
	defer again.Close()
	if got := must(again.Read(ctx, must(again.List(ctx))[0])); !reflect.DeepEqual(got, c) {
		t.Errorf("read %+v, want %+v", got, c)
	}

	renamed := Backup{c.Time.AddDate(0, 0, 1), true}
	is(t, r.storage.put(ctx, renamed.object(), must(r.storage.get(ctx, c.backup().object(), maxCatalogue))), nil)
	is(t, errOf(r.Read(ctx, renamed)), errUnreadable)

	ended, cancel := context.WithCancel(ctx)
	cancel()
	is(t, errOf(r.List(ended)), context.Canceled)
}

func TestNoRepositoryInsideAnother(t *testing.T) {
	everywhere(t, func(t *testing.T, target Target) {
		create(t, target)
		target.URL += "/chunks/inner"
		if _, err := Create(t.Context(), target, must(NewKey())); len(api.FieldsOf(err)) != 1 {
			t.Errorf("got %v, want a refusal of the place", err)
		}
	})
}

func TestChunks(t *testing.T) { everywhere(t, testChunks) }

func testChunks(t *testing.T, target Target) {
	ctx, r, content := t.Context(), create(t, target), random(2*chunks.MaxSize+100)
	var servers errgroup.Group
	for range 3 {
		other := must(Open(ctx, target, r.identity.String()))
		defer other.Close()
		servers.Go(func() error { return errOf(other.PutStream(ctx, bytes.NewReader(content))) })
	}
	ids := must(r.PutStream(ctx, bytes.NewReader(content)))
	is(t, servers.Wait(), nil)
	var got bytes.Buffer
	if is(t, r.GetStream(ctx, ids, &got), nil); !bytes.Equal(got.Bytes(), content) {
		t.Fatal("the stream has changed")
	}
	is(t, errOf(r.PutStream(ctx, iotest.ErrReader(io.ErrUnexpectedEOF))), io.ErrUnexpectedEOF)
	is(t, errOf(r.Get(ctx, chunks.ID{})), chunks.ErrMissing)
	if !must(r.Has(ctx, ids[0])) || must(r.Has(ctx, chunks.ID{})) {
		t.Error("Has is wrong")
	}

	name := chunkName(r.keyed(ids[0]))
	sealed := must(r.storage.get(ctx, name, maxCatalogue))
	if bytes.Contains(sealed, content[100:132]) || strings.Contains(name, ids[0].Hex()) {
		t.Error("the storage sees the content or its digest")
	}
	flipped := bytes.Clone(sealed)
	flipped[500_000] ^= 1
	swapped := must(r.storage.get(ctx, chunkName(r.keyed(ids[2])), maxCatalogue))
	for _, damaged := range [][]byte{flipped, swapped, sealed[:70_000], content, {0}} {
		is(t, r.storage.put(ctx, name, damaged), nil)
		is(t, errOf(r.Get(ctx, ids[0])), chunks.ErrDamaged)
	}
	is(t, r.Put(ctx, chunks.Pack(content[:chunks.MaxSize])), nil)
	is(t, errOf(r.Get(ctx, ids[0])), nil)
}

func TestLargeCatalogue(t *testing.T) {
	want, got := Catalogue{Time: day(1), Instances: make([]Entry, 10_000)}, Catalogue{}
	if is(t, got.unpack(must(want.pack())), nil); !reflect.DeepEqual(got, want) {
		t.Error("the catalogue has changed")
	}
}

func TestNoChunkGoesIntoAnEmptyMountPoint(t *testing.T) {
	dir := t.TempDir()
	r := create(t, Target{URL: "file://" + dir})
	is(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)), nil)
	is(t, errOf(r.PutStream(t.Context(), strings.NewReader("a"))), fs.ErrNotExist)
}

func TestValidate(t *testing.T) {
	const bucket, host, endpoint = "s3://bucket", "sftp://u@127.0.0.1/d", "http://127.0.0.1"
	for target, field := range map[Target]string{
		{}:                                     "to",
		{URL: "relative"}:                      "to",
		{URL: "file://relative/d"}:             "to",
		{URL: "sftp://h/d"}:                    "to",
		{URL: "sftp://u:" + secret + "@h/d"}:   "to",
		{URL: "u:" + secret + "@h/d"}:          "to",
		{URL: "s3://id:1/" + secret + "@name"}: "to",
		{URL: bucket + "?key=" + secret}:       "to",
		{URL: bucket}:                          "endpoint",
		{URL: bucket, Endpoint: "http://" + secret + "@h"}:   "endpoint",
		{URL: bucket, Endpoint: endpoint + "/bucket"}:        "endpoint",
		{URL: bucket, Endpoint: endpoint}:                    "access_key",
		{URL: bucket, Endpoint: endpoint, AccessKey: secret}: "secret_key",
		{URL: host, Password: secret}:                        "host_key",
		{URL: host, HostKey: secret}:                         "host_key",
		{URL: host, HostKey: "SHA256:x"}:                     "private_key",
		{URL: host, HostKey: "SHA256:x", PrivateKey: secret}: "private_key",
	} {
		err := target.Validate()
		if e, ok := errors.AsType[*api.FieldError](err); !ok || e.Field != field || strings.Contains(e.Error(), secret) {
			t.Errorf("%+v: got %v, want an error of %s without the secret", target, err, field)
		}
	}
}

func refused(t *testing.T, target Target, want string) {
	t.Helper()
	_, err := Create(t.Context(), target, must(NewKey()))
	if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, secret) {
		t.Errorf("got %v, want %q and no secret", err, want)
	}
}

func TestSFTPLogin(t *testing.T) {
	target := serveSFTP(t)
	preferred := must(ssh.ParsePrivateKey([]byte(target.PrivateKey))).PublicKey()
	target.PrivateKey, target.Password = "", secret+"x"
	refused(t, target, "log in as ten")
	target.HostKey, target.Password = "SHA256:other", secret
	refused(t, target, "another host key")
	target.HostKey = ssh.FingerprintSHA256(preferred)
	r := create(t, target)
	r.storage.(*watched).storage.(*sftpHost).current.conn.Close()
	save(t, r, 1, "after a broken connection")
}

func TestS3Failures(t *testing.T) {
	refused(t, serveS3(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>InvalidAccessKeyId</Code><Message>no id-%s</Message></Error>", secret)
	})), "check the access key")

	var cut atomic.Bool
	s3 := fakeS3(t)
	target := serveS3(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cut.Swap(false) {
			w.Header().Set("Last-Modified", day(1).Format(http.TimeFormat))
			w.Header().Set("Content-Length", "100")
			fmt.Fprint(w, "age")
			return
		}
		s3.ServeHTTP(w, r)
	}))
	r := create(t, target)
	cut.Store(true)
	is(t, r.verify(t.Context()), nil)
	target.URL = "s3://other"
	refused(t, target, "create it first")
}
