package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// declare stores the file's services and instances, and the tokens that were made offline.
func (n *Node) declare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(asNode(ctx, n.consensus), declareWait)
	defer cancel()
	if err := n.ImportTokens(ctx); err != nil {
		return err
	}
	if err := n.consensus.Anew(ctx); err != nil {
		return fmt.Errorf("forget what could not be executed here: %w", err)
	}
	gone, kept := n.undeclared()
	if len(gone)+len(kept) > 0 && n.cfg.File == "" {
		n.log.Warn("no tenement.toml is found from here: what the one before declares stays; an empty one removes it",
			"services", append(gone, namesOf(kept)...))
		return nil
	}
	for _, s := range kept {
		own := *s
		own.Source, own.SourceNode = api.SourceAPI, ""
		if _, err := n.consensus.PutService(ctx, &own, &s.Revision); err != nil {
			return fmt.Errorf("keep service %s, which the file no longer declares: %w", s.Name, err)
		}
	}
	if err := n.syncFile(ctx, n.cfg.Services, n.cfg.Instances, n.cfg.InstanceSettings); err != nil {
		return fmt.Errorf("declare the file's services: %w", err)
	}
	if len(gone) > 0 {
		n.log.Warn("services that the file no longer declares are removed; the data of their instances stay, unless storage_persist is false",
			"file", n.cfg.File, "services", gone)
	}
	if len(kept) > 0 {
		n.log.Warn("services that the file no longer declares stay, for instances of them were not made by the file: 'ten service delete' removes them",
			"file", n.cfg.File, "services", namesOf(kept))
	}
	return nil
}

// undeclared returns the services that this node's file has stopped declaring. A service is kept if
// the API has made instances or fleets of it. A mistake in the file must not remove customers.
func (n *Node) undeclared() (gone []string, kept []*api.Service) {
	view := n.consensus.View()
	for s := range view.Services() {
		ours := s.Source == api.SourceFile && (s.SourceNode == n.consensus.ID() || s.SourceNode == "")
		if !ours || slices.ContainsFunc(n.cfg.Services, func(d *api.Service) bool { return d.Name == s.Name }) {
			continue
		}
		keep := false
		for in := range view.Instances(s.Name) {
			keep = keep || in.Source == api.SourceAPI || in.Source == api.SourceFleet
		}
		if keep {
			kept = append(kept, s)
		} else {
			gone = append(gone, s.Name)
		}
	}
	return gone, kept
}

func namesOf(services []*api.Service) []string {
	names := make([]string, len(services))
	for i, s := range services {
		names[i] = s.Name
	}
	return names
}

// declareLater repeats declare after a temporary error, such as a full disk.
func (n *Node) declareLater(ctx context.Context, err error) {
	retry := time.NewTicker(declareAgain)
	defer retry.Stop()
	for err != nil {
		n.log.Warn("this start's configuration is not in effect yet", "error", err, "retry_in", declareAgain)
		select {
		case <-retry.C:
		case <-ctx.Done():
			return
		}
		err = n.declare(ctx)
	}
	n.log.Info("this start's configuration is in effect")
}
