// Package studies builds the reports of studies that consist of several runs: the rate search,
// the matrix of device types and workloads, the overload test, the device qualification and the
// calibration of a generator. It computes no statistics beyond those in the study's document.
//
// Each rate is shown with its bottleneck and its uncertainty. If a study found no result, the
// first sentence of its report says so.
package studies

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// StudyFiles are the documents that make a folder a study, in the order in which
// they are looked for.
var StudyFiles = []string{devicefile.FileName, result.KneeFile, result.OverloadFile, result.MatrixFile, result.CalibrateFile}

// Document reads the study in dir and returns its report. The error is
// fs.ErrNotExist when dir holds no study.
func Document(dir string) (*page.Document, error) {
	var dev deviceResult
	if err := result.ReadStudy(dir, devicefile.FileName, devicefile.Format, &dev); !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, err
		}
		return deviceDocument(dir, &dev)
	}
	var knee result.Knee
	if err := result.ReadStudy(dir, result.KneeFile, result.KneeFormat, &knee); !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, err
		}
		return kneeDocument(dir, &knee), nil
	}
	var over result.Overload
	if err := result.ReadStudy(dir, result.OverloadFile, result.OverloadFormat, &over); !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, err
		}
		return overloadDocument(dir, &over), nil
	}
	var matrix result.Matrix
	if err := result.ReadStudy(dir, result.MatrixFile, result.MatrixFormat, &matrix); !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, err
		}
		return matrixDocument(&matrix), nil
	}
	var cal result.Calibration
	err := result.ReadStudy(dir, result.CalibrateFile, result.CalibrateFormat, &cal)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s holds no study (%s): %w", dir, strings.Join(StudyFiles, ", "), fs.ErrNotExist)
	}
	if err != nil {
		return nil, err
	}
	return calibrationDocument(&cal), nil
}

// beginDocument starts the report of a study with its title, its result and its failed checks.
func beginDocument(title, lead string, s result.Study) *page.Document {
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
	failures := studyVerdicts(s).Failures()
	if len(failures) > 0 {
		d.Stamp = "Failed"
	}
	d.AddWithLayout(page.NoCard, "alerts", "Failed checks", failures)
	return d
}

// studyVerdicts returns the verdicts of a study, the most severe first.
func studyVerdicts(s result.Study) page.Verdicts {
	list := slices.Clone(s.Verdicts)
	if s.Interrupted {
		list = append(list, result.Verdict{
			Rule:  result.RuleInterrupted,
			Level: result.Warn,
			Text:  "the study was stopped early, so its results are partial",
		})
	}
	return runs.Checks(result.SortedBySeverity(list))
}

// endDocument appends the checks, the environment and the command.
func endDocument(d *page.Document, s result.Study) *page.Document {
	d.Add("verdicts", "Checks", append(page.VerdictBlocks(studyVerdicts(s)), runs.MethodNote)...)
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
