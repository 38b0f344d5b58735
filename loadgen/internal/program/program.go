// Package program is the command line of headroom-loadgen. It turns flags into the
// specifications of packages experiment, study and merge, shows their progress, and
// prints their results.
//
// Start reading at newProgram, then loadCommand in options.go.
package program

import (
	"os"
	"strings"

	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/loadgen/study"
	"headroom/reports/loadtest"
	"headroom/workloads"
	"headroom/workloads/command"
	"headroom/workloads/convert"
)

// Main runs the process's command line and returns its exit code.
func Main() int { return newProgram().Main(command.InterruptContext(), os.Args, os.Stdout, os.Stderr) }

const (
	loadArgsUsage = "[WORKLOAD] [TARGET] [WORD…]"
	replayHelp    = "Give a WORKLOAD, or a trace with --replay FILE."
	runHelp       = "With only a TARGET, run measures its maximum throughput, and its latency at two lighter loads.\n\n" +
		"Otherwise give a WORKLOAD, a trace with --replay FILE, or after -- a command line of " + convert.ToolNames + ".\n\n" +
		"headroom-loadgen man describes these further flags: " + expertFlags
	targetUsage = "(--local-nodes N | --hosts FILE | --kubernetes NAMESPACE | --target quic://HOST:PORT,…)"
)

const quickStart = `headroom-loadgen run redis://10.0.0.1:6379                   # how fast is this server?
headroom-loadgen compare redis://old:6379 redis://new:6379   # did a change make it slower?
headroom-loadgen run -- memtier_benchmark -s 10.0.0.1 -c 10  # run another tool's command line
headroom-loadgen run ycsb-b --local-nodes 4                  # start and load four local nodes
headroom-loadgen knee ycsb-b --slo p99=2ms --local-nodes 4   # the highest rate within an SLO`

// newProgram returns the table of the load generator's commands.
func newProgram() *command.Program {
	return &command.Program{
		Name:             "headroom-loadgen",
		About:            "generates load and measures throughput, latency and failover time",
		QuickStart:       quickStart,
		Placeholders:     argumentKinds(),
		RedactSecrets:    address.MaskSecrets,
		ReadChecks:       loadtest.ReadChecks,
		ExplainArgs:      convert.ExplainTool,
		MainSubcommands:  "run compare knee workloads capture device",
		SubcommandGroups: commandGroups,
		FlagGroups:       flagGroups,
		Subcommands:      subcommands(),
	}
}

func subcommands() []command.Subcommand {
	return []command.Subcommand{
		{Name: "run", Args: loadArgsUsage, LongHelp: runHelp, About: "run a load test and write a run folder",
			OutputFormats:    command.FolderOrJUnit,
			MainFlags:        "local-nodes rate duration connections slo fault set out",
			Example:          "headroom-loadgen run ycsb-b --local-nodes 4 --rate 20k/s --duration 1m --fault 'kill node3 @20s'",
			SavesOnInterrupt: true, Setup: runLoadCommand.register},
		{Name: "compare", Args: "TARGET TARGET [WORKLOAD] [WORD…]", LongHelp: compareHelp, About: "test whether one live target is slower than another",
			OutputFormats: command.FolderOrJUnit,
			MainFlags:     "rate threshold budget connections out json",
			Example:       "headroom-loadgen compare redis://10.0.0.1:6379 redis://10.0.0.2:6379", SavesOnInterrupt: true, Setup: compareCommand},
		{Name: "load", Args: "[WORKLOAD] [TARGET]",
			About: "load a workload's records once, for runs with --no-load", LongHelp: loadHelp,
			Example:   "headroom-loadgen load ycsb-b redis://10.0.0.1:6379 --set records=10M",
			MainFlags: "target set overwrite credentials", SavesOnInterrupt: true, Setup: loadDataCommand},
		{Name: "clean", Args: "[WORKLOAD] [TARGET]",
			About: "remove the generator's records from a target, and nothing else", LongHelp: cleanHelp,
			MainFlags: "target key-space credentials",
			Example:   "headroom-loadgen clean redis://10.0.0.1:6379", Setup: cleanCommand},
		copySubcommand(),
		{Name: "knee", Args: loadArgsUsage, LongHelp: replayHelp + " The search then varies the speed.",
			OutputFormats: command.FolderOrJUnit,
			RequiredFlags: "--slo p99=2ms " + targetUsage,
			About:         "find the highest rate that meets an SLO, with or without a fault",
			MainFlags:     "target local-nodes slo during budget set out",
			Example:       "headroom-loadgen knee ycsb-b --slo p99=2ms --local-nodes 4 --during kill", SavesOnInterrupt: true, Setup: kneeCommand},
		{Name: "overload", Args: loadArgsUsage, RequiredFlags: targetUsage, About: "overload the target temporarily and measure whether it recovers",
			OutputFormats: command.FolderOrJUnit,
			MainFlags:     "target local-nodes rate over over-for out",
			Example:       "headroom-loadgen overload ycsb-b --rate 20k/s --local-nodes 4", SavesOnInterrupt: true, Setup: overloadCommand},
		{Name: "matrix", Args: "-- [FLAG…]",
			OutputFormats:    command.FolderOrJUnit,
			About:            "run or search every combination of workload, device, nodes, replication factor and value size",
			LongHelp:         "Flags after -- go to the run of each cell, or with --slo to its knee.",
			MainFlags:        "store workload nodes device replication-factor value-size slo out",
			Example:          "headroom-loadgen matrix --nodes 2,4 --replication-factor 1,2 --value-size 1KiB -- --duration 20s",
			SavesOnInterrupt: true, Setup: matrixCommand},
		{Name: "merge", Args: "RUN…", RequiredFlags: "--out DIR", About: "combine the run folders of the shards of one load",
			OutputFormats: command.FolderOrJUnit,
			Example:       "headroom-loadgen merge runs/shard0 runs/shard1 --out runs/all", Setup: mergeCommand},
		{Name: "hosts check", Args: "FILE", About: "check the machines of a hosts file and the network between them",
			Example: "headroom-loadgen hosts check hosts.yaml", Setup: hostsCheckCommand},
		{Name: "hosts clean", Args: "FILE", About: "remove a kept cluster and the uploaded programs from the machines of a hosts file",
			Example: "headroom-loadgen hosts clean hosts.yaml", Setup: hostsCleanCommand},
		{Name: "agent", About: "serve a controller on standard input and output; --hosts and --kubernetes start it on each machine",
			Example: "headroom-loadgen agent", Setup: agentCommand},
		{Name: "calibrate", Args: "[WORKLOAD]", About: "measure the generator's own maximum rate and timing accuracy",
			Example: "headroom-loadgen calibrate", SavesOnInterrupt: true, Setup: calibrateCommand},
		{Name: "workloads", Args: "[WORKLOAD]", About: "list the shipped workloads, or print one with the skew of its keys",
			Example: "headroom-loadgen workloads ycsb-b > mine.yaml", Setup: workloadsCommand},
		{Name: "capture", Args: "SERVER", About: "record the traffic of Redis or Valkey as a trace for --replay", LongHelp: captureHelp,
			Example:   "headroom-loadgen capture redis://10.0.0.1:6379 --duration 30s -o cache.csv.zst",
			MainFlags: "out duration target-user target-password-file target-tls", SavesOnInterrupt: true, OutputFormats: ".csv", WritesStdout: true, Setup: captureCommand},
		{Name: "convert", Args: "FILE [WORD…]", LongHelp: convertHelp,
			About:   "convert a YCSB or asbench file, a memtier or valkey-benchmark command line, or a trace, to a workload",
			Example: "headroom-loadgen convert workloada.properties -o mine.yaml", OutputFormats: ".yaml .yml", WritesStdout: true, Setup: convertCommand},
		{Name: "device", Args: "[DEVICE…]", About: "test storage devices, or import results of fio or ACT", LongHelp: deviceHelp,
			OutputFormats: command.FolderOrJUnit,
			MainFlags:     "rate duration size profile overwrite out",
			Example: `headroom-loadgen device /data/trial --size 8GiB
headroom-loadgen device --import-fio fio.json --profile ours.yaml`, SavesOnInterrupt: true, Setup: deviceCommand},
	}
}

func argumentKinds() map[string]command.Placeholder {
	return map[string]command.Placeholder{
		"WORKLOAD": {Description: "a workload file of Headroom or YCSB, a requirements file of the planner, or one of ", KnownValues: workloads.ShippedNames, Path: command.Files},
		"WORD":     {Description: "the rest of another tool's command line, after --"},
		"RUN":      {Description: "the run folder of a shard", Path: command.Dirs},
		"DEVICE":   {Description: "a file to create, a block device, or emulated:PROFILE:PATH", Path: command.Files},
		"SERVER":   {Description: "redis://HOST:PORT or valkey://HOST:PORT; rediss:// or valkeys:// for TLS"},
		"SOURCE":   {Description: "redis://HOST:PORT, or rediss://HOST:PORT for TLS"},
		"DEST":     {Description: "the target of the copy, in the same form"},
		"STORAGE":  {KnownValues: experiment.StorageNames},
		"TARGET": {Description: "an address with ", KnownValues: func() []string {
			return strings.Fields("quic:// redis:// valkey:// memcached:// aerospike:// device: null")
		}},
		"KEY=VALUE": {KnownValues: completionsForSetFlag},
		"FAULT":     {KnownValues: func() []string { return study.DrillFaults }},
	}
}

// completionsForSetFlag returns the completions of --set: each key of a workload, followed by "=".
func completionsForSetFlag() []string {
	var list []string
	for _, k := range workloads.SettingKeys() {
		list = append(list, k+"=")
	}
	return list
}
