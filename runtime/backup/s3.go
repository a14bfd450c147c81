package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/tenement-fleet/tenement/api"
)

const (
	wantEndpoint = "the storage's address without a path, such as https://s3.eu-central-1.amazonaws.com"
	s3Attempts   = 5
)

// bucket is a storage that speaks S3.
type bucket struct {
	core         *minio.Core
	transport    *http.Transport
	name, prefix string
	hide         *strings.Replacer
}

func newBucket(t Target, u *url.URL) (storage, error) {
	endpoint, ok := plainURL(t.Endpoint)
	switch {
	case s3utils.CheckValidBucketName(u.Host) != nil:
		return nil, &api.FieldError{Field: "to", Got: t.URL, Want: "a bucket's name after s3://"}
	case !ok || strings.Contains(t.Endpoint, "@"):
		return nil, &api.FieldError{Field: "endpoint", Got: hidden, Want: wantEndpoint}
	case endpoint.Scheme != "http" && endpoint.Scheme != "https", strings.Trim(endpoint.Path, "/") != "":
		return nil, &api.FieldError{Field: "endpoint", Got: t.Endpoint, Want: wantEndpoint}
	case t.AccessKey == "":
		return nil, &api.FieldError{Field: "access_key", Want: "the id of a key for the bucket"}
	case t.SecretKey == "":
		return nil, &api.FieldError{Field: "secret_key", Want: "the secret of the access key"}
	}
	b := &bucket{
		name:   u.Host,
		prefix: strings.TrimLeft(path.Clean("/"+u.Path)+"/", "/"),
		hide:   strings.NewReplacer(t.SecretKey, hidden, t.AccessKey, hidden),
		transport: &http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			DialContext:           (&net.Dialer{Timeout: dialTimeout}).DialContext,
			TLSHandshakeTimeout:   dialTimeout,
			ResponseHeaderTimeout: time.Minute,
			IdleConnTimeout:       time.Minute,
			MaxIdleConnsPerHost:   32,
			DisableCompression:    true,
		},
	}
	var err error
	b.core, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds:      credentials.NewStaticV4(t.AccessKey, t.SecretKey, ""),
		Secure:     endpoint.Scheme == "https",
		Region:     t.Region,
		Transport:  b.transport,
		MaxRetries: s3Attempts,
	})
	if err != nil {
		return nil, &api.FieldError{Field: "endpoint", Got: t.Endpoint, Want: wantEndpoint}
	}
	return b, nil
}

// explain translates the storage's answer, which may quote credentials.
func (b *bucket) explain(err error) error {
	answer, ok := errors.AsType[minio.ErrorResponse](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return errSilent
	case !ok:
		return err
	case answer.Code == minio.NoSuchKey:
		return fs.ErrNotExist
	case answer.Code == minio.NoSuchBucket:
		return fmt.Errorf("the bucket %s does not exist: create it first", b.name)
	}
	advice := ""
	if answer.StatusCode == http.StatusForbidden {
		advice = ": check the access key, the secret key and their rights"
	}
	return fmt.Errorf("the storage answers %d %.200q%s", answer.StatusCode, b.hide.Replace(answer.Error()), advice)
}

func (*bucket) prepare(context.Context, string) error { return nil }

func (b *bucket) put(ctx context.Context, name string, content []byte) error {
	// The option only turns off the streamed signature, which some providers lack. The sum is signed.
	sum := sha256.Sum256(content)
	_, err := b.core.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)),
		"", hex.EncodeToString(sum[:]), minio.PutObjectOptions{DisableContentSha256: true})
	return b.explain(err)
}

func (b *bucket) get(ctx context.Context, name string, limit int64) ([]byte, error) {
	for attempt := 1; ; attempt++ { // the library does not repeat a request whose answer breaks off
		body, info, _, err := b.core.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return nil, b.explain(err)
		}
		content, err := readObject(body, info.Size, limit)
		_ = body.Close()
		if err == nil || errors.Is(err, errUnreadable) || attempt == s3Attempts {
			return content, err
		}
	}
}

func (b *bucket) stat(ctx context.Context, name string) (size int64, err error) {
	info, err := b.core.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	return info.Size, b.explain(err)
}

func (b *bucket) remove(ctx context.Context, name string) error {
	return b.explain(b.core.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

func (b *bucket) list(ctx context.Context, dir string, visit func(object)) error {
	for o := range b.core.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true}) {
		if o.Err != nil {
			return b.explain(o.Err)
		}
		visit(object{strings.TrimPrefix(o.Key, b.prefix), o.Size, o.LastModified})
	}
	return ctx.Err() // the library ends a cancelled listing without an error
}

func (b *bucket) close() { b.transport.CloseIdleConnections() }
