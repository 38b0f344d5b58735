// Package program implements the command line of headroom-node. It builds a daemon.Config from
// flags and a configuration file, and provides the subcommands that administer running nodes.
// Start reading at program.
package program

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"headroom/node/disk/profile"
	"headroom/node/internal/admin/backup"
	"headroom/node/internal/admin/console"
	"headroom/node/internal/admin/deployment"
	"headroom/node/internal/admin/recordcmd"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// errTargetNotMet causes exit code 3. It has no text, because the result is already on stdout.
var errTargetNotMet = command.TargetMissedf("")

// Main runs the command line of the process and returns its exit code.
func Main() int { return program().Main(context.Background(), os.Args, os.Stdout, os.Stderr) }

// program returns the table of the node's commands.
func program() *command.Program {
	return &command.Program{
		Name:  "headroom-node",
		About: "runs and administers the nodes of a Headroom cluster",
		QuickStart: `headroom-node run                              # start a single-node cluster on loopback
headroom-node status                           # show the state of the cluster
headroom-node check --config node.yaml         # validate a configuration file`,
		Placeholders: map[string]command.Placeholder{
			"LEVEL":   {KnownValues: func() []string { return []string{"debug", "info", "warn", "error"} }},
			"NODE":    {Description: "a node's ID, such as node3 or 3, or its address as status lists it"},
			"PLAN":    {Description: "a file that headroom-planner plan -o has written", Path: command.Files},
			"PROFILE": {KnownValues: profile.ShippedNames, Path: command.Files},
		},
		MainSubcommands:  "init run status diagnose safe-to-stop backup",
		SubcommandGroups: commandGroups,
		FlagGroups:       flagGroups,
		Subcommands: withPackagedDefaults(deployment.PackagedConfig, slices.Concat(nodeCommands(), memberCommands(),
			clusterCommands(), deploymentCommands(), certsCommands(),
			console.Commands(), recordcmd.Commands(), backup.Commands())),
	}
}

// nodeCommands returns the subcommands that run, inspect and maintain a node.
func nodeCommands() []command.Subcommand {
	return []command.Subcommand{
		{
			Name:      "run",
			About:     "run a node; SIGTERM or Ctrl-C hands its partitions over and stops it",
			MainFlags: "config listen seed credentials data-dir namespace replication-factor device memory-limit",
			Example:   "headroom-node run --listen 10.0.0.2:4300 --seed 10.0.0.1:4300 --credentials node2\nheadroom-node run --namespace users --device users.dev",
			Setup:     runNodeCommand,
		},
		{
			Name:      "check",
			About:     "check that a node would start, without changing anything",
			LongHelp:  "It takes the flags of run, and works while the node runs. Without flags, it checks /etc/headroom/node.yaml if that exists.",
			MainFlags: "config other-machine",
			Example:   "headroom-node check --config node.yaml",
			Setup:     checkConfigCommand,
		},
		{
			Name:    "status",
			About:   "show the cluster as one node sees it",
			Example: "headroom-node status --addr 10.0.0.2:4300 --credentials ada",
			Setup:   newAdminCommand(showStatus),
		},
		{
			Name:    "links",
			About:   "show the state and lag of cross-datacenter replication (XDR)",
			Example: "headroom-node links --addr 10.0.0.2:4300 --credentials ada",
			Setup:   newAdminCommand(showLinks),
		},
		{
			Name:    "safe-to-stop",
			About:   "check whether the node can be stopped safely; exit 3 if not",
			Example: "headroom-node safe-to-stop && systemctl stop headroom-node",
			Setup:   newAdminCommand(showSafeToStop),
		},
		{
			Name:    "quiesce",
			About:   "hand the node's partitions over to other nodes before maintenance",
			Example: "headroom-node quiesce --wait 5m",
			Setup:   quiesceCommand,
		},
		{
			Name:    "unquiesce",
			About:   "let a quiesced node take partitions again",
			Example: "headroom-node unquiesce",
			Setup:   newAdminCommand(func(a *adminFlags, out io.Writer) error { return a.execute(daemon.AdminUnquiesce, out) }),
		},
		{
			Name:     "set",
			Args:     "KEY=VALUE…",
			About:    "change a setting of a running node: " + strings.Join(reloadableKeys, ", "),
			LongHelp: "The change lasts until the node restarts or reloads its configuration. status, diagnose and safe-to-stop list such overrides.",
			Example:  "headroom-node set migrate-rate=50MiB/s log-level=debug --all",
			Setup:    setConfigCommand,
		},
		{
			Name:    "reload",
			About:   "make a running node reload its configuration file and logins",
			Example: "headroom-node reload --all",
			Setup:   reloadConfigCommand,
		},
	}
}

// memberCommands returns the subcommands that change which nodes belong to the cluster.
func memberCommands() []command.Subcommand {
	return []command.Subcommand{
		{
			Name:  "remove",
			Args:  "NODE…",
			About: "remove running or dead nodes from the cluster",
			LongHelp: "More than half of the members must be present. A running node first hands all its replicas over. " +
				"The cluster remembers the removal, so the node serves nothing even if it restarts.",
			Example: "headroom-node remove node4 node5 --addr 10.0.0.2:4300 --credentials admin",
			Setup:   removeCommand,
		},
		{
			Name:     "add",
			Args:     "NODE…",
			About:    "let removed nodes join again, or cancel their removal",
			LongHelp: "A node with a new ID or a new data-dir joins without this command.",
			Example:  "headroom-node add node4 --addr 10.0.0.2:4300 --credentials admin",
			Setup:    addCommand,
		},
	}
}

// clusterCommands returns the subcommands for recovery and rosters.
func clusterCommands() []command.Subcommand {
	return []command.Subcommand{
		{
			Name:          "revive",
			RequiredFlags: "--namespace NAME",
			About:         "make partitions without a complete replica available again, accepting data loss",
			LongHelp:      "For a strong-consistency namespace, revive only reports the possible loss unless you pass --accept-loss.",
			Example:       "headroom-node revive --namespace users",
			Setup:         reviveCommand,
		},
		{
			Name:          "truncate",
			RequiredFlags: "--namespace NAME --set NAME|--all-sets",
			About:         "delete all records of a set or a namespace, on all nodes",
			LongHelp:      "Only a backup brings the records back. XDR deletes them in linked clusters too.",
			Example:       "headroom-node truncate --namespace default --set users",
			Setup:         truncateCommand,
		},
		{
			Name:          "resolve",
			RequiredFlags: "--namespace NAME --merge|--drop",
			About:         "merge or drop the replicas that a node has set aside",
			LongHelp:      "A node sets a replica aside if it is too old to merge and may hold the only copy of a record. status lists such nodes.",
			Example:       "headroom-node resolve --namespace users --merge --addr 10.0.0.2:4300 --credentials admin",
			Setup:         resolveCommand,
		},
		{
			Name:          "roster set",
			RequiredFlags: "--nodes all|ID,…",
			About:         "set the voters of a strong-consistency namespace",
			LongHelp:      "The namespace serves requests while a majority of these nodes is connected. A change needs a majority of both the old and the new roster, and fails no request.",
			Example:       "headroom-node roster set --namespace bank --nodes 1,2,4 --dry-run\nheadroom-node roster set --namespace bank --nodes all",
			Setup:         rosterSetCommand,
		},
		{
			Name:     "roster",
			About:    "show the voters of a strong-consistency namespace, and how many may fail",
			LongHelp: "They follow the members, unless 'roster set' has fixed them.",
			Example:  "headroom-node roster --namespace bank",
			Setup:    rosterCommand,
		},
	}
}

// deploymentCommands returns the subcommands that deploy servers and pods.
func deploymentCommands() []command.Subcommand {
	return []command.Subcommand{
		{
			Name:          "init",
			Args:          "PLAN",
			RequiredFlags: "--out DIR",
			About:         "write the configuration, credentials and monitoring files that deploy a plan",
			LongHelp:      initHelp,
			Example:       "headroom-node init plan.json --hosts hosts.yaml -o shop",
			Setup:         initCommand,
		},
		{
			Name:          "init-pod",
			RequiredFlags: "--pod NAME --config FILE",
			About:         "write the credentials and configuration of a Kubernetes pod's node",
			LongHelp:      "The init container of the Helm chart runs this command. It writes to the directory headroom-data.",
			Example:       "headroom-node init-pod --pod headroom-0 --ca /ca --config /config/node.yaml",
			Setup:         initPodCommand,
		},
	}
}

// certsCommands returns the subcommands that manage credentials.
func certsCommands() []command.Subcommand {
	return []command.Subcommand{
		{
			Name:    "certs init",
			About:   "create a certificate authority and the cluster secret; keep them offline",
			Example: "headroom-node certs init --ca headroom-ca",
			Setup:   certsInitCommand,
		},
		{
			Name:          "certs node",
			RequiredFlags: "--node-id ID --out DIR",
			About:         "create the credentials of a node",
			LongHelp:      "Copy DIR to the node's machine, and start the node with --credentials DIR.",
			Example:       "headroom-node certs node --ca headroom-ca --node-id 2 --out node2",
			Setup:         certsNodeCommand,
		},
		{
			Name:          "certs client",
			RequiredFlags: "--name NAME --out DIR",
			About:         "create the credentials of a client application, operator or load generator",
			Example:       "headroom-node certs client --ca headroom-ca --name ada --out ada",
			Setup:         certsClientCommand,
		},
		{
			Name:          "certs link",
			RequiredFlags: "--cluster-number NUMBER --out DIR",
			About:         "create the credentials that let another cluster ship its changes to this one (XDR)",
			LongHelp:      "The credentials permit only shipping. Copy DIR to each node of the other cluster, and set it as the credentials of its xdr link.",
			Example:       "headroom-node certs link --ca headroom-ca --cluster-number 2 --out from-london",
			Setup:         certsLinkCommand,
		},
		{
			Name:          "certs rotate",
			RequiredFlags: "--out DIR",
			About:         "create the successor of a certificate authority",
			LongHelp:      "The new ca.crt lists both authorities, so that the cluster keeps serving while you replace the certificates.",
			Example:       "headroom-node certs rotate --ca headroom-ca --out new-ca",
			Setup:         certsRotateCommand,
		},
		{
			Name:    "certs retire",
			About:   "end a rotation: remove the earlier certificate authorities from ca.crt",
			Example: "headroom-node certs retire --ca new-ca",
			Setup:   certsRetireCommand,
		},
		{
			Name:  "certs revoke",
			Args:  "[DIR…]",
			About: "revoke a client's credentials on all nodes",
			LongHelp: `The nodes pass the revocation on to nodes that are down or join later.
With DIR, a node's credentials directory, the revocation is written there, and that node passes it on.`,
			Example: `headroom-node certs revoke --name ada --addr 10.0.0.2:4300 --credentials admin
headroom-node certs revoke --name ada --undo --addr 10.0.0.2:4300 --credentials admin`,
			Setup: certsRevokeCommand,
		},
	}
}

// usageIfConfigError turns an error that wraps daemon.ErrConfig into a usage error (exit code 2).
func usageIfConfigError(err error) error {
	if !errors.Is(err, daemon.ErrConfig) {
		return err
	}
	return command.Usage(errors.New(strings.TrimPrefix(err.Error(), daemon.ErrConfig.Error()+": ")))
}
