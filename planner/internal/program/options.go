package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/host"
	"headroom/loadgen/login"
	"headroom/node/transport/certs"
	"headroom/planner/catalog"
	"headroom/planner/internal/verify"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// options holds the arguments and flags of a command. Each command registers only the flags that it reads.
type options struct {
	args            []string
	line            []string // the whole command line
	flags           *pflag.FlagSet
	stderr          io.Writer
	warnings        io.Writer       // stderr, or a buffer after holdWarnings
	printedWarnings map[string]bool // the warnings that were printed

	// The meaning of these flags depends on the command.
	model         string // --model of a command that takes a single file
	machineType   string // --type
	deviceProfile string // --device

	planInput          *plan.Input          // the input of the plan that the argument names, or nil
	planInputErr       error                // the error from restoring that plan's model, or nil
	planRecommendation *planfile.PlanOption // the recommendation of that plan

	inputOptions
	outputOptions
	clusterOptions
	measureOptions
	fitOptions
	targetOptions
}

// inputOptions select and change the inputs of a plan.
type inputOptions struct {
	modelFiles                      []string // the model files, one for each store
	stores                          []string
	catalogFiles                    []string
	provider                        string
	region                          string
	overrides                       []string // the KEY=VALUE arguments of --set
	workloadFlags                   requirements.WorkloadFlags
	candidateTypes, candidateDrives []string          // --type and --drive of plan
	currentMachines                 planfile.Machines // --today
	// zoneFailureImplied reports that the requirement to survive a zone failure was implied by --zones, not stated explicitly.
	zoneFailureImplied bool
}

// outputOptions select what a command prints or writes.
type outputOptions struct {
	json          bool
	output        string
	allCandidates bool
	verbose       bool
	explain       bool
}

// clusterOptions describe the clusters that reverse, fleet, replace and sites evaluate.
type clusterOptions struct {
	nodeCounts []int
	copies     int
	from, to   planfile.Machines
	rttSeconds map[string]float64 // the round trips between sites, in seconds
	witness    string
}

// measureOptions control the tests of the verify command, and select the test machines for verify and size.
type measureOptions struct {
	hosts         string
	kubernetes    host.KubernetesFlags
	dir           string
	rate          units.Rate
	phaseDuration time.Duration
	quickVerify   bool
	onlyResources []string
}

// fitOptions are the flags that only fit has.
type fitOptions struct {
	devices   []string
	modelName string
	fitStore  string
}

// targetOptions select the running system that observe, plan and drift read, and say how to read it.
type targetOptions struct {
	metricsURLs     []string
	selector        string
	groupBy         string
	headers         []string
	login           login.Flags
	credentials     string
	insecure        bool
	watchDuration   time.Duration
	savePatterns    bool
	interval        time.Duration
	forecastHorizon time.Duration
}

// newCommand returns a command that registers the given flags and then calls run.
func newCommand(
	run func(context.Context, *options, io.Writer) error, flags ...func(*options, *pflag.FlagSet),
) func(*pflag.FlagSet) command.RunFunc {
	return func(f *pflag.FlagSet) command.RunFunc {
		o := &options{flags: f}
		for _, add := range flags {
			add(o, f)
		}
		return func(ctx context.Context, c *command.Invocation) error {
			o.bindCall(c)
			return run(ctx, o, c.Out)
		}
	}
}

// bindCall stores the arguments and the standard error of a call in o.
func (o *options) bindCall(c *command.Invocation) {
	o.args, o.line = c.Args, c.Line
	o.stderr = c.Err
	o.printedWarnings = map[string]bool{}
	o.warnings = c.Err
}

func addJSONFlag(o *options, f *pflag.FlagSet) {
	f.BoolVar(&o.json, "json", false, "print JSON instead of text")
}

func addCatalogFlag(o *options, f *pflag.FlagSet) {
	f.StringArrayVar(&o.catalogFiles, "catalog", nil,
		"additional `CATALOG` of server types: a CSV file or a shipped name; its rows override the default ones; repeatable")
}

// addPlanningFlags adds the flags of all commands that plan from requirements.
func addPlanningFlags(o *options, f *pflag.FlagSet) {
	addJSONFlag(o, f)
	addInputFlags(o, f)
}

// addInputFlags adds the flags that select the catalogs, the model and the store, and that override requirements.
func addInputFlags(o *options, f *pflag.FlagSet) {
	addCatalogFlag(o, f)
	addProviderFlag(o, f)
	f.StringArrayVar(&o.modelFiles, "model", nil,
		"model `FILE` from fit, repeatable with one for each store (default: estimated costs, without latency predictions)")
	f.StringVar(&o.deviceProfile, "device", "",
		"`NAME` of the model's device profile that sets the IOPS and bandwidth limits (default nvme, or else the slowest)")
	f.StringArrayVar(&o.overrides, "set", nil, "`KEY=VALUE` overrides a key of the requirements; repeatable")
	addStoreFlag(o, f)
}

func addPlanFlags(o *options, f *pflag.FlagSet) {
	f.StringVarP(&o.output, "out", "o", "", "`FILE` to write: .json, an .html or .md report, or a .csv of systems")
	f.BoolVarP(&o.verbose, "verbose", "v", false,
		"also print the alternatives, utilization, sensitivity, growth, configuration and assumptions")
	f.BoolVar(&o.allCandidates, "all", false, "list every combination of server type, replication factor and zones")
	f.BoolVar(&o.explain, "explain", false, "show the calculation of the bottleneck")
}

func addVerifyFlags(o *options, f *pflag.FlagSet) {
	addHostsFlag(o, f)
	f.StringVarP(&o.dir, "out", "o", "", "`DIR` for the run folders and the result (default runs/verify-PLAN)")
	f.StringVar(&o.deviceProfile, "device", "",
		"`DEVICE` to test for records on flash: file:DIR for a real one, or [emulated:]PROFILE (default the plan's profile, if it is a shipped one)")
	f.Func("type", "`TYPE` of this machine or of the hosts; rates are confirmed only on the planned type", o.parseTypeName)
	f.BoolVar(&o.quickVerify, "quick", false, "use shorter tests, about 40 s in total")
	f.StringSliceVar(&o.onlyResources, "only", nil, "check only these `RESOURCES`: "+strings.Join(verify.Resources(), ", "))
	command.Var(f, &o.rate, "rate", "",
		"load during failures (default: the test cluster runs at the planned utilization)", units.ParseRate)
	command.Var(f, &o.phaseDuration, "phase", "", "length of each measurement (default 10s, or 3s with --quick)",
		command.RangeParser(units.ParseDuration, 3*time.Second, time.Hour))
	f.StringVar(&o.model, "model", "", "model `FILE` whose errors are raised to the measured ones")
}

func addObserveFlags(o *options, f *pflag.FlagSet) {
	f.StringVarP(&o.output, "out", "o", "-", "`FILE` to write the requirements to, - for standard output")
	addWatchFlags(o, f)
}

// addWatchFlags adds the flags of an observation.
func addWatchFlags(o *options, f *pflag.FlagSet) {
	command.Var(f, &o.watchDuration, "watch", "30s", "how long the rates of a running system are measured",
		command.RangeParser(units.ParseDuration, time.Second, 7*24*time.Hour))
	f.BoolVar(&o.savePatterns, "save-patterns", false, "include the key patterns of Redis or Valkey in files and JSON")
	addTargetFlags(o, f)
}

// addTargetFlags adds the flags that select an observed system and log in to it.
func addTargetFlags(o *options, f *pflag.FlagSet) {
	f.StringVar(&o.credentials, "credentials", "", "`DIR` with client credentials, for quic:// (default "+certs.DefaultDevDir+")")
	f.BoolVar(&o.insecure, "insecure", false, "do not verify the servers' certificates")
	addPrometheusFlags(o, f)
	o.login.Add(f)
}

func addFitFlags(o *options, f *pflag.FlagSet) {
	f.StringVarP(&o.output, "out", "o", "model.json", "`FILE` to write the model to")
	f.StringArrayVar(&o.devices, "device", nil, "device `PROFILE`, shipped or a file; repeatable")
	f.Func("type", "`TYPE` of the machine that the runs measured", o.parseTypeName)
	f.StringVar(&o.fitStore, "store", "",
		"use only the runs of this `STORE` (default headroom if there are any, or else that of the first run)")
	f.StringVar(&o.modelName, "name", "", "`NAME` of the model")
}

func addDriftFlags(o *options, f *pflag.FlagSet) {
	f.StringSliceVar(&o.metricsURLs, "metrics", nil,
		"`URL,…` of each Headroom node's metrics, such as http://127.0.0.1:9310/metrics; repeatable")
	command.Var(f, &o.interval, "interval", "10s", "how long rates and growth are measured",
		command.RangeParser(units.ParseDuration, time.Second, time.Hour))
	command.Var(f, &o.forecastHorizon, "within", "24h", "report a Valkey or Redis server that may be full within this time",
		command.RangeParser(units.ParseDuration, time.Second, 366*24*time.Hour))
	addTargetFlags(o, f)
}

func addClusterFlags(o *options, f *pflag.FlagSet) {
	f.Func("servers", "`N`, the number of servers; fleet takes a comma-separated list", o.parseNodes)
	f.StringVar(&o.machineType, "type", "", "server `TYPE`: a name of the catalog, or a description")
	addZonesFlag(o, f)
	command.CountVar(f, &o.copies, "replication-factor",
		"replication factor, a `NUMBER` (default: the one in the requirements that gives the highest capacity)")
}

// parseNodes reads numbers of servers, separated by commas.
func (o *options) parseNodes(text string) error {
	o.nodeCounts = nil
	if text == "" {
		return nil
	}
	for s := range strings.SplitSeq(text, ",") {
		n, err := units.ParseCount(s)
		if err != nil || n < 1 {
			return fmt.Errorf("invalid number of servers %q: want a number such as 5, or for fleet a list such as 5,10,20", s)
		}
		o.nodeCounts = append(o.nodeCounts, int(n))
	}
	return nil
}

// The values of appliesOverrides. The baseline of whatif is planned without --set.
const withOverrides, withoutOverrides = true, false

// loadRequirements loads the first argument and applies --catalog. If appliesOverrides is true, it also applies --set.
func (o *options) loadRequirements(ctx context.Context, appliesOverrides bool) (*requirements.Requirements, error) {
	r, err := requirements.Load(o.args[0])
	if err != nil {
		return nil, command.Usage(err)
	}
	return o.applyFlags(ctx, r, appliesOverrides)
}

// applyFlags applies the catalog flags to r and, if appliesOverrides is true, the workload flags and --set. It also loads the
// hit ratio curve, and prints the warnings about r and its catalogs.
func (o *options) applyFlags(
	ctx context.Context, r *requirements.Requirements, appliesOverrides bool,
) (_ *requirements.Requirements, err error) {
	if err := o.selectCatalogs(r); err != nil {
		return nil, err
	}
	if appliesOverrides {
		err = o.applySettings(ctx, r)
	} else {
		err = o.completeRequirements(ctx, r)
	}
	o.warn(r.Warnings...)
	types, _ := catalog.Load(r.Catalogs) // a catalog error is reported later, during planning
	for i := range types {
		o.warn(types[i].Warning)
	}
	if appliesOverrides {
		o.warnUnusedCatalogs(r)
	}
	return r, err
}

// selectCatalogs applies --catalog, --region and --provider.
func (o *options) selectCatalogs(r *requirements.Requirements) error {
	if len(o.catalogFiles) > 0 && len(r.Catalogs) == 0 {
		r.Catalogs = catalog.DefaultNames()
	}
	r.Catalogs = append(r.Catalogs, o.catalogFiles...)
	if o.region != "" {
		if err := r.Set("catalog.region=" + o.region); err != nil {
			return command.Usage(err)
		}
	}
	if o.provider == "" {
		return nil
	}
	return command.Usage(r.Set("catalog.provider=" + o.provider))
}

// applySettings applies the workload flags and --set to r, and then reads the trace that r names.
func (o *options) applySettings(ctx context.Context, r *requirements.Requirements) error {
	o.zoneFailureImplied = o.workloadFlags.Zones > 1 && r.Redundancy.FailRacks == 0 && !requirements.HasSetting(o.overrides, "redundancy.fail-zones")

	o.takeOtherStore()
	todaysType, err := o.nameServer(r, "today", o.currentMachines.Type)
	if err != nil {
		return err
	}
	implied, before := o.currentClusterSettings(r, todaysType), r.Clone()
	if err := o.workloadFlags.Apply(r, append(implied, o.overrides...)...); err != nil {
		return command.Usage(err)
	}
	o.warnIfForwardingChanged(before, r)
	if requirements.HasSetting(implied, requirements.KeyCurrentStore) {
		delete(r.Sources, requirements.KeyCurrentStore) // another --store would change it, so it is not stated
	}

	if err := cmp.Or(o.checkLayoutFlags(r), o.selectCandidates(r)); err != nil {
		return err
	}
	return o.completeRequirements(ctx, r)
}

// warnIfForwardingChanged warns if a flag has added or removed the forwarding of a Headroom cluster, but has kept its CPU use.
// That use calibrates the costs, so the plan does not show the flag's effect.
func (o *options) warnIfForwardingChanged(before, after *requirements.Requirements) {
	measured, today := &before.CurrentCluster, &after.CurrentCluster
	s, err := registry.Open(today.Store)
	hasGateway := today.Store.Name != "" && err == nil && s.Traits().API.RedisGateway
	isCalibrated := hasGateway && (today.CPUUsed > 0 || today.StatedCPU != "")
	keepsCPU := today.CPUUsed == measured.CPUUsed && today.StatedCPU == measured.StatedCPU

	from, to := before.Application.Protocol, after.Application.Protocol
	changesForwarding := from != "" && from != to && (from == requirements.RedisProtocol || to == requirements.RedisProtocol)
	if isCalibrated && keepsCPU && changesForwarding {
		o.warn(fmt.Sprintf("today's CPU use was measured with %s clients, so the plan misjudges the CPU time of forwarding; "+
			"set today.cpu to the use that you expect with the new %s", from, requirements.KeyProtocol))
	}
}

// completeRequirements derives the keys that follow from today's utilization and from a trace.
func (o *options) completeRequirements(ctx context.Context, r *requirements.Requirements) error {
	o.selectSuccessor(r)
	if err := plan.FitUtilization(r); err != nil {
		return command.Usage(err)
	}
	return o.loadHitRatioCurve(ctx, r)
}
