package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/image"
)

const sendSecrets = "send files that look like secrets, without asking"

func (a *app) pushCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "push [DIR | IMAGE]", Short: "Send a directory or an image, and start nothing",
		Long: `Stores a directory in the cluster as a bundle and prints its digest. The command
sends only what the cluster lacks, so an interrupted push continues where it
stopped. A bundle that no service uses is removed after an hour.

Everything is sent but .git, what .tenignore names, and a tenement.toml with
secrets. The command asks before it sends other files that look like secrets.

IMAGE is an archive of 'docker save', compressed or not, or an OCI layout. A
service runs it with the digest as its image, and needs no registry.`,
		Example: "  ten push\n  ten deploy notes --bundle $(ten push ./dist)\n  docker save shop:1.4 | ten push /dev/stdin",
		Args:    between(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir := append(args, ".")[0]
			var b *api.Bundle
			var err error
			switch {
			case image.IsLocal(dir):
				b, err = a.pushImage(cmd.Context(), dir)
			case isDirectory(dir):
				b, err = a.push(cmd, dir, yes)
			default:
				err = refused(cmd, &api.FieldError{Field: "DIR", Got: dir, Want: "a directory, or the archive of an image"})
			}
			if err != nil {
				return err
			}
			return a.printResult(b, "%s", b.Digest)
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, sendSecrets)
	return cmd
}

// push stores a directory in the cluster. Ignore holds further lines for its .tenignore.
func (a *app) push(cmd *cobra.Command, dir string, yes bool, ignore ...string) (*api.Bundle, error) {
	ctx := cmd.Context()
	var tree *bundle.Tree
	err := a.wait("reading "+dir, func() (err error) {
		tree, err = bundle.Scan(ctx, dir, bundle.Options{CacheDir: bundle.DefaultCacheDir(), Ignore: ignore})
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := a.checkTree(cmd, dir, tree, yes); err != nil {
		return nil, err
	}
	return a.pushTree(ctx, dir, tree)
}

// pushTree sends what was read at dir.
func (a *app) pushTree(ctx context.Context, dir string, tree *bundle.Tree) (stored *api.Bundle, _ error) {
	var sent int64
	err := a.narrate(ctx, "pushing "+dir, func(ctx context.Context, c *client.Client, n *narrator) error {
		res, err := bundle.Push(ctx, c, tree, func(p bundle.Progress) {
			n.say("", fmt.Sprintf("sent %s of %s", roughly(api.Size(p.Done)), roughly(api.Size(p.Total))))
		})
		if err == nil {
			stored, sent = res.Bundle, res.Sent
		}
		return err
	})
	switch {
	case isCanceled(err):
		a.tell("note", "no service has changed; the next push continues where this one stopped")
		return nil, err
	case api.CodeOf(err) == api.CodeDiskFull:
		return nil, &hintError{err: err, hint: "no service has changed; .tenignore leaves files out, and 'ten bundles' lists what is stored"}
	case err != nil:
		return nil, err
	}
	a.tell("progress", fmt.Sprintf("bundle %s is on %s: %s, %s, sent %s", api.ShortDigest(stored.Digest),
		counted(len(stored.Servers), "server"), counted(stored.Files, "file"), roughly(api.Size(stored.Size)), roughly(api.Size(sent))))
	return stored, nil
}

// checkTree tells the user what is odd about a directory, before a byte of it is sent.
func (a *app) checkTree(cmd *cobra.Command, dir string, tree *bundle.Tree, yes bool) error {
	for _, s := range tree.LeftOut {
		a.tell("note", s.Path+" is not sent: "+s.Why)
	}
	if tree.Bundle.Files == 0 {
		return refused(cmd, fmt.Errorf("%s has no files to send", dir))
	}
	if len(tree.Outside) > 0 {
		a.tell("warning", "these links lead out of the directory, and the servers may lack their targets: "+someOf(tree.Outside))
	}
	if len(tree.Secrets) == 0 {
		return nil
	}
	for _, s := range tree.Secrets {
		a.tell("warning", s.Path+" looks like a secret: "+s.Why)
	}
	err := a.confirm(cmd, "Every instance can read the bundle. Send it anyway?", yes)
	if err == nil {
		return nil
	}
	return &hintError{err: err, hint: fmt.Sprintf("a line '%s' in .tenignore leaves the file out, and '!%[1]s' sends it without asking;\n"+
		"  'ten deploy --env-file FILE' makes secret variables of a file", cleanText(tree.Secrets[0].Path))}
}

func (a *app) bundlesCommand() *cobra.Command {
	gc := &cobra.Command{
		Use: "gc", Short: "Free the room of unused bundles now", Example: "  ten bundles gc", Args: between(0, 0),
		Long: `Makes every server clean its store now; they also do so by themselves. They keep
what a service or a rollback needs, and what is younger than an hour. They also
restore the files of bundles that were changed or deleted on their disks.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			stores, err := fetch(cmd.Context(), a, "cleaning up", waitTime, (*client.Client).CleanBundles)
			if err != nil {
				return err
			}
			return printRows(a, stores, "", storeTable)
		},
	}
	return alone(lists(a, &cobra.Command{
		Use: "bundles", Short: "List the bundles that the cluster stores", Example: "  ten bundles",
	}, "bundles", (*client.Client).Bundles, "no bundles; 'ten deploy' and 'ten push' store one", a.bundleTable), gc)
}

func (a *app) bundleTable(all []*api.Bundle) *table {
	t := &table{columns: []column{
		{title: "BUNDLE"},
		{title: "FILES", right: true, drop: 2},
		{title: "SIZE", right: true},
		{title: "AGE", right: true},
		{title: "NEEDED"},
		{title: "IMAGE FOR", drop: 3, optional: true},
		{title: "SERVERS", min: 7, drop: 1, optional: true},
	}}
	for _, b := range slices.SortedStableFunc(slices.Values(all), func(x, y *api.Bundle) int { return x.CreatedAt.Compare(y.CreatedAt) }) {
		needed := "no"
		if b.InUse {
			needed = "yes"
		}
		t.rows = append(t.rows, []string{
			api.ShortDigest(b.Digest), strconv.Itoa(b.Files), roughly(api.Size(b.Size)), ago(a.now().Sub(b.CreatedAt)), needed,
			strings.Join(b.Architectures, ", "), cmp.Or(strings.Join(b.Servers, ", "), "none"),
		})
	}
	return t
}

func storeTable(stores []api.StoreUsage) *table {
	t := &table{columns: []column{{title: "NODE"}, {title: "FREED", right: true}, {title: "USED", right: true}, {title: "QUOTA", right: true}}}
	for _, s := range stores {
		t.rows = append(t.rows, []string{s.Node, roughly(api.Size(s.Freed)), roughly(api.Size(s.Used)), roughly(api.Size(s.Quota))})
	}
	return t
}

// findBundle completes the beginning of a digest, as the tables show it.
func (a *app) findBundle(ctx context.Context, text string) (string, error) {
	if text == api.BundleNone || api.ValidDigest(text) {
		return text, nil
	}
	all, err := fetch(ctx, a, "listing bundles", answerTime, (*client.Client).Bundles)
	if err != nil {
		return "", err
	}
	prefix := api.DigestPrefix + strings.TrimPrefix(text, api.DigestPrefix)
	all = slices.DeleteFunc(all, func(b *api.Bundle) bool { return !strings.HasPrefix(b.Digest, prefix) })
	if len(all) != 1 {
		return "", &hintError{err: api.Errorf(api.CodeNotFound, "%d bundles have a digest that begins with %q", len(all), text), hint: "'ten bundles' lists them"}
	}
	return all[0].Digest, nil
}
