package size

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/fit"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// plannedJob returns a job that has planned with m, as if every device type had met the targets. The interval of its CPU
// time reaches a factor of 1.5 in both directions.
func plannedJob(t *testing.T, cfg Config, m *model.Model, needs string) *job {
	t.Helper()
	cfg.Requirements = parse(t, needs+"\ndraws: 100")
	j, err := prepareJob(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	j.host.Cores, j.host.MemBytes = 16, 128<<30
	for _, s := range j.devices {
		s.curve = &result.Curve{Name: s.label, Device: &s.Device, Nodes: 2,
			Points:  []result.CurvePoint{{OpsPerSec: 5000, MeetsLimits: true}},
			Summary: &result.CurveSummary{CPUUS: &result.Estimate{Value: 30, Low: 20, High: 45}}}
	}
	if j.recommended, err = j.compareOptions(t.Context(), cmp.Or(m, j.store.Defaults())); err != nil {
		t.Fatal(err)
	}
	return j
}

// purchases returns the storage and the machine type of each priced row for a device type, in alphabetical order.
func purchases(p *planfile.Plan) (list []string) {
	for _, o := range p.Options {
		if o.Kind == planfile.OptionPlanned && o.USDPerMonth != nil {
			list = append(list, cmp.Or(o.DeviceName, string(o.Storage))+": "+o.Type)
		}
	}
	return slices.Sorted(slices.Values(list))
}

func TestARowIsADistinctPurchaseOfItsDeviceType(t *testing.T) {
	testmark.Slow(t)
	m, _, err := fit.FitModel(fit.Config{Devices: []string{"nvme", "sata-ssd", "hdd", "cloud-network"}, Type: defaultTypeName})
	if err != nil {
		t.Fatal(err)
	}
	slow := m.Devices["sata-ssd"]
	slow.ReadIOPS = 5000
	m.Devices["sata-ssd"] = slow
	f := func(load string, devices []string, want ...string) {
		t.Helper()
		j := plannedJob(t, config(t, devices...), m,
			"- {name: a, records: 1M, "+load+"}\ncatalog: {types: [i4i.xlarge]}")
		if got := purchases(j.recommended.plan); !slices.Equal(got, want) {
			t.Errorf("%v: rows %q, want %q", devices, got, want)
		}
	}
	// Both device types lead to the same machines, in equal and in different numbers.
	f("reads: 1k/s", []string{"emulated:nvme@1", "emulated:sata-ssd@1"}, "local flash (emulated nvme@1): i4i.xlarge")
	f("reads: 20k/s", []string{"emulated:sata-ssd@1", "emulated:nvme@1"}, "local flash (emulated nvme@1): i4i.xlarge")
	// The machine has neither of these devices.
	f("reads: 100/s", []string{"emulated:hdd@1", "emulated:cloud-network@1"})
}

func TestAMeasuredDiskCannotRefuteTheRatesOfAProvisionedOne(t *testing.T) {
	j := plannedJob(t, config(t, "emulated:cloud-network@1"), fitted(t),
		"- {name: a, records: 10M, value-size: 1KiB, reads: 10k/s}\ncatalog: {types: [r7g.xlarge+gp3]}")
	v := j.recommended.plan.Best().Volume
	if device := j.verifyConfig(j.recommended).Device; v == nil || v.IOPS <= 3000 || device != "" {
		t.Errorf("volume %+v is verified on %q, want more than the profile's 3,000 IOPS and no device", v, device)
	}
}

func TestEveryDeviceTypeIsARowOfTheOptions(t *testing.T) {
	testmark.Slow(t)
	j := plannedJob(t, config(t, "dram", "emulated:cloud-network@1", "emulated:nvme@1"), fitted(t),
		"- {name: a, records: 100M, value-size: 1KiB, reads: 5k/s}\ncatalog: {types: [i4i.xlarge, r7g.xlarge]}")
	p := j.recommended.plan
	want := []string{"local flash: i4i.xlarge", "memory: r7g.xlarge", "network disk: r7g.xlarge+gp3"}
	if got := purchases(p); !slices.Equal(got, want) {
		t.Errorf("rows %q, want %q", got, want)
	}
	first, row := p.Options[0], p.Sizing.Best()
	if planfile.CompareOptions(first, p.Options[1]) > 0 || first.Servers != p.Best().Nodes ||
		first.Device != row.Device || *first.USDPerMonth != *row.USDPerMonth {
		t.Errorf("the table starts with %+v, but the sizing recommends %+v", first, row)
	}

	if err := j.addGroups(t.Context()); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, row := range p.DeviceRows {
		got = append(got, row.Name+": "+row.Clusters[0].Type)
		if c := p.Sizing.Curve(row.Device); c != nil && row.MaxOpsPerSecPerCore != c.Summary.OpsPerSecPerCore.Value {
			t.Errorf("%s has %g operations/s for a core, but %g were measured", row.Name, row.MaxOpsPerSecPerCore, c.Summary.OpsPerSecPerCore.Value)
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		t.Errorf("device types %q, want %q", got, want)
	}
	if cell := &p.DeviceRows[0].Clusters[0]; !cell.SameCluster(&first) {
		t.Errorf("the first cell has %+v, want the recommendation", cell.Cluster)
	}
}

func TestTheCheapestAndTheFewestOfASizingAreSoInTheWholePlan(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(2) {
		rng := rand.New(rand.NewPCG(seed, 6))
		needs := fmt.Sprintf("- {name: a, records: %dM, value-size: 1KiB, reads: %dk/s}\nmax-nodes: 30\n"+
			"catalog: {types: [i4g.large, i4g.xlarge, i3en.3xlarge, L8s_v4, L16as_v4, E16ps_v6]}", 200+rng.IntN(800), 5+rng.IntN(60))
		j := plannedJob(t, config(t, "dram", "emulated:nvme@1"), fitted(t), needs)
		if err := j.addGroups(t.Context()); err != nil {
			t.Fatal(err)
		}

		p := j.recommended.plan
		all := p.Frontier()
		for _, o := range j.options {
			all = append(all, o.plan.Frontier()...)
		}
		cheapest, fewest := explain.CheapestCluster(p), explain.FewestServers(p)
		for _, r := range all {
			usd := planfile.OrInf(r.USDPerMonth)
			if usd < *cheapest.USDPerMonth-1 {
				t.Errorf("seed %d: %d x %s cost $%.0f, and the cheapest $%.0f", seed, r.Servers, r.Type, usd, *cheapest.USDPerMonth)
			}
			if r.Servers < fewest.Nodes || r.Servers == fewest.Nodes && usd < planfile.OrInf(fewest.USDPerMonth)-1 {
				t.Errorf("seed %d: %d x %s for $%.0f beat the fewest, %d x %s", seed, r.Servers, r.Type, usd, fewest.Nodes, fewest.Type)
			}
		}
	}
}

func TestTodaysClusterIsOneRowAndIsKeptIfNothingBeatsIt(t *testing.T) {
	testmark.Slow(t)
	f := func(store, types, today string, keep bool) {
		t.Helper()
		cfg := config(t)
		cfg.Store = store
		j := plannedJob(t, cfg, nil, fmt.Sprintf("- {name: a, records: 1M, reads: 1k/s, writes: 0}\ncatalog: {types: [%s]}\ntoday: {store: %s, %s}",
			types, store, today))
		p := j.recommended.plan
		if err := j.planLowCPUCase(t.Context()); err != nil || p.Sizing.LowCPUCase != nil {
			t.Errorf("%s: low case %+v, error %v", today, p.Sizing.LowCPUCase, err)
		}
		rows := slices.DeleteFunc(slices.Clone(p.Options), func(o planfile.PlanOption) bool { return o.Kind != planfile.OptionCurrent })
		if len(rows) != 1 || rows[0].Recommended != keep {
			t.Errorf("%s: today's rows %+v, want one, recommended: %v", today, rows, keep)
		}
	}
	f("headroom", "r6g.large", "servers: 3, type: r6g.large", true)
	f("headroom", "r6g.large", "servers: 9, type: r6g.large", false)
	f("redis", "cache.r6g.large", "servers: 12, type: cache.r6g.large", false)
}

func TestAComparisonListsEachStoreAndMarksARefutedOne(t *testing.T) {
	c := &Comparison{StoreComparison: &planfile.StoreComparison{Requirements: config(t).Requirements}}
	for i, name := range []string{"redis", "valkey", "headroom"} {
		o := planfile.PlanOption{Kind: planfile.OptionPlanned, Store: model.StoreID{Name: name}}
		o.USDPerMonth = new(100 * float64(i+1))
		c.Stores = append(c.Stores, planfile.StoreResult{Store: name, Servers: 3, USDPerMonth: o.USDPerMonth})
		c.Plans = append(c.Plans, &planfile.Plan{Store: o.Store, Options: []planfile.PlanOption{o, {Kind: planfile.OptionCurrent}}})
	}
	c.Stores[0].Outcome = planfile.Refuted
	c.rankAndSummarize()
	var got []string
	for _, o := range c.Options {
		got = append(got, fmt.Sprintf("%s/%s/%s%s", o.Kind, o.Store.Name, o.Obstacle.Outcome, o.Obstacle.Change))
	}
	if want := []string{"planned/valkey/", "planned/redis/insufficient", "planned/headroom/", "today//"}; !slices.Equal(got, want) {
		t.Errorf("options %q, want %q", got, want)
	}
}

func TestSizeRecommendsWhatPlanDoesWithTheSameCosts(t *testing.T) {
	for seed := range uint64(9) {
		if testing.Short() && seed%4 != 0 { // the others still cover each type and each count
			continue
		}
		rng, cfg := rand.New(rand.NewPCG(seed, 90)), config(t)
		cfg.Store = "redis"
		needs := fmt.Sprintf("- {name: a, records: %dM, value-size: 1kB, reads: 1k/s}\ntoday: {store: redis, type: %s, servers: %d}",
			3+rng.IntN(9), []string{"cache.r6g.large", "r6g.large", "ours, usd-per-hour: 1, memory: 32GiB, vcpus: 4"}[seed/3], 1+seed%3)
		j := plannedJob(t, cfg, nil, needs)
		got := j.recommended.plan.Options[0]
		want := analysis.BestOption(t.Context(), plan.Input{Requirements: j.Requirements, Model: j.recommended.input.Model})
		if !got.SameCluster(want) {
			t.Errorf("size recommends %d x %s, and plan %d x %s:\n%s", got.Servers, got.Type, want.Servers, want.Type, needs)
		}
		if row := j.recommended.row; row.Type != want.Type || row.Nodes != want.Servers {
			t.Errorf("the sizing recommends %d x %s, and plan %d x %s:\n%s", row.Nodes, row.Type, want.Servers, want.Type, needs)
		}
	}
}

func TestSizeDoesNotKeepOwnServersOfUnknownSize(t *testing.T) {
	testmark.Slow(t)
	cfg := config(t)
	cfg.Store = "redis"
	needs := "- {name: a, records: 6M, value-size: 1kB, reads: 1k/s}\ntoday: {store: redis, type: ours, usd-per-hour: 1, servers: 2}"
	if got := plannedJob(t, cfg, nil, needs).recommended.row.Type; got == "ours" || got == "" {
		t.Errorf("size recommends %q, want servers that can be checked", got)
	}
}
