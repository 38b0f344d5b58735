package display

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/jedib0t/go-pretty/v6/table"
)

func TestATableStaysWithinTheWidthAndKeepsEveryWord(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var words []string
		row := func(columns int) (cells table.Row) {
			for range columns {
				var cell []string
				for range 1 + r.IntN(1+r.IntN(12)) {
					cell = append(cell, fmt.Sprint(strings.Repeat("µ", r.IntN(15)), len(words)+len(cell)))
				}
				words, cells = append(words, cell...), append(cells, strings.Join(cell, " "))
			}
			return cells
		}
		columns := 1 + r.IntN(16)
		tab := Table{RightAligned: []int{1}}
		tab.AppendHeader(row(columns))
		for range r.IntN(4) {
			tab.AppendRow(row(1 + r.IntN(columns)))
		}
		got := tab.Render()
		for line := range strings.SplitSeq(got, "\n") {
			if n := utf8.RuneCountInString(line); n > TerminalWidth {
				t.Fatalf("seed %d: a line has %d columns:\n%s", seed, n, got)
			}
		}
		shown := strings.Fields(got)
		for _, word := range words {
			if !slices.Contains(shown, word) {
				t.Fatalf("seed %d: %s is missing:\n%s", seed, word, got)
			}
		}
	}
}

func TestATableThatFitsIsNotWrapped(t *testing.T) {
	var tab Table
	tab.AppendHeader(table.Row{"machine type", "nodes"})
	tab.AppendRow(table.Row{"r6gd.large", 7})
	if got, want := tab.Render(), " machine type  nodes\n r6gd.large        7"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAWrappedCellKeepsItsIndentation(t *testing.T) {
	var tab Table
	tab.AppendRow(table.Row{"  " + strings.Repeat("word ", 7) + "end", strings.Repeat("x", TerminalWidth-42)})
	for line := range strings.Lines(tab.Render()) {
		if !strings.HasPrefix(line, "   ") {
			t.Errorf("the line %q is not indented", line)
		}
	}
}
