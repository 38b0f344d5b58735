package program

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/reports/capacity"
	"headroom/reports/page"
	"headroom/workloads/command"
)

// reportRenderer returns the renderer that a file's extension selects, or nil if the file is for JSON.
func reportRenderer(path string) func(io.Writer, *page.Document) error {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".html", ".htm":
		return page.WriteHTML
	case ".md":
		return page.WriteMarkdown
	}
	return nil
}

// unsupportedFormats lists the extensions of documents that a user may expect, and that JSON would not satisfy.
var unsupportedFormats = strings.Fields(".pdf .doc .docx .xls .xlsx .ppt .pptx .csv .png .jpg .svg")

// checkOutput returns an error if the --out file cannot be written. Only a table of systems has a CSV form.
func (o *options) checkOutput(mayBeTable bool) error {
	isTable := mayBeTable && isCSV(o.output)
	if ext := strings.ToLower(filepath.Ext(o.output)); slices.Contains(unsupportedFormats, ext) && !isTable {
		return command.Usagef("--out: want a .html, .md or .json file, not %s; a browser prints the HTML report as PDF", ext)
	}
	return checkWritable(o.output)
}

// writeOutput writes the --out file, if the flag is set. writeJSON writes a plan or a comparison to a path. A
// report is rendered from a temporary JSON file, so that headroom-reports would produce the same report.
func (o *options) writeOutput(writeJSON func(path string) error) error {
	if o.output == "" {
		return nil
	}
	if reportRenderer(o.output) == nil {
		return writeJSON(o.output)
	}
	dir, err := os.MkdirTemp("", "headroom-plan-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, planfile.PlanFile)
	if err := writeJSON(file); err != nil {
		return err
	}
	return renderReport(file, o.output)
}

// renderReport writes the report of a plan or a comparison to path, in the format of its extension.
func renderReport(file, path string) error {
	doc, err := capacity.Open(file)
	if err != nil {
		return err
	}
	var report bytes.Buffer
	if err := reportRenderer(path)(&report, doc); err != nil {
		return err
	}
	return os.WriteFile(path, report.Bytes(), 0o644)
}

// outputLines returns the lines that name the --out file, if the flag is set. forJSON holds those for a JSON file.
func (o *options) outputLines(forJSON ...string) []string {
	switch {
	case o.output == "":
		return nil
	case reportRenderer(o.output) != nil:
		return []string{"report: " + o.output}
	}
	return forJSON
}

// deployLine returns the next step for a plan that was written to a file, or "" if its store has none.
func deployLine(p *planfile.Plan, file string) string {
	if command := capacity.DeployCommand(p, file); command != "" {
		return "deploy it: " + command
	}
	return ""
}

// writeComparison writes a comparison to the --out file. For JSON, it also writes each store's plan to the same directory.
func (o *options) writeComparison(c *planfile.StoreComparison, inputs []plan.Input, plans []*planfile.Plan) error {
	if reportRenderer(o.output) != nil { // the caller's comparison must not name temporary files
		c = new(*c)
		c.Stores = slices.Clone(c.Stores)
	}
	return o.writeOutput(func(path string) error {
		for i, p := range plans {
			own := strings.TrimSuffix(path, ".json") + "-" + inputs[i].Store.String() + ".json"
			if err := p.Write(own); err != nil {
				return err
			}
			c.Stores[i].Plan = filepath.Base(own)
		}
		return c.Write(path)
	})
}
