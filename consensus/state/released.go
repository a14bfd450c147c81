package state

import "github.com/tenement-fleet/tenement/api"

// Plain returns reports without the fields that came with version 4 or later.
func Plain(reports []api.Report) []api.Report { return reportsFor(reports, 3) }
