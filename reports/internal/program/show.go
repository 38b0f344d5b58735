package program

import (
	"fmt"
	"io"
	"strings"

	"headroom/planner/planfile"
	"headroom/reports/capacity"
	"headroom/reports/loadtest"
	"headroom/reports/page"
	"headroom/workloads/command"
	"headroom/workloads/display"
)

const showHelp = "Without -o, the result is printed as text. The extension of -o selects the format:\n\n" +
	".html or .md for the whole report, and .xml for its checks as JUnit XML;\n\n" +
	".png or .svg for one plot, and .pdf or a directory, such as plots/, for several;\n\n" +
	".csv or .md for tables, which are printed as CSV without -o."

// runShow writes a result in the format that --out selects. words[0] is the path of the result. Any further words name
// the plots or tables to write instead of the whole result.
func runShow(words []string, o options, out io.Writer) error {
	if o.output == "-" {
		o.output = ""
	}

	path, names := words[0], words[1:]
	if o.output == "" && len(names) == 0 && isPlan(path) {
		return printPlan(path, o, out)
	}

	d, err := loadDocument(path)
	if err != nil {
		return err
	}

	if len(names) > 0 && d.Caveat != "" { // a CSV file has no place for it
		fmt.Fprintln(o.stderr, "warning: "+display.Printable(d.Caveat))
	}

	format := extension(o.output)
	isFolder := isDir(o.output) || strings.HasSuffix(o.output, "/")
	switch {
	case o.output == "" && len(names) == 0:
		if d.Digest != nil {
			d.Digest.Report = loadtest.ReportCommand(path)
		}
		return page.WriteTerminal(out, d, o.verbose)
	case o.output == "":
		return printTables(d, names, "csv", out)
	case isFolder, format == "png", format == "svg", format == "pdf":
		return exportPlots(d, names, plotOptions{output: o.output, narrow: o.narrow, dark: o.dark}, out)
	case format == "csv" && len(names) == 0:
		return command.Usagef("-o needs a TABLE, one of:%s", listTables(d))
	case format == "csv", format == "md" && len(names) > 0:
		return writeFileAtomically(o.output, func(w io.Writer) error { return printTables(d, names, format, w) })
	case len(names) > 0:
		return command.Usagef("-o %s: a plot needs a .png, .svg or .pdf file, and a table a .csv or .md file", o.output)
	case format == "html", format == "htm", format == "md", format == "xml":
		return writeDocument(d, o.output, out)
	}
	return command.Usagef("-o %s: want a .html, .md, .xml, .csv, .png, .svg or .pdf file, or a directory that ends in /", o.output)
}

// printPlan prints a saved plan as headroom-planner did.
func printPlan(path string, o options, out io.Writer) error {
	in, err := capacity.Load(planfile.ResultPath(path))
	if err != nil {
		return err
	}
	return page.WritePlainText(out, capacity.Output(in, capacity.OptionalSections{Verbose: o.verbose}))
}

// listTables returns the name and the label of each table, each after a line break.
func listTables(d *page.Document) string {
	var list strings.Builder
	for _, t := range d.Tables() {
		fmt.Fprintf(&list, "\n%-14s %s", t.Name, t.Label)
	}
	return list.String()
}
