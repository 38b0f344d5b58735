package program

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/workloads/command"
	"headroom/workloads/junit"
)

// writeFileAtomically writes the output of f to a temporary file and renames it, so that a full disk leaves
// no partial file.
func writeFileAtomically(path string, f func(io.Writer) error) error {
	var buf bytes.Buffer
	if err := f(&buf); err != nil {
		return err
	}

	// A device or a pipe is written in place. A link is replaced, not followed, because a run folder may come from anyone.
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		isLink := info.Mode()&os.ModeSymlink != 0
		if !isLink || strings.HasPrefix(filepath.Clean(path), "/dev/") { // /dev/stdout is a link
			return os.WriteFile(path, buf.Bytes(), 0o644)
		}
	}

	// The temporary name may be a link too, so the file must be a new one.
	tmp := path + ".tmp"
	_ = os.Remove(tmp) // if it remains, OpenFile fails
	file, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}

	_, err = buf.WriteTo(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// extension returns the extension of path, in lower case and without the dot.
func extension(path string) string {
	return strings.TrimPrefix(strings.ToLower(filepath.Ext(path)), ".")
}

// rendererFor returns a function that writes d in the format of path's extension, or else as HTML. failure is the
// verdict for JUnit XML.
func rendererFor(path string, d *page.Document, failure error) func(io.Writer) error {
	return func(w io.Writer) error {
		switch extension(path) {
		case "md":
			return page.WriteMarkdown(w, d)
		case "xml":
			_, err := w.Write(junit.Format(d.Kind, failure, d.TestCases()))
			return err
		}
		return page.WriteHTML(w, d)
	}
}

// writeDocument writes the whole report to the file output, and prints its path.
func writeDocument(d *page.Document, output string, out io.Writer) error {
	if err := writeFileAtomically(output, rendererFor(output, d, d.Failure())); err != nil {
		return err
	}
	fmt.Fprintln(out, output)
	return nil
}

// plotOptions holds the options for exporting a plot.
type plotOptions struct {
	output       string // a file or a directory
	narrow, dark bool
	caveat       string // precedes each caption
}

// exportPlots exports the named plots, or all plots if there are no names.
func exportPlots(d *page.Document, names []string, p plotOptions, out io.Writer) error {
	var list []*page.Figure
	for _, n := range names {
		f, err := d.Figure(n)
		if err != nil {
			return command.Usage(err)
		}
		list = append(list, f)
	}
	if len(names) == 0 {
		list = d.Figures()
	}

	p.caveat = d.Caveat

	// --out names a file if one file can hold the plots, and otherwise a directory.
	dir := p.output
	switch ext := extension(dir); {
	case isDir(dir) || strings.HasSuffix(dir, "/") || len(list) == 0:
	case len(list) == 1 || ext == "pdf":
		return p.write(p.output, out, list...)
	case ext == "png" || ext == "svg":
		return command.Usagef("-o %s: the file can hold only one plot; name one PLOT, such as %s, or a directory", dir, list[0].Name)
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, f := range list {
		// A run folder may come from anyone, so a name in it must not lead to another directory.
		name := strings.ReplaceAll(filepath.ToSlash(f.Name), "/", "-")
		if err := p.write(filepath.Join(dir, name+".png"), out, f); err != nil {
			return err
		}
	}
	return nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// write writes figures to a .png, .svg or .pdf file and prints its path. Only a PDF file can hold more than one.
func (p plotOptions) write(path string, out io.Writer, figures ...*page.Figure) error {
	var pics chart.Pictures
	for _, f := range figures {
		pic := chart.ExportedFigure{Figure: f.Wide, Caption: strings.TrimSpace(p.caveat + " " + f.Caption), Dark: p.dark}
		if p.narrow {
			pic.Figure = f.Narrow
		}
		pics = append(pics, pic)
	}

	writers := map[string]func(io.Writer) error{"png": pics[0].PNG, "svg": pics[0].SVG, "pdf": pics.PDF}
	if err := writeFileAtomically(path, writers[extension(path)]); err != nil {
		return err
	}
	fmt.Fprintln(out, path)
	return nil
}

// printTables prints tables of a document as csv or md.
func printTables(d *page.Document, names []string, format string, out io.Writer) error {
	for i, n := range names {
		t, err := d.Table(n)
		if err != nil {
			return command.Usage(err)
		}
		if i > 0 {
			fmt.Fprintln(out)
		}
		if format == "csv" {
			err = t.CSV(out)
		} else {
			_, err = fmt.Fprintln(out, t.Markdown())
		}
		if err != nil {
			return err
		}
	}
	return nil
}
