package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// ownTables are the tables about ten itself. Each of their keys is also a variable:
// settings.tls.domain is TENEMENT_TLS_DOMAIN, cluster.join is TENEMENT_JOIN. So no two tables have
// a key of the same name.
var ownTables = []ownTable{{"settings", settingKeys}, {"cluster", clusterKeys}}

type ownTable struct {
	name string
	keys []key[Config]
}

// ownKeys yields every key of ownTables with its table's name.
func ownKeys(yield func(table string, k key[Config]) bool) {
	for _, t := range ownTables {
		for _, k := range t.keys {
			if !yield(t.name, k) {
				return
			}
		}
	}
}

// clusterKeys are the keys of [cluster].
var clusterKeys = []key[Config]{
	list("join", "servers of the cluster to join, as ADDRESS or ADDRESS:PEER_PORT; none: this server starts one of its own", func(c *Config) *[]string { return &c.Cluster.Join }),
	text("secret_file", "file with the cluster's secret, see 'ten secret'; \"\": the one that the server keeps itself", func(c *Config) *string { return &c.Cluster.SecretFile }),
	text("token_file", "file with a join token, see 'ten join-token'; it may name the servers to join", func(c *Config) *string { return &c.Cluster.TokenFile }),
	count("bootstrap_expect", "number of servers that start together and make one cluster of themselves; 0: none", 0, 9, func(c *Config) *int { return &c.Cluster.BootstrapExpect }),
	text("node_name", "name of this server; \"\": its host name", func(c *Config) *string { return &c.Cluster.NodeName }).
		wants("1 to 63 of a-z 0-9 _ -, the first a letter or digit"),
	count("peer_port", "port for the other servers; 0: any free one", 0, 65535, func(c *Config) *int { return &c.Cluster.PeerPort }),
	count("gossip_port", "port, TCP and UDP, on which servers find each other; 0: any free one", 0, 65535, func(c *Config) *int { return &c.Cluster.GossipPort }),
	text("advertise", "address at which other servers reach this one; \"\": bind, or the first that is not loopback", func(c *Config) *string { return &c.Cluster.Advertise }),
	truth("vote", "this server may be given a vote; the leader gives votes to at most five servers", func(c *Config) *bool { return &c.Cluster.Vote }),
	text("region", "where this server is, for placement; votes are given in the leader's region if that has three healthy servers", func(c *Config) *string { return &c.Cluster.Region }),
	text("zone", "part of the region", func(c *Config) *string { return &c.Cluster.Zone }),
	text("provider", "whose machine it is", func(c *Config) *string { return &c.Cluster.Provider }),
	table("labels", "further properties, for placement", func(c *Config) *map[string]string { return &c.Cluster.Labels }),
	count("memory_overcommit", "the memory limits of its instances may add up to this many times its memory; 0: no bound", 0, 1000,
		func(c *Config) *int { return &c.Cluster.MemoryOvercommit }),
	count("cpu_overcommit", "the cpu_shares of its instances may add up to this many times 1024 for each processor; 0: no bound", 0, 1000, func(c *Config) *int { return &c.Cluster.CPUOvercommit }),
}

// settingKeys are the keys of [settings].
var settingKeys = append([]key[Config]{
	word("data_dir", "where ten keeps its state, and each instance its data", func(c *Config) *string { return &c.DataDir }),
	text("bind", "address to listen on; \"\": all of them", func(c *Config) *string { return &c.Bind }),
	count("port", "port to listen on; 0: any free one", 0, 65535, func(c *Config) *int { return &c.Port }),
	text("http_bind", "address for that port alone, such as 127.0.0.1 behind a proxy on the same machine; \"\": bind", func(c *Config) *string { return &c.HTTPBind }),
	count("tls_port", "port that serves the same over TLS, with a certificate of the cluster's CA, which 'ten cluster ca' prints; 0: none", 0, 65535, func(c *Config) *int { return &c.TLSPort }),
	list("tls_names", "further names and addresses of that certificate", func(c *Config) *[]string { return &c.TLSNames }),
	count("dns_port", "UDP and TCP port that answers the names under .internal for other machines; 0: none", 0, 65535, func(c *Config) *int { return &c.DNSPort }),
	word("domain", "the root domain: instances are {id}.{service}.{domain}", func(c *Config) *string { return &c.Domain }).
		wants(`a host name such as "example.com"`),
	list("trusted_proxies", "addresses and networks of proxies in front; ten believes what they say of a visitor's address and scheme", func(c *Config) *[]string { return &c.TrustedProxies }),
	truth("proxy_protocol", "those proxies may begin a connection with a PROXY header, version 1 or 2", func(c *Config) *bool { return &c.ProxyProtocol }),
	truth("fast_lane", "serve ordinary HTTP/1.1 requests at half the processor time; false leaves all to Go's net/http", func(c *Config) *bool { return &c.FastLane }),
	truth("close_metadata", "block the cloud's metadata address for instances that have users of their own; 'ten install' sets it", func(c *Config) *bool { return &c.CloseMetadata }),
	text("private_addresses", "range from which instances with a private network get their addresses; \"\": 198.18.0.0/16", func(c *Config) *string { return &c.PrivateAddresses }),
	truth("metrics_public", "answer /metrics without a token, as the original tenement did; the metrics name services and instances", func(c *Config) *bool { return &c.MetricsPublic }),
	duration("health_check_interval", "seconds between health checks, unless a service says otherwise", time.Second, time.Millisecond,
		func(c *Config) *api.Duration { return &c.Defaults.HealthInterval }).in("health_interval"),
	restarts("max_restarts", "restarts allowed within restart_window; after one more the instance has failed",
		func(c *Config) *int { return &c.Defaults.MaxRestarts }),
	duration("restart_window", "seconds that max_restarts counts within", time.Second, time.Millisecond, func(c *Config) *api.Duration { return &c.Defaults.RestartWindow }),
	duration("backoff_base_ms", "pause before the first restart, doubled for each further one; 0: restart at once", time.Millisecond, 0,
		func(c *Config) *api.Duration { return &c.Defaults.BackoffBase }).in("backoff_base"),
	duration("backoff_max_ms", "the longest pause", time.Millisecond, 0,
		func(c *Config) *api.Duration { return &c.Defaults.BackoffMax }).in("backoff_max"),
	count("max_concurrent_starts", "programs that start at one time; 0: by the number of cores", 0, 10_000,
		func(c *Config) *int { return &c.MaxConcurrentStarts }),
	count("max_connections", "connections that visitors may have open, one address a quarter of them; 0: by memory and the limit on open files", 0, 10_000_000,
		func(c *Config) *int { return &c.MaxConnections }),
	duration("log_max_age", "seconds that the output of instances is kept", time.Second, time.Second,
		func(c *Config) *api.Duration { return &c.LogMaxAge }),
	size("log_max_size", "room for the output of instances; the oldest goes first", api.MiB, func(c *Config) *api.Size { return &c.LogMaxSize }),
	duration("history_max_age", "seconds that the records of 'ten history' are kept", time.Second, time.Second,
		func(c *Config) *api.Duration { return &c.HistoryMaxAge }),
	size("history_max_size", "room for those records; the oldest go first", api.MiB, func(c *Config) *api.Size { return &c.HistoryMaxSize }),
	size("store_max_size", "room for pushed bundles, compressed; a push beyond it is refused", api.MiB, func(c *Config) *api.Size { return &c.StoreMaxSize }),
}, append(accessLogKeys, tlsKeys...)...)

// serviceKeys are the keys of [service.NAME].
var serviceKeys = []key[api.Service]{
	text("image", "container image that it runs from, such as \"nginx:1.27\"", func(s *api.Service) *string { return &s.Image }),
	word("command", "the program, split as a shell splits words when args is absent; it replaces an image's entrypoint and command",
		func(s *api.Service) *string { return &s.Command }).wants("a program and its arguments, quotes balanced"),
	arguments("args", "its arguments; without command they replace an image's command, and its entrypoint stays"),
	text("workdir", "working directory, relative to this file; the default is this file's directory; with an image, a path in the image",
		func(s *api.Service) *string { return &s.Workdir }),
	text("user", "user of the image as which it runs: NAME or UID, and an optional :GROUP", func(s *api.Service) *string { return &s.User }),
	table("env", "environment; {name} {id} {data_dir} {port} {socket} are replaced",
		func(s *api.Service) *map[string]string { return &s.Env }),
	envFileKey,
	list("secret_env", "names in env whose values only the programs see; the API's answers and Terraform's state leave them out",
		func(s *api.Service) *[]string { return &s.SecretEnv }),
	text("bundle", "the files that it runs from, as 'ten push' prints their digest; without the key it keeps what was deployed",
		func(s *api.Service) *string { return &s.Bundle }).wants(api.WantDigest + `, or "none"`),
	text("build", "shell line that one server runs in a new bundle, before any program starts from it", func(s *api.Service) *string { return &s.Build }),
	text("migrate", "shell line that adapts an instance's data before a new revision starts on them", func(s *api.Service) *string { return &s.Migrate }),
	text("socket", "unix socket that the program listens on instead of $PORT, relative to the instance's data",
		func(s *api.Service) *string { return &s.Socket }),
	count("port", "a fixed $PORT, for a program whose clients connect to it directly; a server then holds one instance, but any number on private networks; 0: a free port at each start, or the image's", 0, 65535,
		func(s *api.Service) *int { return &s.Port }),
	count("listen", "port on which every server accepts TCP connections for it; 0: none", 0, 65535, func(s *api.Service) *int { return &s.Listen }),
	truth("internal", "it has no hosts below the domain; internal names, listen and routes still reach it", func(s *api.Service) *bool { return &s.Internal }),
	allowKey(`instances that may call it by its internal name, such as "shop:*", "shop:alice" or "*:{id}"; "none": nobody`),
	text("health", "HTTP path whose 200 means healthy", func(s *api.Service) *string { return &s.Health }),
	text("health_command", `shell line whose exit code 0 means healthy; "none" turns off an image's check`, func(s *api.Service) *string { return &s.HealthCommand }),
	seconds("health_interval", "seconds between health checks", time.Millisecond, func(s *api.Service) *api.Duration { return &s.HealthInterval }),
	text("metrics", "HTTP path of the program's metrics for Prometheus; the server exports them with its own", func(s *api.Service) *string { return &s.Metrics }),
	isolation("isolation", "how it is set apart, or a list of levels of which the first that works is used; 'ten doctor' shows what does"),
	list("mounts", "further paths that it sees, as SOURCE[:TARGET][:ro|:rw], both absolute; ro: to read only", func(s *api.Service) *[]api.Mount { return &s.Mounts }),
	list("writable", "folders below workdir that hold data; each instance gets its own in its data directory, filled once from workdir; with an image, also absolute paths",
		func(s *api.Service) *[]string { return &s.Writable }),
	truth("writable_root", "it may change the files of its image; the changes go with the instance or the image", func(s *api.Service) *bool { return &s.WritableRoot }),
	network("network", "host: the node's; private: ports of its own, the default with an image; none: it is reached through $SOCKET_PATH only"),
	seconds("idle_timeout", "sleep after that many seconds without a request; 0: never", 0,
		func(s *api.Service) *api.Duration { return &s.IdleTimeout }),
	seconds("startup_timeout", "seconds that the program may take until it accepts connections; with an image the default is 60", time.Millisecond, func(s *api.Service) *api.Duration { return &s.StartupTimeout }),
	seconds("request_timeout", "seconds to the first byte of an answer", time.Millisecond, func(s *api.Service) *api.Duration { return &s.RequestTimeout }),
	text("stop_signal", "signal that asks it to end; the default is the image's, or SIGTERM", func(s *api.Service) *string { return &s.StopSignal }).wants(oneOf(api.StopSignals())),
	seconds("stop_timeout", "seconds between that signal and SIGKILL", time.Millisecond, func(s *api.Service) *api.Duration { return &s.StopTimeout }),
	word("restart", "when it is started again", func(s *api.Service) *api.RestartPolicy { return &s.Restart }).
		wants(oneOf(api.RestartPolicies())),
	restarts("max_restarts", "as in [settings]", func(s *api.Service) *int { return &s.MaxRestarts }),
	seconds("restart_window", "as in [settings]", time.Millisecond, func(s *api.Service) *api.Duration { return &s.RestartWindow }),
	duration("backoff_base_ms", "as in [settings]", time.Millisecond, 0,
		func(s *api.Service) *api.Duration { return &s.BackoffBase }).in("backoff_base"),
	duration("backoff_max_ms", "as in [settings]", time.Millisecond, 0,
		func(s *api.Service) *api.Duration { return &s.BackoffMax }).in("backoff_max"),
	mebibytes("memory_limit_mb", "most memory, in MiB; 0: no bound", func(s *api.Service) *api.Size { return &s.MemoryLimit }).in("memory_limit"),
	count("cpu_shares", "its weight when instances compete for the CPU; 0: it weighs 100, and placement reserves nothing for it", 0, 10_000, func(s *api.Service) *int { return &s.CPUShares }),
	count("cpu_limit", "most CPU, in percent of one; 0: no bound", 0, 409_600, func(s *api.Service) *int { return &s.CPULimit }),
	count("pids_limit", "most processes and threads; 0: 512, and no bound for \"process\"", 0, 4<<20, func(s *api.Service) *int { return &s.PidsLimit }),
	mebibytes("io_limit_mb", "MiB that it may read from the disk a second, and as many to write; 0: no bound", func(s *api.Service) *api.Size { return &s.IOLimit }).in("io_limit"),
	mebibytes("storage_quota_mb", "room for its data, in MiB; 0: no bound", func(s *api.Service) *api.Size { return &s.StorageQuota }).in("storage_quota"),
	truth("storage_quota_soft", "storage_quota_mb is measured and reported only", func(s *api.Service) *bool { return &s.StorageQuotaSoft }),
	persist("storage_persist", "keep its data when somebody stops or removes it; falling asleep never removes any"),
	count("storage_replicas", "other servers that keep a replica of each instance's data", 0, api.MaxStorageReplicas, func(s *api.Service) *int { return &s.StorageReplicas }),
	replicateEvery("storage_replicate_every", "seconds between two replicas of an instance that is awake"),
	text("kernel", "microVM: kernel image", func(s *api.Service) *string { return &s.Kernel }),
	text("rootfs", "what it sees as /: a directory, for a microVM an image; \"\": the node's system directories", func(s *api.Service) *string { return &s.Rootfs }),
	mebibytes("memory_mb", "microVM: memory, in MiB", func(s *api.Service) *api.Size { return &s.Memory }).in("memory"),
	count("vcpus", "microVM: processors", 0, 256, func(s *api.Service) *int { return &s.VCPUs }),
	count("vsock_port", "microVM: vsock port that the program listens on", 0, 65535, func(s *api.Service) *int { return &s.VsockPort }),
	rule(word("strategy", `an instance goes to the emptiest ("spread") or the fullest ("binpack") node that can take it`,
		func(r *api.PlacementRules) *api.Strategy { return &r.Strategy }).wants(oneOf([]api.Strategy{api.StrategySpread, api.StrategyBinpack}))),
	rule(word("spread_by", "what its instances are spread over", func(r *api.PlacementRules) *api.SpreadBy { return &r.SpreadBy }).
		wants(oneOf([]api.SpreadBy{api.SpreadByNode, api.SpreadByZone, api.SpreadByRegion}))),
	rule(constraints("constraints", "conditions on a node, all of which must hold")),
	rule(list("anti_affinity", "services with which it never shares a node; its own name: one instance a node",
		func(r *api.PlacementRules) *[]string { return &r.AntiAffinity })),
	rule(affinities("affinities", "conditions that make a node better, 1 to 100, or worse, -100 to -1")),
	onDisconnect("on_disconnect", "what becomes of an instance whose node is cut off: started elsewhere if it has a replica or no data, started elsewhere without its data, left alone, or stopped there and then as `replace`"),
	truth("spawn_on_request", "a request for an unknown id creates that instance", func(s *api.Service) *bool { return &s.SpawnOnRequest }),
	count("max_instances", "most instances", 1, 1_000_000, func(s *api.Service) *int { return &s.MaxInstances }),
	rolloutRule(duration("trial", "seconds that each step of a rollout must stay healthy", time.Second, 0,
		func(r *api.RolloutRules) *api.Duration { return filled(&r.Trial) })),
	rolloutRule(duration("timeout", "seconds for fetching the bundle, and for an instance's snapshot and migration", time.Second, time.Second,
		func(r *api.RolloutRules) *api.Duration { return &r.Timeout })),
	rolloutRule(truth("lazy", "sleeping instances get a new revision at their next wake, untried", func(r *api.RolloutRules) *bool { return &r.Lazy })),
	rolloutRule(count("guard", "go back when the share of 5xx answers is that many points above the old revision's; 0: never", 0, 100,
		func(r *api.RolloutRules) *int { return filled(&r.Guard) })),
	rolloutRule(count("guard_requests", "requests that the new revision answers before the guard judges", 1, 1_000_000_000,
		func(r *api.RolloutRules) *int { return &r.GuardRequests })),
	namedTables(jobsTable, "commands that run by a schedule or by hand, see below"),
	namedTables(instanceTable, "variables and limits of single instances, see below"),
}

// routingKeys are the keys of [routing].
var routingKeys = []key[Routing]{
	text("default", "service at the root domain", func(r *Routing) *string { return &r.Default }),
	table("subdomain", "x = \"service\": at x.{domain}", func(r *Routing) *map[string]string { return &r.Subdomain }),
	table("path", "x = \"service\": at {domain}/x/*", func(r *Routing) *map[string]string { return &r.Path }),
}

// rule is a key of [service.NAME.placement].
func rule(k key[api.PlacementRules]) key[api.Service] {
	return key[api.Service]{
		name: "placement." + k.name, field: "placement." + k.name, doc: k.doc, want: k.want,
		set: func(s *api.Service, v any) bool {
			if s.Placement == nil {
				s.Placement = new(api.PlacementRules)
			}
			return k.set(s.Placement, v)
		},
		get: func(s *api.Service) any { return k.get(s.Placement.WithDefaults()) },
	}
}

func replicateEvery(name, doc string) key[api.Service] {
	k := seconds(name, doc, time.Second, func(s *api.Service) *api.Duration { return &s.StorageReplicateEvery })
	get := k.get
	k.get = func(s *api.Service) any { return get(&api.Service{StorageReplicateEvery: s.ReplicateEvery()}) }
	return k
}

func onDisconnect(name, doc string) key[api.Service] {
	k := word(name, doc, func(s *api.Service) *api.OnDisconnect { return &s.OnDisconnect }).wants(oneOf(api.OnDisconnects()))
	k.get = func(s *api.Service) any { return string(s.Disconnect()) }
	return k
}

// isolation is a level, or a list of them in order of preference.
func isolation(name, doc string) key[api.Service] {
	levels := list(name, doc, func(l *[]api.Isolation) *[]api.Isolation { return l })
	return key[api.Service]{
		name: name, field: name, doc: doc, want: oneOf(api.Isolations()) + ", or a list of them",
		set: func(s *api.Service, v any) bool {
			if one, ok := v.(string); ok {
				v = []any{one}
			}
			var all []api.Isolation
			if !levels.set(&all, v) || len(all) == 0 || all[0] == "" {
				return false
			}
			s.Isolation, s.IsolationFallbacks = all[0], all[1:]
			return true
		},
		get: func(s *api.Service) any {
			if len(s.IsolationFallbacks) == 0 {
				return string(s.Isolation)
			}
			all := s.Levels()
			return levels.get(&all)
		},
	}
}

// arguments is a list that is left out while it is null: an empty one drops the command of an image.
func arguments(name, doc string) key[api.Service] {
	k := list(name, doc, func(s *api.Service) *[]string { return &s.Args })
	get := k.get
	k.get = func(s *api.Service) any {
		if s.Args == nil {
			return nil
		}
		return get(s)
	}
	return k
}

func network(name, doc string) key[api.Service] {
	k := word(name, doc, func(s *api.Service) *api.Network { return &s.Network }).wants(oneOf(api.Networks()))
	k.get = func(s *api.Service) any { return string(s.NetworkOrHost()) }
	return k
}

func constraints(name, doc string) key[api.PlacementRules] {
	k := list(name, doc, func(r *api.PlacementRules) *[]api.Constraint { return &r.Constraints }).
		wants(`a list of conditions such as "zone = eu-1|eu-2", "provider != acme", "label.gpu" or "!label.old"`)
	set := k.set
	k.set = func(r *api.PlacementRules, v any) bool {
		ok := set(r, v)
		for i, c := range r.Constraints {
			r.Constraints[i] = constraint(string(c))
		}
		return ok
	}
	return k
}

// constraint returns the canonical form of a condition. It leaves an invalid text for Validate to
// report.
func constraint(text string) (c api.Constraint) {
	_ = c.UnmarshalText([]byte(text)) // it takes any text
	return c
}

func affinities(name, doc string) key[api.PlacementRules] {
	return key[api.PlacementRules]{
		name: name, doc: doc, want: `a table such as { "zone = eu-1" = 50, "label.slow" = -100 }`,
		set: func(r *api.PlacementRules, v any) bool {
			entries, ok := v.(map[string]any)
			r.Affinities = nil
			for _, text := range sortedKeys(entries) {
				weight, isInt := entries[text].(int64)
				ok = ok && isInt && -100 <= weight && weight <= 100 && weight != 0
				r.Affinities = append(r.Affinities, api.Affinity{Match: constraint(text), Weight: int(weight)})
			}
			return ok
		},
		get: func(r *api.PlacementRules) any {
			if len(r.Affinities) == 0 {
				return nil
			}
			out := make(map[string]int, len(r.Affinities))
			for _, a := range r.Affinities {
				out[string(a.Match)] = a.Weight
			}
			return out
		},
	}
}

func seconds(name, doc string, least time.Duration, at func(*api.Service) *api.Duration) key[api.Service] {
	return duration(name, doc, time.Second, least, at)
}

// restarts is a count in which 0 means none. In api 0 is unset, and -1 means none.
func restarts[T any](name, doc string, at func(*T) *int) key[T] {
	k := count(name, doc, 0, 1000, at)
	set := k.set
	k.set = func(t *T, v any) bool {
		ok := set(t, v)
		if ok && *at(t) == 0 {
			*at(t) = -1
		}
		return ok
	}
	k.get = func(t *T) any { return max(*at(t), 0) }
	return k
}

func persist(name, doc string) key[api.Service] {
	read := func(v any) (*bool, bool) { b, ok := v.(bool); return &b, ok }
	return valueAt(name, doc, "true or false", func(s *api.Service) **bool { return &s.StoragePersist }, read, func(b *bool) any { return b == nil || *b })
}

func oneOf[S ~string](all []S) string {
	parts := make([]string, len(all))
	for i, s := range all {
		parts[i] = fmt.Sprintf("%q", string(s))
	}
	return "one of " + strings.Join(parts, ", ")
}
