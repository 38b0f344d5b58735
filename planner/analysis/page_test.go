package analysis

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// TestTheSummaryHasEveryFactOfTheDecision checks its order, and that every
// assumption that costs servers stands there with its price.
func TestTheSummaryHasEveryFactOfTheDecision(t *testing.T) {
	abouts := func(p *planfile.Plan) (list []string) {
		for _, s := range p.SummarySections {
			list = append(list, s.Title)
			if len(s.Lines) == 0 {
				t.Errorf("%q is empty", s.Title)
			}
		}
		return list
	}
	p := cachedPlan(t, flashRequirements, "a.growth-per-month=3%", "a.writes=20k/s,50k/s,90k/s")
	if got := abouts(p); !slices.Equal(got, []string{"Recommendation", "Origin of the inputs", "Cost", "Failure tolerance", "Assumptions", "Sensitivity"}) {
		t.Errorf("sections %q", got)
	}
	assumed, costly := strings.Join(planfile.Texts(p.SummarySections[4].Lines), "\n"), 0
	for _, a := range p.Assumptions {
		if a.NodesSaved > 0 {
			costly++
			if !strings.Contains(assumed, a.Text[1:]+", $") {
				t.Errorf("the page lacks %q:\n%s", a.Text, assumed)
			}
		}
	}
	if costly == 0 {
		t.Error("no assumption costs anything: the test says nothing")
	}
	none := cachedPlan(t, flashRequirements, "budget-usd-per-hour=0.1")
	if got := abouts(none); !slices.Equal(got, []string{"Recommendation", "Changes that would allow a plan"}) {
		t.Errorf("sections %q", got)
	}
}

// Samples of a model prove no certainty, even if all of them pass.
func TestThePlanSummaryNeverClaims100PercentProbability(t *testing.T) {
	certain := regexp.MustCompile(`100% probability|: 100%|probability (of )?(1|100)\b`)
	for _, sets := range [][]string{{"catalog.types=memory"}, {"probability=99.9%", "a.reads=100k/s,150k/s,250k/s"}, {"max-nodes=3"}} {
		p := cachedPlan(t, flashRequirements, sets...)
		text := p.Summary()
		for _, c := range p.ProbabilityCurve {
			text += fmt.Sprintf(", %d: %s", c.Nodes, display.Probability(c.PFeasible))
		}
		if certain.MatchString(text) {
			t.Errorf("%v: %q in %s", sets, certain.FindString(text), text)
		}
	}
}
