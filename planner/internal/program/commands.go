package program

import (
	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/node/disk/profile"
	"headroom/planner/catalog"
	"headroom/planner/examples"
	"headroom/planner/store/registry"
	"headroom/workloads/command"
)

// newProgram describes the command line of the planner.
func newProgram() *command.Program {
	return &command.Program{
		Name:  "headroom-planner",
		About: "computes the fewest servers that carry a load and tolerate the required failures",
		QuickStart: `headroom-planner plan --data 2TB --reads 160k/s --writes 20k/s   # an estimate in seconds
headroom-planner example local > needs.yaml   # example requirements to edit
headroom-planner size needs.yaml              # measure this machine, then size and verify`,
		RedactSecrets: address.MaskSecrets,
		Placeholders: map[string]command.Placeholder{
			"REQUIREMENTS": {Description: "a file, or one of ", KnownValues: examples.Names, Path: command.Files},
			"EXAMPLE":      {KnownValues: exampleNames},
			"PLAN":         {Description: "a file from plan -o FILE", Path: command.Files},
			"RUN":          {Description: "a folder from headroom-loadgen run", Path: command.Dirs},
			"CATALOG":      {KnownValues: catalog.EmbeddedNames, Path: command.Files},
			"PROVIDER":     {KnownValues: catalog.Providers},
			"PRICES": {Description: "an AWS price list as CSV or JSON, or pages of the Azure Retail Prices API; - is standard input",
				Path: command.Files},
			"PROFILE": {KnownValues: profile.ShippedNames, Path: command.Files},
			"STORE":   {KnownValues: registry.Names},
			"STORAGE": {KnownValues: experiment.StorageNames},
			"TYPE":    {KnownValues: typeNames},
		},
		MainSubcommands:  "plan observe size whatif example",
		SubcommandGroups: commandGroups,
		FlagGroups:       flagGroups,
		Subcommands:      append(sizingCommands(), analysisCommands()...),
	}
}

// sizingCommands returns the commands that make, calibrate and verify a plan.
func sizingCommands() []command.Subcommand {
	return []command.Subcommand{
		{Name: "size", Args: "[REQUIREMENTS]",
			About:            "measure each device type on this machine, size the cluster, verify it and write a report",
			LongHelp:         "The workload flags are those of plan. Exit code 3: no option meets the requirements, or the recommendation is refuted.",
			MainFlags:        "device store hosts quick set out",
			Example:          "headroom-planner size needs.yaml --device dram,file:/mnt/nvme,emulated:sata-ssd --out out/sizing",
			SavesOnInterrupt: true, Setup: sizeCommand},
		{Name: "plan", Args: "[REQUIREMENTS|TARGET…]",
			About: "find the cheapest cluster of Headroom, Valkey, Redis, Aerospike or memcached",
			LongHelp: "The workload flags suffice without an argument, and override the requirements with one. " +
				"A TARGET is a running system, as for observe. Exit code 3: no cluster meets the requirements.\n\n" +
				"Several files, a folder, a .csv file of systems, or a Prometheus server with several systems give one table. " +
				"The columns of a .csv file are name, flags and keys, and the flags are the defaults of its rows; 'example systems' prints one. " +
				"Exit code 1: a system could not be planned.",
			MainFlags: "data used-memory value-size reads writes today cpu survive zones store set out",
			Example: "headroom-planner plan --data 2TB --reads 160k/s --writes 20k/s --zones 3\n" +
				"headroom-planner plan --today 6xcache.r6g.large --shards 3 --cpu 40% --used-memory 9GB --peak 3\n" +
				"headroom-planner plan redis://10.0.0.1:6379 -o plan.json\nheadroom-planner plan systems.csv -o report.html",
			OutputFormats: ".json .html .htm .md .csv",
			Setup: newCommand(runPlan, addPlanningFlags, addPlanFlags,
				addWorkloadFlags, addCandidateFlags, addWatchFlags)},
		{Name: "observe", Args: "TARGET", About: "measure a running system, without changing it, and write its requirements",
			LongHelp: "TARGET is redis://HOST:PORT (also a Redis Cluster), memcached://HOST:PORT, " +
				"aerospike://HOST:PORT/NAMESPACE, quic://HOST:PORT (Headroom) or the http:// address of a Prometheus server.\n\n" +
				"Prometheus takes --target-user and --target-password-file; a password without a user is sent as a bearer token. " +
				"If Prometheus has several systems, observe prints a table of them, and with -o writes no file and exits with code 1.",
			MainFlags:     "out watch target-user target-password-file target-tls selector",
			Example:       "headroom-planner observe redis://10.0.0.1:6379 --watch 1m -o needs.yaml",
			OutputFormats: ".yaml .yml", WritesStdout: true,
			Setup: newCommand(runObserve, addObserveFlags)},
		{Name: "fit", Args: "[RUN…]", About: "fit a performance model to run folders and device profiles, and report its errors",
			Example:       "headroom-planner fit runs/* --type i4i.xlarge -o model.json",
			OutputFormats: ".json", Setup: newCommand(runFit, addJSONFlag, addFitFlags)},
		{Name: "verify", Args: "PLAN",
			OutputFormats: command.FolderOrJUnit,
			About:         "check a plan against measurements on real nodes, and inject the failures it must survive",
			LongHelp:      "The result says what was tested, what held and what remains an estimate. XDR is not run. Exit code 3: the plan is refuted.",
			MainFlags:     "quick device type hosts out json",
			Example:       "headroom-planner verify plan.json", SavesOnInterrupt: true, Setup: newCommand(runVerify, addJSONFlag, addVerifyFlags)},
	}
}

// analysisCommands returns the commands that examine alternatives to a plan, and those for its inputs.
func analysisCommands() []command.Subcommand {
	return []command.Subcommand{
		{Name: "whatif", Args: "REQUIREMENTS|PLAN", RequiredFlags: "--set KEY=VALUE",
			About:         "compare the plans before and after a change to the requirements",
			LongHelp:      "A plan file or a folder of size supplies its requirements, store, model and device; --store, which needs no --set, compares its store with another. Exit code 3: no cluster meets the changed requirements.",
			Example:       "headroom-planner whatif local --set records=90M",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runWhatIf, addPlanningFlags)},
		{Name: "reverse", Args: "REQUIREMENTS", RequiredFlags: "--servers N --type TYPE",
			About:         "compute the capacity of a given cluster, as a multiple of the requirements",
			MainFlags:     "servers type zones store model set out",
			Example:       "headroom-planner reverse local --servers 4 --type i4i.xlarge",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runReverse, addPlanningFlags, addClusterFlags)},
		{Name: "fleet", Args: "REQUIREMENTS", RequiredFlags: "--type TYPE", About: "estimate the capacity of clusters of many sizes",
			MainFlags:     "servers type zones store model set out",
			Example:       "headroom-planner fleet local --type i4i.xlarge --servers 3,100,1000",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runFleet, addPlanningFlags, addClusterFlags)},
		{Name: "replace", Args: "REQUIREMENTS", About: "plan the replacement of a cluster's servers, with the capacity at each step",
			LongHelp:      "Exit code 3: the new servers cannot carry the load.",
			Example:       "headroom-planner replace local --from 6xi3.xlarge --to 4xi4i.2xlarge",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runReplace, addPlanningFlags, addReplaceFlags)},
		{Name: "sites", Args: "REQUIREMENTS", RequiredFlags: "--rtt A-B=TIME,…",
			About:         "compare one multi-site cluster with XDR-linked clusters: cost, latency and the loss of a site",
			LongHelp:      "Latencies follow from the round-trip times in --rtt. The servers include the measured CPU cost of strong reads and XDR. Exit code 3: no cluster meets the requirements.",
			MainFlags:     "rtt witness store provider set out",
			Example:       "headroom-planner sites local --rtt paris-bern=9ms,paris-oslo=25ms,bern-oslo=28ms --witness oslo",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runSites, addPlanningFlags, addSitesFlags)},
		{Name: "diff", Args: "PLAN PLAN", About: "compare two plans as whatif does; see also headroom-reports compare",
			Example:       "headroom-planner diff old.json new.json",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runDiff, addJSONFlag)},
		{Name: "drift", Args: "PLAN [TARGET]", About: "compare a running cluster of Headroom, Valkey or Redis with its plan",
			LongHelp:      "Give a TARGET as for observe, or --metrics for Headroom. Exit code 3: the cluster exceeds its plan, or a check is at risk; 1: a server or a stated --within could not be checked.",
			MainFlags:     "metrics credentials interval within target-user target-password-file out",
			Example:       "headroom-planner drift plan.json redis://10.0.0.1:6379\nheadroom-planner drift plan.json quic://10.0.0.1:4300 --credentials ada",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runDrift, addJSONFlag, addDriftFlags)},
		{Name: "catalog import", Args: "PRICES…",
			About:   "make a catalog with the prices of one region from the price files of EC2, ElastiCache, Azure or GCP",
			Example: "headroom-planner catalog import index.csv --region eu-central-1 -o frankfurt.csv", OutputFormats: ".csv", WritesStdout: true,
			Setup: importCommand},
		{Name: "catalog", About: "list the server types, processors and network disks, with their sources",
			LongHelp:      "'catalog import' makes a catalog from a provider's price files.",
			Example:       "headroom-planner catalog --catalog ours.csv",
			OutputFormats: command.TextOrJSON, Setup: newCommand(runCatalog, addJSONFlag, addCatalogFlag)},
		{Name: "example", Args: "[EXAMPLE]", About: "list the example requirements, or print one",
			Example: "headroom-planner example sessions > needs.yaml", Setup: newCommand(runExample)},
	}
}

// typeNames lists the machine types of the default catalogs.
func typeNames() []string {
	types, _ := catalog.Load(catalog.DefaultNames()) // on an error there are no names to complete
	return catalog.Names(types)
}
