package certificates

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/go-acme/lego/v5/challenge"
	"github.com/go-acme/lego/v5/providers/dns/acmedns"
	"github.com/go-acme/lego/v5/providers/dns/cloudflare"
	"github.com/go-acme/lego/v5/providers/dns/digitalocean"
	"github.com/go-acme/lego/v5/providers/dns/dnsupdate"
	"github.com/go-acme/lego/v5/providers/dns/gandiv5"
	"github.com/go-acme/lego/v5/providers/dns/hetzner"
	"github.com/go-acme/lego/v5/providers/dns/httpreq"
	"github.com/go-acme/lego/v5/providers/dns/ionos"
	"github.com/go-acme/lego/v5/providers/dns/netcup"
	"github.com/go-acme/lego/v5/providers/dns/ovh"
	"github.com/go-acme/lego/v5/providers/dns/porkbun"
)

// openProvider makes one of api.DNSProviders from its variables. They never enter the environment, which
// programs could inherit.
func openProvider(name string, env map[string]string) (challenge.Provider, error) {
	switch name {
	case "acmedns":
		c := acmedns.NewDefaultConfig()
		c.APIBase, c.StoragePath, c.StorageBaseURL = env[acmedns.EnvAPIBase], env[acmedns.EnvStoragePath], env[acmedns.EnvStorageBaseURL]
		return acmedns.NewDNSProviderConfig(c)
	case "cloudflare":
		c := cloudflare.NewDefaultConfig()
		c.AuthToken, c.ZoneToken = env["CF_DNS_API_TOKEN"], env["CF_ZONE_API_TOKEN"]
		return cloudflare.NewDNSProviderConfig(c)
	case "digitalocean":
		c := digitalocean.NewDefaultConfig()
		c.AuthToken = env[digitalocean.EnvAuthToken]
		return digitalocean.NewDNSProviderConfig(c)
	case "dnsupdate":
		return openDNSUpdate(env)
	case "exec":
		between, err := seconds(env, "EXEC_SEQUENCE_INTERVAL", time.Minute)
		return hook{program: env["EXEC_PATH"], raw: env["EXEC_MODE"] == "RAW", between: between}, err
	case "gandiv5":
		c := gandiv5.NewDefaultConfig()
		c.PersonalAccessToken = env[gandiv5.EnvPersonalAccessToken]
		return gandiv5.NewDNSProviderConfig(c)
	case "hetzner":
		c := hetzner.NewDefaultConfig()
		c.APIToken = env[hetzner.EnvAPIToken]
		return hetzner.NewDNSProviderConfig(c)
	case "httpreq":
		return openHTTPReq(env)
	case "ionos":
		c := ionos.NewDefaultConfig()
		c.APIKey = env[ionos.EnvAPIKey]
		return ionos.NewDNSProviderConfig(c)
	case "netcup":
		c := netcup.NewDefaultConfig()
		c.Customer, c.Key, c.Password = env[netcup.EnvCustomerNumber], env[netcup.EnvAPIKey], env[netcup.EnvAPIPassword]
		return netcup.NewDNSProviderConfig(c)
	case "ovh":
		c := ovh.NewDefaultConfig()
		c.APIEndpoint, c.ConsumerKey = env[ovh.EnvEndpoint], env[ovh.EnvConsumerKey]
		c.ApplicationKey, c.ApplicationSecret = env[ovh.EnvApplicationKey], env[ovh.EnvApplicationSecret]
		return ovh.NewDNSProviderConfig(c)
	case "porkbun":
		c := porkbun.NewDefaultConfig()
		c.APIKey, c.SecretAPIKey = env[porkbun.EnvAPIKey], env[porkbun.EnvSecretAPIKey]
		return porkbun.NewDNSProviderConfig(c)
	default:
		return nil, fmt.Errorf("this build has no DNS provider %q: upgrade ten", name)
	}
}

func openDNSUpdate(env map[string]string) (_ challenge.Provider, err error) {
	c := dnsupdate.NewDefaultConfig()
	c.Nameserver, c.TSIGKey, c.TSIGSecret = env[dnsupdate.EnvNameserver], env[dnsupdate.EnvTSIGKey], env[dnsupdate.EnvTSIGSecret]
	c.TSIGAlgorithm = cmp.Or(env[dnsupdate.EnvTSIGAlgorithm], c.TSIGAlgorithm)
	if c.SequenceInterval, err = seconds(env, dnsupdate.EnvSequenceInterval, c.SequenceInterval); err != nil {
		return nil, err
	}
	return dnsupdate.NewDNSProviderConfig(c)
}

func openHTTPReq(env map[string]string) (_ challenge.Provider, err error) {
	c := httpreq.NewDefaultConfig()
	c.Mode, c.Username, c.Password = env[httpreq.EnvMode], env[httpreq.EnvUsername], env[httpreq.EnvPassword]
	if c.Endpoint, err = url.Parse(env[httpreq.EnvEndpoint]); err != nil || c.Endpoint.Host == "" {
		return nil, errors.New(httpreq.EnvEndpoint + " is no URL")
	}
	return httpreq.NewDNSProviderConfig(c)
}

func seconds(env map[string]string, name string, usual time.Duration) (time.Duration, error) {
	if env[name] == "" {
		return usual, nil
	}
	n, err := strconv.ParseUint(env[name], 10, 10)
	if err != nil {
		return 0, errors.New(name + " is no number of seconds up to 1023")
	}
	return time.Duration(n) * time.Second, nil
}
