package page

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"headroom/reports/internal/chart"
)

const hostileText = `</script><script>alert(1)</script>|*_[x](y)` + "\x1b[31m\n# h"

func document() *Document {
	d := &Document{Kind: "Kind", Title: hostileText, Lead: hostileText, Meta: hostileText, Stamp: hostileText, Footer: hostileText}
	f := chart.Panel{To: 9, Unit: hostileText, Alt: hostileText,
		Series: []chart.Series{{Name: hostileText, Color: chart.Blue, Points: []chart.Point{{X: 1, Y: 1}, {X: 2, Y: 3}}}}}
	d.Add("a", "A", Text(hostileText), Note(hostileText), Placeholder(hostileText), Heading("H"), Code(hostileText),
		Verdicts{{Level: "fail", Rule: hostileText, Text: hostileText}}, KeyNumbers{{Label: hostileText, Text: hostileText, Note: hostileText}},
		&Figure{Name: "fig", Caption: hostileText, Wide: f.Draw(chart.WideWidth), Narrow: f.Draw(chart.NarrowWidth),
			Hover: &Hover{X: []float64{1}, Labels: []string{hostileText}, Names: []string{hostileText}, Values: [][]string{{hostileText}}}},
		&Table{Name: "tab", Label: hostileText, Head: []string{"x", "y"},
			Rows: [][]Cell{{{Text: hostileText}, {Text: "1.2 ms", Raw: "1200", Note: hostileText, Bad: true}}}},
		Legend{{Class: "k-line", Text: hostileText}}, Details{Summary: hostileText,
			Blocks: []Block{&Table{Name: "inner", Head: []string{"z"}, Rows: [][]Cell{{{Text: "1"}}}}}},
		TimeRangePanel{Note: hostileText}, SignatureBlock{hostileText})
	d.AddWindows(hostileText, 1, []byte{1, 2, 3})
	return d
}

func TestEveryBlockIsEscapedInEveryForm(t *testing.T) {
	var html, md, glance bytes.Buffer
	for _, err := range []error{WriteHTML(&html, document()), WriteMarkdown(&md, document()), WriteTerminal(&glance, document(), true)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if i := strings.Index(html.String(), "<script>alert"); i >= 0 {
		t.Errorf("the page runs a text: %.200s", html.String()[max(0, i-100):])
	}
	for _, s := range []string{"\x1b", "<script>alert", "\n# h"} {
		for line := range strings.Lines(md.String()) {
			if !strings.HasPrefix(line, "    ") && strings.Contains("\n"+line, s) { // indented lines are code
				t.Errorf("the Markdown holds %q in %q", s, line)
			}
		}
	}
	if strings.Contains(glance.String(), "\x1b") {
		t.Error("the text steers the terminal")
	}
}

func TestNothingIsAddedForNothing(t *testing.T) {
	var d Document
	d.Add("a", "A", nil, (*Figure)(nil), (*Table)(nil))
	if len(d.Sections) != 0 {
		t.Errorf("sections = %+v, want none", d.Sections)
	}
}

func TestNamesThatAreNoneListThoseThatAre(t *testing.T) {
	d := document()
	if _, err := d.Table("inner"); err != nil {
		t.Error(err)
	}
	if _, err := d.Table("nope"); err == nil || !strings.Contains(err.Error(), "available: tab, inner") {
		t.Errorf("Table(nope) = %v", err)
	}
	if _, err := d.Figure("nope"); err == nil || !strings.Contains(err.Error(), "available: fig") {
		t.Errorf("Figure(nope) = %v", err)
	}
}

func TestCSVHoldsBareNumbers(t *testing.T) {
	d := document()
	tab, err := d.Table("tab")
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := tab.CSV(&b); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(b.String(), "x,y\n") || !strings.HasSuffix(b.String(), ",1200\n") {
		t.Errorf("CSV = %q", b.String())
	}
}

func TestPagesWithoutDataForAScriptHaveNone(t *testing.T) {
	d := &Document{Title: "t"}
	d.Add("a", "A", Text("x"))
	var b bytes.Buffer
	if err := WriteHTML(&b, d); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(b.String(), "<script") || strings.Contains(b.String(), "script-src") {
		t.Error("a page of text carries a script")
	}
}

func TestViolationsStandBeforeNotes(t *testing.T) {
	note, warn := Verdict{Level: "info", Rule: "R8", Text: "a note"}, Verdict{Level: "warn", Rule: "R10", Text: "a warning"}
	f := func(list Verdicts, want ...string) {
		t.Helper()
		var got []string
		for _, b := range VerdictBlocks(list) {
			switch x := b.(type) {
			case Text:
				got = append(got, string(x))
			case Verdicts:
				got = append(got, fmt.Sprint(len(x), " shown"))
			case Details:
				got = append(got, x.Summary)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%d verdicts give %q, want %q", len(list), got, want)
		}
	}
	f(nil, "No warnings.")
	f(Verdicts{note, note}, "No warnings.", "2 shown")
	f(Verdicts{warn, note, note}, "3 shown")
	f(Verdicts{note, warn, note, note, note}, "1 shown", "4 notes")
	f(Verdicts{note, note, note, note}, "No warnings.", "4 notes")
}

func TestTheTerminalWrapsLongKeyNumbers(t *testing.T) {
	long := strings.Repeat("several words ", 20)
	d := &Document{Lead: long}
	d.Add("answer", "Key numbers", KeyNumbers{{Label: "Servers", Text: "7", Note: long}})
	var out strings.Builder
	if err := WriteTerminal(&out, d, false); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		if len(line) > 101 {
			t.Errorf("a line has %d columns: %s", len(line)-1, line)
		}
	}
	if n := strings.Count(out.String(), "several"); n != 40 {
		t.Errorf("the output has %d of 40 repetitions:\n%s", n, &out)
	}
}
