// Package reporttest helps tests to check the numbers in a report. It returns the key numbers,
// tables and chart data of a document as plain values, without rendering the document.
package reporttest

import (
	"fmt"
	"strings"
	"testing"

	"headroom/reports/internal/chart"
	"headroom/reports/page"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// Equal reports an error if got differs from want. Floating-point numbers may differ by 0.2 %,
// which covers the resolution of a histogram.
func Equal[T any](t testing.TB, name string, got, want T) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.EquateApprox(0.002, 0), cmpopts.EquateNaNs(), cmpopts.EquateEmpty()); d != "" {
		t.Errorf("%s (-want +got):\n%s", name, d)
	}
}

// EqualLines is like Equal for a list of lines.
func EqualLines(t testing.TB, name string, got []string, want ...string) {
	t.Helper()
	Equal(t, name, got, want)
}

// Contains reports an error for each part that is not in text.
func Contains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from %q", part, text)
		}
	}
}

// TableLines returns the header and the rows of a table, with " | " between the cells. A cell has the
// form "text (note) =raw !": the note, a CSV value that differs from the text, and the mark of a
// bad value appear only if the cell has them. A header is followed by its CSV unit in brackets.
func TableLines(t *page.Table) []string {
	if t == nil {
		return nil
	}
	var head []string
	for i, h := range t.Head {
		head = append(head, h+formatIfSet(" [%s]", t.Units[i]))
	}
	lines := []string{strings.Join(head, " | ")}
	for _, row := range t.Rows {
		var cells []string
		for _, c := range row {
			if c.Raw == c.Text {
				c.Raw = ""
			}
			cells = append(cells, c.Text+formatIfSet(" (%s)", c.Note)+formatIfSet(" =%s", c.Raw)+textIf(" !", c.Bad))
		}
		lines = append(lines, strings.Join(cells, " | "))
	}
	return lines
}

// NamedTableLines returns the lines of TableLines for the table of d with the given name.
func NamedTableLines(t testing.TB, d *page.Document, name string) []string {
	t.Helper()
	table, err := d.Table(name)
	if err != nil {
		t.Fatal(err)
	}
	return TableLines(table)
}

// ValueLines returns a line "label: text (note)" for each key number, followed by its color, if any.
func ValueLines(list ...page.KeyNumber) (lines []string) {
	for _, v := range list {
		color := textIf(" bad", v.Bad) + textIf(" caution", v.Caution) + textIf(" good", v.Good)
		lines = append(lines, v.Label+": "+v.Text+formatIfSet(" (%s)", v.Note)+color)
	}
	return lines
}

// Blocks returns the blocks of type T in the sections of d.
func Blocks[T page.Block](d *page.Document) (list []T) {
	for _, s := range d.Sections {
		for _, b := range s.Blocks {
			if x, ok := b.(T); ok {
				list = append(list, x)
			}
		}
	}
	return list
}

// KeyNumbers returns the lines of ValueLines for all key numbers of d.
func KeyNumbers(d *page.Document) (lines []string) {
	for _, list := range Blocks[page.KeyNumbers](d) {
		lines = append(lines, ValueLines(list...)...)
	}
	return lines
}

// Figure returns the figure of d with the given name.
func Figure(t testing.TB, d *page.Document, name string) *page.Figure {
	t.Helper()
	f, err := d.Figure(name)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// ChartLines returns a line for each series of a chart.Panel, or for each row of a chart.RowChart. Numbers
// have four significant digits. ChartLines returns nil for other figures.
func ChartLines(f *page.Figure) (lines []string) {
	if f == nil {
		return nil
	}
	switch c := f.Wide.Data.(type) {
	case chart.Panel:
		return SeriesLines(c)
	case chart.RowChart:
		for _, r := range c.Rows {
			line := r.Label + ":" + formatIfSet(" %s", r.Text)
			for _, b := range r.Bars {
				line += fmt.Sprintf(", bar %.4g to %.4g", b.From, b.To)
			}
			for _, s := range r.Spans {
				line += fmt.Sprintf(", span %.4g to %.4g", s.From, s.To)
			}
			for _, d := range r.Dots {
				line += fmt.Sprintf(", dot %.4g", d.At)
			}
			lines = append(lines, line)
		}
	}
	return lines
}

// SeriesLines returns a line "name: (x, y) …" for each series of p, followed by its ranges and bars.
func SeriesLines(p chart.Panel) (lines []string) {
	for _, s := range p.Series {
		line := s.Name + ":"
		for _, q := range s.Points {
			line += fmt.Sprintf(" (%.4g, %.4g)", q.X, q.Y)
		}
		for _, e := range s.Range {
			line += fmt.Sprintf(", range %.4g to %.4g at %.4g", e.Low, e.High, e.X)
		}
		for _, e := range s.Bars {
			line += fmt.Sprintf(", bar %.4g to %.4g at %.4g", e.Low, e.High, e.X)
		}
		lines = append(lines, line)
	}
	return lines
}

func formatIfSet(format, text string) string {
	return textIf(fmt.Sprintf(format, text), text != "")
}

func textIf(text string, set bool) string {
	if !set {
		return ""
	}
	return text
}
