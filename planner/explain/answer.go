package explain

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/display"
)

// Answer is the start of every output of a plan, in the terminal and in a report. Each text is one or more sentences.
type Answer struct {
	Do       string // the recommended action, with its servers and its price
	Because  string // the figure that decided, beside its limit
	Today    string // the verdict on the running cluster; empty if there is none
	Safety   string // the guarantee of the recommended cluster
	Cheaper  string // the options that cost much less if the user can lift an assumption
	Unsure   string // the estimates and unknown inputs that could change the action
	Measured string // what size measured, and what that changed; empty for other plans
	Verified string // what tests on real nodes did and did not show; empty if nothing was measured

	Risks []string // at most MaxRisks, the most important first
	// Details holds the remarks for --verbose and the folds of a report. The first OmittedRisks of them are further risks.
	Details      []string
	OmittedRisks int
}

// MaxRisks is the number of risks that follow the table of actions.
const MaxRisks = 3

// Medium says how an answer names the input that gives another result.
type Medium int

// The values of Medium.
const (
	Terminal Medium = iota // by its flags
	Report                 // in words, because the reader has no command line
)

// flagsSuffix returns the flags in parentheses with a leading space, or nothing in a report.
func (m Medium) flagsSuffix(flags string) string {
	if m == Report {
		return ""
	}
	return " (" + flags + ")"
}

// NewAnswer returns the answer of a plan. If no cluster meets the requirements, Do names the changes that would allow one.
func NewAnswer(p *planfile.Plan, m Medium) Answer {
	var a Answer
	switch {
	case len(p.Options) == 0:
		a = infeasibleAnswer(p)
	case p.Best() == nil || p.Options[0].Obstacle.Outcome == planfile.Unchecked:
		a = Answer{Do: "Run plan again.", Because: "This plan keeps today's cluster without a check of its capacity.", Today: todayText(p)}
	default:
		a = Answer{Do: doText(p, m), Because: becauseText(p), Today: todayText(p), Unsure: unsureText(p, m), Details: detailTexts(p, m)}
		a.Cheaper = liftedAssumptionsText(p, m)
		a.Safety = fact.Of(store.GuaranteeFact(p.Options[0].Guarantee), store.PersistenceFact(p.Options[0].Persistence)).Join(fact.Sentences).String()
	}

	a.Measured, a.Verified = MeasuredText(p), VerifiedText(p)
	risks := riskTexts(p, m)
	a.Risks = risks[:min(len(risks), MaxRisks)]
	a.OmittedRisks = len(risks) - len(a.Risks)
	a.Details = slices.Concat(risks[len(a.Risks):], a.Details)
	return a
}

// Lines returns the lines that have a text, with their labels.
func (a Answer) Lines() []LabeledResult {
	return withText([]LabeledResult{
		{Label: "Do", Text: a.Do}, {Label: "Because", Text: a.Because}, {Label: "Today", Text: a.Today},
		{Label: "Safety", Text: a.Safety}, {Label: "Cheaper", Text: a.Cheaper}, {Label: "Unsure", Text: a.Unsure},
		{Label: "Measured", Text: a.Measured}, {Label: "Verified", Text: a.Verified},
	})
}

func withText(lines []LabeledResult) []LabeledResult {
	return slices.DeleteFunc(lines, func(l LabeledResult) bool { return l.Text == "" })
}

// infeasibleAnswer returns the answer of a plan without a recommendation.
func infeasibleAnswer(p *planfile.Plan) Answer {
	a := Answer{Do: "No cluster meets the requirements.", Because: WhyNoPlan(p), Unsure: evidenceText(p)}
	if len(p.Candidates) > 0 && len(p.UnsupportedFeatures) == 0 {
		a.Do = joinSentences(a.Do, remedyText(p.Remedies), otherStoreText(p))
	}
	if h := p.Headroom; h != nil && h.Health == nil { // the findings of an observed cluster are among the risks
		a.Today = h.Summary.String()
	}
	return a
}

// becauseText quotes the figure that rules out today's cluster, or else the next smaller one.
func becauseText(p *planfile.Plan) string {
	best, today := &p.Options[0], p.Option(planfile.OptionCurrent)
	if v := p.Verification; v != nil && v.Outcome == planfile.Refuted {
		return joinWords("A test refuted the plan", ": it measured ", CostsText(v.HigherThanPlanned())) + "."
	}
	if today != nil && today.Obstacle.Outcome.FallsShort() {
		return sentence(joinWords("Today's cluster falls short", ": ", today.Reason.String()))
	}

	smaller, text := p.Best().WhyNotFewer, ""
	if smaller != nil && smaller.Rule != planfile.RuleSufficient {
		text = sentence(smaller.Reason.String())
	}

	// Unless a resource sets the number of servers, the reader still needs to know how full they are.
	isSetByResource := text != "" && !smaller.LacksRedundancy()
	switch {
	case today != nil && today != best && isSetByResource:
		text = joinSentences(busiestText(p, "Today's busiest resource", today), text)
	case today != nil && today != best:
		text = joinSentences(busiestText(p, "Today's busiest resource", today), cmp.Or(busiestText(p, "Afterwards, the busiest", best), text))
	case best == today || !isSetByResource:
		text = joinSentences(busiestText(p, "The busiest resource", best), text)
	}

	if cheapest := CheapestCluster(p); best.IsUndercutBy(cheapest) {
		text = joinSentences(text, fmt.Sprintf("The lowest bill, %s for %s, means more servers, risk or change.",
			Price(*cheapest.USDPerMonth, cheapest.DerivedPrice), offerName(cheapest, best)))
	}

	switch {
	case today != nil && RetirementDate(today) != "":
		return joinSentences(retirementText(today), text)
	case p.HitRatio != nil && p.Requirements != nil && p.Requirements.Targets.HitRatio > 0:
		return joinSentences(HitRatioText(p.HitRatio), text)
	}
	return text
}

// busiestText quotes the highest utilization of an option. It is empty if that rests on an unknown load.
func busiestText(p *planfile.Plan, subject string, o *planfile.PlanOption) string {
	b := knownBusiest(p, o)
	if b == nil {
		return ""
	}
	return fmt.Sprintf("%s is %s, at %s of its limit.", subject, planfile.ResourceName(b.Resource), display.Percent(*b.Utilisation))
}

// knownBusiest returns the busiest resource of an option, or nil if its utilization is unknown.
func knownBusiest(p *planfile.Plan, o *planfile.PlanOption) *planfile.Bottleneck {
	b := o.BusiestResource
	if HighestUtilization(b) == nil || isUnknownUse(p, planfile.ParseResource(b.Resource)) {
		return nil
	}
	return b
}

func isUnknownUse(p *planfile.Plan, r planfile.Resource) bool {
	return p.Requirements != nil && plan.IsUnknownUse(p.Requirements, r)
}

// unsureText names everything that was not known or not measured, and that could change the recommendation.
func unsureText(p *planfile.Plan, m Medium) string {
	price := ""
	switch best := &p.Options[0]; {
	case best.Action.PartsUSDPerMonth > 0:
		price = "The parts are estimated at " + display.Dollars(best.Action.PartsUSDPerMonth) + " a month for each server."
	case best.Action.HasParts(): // a plan of release 0.10
		price = "The price of the parts is unknown."
	case UnpricedLicense(p) != "" && best.USDPerMonth != nil:
		price = "The price excludes licenses."
	}
	return joinSentences(unknownsText(p, m), evidenceText(p), assumedText(p, m), LowCPUText(p), replannedText(p), untestedSizeText(p), price)
}

// detailTexts returns the remarks that explain the ranking, or name a way to save money.
func detailTexts(p *planfile.Plan, m Medium) []string {
	var list sentences
	best, today := &p.Options[0], p.Option(planfile.OptionCurrent)
	byBill := func(a, b planfile.PlanOption) int { return cmp.Compare(planfile.BillDifference(&a, &b), 0) }
	ranked := slices.DeleteFunc(slices.Clone(p.Options), func(o planfile.PlanOption) bool { return o.Kind.GivesUpSafeguard() })
	if r := p.Requirements; r != nil && (CheapestCluster(p) != best || !slices.IsSortedFunc(ranked, byBill)) {
		list.addf("Actions rank by their bill plus %s a month for running each server%s, times a factor for their disruption.",
			display.Dollars(r.ServerOverhead), m.flagsSuffix(requirements.KeyServerOverhead))
	}
	if s := p.Saving; s != nil {
		list.addf("Save %s a month with %s%s.", Price(planfile.OrInf(best.USDPerMonth)-planfile.OrInf(s.USDPerMonth), best.DerivedPrice),
			savingNames[s.Lifts], m.flagsSuffix(flagAdvice(s.Flags)))
	}

	for i := range p.Options {
		o := &p.Options[i]
		isCheaper := best.IsUndercutBy(o)
		dropsReplicas := o.Copies == 1 && best.Copies > 1 // the table shows that option with its risk
		list.addIf(m == Terminal && isCheaper && !dropsReplicas && len(o.Flags) > 0, "To plan %q: %s", OptionName(o, best, today), flagAdvice(o.Flags))
	}
	return withoutEmpty(slices.Concat(list, scalingObstacles(p), []string{unpricedTypesText(p)}))
}
