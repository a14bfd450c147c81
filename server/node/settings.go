package node

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/agent"
)

// variableContext binds a sealed value to one variable of one instance.
func variableContext(ref api.Ref, name string) []byte {
	return []byte("tenement variable " + ref.String() + " " + name)
}

func sealVariable(keys *secret.Keyring, ref api.Ref, name, value string) string {
	sealed := keys.Seal([]byte(value), variableContext(ref, name))
	return secret.SealedWith(sealed) + ":" + base64.StdEncoding.EncodeToString(sealed)
}

func openVariable(keys *secret.Keyring, ref api.Ref, name, stored string) (string, error) {
	_, text, _ := strings.Cut(stored, ":")
	sealed, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return "", err
	}
	value, err := keys.Open(sealed, variableContext(ref, name))
	return string(value), err
}

// sealSettings checks the settings that a user gives an instance, and returns them with sealed
// secrets. An unchanged value keeps its ciphertext, so that a repeated put changes nothing.
func sealSettings(keys *secret.Keyring, v *state.View, ref api.Ref, given *api.Settings) (*api.Settings, error) {
	var stored map[string]string
	if in, ok := v.Instance(ref); ok && in.Settings != nil && in.RetiredAt == nil {
		stored = in.Settings.Sealed
	}
	out := given.Redacted().Clone()
	out.SecretEnv = slices.Compact(slices.Sorted(slices.Values(out.SecretEnv)))
	out.Sealed, out.InFile, out.Revision = map[string]string{}, nil, 0
	kept := map[string]string{}
	for _, name := range out.SecretEnv {
		old, err := openVariable(keys, ref, name, stored[name])
		switch value, ok := given.Env[name]; {
		case !ok:
			kept[name] = old // the state keeps it; it counts for the size
		case err == nil && value == old:
			out.Sealed[name] = stored[name]
		default:
			out.Sealed[name] = sealVariable(keys, ref, name, value)
		}
	}
	return out, given.With(&api.Settings{Env: kept}).Validate()
}

// withSettings lays an instance's settings over its service, with the secrets opened. With an error
// the service lacks a secret.
func withSettings(keys *secret.Keyring, in *api.Instance, svc *api.Service) (*api.Service, error) {
	if in.Settings == nil {
		return svc, nil
	}
	opened := api.SettingsChange{Env: map[string]string{}}
	for _, name := range in.Settings.SecretEnv {
		value, err := openVariable(keys, in.Ref(), name, in.Settings.Sealed[name])
		if err != nil {
			return in.Settings.Over(svc), fmt.Errorf("open secret variable %s: %w: set it again with 'ten env set %s'", name, err, in.Ref())
		}
		opened.Env[name] = value
	}
	return opened.Apply(in.Settings).Over(svc), nil
}

// maskOf returns what hides an instance's secrets in its output. It covers every kept revision: a
// rollout may have gone back from the one that printed.
func maskOf(keys *secret.Keyring, v *state.View, ref api.Ref) func(string) string {
	all := v.Revisions(ref.Service)
	if in, ok := v.Instance(ref); ok && len(all) > 0 {
		own, _ := withSettings(keys, in, all[len(all)-1]) // no program starts with a secret that can't be opened
		all = append(all, own)
	}
	return agent.Mask(all...)
}

// mask is httpapi.Config.Mask.
func (n *Node) mask(ref api.Ref) func(string) string {
	return maskOf(n.peers.Keyring, n.consensus.View(), ref)
}

// PutInstance implements httpapi.Cluster. It seals the secrets before they reach Raft, and refuses
// limits that no node can enforce.
func (c cluster) PutInstance(ctx context.Context, i *api.Instance, ifMatch *uint64) (*api.Instance, error) {
	if i.Settings == nil {
		return c.Node.PutInstance(ctx, i, ifMatch)
	}
	v, sealed := c.Node.View(), *i
	var err error
	if sealed.Settings, err = sealSettings(c.keys, v, i.Ref(), i.Settings); err != nil {
		return nil, err
	}
	if svc, ok := v.Service(i.Service); ok {
		if err := c.checkLimits(i.Settings, svc); err != nil {
			return nil, err
		}
	}
	return c.Node.PutInstance(ctx, &sealed, ifMatch)
}

// checkLimits returns an error if the settings add a kind of limit that no node can enforce.
func (c cluster) checkLimits(settings *api.Settings, svc *api.Service) error {
	if own := settings.Over(svc); !slices.Equal(own.HardLimits(), svc.HardLimits()) {
		return c.checkRunnable(own)
	}
	return nil
}

// syncFile stores what this node's file declares. The secrets of its instances are sealed first.
func (n *Node) syncFile(ctx context.Context, services []*api.Service, instances []api.Ref, settings map[api.Ref]*api.Settings) error {
	var declared []state.DeclaredSettings
	for _, ref := range instances {
		if settings[ref].Empty() {
			continue
		}
		sealed, err := sealSettings(n.peers.Keyring, n.consensus.View(), ref, settings[ref])
		if at := slices.IndexFunc(services, func(s *api.Service) bool { return s.Name == ref.Service }); err == nil && at >= 0 {
			err = cluster{Node: n.consensus, able: n.able}.checkLimits(sealed, services[at])
		}
		if err != nil {
			return fmt.Errorf("check settings of %s: %w", ref, err)
		}
		declared = append(declared, state.DeclaredSettings{Ref: ref, Settings: *sealed})
	}
	return n.consensus.SyncFileWith(ctx, services, instances, declared)
}

// resealBytes is about how much ciphertext one command replaces.
const resealBytes = 64 << 10

// resealVariables seals the secrets of all instances again with the secret that has the given id. It
// skips those that nobody can open any more.
func (n *Node) resealVariables(ctx context.Context, v *state.View, id string) error {
	var batch []state.Resealed
	size := 0
	for in := range v.Instances("") {
		if in.Settings == nil {
			continue
		}
		for name, old := range in.Settings.Sealed {
			if strings.HasPrefix(old, id+":") {
				continue
			}
			value, err := openVariable(n.peers.Keyring, in.Ref(), name, old)
			if err != nil {
				n.log.Warn("a secret variable is lost: set it again", "instance", in.Ref(), "variable", name, "error", err)
				continue
			}
			batch = append(batch, state.Resealed{Ref: in.Ref(), Name: name, Old: old, New: sealVariable(n.peers.Keyring, in.Ref(), name, value)})
			size += len(old)
		}
		if size >= resealBytes {
			if err := n.consensus.Reseal(asNode(ctx, n.consensus), batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
	}
	if len(batch) == 0 {
		return nil
	}
	return n.consensus.Reseal(asNode(ctx, n.consensus), batch)
}
