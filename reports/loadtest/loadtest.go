// Package loadtest prints the results of the load generator. It renders the same documents as headroom-reports, so the
// terminal and the HTML report agree.
package loadtest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/runs"
	"headroom/reports/internal/stats"
	"headroom/reports/internal/studies"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/junit"
)

// Print writes the first screen of a result, or with verbose all its tables and checks. doc points to the
// result.Summary of a run or to the document of a study. dir is the result's folder, or empty if it has none.
func Print(w io.Writer, dir string, doc any, verbose bool) (err error) {
	var d *page.Document
	switch summary, isRun := doc.(*result.Summary); {
	case isRun && verbose:
		d = runs.Document(runStats(dir, summary))
	case isRun:
		d = runs.Opening(runStats(dir, summary))
	default:
		if d, err = studies.Build(dir, doc); err != nil {
			return err
		}
	}

	if dir != "" {
		d.Digest.Report = ReportCommand(dir)
	}
	return page.WriteTerminal(w, d, verbose)
}

// Open returns the report of the run or study in dir.
func Open(dir string) (*page.Document, error) {
	if d, err := studies.Document(dir); !errors.Is(err, fs.ErrNotExist) {
		return d, err
	}
	f, err := stats.Open(dir)
	if err != nil {
		return nil, err
	}
	return runs.Document(f), nil
}

// ReadChecks returns the checks of the run or study in dir, or none if it cannot be read.
func ReadChecks(dir string) []junit.TestCase {
	d, err := Open(dir)
	if err != nil {
		return nil
	}
	return d.TestCases()
}

// runStats combines a summary with its folder. The summary is printed even if a full disk left the folder unreadable.
func runStats(dir string, s *result.Summary) *stats.RunStats {
	f, err := stats.Open(dir)
	if err != nil {
		return stats.Derive(&result.Run{Dir: dir, Summary: *s})
	}
	return f
}

// ReportCommand returns the shell command that writes the HTML report of the result at path.
func ReportCommand(path string) string {
	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	return display.ShellQuote("headroom-reports", "show", path, "-o", "report.html")
}

// PrintChecks writes a line for each verdict, the most severe first. It serves commands that measured nothing.
func PrintChecks(w io.Writer, list []result.Verdict) {
	for _, v := range runs.Checks(result.SortedBySeverity(list)) {
		fmt.Fprintln(w, v.Line())
	}
}
