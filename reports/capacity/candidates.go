package capacity

import (
	"fmt"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/reports/page"
)

// candidateView selects the part of the table of candidates that an output shows.
type candidateView struct {
	maxRows        int
	maxInfeasible  int      // the limit on infeasible rows; ignored if no candidate is feasible
	omittedColumns []string // the headers of columns to leave out
}

// maxCandidates limits the candidates in a report. A plan may hold thousands.
const maxCandidates = 30

var (
	// A printed page has no room for all columns.
	reportCandidateView = candidateView{maxRows: maxCandidates, maxInfeasible: 5,
		omittedColumns: []string{"Disks", "Traffic", "Utilization", "Data per server", "Rebuild time", "Mean time to data loss", "Specifications"}}
	bestCandidateView = candidateView{maxRows: 12}
	fullCandidateView = candidateView{maxRows: math.MaxInt, maxInfeasible: math.MaxInt}
)

// addCandidates adds the smallest cluster of each machine type and layout.
func addCandidates(d *page.Document, p *ReportInput, view candidateView) {
	t := candidateTable(p, view)
	if t == nil {
		return
	}
	var rest page.Block
	if len(t.Rows) < len(p.Candidates) {
		rest = page.Note(describeFeasibleCount(p.Candidates))
	}
	d.Add("cost", "Servers and cost by server type", collapseIfLong("All server types", t), rest, uncoveredNote(p))
}

// describeFeasibleCount counts the candidates that are feasible, and those that were not evaluated.
func describeFeasibleCount(list []planfile.Candidate) string {
	feasible, skipped := 0, 0
	for _, c := range list {
		if c.Feasible {
			feasible++
		}
		if c.TooExpensive {
			skipped++
		}
	}
	text := fmt.Sprintf("%d of %d combinations of type, replication factor and zones are feasible", feasible, len(list))
	if skipped > 0 {
		text += fmt.Sprintf("; %d others are estimated to cost more and were not evaluated", skipped)
	}
	return text + ". The plan file and plan --all list them."
}

// candidateTable lists the feasible candidates in the plan's order, and then the infeasible ones.
func candidateTable(p *ReportInput, view candidateView) *page.Table {
	if len(p.Candidates) == 0 {
		return nil
	}

	const reasonColumn = 9
	t := &page.Table{Name: "candidates", Label: "Server types and layouts, the best feasible first",
		Head: []string{"Server type", "RF", "Zones", "Servers", "Server cost per month", "Disks", "Traffic", "Total per month", "Probability",
			"Bottleneck, or why not feasible", "Utilization", "Data per server", "Rebuild time", "Mean time to data loss",
			"Specifications"},
		TextColumns: map[int]bool{reasonColumn: true, 14: true}, CSVHead: releasedNames}

	var infeasible [][]page.Cell
	for i := range p.Candidates {
		c := &p.Candidates[i]
		row := []page.Cell{{Text: c.Type, Note: catalog.ProviderTitle(c.Provider)}, countCell(c.Copies), countCell(c.Racks)}
		if c == p.Best() {
			row[0].Note = joinNonEmpty(", ", row[0].Note, "recommended")
		}
		if c.Feasible {
			t.AddRow(append(row, feasibleCells(c)...)...)
			continue
		}
		row = append(row, page.Cell{Text: "none", Faint: true})
		row = append(row, make([]page.Cell, reasonColumn-len(row))...)
		infeasible = append(infeasible, append(row, textCell(c.Reason)))
	}

	if len(t.Rows) > 0 {
		infeasible = infeasible[:min(len(infeasible), view.maxInfeasible)]
	}
	for _, row := range infeasible {
		t.AddRow(row...)
	}
	t.Rows = t.Rows[:min(len(t.Rows), view.maxRows)]
	if !storeHasReplicas(p.Plan) {
		t = t.WithoutColumns("Rebuild time")
	}
	return t.WithoutColumns(view.omittedColumns...)
}

// feasibleCells returns the cells of a feasible candidate's row, starting at the Servers column.
func feasibleCells(c *planfile.Candidate) []page.Cell {
	var servers, disks, traffic *float64
	if c.Cost != nil {
		servers, disks = new(c.Cost.Machines+c.Cost.Witness), &c.Cost.Disks
		if !c.Cost.LacksTraffic {
			traffic = new(c.Cost.Traffic())
		}
	}
	var bottleneck, use page.Cell
	if b := c.BusiestResource; b != nil {
		bottleneck = textCell(planfile.ResourceName(b.Resource) + " (" + planfile.StateName(b.State) + ")")
		use = shareCell(b.Utilisation)
	}
	return []page.Cell{countCell(c.Nodes), priceCell(servers, c.DerivedPrice), dollarCell(disks), dollarCell(traffic),
		priceCell(monthlyTotal(c), c.DerivedPrice), probabilityCell(c.PFeasible),
		bottleneck, use, textCell(formatStoredBytes(c)), textCell(formatRebuild(c)),
		textCell(formatYears(c.MTTDLYears)), textCell(c.Confidence)}
}
