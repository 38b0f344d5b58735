package analysis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	"headroom/node/cluster"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// The search for remedies uses numRemedySamples samples and reports at most maxRemedies results.
const (
	numRemedySamples = 200
	maxRemedies      = 3
)

// maxDoublings is the maximum number of times that the search for a remedy doubles a value, such as a target or a link's capacity.
const maxDoublings = 12

const keyBudget = "budget-usd-per-hour"

// relaxation holds the key of a requirement and the looser values to try for it, the strictest value first.
type relaxation struct {
	key    string
	values []string
}

// possibleRelaxations lists the requirements that could be relaxed, the least harmful first.
// maxCopies is the highest replication factor of the store.
func possibleRelaxations(r *requirements.Requirements, maxCopies int) []relaxation {
	var list []relaxation
	add := func(key string, values ...string) {
		if len(values) > 0 {
			list = append(list, relaxation{key, values})
		}
	}
	addCountdown := func(key string, from int) {
		var values []string
		for n := from - 1; n >= 0; n-- {
			values = append(values, fmt.Sprint(n))
		}
		add(key, values...)
	}

	// These help if shards cannot be divided further, because of a hot or large key, or a limit on their number.
	if r.Store.IOThreads < 2 {
		add(keyIOThreads, ioThreadCounts...)
	}
	if size := r.Store.MaxShardSize; size > 0 {
		add("store.max-shard-size", append(doublings(size/1e9, withUnit("GB")), "0B")...)
	}

	if a := &r.Application; a.Protocol == requirements.RedisProtocol && len(a.CrossSlot) == 0 {
		add(requirements.KeyProtocol, requirements.RedisClusterProtocol)
	}

	// These changes only cost money.
	if r.Budget.P90 > 0 {
		add(keyBudget, "0") // zero means no budget
	}
	if r.MaxNodes < cluster.MaxMembers { // larger clusters cannot run
		add("max-nodes", fmt.Sprint(min(4*r.MaxNodes, cluster.MaxMembers)), fmt.Sprint(cluster.MaxMembers))
	}
	if len(r.Types) > 0 {
		add("catalog.types", "")
	}
	if r.UsesXDR() && r.XDR.LinkBandwidth.P10 > 0 {
		add("xdr.link", doublings(r.XDR.LinkBandwidth.P10*8/1e9, withUnit("Gbps"))...)
	}
	if zones := 2*r.Redundancy.FailRacks + 1; zones > slices.Max(r.Redundancy.Racks) { // a majority must remain
		add("redundancy.racks", fmt.Sprint(zones))
	}

	var copies []string
	for n := slices.Max(r.Redundancy.Copies) + 1; n <= min(4, maxCopies); n++ {
		copies = append(copies, fmt.Sprint(n))
	}
	if slices.Min(r.Redundancy.Copies) > maxCopies {
		copies = []string{fmt.Sprint(maxCopies)}
	}
	if len(copies) > 0 {
		add("redundancy.replication-factor", strings.Join(copies, ","))
	}

	if slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return n.HotKeyShare > 0 }) {
		add("hot-key-share", "0")
	}

	// The rest lower the level of service. A target of zero is none.
	targets := &r.Targets
	addDoublings := func(key string, seconds float64) {
		if seconds > 0 {
			add(key, append(doublings(seconds, requirements.FormatDuration), "0s")...)
		}
	}
	addDoublings("targets.read-p99", targets.ReadP99)
	addDoublings("targets.write-p99", targets.WriteP99)
	addDoublings("targets.degraded-read-p99", targets.DegradedReadP99)
	addDoublings("targets.degraded-write-p99", targets.DegradedWriteP99)
	addDoublings("targets.rebuild", targets.Rebuild)
	addDoublings("targets.unavailable-per-year", targets.DowntimePerYear)
	addCountdown("targets.durability-nines", int(math.Ceil(r.Targets.Durability)))
	addCountdown("redundancy.fail-racks", r.Redundancy.FailRacks)
	addCountdown("redundancy.fail-nodes", r.Redundancy.FailNodes)
	return list
}

// doublings formats twice the value, four times the value, and so on.
func doublings(v float64, format func(float64) string) (values []string) {
	for range maxDoublings {
		v *= 2
		values = append(values, format(v))
	}
	return values
}

func withUnit(unit string) func(float64) string {
	return func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) + unit }
}

// findRemedies ranks the single relaxations that make the requirements feasible, or else returns a combination of them.
func findRemedies(ctx context.Context, input plan.Input, pl *plan.Planner) (list []planfile.Remedy) {
	r := input.CloneRequirements()
	r.NumSamples = min(r.NumSamples, numRemedySamples)
	r.PlannerChoices = requirements.PlannerChoices{}

	all := possibleRelaxations(pl.Req, pl.Store.Topology().MaxCopies())
	all = slices.DeleteFunc(all, func(c relaxation) bool { return !store.UsesKey(pl.Store, c.key) })
	for _, c := range all {
		list = append(list, relax(ctx, input, []relaxation{c})...)
	}
	if len(list) == 0 {
		return relax(ctx, input, all)
	}

	slices.SortStableFunc(list, func(a, b planfile.Remedy) int {
		return cmp.Compare(planfile.OrInf(a.USDPerMonth), planfile.OrInf(b.USDPerMonth))
	})
	return list[:min(len(list), maxRemedies)]
}

// relax returns the least of the changes that allow a plan, as a list of at most one remedy. It drops the changes that
// are not needed, the most harmful first, and gives each of the others its strictest sufficient value.
func relax(ctx context.Context, input plan.Input, changes []relaxation) []planfile.Remedy {
	var best *rankedOption
	suffice := func(tried []relaxation) bool {
		v := variant{Input: input}
		for _, c := range tried {
			v = v.withEach(c.key+"="+c.values[len(c.values)-1], func(*requirements.Namespace) bool { return true })
		}
		o := (&ranking{onlyClusters: true}).of(ctx, v.Input).best()
		if v.invalid || o.RuledOut {
			return false
		}
		best, changes = o, tried
		return true
	}
	if !suffice(changes) {
		return nil
	}

	for i := len(changes) - 1; i >= 0 && len(changes) > 1; i-- {
		suffice(slices.Delete(slices.Clone(changes), i, i+1))
	}
	for i := range changes {
		values := changes[i].values
		sort.Search(len(values)-1, func(last int) bool { // each success is stricter than the one before
			tried := slices.Clone(changes)
			tried[i].values = values[:last+1]
			return suffice(tried)
		})
	}

	// The budget must also cover the uncertain cost of traffic. Each attempt adds 3%.
	remedy := newRemedy(&best.candidate, changes)
	for usd := best.candidate.TotalUSDPerHour(); changes[0].key == keyBudget && usd < 2*best.candidate.TotalUSDPerHour(); usd *= 1.03 {
		tried := slices.Clone(changes)
		tried[0].values = []string{roundUpToCents(usd)}
		if suffice(tried) {
			remedy.Override = keyBudget + "=" + tried[0].values[0]
			break
		}
	}
	return []planfile.Remedy{remedy}
}

func roundUpToCents(usd float64) string { return fmt.Sprint(math.Ceil(usd*100) / 100) }

// newRemedy describes the changes and the resulting cluster. A relaxed budget, node limit, type list
// or replication factor is narrowed to that cluster's value.
func newRemedy(c *plan.Candidate, changes []relaxation) planfile.Remedy {
	var sets []string
	for _, ch := range changes {
		value := ch.values[len(ch.values)-1]
		switch ch.key {
		case keyBudget:
			value = roundUpToCents(c.TotalUSDPerHour())
		case "max-nodes":
			value = fmt.Sprint(c.Layout.Nodes)
		case "catalog.types":
			value = c.MachineType.Name
		case "redundancy.replication-factor":
			value = fmt.Sprint(c.Layout.Copies)
		}
		sets = append(sets, ch.key+"="+value)
	}
	return planfile.Remedy{Override: sets[0], ExtraOverrides: sets[1:], Cluster: c.Cluster()}
}
