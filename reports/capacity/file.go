package capacity

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/text"
)

// maxPlan limits the size of a plan file.
const maxPlan = 64 << 20

// Plan is the content of a plan file. The requirements are kept as raw JSON, so that a report
// can show keys that this version does not know.
type Plan struct {
	Format       string                 `json:"format"`
	Requirements json.RawMessage        `json:"requirements"`
	Model        planfile.ModelRef      `json:"model"`
	Answer       *int                   `json:"answer"`
	Candidates   []planfile.Candidate   `json:"candidates"`
	Warnings     []string               `json:"warnings"`
	CostItems    []planfile.BillItem    `json:"cost_items"`
	CostExcluded []string               `json:"cost_excluded"`
	TradeOffs    []planfile.TradeOff    `json:"redundancy_options"`
	Page         []planfile.Section     `json:"page"`
	Summary      string                 `json:"summary"`
	Shadow       []planfile.Shadow      `json:"shadow_prices"`
	Curve        []planfile.Chance      `json:"p_feasible_by_nodes"`
	Tornado      []planfile.Swing       `json:"tornado"`
	LeastRegret  *int                   `json:"least_regret_nodes"`
	Full         *planfile.TimeUntil    `json:"time_to_full_months"`
	Growth       []planfile.Quarter     `json:"growth"`
	NodeConfig   string                 `json:"node_config"`
	Assumptions  []planfile.Assumption  `json:"assumptions"`
	OnPaper      []string               `json:"on_paper"`
	Unevaluated  []planfile.Unevaluated `json:"unevaluated_targets"`
	Origins      []planfile.InputOrigin `json:"origins"`
	Remedies     []planfile.Remedy      `json:"remedies"`
	Sizing       *planfile.Sizing       `json:"sizing"`
	Card         *planfile.Verification `json:"verification"`
	Store        model.StoreID          `json:"store"`
	Guarantees   []string               `json:"guarantees"`
	Headroom     *planfile.Headroom     `json:"today_headroom"`
	Memory       *planfile.MemoryBudget `json:"today_memory"`
	HitRatio     *planfile.HitRatio     `json:"hit_ratio"`
	Basis        *planfile.Basis        `json:"basis"`
	Instead      *planfile.Instead      `json:"instead"`
	Scenarios    []planfile.Scenario    `json:"what_if"`

	file       []byte                    // the content of the plan file
	comparison *planfile.StoreComparison // set if the plan was opened through a comparison file
	others     map[int]*Plan             // the readable plans of the compared stores, by index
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

// Load is like Read, but also accepts a comparison of stores, and returns its recommended plan.
func Load(path string) (*Plan, error) {
	p, err := Read(path)
	if errors.Is(err, errComparison) {
		return readComparison(path)
	}
	return p, err
}

var errComparison = errors.New("the file is a comparison of stores, not a plan")

func readComparison(path string) (*Plan, error) {
	c, err := planfile.ReadComparison(path)
	if err != nil {
		return nil, err
	}
	p := &Plan{Format: c.Format}
	if c.Recommended == nil {
		p.Summary = "Every store is either not feasible or refuted by measurement."
		p.Requirements, err = json.Marshal(c.Requirements)
	} else if file := c.Stores[*c.Recommended].Plan; filepath.IsLocal(file) {
		p, err = Read(filepath.Join(filepath.Dir(path), file))
	} else {
		err = fmt.Errorf("%s: the plan %q is not in the folder of the comparison", path, file)
	}
	if err != nil {
		return nil, err
	}
	p.comparison, p.others = c, map[int]*Plan{}
	for i, s := range c.Stores {
		if filepath.IsLocal(s.Plan) {
			p.others[i], _ = Read(filepath.Join(filepath.Dir(path), s.Plan)) // without it, the store has no predictions
		}
	}
	return p, nil
}

// Read reads a plan file.
func Read(path string) (*Plan, error) {
	b, err := text.Read(path, maxPlan)
	if err != nil {
		return nil, err
	}
	var head struct {
		Format string `json:"format"`
	}
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, fmt.Errorf("%s: not a plan that headroom-planner wrote: %w", path, err)
	}
	if head.Format == planfile.ComparisonFormat {
		return nil, fmt.Errorf("%s: %w", path, errComparison)
	}
	if head.Format != planfile.Format {
		return nil, fmt.Errorf("%s: format %q, this program reads plans of format %q", path, head.Format, planfile.Format)
	}
	p := &Plan{file: b}
	if err := json.Unmarshal(b, p); err != nil {
		return nil, fmt.Errorf("%s: corrupt plan: %w", path, err)
	}
	if p.Answer != nil && (*p.Answer < 0 || *p.Answer >= len(p.Candidates)) {
		return nil, fmt.Errorf("%s: corrupt plan: the recommendation is candidate %d of %d", path, *p.Answer, len(p.Candidates))
	}
	if s := p.Sizing; s != nil && !s.Valid() {
		return nil, fmt.Errorf("%s: corrupt plan: the comparison refers to an option that does not exist", path)
	}
	return p, nil
}

// provider returns the title of the provider of a machine type, or "" if the plan does not name one.
func (p *Plan) provider(machine string) string {
	if i := slices.IndexFunc(p.Candidates, func(c planfile.Candidate) bool { return c.Type == machine }); i >= 0 {
		return catalog.ProviderTitle(p.Candidates[i].Provider)
	}
	return ""
}

// best returns the recommended candidate, or nil.
func (p *Plan) best() *planfile.Candidate {
	if p.Answer == nil {
		return nil
	}
	return &p.Candidates[*p.Answer]
}
