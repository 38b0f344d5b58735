// Package page defines the structure of a report, a Document of sections and blocks, and
// renders it as a self-contained HTML file, Markdown, CSV or plain text. Packages runs, studies,
// diff and capacity build the documents, and package chart draws their figures.
//
//	run folder -- hlog -- stats --+-- runs -----+
//	study folder -----------------+-- studies --+
//	several runs -------------------- diff -----+-- Document -- html, md, csv, text
//	plan file ----------------------- capacity -+
//	                                  chart ----+-- svg, png, pdf
//
// Package display formats the numbers of all reports and of the planner, so that both show the same value for each
// quantity. Tests check the numbers in the Document, with package reporttest. The page tests in hack/e2e drive
// Chromium through chromedp, and are skipped if no browser is on the PATH.
//
// Every renderer escapes all text of a document. The only trusted markup is the SVG from
// package chart, which escapes its own text. A page loads no external resource, its content
// security policy enforces that, and it is readable with scripts disabled.
package page

import (
	"fmt"
	"slices"
	"strings"

	"headroom/reports/internal/chart"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// Missing is printed in place of a value that was not measured. It is text rather than a dash,
// so that screen readers announce it.
const Missing = display.NotRecorded

// Table and Cell are defined in package tabular.
type (
	Table = tabular.Table
	Cell  = tabular.Cell
)

// The placements of a table's notes in plain text, other than the default.
const NotesBelow, NotesHidden = tabular.NotesBelow, tabular.NotesHidden

// TextCells is tabular.TextCells.
var TextCells = tabular.TextCells

// Served describes a page that links back to a list of results.
type Served struct {
	Folders []string // the folders that the page shows
}

// Document is a report, independent of its output format.
type Document struct {
	Kind  string // the type of report, such as "Headroom run report"
	Meta  string // the date, duration and similar context
	Title string // a few words
	Lead  string // the result in one sentence, or empty
	Stamp string // the verdict in a few words, or empty
	Tone  Tone   // the color of the stamp
	// Caveat says which data is missing, or is empty. A plot or a table that is exported alone must repeat it.
	Caveat string
	// Served is set for a page of headroom-reports serve.
	Served *Served
	// Answer precedes Lead. It is the result of a report that needs more than one sentence.
	Answer Answer
	// Digest is the part of a measurement that the first screen of a terminal shows. It is nil for other reports.
	Digest   *Digest
	Sections []Section
	Footer   string
	// Exports are tables that no section shows. They can be exported by name.
	Exports []*Table
	// Windows holds the histograms for selecting a time range. It may be nil.
	Windows *Windows
}

// Answer is a result in a few labeled lines, the most important first.
type Answer []AnswerLine

// AnswerLine is a line of an Answer. Its label is one word, without a colon.
type AnswerLine struct{ Label, Text string }

// Tone says how good a verdict is. Its value is a CSS class.
type Tone string

// The tones of a stamp.
const (
	Bad     Tone = ""
	Caution Tone = "is-caution"
	Good    Tone = "is-good"
)

// Section is a titled part of a document. HTML shows it as a card.
type Section struct {
	ID, Title string
	Blocks    []Block
	Layout    Layout
	// EndsPage starts a new printed page after the section.
	EndsPage bool
	// ScreenOnly omits the section from a printed page.
	ScreenOnly bool
	// Folded shows only the title on a screen, until the reader opens the section.
	Folded bool
}

// HasFallback reports whether the section has a block that stands in for a Selector when scripts are disabled. Such a
// section must stay open in that case, so only a script may fold it.
func (s Section) HasFallback() bool {
	return slices.ContainsFunc(s.Blocks, func(b Block) bool {
		details, ok := b.(Details)
		return ok && details.Fallback
	})
}

// Layout is the placement of a section on the HTML page.
type Layout string

// The layouts of a section.
const (
	Full   Layout = "full" // a card across the page
	Half   Layout = "half" // a card beside the next or previous Half section
	NoCard Layout = "bare" // no card and no visible title
)

// Block is one of Text, Note, List, Answer, Placeholder, Heading, Verdicts, KeyNumbers, *Figure, *Table,
// Code, Legend, Details, SignatureBlock, TimeRangePanel, *Selector and Downloads.
type Block = tabular.Block

// Text is a paragraph.
type Text string

// Note is a paragraph in small print.
type Note string

// List is a list of sentences.
type List []string

// Placeholder is a paragraph that explains why something cannot be shown.
type Placeholder string

// Heading is a heading inside a section.
type Heading string

// Code is preformatted text, such as a command or a configuration file.
type Code string

// Verdict is the result of a check. Level is fail, undecided, warn, pass or info, and Rule is the check's name.
type Verdict struct {
	Level, Rule, Text string
	Check             string // the name of the limit or proof that it decides, if any
}

// Verdicts is a list of check results, the most severe first.
type Verdicts []Verdict

// maxExpandedNotes is the maximum number of notes that are listed with the warnings. If there are more, all notes are collapsed.
const maxExpandedNotes = 3

// VerdictBlocks returns the blocks that show a list of verdicts: failures and warnings, then notes.
func VerdictBlocks(list Verdicts) []Block {
	var expanded, notes Verdicts
	for _, v := range list {
		if v.Level == "fail" || v.Level == "undecided" || v.Level == "warn" {
			expanded = append(expanded, v)
			continue
		}
		notes = append(notes, v)
	}

	var out []Block
	if len(expanded) == 0 {
		out = append(out, Text("No warnings."))
	}
	if len(notes) <= maxExpandedNotes {
		expanded = append(expanded, notes...)
		notes = nil
	}
	if len(expanded) > 0 {
		out = append(out, expanded)
	}
	if len(notes) > 0 {
		out = append(out, Details{Summary: fmt.Sprintf("%d notes", len(notes)), Blocks: []Block{notes}})
	}
	return out
}

// Failures returns the verdicts that invalidate a result.
func (vr Verdicts) Failures() Verdicts {
	return slices.DeleteFunc(slices.Clone(vr), func(v Verdict) bool { return v.Level != "fail" })
}

// KeyNumber is a key number at the top of a report.
type KeyNumber struct {
	Label, Text, Note string
	// At most one of these is set. They color the value red, amber and green.
	Bad, Caution, Good bool
}

// KeyNumbers is a row of key numbers.
type KeyNumbers []KeyNumber

// Measured returns the key numbers that have a value.
func (n KeyNumbers) Measured() KeyNumbers {
	return slices.DeleteFunc(slices.Clone(n), func(v KeyNumber) bool { return v.Text == Missing })
}

// Figure is a chart with its caption, drawn once for desktops and paper and once for phones.
type Figure struct {
	Name         string // selects the chart in the png, svg and pdf commands
	Caption      string
	Wide, Narrow chart.Figure
	Note         string // explains marks and lists labels that did not fit
	Hover        *Hover // values shown under the pointer, or nil
}

// Drawable is a chart that can be drawn at any width.
type Drawable interface {
	Draw(width float64) chart.Figure
}

// Draw returns the figure of a chart. Width is chart.WideWidth, or chart.HalfWidth for a Half section.
func Draw(name, caption string, c Drawable, width float64) *Figure {
	return &Figure{Name: name, Caption: caption, Wide: c.Draw(width), Narrow: c.Draw(chart.NarrowWidth)}
}

// Hover holds the formatted value of each series at each X, in the chart's series order.
type Hover struct {
	X      []float64  `json:"x"`
	Labels []string   `json:"labels"` // X, formatted
	Names  []string   `json:"names"`
	Values [][]string `json:"values"` // by series, then X
}

// Legend is the legend for the event marks in time series charts.
type Legend []LegendEntry

// LegendEntry is an entry of a Legend. Class is its CSS class.
type LegendEntry struct{ Class, Text string }

// Details holds blocks that are collapsed on screen and expanded in print.
type Details struct {
	Summary string
	Blocks  []Block
	// Fallback marks a substitute for a Selector. It is collapsed only if scripts run.
	Fallback bool
	// ScreenOnly omits the blocks from a printed page.
	ScreenOnly bool
}

// Selector shows one of several precomputed results, which the reader chooses with its controls.
// It appears only on a screen and only if scripts run, so a document also needs a table of the results.
type Selector struct {
	Controls []Control
	// Results has one entry for each combination of options. The last control varies fastest.
	Results []KeyNumbers
	Note    string
}

// Control is a group of radio buttons.
type Control struct {
	Name, Label string
	Options     []string
	Selected    int // the index of the initial option
}

// Downloads is a list of links to files that are embedded in the page.
type Downloads []Download

// Download is an embedded file. Name is its file name, and Label the text of its link.
type Download struct {
	Name, Label string
	Data        []byte
}

// SignatureBlock is a block of signature lines for approving a report. Each element is the label of one line.
type SignatureBlock []string

// TimeRangePanel is a placeholder in which the page's script shows the percentiles of the time range that the reader selects.
type TimeRangePanel struct{ Note string }

// TemplateName implements Block.
func (Text) TemplateName() string { return "text" }

// TemplateName implements Block.
func (Note) TemplateName() string { return "note" }

// TemplateName implements Block.
func (List) TemplateName() string { return "list" }

// TemplateName implements Block.
func (Answer) TemplateName() string { return "lines" }

// TemplateName implements Block.
func (Placeholder) TemplateName() string { return "absent" }

// TemplateName implements Block.
func (Heading) TemplateName() string { return "heading" }

// TemplateName implements Block.
func (Code) TemplateName() string { return "code" }

// TemplateName implements Block.
func (Verdicts) TemplateName() string { return "verdicts" }

// TemplateName implements Block.
func (KeyNumbers) TemplateName() string { return "values" }

// TemplateName implements Block.
func (*Figure) TemplateName() string { return "figure" }

// TemplateName implements Block.
func (Legend) TemplateName() string { return "key" }

// TemplateName implements Block.
func (Details) TemplateName() string { return "details" }

// TemplateName implements Block.
func (TimeRangePanel) TemplateName() string { return "chooser" }

// TemplateName implements Block.
func (SignatureBlock) TemplateName() string { return "sign" }

// TemplateName implements Block.
func (*Selector) TemplateName() string { return "selector" }

// TemplateName implements Block.
func (Downloads) TemplateName() string { return "downloads" }

// Add appends a full-width section. It skips nil blocks, empty lists, and sections without blocks.
func (d *Document) Add(id, title string, blocks ...Block) {
	d.AddWithLayout(Full, id, title, blocks...)
}

// EndPage starts a new printed page after the sections that were added so far.
func (d *Document) EndPage() {
	if n := len(d.Sections); n > 0 {
		d.Sections[n-1].EndsPage = true
	}
}

// OmitInPrint marks the sections with the given IDs as ScreenOnly.
func (d *Document) OmitInPrint(ids ...string) {
	for i := range d.Sections {
		if s := &d.Sections[i]; slices.Contains(ids, s.ID) {
			s.ScreenOnly = true
		}
	}
}

// AddFolded appends one folded section. Each section that addParts appends to d becomes a part of it, below a heading.
func (d *Document) AddFolded(id, title string, addParts func()) {
	first := len(d.Sections)
	addParts()

	var blocks []Block
	for _, s := range d.Sections[first:] {
		if s.ScreenOnly {
			blocks = append(blocks, Details{Summary: s.Title, Blocks: s.Blocks, ScreenOnly: true})
		} else {
			blocks = append(append(blocks, Heading(s.Title)), s.Blocks...)
		}
	}
	if len(blocks) > 0 {
		d.Sections = append(d.Sections[:first], Section{ID: id, Title: title, Blocks: blocks, Layout: Full, Folded: true})
	}
}

// AddWithLayout is like Add with a choice of layout.
func (d *Document) AddWithLayout(layout Layout, id, title string, blocks ...Block) {
	kept := slices.DeleteFunc(slices.Clone(blocks), isEmptyBlock)
	if len(kept) > 0 {
		d.Sections = append(d.Sections, Section{ID: id, Title: title, Blocks: kept, Layout: layout})
	}
}

// isEmptyBlock reports whether b has nothing to show. A nil pointer in a Block is not a nil Block, so each type has a case.
func isEmptyBlock(b Block) bool {
	switch x := b.(type) {
	case *Figure:
		return x == nil
	case *Table:
		return x == nil
	case Verdicts:
		return len(x) == 0
	case KeyNumbers:
		return len(x) == 0
	case List:
		return len(x) == 0
	}
	return b == nil
}

// eachBlock calls f for every block, including those inside Details.
func (d *Document) eachBlock(f func(Block)) {
	var walk func([]Block)
	walk = func(list []Block) {
		for _, b := range list {
			f(b)
			if x, ok := b.(Details); ok {
				walk(x.Blocks)
			}
		}
	}
	for _, s := range d.Sections {
		walk(s.Blocks)
	}
}

// Figures returns the document's figures in order.
func (d *Document) Figures() (out []*Figure) {
	d.eachBlock(func(b Block) {
		if f, ok := b.(*Figure); ok {
			out = append(out, f)
		}
	})
	return out
}

// KeyNumbers returns the document's key numbers in order.
func (d *Document) KeyNumbers() (out KeyNumbers) {
	d.eachBlock(func(b Block) {
		if list, ok := b.(KeyNumbers); ok {
			out = append(out, list...)
		}
	})
	return out
}

// Tables returns the tables of the sections in order, and then the Exports.
func (d *Document) Tables() (out []*Table) {
	d.eachBlock(func(b Block) {
		if t, ok := b.(*Table); ok {
			out = append(out, t)
		}
	})
	return append(out, d.Exports...)
}

// Figure returns a figure by name; the error lists the available names.
func (d *Document) Figure(name string) (*Figure, error) {
	var names []string
	for _, f := range d.Figures() {
		if f.Name == name {
			return f, nil
		}
		names = append(names, f.Name)
	}
	return nil, unknownNameError("plot", name, names)
}

// Table returns a table by name; the error lists the available names.
func (d *Document) Table(name string) (*Table, error) {
	var names []string
	for _, t := range d.Tables() {
		if t.Name == name {
			return t, nil
		}
		names = append(names, t.Name)
	}
	return nil, unknownNameError("table", name, names)
}

func unknownNameError(what, name string, names []string) error {
	if len(names) == 0 {
		return fmt.Errorf("no %s %q: this report has none", what, name)
	}
	return fmt.Errorf("no %s %q; available: %s", what, name, strings.Join(names, ", "))
}

// OrPlaceholder returns block, which is a figure or a table. If block is nil, it returns a Placeholder paragraph with the text
// why.
func OrPlaceholder[B interface {
	comparable
	Block
}](block B, why string) Block {
	var none B
	if block == none {
		return Placeholder(why)
	}
	return block
}
