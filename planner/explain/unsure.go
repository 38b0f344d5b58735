package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/node/disk/profile"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// evidenceText says whether the performance costs were measured, and which targets were not evaluated.
func evidenceText(p *planfile.Plan) string {
	// A model may hold measurements that the plan does not use, such as those of a drive that its servers lack.
	isMeasured := func(in planfile.InputOrigin) bool { return in.Origin == model.Measured || in.Origin == model.Emulated }
	usesNoMeasurement := len(p.Origins) > 0 && !slices.ContainsFunc(p.Origins, isMeasured)

	text := "Measured on this server type"
	switch best := p.Best(); {
	case p.Model.IsDefaultEstimate, usesNoMeasurement:
		text = "Estimated, not measured"
	case p.Model.UsesDefaultCPU:
		text = "Partly measured"
	case best == nil:
		return ""
	case best.CPUCostsScaled:
		text = "Extrapolated from measurements on another machine"
	}

	var unevaluated, undecided []string
	for _, u := range p.UnevaluatedTargets {
		if name := strings.TrimPrefix(u.Target, "targets."); u.Undecided {
			undecided = append(undecided, name+"="+u.Value)
		} else {
			unevaluated = append(unevaluated, name)
		}
	}

	list := sentences{joinWords(text, "; not evaluated: ", strings.Join(unevaluated, ", ")) + "."}
	list.addIf(p.Model.DisturbedBy != "" && p.Sizing == nil, "The margins are wider, because %s disturbed the measurements.", p.Model.DisturbedBy)
	list.addIf(len(undecided) > 0, "The measurement is too noisy to confirm %s; this doubt adds no servers.", requirements.JoinList(undecided))
	return joinSentences(list...)
}

// assumedInputs holds the words for each input that may be assumed: its name, the assumption without any size, and the
// format of another value.
var assumedInputs = map[string]struct{ name, assumption, valueFormat string }{
	"value-size":  {"value size", "values of ", "values of %s"},
	"key-bytes":   {"key size", "keys of ", "keys of %s B"},
	"peak-factor": {"peak load", "no peak", "a peak of %s times the load"},
	"pipeline":    {"pipelining", "no pipelining", "pipelines of %s"},
}

// assumedText names the assumed inputs and facts that affect the recommendation most, with their effect and the way to settle them.
func assumedText(p *planfile.Plan, m Medium) string {
	var list sentences
	for _, input := range p.SensitiveDefaults {
		assumption := assumedInputs[input.Key].assumption
		if input.Bytes > 0 {
			assumption += display.Bytes(input.Bytes)
		}

		otherBill := "no cluster"
		if input.USDPerMonth != nil {
			otherBill = Price(*input.USDPerMonth, input.DerivedPrice) + " a month"
		} else if input.Servers > 0 {
			otherBill = ServersName(input.Servers, input.Type)
		}

		otherValue := display.ShellQuote(input.Flags...)
		if m == Report && len(input.Flags) > 0 {
			setting := input.Flags[len(input.Flags)-1] // a value, or KEY=VALUE
			otherValue = fmt.Sprintf(assumedInputs[input.Key].valueFormat, setting[strings.LastIndex(setting, "=")+1:])
		}
		list.addf("%s (%s with %s)", assumption, otherBill, otherValue)
	}

	if len(p.AssumedCurrentFlags) > 0 {
		assumption := "today's configuration"
		if o := p.Option(planfile.OptionCurrent); o != nil && o.Shards > 0 {
			assumption = fmt.Sprintf("%s with RF %d today", display.Plural(o.Shards, "shard"), o.Copies)
		}
		list = append(list, assumption+m.flagsSuffix(display.ShellQuote(p.AssumedCurrentFlags...)))
	}

	var advice []string
	for _, f := range p.MissingFacts {
		list.addf("%s of %s (%s)", factPhrases[f.Fact].name, f.Type, outcomeRange(&f))
		if len(f.Rates) > 0 {
			advice = append(advice, "The benchmark gave only bounds. Before you buy, "+profile.SettleAdvice+".")
		} else {
			advice = append(advice, "Measure with "+factPhrases[f.Fact].command+" before you buy.")
		}
	}

	if len(list) == 0 {
		return ""
	}
	return joinSentences(slices.Insert(slices.Compact(advice), 0, "Assumed: "+strings.Join(list, "; ")+".")...)
}

// ConfidenceText formats the probability that a cluster of a plan meets the requirements. The probability is unknown if
// an unknown or assumed input may need another cluster, or if a test missed a limit. dependsOn then names the cause.
func ConfidenceText(p *planfile.Plan, probability float64) (text, dependsOn string) {
	switch v := p.Verification; {
	case v == nil:
	case v.Outcome == planfile.Refuted:
		return "unknown", "estimates that a test refuted"
	case v.UndecidedNames() != "":
		return "unknown", "the undecided test of " + v.UndecidedNames()
	}

	var names []string
	for _, u := range p.Unknowns {
		names = append(names, "the unknown "+unknownPhrases[u.Input].name)
	}
	for _, input := range p.SensitiveDefaults {
		// Only the first other value that matters is recorded, and values may be larger as well as smaller.
		costsMore := len(p.Options) > 0 && planfile.OrInf(input.USDPerMonth) > planfile.OrInf(p.Options[0].USDPerMonth)
		if costsMore || input.Key == "value-size" {
			names = append(names, "the assumed "+assumedInputs[input.Key].name)
		}
	}
	for _, f := range p.MissingFacts {
		if phrase, ok := factPhrases[f.Fact]; ok {
			names = append(names, "the assumed "+phrase.name)
		}
	}
	if len(names) > 0 {
		return "unknown", display.List(slices.Compact(names), "and")
	}
	return display.Probability(probability), ""
}

// untestedSizeText warns that a new cluster has more records on a node than any test had, or is empty.
func untestedSizeText(p *planfile.Plan) string {
	i := slices.IndexFunc(p.UntestedNotes, func(f fact.Fact) bool { return f.Topic() == fact.NodeSize })
	if i < 0 || p.Options[0].Kind == planfile.OptionCurrent {
		return ""
	}
	return display.Capitalize(p.UntestedNotes[i].String()) + "."
}

// replannedText names the costs that a verification found higher than the first measurements did, or is empty.
func replannedText(p *planfile.Plan) string {
	if p.Verification == nil || len(p.Verification.ReplannedWith) == 0 {
		return ""
	}
	return "The plan uses the worse of two measurements: " + CostsText(p.Verification.ReplannedWith) + "."
}

// LowCPUText says what a more precise measurement of the CPU time could save. It is empty if that is nothing, if a test has
// refuted the plan, or if DisturbanceText says it.
func LowCPUText(p *planfile.Plan) string {
	isRefuted := p.Verification != nil && p.Verification.Outcome == planfile.Refuted
	if p.Sizing == nil || p.Sizing.LowCPUCase == nil || p.Sizing.DisturbanceMatters() || len(p.Options) == 0 || isRefuted {
		return ""
	}
	return "With the measured CPU time at the low end of its range, " + otherAnswerText(p.Sizing.LowCPUCase, &p.Options[0]) + "."
}
