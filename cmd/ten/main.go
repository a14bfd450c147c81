// Command ten is tenement's one binary: the server (ten serve) and the client commands
// that steer it.
//
// A method of [app] builds each command. The app holds all that commands need from their surroundings:
// flags, streams, terminal, environment, clock. Only main and app print and exit. The functions that
// need Linux are in [hooks]. Terraform starts the same binary as its provider.
package main

import (
	"context"
	"os"

	"github.com/tenement-fleet/tenement/internal/build"
	"github.com/tenement-fleet/tenement/provider"
	"github.com/tenement-fleet/tenement/server/config"
)

// version is set by the linker. Main replaces it by the version of this build.
var version = "dev"

func main() {
	version = build.Version(version)
	os.Exit(run())
}

func run() int {
	if provider.Started(os.Args, os.Getenv) {
		return provider.Serve(&provider.Provider{Version: version, ParseFile: config.Parse, ParseSettings: config.ParseSettings})
	}
	if code, is := guard(os.Args); is {
		return code
	}
	ctx, stop := signalContext(context.Background())
	defer stop()
	return newApp(platformHooks()).execute(ctx, os.Args[1:])
}
