package main

import (
	"strings"

	"github.com/spf13/cobra"
)

const rootHelp = `ten runs many small single-tenant programs on a server. It routes requests to
them, puts them to sleep when they are idle, and wakes them.

To begin, run 'ten init' and 'ten serve' in your app's directory. 'ten deploy'
sends the app to servers elsewhere.

The other commands talk to the server that --server names. The default is the
socket in the data directory. Without that socket and without --data-dir they
try http://127.0.0.1:8080.`

const environmentHelp = `ten reads these variables. A flag wins over its variable.

  TENEMENT_SERVER    servers to talk to, separated by commas: http://host:port,
                     https://host:port or unix:///path/ten.sock
  TENEMENT_TOKEN     the token to present; servers on this machine get
                     {data_dir}/api_token by default
  TENEMENT_CA        the CA of https servers, as PEM or the path of a PEM file
  TENEMENT_DATA_DIR  the data directory of the server on this machine
  TENEMENT_CONFIG    the configuration file (tenement.toml)
  TENEMENT_PORT, TENEMENT_DOMAIN, TENEMENT_LOG_MAX_AGE ...
                     every key of [settings], for 'ten serve' and 'ten config'
  DOCKER_CONFIG      the directory of config.json, for 'ten registry import'
  NO_COLOR           turns colours off if it is not empty

TEN_X means the same as TENEMENT_X, and TEN_ENDPOINTS the same as
TENEMENT_SERVER. The name in the list wins if both are set. --data-dir wins over
a server and a token from the other names.`

// The groups of commands in the help.
const (
	groupInstances = "instances"
	groupDeploy    = "deploy"
	groupServer    = "server"
	groupCluster   = "cluster"
	groupSetup     = "setup"
)

// newRoot builds the whole command tree.
func newRoot(a *app) *cobra.Command {
	root := group(&cobra.Command{
		Use: "ten", Short: "Run many small single-tenant programs on a server", Long: rootHelp,
		Version: version, SilenceErrors: true, SilenceUsage: true,
		PersistentPreRun: func(*cobra.Command, []string) { a.parsed = true },
	})
	root.SetUsageTemplate(usageTemplate)
	root.SetHelpFunc(printHelp)
	root.SetFlagErrorFunc(flagError)
	root.SetHelpCommand(helpCommand())
	root.SetVersionTemplate("ten {{.Version}}\n")
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.servers, "server", nil, "`URL` of the server, several for fail-over (TENEMENT_SERVER)")
	flags.StringVar(&a.token, "token", "", "`token` to present (TENEMENT_TOKEN)")
	flags.StringVar(&a.dataDir, "data-dir", "", "data `directory` of the server on this machine (TENEMENT_DATA_DIR)")
	flags.BoolVar(&a.json, "json", false, "print JSON (not for "+strings.Join(withoutJSON, ", ")+")")
	flags.BoolVar(&a.noColor, "no-color", false, "no colours (NO_COLOR)")

	root.AddGroup(
		&cobra.Group{ID: groupDeploy, Title: "Deploying:"},
		&cobra.Group{ID: groupInstances, Title: "Instances:"},
		&cobra.Group{ID: groupServer, Title: "The server:"},
		&cobra.Group{ID: groupCluster, Title: "The cluster:"},
		&cobra.Group{ID: groupSetup, Title: "Setting up:"},
	)
	add := func(group string, cmds ...*cobra.Command) {
		for _, c := range cmds {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(groupDeploy, a.deployCommand(), a.pushCommand(), a.rolloutCommand(), a.historyCommand(), a.rollbackCommand(), a.envCommand(), a.limitsCommand(), a.bundlesCommand())
	add(groupDeploy, a.registryCommand())
	add(groupInstances, a.spawnCommand(), a.stopCommand(), a.removeCommand(), a.restartCommand(), a.migrateCommand(), a.psCommand(), a.healthCommand(),
		a.weightCommand(), a.routeCommand(), a.logsCommand(), a.execCommand(), a.serviceCommand(), a.fleetCommand(), a.scaleCommand(), a.routesCommand(),
		a.storageCommand(), a.dataSnapshotCommand())
	add(groupInstances, a.openCommand())
	add(groupInstances, a.runOnceCommand(), a.jobsCommand(), a.topCommand())
	add(groupInstances, a.metricsCommand())
	add(groupInstances, a.startCommand(), a.listCommand(), a.statusCommand())
	add(groupServer, a.serveCommand(), a.reloadCommand(), a.upgradeCommand(), a.tokenGenCommand(), a.tokenCommand(), a.eventsCommand())
	add(groupServer, a.certsCommand(), a.debugCommand(), a.alertsCommand())
	add(groupCluster, a.nodesCommand(), a.nodeCommand(), a.planCommand(), a.joinTokenCommand(), a.secretCommand(), a.clusterCommand())
	add(groupCluster, a.backupCommand(), a.restoreCommand())
	add(groupSetup, a.initCommand(), a.configCommand(), a.installCommand(), a.uninstallCommand(), a.caddyCommand(), a.providerCommand(), a.sandboxCommand(), a.doctorCommand(), a.versionCommand(), a.licensesCommand())
	root.AddCommand(
		a.packageCommand(),
		&cobra.Command{Use: "exit-codes", Short: "The exit codes of ten", Long: exitCodesHelp},
		&cobra.Command{Use: "environment", Short: "The environment variables that ten reads", Long: environmentHelp},
	)
	root.SetCompletionCommandGroupID(groupSetup)
	root.SetHelpCommandGroupID(groupSetup)
	return root
}
