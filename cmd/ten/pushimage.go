package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/runtime/image"
)

// pushImage stores a local image in the cluster.
func (a *app) pushImage(ctx context.Context, path string) (*api.Bundle, error) {
	var flat *image.Flat
	err := a.wait("reading "+path, func() (err error) {
		flat, err = image.Open(ctx, path, image.Options{})
		return err
	})
	if err != nil {
		return nil, err
	}
	defer flat.Close() //nolint:errcheck // it is temporary
	b, err := a.pushTree(ctx, path, flat.Tree)
	if err == nil {
		a.tell("note", fmt.Sprintf("it is an image for %s: a service names the digest as its image", strings.Join(b.Architectures, " and ")))
	}
	return b, err
}

// isImagePath tells a path from a name. A mistyped path must not go to a registry, and a file that
// happens to be called "nginx" must not take the place of that image.
func isImagePath(text string) bool {
	archive := slices.ContainsFunc([]string{".tar", ".tgz", ".tar.gz", ".tar.zst"}, func(end string) bool { return strings.HasSuffix(text, end) })
	return archive || filepath.IsAbs(text) || strings.HasPrefix(text, ".") || isDirectory(text) && image.IsLocal(text)
}

func (d *deployment) checkImageFlag(args []string, single bool) error {
	switch given := d.cmd.Flags().Changed; {
	case !given("image"):
		return nil
	case given("bundle") || given("from"):
		return errors.New("--image excludes --from and --bundle")
	case len(args) == 0 || single:
		return errors.New("--image needs the name of a whole service, without a VERSION")
	case d.image == "": // an unset variable of a script
		return errors.New("--image needs a value")
	case !isImagePath(d.image):
		return (&api.ServiceChange{Image: d.image}).Validate()
	case !image.IsLocal(d.image):
		return &api.FieldError{Field: "--image", Got: d.image, Want: "an archive of 'docker save' or an OCI layout; --from sends a directory"}
	default:
		return nil
	}
}

// imageTarget completes the target of --image. A service that exists nowhere gets the default settings.
func (d *deployment) imageTarget(ctx context.Context, name string, declared []*deployTarget) (*deployTarget, error) {
	if len(declared) > 0 && declared[0].change.Service.Image != "" {
		return declared[0], nil
	}
	t := &deployTarget{name: name}
	_, err := fetchWith(ctx, d.app, "asking for the service", answerTime, (*client.Client).Service, name)
	if api.CodeOf(err) == api.CodeNotFound {
		t.change.Service, err = &api.Service{Name: name, Image: d.image}, nil
	}
	return t, err
}

// giveImage names the image of --image in a change. It pushes a local one.
func (d *deployment) giveImage(ctx context.Context, t *deployTarget) error {
	t.change.Image = d.image
	if isImagePath(d.image) {
		b, err := d.pushImage(ctx, d.image)
		if err != nil {
			return err
		}
		t.change.Image = b.Digest
	}
	if t.change.Service != nil {
		t.change.Service.Image = t.change.Image
	}
	return nil
}
