package analysis

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// newOption prices a candidate, which need not be feasible, and describes it as an option.
func newOption(pl *plan.Planner, kind planfile.OptionKind, c *plan.Candidate) planfile.PlanOption {
	result := pl.ToPlanCandidate(c)
	result.Feasible, result.Cost = true, pl.Bill(c)
	s := recordStorage(pl, c.MachineType)
	o := planfile.PlanOption{Kind: kind, Store: pl.StoreOn(c.MachineType), Cost: result.Cost, Storage: s.Storage, Compressed: s.Compressed,
		DeviceName: s.DeviceName, NeedsLicense: pl.NeedsLicense(c.Layout)}
	if c.IsCurrentCluster {
		o.Kind = planfile.OptionCurrent
	}
	o.Recommendation = planfile.NewRecommendation(&result, pl.Req.Redundancy.Sites)
	o.Guarantee = store.GuaranteeOf(pl.Store, pl.Req, min(c.Layout.Copies, c.Layout.Nodes))
	o.Persistence = store.PersistenceOf(pl.Store, pl.Req)
	o.CPUBound = c.Offer().CPUBound
	o.Overhead = float64(o.Servers) * pl.Req.ServerOverhead
	return o
}

// pricedOption is newOption for a candidate whose machines have the given price type.
func pricedOption(pl *plan.Planner, c *plan.Candidate, price catalog.PriceType) planfile.PlanOption {
	o := newOption(pl, planfile.OptionPlanned, c)
	o.BilledPrice = c.MachineType.BilledPriceType(price)
	return o
}

// runnersUp returns the options of the ranking that the table needs. An option is listed if it changes more than all
// options before it, but costs less or, without a price, has fewer servers. If today's cluster is kept without its margins,
// the best cluster with all margins is listed too. If the recommendation has steps, so is the best cluster without any.
func (rank *ranking) runnersUp() (rows []planfile.PlanOption) {
	best := rank.best()
	lowest, fewest := best.RankedCost(), best.Servers
	needsSafeRow, needsPlainRow := best.LacksMargin, best.Action.HasSteps()
	for _, o := range rank.options[0][1:] {
		if o.RuledOut || o.Kind == planfile.OptionCurrent || o.LacksMargin {
			continue
		}

		row, isPlain := o.PlanOption, !o.Action.HasSteps()
		switch {
		case needsSafeRow:
			row.Kind, row.Flags = planfile.OptionWithMargin, []string{"--set", best.marginSetting}
		case o.RankedCost() < lowest && !o.SavesTooLittle, !isPlain && o.USDPerMonth == nil && o.Servers < fewest:
			row.Flags = slices.Concat(row.Flags, choiceFlags(o.setup.input, o.planner))
		case needsPlainRow && isPlain:
			row.Flags = nil // no flag rules an action out
		default:
			continue
		}
		row.SavesTooLittle = false // the row is not meant to save money, so it must not follow those of other searches
		rows = append(rows, row)
		lowest, fewest = min(lowest, o.RankedCost()), min(fewest, o.Servers)
		needsSafeRow, needsPlainRow = false, needsPlainRow && !isPlain
	}
	return rows
}

// recordStorage returns how machines of type t store the records.
func recordStorage(pl *plan.Planner, t *catalog.MachineType) planfile.RecordStorage {
	s := planfile.RecordStorage{Storage: planfile.OnFlash, Compressed: pl.Req.UsesDictionary()}
	switch {
	case t.HasDataTiering():
		s.Storage = planfile.Mixed
	case !pl.Req.OnFlash():
		s.Storage = planfile.InMemory
	case pl.MedianDemand.MemoryBytes > 0:
		s.Storage = planfile.Mixed
	case t.Volume != nil:
		s.Storage = planfile.OnNetworkDisks
	}
	if pl.Req.OnFlash() && t.Drives.AreHardDisks() {
		s.DeviceName = "hard disk"
	}
	return s
}

// listOptions returns the alternatives that one search yields, for planfile.Shortlist. candidates start with the
// recommendation, and hosting is the best candidate of pl.ForOtherHosting, or nil. flags state the storage and compression
// of pl. The spare options differ from the recommendation or from a row only in their servers.
func listOptions(pl *plan.Planner, candidates []plan.Candidate, hosting *plan.Candidate,
	flags []string) (rows, spare []planfile.PlanOption) {
	best := &candidates[0]
	describe := func(kind planfile.OptionKind, c *plan.Candidate) planfile.PlanOption {
		o := newOption(pl, kind, c)
		o.Flags = []string{"--set", "catalog.types=" + c.MachineType.Name}
		if kind == planfile.OptionProvider && best.MachineType.Name != pl.CurrentCluster.Type && !best.IsCurrentCluster {
			o.Flags = []string{"--provider", c.MachineType.Provider}
		}
		o.Flags = append(o.Flags, flags...)
		if red := &pl.Req.Redundancy; len(red.Copies)*len(red.Racks) > 1 {
			o.Flags = append(o.Flags, "--set", fmt.Sprint(requirements.KeyCopies, "=", o.Copies),
				"--set", fmt.Sprint("redundancy.zones=", o.Racks))
		}
		return o
	}
	if hosting != nil {
		rows = append(rows, describe(planfile.OptionHosting, hosting))
	}
	others := slices.DeleteFunc(slices.Clone(candidates[1:]), func(c plan.Candidate) bool { return !c.Feasible })
	if len(others) == 0 {
		return rows, nil
	}

	var elsewhere []planfile.PlanOption // the best cluster of each other provider
	for _, c := range plan.FirstOfEachProvider(others) {
		switch c.MachineType.Provider {
		case best.MachineType.Provider:
		case "":
			elsewhere = append(elsewhere, describe(planfile.OptionPlanned, c))
		default:
			elsewhere = append(elsewhere, describe(planfile.OptionProvider, c))
		}
	}
	first := min(len(elsewhere), 1)
	rows = append(rows, elsewhere[:first]...)

	if c := plan.LowestBill(candidates); c != nil {
		spare = append(spare, describe(planfile.OptionLowestCost, c))
	} else if best.IsCurrentCluster {
		spare = append(spare, describe(planfile.OptionPlanned, &others[0]))
	}
	spare = append(spare, elsewhere[first:]...)
	fewest := slices.MinFunc(others, func(a, b plan.Candidate) int { return cmp.Compare(a.Layout.Nodes, b.Layout.Nodes) })
	if fewest.Layout.Nodes < best.Layout.Nodes {
		spare = append(spare, describe(planfile.OptionFewestServers, &fewest))
	}
	return rows, spare
}

// largestSaving returns the change that lowers the bill of the recommended cluster most, or nil if none is noticeable.
func largestSaving(best *rankedOption) *planfile.Saving {
	pl, c := best.planner, &best.candidate
	bill := pl.Bill(c)
	if bill == nil {
		return nil
	}
	var largest *planfile.Saving
	consider := func(key, value string, changed *planfile.Bill) {
		saved := bill.USDPerMonth - changed.USDPerMonth
		if saved > planfile.CostTieTolerance*bill.USDPerMonth && (largest == nil || saved > largest.USDPerMonth) {
			largest = &planfile.Saving{Key: key, Value: value, USDPerMonth: saved}
		}
	}
	if bill.Clients > 0 {
		consider(planfile.KeyReadFrom, "zone", pl.Variant(func(r *requirements.Requirements) { r.Traffic.ZoneLocalReads = true }).Bill(c))
	}

	// A reservation would tie the user to servers that may be too small.
	paysListPrice := pl.Req.Price == catalog.OnDemand && pl.Req.CurrentCluster.USDPerHour == 0
	if paysListPrice && !best.LacksMargin && !c.MachineType.StalePrice(catalog.Reserved1Yr, pl.Now) {
		reserved := *c
		reserved.MachineType = new(*c.MachineType)
		reserved.MachineType.USDPerHour = c.MachineType.BilledUSDPerHour(catalog.Reserved1Yr)
		consider(planfile.KeyPrice, string(catalog.Reserved1Yr), pl.Bill(&reserved))
	}
	return largest
}
