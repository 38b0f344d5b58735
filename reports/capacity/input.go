package capacity

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/reports/page"
)

// ReportInput holds the input of an output: a plan and, optionally, the comparison of stores that recommends the plan.
type ReportInput struct {
	planfile.File

	comparison *planfile.StoreComparison // nil for a single plan
	storePlans []*planfile.Plan          // the plan of each compared store; empty if its file is not readable
}

// Open returns the report of a plan file or of a comparison of stores. The report of a
// comparison includes the plan of the recommended store.
func Open(path string) (*page.Document, error) {
	in, err := Load(path)
	if err != nil {
		return nil, err
	}
	return Document(in), nil
}

// Load reads a plan file, or a comparison of stores with their plans.
func Load(path string) (*ReportInput, error) {
	if planfile.IsComparison(path) {
		return loadComparison(path)
	}
	f, err := planfile.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return &ReportInput{File: *f}, nil
}

func loadComparison(path string) (*ReportInput, error) {
	c, err := planfile.ReadComparison(path)
	if err != nil {
		return nil, err
	}

	var plans []*planfile.Plan
	var recommended *planfile.File
	for i := range c.Stores {
		f, err := readStorePlan(path, &c.Stores[i])
		isRecommended := c.Recommended != nil && *c.Recommended == i
		switch {
		case err != nil && isRecommended:
			return nil, err
		case err != nil: // that store gets no predictions
			f = &planfile.File{Plan: &planfile.Plan{}}
		case isRecommended:
			recommended = f
		}
		plans = append(plans, f.Plan)
	}

	in := NewComparisonInput(c, plans)
	if recommended != nil {
		in.Content, in.RawRequirements = recommended.Content, recommended.RawRequirements
	}
	return in, nil
}

func readStorePlan(comparison string, s *planfile.StoreResult) (*planfile.File, error) {
	path, err := s.PlanPath(comparison)
	if err != nil {
		return nil, err
	}
	return planfile.ReadFile(path)
}

// NewReportInput returns a ReportInput for a plan that was not read from a file.
func NewReportInput(p *planfile.Plan) *ReportInput {
	return &ReportInput{File: planfile.File{Plan: p}}
}

// NewComparisonInput returns the plan of the recommended store, with the options of all stores.
func NewComparisonInput(c *planfile.StoreComparison, plans []*planfile.Plan) *ReportInput {
	p := planfile.Plan{Format: c.Format, Requirements: c.Requirements, Memory: c.Memory, HitRatio: c.HitRatio}
	if c.Recommended != nil {
		p = *plans[*c.Recommended]
		p.DeviceRows = nil // a comparison starts with its options
	}
	if len(c.Options) > 0 {
		p.Options = c.Options
	}
	for _, other := range plans {
		p.Headroom = cmp.Or(p.Headroom, other.Headroom)
		p.Date, p.PricesDate = cmp.Or(p.Date, other.Date), cmp.Or(p.PricesDate, other.PricesDate)
	}

	in := NewReportInput(&p)
	in.comparison, in.storePlans = c, plans
	return in
}

// requirementValues returns the requirements by their dotted keys, in which a namespace has its name. It also reads those
// of a later release.
func (r *ReportInput) requirementValues() map[string]string {
	raw := r.RawRequirements
	if raw == nil && r.Requirements != nil {
		stated := r.Requirements.Clone()
		stated.Servers = slices.DeleteFunc(stated.Servers, func(s catalog.Server) bool { return s.IsUpgraded }) // a result of the plan
		raw, _ = json.Marshal(stated)
	}
	var tree map[string]any
	_ = json.Unmarshal(raw, &tree) // unreadable requirements have no values
	values := map[string]string{}
	addJSONLeaves(values, "", tree)
	if r.Requirements == nil {
		return values
	}

	for key := range values {
		if strings.HasPrefix(key, "namespaces.") && r.Requirements.IsUnknown(key[strings.LastIndex(key, ".")+1:]) {
			values[key] = "unknown"
		}
	}
	if !r.Requirements.KnowsRates() {
		delete(values, "today.measured-rate")
	}
	return values
}

// addJSONLeaves adds the leaves of a JSON tree to values. An element of a list has its name as its key, and the
// elements without one share a value.
func addJSONLeaves(values map[string]string, path string, tree any) {
	switch tree := tree.(type) {
	case map[string]any:
		for key, inner := range tree {
			addJSONLeaves(values, joinNonEmpty(".", path, key), inner)
		}
	case []any:
		for _, inner := range tree {
			object, _ := inner.(map[string]any)
			name, _ := object["name"].(string)
			addJSONLeaves(values, joinNonEmpty(".", path, name), inner)
		}
	case nil:
	default:
		values[path] = joinNonEmpty(", ", values[path], fmt.Sprint(tree))
	}
}

// store returns the plan's store, or nil if only a later release knows it.
func (r *ReportInput) store() store.Store {
	s, _ := registry.Open(r.Store)
	return s
}

// Summarize returns the recommendation of the plan in brief.
func (r *ReportInput) Summarize() planfile.PlanOption {
	if len(r.Options) > 0 {
		return r.Options[0]
	}
	return r.Plan.Summarize()
}

// sites returns the number of sites, each of which runs the planned cluster.
func (r *ReportInput) sites() int {
	rec := r.Summarize()
	return max(rec.Servers/max(rec.Nodes, 1), 1)
}
