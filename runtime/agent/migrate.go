package agent

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
	"github.com/tenement-fleet/tenement/runtime/storage"
)

// migrated says which revision has migrated a data directory last. It is a file in that directory, so it
// moves with the data and comes back with a snapshot. A program that changes it harms only itself.
type migrated struct {
	Created  int64  `json:"created"` // of the service: another one of that name counts revisions anew
	Revision uint64 `json:"revision"`
	Sum      string `json:"sum"` // migrate may change within a revision
}

func migratedBy(svc *api.Service) migrated {
	sum := sha256.Sum256([]byte(svc.Bundle + svc.Image + svc.Migrate))
	return migrated{Created: svc.CreatedAt.UnixMilli(), Revision: svc.Program(), Sum: fmt.Sprintf("%x", sum[:8])}
}

// migrationDue reports whether migrate has to run. It never runs on data of a newer revision.
func (f fitting) migrationDue() bool {
	if f.svc.Migrate == "" {
		return false
	}
	have, err := f.lastMigration()
	want := migratedBy(f.svc)
	done := have == want || have.Created == want.Created && have.Revision > want.Revision
	return err != nil || !done || f.ephemeral.condemned.has(f.ref)
}

func (f fitting) lastMigration() (have migrated, err error) {
	err = f.inData(f.ref, func(root *os.Root) error {
		file, err := contents.Open(root, storage.MigratedFile)
		if err != nil {
			return err
		}
		b := make([]byte, storage.MigratedSize)
		n, _ := file.ReadAt(b, 0) // what is missing makes it invalid
		return errors.Join(json.Unmarshal(b[:n], &have), file.Close())
	})
	return have, err
}

// migrate runs the service's command, with its output in the instance's log, and puts the result on disk.
func (f fitting) migrate(ctx context.Context, p place) error {
	runtime.LockOSThread() // see [driver.Spec.Attached]
	defer runtime.UnlockOSThread()
	x, err := f.newExecution(ctx, f.ref, f.svc)
	if err != nil {
		return err
	}
	if p.app, err = f.appOf(ctx, f.ref, f.svc, x.rec); err != nil {
		return err
	}
	if err := x.plan(p, Task{Command: Shell(f.svc.Migrate), Expand: true}); err != nil {
		return err
	}
	began := f.cfg.Now()
	if x.spec.Stdout, x.spec.Stderr, err = f.cfg.Output.Open(f.ref); err != nil {
		return fmt.Errorf("capture output: %w", err)
	}
	code, err := x.run(ctx, func() {}, func() {})
	f.logError("output not captured to the end", f.ref, errors.Join(x.spec.Stdout.Close(), x.spec.Stderr.Close(), f.cfg.Output.Close(f.ref)))
	if err != nil {
		return err
	}
	if code != 0 {
		cause := ""
		if out, ok := f.cfg.Output.(Transcript); ok {
			cause = x.explain(out.Tail(ctx, f.ref, began, startWait))
		}
		return errors.New(withObstacle(fmt.Sprintf("ended with exit code %d", code), cause))
	}
	return f.inData(f.ref, func(root *os.Root) error {
		if err := root.RemoveAll(storage.MigratedFile); err != nil {
			return err
		}
		file, err := root.OpenFile(storage.MigratedFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}
		return errors.Join(json.NewEncoder(file).Encode(migratedBy(f.svc)), file.Close(), contents.Sync(root))
	})
}

// A migration needs the data for itself. It waits commandPatience for commands, or only urgentPatience
// if the instance has visitors who would wait too.
const (
	commandPatience = time.Minute
	urgentPatience  = 5 * time.Second
)

// endCommands waits a while for the commands that use the data, and then ends them.
func (f fitting) endCommands(ctx context.Context) error {
	if !f.commands.useData(f.ref) {
		return nil
	}
	f.say(reasonCommands)
	patience := min(commandPatience, stepTimeout(f.svc)/4)
	if f.urgent {
		patience = min(patience, urgentPatience)
	}
	f.commands.awaitUsers(ctx, f.ref, patience)
	for _, c := range f.commands.of(f.ref) {
		if c.usesData.Load() && ctx.Err() == nil {
			c.cancel(errCommandMigrates)
		}
	}
	f.commands.awaitUsers(ctx, f.ref, stepTimeout(f.svc))
	return context.Cause(ctx)
}

const reasonCommands = "waiting for its commands to end before it migrates"

// forJob makes the data of an instance without a program fit the revision of a job. The data directory
// is locked and prepared.
func (f fitting) forJob(ctx context.Context) error {
	ctx, cancel := f.bound(ctx)
	defer cancel()
	if err := f.goBack(ctx); err != nil || !f.migrationDue() {
		return err
	}
	if f.commands.useData(f.ref) {
		return errCommandMigrates
	}
	err := f.begin(ctx, true)
	if err == nil {
		err = f.pass(f.ref, f.svc)
	}
	if err != nil && f.ctx.Err() == nil {
		f.logError("data not restored", f.ref, f.undo(f.ctx, f.ref)) //nolint:contextcheck // also for a job that was called off
	}
	return err
}
