package page

import (
	"strings"
	"testing"
)

func fruitTable() *Table {
	return &Table{Head: []string{"Fruit", "Count", "Taste"}, TextColumns: map[int]bool{2: true}, Units: map[int]string{1: "kg"},
		Rows: [][]Cell{{{Text: "fig", Note: "ripe"}, {Text: "7"}, {Text: "sweet"}}, TextCells("lime", "12", "sour")}}
}

func TestPlainTextShowsSectionsAndPlacesNotes(t *testing.T) {
	f := func(layout Layout, want string, blocks ...Block) {
		t.Helper()
		d := &Document{}
		d.AddWithLayout(layout, "id", "Title", blocks...)
		d.Add("chart", "Only a chart", &Figure{Caption: "caption"}, Placeholder("nothing"))
		var out strings.Builder
		if err := WritePlainText(&out, d); err != nil || out.String() != want {
			t.Errorf("got %v\n%s\nwant\n%s", err, &out, want)
		}
	}
	f(Full, "Title\n  - a\n  - b\n  - c [2J\n  x: 1\n", Text("a"), Details{Blocks: []Block{Note("b")}}, List{"c\x1b[2J"}, Code("x: 1\n"))
	f(NoCard, "a\n  - b\n", Text("a"), List{"b"})
	t1 := fruitTable()
	f(NoCard, " Fruit       Count  Taste\n fig (ripe)      7  sweet\n lime           12  sour\n", t1)
	t1.Notes = NotesBelow
	f(NoCard, " Fruit  Count  Taste\n fig        7  sweet\n ripe\n lime      12  sour\n", t1)
	t1.Notes, t1.Prose = NotesHidden, 2
	f(NoCard, " Fruit  Count\n fig        7\n lime      12\n  - fig: sweet\n  - lime: sour\n", t1)
}

func TestColumnsKeepTheirAlignmentAndUnits(t *testing.T) {
	selected := fruitTable().SelectColumns("Fruit", "Taste", "Count")
	var csv strings.Builder
	if err := selected.CSV(&csv); err != nil || !strings.Contains(csv.String(), "Fruit,Taste,Count [kg]\nfig,sweet,7\n") {
		t.Errorf("CSV: %v\n%s", err, &csv)
	}
	if got := selected.Markdown(); !strings.Contains(got, "|:--|:--|--:|") {
		t.Errorf("alignment:\n%s", got)
	}
	if got, want := fruitTable().WithoutColumns("Taste").Transposed().String(), " Fruit  fig  lime\n Count  7    12"; got != want {
		t.Errorf("transposed:\n%s\nwant\n%s", got, want)
	}
}
