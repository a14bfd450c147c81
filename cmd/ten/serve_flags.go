package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/server/config"
)

// serveFlags adds the flags of `ten serve` to a command. What it returns reads them, once they are
// parsed.
func (a *app) serveFlags(cmd *cobra.Command) func() config.Options {
	f := cmd.Flags()
	o := surroundings("")
	s := &o.Flags
	f.StringVar(&o.File, "config", "", "configuration `file` (TENEMENT_CONFIG; default: tenement.toml if there is one)")
	f.StringVar(&s.Bind, "bind", "", "`address` to listen on (TENEMENT_BIND; default: all)")
	f.Int("port", config.DefaultPort, "HTTP port, 0 for any that is free (TENEMENT_PORT)")
	f.StringVar(&s.Domain, "domain", "", "`domain` under which the services are reached (TENEMENT_DOMAIN; default: localhost)")
	f.Int("tls-port", 0, "`port` that serves the same over TLS, with a certificate of the cluster's CA; 0 for none (TENEMENT_TLS_PORT)")
	f.StringSliceVar(&s.TLSNames, "tls-name", nil, "further `names` and addresses of that certificate (TENEMENT_TLS_NAMES)")
	f.BoolVar(&s.TLS, "tls", false, "serve HTTPS on port 443, and HTTP on port 80 (TENEMENT_TLS_ENABLED)")
	f.StringVar(&s.Email, "email", "", "with --tls: order certificates under this `address`, and accept the authority's terms")
	f.BoolVar(&s.Staging, "staging", false, "order from Let's Encrypt's test system, which browsers do not trust")
	f.StringVar(&s.ACMEDirectory, "acme-directory", "", "`URL` of another authority than Let's Encrypt")
	f.StringVar(&s.ACMECAFile, "acme-ca", "", "`file` with the root by which to trust the connection to that authority")
	f.StringVar(&s.DNSProvider, "dns-provider", "", "`name` of the domain's DNS provider; wildcards then cover all instances")
	f.StringVar(&s.DNSEnvFile, "dns-env-file", "", "`file` with that provider's variables, as NAME=VALUE")
	f.StringSliceVar(&s.CertFiles, "cert-file", nil, "with --tls: `files` with certificates of your own, in PEM")
	f.StringSliceVar(&s.KeyFiles, "key-file", nil, "`files` with their keys, in the same order")

	f.Int("dns-port", 0, "`port` that answers the names under .internal for other machines; 0 for none (TENEMENT_DNS_PORT)")
	f.StringSliceVar(&s.Join, "join", nil, "`addresses` of servers of the cluster to join, host or host:peer-port (TENEMENT_JOIN)")
	f.StringVar(&s.SecretFile, "secret-file", "", "`file` with the cluster's secret, which 'ten secret' prints (TENEMENT_SECRET_FILE)")
	f.StringVar(&s.TokenFile, "token-file", "", "`file` with a join token, which 'ten join-token' makes (TENEMENT_TOKEN_FILE)")
	f.Int("bootstrap-expect", 0, "found a new cluster together once this `number` of servers have met (TENEMENT_BOOTSTRAP_EXPECT)")
	f.StringVar(&s.NodeName, "node-name", "", "`name` of this server in the cluster (TENEMENT_NODE_NAME; default: the host's)")
	f.Int("peer-port", config.DefaultPeerPort, "port for the other servers, 0 for any that is free (TENEMENT_PEER_PORT)")
	f.Int("gossip-port", config.DefaultGossipPort, "TCP and UDP port for gossip, 0 for any that is free (TENEMENT_GOSSIP_PORT)")
	f.StringVar(&s.Advertise, "advertise", "", "`host` at which the other servers reach this one (TENEMENT_ADVERTISE; default: found out)")
	vote := f.Bool("vote", true, "let this server be given a vote (TENEMENT_VOTE)")

	must(cmd.MarkFlagFilename("config", "toml"))
	for _, name := range []string{"secret-file", "token-file", "acme-ca", "dns-env-file", "cert-file", "key-file"} {
		must(cmd.MarkFlagFilename(name))
	}
	return func() config.Options {
		s.DataDir = a.dataDir
		s.Port, s.TLSPort, s.BootstrapExpect = givenInt(cmd, "port"), givenInt(cmd, "tls-port"), givenInt(cmd, "bootstrap-expect")
		s.PeerPort, s.GossipPort = givenInt(cmd, "peer-port"), givenInt(cmd, "gossip-port")
		s.DNSPort = givenInt(cmd, "dns-port")
		if f.Changed("vote") {
			s.Vote = vote
		}
		return o
	}
}

// givenInt returns the value of a flag; nil if the flag was not given, which is not the same as 0.
func givenInt(cmd *cobra.Command, flag string) *int {
	n, err := cmd.Flags().GetInt(flag)
	if err != nil || !cmd.Flags().Changed(flag) {
		return nil
	}
	return &n
}

// surroundings are the options of a server that is started like this process.
func surroundings(file string) config.Options {
	return config.Options{File: file, Env: os.Environ(), Root: os.Geteuid() == 0}
}
