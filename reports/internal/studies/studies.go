// Package studies builds the reports of studies that consist of several runs: the survey, the live comparison,
// the rate search, the matrix of device types and workloads, the overload test, the device qualification and the
// calibration of a generator. It computes no statistics beyond those in the study's document.
//
// Each rate is shown with its bottleneck and its uncertainty. If a study found no result, the
// first sentence of its report says so.
package studies

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// studyKind describes the document of one kind of study.
type studyKind struct {
	file, format string
	document     any // points to an empty document
}

// studyKinds returns the kinds of study, in the order in which their files are looked for.
func studyKinds() []studyKind {
	return []studyKind{
		{devicefile.FileName, devicefile.Format, &devicefile.Document{}},
		{result.KneeFile, result.KneeFormat, &result.Knee{}},
		{result.OverloadFile, result.OverloadFormat, &result.Overload{}},
		{result.MatrixFile, result.MatrixFormat, &result.Matrix{}},
		{result.CalibrateFile, result.CalibrateFormat, &result.Calibration{}},
		{result.SurveyFile, result.SurveyFormat, &result.Survey{}},
		{result.ComparisonFile, result.ComparisonFormat, &result.Comparison{}},
	}
}

// findStudy returns the file and the kind of the study at path, which is a folder or a JSON document.
func findStudy(path string) (file string, kind studyKind, found bool) {
	format := result.FormatOf(path)
	for _, k := range studyKinds() {
		if k.format == format {
			return path, k, true
		}

		file := filepath.Join(path, k.file)
		if k.file == result.ComparisonFile && result.FormatOf(file) == "" {
			continue // the planner writes a file of the same name
		}
		if _, err := os.Stat(file); err == nil {
			return file, k, true
		}
	}
	return "", studyKind{}, false
}

// IsStudy reports whether path is the folder or the JSON document of a study.
func IsStudy(path string) bool {
	_, _, found := findStudy(path)
	return found
}

// Read returns the folder of the study at path, and a pointer to its document. The error is fs.ErrNotExist if there is none.
func Read(path string) (dir string, document any, _ error) {
	file, k, found := findStudy(path)
	if !found {
		return "", nil, fmt.Errorf("%s holds no study: %w", path, fs.ErrNotExist)
	}
	dir = filepath.Dir(file)
	return dir, k.document, result.ReadStudy(dir, filepath.Base(file), k.format, k.document)
}

// Document reads the study at path and returns its report.
func Document(path string) (*page.Document, error) {
	dir, document, err := Read(path)
	if err != nil {
		return nil, err
	}
	return Build(dir, document)
}

// Build returns the report of a study whose runs are in dir. study points to its document, such as a result.Knee.
func Build(dir string, study any) (*page.Document, error) {
	switch s := study.(type) {
	case *devicefile.Document:
		return deviceDocument(dir, (*deviceResult)(s))
	case *result.Knee:
		return kneeDocument(dir, s), nil
	case *result.Overload:
		return overloadDocument(dir, s), nil
	case *result.Matrix:
		return matrixDocument(s), nil
	case *result.Calibration:
		return calibrationDocument(s), nil
	case *result.Survey:
		return surveyDocument(dir, s), nil
	case *result.Comparison:
		return comparisonDocument(s), nil
	}
	return nil, fmt.Errorf("%T is not the document of a study", study)
}

// beginDocument starts the report of a study with its title, its result and its verdict. status is the study's own
// finding, which an interruption or a failed check overrides.
func beginDocument(title, lead string, status runs.Status, s result.Study) *page.Document {
	d := &page.Document{
		Kind:   "Headroom study report",
		Title:  title,
		Lead:   lead + ".",
		Footer: "Study " + s.ID + ". The tables name the folders of its runs.",
	}
	var parts []string
	if s.Workload.Name != "" {
		d.Title += ": " + s.Workload.Name
	}
	if !s.Started.IsZero() {
		parts = append(parts, s.Started.UTC().Format("2 January 2006 15:04 UTC"))
	}
	if s.SpentSec > 0 {
		parts = append(parts, "took "+display.MeasuredSeconds(s.SpentSec))
	}
	if s.Clients != nil {
		parts = append(parts, s.Clients.DescribeSettings())
	}
	d.Meta = strings.Join(parts, " · ")

	switch decision, _ := s.Conclude(); {
	case s.Interrupted:
		status = runs.Interrupted
	case decision == result.GateFail:
		status = runs.Failed
	case decision == result.GateUndecided && status != runs.Failed:
		status = runs.Undecided
	}
	runs.Conclude(d, status, studyVerdicts(s))
	return d
}

// studyVerdicts returns the verdicts of a study, the most severe first.
func studyVerdicts(s result.Study) []result.Verdict {
	list := slices.Clone(s.Verdicts)
	if s.Interrupted && !runs.HasRule(list, result.RuleInterrupted) {
		list = append(list, result.Verdict{
			Rule:  result.RuleInterrupted,
			Level: result.Warn,
			Text:  "the study was stopped early, so its results are partial",
		})
	}
	return result.SortedBySeverity(list)
}

// endDocument appends the checks, the environment and the command.
func endDocument(d *page.Document, s result.Study) *page.Document {
	if s.Clients != nil {
		d.Digest.AddFact("Clients", s.Clients.DescribeSettings())
	}
	d.Add("verdicts", "Checks", append(page.VerdictBlocks(runs.Checks(studyVerdicts(s))), runs.MethodNote)...)
	d.Add("environment", "Environment", environmentBlock(s.Machine))
	d.Add("commands", "Commands", commandBlock(s.Command))
	return d
}

func environmentBlock(e result.Environment) page.Block {
	if t := runs.EnvironmentTable(e); t != nil {
		return t
	}
	return page.Placeholder("The environment was not recorded.")
}

func commandBlock(words []string) page.Block {
	if len(words) == 0 {
		return page.Placeholder("The command was not recorded.")
	}
	return page.Code(page.FormatCommand(words))
}

// formatSLO prints an SLO: p99 of all operations within 2 ms.
func formatSLO(list []result.Limit) string {
	var out []string
	for _, l := range list {
		out = append(out, runs.DescribeTarget(l))
	}
	return strings.Join(out, ", ")
}

// confidenceInterval returns the confidence interval of a percentile and its level, or an empty level if there is
// none. It prefers the bootstrap interval, which allows for autocorrelation, to the one from order statistics.
func confidenceInterval(p result.Percentiles, name string) (lo, hi float64, confidence string) {
	for _, x := range []struct {
		of string
		m  map[string][2]*float64
	}{{"95%", p.BootstrapCI95}, {"99%", p.CI99}} {
		if ci, has := x.m[name]; has && ci[0] != nil {
			if ci[1] == nil {
				return *ci[0], math.Inf(1), x.of
			}
			return *ci[0], *ci[1], x.of
		}
	}
	return 0, 0, ""
}

func formatRate(v float64) string { return display.Rate(v) + " ops/s" }

// formatCSVNumber prints a number for CSV.
func formatCSVNumber(v float64) string {
	if !numeric.IsFinite(v) {
		return ""
	}
	return fmt.Sprintf("%g", math.Round(v*1000)/1000)
}

// joinWithinDir joins dir with sub, a path from the study's document. The document is not trusted, so a
// path that leaves dir is rejected.
func joinWithinDir(dir, sub string) (string, bool) {
	if sub == "" || !filepath.IsLocal(sub) {
		return "", false
	}
	return filepath.Join(dir, sub), true
}

func rateValueCell(v float64) page.Cell {
	return page.Cell{Text: formatRate(v), Raw: formatCSVNumber(v)}
}

// latencyRow returns a bar from p50 to p99, with a dot at p99.
func latencyRow(label string, p50, p99 float64) chart.Row {
	return chart.Row{Label: label, Text: display.Micros(p99),
		Bars: []chart.Bar{{From: p50, To: p99, Color: chart.BlueTint}}, Dots: []chart.Dot{{At: p99, Color: chart.Blue}}}
}
