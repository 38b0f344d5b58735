package analysis

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// AddDecisiveInputs plans again with other values of the assumed inputs, and adds those that change the recommendation to p.
func AddDecisiveInputs(ctx context.Context, input plan.Input, p *planfile.Plan) {
	input.ShareShapes()
	best := &p.Options[0]

	var plans sync.WaitGroup
	found := make([]planfile.SensitiveDefault, len(applicationDefaults))
	for i, d := range applicationDefaults {
		plans.Go(func() { found[i] = d.sensitivity(ctx, input, best) })
	}
	p.MissingFacts = append(p.MissingFacts, missingFacts(ctx, input, best)...)
	plans.Wait()
	p.SensitiveDefaults = slices.DeleteFunc(found, func(s planfile.SensitiveDefault) bool { return s.Key == "" })
}

// An applicationDefault is a default that describes an application, with other values that are just as plausible. A key
// without a flag is set with --set.
type applicationDefault struct {
	key, flag string
	values    []string
}

var applicationDefaults = []applicationDefault{
	{"value-size", "--value-size", []string{"200B", "4KiB"}},
	{"key-bytes", "", []string{"100"}},
	{"peak-factor", "--peak", []string{"2"}},
	{"pipeline", "", []string{"10"}},
}

// minDecisiveCostChange is the relative change of the bill above which an assumed input is reported as decisive.
const minDecisiveCostChange = 0.2

// sensitivity returns the first other value that changes best noticeably, or zero.
func (d applicationDefault) sensitivity(ctx context.Context, input plan.Input, best *planfile.PlanOption) planfile.SensitiveDefault {
	r := input.Requirements
	isAssumed := func(n *requirements.Namespace) bool { return r.IsAssumed(n, d.key) && r.IsAssumed(nil, d.key) }
	first := slices.IndexFunc(r.Namespaces, func(n requirements.Namespace) bool { return isAssumed(&n) })
	if first < 0 || best.USDPerMonth == nil && d.key != "value-size" { // the other defaults are neutral, and this one is a guess
		return planfile.SensitiveDefault{}
	}

	// If the user stated the data size, the number of records is derived from it.
	data, rate := r.DataSizeAndRate()
	hasDataSize := r.KnowsData() && r.IsAssumed(&r.Namespaces[0], "records") && r.Namespaces[0].InsertRate.P90 == 0
	s, err := input.Open(best.Store)

	// A default is not planned again if it cannot matter, or if one of Plan.Unknowns already covers its effect.
	assumedBytes, mayMatter := 0.0, rate > 0
	switch d.key {
	case "value-size":
		assumedBytes = r.Namespaces[first].ValueBytes.P50
		mayMatter = r.KnowsRates() || r.KnowsData() && r.UsedMemory == 0
	case "key-bytes": // a stated data size includes the keys
		assumedBytes = requirements.DefaultKeyBytes
		mayMatter = r.KnowsData() && !hasDataSize && err == nil && s.Traits().Storage.StoredKeys
	case "pipeline": // today's CPU use includes the effect of the clients' pipelining
		mayMatter = mayMatter && r.CurrentCluster.CPUUsed == 0
	}
	if !mayMatter {
		return planfile.SensitiveDefault{}
	}

	for _, value := range d.values {
		// The stated amount of data stays the same, so the number of records changes.
		v := variant{Input: input}.withEach(d.key+"="+value, isAssumed)
		if r.UsedMemory == 0 && hasDataSize {
			v.invalid = v.invalid || v.Requirements.SetDataSize(data) != nil
		}
		if v.invalid || plan.FitUtilization(v.Requirements) != nil {
			continue
		}
		if d.flag != "" && len(r.Namespaces) == 1 {
			v.flags = []string{d.flag, value}
		}

		v.OmitsEvidence = true
		o := cmp.Or(BestOption(ctx, v.Input), &planfile.PlanOption{})
		if differsNoticeably(o, best) {
			return planfile.SensitiveDefault{Key: d.key, Bytes: assumedBytes, Flags: v.flags,
				USDPerMonth: o.USDPerMonth, DerivedPrice: o.DerivedPrice, Servers: o.Servers, Type: o.Type}
		}
	}
	return planfile.SensitiveDefault{}
}

// differsNoticeably compares the bills of two options, or their servers if best has no price.
func differsNoticeably(o, best *planfile.PlanOption) bool {
	if best.USDPerMonth == nil {
		return o.Type != best.Type || math.Abs(float64(o.Servers)/float64(best.Servers)-1) > minDecisiveCostChange
	}
	return math.Abs(planfile.OrInf(o.USDPerMonth) / *best.USDPerMonth - 1) > minDecisiveCostChange
}

// missingFacts returns the facts that the user's servers lack, and on which best, the recommendation for input, depends.
func missingFacts(ctx context.Context, input plan.Input, best *planfile.PlanOption) (list []planfile.MissingFact) {
	pl, err := plan.New(input)
	if err != nil {
		return nil
	}

	// A cloud's type matters only if it is selected or recommended. Otherwise every plan would be repeated.
	types := pl.WithTypes(func(t *catalog.MachineType) bool {
		return t.Provider == "" || t.Name == best.Type || len(pl.Req.Types) > 0
	}).Types
	if pl.CurrentType != nil {
		types = append(types, *pl.CurrentType)
	}

	bestCase := sync.OnceValue(func() planfile.Recommendation { return recommendationAt(ctx, input, catalog.Extreme{IsSet: true}) })
	for _, fact := range catalog.Facts {
		lacking := slices.DeleteFunc(slices.Clone(types), func(t catalog.MachineType) bool {
			isCoveredByReads := fact == catalog.FactDriveWrites && t.Assumes(catalog.FactDriveReads) &&
				len(t.BoundedRates(catalog.FactDriveReads)) == 0
			return !t.Assumes(fact) || isCoveredByReads
		})
		if len(lacking) == 0 {
			continue
		}
		low := recommendationAt(ctx, input, catalog.Extreme{IsSet: true, Low: fact})
		high := bestCase()
		if low.Type == high.Type && low.Servers <= high.Servers {
			continue
		}

		// The recommendation also covers values beyond the low end, so it may be the larger cluster.
		if low.Type == best.Type && low.Servers < best.Servers {
			low = best.Recommendation
		}

		// The type that wins at the high end is the one worth measuring.
		t := &lacking[max(catalog.IndexOfType(lacking, high.Type), 0)]
		bounded := t.BoundedRates(fact)
		list = append(list, planfile.MissingFact{Fact: fact, Type: t.Name, IsLowerBound: t.IsLowerBound(fact), Rates: bounded,
			AtLowEnd: low, AtHighEnd: high})
	}
	return list
}

// recommendationAt returns the recommendation with the missing facts at the ends of their ranges, or zero if there is none.
func recommendationAt(ctx context.Context, input plan.Input, end catalog.Extreme) planfile.Recommendation {
	input.Extreme = end

	// Today's cluster may be kept without its margins at both ends. The fact then decides the size of the safe cluster.
	return cmp.Or(rankOptions(ctx, input).bestWithMargins(), &rankedOption{}).Recommendation
}
