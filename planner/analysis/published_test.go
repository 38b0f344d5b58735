package analysis

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"headroom/planner/plan"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
)

var rewrite = flag.Bool("rewrite", false, "update the table of published benchmarks in "+accuracyPage)

const (
	accuracyPage = "../docs/accuracy.md"
	tableStart   = "<!-- published benchmarks: go test ./planner/analysis -run Published -rewrite -->\n"
	tableEnd     = "<!-- end of published benchmarks -->\n"
)

// margins selects the load that a replay returns.
type margins int

const (
	defaultLimits margins = iota // the load that a plan allows
	noMargins                    // the predicted maximum of a short run, which may use burst bandwidth
)

// replay returns the load that a plan allows on the benchmark's cluster, as a multiple of the
// published one, and the bottleneck at that load.
func (b benchmark) replay(t *testing.T, m margins) (ratio float64, bottleneck string) {
	t.Helper()
	r := parse(t, "{version: 1, namespaces: [{name: a, records: 1, key-bytes: 16}], redundancy: {replication-factor: 1, fail-nodes: 0}, draws: 200}")
	id, err := registry.Parse(b.store)
	cluster := []string{"catalog.types=" + b.machine, fmt.Sprintf("reads=%.0f/s", b.ops*(1-b.writes)), fmt.Sprintf("writes=%.0f/s", b.ops*b.writes)}
	if m == noMargins {
		cluster = append(cluster, "probability=50%", "limits.cpu=100%", "limits.network=100%", "limits.device-iops=100%", "limits.device-bandwidth=100%")
	}
	if err := errors.Join(err, r.Set(append(strings.Fields(b.settings), cluster...)...)); err != nil {
		t.Fatal(err)
	}
	pl, err := plan.New(plan.Input{Requirements: r, Store: id, Shapes: sharedShapes})
	if err != nil {
		t.Fatal(err)
	}
	machine, red := pl.Types[0], &r.Redundancy
	s := pl.Shapes.Of(pl.LayoutOn(&machine, plan.Layout{
		Nodes: b.nodes, Copies: red.Copies[0], Racks: red.Racks[0], FailNodes: red.FailNodes,
		FailRacks: red.FailRacks,
	}))
	k, samples := pl.MedianMachine(&machine), pl.Machines(&machine, pl.Samples)
	if m == noMargins && machine.NetBurst > k.Network {
		k.Network = machine.NetBurst
		for i := range samples {
			samples[i].Network = machine.NetBurst
		}
	}
	ratio = pl.LargestFactor(s, &k, samples, 0, 1) // the rates of Reverse
	d, loads := pl.Base.Scaled(1, 1.05*ratio), plan.Loads{}
	plan.Evaluate(s, 1, &d, &k, &loads)
	_, resource, _ := loads.Worst()
	return ratio, resource.Name()
}

func TestPublishedBenchmarks(t *testing.T) {
	t.Parallel()
	var table strings.Builder
	table.WriteString("| store | cluster | load | published, ops/s | predicted maximum | bottleneck | default limits | source |\n|---|---|---|--:|--:|---|--:|---|\n")
	var sources []*source
	near, low, high := 0, math.Inf(1), 0.0
	for _, b := range benchmarks {
		most, bottleneck := b.replay(t, noMargins)
		allowed, _ := b.replay(t, defaultLimits)
		if max(most, 1/most) > 2.5 || allowed > 1 {
			t.Errorf("%s on %s, %s: the maximum is %.2f times the published one, want 0.4 to 2.5; a plan allows %.2f, want at most 1", b.store, b.machine, b.load, most, allowed)
		}
		if low, high = min(low, most), max(high, most); max(most, 1/most) <= 1.5 {
			near++
		}
		if !slices.Contains(sources, b.source) {
			sources = append(sources, b.source)
		}
		fmt.Fprintf(&table, "| %s | %d x %s | %s | %s | %.2f | %s | %.2f | %s |\n", b.store, b.nodes, b.machine, b.load, display.Thousands(b.ops), most, bottleneck, allowed, b.source.name)
	}
	if 3*near < 2*len(benchmarks) {
		t.Errorf("%d of %d maxima are within a factor of 1.5, want two thirds", near, len(benchmarks))
	}
	fmt.Fprintf(&table, "\nThe predicted maxima are %.2f to %.2f times the published ones, and %d of %d are within a factor of 1.5.\n\n", low, high, near, len(benchmarks))
	table.WriteString("| source | assumed |\n|---|---|\n")
	for _, s := range sources {
		fmt.Fprintf(&table, "| [%s](%s) | %s |\n", s.name, s.url, cmp.Or(s.assumed, "the key length"))
	}
	checkTable(t, "\n"+table.String()+"\n")
}

// checkTable compares the generated part of the accuracy page with want.
func checkTable(t *testing.T, want string) {
	t.Helper()
	page, err := os.ReadFile(accuracyPage)
	before, rest, _ := strings.Cut(string(page), tableStart)
	got, after, found := strings.Cut(rest, tableEnd)
	switch {
	case err != nil || !found:
		t.Fatalf("%s has no table of published benchmarks: %v", accuracyPage, err)
	case *rewrite:
		if err := os.WriteFile(accuracyPage, []byte(before+tableStart+want+tableEnd+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s is out of date; run go test ./planner/analysis -run Published -rewrite to get\n%s", accuracyPage, want)
	}
}
