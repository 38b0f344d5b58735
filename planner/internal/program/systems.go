package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/internal/observe/prometheus"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/workloads/command"
	"headroom/workloads/display"
)

// systemRow is one of several systems with its checks.
type systemRow struct {
	prometheus.System
	headroom *planfile.Headroom // nil if Err is set
}

// listSystems prints a table of the systems that a selector matches. If the requirements were meant for a file or a
// pipe, it prints to standard error and returns an error, so that a script does not go on without them.
func (o *options) listSystems(ctx context.Context, several *prometheus.SeveralSystemsError, out io.Writer) error {
	wantsFile := o.flags.Changed("out") || !command.IsTerminal(out)
	if wantsFile {
		out = o.stderr
	}
	var rows []systemRow
	for _, s := range several.Observe(ctx, newProgressBar(o.stderr, "observing")) {
		rows = append(rows, checkSystem(s))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	slices.SortStableFunc(rows, func(a, b systemRow) int { return cmp.Compare(a.urgency(), b.urgency()) })
	printSystems(out, rows)
	switch {
	case wantsFile:
		return fmt.Errorf("%d systems match, so no requirements were written; choose one with --selector", len(rows))
	case !slices.ContainsFunc(rows, func(r systemRow) bool { return r.Err == nil }):
		return errors.New("none of the systems could be observed")
	}
	_, err := fmt.Fprintf(out, "%d systems; add --selector for the evidence, the warnings and the requirements of one\n", len(rows))
	return err
}

// printSystems prints the table, followed by the selectors that are too long for it and by the errors.
func printSystems(out io.Writer, rows []systemRow) {
	const maxSelectorWidth = 40
	t := display.Table{RightAligned: []int{1, 2}}
	t.AppendHeader(table.Row{"--selector", "data", "spare capacity", "first limit", "checks"})
	var notes []string
	for i, r := range rows {
		name := r.Selector.ShellQuoted()
		if len(name) > maxSelectorWidth {
			notes = append(notes, fmt.Sprintf("[%d] --selector %s", i+1, name))
			name = fmt.Sprintf("[%d] %s", i+1, r.Name)
		}
		if r.Err != nil {
			notes = append(notes, fmt.Sprintf("warning: %s: %v", name, r.Err))
		}
		t.AppendRow(append(table.Row{name}, r.cells()...))
	}
	fmt.Fprintln(out, strings.Join(append([]string{t.Render()}, notes...), "\n"))
}

func checkSystem(s prometheus.System) systemRow {
	row := systemRow{System: s}
	if s.Err == nil {
		row.headroom, row.Err = analysis.CheckCurrentCluster(s.Observation.Readings())
	}
	return row
}

// urgency orders the rows: the systems with a problem come first.
func (r *systemRow) urgency() int {
	if errors.Is(r.Err, prometheus.ErrServerDown) {
		return -1
	} else if r.Err != nil {
		return math.MaxInt
	}
	return slices.Index([]planfile.Status{planfile.StatusFailing, planfile.StatusAtRisk,
		planfile.StatusIncomplete, planfile.StatusGrowing, planfile.StatusHealthy}, r.headroom.Health.Status)
}

// cells returns the columns that follow the selector.
func (r *systemRow) cells() table.Row {
	const unknown = "not measured"
	if errors.Is(r.Err, prometheus.ErrServerDown) {
		return table.Row{"", "", "", "at risk: availability"}
	} else if r.Err != nil {
		return table.Row{"", "", "", "not observed"}
	}

	data := unknown
	if ns := &r.Observation.Namespaces[0]; len(ns.Sizes) > 0 {
		data = display.Bytes(ns.Records.Value * ns.Sizes[0].Bytes) // Prometheus gives only one size, the mean
	}

	spare := unknown
	share, limit := spareCapacity(r.headroom)
	if limit != "" {
		spare = explain.FormatSpareCapacity(&share)
	}

	health := r.headroom.Health
	checks := fmt.Sprintf("%d ok, %d not checked", health.Count(planfile.CheckOK), health.NotChecked)
	if risks := health.WithOutcome(planfile.CheckAtRisk); len(risks) > 0 {
		checks = "at risk: " + explain.CheckTitles(risks) + "; " + checks
	}
	if health.Status == planfile.StatusIncomplete {
		checks = "incomplete view; " + checks
	}
	return table.Row{data, spare, cmp.Or(explain.FirstLimit(health), limit, unknown), checks}
}

// spareCapacity returns the growth at which the first limit is reached, as a share of today's use, and the name of
// that limit. It leaves out resources whose use is only estimated. It also considers the health checks, which need no
// machine type. The name is empty if no limit is known.
func spareCapacity(h *planfile.Headroom) (share float64, limit string) {
	share = math.Inf(1)
	for _, r := range h.Resources {
		if r.Origin != model.Default && planfile.OrInf(r.Spare) < share {
			share, limit = *r.Spare, r.Name
		}
	}
	for _, c := range h.Health.Checks {
		if use := planfile.OrInf(c.Utilization); c.Utilization != nil && 1/use-1 < share {
			share, limit = 1/use-1, explain.CheckTitle(c.Name)
		}
	}
	return share, limit
}
