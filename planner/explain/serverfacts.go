package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/node/disk/profile"
	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// factPhrases names each fact that a server may lack, and the command that measures it.
var factPhrases = map[catalog.Fact]struct{ name, command string }{
	catalog.FactCores:       {"cores", "lscpu"},
	catalog.FactLink:        {"link speed", "ethtool"},
	catalog.FactDriveReads:  {"drive speed", "headroom-loadgen device"},
	catalog.FactDriveWrites: {"drive writes", "headroom-loadgen device"},
}

// missingFactsText names the missing facts that matter, with the range of the recommendation.
func missingFactsText(p *planfile.Plan) string {
	var facts, commands []string
	hasBounds := false
	lastType := ""
	for _, f := range p.MissingFacts {
		name := factPhrases[f.Fact].name
		if f.Type != lastType {
			name += " of " + f.Type
		}
		lastType = f.Type
		facts = append(facts, name+" ("+outcomeRange(&f)+")")
		hasBounds = hasBounds || len(f.Rates) > 0
		if len(f.Rates) == 0 {
			commands = append(commands, factPhrases[f.Fact].command)
		}
	}

	if len(facts) == 0 {
		return ""
	}
	var text sentences
	text.addf("Assumed: %s.", strings.Join(facts, "; "))
	if len(commands) > 0 {
		text.addf("Measure with %s before you buy.", display.List(slices.Compact(commands), "and"))
	}
	if hasBounds {
		text.addf("The benchmark gave only bounds. Before you buy, %s.", profile.SettleAdvice)
	}
	return strings.Join(text, " ")
}

// outcomeRange gives the best and the worst recommendation within the range of a fact.
func outcomeRange(f *planfile.MissingFact) string {
	best, worst := &f.AtHighEnd, &f.AtLowEnd
	switch {
	case worst.Servers == 0:
		return fmt.Sprintf("%d x %s, or no feasible cluster", best.Servers, best.Type)
	case best.Type == worst.Type:
		return fmt.Sprintf("%d to %d servers", best.Servers, worst.Servers)
	}
	return fmt.Sprintf("%d x %s, or at worst %d x %s", best.Servers, best.Type, worst.Servers, worst.Type)
}

// AssumedFactsWarning names all facts that a type lacks, or is empty. It is for results that depend on every resource.
func AssumedFactsWarning(t catalog.MachineType, usesDrives bool) string {
	if !usesDrives {
		t.Devices = 0
	}
	t.AssumeMissingFacts(catalog.Extreme{})

	var list []string
	for _, f := range catalog.Facts {
		if t.Assumes(f) {
			list = append(list, factPhrases[f].name+" (see "+factPhrases[f].command+")")
		}
	}
	if len(list) == 0 {
		return ""
	}
	return "assumed for " + t.Name + ": " + strings.Join(list, ", ")
}
