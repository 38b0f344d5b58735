package analysis

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// Compare lists the differences between two plans: in the requirements, in the recommendation, and
// in the node count of each candidate that both have.
func Compare(a, b *planfile.Plan) ([]planfile.Difference, error) {
	list, err := compareRequirements(a.Requirements, b.Requirements)
	if err != nil {
		return nil, err
	}
	add := func(kind planfile.NoteCode, what, before, after string) {
		if before != after {
			list = append(list, planfile.Difference{Subject: what, Before: before, After: after, Kind: kind})
		}
	}
	add(planfile.DiffInput, "store", a.Store.Title(), b.Store.Title())
	add(planfile.DiffInput, "model", a.Model.Name, b.Model.Name)

	oldTexts, newTexts := describeRecommendation(a), describeRecommendation(b)
	for _, subject := range recommendationSubjects {
		add(planfile.DiffRecommendation, subject, cmp.Or(oldTexts[subject], "none"), cmp.Or(newTexts[subject], "none"))
	}

	key := func(c *planfile.Candidate) string {
		return fmt.Sprintf("%s, RF %d, %d racks", c.Type, c.Copies, c.Racks)
	}
	after := map[string]*planfile.Candidate{}
	for i := range b.Candidates {
		after[key(&b.Candidates[i])] = &b.Candidates[i]
	}
	for i := range a.Candidates {
		if c, ok := after[key(&a.Candidates[i])]; ok {
			add(planfile.DiffCandidate, key(c), describeFewestNodes(&a.Candidates[i]), describeFewestNodes(c))
		}
	}
	return list, nil
}

func describeFewestNodes(c *planfile.Candidate) string {
	if !c.Feasible {
		return "not feasible"
	}
	return fmt.Sprintf("%d nodes", c.Nodes)
}

// recommendationSubjects orders the keys of describeRecommendation.
var recommendationSubjects = []string{
	"answer", "nodes", "cost", "binding", "why not fewer", "probability", "rebuild", "a partition lost", "bytes per node",
}

// describeRecommendation returns a text for each subject that the plan has.
func describeRecommendation(p *planfile.Plan) map[string]string {
	c := p.Best()
	if c == nil {
		return nil
	}

	texts := map[string]string{"answer": fmt.Sprintf("%s%s, RF %d", c.Type, racksSuffix(c.Racks), c.Copies), "nodes": fmt.Sprint(c.Nodes)}
	if c.Cost != nil {
		texts["cost"] = explain.Price(c.Cost.USDPerMonth, c.DerivedPrice) + " a month"
	}

	b := c.BusiestResource
	texts["binding"] = planfile.ResourceName(b.Resource) + " in state " + planfile.StateName(b.State) + " at " + display.Percent(*b.Utilisation)
	texts["why not fewer"] = planfile.ResourceName(c.WhyNotFewer.Resource) + " in state " + planfile.StateName(c.WhyNotFewer.State)
	texts["probability"], _ = explain.ConfidenceText(p, c.PFeasible)
	texts["bytes per node"] = display.Bytes(c.BytesPerNode)
	texts["rebuild"] = display.Optional(c.RebuildSec, display.Seconds, "none")
	if c.ThrottledRebuildSec > 0 {
		texts["rebuild"] += " (up to " + display.Seconds(c.ThrottledRebuildSec) + " when throttled)"
	}
	if c.MTTDLYears != nil {
		texts["a partition lost"] = explain.FormatFrequency(*c.MTTDLYears) + " (independent failures)"
	}
	return texts
}

func compareRequirements(a, b *requirements.Requirements) ([]planfile.Difference, error) {
	before, err := flattenRequirements(a)
	if err != nil {
		return nil, err
	}
	after, err := flattenRequirements(b)
	if err != nil {
		return nil, err
	}
	keys := maps.Clone(before)
	maps.Copy(keys, after)

	var list []planfile.Difference
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		if before[k] != after[k] {
			list = append(list, planfile.Difference{Subject: k, Before: before[k], After: after[k], Kind: planfile.DiffInput})
		}
	}
	return list, nil
}

// flattenRequirements returns the values of the requirements by their dotted keys.
func flattenRequirements(r *requirements.Requirements) (map[string]string, error) {
	if r != nil { // an upgraded server is a result of the plan
		r = r.Clone()
		r.Servers = slices.DeleteFunc(r.Servers, func(s catalog.Server) bool { return s.IsUpgraded })
	}

	text, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	var v map[string]any
	if err := json.Unmarshal(text, &v); err != nil {
		return nil, err
	}
	out := map[string]string{}
	flattenJSON("", v, out)

	for key := range out {
		if strings.HasPrefix(key, "namespaces.") && r.IsUnknown(key[strings.LastIndex(key, ".")+1:]) {
			out[key] = "unknown"
		}
	}
	if r != nil && !r.KnowsRates() {
		delete(out, "today.measured-rate")
	}
	return out, nil
}

func flattenJSON(prefix string, v any, out map[string]string) {
	switch v := v.(type) {
	case map[string]any:
		for k, inner := range v {
			flattenJSON(prefix+"."+k, inner, out)
		}
	case []any:
		for i, inner := range v {
			name := fmt.Sprint(i)
			if m, ok := inner.(map[string]any); ok {
				name = fmt.Sprint(m["name"])
			}
			flattenJSON(prefix+"."+name, inner, out)
		}
	default:
		out[strings.TrimPrefix(prefix, ".")] = fmt.Sprint(v)
	}
}

func racksSuffix(n int) string {
	if n <= 1 {
		return ""
	}
	return fmt.Sprintf(" in %d racks", n)
}
