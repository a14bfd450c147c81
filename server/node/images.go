package node

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/image"
	"github.com/tenement-fleet/tenement/runtime/metadata"
	"github.com/tenement-fleet/tenement/server/images"
	"github.com/tenement-fleet/tenement/server/peering"
)

func (n *Node) imageRegistries() *images.Registries {
	return &images.Registries{State: n.consensus, Sealed: n.sealedValues(), Logger: n.log}
}

// declareRegistries stores the registries of this node's file. It comes before the file's services,
// whose pulls need them. If it fails, the caller runs later in the background.
func (n *Node) declareRegistries(ctx context.Context) (later func(context.Context)) {
	if n.cfg.File == "" { // a start in another directory removes no login
		return nil
	}
	declared, err := n.cfg.ImageRegistries()
	if err != nil {
		n.log.Warn("the file's registries are not in effect", "error", err)
		return nil
	}
	if err = n.imageRegistries().Declare(ctx, declared); err == nil {
		return nil
	}
	return func(ctx context.Context) { n.imageRegistries().DeclareLater(ctx, declared, err) }
}

// architectures returns those of the servers that answer.
func (n *Node) architectures(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	all := []string{runtime.GOARCH}
	for _, answer := range peering.Architecture.Gather(ctx, n.calls, peering.Empty{}) {
		all = append(all, answer...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// pull makes a bundle of a service's image, and returns its digest. It outlasts an election.
func (n *Node) pull(ctx context.Context, svc *api.Service, log io.Writer) (digest string, _ error) {
	wanted := n.architectures(ctx)
	if api.ValidDigest(svc.Image) {
		b, err := n.bundles.Bundle(ctx, svc.Image)
		if err != nil {
			return "", fmt.Errorf("%w: push the image with 'ten push'", err)
		}
		return b.Digest, checkArchitectures(b, wanted, log)
	}
	settings, err := n.imageRegistries().WithPasswords()
	if err != nil {
		fmt.Fprintln(log, err) // a public image needs none
	}
	flat, err := image.Pull(ctx, svc.Image, image.Registries{Settings: settings, Closed: metadata.Is},
		image.Options{Architectures: wanted, TempDir: n.path("runs"), Room: n.bundles.CheckRoom, Log: log})
	if err != nil {
		return "", err
	}
	defer flat.Close() //nolint:errcheck // it is temporary
	b, err := n.storeImage(ctx, flat.Tree)
	if err != nil {
		return "", fmt.Errorf("store its files: %w", err)
	}
	fmt.Fprintf(log, "bundle %s has %d files, and is on %s\n", api.ShortDigest(b.Digest), b.Files, strings.Join(b.Servers, ", "))
	return b.Digest, checkArchitectures(b, wanted, log)
}

func (n *Node) storeImage(ctx context.Context, tree *bundle.Tree) (*api.Bundle, error) {
	for {
		b, err := n.bundles.PushTree(ctx, tree)
		if !isTemporary(err) || api.CodeOf(err) == api.CodeDiskFull || !within.Pause(ctx, time.Second) {
			return b, err
		}
	}
}

// checkArchitectures returns an error unless a bundle is an image that some server can run.
func checkArchitectures(b *api.Bundle, servers []string, log io.Writer) error {
	lacks := slices.DeleteFunc(slices.Clone(servers), func(arch string) bool { return slices.Contains(b.Architectures, arch) })
	switch {
	case len(b.Architectures) == 0:
		return api.Errorf(api.CodeInvalid, "it is a pushed directory, not an image: name it as the service's bundle")
	case len(lacks) == len(servers):
		return api.Errorf(api.CodeInvalid, "it is for %s, and the servers are %s: build it with --platform linux/%s",
			strings.Join(b.Architectures, ", "), strings.Join(servers, ", "), servers[0])
	case len(lacks) > 0:
		fmt.Fprintf(log, "the image has no files for %s: those servers can't run it\n", strings.Join(lacks, ", "))
	}
	return nil
}
