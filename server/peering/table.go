package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/registry"
)

// Routes and inputs are a wire format: servers of different versions run in one cluster.

// Founding a cluster, and its members.
var (
	GetStatus = atNode("GET /status", founders, func(_ context.Context, r request, at OwnAddress) (Status, error) {
		if at != "" && r.from != "" {
			r.Founder.Met(r.from, string(at))
		}
		return r.Founder.Status(), nil
	})
	Promise = atNode("POST /promise", founders, func(_ context.Context, r request, in PromiseRequest) (Status, error) {
		return r.Founder.Promise(in)
	})
	ping = atNode("GET /ping", strangers, func(_ context.Context, r request, p padding) (Pong, error) {
		pong := r.Node.Ping()
		pong.Padding = string(p)
		return pong, nil
	})
	Join = atLeader("POST /join", strangers, func(ctx context.Context, r request, in JoinRequest) (JoinAnswer, error) {
		return r.Node.Join(ctx, r.from, in)
	})
	Leave = atLeader("POST /leave", nodes, func(ctx context.Context, r request, _ Empty) (Empty, error) {
		return Empty{}, r.Node.Leave(ctx, r.from)
	})
	Shutdown = atLeader("POST /shutdown", nodes, func(_ context.Context, r request, in ShutdownRequest) (busy bool, _ error) {
		return r.Node.Shutdown(r.from, in)
	})
	Promote = atLeader("POST /members/{id}/promote", admins, func(ctx context.Context, r request, node string) (Empty, error) {
		return Empty{}, r.Node.Promote(ctx, node)
	})
	RemoveMember = atLeader("DELETE /members/{id}", admins, func(ctx context.Context, r request, in Removal) (Empty, error) {
		return Empty{}, r.Node.RemoveMember(ctx, in.Node, in.Force)
	})
	TellRemoved = atNode("POST /removed", nodes, func(_ context.Context, r request, _ Empty) (Empty, error) {
		return Empty{}, r.Node.Removed(r.from)
	})
)

// The replicated state and leases. Consensus finds the leader itself for the first two.
var (
	forward = atNode("POST /commands", nodes, func(ctx context.Context, r request, batch []consensus.Forwarded) ([]consensus.ForwardResult, error) {
		if len(batch) > consensus.MaxForwarded {
			return nil, api.Errorf(api.CodeTooLarge, "apply commands: got %d, want at most %d", len(batch), consensus.MaxForwarded)
		}
		return r.Node.ApplyForwarded(ctx, r.from, batch), nil
	})
	readIndex = atNode("GET /index", nodes, func(ctx context.Context, r request, _ Empty) (uint64, error) {
		return r.Node.VerifiedIndex(ctx)
	})
	RestoreState = atLeader("POST /snapshot", admins, func(ctx context.Context, r request, in Upload) (Empty, error) {
		return Empty{}, r.Node.RestoreSnapshot(ctx, in.Body, in.Force)
	})
	GrantLease = atLeader("POST /lease", nodes, func(ctx context.Context, r request, _ Empty) (Empty, error) {
		return Empty{}, r.Node.GrantLease(ctx, r.from)
	})
	LeaseEnded = atLeader("GET /leases/{id}/ended", nodes, func(ctx context.Context, r request, node string) (bool, error) {
		return r.Node.LeaseEnded(ctx, node)
	})
)

// Instances and their logs.
var (
	Wake = atOwner("POST /instances/{ref}/wake", nodes, func(ctx context.Context, r request, ref api.Ref) (Empty, error) {
		return Empty{}, r.Runtime.Wake(ctx, ref)
	})
	Sleep = atOwner("POST /instances/{ref}/sleep", nodes, func(ctx context.Context, r request, ref api.Ref) (Empty, error) {
		return Empty{}, r.Runtime.Sleep(ctx, ref)
	})
	Restart = atOwner("POST /instances/{ref}/restart", nodes, func(ctx context.Context, r request, ref api.Ref) (Empty, error) {
		return Empty{}, r.Runtime.Restart(ctx, ref)
	})
	QueryLogs = everywhere("POST /logs", nodes, func(ctx context.Context, r request, q api.LogQuery) ([]api.LogEntry, error) {
		return r.Logs.Query(ctx, q)
	})
	followLogs  = stream("POST /logs/stream", nodes, writeLogs)
	execCommand = stream("GET /instances/{ref}/exec", nodes, serveExec)
	Activity    = everywhere("POST /activity", nodes, func(ctx context.Context, r request, q ActivityQuery) ([]httpapi.Activity, error) {
		return r.Meter.Activity(ctx, q.ID), nil
	})
)

// Data on the nodes' disks.
var (
	StorageUsage = atOwner("GET /instances/{ref}/storage", nodes, func(ctx context.Context, r request, ref api.Ref) (api.Storage, error) {
		return r.Runtime.StorageUsage(ctx, ref)
	})
	Snapshots = atOwner("GET /instances/{ref}/snapshots", nodes, func(ctx context.Context, r request, ref api.Ref) ([]api.DataSnapshot, error) {
		return r.Storage.Snapshots(ctx, ref)
	})
	CreateSnapshot = atOwner("POST /instances/{ref}/snapshots", nodes, func(ctx context.Context, r request, in Named) (api.DataSnapshot, error) {
		return r.Storage.CreateSnapshot(ctx, in.Ref, in.Name)
	})
	RestoreData = atOwner("POST /instances/{ref}/snapshots/restore", nodes, func(ctx context.Context, r request, in Named) (Empty, error) {
		return Empty{}, r.Storage.RestoreData(ctx, in.Ref, in.Name)
	})
	RemoveSnapshot = atOwner("DELETE /instances/{ref}/snapshots", nodes, func(ctx context.Context, r request, in Named) (Empty, error) {
		return Empty{}, r.Storage.RemoveSnapshot(ctx, in.Ref, in.Name)
	})
	OfferData = atOwner("POST /instances/{ref}/data/offer", nodes, func(ctx context.Context, r request, in Named) (Empty, error) {
		return Empty{}, r.Storage.OfferData(ctx, in.Ref, in.Name)
	})
	RemoveData = everywhere("DELETE /instances/{ref}/data", nodes, func(ctx context.Context, r request, ref api.Ref) ([]api.Leftover, error) {
		return r.Storage.RemoveData(ctx, ref)
	})
	Usages = everywhere("GET /storage", nodes, func(ctx context.Context, r request, _ Empty) ([]api.Storage, error) {
		return r.Storage.Usages(ctx)
	})
	Leftovers = everywhere("GET /leftovers", nodes, func(ctx context.Context, r request, _ Empty) ([]api.Leftover, error) {
		return r.Storage.Leftovers(ctx)
	})
	RemoveLeftovers = everywhere("POST /leftovers/remove", nodes, func(ctx context.Context, r request, l []api.Leftover) ([]api.Leftover, error) {
		return r.Storage.RemoveLeftovers(ctx, l)
	})
	fetchData = stream("GET /instances/{ref}/data", nodes, writeData)
)

// Packages of the Terraform provider.
var (
	ProviderStock = everywhere("GET /provider", nodes, func(_ context.Context, r request, _ Empty) ([]registry.Stocked, error) {
		return r.Provider.Stock(), nil
	})
	fetchProvider = stream("GET /provider/{id}", nodes, writeProvider)
)
