package analysis

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

const sessionCache = `version: 1
draws: 100
namespaces:
  - {name: s, records: 10M, value-size: 2kB, key-bytes: 45, reads: 30k/s, writes: 8k/s}
`

var inThreeZones = []string{"redundancy.zones=3", "redundancy.fail-zones=1"}

// marketInput returns an input with a few types of each cloud, with and without devices and reserved prices.
func marketInput(t *testing.T, store string, sets ...string) plan.Input {
	t.Helper()
	in := plan.Input{Requirements: parse(t, sessionCache), Store: model.StoreID{Name: store}, Shapes: sharedShapes}
	types, err := catalog.Load(catalog.DefaultNames())
	if err == nil {
		err = in.Requirements.Set(sets...)
	}
	if err != nil {
		t.Fatal(err)
	}
	names := strings.Fields(`r6g.large r7g.xlarge r7g.4xlarge x8g.large x2gd.4xlarge i4i.xlarge i8g.xlarge E4ps_v6 E16ps_v6 L8s_v4
		c4a-highmem-4 cache.r8g.large cache.r6g.large cache.r6g.2xlarge`)
	in.Types = slices.DeleteFunc(types, func(k catalog.MachineType) bool { return !slices.Contains(names, k.Name) })
	return in
}

func mustRecommend(t *testing.T, in plan.Input) *planfile.Plan {
	t.Helper()
	p, err := Recommend(t.Context(), in)
	if err != nil || p.RecommendedIndex == nil {
		t.Fatalf("no recommendation: %v", err)
	}
	return p
}

// forRandomWorkloads calls check with seeded stores and settings. Two in three describe a cluster of today.
func forRandomWorkloads(t *testing.T, count uint64, check func(t *testing.T, store string, sets []string)) {
	t.Parallel()
	if testing.Short() {
		count /= 3
	}
	for seed := range count {
		rng := rand.New(rand.NewPCG(seed, 58))
		pick := func(words ...string) string { return words[rng.IntN(len(words))] }
		store := pick("headroom", "valkey", "redis", "aerospike")
		sets := []string{fmt.Sprintf("records=%.0f", logUniform(rng, 1e6, 1e8)), fmt.Sprintf("reads=%.0f/s", logUniform(rng, 1e3, 1e5)),
			"growth-per-month=" + pick("0%", "0%", "4%")}
		if rng.IntN(2) == 0 {
			sets = append(sets, inThreeZones...)
		}
		if seed%3 > 0 {
			machine := pick("r6g.large", "r7g.xlarge", "x8g.large", "E4ps_v6")
			if (store == "valkey" || store == "redis") && rng.IntN(2) == 0 {
				machine = pick("cache.r6g.large", "cache.r6g.2xlarge")
			}
			sets = append(sets, "today.store="+store, "today.type="+machine, "today.servers="+pick("1", "2", "3", "4", "6", "8", "12"),
				"today.usd-per-hour="+pick("0", "0", "0.2"))
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Log(store, sets)
			check(t, store, sets)
		})
	}
}

// overhead returns the dollars a month that the ranking adds by default for the servers of an option.
func overhead(o *planfile.PlanOption) float64 { return 30 * float64(o.Servers) }

func TestTheOrderOfOptionsAgreesWithTheRecommendation(t *testing.T) {
	testmark.Slow(t)
	forRandomWorkloads(t, 60, func(t *testing.T, store string, sets []string) {
		p := mustRecommend(t, marketInput(t, store, sets...))
		best, because := &p.Options[0], explain.NewAnswer(p, explain.Terminal).Because
		if c := p.Best(); !best.Recommended || best.Type != c.Type || best.Nodes != c.Nodes || *best.Cost != *c.Cost {
			t.Fatalf("the first option is %+v, but the answer is %d x %s", best, c.Nodes, c.Type)
		}
		tolerance := 0.0
		if best.Type == p.Requirements.CurrentCluster.Type { // a replacement must save a tenth
			tolerance = 1.0 / 9
		}
		today := p.Option(planfile.OptionCurrent)
		isForSaving := today == nil || !today.Obstacle.Outcome.FallsShort()
		for i := 1; i < len(p.Options); i++ {
			o := &p.Options[i]
			more := math.Round(o.Cost.USDPerMonth) - math.Round(best.Cost.USDPerMonth)
			switch {
			case -more > planfile.CostTieTolerance*(best.Cost.USDPerMonth-best.Cost.Traffic())+1 && o.Obstacle.IsZero() && isForSaving && !strings.Contains(because, "The lowest bill"):
				t.Errorf("%q, but %s costs %+g", because, o.Type, more)
			case o.Obstacle.IsZero() && -more > tolerance*(o.Cost.Machines+o.Cost.Disks)+max(overhead(o)-overhead(best), 0)+1:
				t.Errorf("%d x %s has no obstacle and costs %+g", o.Nodes, o.Type, more)
			case o.Recommended, i > 1 && planfile.CompareOptions(*o, p.Options[i-1]) < 0:
				t.Errorf("option %d is out of order", i)
			}
		}
		checkOrderRemark(t, p)

		if today == nil {
			return
		}
		saved := today.Cost.USDPerMonth - best.Cost.USDPerMonth
		if today.Obstacle.IsZero() && saved <= 0 && today != best {
			t.Errorf("the bill falls by %g and today's cluster is enough, but it is replaced by %+v", saved, best)
		}
		if best.Provider != today.Provider {
			t.Errorf("%s is replaced by %s", today.Type, best.Type)
		}
	})
}

// checkOrderRemark checks that a remark states the ranking if, and only if, the bills do not explain the order.
func checkOrderRemark(t *testing.T, p *planfile.Plan) {
	t.Helper()
	isSorted := true
	// An option that gives up a safeguard states its own reason.
	ranked := slices.DeleteFunc(slices.Clone(p.Options), func(o planfile.PlanOption) bool { return o.Kind.GivesUpSafeguard() })
	for i := 1; i < len(ranked); i++ {
		isSorted = isSorted && !(planfile.BillDifference(&ranked[i-1], &ranked[i]) > 0)
	}

	details := fmt.Sprint(explain.NewAnswer(p, explain.Terminal).Details)
	if strings.Contains(details, "by their bill plus $30 a month") == isSorted {
		t.Errorf("the bills are in order: %t, but the details are %s", isSorted, details)
	}
}

func TestARecommendedClusterIsKeptOnceItRuns(t *testing.T) {
	testmark.Slow(t)
	forRandomWorkloads(t, 24, func(t *testing.T, store string, sets []string) {
		sets = append(sets, "today.usd-per-hour=0", "storage=dram")
		first := mustMake(t, marketInput(t, store, sets...)).Options[0]
		p := mustMake(t, marketInput(t, store, append(sets, "today.store="+store, "today.type="+first.Type,
			fmt.Sprint("today.servers=", first.Servers), fmt.Sprint("today.shards=", first.Shards))...))
		if !p.KeepsCurrent() || *p.Best().Cost != *first.Cost {
			t.Errorf("after buying %d x %s: %+v", first.Servers, first.Type, p.Options)
		}
	})
}

func TestReplanningWithAnOptionsFlagsReproducesItsCost(t *testing.T) {
	testmark.Slow(t)
	forRandomWorkloads(t, 12, func(t *testing.T, store string, sets []string) {
		sets = append(sets, "today.usd-per-hour=0")
		for _, o := range mustRecommend(t, marketInput(t, store, sets...)).Options {
			if len(o.Flags) == 0 {
				continue
			}
			changed := slices.Clone(sets)
			for flag := range slices.Chunk(o.Flags, 2) {
				if prefix, ok := map[string]string{"--set": "", "--provider": "catalog.provider="}[flag[0]]; ok {
					changed = append(changed, prefix+flag[1])
				}
			}
			if got := mustRecommend(t, marketInput(t, o.Store.Name, changed...)).Best(); *got.Cost != *o.Cost {
				t.Errorf("%v gives %d x %s, want %d x %s", o.Flags, got.Nodes, got.Type, o.Nodes, o.Type)
			}
		}
	})
}

func TestADiscountNeverRaisesTheBillAndCountsOnAnyCloud(t *testing.T) {
	testmark.Slow(t)
	forRandomWorkloads(t, 18, func(t *testing.T, store string, sets []string) {
		onDemand := mustRecommend(t, marketInput(t, store, sets...)).Best()
		for _, price := range []string{"catalog.price=reserved-1y", "catalog.price=reserved-3y"} {
			p := mustRecommend(t, marketInput(t, store, append(sets, price)...))
			got := p.Options[0]
			if got.Cost.USDPerMonth > onDemand.Cost.USDPerMonth {
				t.Errorf("%s: %s for %+v, but on demand %s for %+v", price, got.Type, got.Cost, onDemand.Type, onDemand.Cost)
			}
			if p.Requirements.CurrentCluster.Servers > 0 { // a running cluster stays on its cloud
				continue
			}

			onAWS := mustRecommend(t, marketInput(t, store, append(sets, price, "catalog.provider=aws")...)).Options[0]
			if got.Score().Cost > onAWS.Score().TieLimit() {
				t.Errorf("%s: %s for %+v, but on AWS %s for %+v", price, got.Type, got.Cost, onAWS.Type, onAWS.Cost)
			}
		}
	})
}

func TestTheCrossZoneTrafficPriceDoesNotChangeTheRecommendedMachines(t *testing.T) {
	testmark.Slow(t)
	forRandomWorkloads(t, 12, func(t *testing.T, store string, sets []string) {
		at := func(price string) *planfile.Candidate {
			traffic := []string{"catalog.provider=aws", "traffic.cross-zone-usd-per-gb=" + price}
			return mustRecommend(t, marketInput(t, store, slices.Concat(sets, inThreeZones, traffic)...)).Best()
		}
		free, expensive := at("0"), at("1")
		savesTraffic := free.Service != expensive.Service || expensive.Copies < free.Copies // a service does not bill replication
		if !savesTraffic && (free.Type != expensive.Type || free.Nodes != expensive.Nodes) {
			t.Errorf("%d x %s with free traffic, and otherwise %d x %s", free.Nodes, free.Type, expensive.Nodes, expensive.Type)
		}
	})
}

func TestTheCurrentClusterIsKeptOrRejectedWithAReason(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	f := func(keep bool, want planfile.Outcome, sets ...string) *planfile.Plan {
		t.Helper()
		running := []string{"today.store=valkey@8.1", "today.servers=6", "today.shards=3", "today.type=cache.r8g.large"}
		p := mustRecommend(t, marketInput(t, "valkey", slices.Concat(running, inThreeZones, sets)...))
		if got := p.Option(planfile.OptionCurrent); got.Obstacle.Outcome != want || p.KeepsCurrent() != keep {
			t.Errorf("%v: obstacle %q (%s), keep %v; want %q, %v",
				sets, got.Obstacle.Outcome, got.Reason, p.KeepsCurrent(), want, keep)
		}
		return p
	}
	p := f(true, "")
	// A third of the reads find only a replica in their zone. Each moves its value and some overhead, at $0.01 per GiB.
	least := 30e3 / 3 * 2000 * 730 * 3600 / (1 << 30) * 0.01
	if saved := planfile.BillDifference(&p.Options[0], p.Saving); p.Saving.Lifts != requirements.KeyReadFrom || saved < least || saved > 1.15*least {
		t.Errorf("%s saves $%.0f, want a little more than $%.0f for reads in the zone", p.Saving.Lifts, saved, least)
	}
	if o := p.Option(planfile.OptionHosting); o.Service != "" || o.Cost.Replication == 0 || p.Best().Cost.Replication != 0 {
		t.Errorf("self-managed servers pay for replication and the service does not, but got %+v", o.Cost)
	}
	f(true, "", "today.servers=4", "today.shards=2", "records=5M", "today.usd-per-hour=0.5") // the service needs no majority
	f(true, "", "redundancy.zones=2")
	f(false, planfile.Insufficient, "today.type=x8g.large", "today.servers=4", "today.shards=2")
	f(false, "", "today.type=cache.r6g.2xlarge")
	f(false, planfile.Insufficient, "records=20M")
	f(false, planfile.BelowMargin, "records=13M")
	f(false, planfile.BelowMargin, "records=13M", "limits.memory=70%")
	f(false, planfile.BelowMargin, "today.resident=13GiB")
	f(false, planfile.Insufficient, "today.resident=14GiB")
	f(false, planfile.Insufficient, "today.shards=6")
	f(false, planfile.Insufficient, "today.single-point-of-failure=true")
	f(false, planfile.NotSelected, "catalog.types=r7g.xlarge")
	f(false, planfile.Unchecked, "today.type=ours", "today.usd-per-hour=0.01")
	f(false, planfile.Unchecked, "today.type=ours", "today.usd-per-hour=100")
	f(false, planfile.Unchecked, "today.type=ours", "today.usd-per-hour=100", "catalog.provider=aws")
	f(false, planfile.Unchecked, "today.type=ours", "today.usd-per-hour=100", "budget-usd-per-hour=50")
	f(true, "", "today.type=ours", "today.usd-per-hour=0.01", "today.vcpus=2", "today.memory=4GiB", "records=500k", "reads=5k/s",
		"writes=1k/s", "today.servers=2", "today.shards=1")
}

func TestFlashIsRecommendedOnlyIfThePlannerMayChooseTheStorage(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	f := func(store string, want planfile.Change, sets ...string) {
		t.Helper()
		p := mustRecommend(t, marketInput(t, store, append([]string{"records=300M"}, sets...)...))
		i := slices.IndexFunc(p.Options, func(o planfile.PlanOption) bool { return o.Storage != planfile.InMemory })
		inMemory := slices.ContainsFunc(p.Options, func(o planfile.PlanOption) bool { return o.Storage == planfile.InMemory })
		if i < 0 || !inMemory || p.Options[i].Obstacle.Change != want || (i == 0) != (want == "") || p.Requirements.OnFlash() != (i == 0) {
			t.Errorf("%s %v: want memory, and flash with the obstacle %q; got %+v", store, sets, want, p.Options)
		}
	}
	f("headroom", "")
	f("aerospike", "", "targets.read-p99=10ms")
	f("headroom", planfile.OtherStorage, "storage=dram")
	f("headroom", "", "targets.read-p99=1ms")
	f("valkey", planfile.UncheckedCommands)
	f("aerospike", "", "today.store=aerospike", "today.type=i4i.xlarge", "today.servers=6") // 1.2 TB, and 192 GiB of memory
}

func TestPayingAboveListPriceIsNoReasonToReplaceTheCurrentCluster(t *testing.T) {
	t.Parallel()
	p := mustRecommend(t, marketInput(t, "valkey", "today.store=valkey@8.1", "today.servers=6", "today.type=cache.r8g.large",
		"today.usd-per-hour=5", "catalog.types=cache.r8g.large"))
	if !p.KeepsCurrent() || math.Abs(p.Best().Cost.Machines-5*730) > 1e-6 ||
		!strings.Contains(fmt.Sprint(explain.NewAnswer(p, explain.Terminal)), "list price") {
		t.Errorf("%+v, %v", p.Options[0], explain.NewAnswer(p, explain.Terminal))
	}
}

func TestTheDefaultStoreIsShownBesideACheaperOne(t *testing.T) {
	t.Parallel()
	p := mustRecommend(t, marketInput(t, "", "records=100k", "reads=1k/s", "writes=100/s")) // two servers instead of three
	if o := p.Options[1]; o.Store.Name != "valkey" || o.Obstacle.Change != planfile.OtherStore || o.Servers != 2 {
		t.Errorf("%+v", p.Options)
	}
}

func TestGrowthWithoutAHorizonAddsAYear(t *testing.T) {
	t.Parallel()
	p := mustRecommend(t, marketInput(t, "valkey", "growth-per-month=10%", "catalog.provider=aws"))
	year := mustRecommend(t, marketInput(t, "valkey", "growth-per-month=10%", "catalog.provider=aws", "horizon-months=12"))
	if o := p.Option(planfile.OptionGrowth); o == nil || *o.Cost != *year.Best().Cost || year.Option(planfile.OptionGrowth) != nil {
		t.Errorf("got %+v, want %+v, and no such row with a horizon", o, year.Options[0])
	}
	for months, want := range map[float64]string{0: "less than a day", 0.2: "6 days", 2.99: "2.9 months"} {
		if got := explain.FormatMonths(&months); got != want {
			t.Errorf("Months(%g) = %q, want %q", months, got, want)
		}
	}
}

func TestAnInfeasiblePlanSuggestsARemedy(t *testing.T) {
	t.Parallel()
	f := func(store, want string, sets ...string) {
		t.Helper()
		p, err := MakePlan(t.Context(), marketInput(t, store, sets...))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(verboseText(p), want) {
			t.Errorf("want %q in: %s", want, verboseText(p))
		}
	}
	f("", "--store valkey can", "application.features=scripts")
	f("valkey", "redundancy.zones=3", "redundancy.racks=2", "redundancy.fail-racks=1")
}
