package program

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/reports/capacity"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/text"
)

// maxNameLen and maxErrorLen bound the texts of a row that failed, which may repeat its input.
const maxNameLen, maxErrorLen = 400, 500

// planSystems plans each of the systems, and prints one table.
func (o *options) planSystems(ctx context.Context, inputs []*systemInput, out io.Writer) error {
	if _, err := o.storeIDs(); err != nil {
		return err
	}
	o.warnUnusedFlags("it applies to the plan of a single system", "explain", "all")

	defaults, progress := o.defaultFlags(), newProgressBar(o.stderr, "planning")
	plan.ForEachParallel(ctx, inputs, func(in *systemInput) {
		if in.err == nil {
			in.err = in.plan(ctx, defaults)
		}
		progress(len(inputs))
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}

	var rows []*planfile.System
	details := capacity.SystemDetails{}
	for _, in := range inputs {
		row := &in.row
		if in.err != nil {
			row.Status, row.Error = planfile.SystemFailed, text.Truncate(text.ShortenQuotes(in.err.Error()), maxErrorLen)
		}
		row.Name, row.Source = text.Truncate(cmp.Or(in.name, "unnamed"), maxNameLen), in.source
		rows, details[row] = append(rows, row), in.details
	}
	distinguishNames(rows)
	all := planfile.NewSystems(rows)

	if err := o.writeSystems(all, details); err != nil {
		return err
	}
	o.warnOfSystems(rows)
	lastLines := o.outputLines("table: " + o.output)
	if o.output == "" {
		lastLines = []string{"Next: the report (-o report.html) has the reasons, risks and options of each system."}
	}
	err := o.print(out, capacity.SystemsOutput(all, o.detailSections()), all, lastLines...)

	failed, infeasible := all.Totals.ByStatus[planfile.SystemFailed], all.Totals.ByStatus[planfile.SystemInfeasible]
	return cmp.Or(err, errorIf(failed > 0, fmt.Errorf("%d of %s could not be planned", failed, display.Plural(len(rows), "system"))),
		errorIf(infeasible > 0, command.TargetMissedf("no cluster meets the requirements of %s", display.Plural(infeasible, "system"))))
}

// plan takes the steps of the plan command for one system, and keeps only its row and its details.
func (in *systemInput) plan(ctx context.Context, defaults []flagValue) error {
	o, err := newSystemOptions(defaults, in.flags)
	if err != nil {
		return err
	}
	r, err := in.load(ctx, o)
	if err != nil {
		return err
	}
	if in.prefersStatedName {
		in.name = cmp.Or(r.Name, in.name)
	}

	report, err := o.planReport(ctx, r)
	if err != nil {
		return err
	}
	in.row, in.details = explain.SummarizeSystem(report.Plan), capacity.OpeningBlocks(report)
	in.row.Warnings = slices.Sorted(maps.Keys(o.printedWarnings))
	return nil
}

// distinguishNames adds the source to each name that several systems have, and warns of it.
func distinguishNames(rows []*planfile.System) {
	count := map[string]int{}
	for _, s := range rows {
		count[s.Name]++
	}

	for _, s := range rows {
		if count[s.Name] > 1 && s.Status != planfile.SystemFailed { // a failure is listed with its source anyway
			s.Name += " (" + s.Source + ")"
			s.Warnings = append(s.Warnings, "another system has the same name, and each counts in the totals")
		}
	}
}

// writeSystems writes the --out file, if the flag is set.
func (o *options) writeSystems(all *planfile.Systems, details capacity.SystemDetails) error {
	var contents bytes.Buffer
	var err error
	switch render := reportRenderer(o.output); {
	case o.output == "":
		return nil
	case render != nil:
		err = render(&contents, capacity.SystemsDocument(all, details, priceReferenceTime().Format(time.DateOnly)))
	case isCSV(o.output):
		err = capacity.SystemsCSV(all).CSV(&contents)
	default:
		err = command.PrintJSON(&contents, all)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(o.output, contents.Bytes(), 0o644)
}

// warnOfSystems prints each distinct warning once, with the first system that has it.
func (o *options) warnOfSystems(rows []*planfile.System) {
	var distinct []string
	names := map[string][]string{}
	for _, s := range rows {
		for _, w := range s.Warnings {
			if names[w] == nil {
				distinct = append(distinct, w)
			}
			names[w] = append(names[w], s.Name)
		}
	}

	for i, w := range distinct {
		subject := names[w][0]
		if others := len(names[w]) - 1; others > 0 {
			subject += " and " + display.Plural(others, "other system")
		}
		distinct[i] = display.Printable(subject + ": " + w)
	}
	o.warnOfFirst(distinct)
}

// newProgressBar returns a function to call after each of total steps, from any goroutine. It draws a bar if w is a
// terminal, and erases the bar after the last step.
func newProgressBar(w io.Writer, activity string) func(total int) {
	const width, eraseLine = 30, "\r\033[K"
	if !command.IsTerminal(w) {
		w = io.Discard
	}

	var mu sync.Mutex // guards done and w
	done, start := 0, time.Now()
	return func(total int) {
		mu.Lock()
		defer mu.Unlock()
		done++

		line := eraseLine
		if done < total {
			left := time.Since(start) / time.Duration(done) * time.Duration(total-done)
			line += fmt.Sprintf("%s [%-*s] %d of %d systems, about %v left",
				activity, width, strings.Repeat("=", width*done/total), done, total, left.Round(time.Second))
		}
		fmt.Fprint(w, line)
	}
}
