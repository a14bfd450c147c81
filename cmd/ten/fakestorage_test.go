package main

import (
	"encoding/json"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// routeStorage answers what is about disks. notes:dave has stored nothing.
func (f *fakeServer) routeStorage(mux *http.ServeMux) {
	routeBackups(mux)
	leftovers := []api.Leftover{
		{Node: "n2", Path: "notes/alice", Reason: "its instance goes on without it on node n1", Size: 2 * api.GiB, ChangedAt: noon, Instance: "notes:alice", Precious: true},
		{Node: "n1", Path: "notes/bob.outdated", Reason: "data from before it went on with others", Size: api.MiB, ChangedAt: noon, Instance: "notes:bob", Precious: true},
		{Node: "n2", Path: "notes/bob", Reason: "its instance goes on without it on node n1", Size: api.KiB, ChangedAt: noon, Instance: "notes:bob", Precious: true},
		{Node: "n1", Path: "notes/old", Reason: "its instance was removed", Size: 3 * api.MiB, Instance: "notes:old"},
		{Node: "n1", Path: ".ten/images/x\x1b[2J.img", Reason: "an image that no data directory has", Size: 1500},
	}
	snapshot := api.DataSnapshot{Service: "notes", ID: "alice", Name: "20260102-120000", CreatedAt: noon, Size: 1234567, Format: "tar.zst"}
	mux.HandleFunc("GET /api/storage", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, []api.Storage{
			{Service: "notes", ID: "alice", Path: "/data/notes/alice", Used: 900 * api.MiB, Quota: api.GiB, Enforced: api.QuotaByProject, Persist: true},
			{Service: "notes", ID: "bob", Path: "/data/notes/bob", Used: 5000, Quota: api.GiB, Persist: true},
			{Service: "web", ID: "x", Path: "/data/web/x"},
			{Service: "wiki", ID: "lost", Persist: true, Unmeasured: true, Backup: &api.StorageBackup{TakenAt: noon.AddDate(0, 0, -3)}},
			{Service: "wiki", ID: "new", Path: "/data/wiki/new", Used: 1, Persist: true, Backup: &api.StorageBackup{}},
		})
	})
	mux.HandleFunc("GET /api/storage/leftovers", func(w http.ResponseWriter, _ *http.Request) { answer(w, leftovers) })
	mux.HandleFunc("POST /api/storage/gc", func(w http.ResponseWriter, r *http.Request) {
		var req api.StorageGC
		_ = json.NewDecoder(r.Body).Decode(&req)
		answer(w, req.Leftovers[:1])
	})
	mux.HandleFunc("GET /api/instances/{ref}/storage", func(w http.ResponseWriter, r *http.Request) {
		if in := f.find(w, r); in != nil {
			answer(w, api.Storage{Service: in.Service, ID: in.ID, Used: 5000})
		}
	})
	mux.HandleFunc("GET /api/instances/{ref}/diff", func(w http.ResponseWriter, r *http.Request) {
		file := func(size api.Size) *api.DataFile { return &api.DataFile{Type: "file", Size: size, ChangedAt: noon} }
		all := []api.DataDifference{
			{Path: "notes.db", Present: file(api.MiB), Leftover: file(2 * api.MiB)},
			{Path: "uploads", Leftover: &api.DataFile{Type: "directory", ChangedAt: noon}},
		}
		if r.FormValue("path") != "notes/alice" {
			all = all[:0]
		}
		answer(w, all)
	})
	mux.HandleFunc("POST /api/instances/{ref}/adopt", func(w http.ResponseWriter, r *http.Request) {
		if in := f.find(w, r); in != nil {
			answer(w, in)
		}
	})
	mux.HandleFunc("GET /api/instances/{ref}/snapshots", func(w http.ResponseWriter, r *http.Request) {
		if in := f.find(w, r); in != nil && in.ID == "alice" {
			answer(w, []api.DataSnapshot{snapshot})
		} else if in != nil {
			answer(w, []api.DataSnapshot{})
		}
	})
	mux.HandleFunc("POST /api/instances/{ref}/snapshots", func(w http.ResponseWriter, r *http.Request) {
		in := f.find(w, r)
		if in == nil {
			return
		}
		if in.ID == "dave" {
			refuse(w, api.Errorf(api.CodeNotFound, "take snapshot of %s: it has stored nothing yet", in.Ref()))
			return
		}
		var req api.DataSnapshotRequest
		_ = json.NewDecoder(r.Body).Decode(&req)
		made := snapshot
		if req.Name != "" {
			made.Name = req.Name
		}
		answer(w, made)
	})
	done := func(w http.ResponseWriter, r *http.Request) {
		if in := f.find(w, r); in != nil {
			w.WriteHeader(http.StatusNoContent)
		}
	}
	mux.HandleFunc("POST /api/instances/{ref}/snapshots/{name}/restore", done)
	mux.HandleFunc("DELETE /api/instances/{ref}/snapshots/{name}", done)
}

// routeBackups answers for a cluster whose repository is empty.
func routeBackups(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/backups", func(w http.ResponseWriter, _ *http.Request) { answer(w, []api.Backup{}) })
	mux.HandleFunc("GET /api/backup", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, api.BackupPlan{To: "/vault", Schedule: "manual", Keep: "90d"})
	})
	mux.HandleFunc("PUT /api/backup", func(w http.ResponseWriter, r *http.Request) {
		var p api.BackupPlan
		_ = json.NewDecoder(r.Body).Decode(&p)
		p.SetDefaults()
		p.Status.Created = p.To == "/copy"
		answer(w, p)
	})
}
