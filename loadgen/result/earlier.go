package result

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxEarlierResults is the maximum number of earlier results (dir.1, dir.2, …) that MoveEarlierResult keeps for one folder.
const maxEarlierResults = 10_000

// EarlierResult is a result that MoveEarlierResult has moved out of the way. The zero value means that there was none.
type EarlierResult struct {
	dir, movedTo string
	replace      bool
}

// MoveEarlierResult frees dir for a new result. If dir holds measurements, it is renamed to the first free
// name of dir.1, dir.2 and so on. The caller must call RestoreOrCommit after the attempt at a new result.
// If replace is set, the earlier result is kept only until the new one exists.
func MoveEarlierResult(dir string, replace bool) (EarlierResult, error) {
	dir = filepath.Clean(dir)
	if !hasMeasurements(dir) {
		return EarlierResult{}, nil
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil && replace {
		dir = target // move the symbolic link's target, and keep the link
	}
	kept, err := unusedName(dir)
	if err != nil {
		return EarlierResult{}, err
	}
	if err := os.Rename(dir, kept); err != nil {
		if replace { // a mount point or the working directory cannot be renamed, so overwrite it in place
			return EarlierResult{}, nil
		}
		return EarlierResult{}, fmt.Errorf("keep the earlier result in %s: %w", dir, err)
	}
	return EarlierResult{dir: dir, movedTo: kept, replace: replace}, nil
}

func unusedName(dir string) (string, error) {
	for n := 1; n <= maxEarlierResults; n++ {
		name := fmt.Sprintf("%s.%d", dir, n)
		if _, err := os.Lstat(name); errors.Is(err, os.ErrNotExist) {
			return name, nil
		}
	}
	return "", fmt.Errorf("%s has %d earlier results beside it: remove some", dir, maxEarlierResults)
}

// RestoreOrCommit moves the earlier result back if nothing was measured since MoveEarlierResult. Otherwise the earlier result
// keeps its new name, or is removed if replace was set. The note, which may be empty, tells the user where the
// results are.
func (e EarlierResult) RestoreOrCommit() (note string, err error) {
	switch {
	case e.movedTo == "":
		return "", nil
	case !hasMeasurements(e.dir):
		return e.restore()
	case e.replace:
		return "", replaceResult(e.movedTo, e.dir)
	}
	return fmt.Sprintf("the earlier result in %s is kept as %s (--replace removes it)", e.dir, e.movedTo), nil
}

// restore moves the earlier result back after an attempt that measured nothing.
func (e EarlierResult) restore() (note string, err error) {
	logsDir, err := discardAttempt(e.dir)
	if err == nil {
		err = os.Rename(e.movedTo, e.dir)
	}
	if err != nil {
		return "", fmt.Errorf("the earlier result is in %s: %w", e.movedTo, err)
	}

	note = "nothing was measured, so the earlier result stays in " + e.dir
	if logsDir != "" {
		note += "; the nodes' logs are in " + logsDir
	}
	return note, nil
}

// discardAttempt removes the folder of a failed attempt. If the folder has node logs, which may explain the failure, it is
// renamed instead, and discardAttempt returns their new place.
func discardAttempt(dir string) (logsDir string, err error) {
	if logs, _ := fs.Glob(os.DirFS(dir), nodesDir+"/*.log"); len(logs) == 0 {
		return "", os.RemoveAll(dir)
	}

	name, err := unusedName(dir + ".failed")
	if err != nil {
		return "", err
	}
	return filepath.Join(name, nodesDir), os.Rename(dir, name)
}

// replaceResult removes the result in old. Files that the user has added move to the same place in dir.
func replaceResult(old, dir string) error {
	if exists(old, seriesFile) {
		if err := removeRun(old); err != nil {
			return err
		}
	}

	entries, err := os.ReadDir(old)
	for _, entry := range entries {
		from, to := filepath.Join(old, entry.Name()), filepath.Join(dir, entry.Name())
		_, statErr := os.Lstat(to)
		isSuperseded := statErr == nil || slices.Contains(resultFiles, entry.Name())
		switch {
		case entry.IsDir():
			err = errors.Join(err, replaceResult(from, to))
		case isSuperseded:
			err = errors.Join(err, os.Remove(from))
		default:
			err = errors.Join(err, os.MkdirAll(dir, 0o755), os.Rename(from, to))
		}
	}
	if err != nil {
		return err
	}
	return os.Remove(old)
}

// resultFiles lists the main documents of runs and studies. Each result folder has one of them.
var resultFiles = []string{runFile, KneeFile, OverloadFile, CalibrateFile, MatrixFile, SurveyFile, ComparisonFile, "device.json"}

// hasMeasurements reports whether dir holds measurements: a run with operations, or a study with steps,
// finished or not. A run or study that failed before it measured anything does not count.
func hasMeasurements(dir string) bool {
	if slices.ContainsFunc(resultFiles, func(name string) bool { return listsMeasurements(dir, name) }) {
		return true
	}

	// A study that was interrupted in its first step lists nothing, but the run of that step may have measurements.
	if exists(dir, OverloadFile) && hasMeasurements(filepath.Join(dir, "run")) {
		return true
	}
	if exists(dir, KneeFile) {
		probes, _ := os.ReadDir(filepath.Join(dir, "runs"))
		return slices.ContainsFunc(probes, func(p fs.DirEntry) bool { return hasMeasurements(filepath.Join(dir, "runs", p.Name())) })
	}

	// A run that was killed has no totals in run.json, but may have rows in series.csv.
	var run struct{ Incomplete bool }
	err := readJSON(filepath.Join(dir, runFile), &run)
	wasKilled := run.Incomplete || errors.Is(err, os.ErrNotExist)
	series, err := os.Stat(filepath.Join(dir, seriesFile))
	headerBytes := int64(len(strings.Join(seriesHeader, ",") + "\n"))
	return wasKilled && err == nil && series.Size() > headerBytes
}

// listsMeasurements reports whether the named one of resultFiles in dir lists a measurement.
func listsMeasurements(dir, name string) bool {
	var doc struct {
		Operations                            map[string]struct{ Count int64 }
		Probes, Rows, Slices, Cells, Searched []any
		Devices                               []string // the folders of a set of devices
		Profile                               any      // the profile file of a device qualification
	}
	err := readJSON(filepath.Join(dir, name), &doc)

	// A run that ends in its warm-up lists operations with a count of zero.
	for _, op := range doc.Operations {
		if op.Count > 0 {
			return true
		}
	}

	hasSteps := err == nil && len(doc.Probes)+len(doc.Rows)+len(doc.Slices)+len(doc.Cells)+len(doc.Searched) > 0
	hasMeasuredDevice := len(doc.Devices) > 0 && hasMeasurements(filepath.Join(dir, "device1"))
	return hasSteps || hasMeasuredDevice || doc.Profile == ProfileFile
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}
