// Command bench runs the benchmarks that need more than testing.B: real processes, other products'
// servers, fio, or minutes of time. It prints Markdown tables. Everything listens on 127.0.0.1.
//
// A result is the median of its rounds, with their range. The sides of a comparison alternate, and
// every ratio is computed within a round, so that a change in the machine's speed affects both.
//
// Run it from the root of the repository. Start reading at allCases in cases.go, then bench.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/linux"
	"headroom/workloads/command"
	"headroom/workloads/exit"
	"headroom/workloads/units"
)

// options holds the flags. If rounds, roundDuration or records is zero, each case uses its own default.
type options struct {
	binDir        string
	rounds        int
	roundDuration time.Duration
	records       int
	seed          uint64
	cpuProfile    string

	// These flags apply to the comparisons of servers.
	peers      []string
	base       string
	includeTCP bool
	rate       units.Rate
	storages   []string

	// These flags apply to the case "commands".
	rows       *regexp.Regexp // nil selects all
	nodes      int            // zero selects all clusterSizes
	memoryOnly bool

	// This flag applies to the case "compression".
	dataFile string

	// This flag applies to the case "scale".
	ttl string
	// alone ends the scale case before a second node joins.
	alone bool

	// These flags apply to the scaling cases.
	cores, clients  int
	profileDir      string
	sweepCoreCounts bool

	// These flags apply to the check of the planner's predictions.
	devices []string
	out     string
}

// errNotChecked ends a case that can give no verdict on this machine.
var errNotChecked = errors.New("not checked")

// exitNotChecked is the exit code for errNotChecked, which .ci/run tells from a failure.
const exitNotChecked = 77

func main() {
	var err error
	if args := os.Args[1:]; len(args) > 0 && args[0] == delayCommand {
		err = runDelayRelay(args[1:])
	} else {
		err = run(command.InterruptContext(), args)
	}
	if err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		if errors.Is(err, errNotChecked) {
			os.Exit(exitNotChecked)
		}
		os.Exit(exit.Code(err))
	}
}

func run(ctx context.Context, args []string) error {
	var o options
	names, err := o.parse(args)
	if err != nil {
		return exit.Usage(err)
	}
	selected, err := selectCases(names)
	if err != nil {
		return exit.Usage(err)
	}
	if o.cpuProfile != "" {
		out, err := os.Create(o.cpuProfile)
		if err != nil {
			return err
		}
		defer out.Close()
		if err := pprof.StartCPUProfile(out); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	load, _ := os.ReadFile("/proc/loadavg") // only for the heading
	fmt.Printf("%d cores, %s, load average %.4s.\n", runtime.NumCPU(), runtime.Version(), load)
	return runCases(ctx, &o, selected)
}

// parse sets the options and returns the remaining arguments.
func (o *options) parse(args []string) ([]string, error) {
	f := pflag.NewFlagSet("bench", pflag.ContinueOnError)
	f.SortFlags = false
	f.StringVar(&o.binDir, "bin", "bin", "`DIR` of the programs under test")
	f.IntVar(&o.rounds, "rounds", 0, "`N` rounds (default: set by the case)")
	f.DurationVar(&o.roundDuration, "each", 0, "measured time of one side in one round (default: set by the case)")
	f.IntVar(&o.records, "records", 0, "`N` records to load (default: set by the case)")
	f.Uint64Var(&o.seed, "seed", 1, "seed of the load and of the choice of nodes to fail")
	f.StringVar(&o.cpuProfile, "cpuprofile", "", "write a CPU profile of this process, which runs the load generator, to `FILE`")

	f.StringSliceVar(&o.peers, "peers", peerServers, "the other `SERVERS`; those that are not on PATH are left out")
	f.StringVar(&o.base, "base", "", "replace the peers by this `COMMIT`, or directory with a headroom-node; fail if slower")
	f.BoolVar(&o.includeTCP, "tcp", false, "also run clusters with node-transport tcp")
	f.Func("rate", "latency and tail cases: offer this `RATE`", func(s string) (err error) {
		o.rate, err = units.ParseRate(s)
		return err
	})
	f.StringSliceVar(&o.storages, "storage", tailStorages, "tail cases: keep the records in these `PLACES`")

	f.Func("rows", "commands: only the rows whose operation and records, joined by a space, match this `REGEXP`", func(s string) (err error) {
		o.rows, err = regexp.Compile(s)
		return err
	})
	f.IntVar(&o.nodes, "nodes", 0, "commands: only the columns for `N` nodes, 1 or 3")
	f.BoolVar(&o.memoryOnly, "memory-only", false, "commands: AP mode, and no persistence on either side")

	f.StringVar(&o.dataFile, "data", "", "compression: `FILE` with one record per line")

	f.StringVar(&o.ttl, "ttl", "30d", "scale: `TTL` of all records; 0s for none")
	f.BoolVar(&o.alone, "alone", false, "scale: end before the second node joins")

	f.IntVar(&o.cores, "cores", 64, "scaling: configure the nodes for `N` cores")
	f.IntVar(&o.clients, "clients", 256, "scaling: `N` clients")
	f.StringVar(&o.profileDir, "profiles", "", "scaling: store the nodes' CPU profiles in this existing `DIR`")
	f.BoolVar(&o.sweepCoreCounts, "sweep", len(linux.Affinity()) >= 4, "scaling: also measure rates by core count (default from 4 CPUs)")

	f.StringSliceVar(&o.devices, "device", plannerDevices, "planner: device `TYPES`")
	f.StringVar(&o.out, "out", "out/bench-planner", "planner: `DIR` of the run folders, which are replaced")
	f.Usage = func() { printHelp(f) }
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	return f.Args(), o.validate()
}

func (o *options) validate() error {
	switch {
	case o.rounds < 0:
		return errors.New("want --rounds of 1 or more")
	case o.roundDuration != 0 && o.roundDuration < 10*time.Millisecond:
		return errors.New("want --each of 10ms or more")
	case o.nodes != 0 && !slices.Contains(clusterSizes[:], o.nodes):
		return errors.New("want --nodes 1 or 3")
	case o.records != 0 && o.records < 1000:
		return errors.New("want --records of 1000 or more")
	case slices.ContainsFunc(o.storages, func(s string) bool { return !slices.Contains(tailStorages, s) }):
		return fmt.Errorf("want --storage with some of %s", strings.Join(tailStorages, ","))
	}
	for _, name := range o.peers {
		if !slices.Contains(peerServers, name) {
			return fmt.Errorf("--peers %s: want some of %s", name, strings.Join(peerServers, ","))
		}
	}
	return nil
}

func printHelp(f *pflag.FlagSet) {
	fmt.Println("bench [flags] CASE… prints Markdown tables. Use a quiet machine, and a TMPDIR on flash.\n\nCases:")
	for _, c := range allCases {
		fmt.Printf("  %-21s %s\n", c.name, c.description)
	}
	fmt.Println("\nGroups of cases:")
	for _, name := range slices.Sorted(maps.Keys(caseGroups)) {
		fmt.Printf("  %-21s %s\n", name, caseGroups[name])
	}
	fmt.Print("\nFlags:\n", f.FlagUsages())
}

// selectCases returns the cases and the members of the groups with the given names, in that order.
func selectCases(names []string) (selected []benchCase, err error) {
	if len(names) == 0 {
		return nil, errors.New("name a case or a group; --help lists them")
	}
	for _, name := range names {
		members := []string{name}
		if list, ok := caseGroups[name]; ok {
			members = strings.Fields(list)
		}
		for _, member := range members {
			i := slices.IndexFunc(allCases, func(c benchCase) bool { return c.name == member })
			if i < 0 {
				return nil, fmt.Errorf("no case or group %q; --help lists them", member)
			}
			selected = append(selected, allCases[i])
		}
	}
	return selected, nil
}

// runCases runs the cases in order, and stops at the first error. A case that misses a required target does not
// stop the run; the miss is returned as an error at the end.
func runCases(ctx context.Context, o *options, selected []benchCase) error {
	var missed []string
	for _, c := range selected {
		fmt.Printf("\n## %s: %s\n", c.name, c.description)
		b := &bench{options: o, caseName: c.name, ctx: ctx}
		if err := b.try(func() { c.run(b) }); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		printResults(os.Stdout, b.results)
		for _, r := range b.results {
			if r.failsRun() {
				missed = append(missed, fmt.Sprintf("%s: %s is %v, want %s", c.name, r.name, r.values, r.targetText()))
			}
		}
	}
	if len(missed) > 0 {
		return exit.TargetMissedf("%s", strings.Join(missed, "\n"))
	}
	return nil
}
