package machine

import (
	"context"
	"log/slog"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/users"
	"github.com/tenement-fleet/tenement/runtime/metadata"
)

// metadataAgain is the time between two checks of the rules. A network manager may remove them.
const metadataAgain = time.Minute

func tenants() metadata.Users {
	first, last := users.Range()
	return metadata.Users{First: first, Last: last}
}

// KeepMetadataClosed blocks the cloud's metadata for instances, and renews the rules until ctx ends.
// The rules stay afterwards, because instances outlive this process.
func KeepMetadataClosed(ctx context.Context, log *slog.Logger) {
	again := time.NewTicker(metadataAgain)
	defer again.Stop()
	for told := false; ; {
		if err := metadata.Close(tenants(), metadata.Addresses()); err != nil && !told {
			log.Warn("instances reach the address at which the cloud tells this machine secrets", "error", err)
			told = true
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// OpenMetadata removes the rules, after the last instance has ended.
func OpenMetadata(log *slog.Logger) {
	if err := metadata.Open(tenants(), metadata.Addresses()); err != nil {
		log.Info("the rules that keep instances from the cloud's metadata stay", "error", err)
	}
}

// cloudMetadata tells whether instances are kept from the cloud's metadata, or could be.
func cloudMetadata() api.Capability {
	c := api.Capability{
		Name: "cloud metadata closed to instances",
		Fix:  "'ten install' closes it, and close_metadata = true below [settings], as root; else give machines no secrets by user-data",
	}
	closed, err := metadata.Closed(tenants(), metadata.Addresses())
	if err == nil && !closed {
		err = metadata.Try(tenants(), metadata.Addresses())
	}
	switch {
	case closed:
		c.OK, c.Detail = true, "closed"
	case err != nil:
		c.Detail = err.Error()
	default:
		c.OK, c.Detail = true, "possible: close_metadata = true does it, which 'ten install' sets"
	}
	return c
}
