// Package studies builds the report of a study, which consists of several runs: a survey, a live comparison, a rate
// search, a matrix, an overload test, a device qualification or the calibration of a generator.
//
// Each kind has its own file format, which this package converts to one type, Study, with one page. A conversion
// copies the figures and the verdicts of the file, and derives none. If a study found no result, the first sentence
// of its report says so.
//
// Start reading at Study, then Study.Page.
package studies

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

// Study is a study of any kind.
type Study struct {
	Kind         Kind
	Steps        []Step
	result.Study // the verdicts, and the conditions of the study

	Lead       string // the result in one sentence, without a full stop
	KeyNumbers page.KeyNumbers
	MeetsLimit bool        // the result rests on a limit that the target could have missed
	facts      page.Digest // only its Facts are set
	footnote   string      // follows the table of the steps on the page

	// addSections adds the charts and texts of the kind, around the table of the steps. It may be nil.
	addSections func(d *page.Document, steps *page.Table) error
}

// Kind describes how the page names a kind of study and its steps.
type Kind struct {
	Title        string
	table, label string   // the name and the label of the table of the steps
	names        []string // the headers of Step.Names
	percentiles  []string // the percentiles of Step.Latency that the table shows
	details      []string // the headers of Step.Details
	notInDigest  []string // the headers of the details that the first screen omits
	// digestSteps limits the first screen to the last steps, which are the closest to the result. Zero shows all.
	digestSteps int
}

// Step is one load of a study.
type Step struct {
	Names             []page.Cell // the cells that identify the step
	Offered, Achieved page.Cell
	Latency           *result.Percentiles // nil if the step has no meaningful latency
	Details           []page.Cell
	Outcome           page.Cell
	Reason            string // the reason for the outcome
	Dir               string // the run folder, relative to the study's
}

// studyFile describes the file of one kind of study.
type studyFile struct {
	name, format string
	document     any // points to an empty document
}

// findStudy returns the path and the description of the file of the study at path, which is a folder or that file.
func findStudy(path string) (file string, _ studyFile, found bool) {
	format := result.FormatOf(path)
	for _, f := range []studyFile{
		{devicefile.FileName, devicefile.Format, &devicefile.Document{}},
		{result.KneeFile, result.KneeFormat, &result.Knee{}},
		{result.OverloadFile, result.OverloadFormat, &result.Overload{}},
		{result.MatrixFile, result.MatrixFormat, &result.Matrix{}},
		{result.CalibrateFile, result.CalibrateFormat, &result.Calibration{}},
		{result.SurveyFile, result.SurveyFormat, &result.Survey{}},
		{result.ComparisonFile, result.ComparisonFormat, &result.Comparison{}},
	} {
		if f.format == format {
			return path, f, true
		}

		file := filepath.Join(path, f.name)
		if f.name == result.ComparisonFile && result.FormatOf(file) == "" {
			continue // the planner writes a file of the same name
		}
		if _, err := os.Stat(file); err == nil {
			return file, f, true
		}
	}
	return "", studyFile{}, false
}

// IsStudy reports whether path is the folder or the JSON document of a study.
func IsStudy(path string) bool {
	_, _, found := findStudy(path)
	return found
}

// Read returns the folder of the study at path, and a pointer to its document. The error is fs.ErrNotExist if there is none.
func Read(path string) (dir string, document any, _ error) {
	file, f, found := findStudy(path)
	if !found {
		return "", nil, fmt.Errorf("%s holds no study: %w", path, fs.ErrNotExist)
	}
	dir = filepath.Dir(file)
	return dir, f.document, result.ReadStudy(dir, filepath.Base(file), f.format, f.document)
}

// New converts the document of a study whose runs are in dir. document is a pointer, such as a *result.Knee.
func New(dir string, document any) (*Study, error) {
	switch d := document.(type) {
	case *devicefile.Document:
		return deviceStudy(dir, d)
	case *result.Knee:
		return kneeStudy(d), nil
	case *result.Overload:
		return overloadStudy(dir, d), nil
	case *result.Matrix:
		return matrixStudy(d), nil
	case *result.Calibration:
		return calibrationStudy(d), nil
	case *result.Survey:
		return surveyStudy(dir, d), nil
	case *result.Comparison:
		return comparisonStudy(d), nil
	}
	return nil, fmt.Errorf("%T is not the document of a study", document)
}

// Document reads the study at path and returns its report.
func Document(path string) (*page.Document, error) {
	dir, document, err := Read(path)
	if err != nil {
		return nil, err
	}
	return Build(dir, document)
}

// Build returns the report of a study's document; see New.
func Build(dir string, document any) (*page.Document, error) {
	s, err := New(dir, document)
	if err != nil {
		return nil, err
	}
	return s.Page()
}

// runFolder joins dir with sub, a path from the study's document. The document is not trusted, so a path that leaves
// dir is ignored.
func runFolder(dir, sub string) string {
	if !filepath.IsLocal(sub) {
		return dir
	}
	return filepath.Join(dir, sub)
}

// openRun reads the run that the study's page shows. Any damage to that run becomes a verdict of the study.
func (s *Study) openRun(dir string) (*stats.RunStats, error) {
	f, err := stats.Open(dir)
	if err != nil {
		return nil, err
	}
	if v := f.Run.Summary.Damage(); v != nil {
		s.Verdicts = append(slices.Clip(s.Verdicts), *v)
	}
	return f, nil
}
