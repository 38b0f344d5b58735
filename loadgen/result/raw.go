package result

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/hlog"
	"headroom/workloads/display"
)

// The raw files from which only the summary of a run is computed.
const (
	auditFile   = "audit.csv"
	historyFile = "histories.csv"
	waitsFile   = "waits.csv"
	metersFile  = "meters.csv"
	lanesFile   = "lanes.hlog"
	shardsDir   = "shards"
)

var (
	auditHeader = []string{
		"t_s", "acknowledged_writes", "in_doubt_writes", "stale_reads", "corrupt", "false_not_found", "lost", "keys_written",
		"read_back", "read_back_failed", "stale_age_max_ms", "evicted", "evicted_reads", "lost_increments",
		"stale_replica_reads", "witnesses_checked",
	}
	historyHeader = []string{"t_s", "key", "operations", "verdict"}
	waitsHeader   = []string{"t_s", "worst_us", "failed", "in_doubt"}
	metersHeader  = []string{"meter", "from", "to"}
)

// File is one raw file of a run folder as it was when run.json was written.
type File struct {
	Name   string `json:"name"` // the path relative to the run folder, with forward slashes
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// AuditSample is a line of audit.csv: the audit's counts between the previous line and TSec. The
// first line holds the counts from loading. The linearizability results are in HistoryWindow instead.
type AuditSample struct {
	TSec float64
	Audit
}

// HistoryWindow is a line of histories.csv: a window of the operations on one sampled key that was
// checked for linearizability as a whole.
type HistoryWindow struct {
	TSec       float64 // the start of the window
	Key        uint64  // for field F of record K, K + F<<52
	Operations int
	Verdict    string // HistoryLinearizable, HistoryNotLinearizable or HistoryUndecided
}

// The values of HistoryWindow.Verdict.
const (
	HistoryLinearizable    = "fits"
	HistoryNotLinearizable = "violates"
	HistoryUndecided       = "undecided"
)

// WaitSample is a line of waits.csv: the outcome of the operations whose intended start lies in one
// millisecond near a fault.
type WaitSample struct {
	TSec            float64
	WorstUS         int64 // the longest response time; a failed operation counts as its deadline
	Failed, InDoubt int64
}

// Meter is a line of meters.csv: a counter of the generator or its host, read before and after the
// step that its name refers to.
type Meter struct {
	Name     string
	From, To int64
}

// Names of meters. Times are nanoseconds.
const (
	MeterMeasuredNS        = "measured_ns"
	MeterActiveNSPrefix    = "active_ns_"       // followed by an operation: the length of the stages that issue it
	MeterStalledNSPrefix   = "stalled_ns_"      // followed by the index of a latency limit: see LimitTest.StalledShare
	MeterCPU               = "generator_cpu_ns" // the generator's CPU time in the measured phase
	MeterSpinCPU           = "generator_spin_cpu_ns"
	MeterGCCPU             = "generator_gc_cpu_ns"
	MeterTicks             = "host_ticks" // from the warm-up to the end of the measured phase
	MeterSteal             = "host_steal_ticks"
	MeterLoadNS            = "load_ns"
	MeterLoadedRecords     = "load_records"
	MeterCalibrationNS     = "calibration_ns"
	MeterCalibrationOps    = "calibration_operations" // the operations that succeeded
	MeterSendTestNS        = "could_ns"               // the length of the test against a null target
	MeterSendTestOps       = "could_operations"
	MeterAuditReadNS       = "audit_read_ns" // the time to audit a sample of MeterAuditSampleReads responses, measured after the run
	MeterAuditSampleReads  = "audit_reads"
	MeterAuditWriteNS      = "audit_write_ns"
	MeterAuditSampleWrites = "audit_writes"
	MeterAuditedReads      = "audited_reads" // the number of reads audited in the measured phase
	MeterAuditedWrites     = "audited_writes"
	MeterClockOffset       = "clock_offset_ns" // this machine's wall clock minus the reference clock
	MeterClockError        = "clock_error_ns"
	MeterDeviceUseNS       = "device_use_ns"      // a device target's total request time, or its busiest resource's busy time
	MeterDeviceCapacityNS  = "device_capacity_ns" // the value of MeterDeviceUseNS at full utilization
	// MeterSchedDelayPrefix is the prefix of the meters of the scheduling delay histogram. The rest of a name is
	// the upper edge of a bucket in microseconds, and the meter counts the goroutines in that bucket.
	MeterSchedDelayPrefix = "sched_us_to_"
)

// WriteAuditSample appends a line to audit.csv.
func (w *Writer) WriteAuditSample(s AuditSample) {
	w.appendRow(auditFile, auditHeader, formatSeconds(s.TSec),
		formatIntCell(s.AcknowledgedWrites), formatIntCell(s.InDoubtWrites), formatIntCell(s.StaleReads), formatIntCell(s.Corrupt),
		formatIntCell(s.FalseNotFound), formatIntCell(s.Lost), formatIntCell(s.KeysWritten),
		formatIntCell(s.ReadBack), formatIntCell(s.ReadBackFailed),
		formatThreeDecimals(s.StaleAgeMaxMS), formatIntCell(s.Evicted), formatIntCell(s.EvictedReads), formatIntCell(s.LostIncrements),
		formatIntCell(s.StaleReplicaReads), formatIntCell(s.WitnessesChecked))
}

// WriteHistoryWindow appends a line to histories.csv.
func (w *Writer) WriteHistoryWindow(s HistoryWindow) {
	w.appendRow(historyFile, historyHeader, formatSeconds(s.TSec), strconv.FormatUint(s.Key, 10), strconv.Itoa(s.Operations), s.Verdict)
}

// WriteWaitSample appends a line to waits.csv.
func (w *Writer) WriteWaitSample(s WaitSample) {
	w.appendRow(waitsFile, waitsHeader, formatSecondsMicro(s.TSec),
		formatIntCell(s.WorstUS), formatIntCell(s.Failed), formatIntCell(s.InDoubt))
}

// WriteMeter appends a line to meters.csv.
func (w *Writer) WriteMeter(s Meter) {
	w.appendRow(metersFile, metersHeader, s.Name, formatIntCell(s.From), formatIntCell(s.To))
}

// appendRow appends a line to a CSV file, which it creates on first use.
func (w *Writer) appendRow(name string, header []string, cells ...string) {
	f := w.otherCSVs[name]
	if f == nil {
		path := filepath.Join(w.dir, name)
		w.recordError(os.MkdirAll(filepath.Dir(path), 0o755))
		var err error
		if f, err = createCSV(path, header); err != nil {
			w.recordError(err)
			return
		}
		w.otherCSVs[name] = f
	}
	w.recordError(f.writeRow(cells...))
}

// WriteLaneHistograms writes lanes.hlog: the scheduling lag of each worker in the measured phase, as one
// interval per worker.
func (w *Writer) WriteLaneHistograms(list []*hlog.Counts, from, to time.Time) {
	w.writeHistograms(lanesFile, list, from, to)
}

// writeHistograms writes a log with one interval for each histogram.
func (w *Writer) writeHistograms(file string, list []*hlog.Counts, from, to time.Time) {
	l, err := createHlog(filepath.Join(w.dir, file), from)
	if err != nil {
		w.recordError(err)
		return
	}
	for _, h := range list {
		w.appendInterval(l, h, from, to)
	}
	w.recordError(errors.Join(l.buf.Flush(), l.f.Close()))
}

// WriteShardSummary writes the summary of one shard of a merged run.
func (w *Writer) WriteShardSummary(index int, s *Summary) {
	if err := os.MkdirAll(filepath.Join(w.dir, shardsDir), 0o755); err != nil {
		w.recordError(err)
		return
	}
	w.writeJSONFile(filepath.Join(shardsDir, strconv.Itoa(index)+".json"), s)
}

// Files lists the raw files of the run folder dir, with their checksums. It omits run.json and any
// file that the generator did not write.
func Files(dir string) ([]File, error) {
	list := []File{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil || !isRawFile(filepath.ToSlash(name)) {
			return err
		}
		f, err := FileAt(dir, filepath.ToSlash(name))
		list = append(list, f)
		return err
	})
	return list, err
}

// isRawFile reports whether a file of a run folder is one that the generator wrote.
func isRawFile(name string) bool {
	if dir, base, inSubfolder := strings.Cut(name, "/"); inSubfolder {
		return !strings.Contains(base, "/") && (dir == nodesDir || dir == devicesDir || dir == shardsDir)
	}
	ext := filepath.Ext(name)
	return ext == ".csv" || ext == ".hlog" ||
		slices.Contains([]string{workloadFile, environmentFile, linksFile, sitesFile, HostsFile, witnessesFile}, name)
}

// FileAt returns the current size and checksum of a file in the run folder dir.
func FileAt(dir, name string) (File, error) {
	// The name may come from a run.json of any origin, and reading a device or a pipe may never end.
	path := filepath.Join(dir, filepath.FromSlash(name))
	if info, err := os.Stat(path); !filepath.IsLocal(name) || (err == nil && !info.Mode().IsRegular()) {
		return File{Name: name}, fmt.Errorf("%s is not a file of the run folder", name)
	}

	f, err := os.Open(path)
	if err != nil {
		return File{Name: name}, err
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	return File{Name: name, Bytes: n, SHA256: hex.EncodeToString(h.Sum(nil))}, err
}

// Check returns an error that says how the file in the run folder dir differs from f, or nil.
func (f File) Check(dir string) error {
	switch now, err := FileAt(dir, f.Name); {
	case now == f:
		return nil
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%s is missing", f.Name)
	case err != nil:
		return fmt.Errorf("%s cannot be read (%w)", f.Name, err)
	case now.Bytes < f.Bytes:
		return fmt.Errorf("%s is cut short, to %s of %s bytes", f.Name, display.Count(now.Bytes), display.Count(f.Bytes))
	}
	return fmt.Errorf("%s has changed since the run", f.Name)
}

// IsDescriptive reports whether no figure depends on the file.
func (f File) IsDescriptive() bool {
	return f.Name == workloadFile || (path.Dir(f.Name) == nodesDir && path.Ext(f.Name) != ".csv")
}

// Audits reads audit.csv. Like the methods below, it returns os.ErrNotExist if the run folder lacks the file.
func (r *Run) Audits() (list []AuditSample, err error) {
	// Old folders may lack the last five columns.
	err = readCSV(filepath.Join(r.Dir, auditFile), auditHeader[:len(auditHeader)-5], func(c *cellReader) {
		s := AuditSample{TSec: c.readFloat(0)}
		for _, p := range []*int64{
			&s.AcknowledgedWrites, &s.InDoubtWrites, &s.StaleReads, &s.Corrupt, &s.FalseNotFound, &s.Lost,
			&s.KeysWritten, &s.ReadBack, &s.ReadBackFailed,
		} {
			*p = c.readInt(0)
		}
		s.StaleAgeMaxMS = c.readFloat(0)
		s.Evicted = c.readInt(0)
		s.EvictedReads = c.readInt(0)
		s.LostIncrements = c.readInt(0)
		s.StaleReplicaReads = c.readInt(0)
		s.WitnessesChecked = c.readInt(0)
		list = append(list, s)
	})
	return list, err
}

// Histories reads histories.csv.
func (r *Run) Histories() (list []HistoryWindow, err error) {
	err = readCSV(filepath.Join(r.Dir, historyFile), historyHeader, func(c *cellReader) {
		s := HistoryWindow{TSec: c.readFloat(0)}
		key := c.readText()
		if s.Key, err = strconv.ParseUint(key, 10, 64); err != nil && c.err == nil {
			c.err = fmt.Errorf("column %d: %q is not a key", c.nextColumn, key)
		}
		s.Operations, s.Verdict = int(c.readInt(0)), c.readText()
		list = append(list, s)
	})
	return list, err
}

// Waits reads waits.csv.
func (r *Run) Waits() ([]WaitSample, error) {
	return readRows(filepath.Join(r.Dir, waitsFile), waitsHeader, func(c *cellReader) WaitSample {
		return WaitSample{TSec: c.readFloat(0), WorstUS: c.readInt(0), Failed: c.readInt(0), InDoubt: c.readInt(0)}
	})
}

// Meters reads meters.csv, by name.
func (r *Run) Meters() (map[string]Meter, error) {
	list := map[string]Meter{}
	err := readCSV(filepath.Join(r.Dir, metersFile), metersHeader, func(c *cellReader) {
		m := Meter{Name: c.readText(), From: c.readInt(0), To: c.readInt(0)}
		list[m.Name] = m
	})
	return list, err
}

// Shard reads the summary of a shard of a merged run.
func (r *Run) Shard(index int) (*Summary, error) {
	s := &Summary{}
	return s, readJSON(filepath.Join(r.Dir, shardsDir, strconv.Itoa(index)+".json"), s)
}

// Diff returns the increase of the meter.
func (m Meter) Diff() float64 { return float64(m.To - m.From) }

// formatSecondsMicro formats seconds with microsecond resolution.
func formatSecondsMicro(t float64) string { return strconv.FormatFloat(t, 'f', 6, 64) }

// formatThreeDecimals formats v with three decimals. It returns "" if v is negative or NaN, which means unknown.
func formatThreeDecimals(v float64) string {
	if math.IsNaN(v) || v < 0 {
		return ""
	}
	return strconv.FormatFloat(v, 'f', 3, 64)
}
