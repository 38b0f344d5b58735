package result

import (
	"slices"
	"testing"
)

func TestFinalRowsReplaceTheProvisionalRows(t *testing.T) {
	w := newWriter(t)
	w.Checkpoint(Summary{Format: Format})
	for range 3 {
		w.WriteSeriesRow(SeriesRow{Op: "provisional"})
		w.WriteEvent(Event{What: "provisional"})
		w.WriteNodeSample("node1", NodeSample{})
	}
	w.Flush()
	w.DiscardProvisionalRows()
	w.WriteSeriesRow(SeriesRow{Op: "get"})
	w.WriteNodeSample("node1", NodeSample{})
	w.WriteSummary(&Summary{Format: Format})
	must(t, w.Close())
	r, err := Open(w.Dir())
	must(t, err)
	if len(r.Series) != 1 || r.Series[0].Op != "get" || len(r.Events) != 0 || len(r.Nodes["node1"]) != 1 || r.Summary.Incomplete {
		t.Errorf("got %+v, want a complete run with one row and one node sample", r)
	}
}

func TestEveryFileButTheSummaryHasAChecksum(t *testing.T) {
	w, s := newWriter(t), &Summary{}
	for _, f := range fileWrites {
		f.call(w)
	}
	w.WriteSummary(s)
	must(t, w.Close())
	for _, f := range fileWrites {
		if f.file != runFile && !slices.ContainsFunc(s.Files, func(x File) bool { return x.Name == f.file }) {
			t.Errorf("%s is not listed in run.json", f.file)
		}
	}
}

func TestAKilledRunHasMeasurementsAfterItsFirstSecond(t *testing.T) {
	w := newWriter(t)
	w.Checkpoint(Summary{Format: Format})
	check(t, "before", hasMeasurements(w.Dir()), false)
	w.WriteSeriesRow(SeriesRow{Op: "get", OK: 1})
	must(t, w.Close())
	check(t, "after", hasMeasurements(w.Dir()), true)
}
