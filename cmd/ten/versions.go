package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// olderVersion is an instance that got a bundle of its own before the last change of its service.
// Rollouts pass it by, so it has the variables of that time.
type olderVersion struct {
	*api.Instance
	bundle string
}

func olderVersions(ctx context.Context, c *client.Client, service string) (older []olderVersion, _ error) {
	h, err := c.History(ctx, service)
	if err != nil {
		return nil, err
	}
	bundles := map[uint64]string{}
	for _, r := range h.Revisions {
		if r.Status == api.RevisionSingle && r.Instances > 0 && r.Revision < h.Service.Revision {
			bundles[r.Revision] = r.Bundle
		}
	}
	if len(bundles) == 0 {
		return nil, nil
	}
	all, err := c.Instances(ctx, client.InstanceQuery{Service: service})
	for _, in := range all {
		if bundle, ok := bundles[in.ServiceRevision]; ok {
			older = append(older, olderVersion{in, bundle})
		}
	}
	return older, err
}

// renewVersions deploys each older version again, which gives it the promoted variables. It skips
// those whose server is down, and the stopped ones: a deploy would send them traffic.
func (a *app) renewVersions(ctx context.Context, service string, lazy bool, p patience) error {
	return a.call(ctx, "checking the versions of "+service, cmp.Or(p.timeout.Std(), waitTime), func(ctx context.Context, c *client.Client) error {
		older, err := olderVersions(ctx, c, service)
		for _, v := range older {
			if v.Desired != api.DesiredRunning || v.Standing() == string(api.TroubleLost) || lazy && v.State() == api.StateAsleep {
				continue
			}
			if _, err := c.DeployInstance(ctx, v.Ref(), api.InstanceDeploy{Bundle: v.bundle}); err != nil {
				return fmt.Errorf("service %s has the variables, but %s does not: %w", service, v.Ref(), err)
			}
			a.tell("progress", v.Ref().String()+" has the variables and keeps its own bundle")
		}
		return err
	})
}

// warnOfVersions names the older versions of a service, or the one that the Ref names.
func (a *app) warnOfVersions(ctx context.Context, ref api.Ref) {
	a.ask(ctx, func(ctx context.Context, c *client.Client) error {
		older, err := olderVersions(ctx, c, ref.Service)
		for _, v := range older {
			if ref.ID == "" || ref.ID == v.ID {
				a.tell("warning", fmt.Sprintf("%s keeps the files and variables of its own deploy; 'ten deploy %[1]s --bundle %s' starts it with the present variables",
					v.Ref(), api.ShortDigest(v.bundle)))
			}
		}
		return err
	})
}
