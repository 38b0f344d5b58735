package stats

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// addColumns adds columns to a CSV file of the folder.
func addColumns(t *testing.T, dir, node, header string, cell func(i int) string) {
	t.Helper()
	path := filepath.Join(dir, "nodes", node+".csv")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	for i := range lines {
		if i == 0 {
			lines[i] += "," + header
			continue
		}
		lines[i] += "," + cell(i)
	}
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// setStopWrites sets the column that says whether a node refuses writes.
func setStopWrites(t *testing.T, dir, node string, stopped func(line int) bool) {
	t.Helper()
	path := filepath.Join(dir, "nodes", node+".csv")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	at := slices.Index(strings.Split(lines[0], ","), stopWritesColumn)
	for i := range lines[1:] {
		cells := strings.Split(lines[1+i], ",")
		cells[at] = "0"
		if stopped(1 + i) {
			cells[at] = "1"
		}
		lines[1+i] = strings.Join(cells, ",")
	}
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestFurtherColumnsOfNodesAreShown(t *testing.T) {
	f := derive(t, nil, func(dir string) {
		addColumns(t, dir, "node2", "device_busy_pct", func(i int) string {
			switch {
			case i == 7:
				return ""
			case i > 40 && i <= 60: // samples are a quarter of a second apart
				return "80.5"
			}
			return "20"
		})
		setStopWrites(t, dir, "node2", func(i int) bool { return i == 7 || i > 40 && i <= 60 })
	})
	var busy []Sample
	for _, e := range f.ExtraColumns {
		if e.Column == "device_busy_pct" {
			busy = e.Nodes["node2"]
		}
	}
	if len(busy) != 160 {
		t.Fatalf("%d samples of the busy share of node2, want 160", len(busy))
	}
	if busy[45].Value != 80.5 || !math.IsNaN(busy[6].Value) {
		t.Errorf("values = %v and %v, want 80.5 and none", busy[45].Value, busy[6].Value)
	}
	if len(f.StopWrites) != 2 || f.StopWrites[1] != (Span{From: 10, To: 15, Node: "node2"}) {
		t.Errorf("writes stopped in %+v, want from 10 to 15 s", f.StopWrites)
	}
}
