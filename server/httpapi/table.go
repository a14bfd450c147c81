package httpapi

import (
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
)

// endpoint is one row of the table.
type endpoint struct {
	method string
	path   string // with {name} of a service, route or snapshot, {instance} service:id, {fleet} service:name, {node} id or name, {id} of a token; others are text
	access auth.Access
	name   string // operationId, and the action in the audit log
	about  string
	params []param // query and headers; what is not listed is refused
	handler
}

// mutates reports whether the endpoint changes anything, and so is audited.
func (e *endpoint) mutates() bool { return e.method != "GET" && !e.dry || e.upgrades() }

// blocks reports whether the endpoint takes ?index and ?wait.
func (e *endpoint) blocks() bool {
	return slices.ContainsFunc(e.params, func(p param) bool { return p.name == "wait" })
}

const admin, tenant, public = auth.AccessAdmin, auth.AccessTenant, auth.AccessPublic

// table is every endpoint of the API.
func table(metricsPublic bool) []endpoint {
	return slices.Concat(serverTable(metricsPublic), historyTable(), objectTable(), rolloutTable(), bundleTable(), jobTable(), storageTable(), usageTable(), backupTable(), certificateTable(), alertTable(), imageRegistryTable(), clusterTable(), providerTable(), dashboardTable(), metricsTable())
}

// serverTable is what is about the node that answers.
func serverTable(metricsPublic bool) []endpoint {
	metrics := admin
	if metricsPublic {
		metrics = public
	}
	ask := []param{{name: "domain", kind: kindText, about: "the host"}}
	events := []param{{name: "index", kind: kindUint, about: "events after this index; 0, the default, is from now on"}, withParam(), lastEvent()}
	return []endpoint{
		{"GET", "/", public, "getLanding", "The dashboard; without scripts, where people are and what to do", nil, raw("text/html", (*Server).serveLanding)},
		{"GET", "/health", public, "getServerHealth", "200 once the node serves", nil, read((*Server).serverHealth)},
		{"GET", "/health/cluster", public, "getClusterHealth", "200 while all is well in the cluster, else 503; admins are told what is not", nil, answering[api.ClusterHealth](raw(mediaJSON, (*Server).serveClusterHealth))},
		{"GET", "/metrics", metrics, "getMetrics", "Prometheus metrics", nil, raw("text/plain", (*Server).serveMetrics)},
		{"GET", "/api/openapi.json", public, "getOpenAPI", "This document", nil, raw("application/json", (*Server).serveOpenAPI)},
		{"GET", "/api/telemetry", admin, "getTelemetry", "The node in figures", nil, read((*Server).telemetry)},
		{"GET", "/api/tls/status", admin, "getTLSStatus", "The node's certificates, and those that hosts wait for", nil, read((*Server).tlsStatus)},
		{"GET", "/api/tls/ask", public, "askCertificate", "200 if a proxy in front may get a certificate for the host, else 404; starts nothing", ask, raw("", (*Server).serveAsk)},
		{"GET", "/api/node", admin, "getNode", "The node that answers", blockParams(), read((*Server).getNode)},
		{"POST", "/api/upgrade", admin, "upgrade", "Replace the serving ten; no instance is restarted", nil, optional(write((*Server).upgrade))},

		{"GET", "/api/logs", tenant, "listLogs", "The newest log entries, oldest first", append(logParams(), maskedParam()), read((*Server).listLogs)},
		{"GET", "/api/logs/stream", tenant, "streamLogs", "Log entries as they come (SSE)", append(logParams(), lastEvent()), stream[api.LogEntry]((*Server).streamLogs)},
		{"GET", "/api/events", tenant, "streamEvents", "Changes of the state as they come (SSE)", events, stream[api.Event]((*Server).streamEvents)},

		{"GET", "/api/tokens", admin, "listTokens", "All tokens, without their secrets", blockParams(), read((*Server).listTokens)},
		{"POST", "/api/tokens", admin, "createToken", "Make a token; the answer tells its secret, once", nil, created(write((*Server).createToken))},
		{"PUT", "/api/tokens/{id}", admin, "putToken", "Make a token of a secret that the server is not told, or change a token", createParams(), write((*Server).putToken)},
		{"DELETE", "/api/tokens/{id}", admin, "deleteToken", "Revoke a token", nil, act((*Server).deleteToken)},
	}
}

// objectTable is services, their instances and fleets, and routes.
func objectTable() []endpoint {
	var (
		block, ifMatch, create = blockParams(), matchParam(), createParams()
		end                    = param{
			name: "now", kind: kindBool,
			about: "end the programs at once; else what a stored route leads to serves it until none does, for 15 minutes at most",
		}
		stop = []param{
			{name: "hold", kind: kindBool, about: "keep it down: requests get 503 until somebody starts it"},
			{name: "purge", kind: kindBool, about: "remove the instance altogether"},
			{name: "data", kind: kindBool, about: "with purge: end its programs at once, and remove its data and snapshots for good; also those of an instance that is gone"},
			end,
		}
		fresh = []param{{
			name: "fresh", kind: kindBool,
			about: "a new instance starts without the data that an earlier one of its name has left, which stay on disk; refused if it exists",
		}}
		ofService = []param{{name: "service", kind: kindName, about: "fleets of this service only"}}
		rolling   = []param{{name: "rolling", kind: kindBool, about: "only those whose last change has not reached all instances"}}
		live      = []param{
			{name: "service", kind: kindName, about: "instances of this service only"},
			{name: "node", kind: kindText, about: "instances on this node only, by its id or name; also those that it still serves, or has the data of, while they move"},
			{name: "live", kind: kindBool, about: "only what has a process, or is about to"},
		}
	)
	return []endpoint{
		{"GET", "/api/services", admin, "listServices", "All services, by name", slices.Concat(rolling, block), read((*Server).listServices)},
		{"GET", "/api/services/{name}", admin, "getService", "One service", block, read((*Server).getService)},
		{"PUT", "/api/services/{name}", admin, "putService", "Create or change a service", create, write((*Server).putService)},
		{"DELETE", "/api/services/{name}", admin, "deleteService", "Remove a service and its instances", ifMatch, act((*Server).deleteService)},

		{"GET", "/api/instances", tenant, "listInstances", "All instances, by name", slices.Concat(live, block), read((*Server).listInstances)},
		{"GET", "/api/instances/{instance}", tenant, "getInstance", "One instance", block, read((*Server).getInstance)},
		{"PUT", "/api/instances/{instance}", admin, "putInstance", "Create or change an instance, without waiting", slices.Concat(fresh, create), ignoringOriginal(write((*Server).putInstance))},
		{"DELETE", "/api/instances/{instance}", admin, "stopInstance", "Put an instance to sleep, hold it down, or remove it", slices.Concat(stop, ifMatch), read((*Server).stopInstance)},
		{"POST", "/api/instances/{instance}/restart", admin, "restartInstance", "Restart; answers once it accepts connections", nil, read((*Server).restartInstance)},
		{"GET", "/api/instances/{instance}/exec", admin, "execCommand", "Run a command in an instance's surroundings (WebSocket)", nil, socket((*Server).execCommand)},
		{"PUT", "/api/instances/{instance}/weight", admin, "setWeight", "Set the share of weighted traffic", ifMatch, write((*Server).setWeight)},
		{"PATCH", "/api/instances/{instance}/settings", admin, "changeSettings", "Change some of an instance's own variables and limits, without waiting for its restart", ifMatch, write((*Server).changeSettings)},
		{"GET", "/api/instances/{instance}/health", tenant, "getHealth", "What the last health checks found", block, read((*Server).getHealth)},
		{"GET", "/api/instances/{instance}/storage", tenant, "getStorage", "Bytes in the data directory, and the quota", nil, read((*Server).getStorage)},

		{"POST", "/api/instances/spawn", admin, "spawn", "Start an instance; answers once it accepts connections", nil, write((*Server).spawn)},
		{"POST", "/api/deploy", admin, "deploy", "Start a version; answers once it is healthy and has its weight", nil, write((*Server).deploy)},
		{"POST", "/api/route", admin, "route", "Move weighted traffic from one version to another", nil, write((*Server).route)},

		{"GET", "/api/fleets", admin, "listFleets", "All fleets, by name", slices.Concat(ofService, block), read((*Server).listFleets)},
		{"GET", "/api/fleets/{fleet}", admin, "getFleet", "One fleet", block, read((*Server).getFleet)},
		{"PUT", "/api/fleets/{fleet}", admin, "putFleet", "Create, change or scale a fleet, without waiting", create, write((*Server).putFleet)},
		{"DELETE", "/api/fleets/{fleet}", admin, "deleteFleet", "Remove a fleet and its instances", append(matchParam(), end), act((*Server).deleteFleet)},

		{"GET", "/api/routes", admin, "listRoutes", "All routes, by name, and what becomes of their requests now", block, read((*Server).listRoutes)},
		{"POST", "/api/routes", admin, "changeRoutes", "Make, change and remove several routes in one step: hosts and paths may change hands", keyParam(), write((*Server).changeRoutes)},
		{"GET", "/api/routes/{name}", admin, "getRoute", "One route, and what becomes of its requests now", block, read((*Server).getRoute)},
		{"PUT", "/api/routes/{name}", admin, "putRoute", "Create or change a route", create, ignoringRouteStatus(write((*Server).putRoute))},
		{"DELETE", "/api/routes/{name}", admin, "deleteRoute", "Remove a route", ifMatch, act((*Server).deleteRoute)},
	}
}

// storageTable is what instances keep on disk.
func storageTable() []endpoint {
	const snapshots = "/api/instances/{instance}/snapshots"
	return []endpoint{
		{"GET", "/api/storage", tenant, "listStorage", "What every instance has in its data directory, by name", nil, read((*Server).listStorage)},
		{"GET", "/api/storage/replicas", admin, "listReplicas", "Which servers keep a replica of which instance", nil, read((*Server).listReplicas)},
		{"GET", "/api/storage/leftovers", admin, "listLeftovers", "What belongs to no instance on the nodes' disks", nil, read((*Server).listLeftovers)},
		{"POST", "/api/storage/gc", admin, "removeLeftovers", "Remove leftovers; answers with what was removed", nil, write((*Server).removeLeftovers)},
		{"POST", "/api/instances/{instance}/migrate", admin, "moveInstance", "Move an instance and its data to another node; answers once it has arrived", nil, write((*Server).moveInstance)},
		{"POST", "/api/instances/{instance}/adopt", admin, "adoptData", "Have an instance go on with data of its name that are a leftover; what it has now becomes one", nil, write((*Server).adoptData)},
		{"GET", "/api/instances/{instance}/diff", admin, "diffData", "The files that differ between an instance's present data and a leftover of its name", diffParams(), read((*Server).diffData)},
		{"GET", snapshots, admin, "listDataSnapshots", "The snapshots of an instance's data on its node, oldest first", nil, read((*Server).listSnapshots)},
		{"POST", snapshots, admin, "createDataSnapshot", "Copy an instance's data; it is stopped for as long", nil, created(optional(write((*Server).createSnapshot)))},
		{"POST", snapshots + "/{name}/restore", admin, "restoreDataSnapshot", "Put a snapshot in the place of an instance's data", nil, act((*Server).restoreData)},
		{"DELETE", snapshots + "/{name}", admin, "deleteDataSnapshot", "Remove a snapshot", nil, act((*Server).deleteSnapshot)},
	}
}

// clusterTable is the servers of the cluster and what they share.
func clusterTable() []endpoint {
	var (
		block  = blockParams()
		remove = []param{{name: "force", kind: kindBool, about: "although it is up and has instances"}}
		other  = []param{{name: "force", kind: kindBool, about: "although it is of another cluster"}}
	)
	return []endpoint{
		{"GET", "/api/cluster", admin, "getCluster", "The cluster: its leader and members", block, read((*Server).getCluster)},
		{"GET", "/api/cluster/ca", public, "getCA", "The certificates of the cluster's CA, which signs those of the TLS ports", nil, raw(mediaPEM, (*Server).serveCA)},
		{"GET", "/api/nodes", admin, "listNodes", "The members of the cluster, by name", block, read((*Server).listNodes)},
		{"GET", "/api/nodes/{node}", admin, "getMember", "One member", block, read((*Server).getMember)},
		{"PUT", "/api/nodes/{node}", admin, "putNode", "Cordon or drain a node, or make it eligible again", matchParam(), write((*Server).putNode)},
		{"DELETE", "/api/nodes/{node}", admin, "removeNode", "Take a node out of the cluster for good", remove, act((*Server).removeNode)},
		{"POST", "/api/nodes/{node}/promote", admin, "promoteNode", "Give a node a vote", nil, read((*Server).promoteNode)},
		{"POST", "/api/plan", admin, "plan", "Where would instances go, and why? Changes nothing", nil, dry(optional(write((*Server).plan)))},

		{"GET", "/api/join-tokens", admin, "listJoinTokens", "All join tokens, without their secrets", block, read((*Server).listJoinTokens)},
		{"POST", "/api/join-tokens", admin, "createJoinToken", "Make a join token; the answer tells it, once", nil, created(optional(write((*Server).createJoinToken)))},
		{"DELETE", "/api/join-tokens/{id}", admin, "deleteJoinToken", "Revoke a join token", nil, act((*Server).deleteJoinToken)},
		{"GET", "/api/secret", admin, "getSecret", "How far the rotation of the cluster's secret is", block, read((*Server).getSecret)},
		{"POST", "/api/secret/rotate", admin, "rotateSecret", "Begin to rotate the cluster's secret", nil, accepted(read((*Server).rotateSecret))},
		{"GET", "/api/cluster/snapshot", admin, "saveSnapshot", "The whole state, to be kept", nil, raw(mediaBinary, (*Server).saveSnapshot)},
		{"POST", "/api/cluster/snapshot", admin, "restoreSnapshot", "Replace the whole state by a snapshot", other, taking(mediaBinary, raw("", (*Server).restoreSnapshot))},
	}
}

// providerTable is what Terraform asks for by itself. These endpoints take no token: Terraform
// sends none for the packages.
func providerTable() []endpoint {
	const (
		versions = api.RegistryProviders + "tenement/ten"
		mirror   = api.RegistryMirror + "{host}/tenement/ten"
		module   = api.RegistryModules + "tenement/{module}/ten"
	)
	return []endpoint{
		{"GET", "/.well-known/terraform.json", public, "discoverRegistry", "Where Terraform finds the provider and the modules", nil, read((*Server).discoverRegistry)},
		{"GET", versions + "/versions", public, "listProviderVersions", "The versions of the Terraform provider that this server has", nil, read((*Server).providerVersions)},
		{"GET", versions + "/{version}/download/{os}/{arch}", public, "getProviderPackage", "Where a package of the provider is, and how it is signed", nil, read((*Server).providerPackage)},
		{"GET", api.RegistryFiles + "{file}", public, "getProviderFile", "A package of the provider, its checksums or their signature", nil, raw(mediaBinary, (*Server).serveProviderFile)},
		{"GET", mirror + "/index.json", public, "listMirrorVersions", "As a network mirror: the versions that there are", nil, read((*Server).mirrorVersions)},
		{"GET", mirror + "/{document}", public, "getMirrorArchives", "As a network mirror: the packages of one version", nil, read((*Server).mirrorArchives)},
		{"GET", module + "/versions", public, "listModuleVersions", "The version of a Terraform module that this server has", nil, read((*Server).moduleVersions)},
		{"GET", module + "/{release}/download", public, "locateModule", "Where a module's archive is, in X-Terraform-Get", nil, act((*Server).locateModule)},
		{"GET", module + "/{release}/module.zip", public, "getModule", "A module that takes its provider from this cluster", nil, raw(mediaBinary, (*Server).serveModule)},
	}
}

func blockParams() []param {
	return []param{
		{name: "index", kind: kindUint, about: "answer once the state's index is greater than this"},
		{name: "wait", kind: kindDuration, about: "with index: answer after this long anyhow, at most 10m; default 5m"},
		{name: "consistent", kind: kindBool, about: "answer only from a state that the leader confirms to be the newest"},
	}
}

func logParams() []param {
	return []param{
		{name: "process", kind: kindName, about: "entries of this service"},
		{name: "id", kind: kindName, about: "entries of instances with this id"},
		{name: "level", kind: kindEnum, enum: []string{string(api.Stdout), string(api.Stderr)}, about: "entries of one stream"},
		{name: "search", kind: kindText, about: "entries that hold all these words"},
		{name: "limit", kind: kindUint, max: 10_000, about: "the newest that many; default 100"},
		{name: "after", kind: kindUint, about: "entries with a greater seq"},
	}
}

func lastEvent() param {
	return param{name: "Last-Event-ID", in: inHeader, kind: kindUint, about: "go on after this id; sent by clients that reconnect"}
}
