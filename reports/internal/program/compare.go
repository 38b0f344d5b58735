package program

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/planner/planfile"
	"headroom/reports/capacity"
	"headroom/reports/internal/diff"
	"headroom/reports/internal/studies"
	"headroom/reports/page"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// maxComparedRuns limits the runs in a comparison or a trend.
const maxComparedRuns = 500

// runCompare compares runs, studies or plans. The first is the baseline.
func runCompare(dirs []string, o options, out io.Writer) error {
	if slices.ContainsFunc(dirs, isPlan) {
		return comparePlans(dirs, o, out)
	}
	if o.pairs && len(dirs)%2 != 0 {
		return command.Usagef("--pairs takes an even number of runs (A B A B …), not %d", len(dirs))
	}

	d, r, err := compareResults(dirs, o)
	if err != nil {
		return err
	}
	gateErr := checkGate(r, o)
	if err := writeReport(report{doc: d, json: comparisonJSON(r), gateErr: gateErr}, o, out); err != nil {
		return err
	}
	return gateErr
}

// checkGate returns the reason for which --gate rejects a comparison, or nil.
func checkGate(r *diff.Result, o options) error {
	if !o.gate {
		return nil
	}

	overall, evaluations := r.Gate()
	switch {
	case overall == diff.Fail:
		return command.TargetMissedf("target not met: the regression gate failed")
	case overall == diff.Undecided && o.undecidedResult == "fail":
		first := slices.IndexFunc(evaluations, func(e diff.Evaluation) bool { return e.Decision == diff.Undecided })
		return command.TargetMissedf("target not met: the comparison is inconclusive (%s); use --undecided pass to accept that",
			evaluations[first].Text)
	}
	return nil
}

// compareResults compares runs or studies, and returns the report.
func compareResults(dirs []string, o options) (*page.Document, *diff.Result, error) {
	settings := diff.Options{Pairs: o.pairs, Force: o.force, Threshold: o.threshold, GateOn: o.gateOn}
	areRuns := !studies.IsStudy(dirs[0]) || hasFile(dirs[0], "run.json")
	if areRuns {
		runs, err := readRuns(dirs)
		if err != nil {
			return nil, nil, err
		}
		r, err := diff.Compare(runs, settings)
		if err != nil {
			return nil, nil, err
		}
		return diff.Document(r, o.gate), r, nil
	}

	d, err := studies.Compare(dirs)
	if err != nil {
		return nil, nil, command.Usage(err)
	}
	needsGate := o.gate || o.pairs || o.json || extension(o.output) == "json"
	if !needsGate {
		return d, &diff.Result{}, nil // any studies can be shown side by side
	}
	r, err := diff.CompareStudies(dirs, settings)
	if err != nil {
		return nil, nil, command.Usage(err)
	}
	diff.AddGate(d, r)
	return d, r, nil
}

// maxComparedPlans limits the plans in a comparison, because each takes a column.
const maxComparedPlans = 8

// comparePlans compares plan files or folders of headroom-planner size.
func comparePlans(paths []string, o options, out io.Writer) error {
	switch {
	case o.gate:
		return command.Usagef("--gate applies to runs, not to plans")
	case o.pairs:
		return command.Usagef("--pairs applies to runs, not to plans")
	case o.force:
		return command.Usagef("--force applies to runs, not to plans")
	case len(paths) > maxComparedPlans:
		return command.Usagef("compare takes at most %d plans, not %d", maxComparedPlans, len(paths))
	}

	type planSummary struct {
		Path  string `json:"path"` // the plan's file
		Store string `json:"store"`
		capacity.Summary
	}
	var plans []*capacity.ReportInput
	var summaries []planSummary
	for _, path := range paths {
		if !isPlan(path) {
			return command.Usagef("%s is not a plan: compare either plans or runs", path)
		}
		p, err := capacity.Load(planfile.ResultPath(path))
		if err != nil {
			return err
		}
		plans = append(plans, p)
		summaries = append(summaries, planSummary{path, p.Store.String(), capacity.NewSummary(p.Summarize())})
	}

	o.verbose = true // print both tables, since they are short
	return writeReport(report{
		doc:  capacity.Compare(paths, plans),
		json: map[string]any{"format": "headroom-plans/1", "plans": summaries},
	}, o, out)
}

// readRuns reads run folders. A name that is not unique gets its parent folder as a prefix.
func readRuns(dirs []string) ([]*diff.Run, error) {
	if len(dirs) > maxComparedRuns {
		return nil, command.Usagef("at most %d runs, not %d", maxComparedRuns, len(dirs))
	}

	var runs []*diff.Run
	seen := map[string]int{}
	for _, d := range dirs {
		r, err := diff.Read(d)
		if err != nil {
			return nil, err
		}
		runs = append(runs, r)
		seen[r.Name]++
	}

	for i, r := range runs {
		if seen[r.Name] > 1 {
			r.Name = filepath.Base(filepath.Dir(filepath.Clean(dirs[i]))) + "/" + r.Name
		}
	}
	return runs, nil
}

// report is the output of compare or trend.
type report struct {
	doc     *page.Document
	json    any   // the JSON form of doc, or nil if it has none
	gateErr error // the result of checkGate, which JUnit XML includes
}

// writeReport writes r in the format that the options select: HTML, JSON, Markdown, XML or text.
func writeReport(r report, o options, out io.Writer) error {
	if o.table != "" {
		return writeTable(r.doc, o, out)
	}
	if o.plot != "" {
		return writePlot(r.doc, o, out)
	}

	if o.output != "" {
		if extension(o.output) == "xml" && !o.gate { // without a gate, the file would pass whatever the result is
			return command.Usagef("-o %s: JUnit XML needs the verdict of compare --gate", o.output)
		}

		render := rendererFor(o.output, r.doc, r.gateErr)
		if extension(o.output) == "json" && r.json != nil {
			render = func(w io.Writer) error { return command.PrintJSON(w, r.json) }
		}
		if err := writeFileAtomically(o.output, render); err != nil {
			return err
		}

		// --json and --markdown print the document in addition to the file.
		if !o.markdown && !o.json {
			fmt.Fprintf(out, "%s\n%s\n", display.Printable(r.doc.Lead), o.output)
			return nil
		}
	}

	switch {
	case o.json:
		return command.PrintJSON(out, r.json)
	case o.markdown:
		return page.WriteMarkdown(out, r.doc)
	}
	return page.WriteTerminal(out, r.doc, o.verbose)
}

// writeTable prints the table that --table names.
func writeTable(d *page.Document, o options, out io.Writer) error {
	if o.plot != "" || o.output != "" || o.json {
		return command.Usagef("--table cannot be combined with --plot, --out or --json")
	}

	format := "csv"
	if o.markdown {
		format = "md"
	}
	return printTables(d, []string{o.table}, format, out)
}

// writePlot exports the plot that --plot names.
func writePlot(d *page.Document, o options, out io.Writer) error {
	format := extension(o.output)
	isImage := format == "png" || format == "svg" || format == "pdf"
	if !isImage || o.json || o.markdown {
		return command.Usagef("--plot %s requires --out with a file that ends in .png, .svg or .pdf", o.plot)
	}

	f, err := d.Figure(o.plot)
	if err != nil {
		return command.Usage(err)
	}
	return plotOptions{narrow: o.narrow, dark: o.dark}.write(o.output, out, f)
}

// comparisonDocument is the JSON form of a comparison.
type comparisonDocument struct {
	Format          string `json:"format"`
	WhyIncomparable string `json:"forced,omitempty"`         // why the runs are not comparable, if --force overrode that
	RepeatedPairs   int    `json:"repeated_pairs,omitempty"` // the pairs that were left out because they repeat a run
	// Gate is the regression gate's decision for all runs and metrics: pass, fail or undecided.
	Gate        string             `json:"gate"`
	GateResults []gateResult       `json:"judged"` // the gate's decision for each run and metric
	Comparisons []comparisonResult `json:"shifts"` // the changes from the baseline to each candidate
}

type gateResult struct {
	Run      string `json:"run"`
	Metric   string `json:"of"`       // the metric, such as p99, get.p99 or throughput
	Decision string `json:"decision"` // pass, fail or undecided
	Text     string `json:"text"`
}

type comparisonResult struct {
	BaselineName  string             `json:"a"`     // the name of the baseline
	CandidateName string             `json:"b"`     // the name of the candidate
	Pairs         int                `json:"pairs"` // the number of pairs, or 0 for two single runs
	Points        []percentileResult `json:"points"`
	Throughput    *float64           `json:"throughput_change"`     // the change relative to the baseline; 0.1 means 10 % more
	Interval      *[2]float64        `json:"throughput_interval95"` // the 95 % confidence interval of that change

	// LongestFailoversMS holds the longest failover time of the baseline and of the candidate, if both had faults. A
	// time is null if it is unknown, or if the service did not return.
	LongestFailoversMS *[2]*float64 `json:"failover_ms,omitempty"`
}

type percentileResult struct {
	Percentile float64     `json:"percentile"` // as a fraction, such as 0.99
	Baseline   *float64    `json:"a_us"`       // the baseline's latency; null if infinite or unknown
	Candidate  *float64    `json:"b_us"`       // the candidate's latency; null if infinite or unknown
	Change     *float64    `json:"change"`     // the change relative to the baseline; 0.1 means 10 % more
	Interval   *[2]float64 `json:"interval95"` // the 95 % confidence interval of that change
}

// comparisonJSON returns a comparison in format headroom-compare/1.
func comparisonJSON(r *diff.Result) comparisonDocument {
	overall, evaluations := r.Gate()
	doc := comparisonDocument{
		Format:          "headroom-compare/1",
		WhyIncomparable: r.Forced,
		RepeatedPairs:   r.Repeated,
		Gate:            string(overall),
		GateResults:     []gateResult{},
	}
	for _, e := range evaluations {
		doc.GateResults = append(doc.GateResults, gateResult{e.Run, e.Of, string(e.Decision), e.Text})
	}

	for _, s := range r.Shifts {
		comparison := comparisonResult{
			BaselineName:  s.A,
			CandidateName: s.B,
			Pairs:         s.Pairs,
			Points:        []percentileResult{},
			Throughput:    numeric.FiniteOrNil(s.Rate.Change),
			Interval:      intervalOf(s.Rate),
		}
		if a, b, ok := s.LongestFailoversMS(); ok {
			comparison.LongestFailoversMS = &[2]*float64{numeric.FiniteOrNil(a), numeric.FiniteOrNil(b)}
		}
		for _, d := range s.Points {
			if d.Supported {
				comparison.Points = append(comparison.Points, percentileResult{d.P, numeric.FiniteOrNil(d.A), numeric.FiniteOrNil(d.B),
					numeric.FiniteOrNil(d.Change), intervalOf(d)})
			}
		}
		doc.Comparisons = append(doc.Comparisons, comparison)
	}
	return doc
}

func intervalOf(d diff.Difference) *[2]float64 {
	if !d.HasInterval() {
		return nil
	}
	return &[2]float64{d.ChangeLo, d.ChangeHi}
}

// runTrend shows runs over time. The arguments are run folders, or one folder that contains them.
func runTrend(paths []string, o options, out io.Writer) error {
	dirs := paths
	if len(paths) == 1 && !hasFile(paths[0], "run.json") {
		var err error
		if dirs, err = appendRunFolders(nil, paths[0], maxRunFolderDepth); err != nil {
			return err
		}
	}

	if len(dirs) < 2 {
		return fmt.Errorf("a trend needs at least two run folders, %s has %d", strings.Join(paths, " "), len(dirs))
	}
	if len(dirs) > maxComparedRuns {
		return command.Usagef("at most %d runs, not %d", maxComparedRuns, len(dirs))
	}

	d, err := diff.Trend(dirs)
	if err != nil {
		return err
	}
	return writeReport(report{doc: d}, o, out)
}

// maxRunFolderDepth is the number of levels below a folder in which trend searches for runs.
const maxRunFolderDepth = 3

// appendRunFolders appends the folders that contain a run.json to found. It searches dir and up to depth levels below it.
// It stops at one folder more than maxComparedRuns, so that the caller can detect that there are too many.
func appendRunFolders(found []string, dir string, depth int) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if hasFile(dir, "run.json") {
		return append(found, dir), nil
	}

	for _, e := range entries {
		if e.IsDir() && depth > 0 && len(found) <= maxComparedRuns {
			found, err = appendRunFolders(found, filepath.Join(dir, e.Name()), depth-1)
			if err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}
