// Command mutate does mutation testing: it measures how many small bugs the tests catch. It draws a seeded random
// sample of mutants, each a single change to the source, and runs the tests against one mutant at a time. Mutants reach
// the compiler through an overlay, so the checkout is never changed.
//
// Usage:
//
//	go -C hack/mutate run . [--seed N] [--count N] [--since COMMIT] [--run REGEXP] [--neighbours=false] [PACKAGE...]
//
// A PACKAGE is a directory relative to the repository's root, such as loadgen/internal/ratesearch. The exit code is
// 0 whatever the score, unless the tests could not be run. See hack/docs/mutation.md.
//
// A mutant changes an operator or a constant, or removes a statement or a branch. The token operators follow those of
// Gremlins (https://github.com/go-gremlins/gremlins). A crash or a timeout counts as caught.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"text/tabwriter"
	"time"
)

// defaultPackages maps each package that computes numbers or verdicts to its neighbours: the other
// packages whose tests check its results.
var defaultPackages = map[string][]string{
	"planner/analysis":               nil,
	"planner/internal/drift":         nil,
	"planner/fit":                    nil,
	"planner/internal/hitratio":      nil,
	"planner/internal/observe/check": {"planner/analysis"},
	"planner/model":                  {"planner/plan", "planner/fit", "planner/analysis"},
	"planner/plan":                   {"planner/analysis"},
	"planner/store":                  {"planner/plan", "planner/analysis"},
	"planner/store/aerospike":        {"planner/plan", "planner/analysis"},
	"planner/store/headroom":         {"planner/plan", "planner/analysis"},
	"planner/store/memcached":        {"planner/plan", "planner/analysis"},
	"planner/store/valkey":           {"planner/plan", "planner/analysis"},
	"planner/internal/verify":        nil,

	"loadgen/internal/linearizability": nil,
	"loadgen/internal/merge":           nil,
	"loadgen/outage":                   {"loadgen/summary", "reports/recompute"},
	"loadgen/pace":                     nil,
	"loadgen/runstats":                 {"loadgen/summary"},
	"loadgen/summary":                  {"loadgen/internal/merge", "reports/recompute"},
	"loadgen/result":                   {"loadgen/internal/merge", "loadgen/summary", "reports/recompute"},
	"loadgen/rounds":                   nil,
	"loadgen/internal/ratesearch":      nil,

	"reports/internal/curves": {"reports/internal/studies"},
	"reports/internal/diff":   nil,
	"loadgen/hlog":            {"reports/internal/stats"},
	"reports/recompute":       nil,
	"reports/internal/runs":   nil,
	"reports/internal/stats":  {"reports/internal/runs", "reports/internal/diff"},
}

type config struct {
	root              string              // root directory of the module under test
	packages          []string            // packages to mutate, relative to root; empty selects the default
	since             string              // if not empty, only the lines changed since this commit are mutated
	testPattern       string              // regular expression that selects the tests; empty selects all
	extraTestPackages map[string][]string // further packages to test if a package's own tests pass
	seed              uint64
	numMutants        int           // number of mutants to test
	extraTimeout      time.Duration // added to the timeout of each test run
}

func main() {
	cfg := config{extraTimeout: 20 * time.Second}
	flag.StringVar(&cfg.root, "root", "../..", "root directory of the repository")
	flag.Uint64Var(&cfg.seed, "seed", 1, "seed of the sample")
	flag.IntVar(&cfg.numMutants, "count", 100, "number of mutants to test")
	flag.StringVar(&cfg.since, "since", "", "mutate only the lines changed since this commit, in any package")
	flag.StringVar(&cfg.testPattern, "run", "", "run only the tests that match this regular expression")
	neighbours := flag.Bool("neighbours", true, "test a survivor with the tests of neighbouring packages too")
	flag.Parse()
	if *neighbours {
		cfg.extraTestPackages = defaultPackages
	}
	cfg.packages = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, cfg, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

// run tests a sample of mutants and writes the results to w.
func run(ctx context.Context, cfg config, w io.Writer) error {
	if cfg.numMutants < 1 {
		return errors.New("--count must be at least 1")
	}
	all, err := loadCandidates(ctx, cfg)
	if err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	t := &tester{
		root: cfg.root, tempDir: tmp, testPattern: cfg.testPattern, extraTimeout: cfg.extraTimeout,
		timeouts: map[string]time.Duration{},
	}

	fmt.Fprintf(w, "seed %d: sampling %d of %d candidates\n", cfg.seed, min(cfg.numMutants, len(all)), len(all))
	shuffle(all, cfg.seed)
	var results []result
	for _, m := range all {
		if len(results) == cfg.numMutants {
			break
		}
		if !m.typeChecks() {
			continue
		}
		caughtBy, err := t.testMutant(ctx, m, append([]string{m.pkg.name}, cfg.extraTestPackages[m.pkg.name]...))
		if errors.Is(err, errDoesNotCompile) {
			continue
		}
		if err != nil {
			return err
		}
		r := result{m, caughtBy}
		results = append(results, r)
		fmt.Fprintln(w, r)
	}
	if len(results) == 0 {
		return errors.New("the packages have no mutant that compiles")
	}
	return writeSummary(w, results)
}

// loadCandidates returns the mutants from which the sample is drawn.
func loadCandidates(ctx context.Context, cfg config) ([]mutant, error) {
	if cfg.since == "" {
		if len(cfg.packages) == 0 {
			cfg.packages = slices.Sorted(maps.Keys(defaultPackages))
		}
		return loadMutants(ctx, cfg.root, cfg.packages)
	}
	if len(cfg.packages) == 0 {
		cfg.packages = []string{"..."}
	}
	changes, err := changesSince(ctx, cfg.root, cfg.since)
	if err != nil {
		return nil, err
	}
	packages, err := changes.packages(ctx, cfg.root, cfg.packages)
	if err != nil {
		return nil, err
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf("no source line of the packages has changed since %s", cfg.since)
	}
	all, err := loadMutants(ctx, cfg.root, packages)
	return slices.DeleteFunc(all, func(m mutant) bool { return !changes.contains(m) }), err
}

type result struct {
	mutant   mutant
	caughtBy string // the package and test that failed; empty if the mutant survived
}

func (r result) String() string {
	if r.caughtBy == "" {
		return fmt.Sprintf("survived  %v", r.mutant)
	}
	return fmt.Sprintf("caught    %v  (%s)", r.mutant, r.caughtBy)
}

// writeSummary lists the survivors, then the share of caught mutants per package and in total.
func writeSummary(w io.Writer, results []result) error {
	tested, caught := map[string]int{}, map[string]int{}
	survivors := 0
	for _, r := range results {
		tested[r.mutant.pkg.name]++
		if r.caughtBy != "" {
			caught[r.mutant.pkg.name]++
			continue
		}
		if survivors == 0 {
			fmt.Fprintln(w, "\nSurvivors:")
		}
		survivors++
		fmt.Fprintf(w, "%v\n    %s\n", r.mutant, r.mutant.sourceLine())
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	writeRow := func(name string, k, n int) {
		low, high := wilsonInterval(k, n)
		fmt.Fprintf(table, "%s\t%d of %d\t%.1f %%\t%.0f to %.0f %%\n", name, k, n, 100*float64(k)/float64(n), 100*low, 100*high)
	}
	fmt.Fprintln(table, "\npackage\tcaught\tshare\t95 % interval")
	for _, name := range slices.Sorted(maps.Keys(tested)) {
		writeRow(name, caught[name], tested[name])
	}
	writeRow("total", len(results)-survivors, len(results))
	return table.Flush()
}

// wilsonInterval returns the 95 % Wilson score interval for k successes in n trials.
func wilsonInterval(k, n int) (low, high float64) {
	const z = 1.96
	successes, trials := float64(k), float64(n)
	centre := (successes + z*z/2) / (trials + z*z)
	radius := z * math.Sqrt(successes*(trials-successes)/trials+z*z/4) / (trials + z*z)
	return max(0, centre-radius), min(1, centre+radius)
}
