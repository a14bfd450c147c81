package certificates

import (
	"cmp"
	"context"
	"reflect"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

const sealedSettings = "acme"

var errNoSettings = &api.Error{Code: api.CodeNotFound, Message: "this cluster orders no certificates: name an e-mail address with 'ten certs set --email'"}

// settingsIn returns the settings with their secrets.
func (k *Keeper) settingsIn(v *state.View) (a api.ACME, _ error) {
	if err := k.cfg.Sealed.Load(v, sealedSettings, &a); err != nil {
		return api.ACME{}, api.Errorf(api.CodeConflict, "read the settings for certificates: %w: set them again with 'ten certs set'", err)
	}
	if a.Email == "" {
		return a, errNoSettings
	}
	return a, nil
}

// ACME implements httpapi.Certificates.
func (k *Keeper) ACME() (*api.ACME, error) {
	a, err := k.settingsIn(k.cfg.State.View())
	if err != nil {
		return nil, err
	}
	a.Secrets = api.ACMESecrets{}
	return &a, nil
}

// PutACME implements httpapi.Certificates. It asks neither the authority nor the DNS provider.
func (k *Keeper) PutACME(ctx context.Context, a api.ACME, ifMatch *uint64) (*api.ACME, error) {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	have, _ := k.settingsIn(v) // a put replaces settings that can't be read
	a.SetDefaults()
	a.Secrets, a.Revision = keptSecrets(a, have), have.Revision
	if len(a.Resolvers) == 0 {
		a.Resolvers = nil // as it is read back
	}
	// An older leader would store the settings and order nothing.
	if err := cmp.Or(a.Validate(), a.ValidateSecrets(), v.Allows(&state.Command{DeleteSealed: &state.DeleteSealed{}})); err != nil {
		return nil, err
	}
	if _, err := newDNSProvider(a); err != nil {
		return nil, &api.FieldError{Field: "secrets.dns", Got: "(hidden)", Want: "variables that the provider accepts: " + hideSecrets(a, err.Error())}
	}
	if !reflect.DeepEqual(a, have) {
		if err := checkRevision(have, ifMatch); err != nil {
			return nil, err
		}
		a.Revision = v.Index() + 1
		if err := k.cfg.Sealed.Store(ctx, v, sealedSettings, a); err != nil {
			return nil, err
		}
	}
	a.Secrets = api.ACMESecrets{}
	return &a, nil
}

// keptSecrets completes the secrets of a put. A stored secret never goes to another authority or provider.
func keptSecrets(a, have api.ACME) api.ACMESecrets {
	s := a.Secrets
	if s.EABKey == "" && a.EABKeyID == have.EABKeyID && a.Directory == have.Directory {
		s.EABKey = have.Secrets.EABKey
	}
	if len(s.DNS) == 0 {
		if s.DNS = nil; a.DNSProvider == have.DNSProvider {
			s.DNS = have.Secrets.DNS
		}
	}
	return s
}

func checkRevision(have api.ACME, ifMatch *uint64) error {
	if ifMatch != nil && *ifMatch != have.Revision {
		return api.Errorf(api.CodeStaleRevision, "change the settings for certificates: their revision is %d, not %d", have.Revision, *ifMatch)
	}
	return nil
}

// DeleteACME implements httpapi.Certificates.
func (k *Keeper) DeleteACME(ctx context.Context, ifMatch *uint64) error {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	have, err := k.settingsIn(v)
	if api.CodeOf(err) == api.CodeNotFound {
		return err
	}
	if err := checkRevision(have, ifMatch); err != nil {
		return err
	}
	return k.cfg.Sealed.Delete(ctx, v, sealedSettings)
}

// Declare stores the settings of this node's file, and tries until that succeeds. Settings that came
// by the API stay, so that a restart does not undo 'ten certs set' or Terraform.
func (k *Keeper) Declare(ctx context.Context, read func() (api.ACME, error)) {
	defer k.undeclared.Store(nil)
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		err := k.declare(ctx, read)
		if err == nil || ctx.Err() != nil {
			return
		}
		k.undeclared.Store(new(err.Error()))
		k.cfg.Logger.Warn("this server's settings for certificates are not in effect yet", "error", err, "retry_in", pause)
		within.Pause(ctx, pause)
	}
}

func (k *Keeper) declare(ctx context.Context, read func() (api.ACME, error)) error {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	a, err := read()
	if err != nil {
		return err
	}
	a.Source = api.SourceFile
	k.declared.Store(&api.ACME{Email: a.Email, Directory: a.Directory, DNSProvider: a.DNSProvider})
	have, _ := k.settingsIn(v)
	if why := k.overruled(have); have.Source == api.SourceAPI {
		k.cfg.Logger.Warn(why)
		return nil
	} else if why != "" {
		k.cfg.Logger.Warn("this server's settings for certificates replace the cluster's", "authority", a.Directory, "former_authority", have.Directory)
	}
	_, err = k.PutACME(k.asNode(ctx), a, &have.Revision)
	return err
}

// overruled says why this server's own settings are not the cluster's; "" if they are, or if it has none.
func (k *Keeper) overruled(cluster api.ACME) string {
	switch own := k.declared.Load(); {
	case own == nil || cluster.Email == "":
		return ""
	case cluster.Source == api.SourceAPI:
		return "this server's own settings for certificates have no effect: those of 'ten certs set' or Terraform hold until 'ten certs off'"
	case own.Email != cluster.Email || own.Directory != cluster.Directory || own.DNSProvider != cluster.DNSProvider:
		return "another server has started with other settings for certificates, and the last to start wins: give all the same, or use 'ten certs set'"
	default:
		return ""
	}
}
