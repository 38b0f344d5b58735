package program

import (
	"os"
	"path/filepath"

	"headroom/planner/planfile"
	"headroom/reports/capacity"
	"headroom/reports/internal/studies"
	"headroom/reports/loadtest"
	"headroom/reports/page"
)

// loadDocument returns the report of a plan file, or of the folder of a run, study or sizing job.
func loadDocument(path string) (*page.Document, error) {
	if isPlan(path) {
		return capacity.Open(planfile.ResultPath(path))
	}
	return loadtest.Open(path)
}

// isPlan reports whether path is a plan file or a folder of headroom-planner size.
func isPlan(path string) bool {
	return hasFile(filepath.Split(planfile.ResultPath(path))) && !hasFile(path, "run.json") && !studies.IsStudy(path)
}

// hasFile reports whether dir holds the file name.
func hasFile(dir, name string) bool {
	info, err := os.Stat(filepath.Join(dir, name))
	return err == nil && info.Mode().IsRegular()
}
