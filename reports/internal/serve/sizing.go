package serve

import (
	"cmp"
	"fmt"
	"math"

	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// sizingHeader holds the fields of plan.json and comparison.json that the list shows.
type sizingHeader struct {
	Requirements struct{ Name string }

	// The fields of a plan.
	Store      struct{ Name string }
	Answer     *int // an index in Candidates, or nil without a recommendation
	Candidates []struct {
		Type  string
		Nodes int
		Cost  struct {
			USDPerMonth *float64 `json:"usd_per_month"`
		}
	}
	Verification struct{ Outcome string }

	// The fields of a comparison of stores.
	Recommended *int // an index in Stores, or nil without a recommendation
	Stores      []recommendation
}

// recommendation is the cluster that a sizing job recommends.
type recommendation struct {
	Store, Type, Outcome string
	Servers              int
	USDPerMonth          *float64 `json:"usd_per_month"`
}

func (e folderEntry) isSizing() bool { return e.Kind == "plan" || e.Kind == "comparison" }

// readSizing fills in the entry from the document of a sizing job.
func (e *folderEntry) readSizing() error {
	var h sizingHeader
	if err := e.readDocument(&h); err != nil {
		return err
	}
	e.Workload = h.Requirements.Name

	var r recommendation
	switch i := cmp.Or(h.Answer, h.Recommended); {
	case i == nil:
		e.Cluster = "none"
		e.Verdict = verdict{Text: "Target missed"}
		e.Reason = "no cluster is recommended"
		return nil
	case *i >= 0 && *i < len(h.Candidates):
		c := h.Candidates[*i]
		r = recommendation{h.Store.Name, c.Type, h.Verification.Outcome, c.Nodes, c.Cost.USDPerMonth}
	case *i >= 0 && *i < len(h.Stores):
		r = h.Stores[*i]
	default:
		return fmt.Errorf("there is no option %d to recommend", *i)
	}

	e.Target = r.Store
	e.Cluster = fmt.Sprintf("%d × %s", r.Servers, r.Type)
	e.Reason = planfile.Verdict(r.Outcome).Label()
	e.servers = float64(r.Servers)
	e.usdPerMonth = *cmp.Or(r.USDPerMonth, &e.usdPerMonth)
	e.Verdict = map[string]verdict{
		"confirmed":                  {"Passed", page.Good},
		"refuted":                    {Text: "Target missed"},
		"consistent under emulation": {"Warnings", page.Caution},
		"not checked":                {"Warnings", page.Caution},
	}[r.Outcome]
	return nil
}

// Cost returns the formatted monthly cost of the recommended cluster.
func (e folderEntry) Cost() string {
	switch {
	case math.IsNaN(e.servers):
		return "–"
	case math.IsNaN(e.usdPerMonth):
		return "no price"
	}
	return "$" + display.Count(int64(math.Round(e.usdPerMonth)))
}
