package planfile

import (
	"encoding/json"
	"slices"
	"strings"
)

// oldFields holds the fields that only the plans of earlier releases have, as far as a conversion needs them.
type oldFields struct {
	Summary      string `json:"summary"`
	Verification struct {
		Verdict Verdict `json:"verdict"`
	} `json:"verification"`
	Pod struct {
		MemoryBytes float64 `json:"memory_bytes"`
	} `json:"kubernetes"`
}

// convertOld gives a plan of an earlier release the form of a current one, and leaves a current one unchanged. p must
// have been decoded from file. A result that an earlier release did not compute stays absent.
func (p *Plan) convertOld(file []byte) error {
	var old oldFields
	if err := json.Unmarshal(file, &old); err != nil {
		return err
	}

	// Release 0.1 wrote the summary only as one paragraph.
	if len(p.SummarySections) == 0 && old.Summary != "" {
		p.SummarySections = []Section{{Title: "Summary", Lines: Notes("", old.Summary)}}
	}

	// A pod of release 0.6 fills its server, and has no separate request.
	if p.Pod != nil && p.Pod.MemoryRequestBytes == 0 {
		p.Pod.MemoryRequestBytes = old.Pod.MemoryBytes
	}

	// Up to 0.10, the option that adds drives to today's servers was repeated as a missing fact.
	p.MissingFacts = slices.DeleteFunc(p.MissingFacts, func(f MissingFact) bool { return f.Fact == "drives" })

	p.Options = withoutRepeatedDeviceRows(p.Options)
	p.convertOldVerification(old.Verification.Verdict)
	p.convertOldLabels()
	return nil
}

// convertOldVerification sets the outcome of a verification that has none, or one that claims too much.
func (p *Plan) convertOldVerification(verdict Verdict) {
	v := p.Verification
	switch {
	case v == nil:
	case v.Outcome == "" && verdict == Refuted:
		v.Outcome = Refuted
	case v.Outcome == "":
		// Release 0.1 throttled the nodes to the plan's own assumptions, which can refute a plan but not confirm it.
		v.Outcome = NotChecked
	case v.Outcome == Confirmed && len(v.Confirmed) == 0 && p.checkIndexes() == nil:
		// The releases that name no confirmed measurement also ignored that the tests ran on another server type.
		if best := p.Best(); best != nil && best.CPUCostsScaled {
			v.Outcome = Consistent
		}
	}
}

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
