package page

import (
	"fmt"
	"slices"
	"strings"

	"headroom/workloads/display"
)

// Digest holds the parts of a measurement that a terminal shows on its first screen. They follow the document's stamp,
// in the order of the fields.
type Digest struct {
	Reasons Verdicts // the checks that decided the stamp, the gravest first
	Table   *Table   // the table that answers the user's question, or nil
	Periods *Table   // the results of each stage or step of the load, or nil
	Facts   []string // lines that explain or complete the table
	Notes   Verdicts // the other checks that could change a decision
	Report  string   // the path of the HTML report or the command that writes it, or empty
}

// AddFact appends a line with a label, unless its text is empty.
func (d *Digest) AddFact(label, text string) {
	if text != "" {
		d.Facts = append(d.Facts, label+": "+text)
	}
}

// formatDigest returns the first screen of d. With verbose, all key numbers, tables and checks replace its table and notes.
func formatDigest(d *Document, verbose bool) string {
	digest := d.Digest

	lines := []string{formatParagraph(d.Stamp + ": " + d.Lead)}
	if len(digest.Reasons) > 0 {
		lines = []string{display.Printable(d.Stamp + ": " + digest.Reasons[0].Text)}
		for _, v := range digest.Reasons[1:] {
			lines = append(lines, v.Line())
		}
		lines = append(lines, formatParagraph(d.Lead))
	}
	lines = append(lines, "")

	notes := digest.Notes
	if verbose {
		lines = append(lines, detailLines(d)...)
		notes = d.checksExcept(digest.Reasons)
	}
	for _, t := range []*Table{digest.Table, digest.Periods} {
		if t != nil && !verbose {
			lines = append(lines, t.String(), "")
		}
	}

	// These lines are not wrapped, so that their commands can be copied.
	for _, fact := range digest.Facts {
		lines = append(lines, display.Printable(fact))
	}
	for _, v := range notes {
		lines = append(lines, v.Line())
	}
	if digest.Report != "" {
		lines = append(lines, "Report: "+display.Printable(digest.Report))
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n") + "\n"
}

// detailLines formats all key numbers and tables of d.
func detailLines(d *Document) (lines []string) {
	for _, v := range d.KeyNumbers() {
		lines = append(lines, v.WrappedLine())
	}
	for _, t := range d.Tables() {
		lines = append(lines, "", display.Printable(t.Label), t.String())
	}
	return append(lines, "")
}

// checksExcept returns the checks of all sections whose text is not among those already shown.
func (d *Document) checksExcept(shown Verdicts) (out Verdicts) {
	d.eachBlock(func(b Block) {
		list, _ := b.(Verdicts)
		for _, v := range list {
			if !slices.ContainsFunc(shown, func(x Verdict) bool { return x.Text == v.Text }) {
				out = append(out, v)
			}
		}
	})
	return out
}

// Line formats a check for a terminal: "Warning (Steady state): …".
func (v Verdict) Line() string {
	return display.Printable(fmt.Sprintf("%s (%s): %s", display.Capitalize(levelLabel(v.Level)), v.title(), v.Text))
}

// title names the check by its rule, or by its own name unless the text begins with that.
func (v Verdict) title() string {
	if strings.HasPrefix(v.Text, v.Check) {
		return CheckTitle(v.Rule)
	}
	return display.Capitalize(v.Check)
}
