package result

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/hlog"
	"headroom/node/timer"
	"headroom/workloads/display"
)

// File names inside a run folder.
const (
	runFile         = "run.json"
	workloadFile    = "workload.yaml"
	environmentFile = "environment.json"
	seriesFile      = "series.csv"
	eventsFile      = "events.csv"
	generatorFile   = "generator.csv"
	nodesDir        = "nodes"
	// reserveFile reserves disk space for run.json during the run, so that the summary can be
	// written even if the logs have filled the disk.
	reserveFile  = ".reserve"
	reserveBytes = 128 << 10
)

var (
	seriesHeader = []string{"t_s", "op", "offered", "ok", "failed", "in_doubt", "not_found", "response_p50_us",
		"response_p90_us", "response_p99_us", "response_max_us", "service_p99_us", "lateness_p99_us", "stages_asked", "stages_answered"}
	nodeHeader = []string{"t_s", "up", "view_key", "members", "partitions_left", "bytes_left", "masters", "copies",
		"rss_bytes", "cpu_pct", "unavailable", "used_bytes", "net_busy_pct", "net_dropped",
		"stop_writes", "device_pct", "device_queued_blocks", "devices_failed", "evicted", "cpu_s", "net_sent_bytes", "net_received_bytes",
		"cpu_busy_pct", "net_peer_bytes"}
	generatorHeader = []string{"t_s", "cpu_pct", "gc_cpu_pct", "gc_pause_max_us", "sched_p99_us", "host_cpu_pct", "steal_pct",
		"in_flight", "heap_bytes", "wall_step_ms", "net_busy_pct", "net_dropped",
		"in_flight_peak", "queued", "shed", "in_flight_s", "looked_s", "looks", "target_s"}
)

// These are the numbers of columns in nodes/NODE.csv, generator.csv and series.csv that even the oldest run
// folders have.
const (
	minNodeColumns      = 10
	minGeneratorColumns = 10
	minSeriesColumns    = 13
)

// Writer writes a run folder during the run. It is not safe for concurrent use. After an error,
// later calls still write as much as they can, so that the measurements are kept. Close returns the
// first error.
type Writer struct {
	dir       string
	seriesCSV *csvFile
	eventsCSV *csvFile
	otherCSVs map[string]*csvFile // by their path in the folder; see appendRow
	hlogs     map[string]*hlogFile
	encoder   hlog.Encoder
	err       error
}

type hlogFile struct {
	f   *os.File
	buf *bufio.Writer
}

// Create creates a run folder. It reuses a directory that is empty or holds an earlier run, whose
// files it removes. It rejects any other directory.
func Create(dir string) (*Writer, error) {
	if err := removeRun(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(dir, nodesDir), 0o755); err != nil {
		return nil, fmt.Errorf("create run folder: %w", err)
	}
	w := &Writer{dir: dir, hlogs: map[string]*hlogFile{}, otherCSVs: map[string]*csvFile{}}
	var err1, err2 error
	w.seriesCSV, err1 = createCSV(filepath.Join(dir, seriesFile), seriesHeader)
	w.eventsCSV, err2 = createCSV(filepath.Join(dir, eventsFile), eventsHeader)
	err3 := os.WriteFile(filepath.Join(dir, reserveFile), bytes.Repeat([]byte("reserved\n"), reserveBytes/9), 0o644)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, fmt.Errorf("create run folder %s: %w", dir, err)
	}
	return w, nil
}

// removeRun removes the files of an earlier run from dir.
func removeRun(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) || (err == nil && len(entries) == 0) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("run folder: %w", err)
	}

	if _, err := os.Stat(filepath.Join(dir, seriesFile)); err != nil {
		return fmt.Errorf("run folder %s exists and is not a run folder; give --out another name", dir)
	}

	// The folder may come from anyone. A link in it must not lead to files elsewhere being removed or overwritten.
	for _, pattern := range []string{nodesDir, devicesDir, shardsDir, "*.json.tmp", shardsDir + "/*.json.tmp"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern)
		for _, name := range names {
			if err := removeLink(filepath.Join(dir, name)); err != nil {
				return fmt.Errorf("clear run folder: %w", err)
			}
		}
	}

	old := []string{
		runFile, workloadFile, environmentFile, seriesFile, eventsFile, generatorFile, stagesFile,
		auditFile, historyFile, waitsFile, metersFile, timelineFile, reserveFile,
		linksFile, markersFile, sitesFile, siteSecondsFile, HostsFile, hostSamplesFile, witnessesFile,
	}
	for _, pattern := range []string{"*.hlog", nodesDir + "/*.*", devicesDir + "/*.csv", shardsDir + "/*.json"} {
		// dir is not part of the pattern, because a wildcard in its name would match other runs.
		names, _ := fs.Glob(os.DirFS(dir), pattern)
		old = append(old, names...)
	}

	for _, f := range old {
		if err := os.Remove(filepath.Join(dir, f)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("clear run folder: %w", err)
		}
	}
	return nil
}

// removeLink removes path if it is a symbolic link.
func removeLink(path string) error {
	if _, err := os.Readlink(path); err == nil {
		return os.Remove(path)
	}
	return nil
}

// Dir returns the folder's path as given to Create.
func (w *Writer) Dir() string { return w.dir }

// Err returns the first error so far.
func (w *Writer) Err() error { return w.err }

func (w *Writer) recordError(err error) {
	if w.err == nil && err != nil {
		w.err = err
	}
}

// WriteWorkload writes workload.yaml.
func (w *Writer) WriteWorkload(text []byte) {
	w.recordError(os.WriteFile(filepath.Join(w.dir, workloadFile), text, 0o644))
}

// WriteEnvironment writes environment.json.
func (w *Writer) WriteEnvironment(e *Environment) { w.writeJSONFile(environmentFile, e) }

// WriteSummary sets s.Files and writes run.json. All raw files must have been written. A later call
// replaces the file.
func (w *Writer) WriteSummary(s *Summary) {
	if s.Audit.Witnesses != nil {
		w.writeJSONFile(witnessesFile, s.Audit.Witnesses)
	}
	w.Flush()
	var err error
	s.Files, err = Files(w.dir)
	w.recordError(err)
	if err := os.Remove(filepath.Join(w.dir, reserveFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		w.recordError(err)
	}
	w.writeJSONFile(runFile, s)
}

func (w *Writer) writeJSONFile(name string, v any) {
	w.recordError(writeJSON(filepath.Join(w.dir, name), v))
}

// WriteGeneratorSample appends a line to generator.csv.
func (w *Writer) WriteGeneratorSample(s GeneratorSample) {
	w.appendRow(generatorFile, generatorHeader, formatSeconds(s.TSec), formatOneDecimal(s.CPUPct), formatOneDecimal(s.GCCPUPct),
		formatThreeDecimals(s.GCPauseMaxUS), formatThreeDecimals(s.SchedP99US),
		formatOneDecimal(s.HostCPUPct), formatOneDecimal(s.StealPct), strconv.Itoa(s.InFlight),
		formatIntCell(s.HeapBytes), formatThreeDecimals(s.WallStepMS),
		formatOneDecimal(s.NetBusyPct), formatOneDecimal(float64(s.NetDropped)), formatIntCell(int64(s.InFlightPeak)),
		formatIntCell(s.Queued), formatIntCell(s.Shed),
		formatSecondsNano(s.InFlightSec), formatSecondsNano(s.LookedSec), formatIntCell(s.Looks), formatSecondsNano(s.TargetSec))
}

// WriteNodeStatus writes the last status document (headroom-status/1) of the named node.
func (w *Writer) WriteNodeStatus(node string, text []byte) {
	w.recordError(os.WriteFile(filepath.Join(w.dir, nodesDir, filepath.Base(node)+".json"), text, 0o644))
}

// WriteNodeLog writes the end of the named node's log.
func (w *Writer) WriteNodeLog(node string, text []byte) {
	w.recordError(os.WriteFile(filepath.Join(w.dir, nodesDir, filepath.Base(node)+".log"), text, 0o644))
}

// formatOneDecimal formats v with one decimal. It returns "" if v is negative or NaN, which means unknown.
func formatOneDecimal(v float64) string {
	if math.IsNaN(v) || v < 0 {
		return ""
	}
	return strconv.FormatFloat(v, 'f', 1, 64)
}

// WriteSeriesRow appends a line to series.csv.
func (w *Writer) WriteSeriesRow(r SeriesRow) {
	w.recordError(w.seriesCSV.writeRow(strconv.Itoa(r.TSec), r.Op,
		formatIntCell(r.Offered), formatIntCell(r.OK), formatIntCell(r.Failed), formatIntCell(r.InDoubt),
		formatIntCell(r.NotFound), formatLatency(r.ResponseP50US), formatLatency(r.ResponseP90US), formatLatency(r.ResponseP99US),
		formatLatency(r.ResponseMaxUS), formatLatency(r.ServiceP99US), formatLatency(r.LatenessP99US),
		formatIntCell(r.StagesAsked), formatIntCell(r.StagesAnswered)))
}

// WriteNodeSample appends a sample of the named node ("node1").
func (w *Writer) WriteNodeSample(node string, s NodeSample) {
	name := filepath.Join(nodesDir, filepath.Base(node)+".csv")
	if !s.Up {
		w.appendRow(name, nodeHeader, append([]string{formatSeconds(s.TSec), "0"}, make([]string, len(nodeHeader)-2)...)...)
		return
	}
	stopped := "0"
	if s.StopWrites {
		stopped = "1"
	}
	w.appendRow(name, nodeHeader, formatSeconds(s.TSec), "1", s.ViewKey, formatCountCell(int64(s.Members)),
		formatCountCell(s.PartitionsLeft), formatCountCell(s.BytesLeft), formatCountCell(s.Masters), formatCountCell(s.Copies),
		formatCountCell(s.RSSBytes), formatOneDecimal(s.CPUPct), formatCountCell(s.Unavailable), formatCountCell(s.UsedBytes),
		formatOneDecimal(s.NetBusyPct), formatCountCell(s.NetDropped), stopped,
		formatOneDecimal(s.DevicePct), formatCountCell(s.DeviceQueued), formatCountCell(s.DevicesFailed), formatCountCell(s.Evicted),
		formatSeconds(s.CPUSec), formatIntCell(s.NetSentBytes), formatIntCell(s.NetReceivedBytes),
		display.Optional(s.CPUBusyPct, formatOneDecimal, ""), formatIntCell(s.NetPeerBytes))
}

// formatCountCell formats a count. It returns "" if the count is negative, which means unknown.
func formatCountCell(n int64) string {
	if n < 0 {
		return ""
	}
	return formatIntCell(n)
}

// WriteSecond appends a row to series.csv, and its histograms to the logs. It sets the percentiles of the row, and
// returns it. from is the start of the second.
func (w *Writer) WriteSecond(row SeriesRow, l Latencies, from time.Time) SeriesRow {
	row.SetPercentiles(l)
	w.WriteSeriesRow(row)
	for i, kind := range Kinds {
		w.WriteCounts(row.Op, kind, l[i], from, from.Add(time.Second))
	}
	return row
}

// WriteInterval is like WriteCounts, for a histogram from NewHistogram.
func (w *Writer) WriteInterval(op string, kind Kind, h *hdr.Histogram, from, to time.Time) {
	w.WriteCounts(op, kind, hlog.CountsOf(h), from, to)
}

// WriteCounts appends the histogram of [from, to) to the log of op and kind. It does not retain c.
func (w *Writer) WriteCounts(op string, kind Kind, c *hlog.Counts, from, to time.Time) {
	name := logName(op, kind)
	l := w.hlogs[name]
	if l == nil {
		var err error
		if l, err = createHlog(filepath.Join(w.dir, name), from); err != nil {
			w.recordError(err)
			return
		}
		w.hlogs[name] = l
	}
	w.appendInterval(l, c, from, to)
}

func (w *Writer) appendInterval(l *hlogFile, c *hlog.Counts, from, to time.Time) {
	if c.Infinite > 0 {
		w.recordError(fmt.Errorf("%s: %d samples beyond %v", l.f.Name(), c.Infinite, MaxLatency))
	}

	timer.Yield()
	line := w.encoder.Line(c, from, to)

	timer.Yield()
	_, err := l.buf.Write(line)
	w.recordError(err)
}

func createHlog(path string, from time.Time) (*hlogFile, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	buf := bufio.NewWriter(f)
	log := hdr.NewHistogramLogWriter(buf)
	err = errors.Join(log.OutputLogFormatVersion(), log.OutputStartTime(from.UnixMilli()), log.OutputLegend())
	return &hlogFile{f: f, buf: buf}, err
}

// Flush writes everything buffered so far to the files.
func (w *Writer) Flush() {
	w.recordError(w.eventsCSV.flush())
	for _, f := range w.otherCSVs {
		timer.Yield()
		w.recordError(f.flush())
	}
	for _, l := range w.hlogs {
		timer.Yield()
		w.recordError(l.buf.Flush())
	}
	w.recordError(w.seriesCSV.flush()) // last, because its rows say which seconds of an incomplete run can be read
}

// ErrWrite is wrapped by the errors of Writer.Close and WriteStudy.
var ErrWrite = errors.New("write")

// Close flushes and closes the files, and returns the Writer's first error.
func (w *Writer) Close() error {
	w.Flush()
	for _, f := range w.otherCSVs {
		w.recordError(f.f.Close())
	}
	for _, l := range w.hlogs {
		w.recordError(l.f.Close())
	}
	w.recordError(w.seriesCSV.f.Close())
	w.recordError(w.eventsCSV.f.Close())
	if w.err != nil {
		return fmt.Errorf("%w run folder %s: %w", ErrWrite, w.dir, w.err)
	}
	return nil
}

func formatIntCell(n int64) string { return strconv.FormatInt(n, 10) }

// formatSecondsNano formats seconds with nanosecond resolution.
func formatSecondsNano(sec float64) string { return strconv.FormatFloat(sec, 'f', 9, 64) }

func formatSeconds(t float64) string { return strconv.FormatFloat(t, 'f', 3, 64) }

func formatLatency(us float64) string {
	switch {
	case math.IsNaN(us):
		return ""
	case math.IsInf(us, 1):
		return "inf"
	}
	return strconv.FormatFloat(us, 'f', 1, 64)
}
