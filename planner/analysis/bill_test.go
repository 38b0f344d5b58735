package analysis

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// threeZones is 2 billion records of 2 kB with 200k reads and 100k writes a second.
const threeZones = `version: 1
namespaces:
  - {name: a, storage: flash, records: 2G, value-size: 2kB, reads: 200k/s, writes: 100k/s}
redundancy: {replication-factor: 2, zones: 3, fail-zones: 1}
pipeline: 16
draws: 200
`

func wantDollars(t *testing.T, what string, got, want float64) {
	t.Helper()
	if !(math.Abs(got-want) <= 1) {
		t.Errorf("%s: $%.2f a month, want $%.0f", what, got, want)
	}
}

// The bill, worked out by hand. A month is 730 h = 2,628,000 s. A record is 2,007 bytes: the
// value and 7 for its set, bin count, bin name and length. A message adds 130 bytes. AWS bills
// $0.01 per GiB in each direction.
//
//	replication  100,000/s x 2,137 B x 1 replica = 213.7 MB/s = 523,034 GiB x $0.02 = $10,461
//	writes       100,000/s x 2,267 B x 2/3 remote = 151.1 MB/s
//	reads        200,000/s x (2,267 B x 1/3 remote + (77 + 130) B x 1/3 version checks) = 164.9 MB/s
//	clients      316.1 MB/s = 773,578 GiB x $0.02 = $15,472
//	machines     12 x $0.686 x 730 h = $6,009
func TestTheBillOfThreeZonesMatchesTheHandCalculation(t *testing.T) {
	testmark.Slow(t)
	p := planWithCatalogs(t, threeZones, "catalog.types=i4i.2xlarge", "records=1.8G")
	best := p.Best()
	if best.Nodes != 12 {
		t.Fatalf("%d nodes, want 12", best.Nodes)
	}
	b := best.Cost
	wantDollars(t, "replication", b.Replication, 10_461)
	wantDollars(t, "clients", b.Clients, 15_472)
	wantDollars(t, "machines", b.Machines, 6009)
	wantDollars(t, "total", b.USDPerMonth, 31_942)
	wantDollars(t, "usd_per_hour, the machines alone", *best.USDPerHour*planfile.HoursPerMonth, 6009)
	sum := 0.0
	for _, item := range p.CostItems {
		sum += item.USDPerMonth
	}
	wantDollars(t, "the items together", sum, 31_942)
	for _, want := range []string{"Total $31,942", "Cross-zone replication $10,461", "Cross-zone client traffic $15,471", "Not included: ", "3 zones"} {
		if !strings.Contains(verboseText(p), want) {
			t.Errorf("the summary lacks %q: %s", want, verboseText(p))
		}
	}
}

func TestTrafficCostDependsOnTheProviderAndClusterLayout(t *testing.T) {
	testmark.Slow(t)
	f := func(replication, clients, xdr float64, sets ...string) *planfile.Plan {
		t.Helper()
		p := planWithCatalogs(t, threeZones, append([]string{"catalog.types=i4i.4xlarge"}, sets...)...)
		b := p.Best().Cost
		wantDollars(t, fmt.Sprint(sets, " replication"), b.Replication, replication)
		wantDollars(t, fmt.Sprint(sets, " clients"), b.Clients, clients)
		wantDollars(t, fmt.Sprint(sets, " XDR"), b.XDR, xdr)
		return p
	}
	excludes := func(p *planfile.Plan, want string) {
		t.Helper()
		if text := strings.Join(fact.Texts(p.CostExcluded), ";"); !strings.Contains(text, want) {
			t.Errorf("the exclusions lack %q: %s", want, text)
		}
	}
	// With reads from masters, the clients cost $22,194, of which a third is for writes. A version check for every read would cost $2,027.
	f(10_461, 22_194, 0, "traffic.read-from=master")
	f(2*10_461, 22_194/3.+2027*2/3., 0, "redundancy.replication-factor=3")
	f(10_461, 22_194/4.+2027/2., 0, "redundancy.zones=2")
	f(10_461, 22_194*2/3., 0, "redundancy.mode=ap", "traffic.read-from=zone") // two thirds are reads, and half of those that left their zone stay
	f(2*10_461, 22_194/3., 0, "redundancy.mode=ap", "traffic.read-from=zone", "redundancy.replication-factor=3")
	f(10_461, 22_194, 0, "redundancy.mode=ap")
	f(10_461, 15_472, 0, "peak-factor=2") // traffic is billed on the average
	f(10_461/2., 15_472/2., 0, "catalog.types=z3-highmem-16-highlssd")
	f(0, 0, 0, "catalog.types=L16s_v4")
	excludes(f(10_461, 15_472, 0, "growth-per-month=5%", "horizon-months=6"), "growth in traffic, which adds $8,819")
	excludes(f(0, 0, 0, "redundancy.zones=1", "redundancy.fail-zones=0"), "cross-zone traffic")

	own := []string{"catalog.files=onprem-example", "catalog.types=rack-1u-32c-512g", "limits.drive-writes-per-day=3", "xdr.targets=1"}
	p := f(0, 0, 0, own...)
	excludes(p, "XDR traffic")

	xdr := 1e5 * model.XDRCostOf(2007).Bytes * 2_628_000 / plan.GiB * 0.02
	f(10_461/2., 22_194/2., 3*xdr, append(own, "traffic.cross-zone-usd-per-gb=0.01", "traffic.xdr-usd-per-gb=$0.06")...)
	f(2*10_460.7, 22_194, xdr, "xdr.targets=1", "redundancy.sites=2") // each site replicates every write
	f(3*10_460.7, 22_194, 2*xdr, "redundancy.sites=3")
	f(3*10_460.7, 22_194, 2*xdr, "redundancy.sites=3", "xdr.targets=1") // a ring
}

func TestCandidatesRankByTheirTotal(t *testing.T) {
	testmark.Slow(t)
	p := planWithCatalogs(t, threeZones, "catalog.types=i4g.2xlarge,L64s_v4")
	a, b := &p.Candidates[0], &p.Candidates[1]
	if a.Type != "L64s_v4" || a.Cost.Machines <= b.Cost.Machines || a.Cost.USDPerMonth >= b.Cost.USDPerMonth {
		t.Errorf("%s %+v before %s %+v: want the more expensive machines with free traffic first", a.Type, a.Cost, b.Type, b.Cost)
	}
}

func TestTheBudgetCoversTheWholeBill(t *testing.T) {
	testmark.Slow(t)
	r := parse(t, threeZones+"catalog: {types: [i4i.2xlarge]}\nbudget-usd-per-hour: 20\n") // the machines cost $8.23
	p, err := MakePlan(t.Context(), plan.Input{Requirements: r, Shapes: sharedShapes})
	if err != nil {
		t.Fatal(err)
	}
	var usd float64
	for _, remedy := range p.Remedies {
		_, _ = fmt.Sscanf(remedy.Override, "budget-usd-per-hour=%g", &usd) // other remedies leave usd alone
	}
	const medianBill = 43.76 // the budget must also cover more traffic than the median
	enough := variant{Input: plan.Input{Requirements: r, Shapes: sharedShapes}}.withSetting(fmt.Sprint("budget-usd-per-hour=", usd))
	if p.RecommendedIndex != nil || usd < medianBill || usd > 1.15*medianBill || BestOption(t.Context(), enough.Input) == nil {
		t.Error(p.Summary())
	}
}

func TestASmallCacheGetsSmallMachines(t *testing.T) {
	testmark.Slow(t)
	p := planWithCatalogs(t, "version: 1\nnamespaces: [{name: r, records: 2M, value-size: 1kB, reads: 5k/s, writes: 1k/s}]\n",
		"catalog.files=aws", "today.servers=2", "today.type=r6g.large")
	if best := p.Best(); best.Nodes != 3 || best.Cost.USDPerMonth > 221 {
		t.Errorf("%d x %s for $%.0f, want at most the $221 of 3 x r6g.large", best.Nodes, best.Type, best.Cost.USDPerMonth)
	}
}

func TestNetworkDisksAreProvisionedForTheLoad(t *testing.T) {
	testmark.Slow(t)
	const archive = "version: 1\nnamespaces: [{name: a, storage: flash, records: 20M, value-size: 10kB, reads: 500/s, writes: 100/s}]\n"
	quiet := planWithCatalogs(t, archive, "catalog.types=r7g.large").Best()
	// Of three nodes, two hold a whole replica of 202 GB after a failure. That is 65 % of 290 GiB.
	if v := quiet.Volume; quiet.Type != "r7g.large+gp3" || quiet.Nodes != 3 || v.Bytes != 290*plan.GiB || v.IOPS != 3000 {
		t.Fatalf("%d x %s with %+v", quiet.Nodes, quiet.Type, v)
	}
	wantDollars(t, "disks", quiet.Cost.Disks, 3*290*0.08)

	busy := planWithCatalogs(t, archive, "catalog.types=r7g.8xlarge", "reads=20k/s").Best()
	// Two nodes serve 10,000 reads a second each, on 60 % of their IOPS.
	if v := busy.Volume; busy.Nodes != 3 || v.IOPS < 10_000/0.6 || v.IOPS > 1.5*10_000/0.6 || busy.PFeasible < 0.9 {
		t.Errorf("%d nodes with %+v, probability %g", busy.Nodes, v, busy.PFeasible)
	}
	capped := planWithCatalogs(t, archive, "catalog.types=r7g.large", "value-size=1kB", "reads=20k/s").Best()
	if capped.Volume.IOPS > 3600 || capped.Nodes < 11 || capped.WhyNotFewer.Resource != "device_iops" {
		t.Errorf("%d nodes with %+v, limited by %s: want the instance's 3,600 IOPS to set the count", capped.Nodes, capped.Volume, capped.WhyNotFewer.Resource)
	}
}

func TestAHyperthreadDoesLessThanACore(t *testing.T) {
	cores, threads := testCatalog(t)[0], testCatalog(t)[0]
	threads.Name, threads.Cores = "threads", threads.VCPU/2
	threads.StatedVCPUSpeed = 0
	threads.SetProcessor(catalog.ReferenceProcessor)
	f := func(measured string, want ...float64) {
		t.Helper()
		mo := model.Priors()
		mo.Host.Type, mo.StrongReadCPU = measured, 2
		pl, err := plan.New(plan.Input{Requirements: parse(t, smallRequirements), Model: mo, Types: []catalog.MachineType{cores, threads}})
		if err != nil {
			t.Fatal(err)
		}
		for i := range pl.Types {
			if got := pl.MedianMachine(&pl.Types[i]).ReadCPU * 1e6 / (mo.ReadCPU.P50 + mo.StrongReadCPU); math.Abs(got-want[i]) > 1e-9 {
				t.Errorf("measured on %q: a read on %s takes %g times as long, want %g", measured, pl.Types[i].Name, got, want[i])
			}
		}
	}
	f("", 1, 1/catalog.HyperthreadSpeedShare)
	f("threads", catalog.HyperthreadSpeedShare, 1)
}

// Each row of the trade-off table is what a plan for that redundancy recommends.
func TestTradeOffsAgreeWithSeparatePlans(t *testing.T) {
	testmark.Slow(t)
	for _, kind := range []string{"i4i.4xlarge", "r7g.16xlarge+gp3"} {
		p := planWithCatalogs(t, threeZones, "catalog.types="+kind)
		in, err := InputFromPlan(p, "")
		if err == nil {
			err = AddDeviceRows(t.Context(), p, CatalogDevices(in, p))
		}
		if err != nil {
			t.Fatal(err)
		}
		if len(p.TradeOffs) != 3 || !p.TradeOffs[2].Chosen || !slices.Equal(p.TradeOffs[0].MissedRequirements, []string{"fail-zones"}) {
			t.Fatalf("%+v", p.TradeOffs)
		}
		for _, o := range p.TradeOffs {
			want := planWithCatalogs(t, threeZones, "catalog.types="+kind, fmt.Sprint("redundancy.replication-factor=", o.Copies), fmt.Sprint("redundancy.zones=", o.Racks),
				fmt.Sprint("redundancy.fail-zones=", o.FailRacks), fmt.Sprint("redundancy.fail-nodes=", o.FailNodes)).Best()
			if o.Nodes != want.Nodes || *o.Cost != *want.Cost || *o.MTTDLYears != *want.MTTDLYears {
				t.Errorf("%s, %+v, RF %d: %d nodes for %+v, its own plan has %d for %+v", kind, o.FailureTolerance, o.Copies, o.Nodes, o.Cost, want.Nodes, want.Cost)
			}
		}
	}
}

// Skipping expensive candidates loses neither the cheapest cluster nor the smallest.
func TestSearchingTheWholeCatalogMatchesSearchingItsParts(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	const load = "version: 1\nnamespaces: [{name: a, storage: flash, records: 300M, value-size: 1kB, reads: 30k/s, writes: 10k/s}]\ndraws: 200\nmax-nodes: 24\n"
	best := func(p *planfile.Plan) (usd float64, nodes int) {
		usd, nodes = math.Inf(1), math.MaxInt
		for _, c := range p.Candidates {
			if c.Feasible {
				usd, nodes = min(usd, c.Cost.USDPerMonth), min(nodes, c.Nodes)
			}
		}
		return usd, nodes
	}
	wantUSD, wantNodes := math.Inf(1), math.MaxInt
	for _, part := range []string{"[ir]*.*", "[cm]*.*", "[A-Z]*", "[cnz]*-*"} { // each of at most many combinations
		usd, nodes := best(planWithCatalogs(t, load, "catalog.types="+part))
		wantUSD, wantNodes = min(wantUSD, usd), min(wantNodes, nodes)
	}
	if usd, nodes := best(planWithCatalogs(t, load)); usd != wantUSD || nodes != wantNodes {
		t.Errorf("cheapest $%.0f and fewest %d nodes, want $%.0f and %d", usd, nodes, wantUSD, wantNodes)
	}
}
