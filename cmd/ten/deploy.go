package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

const deployHelp = `Sends a directory to the cluster and rolls it out: to one instance, then a tenth,
then the rest. The command returns when the new revision is promoted. It exits
with 8 if the revision fails and goes back. Ctrl-C ends only the wait.

A tenement.toml in the directory declares its services and instances. Without a
name the command deploys all of them, one after the other. 'ten help push' says
which files are sent.

--image pulls an image anew, and restarts nothing if it is the same. It creates a
service that is missing. A path such as ./shop.tar pushes a local image instead.

SERVICE:VERSION starts one instance of that name and waits until it is healthy.
It runs the promoted revision; with --from or --bundle it alone runs those files.
The instance gets its weight once it is healthy. The default weight is 100 for a
service's first instance and 0 for any other new one. 'ten route' moves the
traffic.`

// deployment is one run of 'ten deploy'.
type deployment struct {
	*app
	patience
	cmd *cobra.Command

	from, bundle, envFile string
	image                 string
	weight                int
	lazy, yes, snapshots  bool
}

func (a *app) deployCommand() *cobra.Command {
	d := &deployment{app: a}
	d.cmd = &cobra.Command{
		Use: "deploy [SERVICE[:VERSION]]", Short: "Send a directory to the servers and roll it out", Long: deployHelp,
		Example: "  ten deploy\n  ten deploy notes --from ./dist\n  ten deploy notes:v2 --from . --weight 10\n  ten route notes --from v1 --to v2",
		Args:    between(0, 1), ValidArgsFunction: a.completeRestart,
		RunE: func(cmd *cobra.Command, args []string) error {
			single := len(args) > 0 && !api.ValidName(args[0])
			if err := cmp.Or(d.checkFlags(single), d.checkImageFlag(args, single)); err != nil {
				return refused(cmd, err)
			}
			if single && isDirectory(args[0]) && !strings.Contains(args[0], ":") {
				return refused(cmd, fmt.Errorf("a directory goes after --from: 'ten deploy --from %s'", args[0]))
			}
			if single {
				return asImage(args[0], onInstance(d.version)(cmd, args))
			}
			return d.services(cmd.Context(), append(args, "")[0])
		},
	}
	flags := d.cmd.Flags()
	flags.StringVar(&d.from, "from", "", "`directory` to send (default: this one, but none for a VERSION)")
	flags.StringVar(&d.bundle, "bundle", "", "`digest` of a pushed bundle, instead of a directory; its tenement.toml is not applied")
	flags.StringVar(&d.image, "image", "", "`name` or path of a container image, instead of a directory")
	flags.StringVar(&d.envFile, "env-file", "", envFileUsage)
	flags.BoolVar(&d.lazy, "lazy", false, lazyUsage)
	flags.BoolVarP(&d.yes, "yes", "y", false, sendSecrets)
	flags.IntVar(&d.weight, "weight", 0, "a VERSION's `share` of the traffic once it is healthy, 0 to 100")
	flags.BoolVar(&d.snapshots, "snapshot", false, "first copy the data of each instance that the service has; see 'ten help snapshot'")
	d.addFlags(d.cmd)
	flags.Lookup("timeout").Usage += " (default for a VERSION: the service's startup_timeout and 5s)"
	must(d.cmd.MarkFlagDirname("from"))
	return d.cmd
}

// asImage adds a hint to the error for a SERVICE:VERSION that may be the name of an image.
func asImage(arg string, err error) error {
	_, malformed := api.ParseRef(arg)
	if err == nil || malformed == nil && api.CodeOf(err) != api.CodeNotFound {
		return err
	}
	return &hintError{err: err, hint: "the argument is SERVICE or SERVICE:VERSION, and 'ten service list' lists the services;\n  " + imageHint}
}

const lazyUsage = "leave sleeping instances asleep; they change at their next wake"

func (d *deployment) checkFlags(single bool) error {
	given := d.cmd.Flags().Changed
	switch {
	case given("from") && given("bundle"):
		return errors.New("--from and --bundle exclude each other")
	case given("from") && d.from == "", given("bundle") && d.bundle == "": // an unset variable of a script
		return errors.New("--from and --bundle need a value")
	case single && (d.lazy || d.noWait || d.envFile != ""):
		return errors.New("--lazy, --no-wait and --env-file go with a whole service, not with SERVICE:VERSION")
	case !single && given("weight"):
		return errors.New("--weight goes with SERVICE:VERSION")
	}
	if d.from != "" && !isDirectory(d.from) {
		return &api.FieldError{Field: "--from", Got: d.from, Want: "a directory"}
	}
	_, err := parseWeight(strconv.Itoa(d.weight))
	return err
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func (d *deployment) dir() string { return cmp.Or(d.from, ".") }

// digest returns the bundle to deploy. It pushes the directory, unless --bundle names one.
func (d *deployment) digest(ctx context.Context) (string, error) {
	if d.bundle != "" {
		return d.findBundle(ctx, d.bundle)
	}
	b, err := d.push(d.cmd, d.dir(), d.yes, ignoreEnvFile(d.dir(), d.envFile)...) //nolint:contextcheck // the command carries it
	if err != nil {
		return "", err
	}
	return b.Digest, nil
}

// ignoreEnvFile returns the line of .tenignore that keeps the file of --env-file out of the bundle.
// It compares real paths, because a link may lead to the directory or to the file.
func ignoreEnvFile(dir, file string) []string {
	if file == "-" {
		file = "/dev/stdin" // on Linux a link to the redirected file
	}
	resolve := func(path string) string {
		path, _ = filepath.Abs(path)             // without a working directory the push fails
		target, _ := filepath.EvalSymlinks(path) // a pipe has no path
		return cmp.Or(target, path)
	}
	rel, err := filepath.Rel(resolve(dir), resolve(file))
	if file == "" || err != nil || !filepath.IsLocal(rel) {
		return nil
	}
	return []string{"/" + strings.NewReplacer(`\`, `\\`, "[", `\[`, "*", `\*`, "?", `\?`).Replace(filepath.ToSlash(rel))}
}

// version starts one instance, on the promoted revision or on a bundle of its own.
func (d *deployment) version(cmd *cobra.Command, ref api.Ref, _ []string) error {
	ctx := cmd.Context()
	req := api.InstanceDeploy{Timeout: d.timeout}
	if cmd.Flags().Changed("weight") {
		req.Weight = &d.weight
	}
	limit, builds := waitTime, false
	if d.from != "" || d.bundle != "" {
		s, err := fetchWith(ctx, d.app, "asking for the service", answerTime, (*client.Client).Service, ref.Service)
		if err != nil {
			return err
		}
		if err := d.checkDirectory(ref.Service); err != nil {
			return refused(cmd, err)
		}
		if req.Bundle, err = d.digest(ctx); err != nil {
			return err
		}
		limit, builds = noLimit, s.Build != "" // the server bounds the build
	}
	if err := d.snapshot(ctx, ref.Service); err != nil {
		return err
	}
	in, err := fetch(ctx, d.app, fmt.Sprintf("waiting until %s is healthy", ref), limit, func(c *client.Client, ctx context.Context) (*api.Instance, error) {
		if builds {
			defer d.showOwnBuild(ctx, c, ref)()
		}
		if req.Bundle != "" {
			return c.DeployInstance(ctx, ref, req)
		}
		return c.Deploy(ctx, api.DeployRequest{Process: ref.Service, Version: ref.ID, Weight: req.Weight, Timeout: req.Timeout})
	})
	switch {
	case err != nil && signalOf(ctx) != nil:
		d.note("interrupted; the server may go on with %s", ref)
		return err
	case builds && api.CodeOf(err) == api.CodeFailed: // the output of the build or of the program is shown already
		return err
	case err != nil:
		return about(ref, err)
	}
	return d.printResult(in, "%s is healthy%s and has weight %d", ref, at(in), in.EffectiveWeight())
}

// showOwnBuild copies the output of the build that a deploy of one instance is about to cause. The
// caller calls the returned function when that deploy has ended.
func (d *deployment) showOwnBuild(ctx context.Context, c *client.Client, ref api.Ref) (end func()) {
	var before uint64
	if h, err := c.History(ctx, ref.Service); err == nil && len(h.Entries) > 0 {
		before = h.Entries[len(h.Entries)-1].Index
	}
	ctx, cancel := context.WithCancel(ctx)
	var ended atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		_ = d.poll(ctx, func() (bool, error) { // the deploy's own answer tells what went wrong
			last := ended.Load()
			runs, err := c.Runs(ctx, api.RunQuery{Service: ref.Service, Kind: api.RunBuild})
			i := slices.IndexFunc(runs, func(r *api.Run) bool { return r.Revision > before })
			if i >= 0 {
				d.showBuild(ctx, c, runs[i].Noun(), ref.Service, runs[i].Revision)
			}
			return last || i >= 0, err
		})
	})
	return func() {
		const lastLines = 10 * time.Second
		defer cancel()
		defer time.AfterFunc(lastLines, cancel).Stop()
		ended.Store(true)
		wg.Wait()
	}
}

func (d *deployment) snapshot(ctx context.Context, service string) error {
	if !d.snapshots {
		return nil
	}
	return d.takeSnapshots(ctx, service)
}

// services deploys the named service, or without a name those of the directory. It finds the
// mistakes that it can before it sends anything.
func (d *deployment) services(ctx context.Context, name string) error {
	targets, err := d.targets(ctx, name)
	if err != nil {
		return err
	}
	if err := d.giveBundle(ctx, targets); err != nil {
		return err
	}
	for i, t := range targets {
		if err := d.roll(ctx, t); err != nil {
			for _, rest := range targets[i+1:] {
				d.tell("note", "service "+rest.name+" was not deployed")
			}
			return err
		}
	}
	return nil
}

// roll deploys one service. Existing instances get their settings first, because the new revision
// may need them. New instances come last, so that they never start on the old revision.
func (d *deployment) roll(ctx context.Context, t *deployTarget) error {
	if t.stored != nil {
		if err := d.snapshot(ctx, t.name); err != nil {
			return err
		}
	}
	var missing []*api.Instance
	s, err := fetch(ctx, d.app, "deploying "+t.name, waitTime, func(c *client.Client, ctx context.Context) (_ *api.Service, err error) {
		if missing, err = d.updateInstances(ctx, c, t); err != nil {
			return nil, err
		}
		return c.ChangeService(ctx, t.name, t.change)
	})
	if err != nil {
		return err
	}
	result, err := d.awaitRollout(ctx, s, d.patience)
	if err == nil {
		err = d.createInstances(ctx, missing)
	} else if len(missing) > 0 {
		d.tell("note", "the file's new instances were not created; the next deploy creates them")
	}
	if err == nil && s.Rollout == nil && !d.noWait {
		err = d.checkAnyWorks(ctx, t.name)
	}
	if err == nil && s.Rollout == nil && t.stored != nil && t.stored.Revision == s.Revision {
		result.Outcome = outcomeUnchanged
	}
	if err == nil && s.Rollout != nil && result.Revision != s.Program() { // the pull has found the same image
		result.Outcome, err = outcomeUnchanged, d.checkAnyWorks(ctx, t.name)
	}
	if err == nil && t.stored == nil && len(missing) == 0 {
		d.tell("note", fmt.Sprintf("%s has no instance yet; 'ten spawn %[1]s:one' starts one", t.name))
	}
	if err == nil && !d.noWait {
		d.warnOfVersions(ctx, api.Ref{Service: t.name})
	}
	return d.printRollout(result, err)
}

// checkAnyWorks fails if a service has broken instances and no others. A deploy that changes nothing
// has no rollout to tell that, and a pipeline must not pass by running twice.
func (d *deployment) checkAnyWorks(ctx context.Context, service string) error {
	return d.call(ctx, "checking "+service, cmp.Or(d.timeout.Std(), waitTime), func(ctx context.Context, c *client.Client) error {
		all, err := c.Instances(ctx, client.InstanceQuery{Service: service})
		all = slices.DeleteFunc(all, func(in *api.Instance) bool { return in.State() == api.StateStopped })
		works := func(in *api.Instance) bool {
			return in.State() == api.StateAsleep || in.Accepts() && in.Observed.Healthy
		}
		if err != nil || len(all) == 0 || slices.ContainsFunc(all, works) {
			return err
		}
		return d.awaitStart(ctx, c, all[0].Ref())
	})
}
