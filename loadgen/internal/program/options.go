package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/host"
	"headroom/loadgen/internal/metrics"
	"headroom/loadgen/login"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/testbed"
	"headroom/workloads"
	"headroom/workloads/command"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// options is the parsed and checked command line of a command that generates load.
type options struct {
	*experiment.Spec
	outputOptions
	folder      outFolder
	metricsAddr string
	defaultRate units.Rate // the rate of the workload or the requirements file; if zero, calibration chooses the rate
	isSurvey    bool       // run was given neither a workload nor a load
	notes       []string   // printed before the command starts
}

// rawFlags holds the flags that can be interpreted only once the workload and the target are known.
type rawFlags struct {
	target, rate, device, trace, shard, startAt string
	login                                       login.Flags
	overrides, faults, slo                      []string
	baseSettings                                []string // applied before overrides, which may replace them
	flags                                       *pflag.FlagSet
	linkSpeed                                   units.BitRate
	sites                                       int
	keySpace                                    string
	hosts                                       string
	kubernetes                                  host.KubernetesFlags
	leaveRunning                                bool
	values                                      string
	replay                                      string
	speed                                       float64
	siteLatency                                 string
	offersSingleLoad                            bool // the command is run or compare, which offer a single load
	isRun                                       bool // the command is run, which applies the workload's schedule and faults
	defaultConnections                          int  // the connections of the default workload; zero with any other workload
}

// addRunFlags adds the flags that only `run` has, such as the load's schedule and the faults.
func addRunFlags(f *pflag.FlagSet, o *options, r *rawFlags) {
	r.offersSingleLoad = true
	r.isRun = true
	f.StringVar(&r.rate, "rate", "", "`LOAD` of an open loop, such as 20k/s or 'ramp 1k/s 20k/s 60s'\nAlso 'steps 1k/s,5k/s 10s', 'sine 10k/s 5k/s 30s'; auto is a quarter of the throughput of a 3 s closed loop (default auto, unless the workload or --connections sets the load)")
	f.StringVar(&r.trace, "trace", "", "start the workload's operations at the times in `FILE`, in seconds, one per line")
	addReplayFlags(f, r, "replay the trace `N` times as fast, and shorten its TTLs accordingly")
	command.Var(f, &o.Closed, "closed", "", "run a closed loop of `N` clients instead of --rate; each waits for its response, but they share pipelined connections unless --pipeline 1 is given",
		countParser(drive.MaxClosedLoopClients))
	f.BoolVar(&o.verbose, "verbose", false, verboseUsage)
	command.Var(f, &o.Think, "think", "0s",
		"think time of a closed-loop client between a response and its next operation", durationParser(0))
	command.Var(f, &o.Duration, "duration", "",
		"length of the measured phase (default 30s, or the length of the schedule or the workload)", durationParser(time.Second))
	command.Var(f, &o.Warmup, "warmup", "5s",
		"duration of the warm-up, which is not measured; 0s by default with --replay or --trace, and if the workload has a duration or requests", durationParser(0))
	f.StringArrayVar(&r.faults, "fault", nil, "inject a fault such as `'kill node3 @10s'` (or @40%); repeatable\nLocal nodes support kill, term, stop, cont, start, fail-device, corrupt-device, fill and empty of node1…, all or random; 'cut link' and 'heal link' with --clusters 2; 'cut site2' and 'heal site2' with --sites; with --hosts, kill, term, stop, cont, start, cut or heal of node1… or zone1…; with --kubernetes the same without cut and heal, and kill deletes the pod; 'exec COMMAND @20s' runs a shell command, with any target (default those of the workload)")
	command.Var(f, &o.Clusters, "clusters", "1",
		"`2` starts two clusters of --local-nodes each, linked by XDR; the run writes to both and compares them at the end", parseClusters)
	command.CountVar(f, &r.sites, "sites", "distribute local nodes and clients round-robin across `N` simulated sites")
	f.StringVar(&r.siteLatency, "site-latency", "5ms", "one-way latency `TIME` between sites; 5ms,1-3=20ms sets another latency between sites 1 and 3")
	command.Var(f, &o.Settle, "settle", "60s",
		"after a fault, how long to wait beyond the measured phase for full redundancy", durationParser(0))
	f.StringVar(&r.shard, "shard", "", "`I/N`: generate part I (0 to N-1) of the load, on separate records; merge combines the runs")
	f.StringVar(&r.startAt, "start-at", "", "`TIME` at which all shards start measuring: 2026-11-22T22:00:00Z or seconds since 1970")
	f.StringArrayVar(&r.slo, "slo", nil, "a limit such as `p99=2ms` or failover=5s; exit code 3 if it is missed\nAlso get.p99_9=10ms, errors=0.1% or throughput=50k/s; repeatable; latency and errors are limited in each stage too, and peak:p99=5ms limits only the stage peak; with failover, the others apply outside the outage (default errors=1%)")
}

// durationParser returns a parser that accepts durations between the given minimum and drive.MaxPhaseDuration.
func durationParser(least time.Duration) func(string) (time.Duration, error) {
	return command.RangeParser(units.ParseDuration, least, drive.MaxPhaseDuration)
}

// addCommonFlags adds the flags of all commands that generate load.
func addCommonFlags(f *pflag.FlagSet, o *options, r *rawFlags) {
	f.StringVar(&r.target, "target", "", "`TARGET` to load, such as redis://HOST:PORT or quic://HOST:PORT,… (Headroom)\nAlso redis+unix:///PATH, memcached://…, aerospike://HOST:PORT/NAMESPACE, device:PATH (a file to create, or a block device); null: measures the generator alone")
	f.BoolVar(&o.NoLoad, "no-load", false, "reuse the data set of an earlier load or run on --target, after checking that it matches the workload")
	addOverrideFlags(f, o)
	command.CountVar(f, &o.Nodes, "local-nodes", "start `N` node processes on this machine, instead of a target")
	command.ChoiceVar(f, &o.Store, "store", testbed.Stores[0], "the database that --local-nodes or --hosts run", testbed.Stores...)
	f.StringVar(&r.hosts, "hosts", "", "`FILE` that lists machines to reach over SSH: run the generators there and, without --target, the nodes")
	r.kubernetes.Add(f)
	f.BoolVar(&r.leaveRunning, "keep", false, "leave the nodes of --hosts or --kubernetes running, and print the command that removes them")
	command.ChoiceVar(f, &o.Arrivals, "arrivals", drive.ArrivePoisson,
		"arrival process of an open loop", drive.ArrivePoisson, drive.ArriveConstant)
	command.Var(f, &o.Deadline, "deadline", "2s", "timeout of each operation", durationParser(time.Millisecond))
	f.Uint64Var(&o.Seed, "seed", 1, "random seed `NUMBER` for arrival times, keys and values")
	f.StringVarP(&o.Dir, "out", "o", "", "`DIR` to create as the run folder (default runs/WORKLOAD-TIME)")
	o.folder.addFlags(f)
	f.BoolVar(&o.json, "json", false, "print run.json on stdout instead of the table")
	f.StringVar(&r.device, "device", "dram", "`STORAGE` of local nodes: dram, file[:DIR], or emulated:PROFILE[@DILATION] (nvme, sata-ssd, hdd, cloud-network, FILE.yaml)")
	f.StringArrayVar(&r.overrides, "set", nil, "override `KEY=VALUE` of the workload or of the nodes; repeatable\nKeys are records, value-size, mix.get, replication-factor, …; with --store, also shards and any setting of the server")
	r.addValuesFlag(f)
	f.BoolVar(&o.Audit, "audit", true, "count lost writes, stale reads, corrupt values and false not-founds\nWith a fault or --values, run also writes witness keys")
	command.Var(f, &o.ReadBack, "read-back", "30s", "time limit for reading back all written keys at the end", durationParser(0))
	command.Var(f, &o.Waterfall, "waterfall", "auto",
		"record the latency breakdown of one operation in `N`; off disables it; auto samples about 100 per second of each kind", parseWaterfall)
	addConnectionFlags(f, o, r)
	command.Var(f, &r.linkSpeed, "link-speed", "",
		"network speed of the target's machines, such as `10Gb/s`, if they do not report it (virtual machines); needed to detect a network bottleneck", units.ParseBitRate)
	command.CountVar(f, &o.TargetCores, "target-cores", "`N` cores of each machine of --target, for servers that do not report them (Aerospike, memcached), so that their CPU can be named as the bottleneck")
	f.StringVar(&o.metricsAddr, "metrics", "", "serve the live rate, errors and latency histograms to Prometheus at http://`HOST:PORT`/metrics")
	addLanesFlag(f, o)
	command.Var(f, &o.Clients, "clients", "", "`N` separate Headroom clients, as of N application processes: more clients batch less and cost the nodes more CPU (default one per core)",
		countParser(drive.MaxLanes))
	addClientFlags(f, o)
	command.Var(f, &o.InFlight, "in-flight", "", "at most `N` operations in flight (default 1.5 x deadline x rate)", countParser(drive.MaxInFlight))
	command.ChoiceVar(f, &o.Precise, "precise", "auto", "on: one core busy-waits, for exact start and response times; off: workers sleep on timers; auto: on in an open loop, while the generator has a core of its own", "auto", "on", "off")
}

// loadCommand is a command that puts a workload on a target.
type loadCommand struct {
	addFlags      func(*pflag.FlagSet, *options, *rawFlags)
	finishOptions func(*options) error // called after all other flags are read; may be nil
	run           func(context.Context, *options, *command.Invocation) error
}

var runLoadCommand = loadCommand{addFlags: addRunFlags, run: runOnce}

// runOnce executes the run command.
func runOnce(ctx context.Context, o *options, c *command.Invocation) error {
	if o.isSurvey {
		return runSurvey(ctx, o, c)
	}
	o.UseWitnesses()
	out := newProgressPrinter(c.Err).startPanel()
	r, err := experiment.Run(ctx, o.Spec, out)
	out.stop() // remove the panel before writing to stdout, which may be the same terminal
	if r == nil {
		return err
	}
	if err := errors.Join(err, o.printResult(c.Out, r.Dir, &r.Summary)); err != nil {
		return err
	}
	return experiment.FailedVerdictError(r.Summary.Verdicts)
}

// register adds the command's flags to f, and returns the function that runs the command.
func (l loadCommand) register(f *pflag.FlagSet) command.RunFunc {
	o, r := l.defineFlags(f)
	return func(ctx context.Context, c *command.Invocation) error {
		o.Command = address.MaskArgs(c.Line)
		workload, err := o.chooseWorkload(c.Args, r)
		if err != nil {
			return command.Usage(err)
		}
		if r.replay != "" {
			if err := o.openReplay(ctx, r, c.Err); err != nil {
				return command.Usage(err)
			}
			defer o.Replay.Trace.Close()
		}
		if err := l.completeAndCheck(o, r, workload); err != nil {
			return command.Usage(err)
		}

		o.printNotes(c.Err)
		if o.Dir == "" {
			o.Dir = defaultDir(c.Line[1], o.Workload.Name) // c.Line[1] is the subcommand
		}
		if o.metricsAddr != "" {
			if o.Metrics, err = serveMetrics(o.metricsAddr, c.Err); err != nil {
				return err
			}
			defer o.Metrics.Close()
		}
		return o.folder.write(o.Dir, c.Err, func() error { return l.run(ctx, o, c) })
	}
}

func (o *options) printNotes(stderr io.Writer) {
	for _, note := range o.notes {
		fmt.Fprintln(stderr, note)
	}
}

// chooseWorkload reads the arguments, which may include the target, and returns the name of the workload.
func (o *options) chooseWorkload(args []string, r *rawFlags) (string, error) {
	workload, err := o.takeTarget(args, r)
	if err != nil {
		return "", err
	}
	if workload == "" && r.replay == "" && drivers.IsAddress(r.target) {
		workload = r.useDefaultWorkload(surveyConnections(r.target))
		o.isSurvey = r.offersSingleLoad && !slices.ContainsFunc(loadFlags, r.flags.Changed)
	}
	switch {
	case r.replay == "" && workload == "":
		return "", fmt.Errorf("give a WORKLOAD (a file, or one of %s), or --replay FILE", strings.Join(workloads.ShippedNames(), ", "))
	case r.replay != "" && workload != "":
		return "", fmt.Errorf("--replay replaces the workload; remove %s", workload)
	}
	return workload, o.checkConflicts(r)
}

// serveMetrics starts the server of --metrics and prints its address.
func serveMetrics(addr string, stderr io.Writer) (*metrics.Server, error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, command.Usagef("--metrics %q: want HOST:PORT, such as 127.0.0.1:9400", addr)
	}
	s, err := metrics.Listen(addr)
	if err == nil {
		fmt.Fprintf(stderr, "metrics: http://%s/metrics\n", s.Addr())
	}
	return s, err
}

// defaultDir returns the output folder for a command that has no --out.
func defaultDir(verb, workload string) string {
	if verb != "run" {
		workload = verb + "-" + workload
	}
	return fmt.Sprintf("runs/%s-%s", text.FileName(workload), time.Now().UTC().Format("20060102-150405"))
}

// defineFlags adds the command's flags to f. After f is parsed, the caller must call completeOptions.
func (l loadCommand) defineFlags(f *pflag.FlagSet) (*options, *rawFlags) {
	o, r := &options{Spec: experiment.NewSpec(nil)}, &rawFlags{flags: f}
	o.Duration = 0 // setSchedule sets the default later
	l.addFlags(f, o, r)
	addCommonFlags(f, o, r)
	for _, name := range []string{"closed", "clients", "in-flight", "lanes"} {
		_ = f.MarkHidden(name) // --connections and --pipeline replace them; only run has --closed
	}
	if r.offersSingleLoad {
		for name := range strings.FieldsSeq(expertFlags) {
			f.Lookup(strings.TrimPrefix(name, "--")).Hidden = true
		}
	}
	return o, r
}

// completeAndCheck calls completeOptions, and then rejects the flags that have no effect.
func (l loadCommand) completeAndCheck(o *options, r *rawFlags, workload string) error {
	if err := l.completeOptions(o, r, workload); err != nil {
		return err
	}
	return command.CheckFlags(r.flags, o.flagRules()...)
}

// completeOptions loads the workload and checks the flags that depend on it or on each other.
func (l loadCommand) completeOptions(o *options, r *rawFlags, workload string) (err error) {
	if o.Workload == nil {
		if err = o.loadWorkload(workload, r.overrides); err != nil {
			return err
		}
	}

	// The workload's faults need nodes that this program starts, and --fault replaces them.
	addFaults := func() error { return o.AddUserFaults(r.faults) }
	startsNodes := o.Nodes > 0 || (r.isRemote() && r.target == "")
	if len(r.faults) == 0 && startsNodes && r.isRun {
		addFaults = func() error { return o.AddFaults(o.Workload.Faults) }
	}

	for _, step := range []func() error{
		func() error { return o.parseTarget(r) },
		func() error { return o.applySettings(r) },
		func() error { return o.setSchedule(r) },
		func() error { return o.setClients(r) },
		func() error { return o.parseSites(r) },
		func() error { return o.UseKeySpace(r.keySpace) },
		addFaults,
		func() error { return o.AddLimits(r.slo) },
		o.Workload.Validate,
		func() error { return o.parseShard(r.shard, r.startAt) },
		o.CheckHosts,
		o.CheckStore,
		o.PrepareDevice,
	} {
		if err := step(); err != nil {
			return err
		}
	}

	if !r.isRun && (o.Limits.MaxFailover > 0 || len(o.StageLimits) > 0) {
		return errors.New("--slo failover and the limits of single stages apply only to the run command")
	}
	if l.finishOptions == nil {
		return nil
	}
	return l.finishOptions(o)
}

func (o *options) parseTarget(r *rawFlags) error {
	if err := o.CheckClusters(); err != nil {
		return err
	}

	h, err := r.readHosts(o.Nodes)
	if err != nil {
		return err
	}
	if h != nil {
		if err := o.useHosts(h, r); err != nil || r.target == "" {
			return err
		}
	}

	switch {
	case (r.target == "") == (o.Nodes == 0):
		return fmt.Errorf("give either --target quic://HOST:PORT,… or --local-nodes N")
	case o.Nodes != 0:
		if err := r.login.RejectIfSet(); err != nil {
			return err
		}
		return o.UseLocalNodes(o.Nodes, r.device)
	}

	o.LinkSpeed = int64(r.linkSpeed)
	o.Address = address.New(r.target)
	if o.Target, err = drivers.Parse(r.target); err != nil {
		return fmt.Errorf("--target %w", err)
	}
	return r.login.Apply(&o.Target, o.Insecure)
}

// parseWaterfall parses --waterfall, the sampling interval of the latency breakdown.
func parseWaterfall(text string) (int, error) {
	switch text {
	case "auto", "":
		return 0, nil
	case "off":
		return drive.NoWaterfall, nil
	}
	n, err := units.ParseCount(text)
	if err != nil || n < 1 || n > 1e9 {
		return 0, fmt.Errorf("%q: want auto, off or a number of operations, such as 1000", text)
	}
	return int(n), nil
}
