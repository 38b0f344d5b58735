package planfile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"headroom/planner/model"
	"headroom/workloads/display"
)

// oldFields holds the fields that only the plans of earlier releases have, as far as a conversion needs them.
type oldFields struct {
	Summary      string `json:"summary"` // in every plan up to 0.10, and in no later one
	Verification struct {
		Verdict             Verdict `json:"verdict"`
		SmallerIsCalculated bool    `json:"by_arithmetic"`
	} `json:"verification"`
	Pod struct {
		MemoryBytes float64 `json:"memory_bytes"`
	} `json:"kubernetes"`
	Today struct {
		USDPerHour     float64 `json:"usd_per_hour"`
		ListUSDPerHour float64 `json:"list_usd_per_hour"`
		IsKept         bool    `json:"keep"`
		Text           string  `json:"text"`
	} `json:"instead"`
}

// convertOld gives a plan of an earlier release the form of a current one, and leaves a current one unchanged. p must
// have been decoded from file. A result that an earlier release did not compute stays absent.
func (p *Plan) convertOld(file, rawRequirements []byte) error {
	var old oldFields
	if err := json.Unmarshal(file, &old); err != nil || old.Summary == "" {
		return err
	}
	if err := p.checkIndexes(); err != nil {
		return err
	}

	// Release 0.1 sized only Headroom, and wrote the summary only as one paragraph.
	p.Store = p.Store.OrDefault()
	if len(p.SummarySections) == 0 {
		p.SummarySections = []Section{{Title: "Summary", Lines: Notes("", old.Summary)}}
	}
	if !strings.Contains(p.Summary(), old.Today.Text) {
		p.SummarySections = append(p.SummarySections, Section{Title: "Today", Lines: Notes("", old.Today.Text)})
	}

	// A pod of release 0.6 fills its server, and has no separate request.
	if p.Pod != nil && p.Pod.MemoryRequestBytes == 0 {
		p.Pod.MemoryRequestBytes = old.Pod.MemoryBytes
	}
	if b := p.VerificationBasis; b != nil && b.Model != nil {
		b.Model.ConvertOld()
	}

	// Up to 0.10, the option that adds drives to today's servers was repeated as a missing fact.
	p.MissingFacts = slices.DeleteFunc(p.MissingFacts, func(f MissingFact) bool { return f.Fact == "drives" })

	// Up to 0.10, a warning said that the key seed has no effect.
	p.Warnings = slices.DeleteFunc(p.Warnings, func(n Note) bool { return n.Code == "seed_ignored" })

	sites := oldSites(rawRequirements)
	p.convertOldBills(sites)
	p.convertOldOptions(&old, sites)
	p.convertOldOrigins()
	p.convertOldVerification(&old)
	p.convertOldLabels()
	return nil
}

// oldSites returns the number of sites in the requirements, which the plan has not decoded yet.
func oldSites(rawRequirements []byte) int {
	var r struct{ Redundancy struct{ Sites any } }
	_ = json.Unmarshal(rawRequirements, &r) // the plan's reader reports invalid requirements
	sites, _ := strconv.Atoi(fmt.Sprint(r.Redundancy.Sites))
	return max(sites, 1)
}

// convertOldBills adds the bills that release 0.1 lacks. It has only the hourly price of the servers at one site.
func (p *Plan) convertOldBills(sites int) {
	monthly := func(usdPerHour *float64) float64 { return *usdPerHour * HoursPerMonth * float64(sites) }
	for i := range p.Candidates {
		if c := &p.Candidates[i]; c.Feasible && c.Cost == nil && c.USDPerHour != nil {
			c.Cost = &Bill{USDPerMonth: monthly(c.USDPerHour), Machines: monthly(c.USDPerHour), LacksTraffic: true}
		}
	}
	if b := p.Best(); b != nil && b.Cost != nil && len(p.CostItems) == 0 {
		p.CostItems = []BillItem{{Item: "machines", Name: "Servers", USDPerMonth: b.Cost.Machines,
			Basis: fmt.Sprintf("%d x %s", b.Nodes*sites, b.Type)}}
	}

	addBill := func(c *Cluster) {
		if c.USDPerMonth == nil && c.USDPerHour != nil {
			c.USDPerMonth = new(monthly(c.USDPerHour))
		}
	}
	for i := range p.Growth {
		addBill(&p.Growth[i].Cluster)
	}
	for i := range p.Remedies {
		addBill(&p.Remedies[i].Cluster)
	}
}

// convertOldOptions gives the plan a current table of options.
func (p *Plan) convertOldOptions(old *oldFields, sites int) {
	best := p.Best()
	if best == nil {
		return
	}

	// Up to 0.4, the recommendation is the only option.
	if len(p.Options) == 0 {
		p.Options = []PlanOption{{Kind: OptionPlanned, Store: p.RecommendedStore(), Recommendation: NewRecommendation(best, sites),
			Cost: best.Cost, Recommended: true}}
		if old.Today.IsKept {
			p.Options[0].Kind = OptionCurrent
		}
	}

	// Old plans may keep today's cluster although too little is known to evaluate it. Its candidate has no results.
	if best.Rule == "not_checked" || p.Options[0].Obstacle.Outcome == Unchecked {
		p.RecommendedIndex = nil
		p.Options[0].Obstacle = Obstacle{Outcome: Unchecked}
	}

	// Up to 0.10, the list price of today's servers was part of a separate comparison.
	if today := p.Option(OptionCurrent); today != nil && old.Today.ListUSDPerHour > 0 {
		today.ShareOfListPrice = old.Today.USDPerHour / old.Today.ListUSDPerHour
	}

	// The number of servers no longer makes a kind of option or a change.
	const otherSize Change = "other_size"
	for i := range p.Options {
		o := &p.Options[i]
		if o.Kind == "fewer_servers" {
			o.Kind = OptionPlanned
		}
		o.Changes = slices.DeleteFunc(o.Changes, func(c Change) bool { return c == otherSize })
		if o.Obstacle.Change == otherSize {
			o.Obstacle.Change = cmp.Or(o.Changes...)
		}
	}
	p.Options = withoutRepeatedDeviceRows(p.Options)
}

// convertOldOrigins derives the origins of the inputs, which release 0.1 does not list, from the description of the model.
func (p *Plan) convertOldOrigins() {
	if len(p.Origins) > 0 || p.Best() == nil {
		return
	}
	in := InputOrigin{Input: "model", Name: "a model fitted to " + display.Plural(len(p.Model.Runs), "run"), Origin: model.Measured}
	if p.Model.IsDefaultEstimate {
		in.Name, in.Origin = "all performance estimates", model.Default
	}
	p.Origins = []InputOrigin{in}
}

// convertOldVerification sets the outcome of a verification that has none, or one that claims too much.
func (p *Plan) convertOldVerification(old *oldFields) {
	switch v := p.Verification; {
	case v == nil:
	case v.Outcome == "":
		v.convertRelease01(old)
	case v.Outcome == Confirmed && len(v.Confirmed) == 0:
		// The releases that name no confirmed measurement also ignored that the tests ran on another server type.
		if best := p.Best(); best != nil && best.CPUCostsScaled {
			v.Outcome = Consistent
		}
	}
}

// convertRelease01 turns the only verdict of release 0.1 into a check. That release throttled the nodes to the plan's own
// assumptions, which can refute a plan but not confirm it.
func (v *Verification) convertRelease01(old *oldFields) {
	v.Outcome = NotChecked
	if old.Verification.Verdict == Refuted {
		v.Outcome = Refuted
	}
	v.UnconfirmedReasons = []string{"the test throttled the nodes to the plan's own assumptions; run headroom-planner verify again"}
	if old.Verification.SmallerIsCalculated {
		v.SmallerClusterText = "The claim about fewer servers is calculated, not tested."
	}

	v.Text = keyPattern.ReplaceAllStringFunc(v.Text, func(key string) string {
		if ParseResource(key) >= 0 {
			return ResourceName(key)
		}
		return StateName(key)
	})
	c := v.TestCluster
	text := fmt.Sprintf("%s. The test cluster had %d nodes, %s operations per second (the plan's divided by %.6g) and %s records of %s "+
		"(divided by %.6g). Emulated: %s.", v.Text, c.Nodes, display.Thousands(c.OpsPerSec), c.RateScale,
		display.Thousands(float64(c.Records)), c.ValueSize, c.DataScale, c.EmulatedDevice)
	if c.TimeDilation > 1 {
		text += fmt.Sprintf(" The devices and the measured times were slowed down %.4g times.", c.TimeDilation)
	}
	v.Checks = []Check{{Name: "the whole plan", Verdict: v.Outcome, Text: text}}
}

// keyPattern matches the keys of states and resources. It does not match machine types, which have digits.
var keyPattern = regexp.MustCompile(`\b[a-z]+(_[a-z]+)+\b`)

// convertOldLabels rewords the labels in which releases up to 0.10 called servers nodes or machines.
func (p *Plan) convertOldLabels() {
	reword := strings.NewReplacer(" node", " server", "Machines", "Servers").Replace
	for i, item := range p.CostItems {
		p.CostItems[i].Name = reword(item.Name)
	}
	for i, price := range p.ShadowPrices {
		p.ShadowPrices[i].Amount = reword(price.Amount)
	}
	for i, quarter := range p.Growth {
		p.Growth[i].Step = reword(quarter.Step)
	}
	for i, row := range p.TradeOffs {
		p.TradeOffs[i].ToleranceText = reword(row.ToleranceText)
	}
	if p.Headroom != nil {
		p.Headroom.Failure = reword(p.Headroom.Failure)
	}
}

// withoutRepeatedDeviceRows removes each option that has the same kind and machines as an option before it, but another
// device type. Old sizings have such duplicates.
func withoutRepeatedDeviceRows(options []PlanOption) (list []PlanOption) {
	for _, o := range options {
		repeats := func(x PlanOption) bool {
			return x.Device != o.Device && x.Kind == o.Kind && x.SameMachines(&o)
		}
		if !slices.ContainsFunc(list, repeats) {
			list = append(list, o)
		}
	}
	return list
}
