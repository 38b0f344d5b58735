package stats

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/workloads/display"
)

// Limits on the input, because a run folder is not trusted.
const (
	maxFileBytes = 256 << 20 // bytes; a day of series.csv is 60 MB
	maxLines     = 10_000_000
	maxProblems  = 20
)

// Load reads a run folder. A folder without a readable run.json of this format
// is an error; everything else that is missing or corrupt is left out of the
// run and named in problems.
func Load(dir string) (run *result.Run, problems []string, err error) {
	run, err = result.Open(dir)
	if err != nil {
		run, problems, err = salvageFolder(dir, err)
		if err != nil {
			return nil, nil, err
		}
	} else if !run.Summary.Incomplete { // the last lines of an incomplete run may be half written
		problems = truncatedFiles(dir)
	}
	return run, append(problems, missingFiles(dir, run)...), nil
}

// truncatedFiles reports the CSV files that are empty or truncated. Package result silently ignores a last
// line without a line ending.
func truncatedFiles(dir string) (out []string) {
	files := []string{
		"series.csv", "events.csv", "generator.csv", "stages.csv", "audit.csv", "histories.csv", "waits.csv",
		"meters.csv", "timeline.csv",
	}
	more, _ := filepath.Glob(filepath.Join(dir, "nodes", "*.csv"))
	for _, f := range more {
		files = append(files, filepath.Join("nodes", filepath.Base(f)))
	}
	more, _ = filepath.Glob(filepath.Join(dir, "devices", "*.csv"))
	for _, f := range more {
		files = append(files, filepath.Join("devices", filepath.Base(f)))
	}
	for _, name := range files {
		switch end, err := lastByte(filepath.Join(dir, name)); {
		case errors.Is(err, io.EOF):
			out = append(out, name+" has no header line and is left out.")
		case err == nil && end != '\n':
			out = append(out, name+" is corrupt: it is truncated, and its last line is ignored.")
		}
	}
	return out[:min(len(out), maxProblems)]
}

// lastByte returns a file's last byte, io.EOF for an empty file.
func lastByte(path string) (byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if info.Size() == 0 {
		return 0, io.EOF
	}
	var b [1]byte
	_, err = f.ReadAt(b[:], info.Size()-1)
	return b[0], err
}

// missingFiles reports the files that are missing from the run folder.
func missingFiles(dir string, run *result.Run) []string {
	var out []string
	for _, f := range []struct{ name, what string }{
		{"workload.yaml", "the workload as run"}, {"environment.json", "the environment"},
		{"series.csv", "per-second results"}, {"events.csv", "events"}} {
		if f.name == "workload.yaml" && run.Summary.Workload.SHA256 == "" {
			continue // a device test has no workload
		}
		if _, err := os.Stat(filepath.Join(dir, f.name)); errors.Is(err, fs.ErrNotExist) {
			out = append(out, fmt.Sprintf("%s is missing: %s cannot be shown.", f.name, f.what))
		}
	}
	if run.Summary.Stages != nil {
		switch _, err := run.Stages(); {
		case errors.Is(err, fs.ErrNotExist):
			out = append(out, "stages.csv is missing: the latency breakdown comes from run.json.")
		case err != nil:
			out = append(out, "stages.csv is corrupt, and the latency breakdown comes from run.json: "+err.Error()+".")
		}
	}
	if len(run.Nodes) == 0 && run.Summary.Generator.LocalNodes > 0 {
		out = append(out, "nodes/*.csv are missing: redundancy over time and the node table cannot be shown.")
	}
	for _, op := range Operations(run) {
		for _, k := range result.Kinds {
			if _, err := os.Stat(LogPath(dir, op, k)); errors.Is(err, fs.ErrNotExist) && run.Summary.Operations[op].OK > 0 {
				out = append(out, fmt.Sprintf("%s is missing: %s times of %s are left out of curves.",
					filepath.Base(LogPath(dir, op, k)), k, op))
			}
		}
	}
	if len(out) > maxProblems {
		out = append(out[:maxProblems], fmt.Sprintf("%d more files are missing.", len(out)-maxProblems))
	}
	return out
}

// Operations returns the names of the run's operations in alphabetical order.
func Operations(run *result.Run) []string {
	var out []string
	for op := range run.Summary.Operations {
		out = append(out, op)
	}
	sort.Strings(out)
	return out
}

// salvageFolder reads as much as possible of a folder that result.Open rejected with the error cause.
// It needs a run.json of the current format, and skips the corrupt lines of the other files.
func salvageFolder(dir string, cause error) (*result.Run, []string, error) {
	run := &result.Run{Dir: dir, Nodes: map[string][]result.NodeSample{}, Devices: map[string][]result.DeviceSample{}}
	text, err := readBounded(filepath.Join(dir, "run.json"))
	if err != nil || json.Unmarshal(text, &run.Summary) != nil || run.Summary.Format != result.Format {
		return nil, nil, cause
	}
	var problems []string
	if text, err := readBounded(filepath.Join(dir, "workload.yaml")); err == nil {
		run.Workload = string(text)
	}
	if text, err := readBounded(filepath.Join(dir, "environment.json")); err == nil {
		if err := json.Unmarshal(text, &run.Environment); err != nil {
			run.Environment = result.Environment{}
			problems = append(problems, "environment.json is corrupt and left out: "+err.Error()+".")
		}
	}
	lines := func(name string, f func(csvRow)) {
		if bad := readRows(filepath.Join(dir, name), f); bad != "" {
			problems = append(problems, name+" "+bad)
		}
	}
	lines("series.csv", func(r csvRow) { run.Series = append(run.Series, parseSeriesRow(r)) })
	lines("events.csv", func(r csvRow) {
		run.Events = append(run.Events, result.Event{
			TSec: r.number("t_s"),
			Kind: result.EventKind(r.text("kind")),
			Node: r.text("node"),
			What: r.text("what"),
		})
	})
	lines("generator.csv", func(r csvRow) { run.Generator = append(run.Generator, parseGeneratorSample(r)) })
	used, _ := filepath.Glob(filepath.Join(dir, "devices", "*.csv"))
	for _, f := range used {
		name := strings.TrimSuffix(filepath.Base(f), ".csv")
		lines("devices/"+filepath.Base(f), func(r csvRow) { run.Devices[name] = append(run.Devices[name], parseDeviceSample(r)) })
	}
	files, _ := filepath.Glob(filepath.Join(dir, "nodes", "*.csv"))
	for _, f := range files {
		name := strings.TrimSuffix(filepath.Base(f), ".csv")
		run.Nodes[name] = nil
		lines("nodes/"+filepath.Base(f), func(r csvRow) { run.Nodes[name] = append(run.Nodes[name], parseNodeSample(r)) })
	}
	return run, problems, nil
}

func readBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFileBytes))
}

// csvRow is one line of a CSV file by column name.
type csvRow struct {
	columnIndex map[string]int
	cells       []string
	malformed   *bool // set when a cell cannot be read
}

func (r csvRow) text(name string) string {
	i, ok := r.columnIndex[name]
	if !ok || i >= len(r.cells) {
		*r.malformed = true
		return ""
	}
	return r.cells[i]
}

// number parses the named cell. It returns NaN for an empty cell, and marks the row as malformed for an invalid one.
func (r csvRow) number(name string) float64 {
	switch s := r.text(name); s {
	case "":
		return math.NaN()
	case "inf":
		return math.Inf(1)
	default:
		v, err := strconv.ParseFloat(s, 64)
		if err != nil {
			*r.malformed = true
		}
		return v
	}
}

func (r csvRow) integer(name string, empty int64) int64 {
	v := r.number(name)
	if math.IsNaN(v) {
		return empty
	}
	if math.Abs(v) > 1<<53 {
		*r.malformed = true
		return empty
	}
	return int64(v)
}

// readRows calls f for each complete line of a CSV file. It returns the end of a sentence that
// describes the corruption, or "" if the file is intact or missing. A line with an invalid number
// counts as corrupt, but its other cells are used.
func readRows(path string, f func(csvRow)) string {
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	r := csv.NewReader(io.LimitReader(file, maxFileBytes))
	r.FieldsPerRecord, r.LazyQuotes = -1, true
	header, err := r.Read()
	if err != nil {
		return "has no header line and is left out."
	}
	col := map[string]int{}
	for i, h := range header {
		col[h] = i
	}
	if _, ok := col["t_s"]; !ok {
		return "is corrupt: its header line is invalid."
	}
	bad := 0
	for range maxLines {
		line, err := r.Read()
		if err == io.EOF {
			break
		}
		if err != nil || len(line) != len(header) {
			bad++
			if err != nil && !errors.As(err, new(*csv.ParseError)) {
				break
			}
			continue
		}
		var wrong bool
		f(csvRow{col, line, &wrong})
		if wrong {
			bad++
		}
	}
	if bad == 0 {
		return ""
	}
	return fmt.Sprintf("is corrupt: %s could not be read in full.", display.Plural(bad, "line"))
}

func parseSeriesRow(r csvRow) result.SeriesRow {
	return result.SeriesRow{TSec: int(r.integer("t_s", 0)), Op: r.text("op"), Offered: r.integer("offered", 0), OK: r.integer("ok", 0),
		Failed: r.integer("failed", 0), InDoubt: r.integer("in_doubt", 0), NotFound: r.integer("not_found", 0),
		ResponseP50US: r.number("response_p50_us"), ResponseP90US: r.number("response_p90_us"),
		ResponseP99US: r.number("response_p99_us"), ResponseMaxUS: r.number("response_max_us"),
		ServiceP99US: r.number("service_p99_us"), LatenessP99US: r.number("lateness_p99_us"),
		StagesAsked: int64(r.optionalNumber("stages_asked")), StagesAnswered: int64(r.optionalNumber("stages_answered"))}
}

// optionalCount reads an integer column that older run folders lack. It returns 0 if the value is missing.
func (r csvRow) optionalCount(name string) int64 { return int64(max(r.optionalNumber(name), 0)) }

// optionalNumber reads a column that older run folders lack. It returns -1 if the value is missing, negative or infinite.
func (r csvRow) optionalNumber(name string) float64 {
	if _, ok := r.columnIndex[name]; !ok {
		return -1
	}
	if v := r.number(name); v >= 0 && !math.IsInf(v, 0) {
		return v
	}
	return -1
}

func parseGeneratorSample(r csvRow) result.GeneratorSample {
	return result.GeneratorSample{
		TSec:         r.number("t_s"),
		CPUPct:       r.number("cpu_pct"),
		GCCPUPct:     r.number("gc_cpu_pct"),
		GCPauseMaxUS: r.number("gc_pause_max_us"),
		SchedP99US:   r.number("sched_p99_us"),
		HostCPUPct:   r.number("host_cpu_pct"),
		StealPct:     r.number("steal_pct"),
		InFlight:     int(r.integer("in_flight", 0)),
		HeapBytes:    r.integer("heap_bytes", 0),
		WallStepMS:   r.number("wall_step_ms"),
		NetBusyPct:   r.optionalNumber("net_busy_pct"),
		NetDropped:   int64(r.optionalNumber("net_dropped")),
		InFlightPeak: int(r.optionalNumber("in_flight_peak")),
		Queued:       int64(r.optionalNumber("queued")),
		Shed:         int64(r.optionalNumber("shed")),
		InFlightSec:  r.optionalNumber("in_flight_s"),
		LookedSec:    r.optionalNumber("looked_s"),
		Looks:        int64(r.optionalNumber("looks")),
		TargetSec:    r.optionalNumber("target_s"),
	}
}

func parseDeviceSample(r csvRow) result.DeviceSample {
	return result.DeviceSample{
		TSec:       r.number("t_s"),
		Device:     r.text("device"),
		OverSec:    r.number("over_s"),
		ReadsPerS:  r.number("reads_s"),
		WritesPerS: r.number("writes_s"),
		SyncsPerS:  r.number("syncs_s"),
		ReadBPerS:  r.number("read_bytes_s"),
		WriteBPerS: r.number("write_bytes_s"),
		ReadUS:     r.number("read_us"),
		WriteUS:    r.number("write_us"),
		SyncUS:     r.number("sync_us"),
		Queue:      r.number("queue"),
		BusyPct:    r.number("busy_pct"),
	}
}

func parseNodeSample(r csvRow) result.NodeSample {
	return result.NodeSample{
		TSec:           r.number("t_s"),
		Up:             r.integer("up", 0) == 1,
		ViewKey:        r.text("view_key"),
		Members:        int(r.integer("members", 0)),
		PartitionsLeft: r.integer("partitions_left", -1),
		BytesLeft:      r.integer("bytes_left", 0),
		Masters:        r.integer("masters", -1),
		Copies:         r.integer("copies", -1),
		RSSBytes:       r.integer("rss_bytes", -1),
		CPUPct:         r.cpuPercent(),
		Unavailable:    r.optionalCount("unavailable"),
		UsedBytes:      r.optionalCount("used_bytes"),
		NetBusyPct:     r.optionalNumber("net_busy_pct"),
		NetDropped:     int64(r.optionalNumber("net_dropped")),
		StopWrites:     r.optionalNumber("stop_writes") == 1,
		DevicePct:      r.optionalNumber("device_pct"),
		DeviceQueued:   r.optionalCount("device_queued_blocks"),
		DevicesFailed:  r.optionalCount("devices_failed"),
		Evicted:        r.optionalCount("evicted"),
	}
}

func (r csvRow) cpuPercent() float64 {
	if v := r.number("cpu_pct"); v >= 0 {
		return v
	}
	return -1
}
