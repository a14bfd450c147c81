package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/server/config"
)

// deployTarget is one service of a deploy.
type deployTarget struct {
	name      string
	stored    *api.Service // before the deploy; nil if it is new
	change    api.ServiceChange
	instances []*api.Instance // that the directory's file declares
}

// targets works out what the deploy changes.
func (d *deployment) targets(ctx context.Context, name string) ([]*deployTarget, error) {
	secrets, err := d.readEnvFile(ctx, d.envFile)
	if err != nil {
		return nil, refused(d.cmd, err)
	}
	targets, err := d.declared(name)
	if err != nil {
		return nil, err
	}
	if d.image != "" {
		t, err := d.imageTarget(ctx, name, targets)
		if err != nil {
			return nil, err
		}
		targets = []*deployTarget{t}
	}
	if len(targets) == 0 {
		if name, err = d.undeclared(name); err != nil {
			return nil, refused(d.cmd, err)
		}
		targets = []*deployTarget{{name: name}}
	}
	for _, t := range targets {
		t.change.Env, t.change.Lazy = maps.Clone(secrets), d.lazy
		if err := d.compare(ctx, t); err != nil {
			return nil, err
		}
		t.change.SecretEnv = slices.Sorted(maps.Keys(t.change.Env))
	}
	return targets, nil
}

// declared returns the services of the directory's file: all, or the named one.
func (d *deployment) declared(name string) (targets []*deployTarget, _ error) {
	if d.bundle != "" {
		return nil, nil
	}
	file, err := config.LoadPushed(d.dir())
	if notThere(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, s := range file.Services {
		if name != "" && s.Name != name {
			continue
		}
		s.DeclaredWith = declaredWith(file, s.Name)
		t := &deployTarget{name: s.Name, change: api.ServiceChange{Service: s}}
		for _, ref := range file.Instances {
			if ref.Service == s.Name {
				t.instances = append(t.instances, &api.Instance{Service: ref.Service, ID: ref.ID, Settings: file.InstanceSettings[ref]})
			}
		}
		targets = append(targets, t)
	}
	if len(targets) > 0 {
		for _, text := range file.Warnings {
			d.tell("note", text)
		}
	}
	return targets, nil
}

// giveBundle names the bundle in each change. Nothing is pushed if all services run from images.
func (d *deployment) giveBundle(ctx context.Context, targets []*deployTarget) (err error) {
	if d.image != "" {
		return d.giveImage(ctx, targets[0])
	}
	digest := ""
	for _, t := range targets {
		if t.change.Image != "" || t.change.Service != nil && t.change.Service.Image != "" {
			if t.stored != nil && t.stored.Bundle != "" {
				t.change.Bundle = api.BundleNone
			}
			continue
		}
		if digest == "" {
			if digest, err = d.digest(ctx); err != nil {
				return err
			}
		}
		t.change.Bundle = digest
	}
	return nil
}

// undeclared returns the service for a directory that declares none. A command typed in the wrong
// directory must not send that directory.
func (d *deployment) undeclared(name string) (string, error) {
	if err := d.checkDirectory(name); err != nil {
		return "", err
	}
	switch {
	case name == "" && d.bundle != "":
		return "", errors.New("--bundle needs the name of a service")
	case name == "":
		return nameOfDirectory(d.dir()), nil
	case d.from == "" && d.bundle == "" && name != nameOfDirectory("."):
		return "", fmt.Errorf("no tenement.toml here declares %s: name its directory with --from, or one instance as %[1]s:VERSION", name)
	default:
		return name, nil
	}
}

// checkDirectory serves a deploy that takes only files. It refuses the directory of another app,
// which would run on this service's data. It says so if it passes over the service's declaration.
func (d *deployment) checkDirectory(service string) error {
	switch names := config.ServiceNames(d.dir()); {
	case slices.Contains(names, service):
		d.tell("note", "only the files change; 'ten deploy "+service+"' also applies the settings of tenement.toml")
	case len(names) > 0 && d.bundle == "":
		return &hintError{
			err:  fmt.Errorf("%s declares %s, not %s", filepath.Join(d.dir(), "tenement.toml"), someOf(names), service),
			hint: "--from names another directory; to deploy these files anyway, give --bundle the digest that 'ten push' prints",
		}
	}
	return nil
}

// compare fits a change to the service that the cluster has.
func (d *deployment) compare(ctx context.Context, t *deployTarget) (err error) {
	t.stored, err = fetchWith(ctx, d.app, "asking for the service", answerTime, (*client.Client).Service, t.name)
	declared, isNew := t.change.Service, api.CodeOf(err) == api.CodeNotFound
	switch {
	case isNew && declared == nil:
		return &hintError{err: err, hint: "'ten init' in the app's directory writes a tenement.toml that declares it; 'ten service list' lists the services"}
	case err != nil && !isNew, declared == nil:
		return err
	case isNew || t.stored.Source != api.SourceFile:
		return d.completeSecrets(ctx, t)
	case declared.Image != "":
		t.change.Image = declared.Image
	case declared.Workdir != "" && declared.Workdir != t.stored.Workdir:
		return &hintError{
			err:  api.Errorf(api.CodeConflict, "a server's tenement.toml declares service %s, so the bundle replaces its workdir", t.name),
			hint: cleanText(fmt.Sprintf("send that directory alone: 'ten deploy %s --from %s'", t.name, declared.Workdir)),
		}
	}
	d.tell("note", "a server's tenement.toml declares "+t.name+", so only its files change; 'ten reload' there changes its settings")
	t.change.Service, t.instances = nil, nil
	return nil
}

// completeSecrets asks for the secret variables that have a value neither here nor in the cluster.
func (d *deployment) completeSecrets(ctx context.Context, t *deployTarget) (err error) {
	for _, name := range t.change.Service.SecretEnv {
		_, inFile := t.change.Service.Env[name]
		_, given := t.change.Env[name]
		if inFile || given || t.stored != nil && slices.Contains(variableNames(t.stored.Env, t.stored.SecretEnv), name) {
			continue
		}
		if !d.screen.in {
			return refused(d.cmd, fmt.Errorf("the secret variable %s of %s has no value yet: give it with --env-file", name, t.name))
		}
		if t.change.Env[name], err = d.readSecret(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// updateInstances gives the declared instances their settings, and returns those that do not exist.
// It removes nothing: a mistake in the file must not cost a customer.
func (d *deployment) updateInstances(ctx context.Context, c *client.Client, t *deployTarget) (missing []*api.Instance, _ error) {
	stored := map[string]*api.Settings{}
	if t.stored != nil && len(t.instances) > 0 {
		all, err := c.Instances(ctx, client.InstanceQuery{Service: t.name})
		if err != nil {
			return nil, err
		}
		for _, in := range all {
			stored[in.ID] = in.Settings
		}
	}
	for _, in := range t.instances {
		have, exists := stored[in.ID]
		d.dropEmptySecrets(in, have)
		if !exists {
			missing = append(missing, in)
		} else if !in.Settings.Empty() {
			if _, err := c.ChangeSettings(ctx, in.Ref(), changeTo(in.Settings)); err != nil {
				return nil, fmt.Errorf("change the settings of %s: %w", in.Ref(), err)
			}
		}
	}
	return missing, nil
}

// dropEmptySecrets leaves out the secret variables of an instance that have no value anywhere.
func (d *deployment) dropEmptySecrets(in *api.Instance, stored *api.Settings) {
	if in.Settings == nil {
		return
	}
	in.Settings.SecretEnv = slices.DeleteFunc(in.Settings.SecretEnv, func(name string) bool {
		if _, ok := in.Settings.Env[name]; ok || stored != nil && slices.Contains(variableNames(stored.Env, stored.SecretEnv), name) {
			return false
		}
		d.tell("warning", fmt.Sprintf("%s has no value for %s yet; 'ten env set %[1]s %[2]s' asks for it", in.Ref(), name))
		return true
	})
}

// changeTo returns the change that sets what the settings name, and leaves the rest.
func changeTo(s *api.Settings) api.SettingsChange {
	return api.SettingsChange{
		Env: s.Env, SecretEnv: s.SecretEnv,
		MemoryLimit: unlessZero(s.MemoryLimit), CPUShares: unlessZero(s.CPUShares), CPULimit: unlessZero(s.CPULimit),
		PidsLimit: unlessZero(s.PidsLimit), IOLimit: unlessZero(s.IOLimit), StorageQuota: unlessZero(s.StorageQuota),
	}
}

func unlessZero[T int | api.Size](n T) *T {
	if n == 0 {
		return nil
	}
	return &n
}

// createInstances creates instances and waits until they are healthy. The first ones of a service have
// to stay so for its trial.
func (d *deployment) createInstances(ctx context.Context, all []*api.Instance) error {
	if len(all) == 0 {
		return nil
	}
	return d.narrate(ctx, "starting new instances", func(ctx context.Context, c *client.Client, n *narrator) error {
		created := map[string]time.Time{}
		for _, in := range all {
			stored, err := c.PutInstance(ctx, in, nil)
			if err != nil {
				return fmt.Errorf("create %s: %w", in.Ref(), err)
			}
			created[in.ID] = stored.CreatedAt
		}
		if d.noWait {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(d.timeout.Std(), waitTime))
		defer cancel()
		for _, in := range all {
			n.say("", "starting "+in.Ref().String())
			if err := d.awaitStart(ctx, c, in.Ref()); err != nil {
				return err
			}
			d.tell("progress", "started "+in.Ref().String())
		}
		n.say("", "checking that they stay healthy")
		return c.AwaitTrial(ctx, all[0].Service, created[all[0].ID], func(in *api.Instance) bool { return !created[in.ID].IsZero() })
	})
}
