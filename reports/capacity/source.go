package capacity

import (
	"encoding/json"
	"maps"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/reports/page"
)

// ReportInput holds the input of a report: a plan and, optionally, the comparison of stores that recommends the plan.
type ReportInput struct {
	planfile.File
	comparison *planfile.StoreComparison // nil for a single plan
	storePlans map[int]*planfile.Plan    // the readable plans of the compared stores, by index
}

// Open returns the report of a plan file or of a comparison of stores. The report of a
// comparison includes the plan of the recommended store.
func Open(path string) (*page.Document, error) {
	p, err := Load(path)
	if err != nil {
		return nil, err
	}
	return Document(p), nil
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

	p := &ReportInput{comparison: c, storePlans: map[int]*planfile.Plan{}}
	for i := range c.Stores {
		f, err := readStorePlan(path, &c.Stores[i])
		if c.Recommended != nil && *c.Recommended == i {
			if err != nil {
				return nil, err
			}
			p.File = *f
			p.Plan = withComparisonOptions(f.Plan, c)
		}
		if err == nil { // a store whose plan is unreadable gets no predictions
			p.storePlans[i] = f.Plan
		}
	}

	if c.Recommended == nil {
		reason := planfile.Notes("", "Every store is either not feasible or refuted by measurement.")
		p.Plan = &planfile.Plan{Format: c.Format, SummarySections: []planfile.Section{{Title: "Summary", Lines: reason}}}
		if first := p.storePlans[0]; first != nil {
			p.Date, p.PricesDate = first.Date, first.PricesDate
		}
		p.RawRequirements, err = json.Marshal(c.Requirements)
	}
	return p, err
}

func readStorePlan(comparison string, s *planfile.StoreResult) (*planfile.File, error) {
	path, err := s.PlanPath(comparison)
	if err != nil {
		return nil, err
	}
	return planfile.ReadFile(path)
}

// newReportInput returns a ReportInput for a plan that was not read from a file.
func newReportInput(p *planfile.Plan) *ReportInput {
	raw, _ := json.Marshal(p.Requirements) // if this fails, the document only omits the description of the load
	return &ReportInput{File: planfile.File{Plan: p, RawRequirements: raw}}
}

// newStoreRows returns a row for each store of a comparison. plans[i] is the plan of c.Stores[i].
func newStoreRows(c *planfile.StoreComparison, plans []*planfile.Plan) []storeRow {
	p := ReportInput{comparison: c, storePlans: maps.Collect(slices.All(plans))}
	return p.stores()
}

// providerOf returns the title of the provider of a machine type, or "" if the plan does not name one.
func providerOf(p *planfile.Plan, machine string) string {
	if i := slices.IndexFunc(p.Candidates, func(c planfile.Candidate) bool { return c.Type == machine }); i >= 0 {
		return catalog.ProviderTitle(p.Candidates[i].Provider)
	}
	return ""
}
