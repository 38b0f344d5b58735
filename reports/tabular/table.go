// Package tabular defines the tables of reports, and renders them as text, Markdown and CSV. Package page renders HTML.
package tabular

import (
	"fmt"
	"slices"
	"strconv"

	"headroom/workloads/display"
)

// Table is a table of a report. The first cell of a row is its header. The columns in TextColumns hold text and are aligned
// left; all others hold numbers.
type Table struct {
	Name        string // selects the table in the md and csv commands
	Label       string // a description for screen readers
	Head        []string
	TextColumns map[int]bool
	Rows        [][]Cell
	// ScreenOnly marks the columns that a printed page omits, such as the paths of run folders.
	ScreenOnly map[int]bool
	// Units holds the unit of the Raw values by column, for the CSV header.
	Units map[int]string
	// CSVHead replaces headers in CSV, by their text in Head. Scripts select columns by name, so a
	// released header keeps its spelling there.
	CSVHead map[string]string
	// CSVTable replaces the whole table in CSV, unless it is nil. It keeps released rows and columns that a page omits.
	CSVTable *Table
	// Optional lists the headers of the columns that Fitted may drop, in that order.
	Optional []string
	// Transposable allows Fitted to show the rows as columns.
	Transposable bool
	// Footnote follows the table in every format but CSV.
	Footnote string
	// MarkFirst emphasizes the first row.
	MarkFirst bool
	// Notes selects where plain text output shows the notes of the cells.
	Notes NotePlacement
	// Prose is the index of a column of whole sentences, which plain text output lists below the table. Zero means none.
	Prose int
	// Details holds the blocks to which each row opens in HTML, or is nil. The reader can also sort such a table.
	Details [][]Block
}

// Block is a part of a page.
type Block interface{ TemplateName() string }

// NotePlacement says where plain text shows the notes of a table's cells.
type NotePlacement int

// The placements of notes.
const (
	NotesInline NotePlacement = iota // in parentheses after the value
	NotesBelow                       // on a second line of the row
	NotesHidden
)

// Cell is a value with an optional note in small print.
type Cell struct {
	Text, Note string
	// Raw is the value for CSV output, usually a plain number. If it is empty, Text is used.
	Raw        string
	Bad, Faint bool
	// Marked highlights the cell on a page, instead of the whole row that Table.MarkFirst emphasizes.
	Marked bool
	// DerivedPrice marks an amount that rests on an unpublished price. CSV output gets a column for the mark.
	DerivedPrice bool
	// Brief is a shorter form of the cell for Fitted, or nil.
	Brief *Cell
}

// TextCells returns a cell for each text. Missing values are shown faint.
func TextCells(texts ...string) []Cell {
	out := make([]Cell, len(texts))
	for i, t := range texts {
		out[i] = Cell{Text: t, Faint: t == display.NotRecorded}
	}
	return out
}

// AddRow appends a row, and pads it with empty cells to the length of the header.
func (t *Table) AddRow(cells ...Cell) {
	padding := make([]Cell, max(len(t.Head)-len(cells), 0))
	t.Rows = append(t.Rows, slices.Concat(cells, padding))
}

// SelectColumns returns a copy of t with only the columns that have the given headers, in that order. It returns nil for a
// nil table, and panics if t has no column for one of the headers.
func (t *Table) SelectColumns(headers ...string) *Table {
	if t == nil {
		return nil
	}

	var indexes []int
	for _, h := range headers {
		i := slices.Index(t.Head, h)
		if i < 0 {
			panic(fmt.Sprintf("tabular: the table %s has no column %q", t.Name, h))
		}
		indexes = append(indexes, i)
	}

	out := &Table{
		Name: t.Name, Label: t.Label, Head: slices.Clone(headers), Notes: t.Notes, MarkFirst: t.MarkFirst,
		TextColumns: selectColumns(t.TextColumns, indexes), ScreenOnly: selectColumns(t.ScreenOnly, indexes),
		Units: selectColumns(t.Units, indexes), CSVHead: t.CSVHead, Footnote: t.Footnote,
		Optional: t.Optional, Transposable: t.Transposable,
	}
	if t.Prose > 0 {
		out.Prose = max(slices.Index(indexes, t.Prose), 0)
	}

	for _, row := range t.Rows {
		var cells []Cell
		for _, i := range indexes {
			cells = append(cells, row[i])
		}
		out.Rows = append(out.Rows, cells)
	}
	return out
}

// WithoutColumns is like SelectColumns, but names the columns to leave out.
func (t *Table) WithoutColumns(headers ...string) *Table {
	if t == nil {
		return nil
	}
	kept := slices.DeleteFunc(slices.Clone(t.Head), func(h string) bool { return slices.Contains(headers, h) })
	return t.SelectColumns(kept...)
}

// WithoutEmptyColumns returns a copy of t without the columns that have no text in any row.
func (t *Table) WithoutEmptyColumns() *Table {
	var kept []string
	for i, header := range t.Head {
		if slices.ContainsFunc(t.Rows, func(row []Cell) bool { return row[i].Text != "" }) {
			kept = append(kept, header)
		}
	}
	return t.SelectColumns(kept...)
}

// selectColumns returns the entries of byColumn for the given column indexes, renumbered by their position in indexes.
func selectColumns[T any](byColumn map[int]T, indexes []int) map[int]T {
	out := map[int]T{}
	for to, from := range indexes {
		if v, ok := byColumn[from]; ok {
			out[to] = v
		}
	}
	return out
}

// Transposed returns a table with a left-aligned column for each row of t. The first cell of a row
// becomes a header, and loses its note.
func (t *Table) Transposed() *Table {
	out := &Table{Name: t.Name, Label: t.Label, Head: []string{t.Head[0]}, TextColumns: map[int]bool{}, Notes: t.Notes}
	for _, h := range t.Head[1:] {
		out.Rows = append(out.Rows, TextCells(h))
	}
	for _, row := range t.Rows {
		out.TextColumns[len(out.Head)] = true
		out.Head = append(out.Head, row[0].Text)
		for i, c := range row[1:] {
			out.Rows[i] = append(out.Rows[i], c)
		}
	}
	return out
}

// OrNil returns nil if the table has no rows, and otherwise t. A document leaves out a nil table.
func (t *Table) OrNil() *Table {
	if len(t.Rows) == 0 {
		return nil
	}
	return t
}

// NumberCell returns a cell with the formatted value, and the exact one for CSV.
func NumberCell(v float64, format func(float64) string) Cell { return OptionalCell(&v, format) }

// OptionalCell is like NumberCell for a value that is nil if it was not measured.
func OptionalCell(v *float64, format func(float64) string) Cell {
	if v == nil {
		return Cell{Text: display.NotRecorded}
	}
	return Cell{Text: format(*v), Raw: strconv.FormatFloat(*v, 'f', -1, 64)}
}

// CountCell returns a cell with n.
func CountCell(n int64) Cell {
	return Cell{Text: display.Count(n), Raw: strconv.FormatInt(n, 10)}
}

// ProblemCountCell is like CountCell, but a positive count is red.
func ProblemCountCell(n int64) Cell {
	c := CountCell(n)
	c.Bad = n > 0
	return c
}

// TemplateName implements page.Block.
func (*Table) TemplateName() string { return "table" }
