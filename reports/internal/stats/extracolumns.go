package stats

import (
	"encoding/csv"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

// numKnownColumns is the number of leading columns of nodes/NODE.csv that package result reads.
const numKnownColumns = 10

// maxExtraColumns is the maximum number of additional columns that are read.
const maxExtraColumns = 24

// maxLines limits the lines that are read from one file.
const maxLines = 10_000_000

// ExtraColumn is an additional column of nodes/NODE.csv: one metric of each node or device.
type ExtraColumn struct {
	Column string
	Nodes  map[string][]Sample
}

// Sample is a value at a time, NaN where the cell was empty.
type Sample struct{ T, Value float64 }

// stopWritesColumn is the column that says whether a node rejects writes.
const stopWritesColumn = "stop_writes"

// readExtraColumns reads the additional columns of all nodes, sorted by name.
func readExtraColumns(run *result.Run) []ExtraColumn {
	byName := map[string]*ExtraColumn{}
	for node := range run.Nodes {
		f, err := os.Open(filepath.Join(run.Dir, "nodes", filepath.Base(node)+".csv"))
		if err != nil {
			continue // a verdict reports the problem
		}
		readNodeExtraColumns(f, node, byName)
		f.Close()
	}

	var out []ExtraColumn
	for _, e := range byName {
		out = append(out, *e)
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Column < out[j].Column })
	return out
}

// readNodeExtraColumns adds the additional columns of one node's CSV file to byName.
func readNodeExtraColumns(in io.Reader, node string, byName map[string]*ExtraColumn) {
	r := csv.NewReader(in)
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	header, err := r.Read()
	if err != nil || len(header) <= numKnownColumns {
		return
	}
	names := slices.Clone(header[numKnownColumns:min(len(header), numKnownColumns+maxExtraColumns)]) // the next Read overwrites header

	for range maxLines {
		line, err := r.Read()
		if err != nil {
			return // the end of the file, or corruption that a verdict reports
		}
		t, err := strconv.ParseFloat(line[0], 64)
		if err != nil || !numeric.IsFinite(t) {
			continue
		}

		for i, name := range names {
			if numKnownColumns+i >= len(line) {
				break
			}
			v, err := strconv.ParseFloat(line[numKnownColumns+i], 64)
			if err != nil || math.IsInf(v, 0) {
				v = math.NaN()
			}

			e := byName[name]
			if e == nil {
				e = &ExtraColumn{Column: name, Nodes: map[string][]Sample{}}
				byName[name] = e
			}
			e.Nodes[node] = append(e.Nodes[node], Sample{t, v})
		}
	}
}

// stopWritesPeriods returns the periods in which a node rejected writes.
func stopWritesPeriods(list []ExtraColumn) []Span {
	var out []Span
	for _, e := range list {
		if e.Column != stopWritesColumn {
			continue
		}
		for node, samples := range e.Nodes {
			out = append(out, spansWhere(samples, node, func(s Sample) (float64, bool) { return s.T, s.Value > 0 })...)
		}
	}
	sort.Slice(out, func(i, j int) bool { return out[i].From < out[j].From })
	return out
}
