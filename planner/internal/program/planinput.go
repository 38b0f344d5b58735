package program

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/target/drivers"
	"headroom/planner/catalog"
	"headroom/planner/examples"
	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// maxListedWarnings is the number of warnings about an observation or a table of systems that plan prints without --verbose.
const maxListedWarnings = 3

// redisSizePattern matches a size as Redis prints it, such as 100.00G. Its unit is binary.
var redisSizePattern = regexp.MustCompile(`(?i)^\s*(?:used_memory_human:)?([\d.]+[KMGTP])\s*$`)

// addWorkloadFlags adds the flags that replace a requirements file.
func addWorkloadFlags(o *options, f *pflag.FlagSet) {
	parseSize := func(text string) (units.Bytes, error) {
		size, err := units.ParseBytes(text)
		if err == nil && size < 1 {
			err = fmt.Errorf("%q: want a size above zero", text)
		}
		return size, err
	}
	parseRate := func(text string) (*units.Rate, error) {
		rate, err := units.ParseRateOrZero(text)
		return &rate, err
	}
	command.Var(f, &o.workloadFlags.Data, "data", "", "size of the data without replicas and overhead, such as 2TB", parseSize)
	f.Func("used-memory", "used_memory `SIZE` of all primaries together, or a share such as 60%", func(text string) (err error) {
		w := &o.workloadFlags
		if !strings.Contains(text, "%") {
			w.UsedMemory, err = parseSize(redisSizePattern.ReplaceAllString(text, "${1}iB"))
			return err
		}
		if w.UsedMemoryShare, err = units.ParseShare(text); err != nil || !(w.UsedMemoryShare > 0 && w.UsedMemoryShare <= 1) {
			return fmt.Errorf("%q: want one share above 0%% and up to 100%%, that of the fullest server", text)
		}
		return nil
	})
	command.Var(f, &o.workloadFlags.Reads, "reads", "", "`RATE` of reads, such as 160k/s", parseRate)
	command.Var(f, &o.workloadFlags.Writes, "writes", "", "`RATE` of writes, such as 20k/s", parseRate)
	command.Var(f, &o.workloadFlags.ValueSize, "value-size", "", "size of one value (default: as in the requirements, or 1KiB)", parseSize)
	command.Var(f, &o.workloadFlags.Keys, "keys", "", "the `NUMBER` of keys, such as 200M", command.RangeParser(units.ParseCount, 1, math.MaxInt64))
	f.Func("peak", "`FACTOR` by which the peak load exceeds the given rates, such as 2 (default 1)", func(text string) error {
		o.workloadFlags.Peak = strings.TrimSuffix(text, "x")
		return nil
	})
	f.StringVar(&o.workloadFlags.Growth, "growth", "", "`SHARE` by which data and load grow each month, such as 3%")
	f.Func("today", "today's `NxTYPE`, such as 6xcache.r6g.2xlarge or '4 x 32 cores, 256GB'",
		machinesFlagParser(&o.currentMachines))
	f.StringVar(&o.workloadFlags.CPU, "cpu", "", "today's busiest CPU `USE`, such as 40%, '15% host' or 90%,30%,30%")
	f.StringVar(&o.workloadFlags.Network, "network", "", "today's network `USE` of the busiest server, such as 300Mb/s, 40MB/s or 25%")
	command.CountVar(f, &o.workloadFlags.Shards, "shards", "`N` shards of Valkey or Redis: today's, or else the planned ones")
	command.Var(f, &o.workloadFlags.Replicas, "replicas", "", "`N` replicas besides each primary; the replication factor is one more", parseFewServers)
	command.Var(f, &o.workloadFlags.Survive, "survive", "", "survive the loss of `N` servers at once (default 1)", parseFewServers)
	addZonesFlag(o, f)
}

// parseFewServers reads a number of replicas or of failures.
func parseFewServers(text string) (*int, error) {
	n, err := units.ParseCount(text)
	if err != nil || n < 0 || n >= requirements.MaxCopies {
		return nil, fmt.Errorf("%q: want a number of servers from 0 to %d; --zones 3 covers the loss of a zone", text, requirements.MaxCopies-1)
	}
	return new(int(n)), nil
}

// checkLayoutFlags returns an error if --shards, --replicas and --survive contradict each other, the store or today's servers.
// The flags have been applied to r.
func (o *options) checkLayoutFlags(r *requirements.Requirements) error {
	w, today := &o.workloadFlags, &r.CurrentCluster
	name, _, _ := strings.Cut(cmp.Or(today.Store.Name, append(o.stores, "")[0]), "@")
	if today.OtherStore() != nil {
		name = "redis" // the layouts of such stores are described like those of Redis
	}
	s, err := registry.Open(model.StoreID{Name: name})
	if err != nil {
		return nil // planning reports the error
	}
	if w.Survive != nil && w.Replicas == nil && !store.Replicates(s) {
		delete(r.Sources, requirements.KeyCopies) // such a store survives without replicas
	}

	_, isSharded := s.(store.Sharder)
	t, _ := catalog.Find(nil, today.Type)
	shards, copies := max(today.Shards, 1), max(today.Copies, 1)
	switch {
	case w.Shards > 0 && !isSharded:
		return command.Usagef("--shards applies to Valkey and Redis, not to %s: add --store, or omit it", s.ID().Title())
	case w.Replicas != nil && *w.Replicas > 0 && !store.Replicates(s):
		return command.Usagef("--replicas %d: %s has no replicas", *w.Replicas, s.ID().Title())
	case today.Servers == 0 && w.Replicas != nil && w.Survive != nil && *w.Replicas < *w.Survive && store.Replicates(s):
		return command.Usagef("--survive %d needs at least --replicas %[1]d", *w.Survive)
	case today.Servers == 0 || w.Shards == 0 && w.Replicas == nil:
	case t.Managed() && (today.Servers < shards*copies || today.Shards*today.Copies > 0 && today.Servers != shards*copies):
		return command.Usagef("%s of a primary and %s need %d nodes, but --today counts %d: give the number of all nodes",
			display.Plural(shards, "shard"), display.Plural(copies-1, "replica"), shards*copies, today.Servers)
	case today.Servers < copies:
		return command.Usagef("a primary and %s need %d servers, but --today counts %d: --replicas describes today's cluster; "+
			"to plan more, use --set redundancy.replication-factor=%[2]d", display.Plural(copies-1, "replica"), copies, today.Servers)
	}
	return nil
}

func addZonesFlag(o *options, f *pflag.FlagSet) {
	command.Var(f, &o.workloadFlags.Zones, "zones", "", "use `N` zones, and survive the loss of one if the store can",
		func(text string) (int, error) {
			n, err := command.RangeParser(units.ParseCount, 1, requirements.MaxNodes)(text)
			return int(n), err
		})
}

// takeOtherStore turns a --store that cannot be planned, such as dragonfly, into today's store.
func (o *options) takeOtherStore() {
	if i := slices.IndexFunc(o.stores, func(name string) bool { return requirements.FindOtherStore(name) != nil }); i >= 0 {
		o.overrides = slices.Insert(o.overrides, 0, requirements.KeyCurrentStore+"="+o.stores[i])
		o.stores = slices.Delete(o.stores, i, i+1)
	}
}

// selectSuccessor selects the store to plan if today's store cannot be planned, and nothing else selects one.
func (o *options) selectSuccessor(r *requirements.Requirements) {
	other := r.CurrentCluster.OtherStore()
	if other == nil || len(o.stores)+len(o.modelFiles) > 0 || o.planInput != nil {
		return
	}
	o.stores = []string{other.Successor}
	o.warn(fmt.Sprintf("%s counts as today's store, but cannot be sized; the plan is for %s, unless --store names another",
		other.Title, display.Capitalize(other.Successor)))
}

// currentClusterSettings returns the settings that --today, --used-memory and --store imply. If the requirements do
// not name today's store, the first store of --store is taken. Without that flag, a managed type implies its
// service's first engine. Redis is assumed if that engine is unknown, or if --used-memory or --shards is given for another type.
// In all other cases, the default store is assumed.
func (o *options) currentClusterSettings(r *requirements.Requirements, serverType string) (list []string) {
	servers := o.currentMachines.Nodes
	hasUsedMemory := o.workloadFlags.HasUsedMemory()
	hasCluster := r.CurrentCluster.Servers > 0 || requirements.HasSetting(o.overrides, "today.servers")
	// With a saved plan, --store is the change to evaluate.
	storeIsImplied := hasCluster && len(o.stores) > 0 && r.CurrentCluster.System == "" && o.planInput == nil
	if servers == 0 && !hasUsedMemory && !storeIsImplied {
		return nil
	}

	if servers > 0 {
		list = []string{fmt.Sprint("today.servers=", servers), "today.type=" + serverType}
		if r.CurrentCluster.Servers > 0 && r.CurrentCluster.Servers != servers {
			// The recorded shards and replicas belong to another cluster.
			r.CurrentCluster.Shards, r.CurrentCluster.Copies = 0, 0
		}
	}

	if today := &r.CurrentCluster; today.Store.Name != "" || today.OtherStore() != nil || requirements.HasSetting(o.overrides, "today.store") {
		return list
	}
	if len(o.stores) > 1 {
		o.warn("today's cluster is assumed to run " + display.Capitalize(o.stores[0]) + ", the first of --store; --set today.store=STORE names another")
	}
	if len(o.stores) > 0 {
		return append(list, "today.store="+o.stores[0])
	}
	id := model.StoreID{}.OrDefault()
	t, _ := catalog.Find(nil, serverType)
	if _, service := catalog.IdentifyProvider(serverType); service != "" || t.Managed() || hasUsedMemory || o.workloadFlags.Shards > 0 {
		id.Name = cmp.Or(t.FirstEngine(), "redis")
	}
	o.warn("today's cluster is assumed to run " + id.Title() + "; --store names another store")
	return append(list, "today.store="+id.Name)
}

// planRequirements returns the requirements for the plan command. They come from a file, from observing a running
// system, or from the flags alone.
func (o *options) planRequirements(ctx context.Context) (*requirements.Requirements, error) {
	if len(o.args) > 0 && drivers.IsAddress(o.args[0]) {
		return o.observeForPlan(ctx)
	}
	o.warnUnusedTargetFlags()
	return o.requirementsFromFileOrFlags(ctx)
}

func (o *options) warnUnusedTargetFlags() {
	o.warnUnusedFlags("it applies to a running system, such as redis://HOST", strings.Fields("watch selector group-by save-patterns "+loginFlags)...)
}

// requirementsFromFileOrFlags loads the requirements that the argument names. Without an argument, it builds them
// from the workload flags.
func (o *options) requirementsFromFileOrFlags(ctx context.Context) (*requirements.Requirements, error) {
	if len(o.args) > 0 {
		return o.loadRequirements(ctx, withOverrides)
	}
	w := &o.workloadFlags
	hasData := w.Data > 0 || w.HasUsedMemory() || w.Keys > 0
	hasLoad := w.Reads != nil || w.Writes != nil || w.CPU+w.Network != ""
	if !hasData && !hasLoad {
		return nil, command.Usagef("the workload is missing: give its size (--data, --used-memory or --keys), its rates (--reads and --writes), "+
			"--today NxTYPE with --cpu USE, or REQUIREMENTS (a file, or one of %s)", strings.Join(examples.Names(), ", "))
	}
	return o.applyFlags(ctx, requirements.Minimal(), withOverrides)
}

// observeForPlan observes the system that the argument names, and returns its requirements.
func (o *options) observeForPlan(ctx context.Context) (*requirements.Requirements, error) {
	if _, err := o.storeIDs(); err != nil {
		return nil, err
	}
	cfg, err := o.targetConfig()
	if err != nil {
		return nil, err
	}
	if cfg.Prometheus.URL == "" {
		fmt.Fprintf(o.stderr, "observing %s for %v (--watch)\n", address.New(o.args[0]), cfg.WatchDuration)
	}

	seen, err := o.observeResponding(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return o.observedRequirements(ctx, seen)
}

// observedRequirements applies the flags to the requirements of an observation, and prints its first warnings.
func (o *options) observedRequirements(ctx context.Context, seen *observation) (*requirements.Requirements, error) {
	if err := seen.missingDataError(); err != nil { // a plan for a part of the data would be too small
		return nil, err
	}

	if o.verbose {
		fmt.Fprintln(o.stderr, strings.Join(memoryLines(seen, len(seen.Patterns)), "\n"))
	}
	if text := explain.FastestGrowingPattern(seen.requirements, seen.Patterns); text != "" {
		fmt.Fprintln(o.stderr, display.Wrap(text, display.TerminalWidth))
	}

	o.warnOfFirst(seen.AllWarnings())
	return o.applyFlags(ctx, seen.requirements, withOverrides)
}

// warnOfFirst prints the first few warnings, or all with --verbose.
func (o *options) warnOfFirst(warnings []string) {
	// A single further warning is printed, because the hint would take a line too.
	if more := len(warnings) - maxListedWarnings; more > 1 && !o.verbose {
		warnings = append(warnings[:maxListedWarnings], "--verbose prints "+display.Plural(more, "more warning"))
	}
	o.warn(warnings...)
}

// dropImpossibleZoneFailure removes the requirement to survive a zone failure, if --zones implied it and no store
// can meet it. If any store can, all stores keep the requirement, so that they are compared under the same failure.
func (o *options) dropImpossibleZoneFailure(r *requirements.Requirements, stores []store.Store) {
	canSurvive := func(s store.Store) bool { // on any of the machine types that its plan would search
		pl, err := plan.New(plan.Input{Requirements: r, Store: s.ID()})
		if err != nil { // planning reports the error
			return store.SurvivesZoneFailures(s, r, &catalog.MachineType{})
		}
		return slices.ContainsFunc(pl.Types, func(t catalog.MachineType) bool { return store.SurvivesZoneFailures(s, pl.Req, &t) })
	}
	if !o.zoneFailureImplied || slices.ContainsFunc(stores, canSurvive) {
		return
	}
	r.Redundancy.FailRacks = 0
	need := "3 zones, so that a majority remains"
	if slices.Max(r.Redundancy.Copies) == 1 {
		need = "--set redundancy.replication-factor=2"
	}
	o.warn("the plan does not survive the loss of a zone: that needs " + need)
}
