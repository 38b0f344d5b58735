package program

import (
	"fmt"
	"io"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/planner/explain"
	"headroom/workloads/display"
)

// printPatterns prints where the memory of an observed system goes, followed by an empty line.
func printPatterns(out io.Writer, seen *observation) {
	if text := explain.Account(seen.requirements); text != "" {
		fmt.Fprintf(out, "%s\n\n", display.Wrap(text, display.Width))
	}
	if head, rows := explain.PatternTable(seen.Patterns); len(rows) > 0 {
		t := display.Table{Right: []int{2, 3, 4, 5, 6}}
		t.AppendHeader(tableRow(head))
		for _, row := range rows {
			t.AppendRow(tableRow(row))
		}
		fmt.Fprintf(out, "%s\n\n", t.Render())
	}
	if text := explain.GrowingPart(seen.requirements, seen.Patterns); text != "" {
		fmt.Fprintf(out, "%s\n\n", display.Wrap(text, display.Width))
	}
}

func tableRow(cells []string) (row table.Row) {
	for _, cell := range cells {
		row = append(row, cell)
	}
	return row
}
