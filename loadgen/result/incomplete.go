package result

import (
	"path/filepath"
	"slices"
)

// Checkpoint flushes the raw files and writes s as a provisional run.json, which is marked as incomplete. The folder
// can then be reported even if the process is killed. Summary replaces the file.
//
// Readers summarize the raw files of such a run. One Checkpoint at the start, and a Flush after the series and the
// intervals of each second, are therefore enough.
func (w *Writer) Checkpoint(s Summary) {
	w.Flush()
	s.Incomplete = true
	s.Interrupted = true
	s.Files = nil
	s.Verdicts = slices.Concat([]Verdict{{Rule: RuleIncomplete, Level: Fail,
		Text: "the run is still in progress, or was killed: the results cover only the seconds so far, and its final checks were not made"}},
		s.Verdicts)
	w.writeJSONFile(runFile, &s)
}

// DiscardProvisionalRows discards the provisional rows of series.csv, events.csv and the samples of nodes and devices, so that the
// final ones can be written. Each file keeps its rows until it is next written or flushed.
func (w *Writer) DiscardProvisionalRows() {
	w.seriesCSV.discardPending, w.eventsCSV.discardPending = true, true
	for name, f := range w.otherCSVs {
		// The samples of nodes and devices are the files in subfolders.
		f.discardPending = filepath.Dir(name) != "."
	}
}
