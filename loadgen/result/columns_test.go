package result

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/hlog"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// checkCSV writes samples to a new run folder, compares the lines after the header with those that
// the README's order of columns gives, and reads the samples back unless read is nil.
func checkCSV[T any](t *testing.T, file, lines string, samples []T, write func(*Writer, T), read func(*Run) ([]T, error)) {
	t.Helper()
	w := newWriter(t)
	for _, s := range samples {
		write(w, s)
	}
	w.WriteSummary(&Summary{Format: Format})
	must(t, w.Close())
	text, err := os.ReadFile(filepath.Join(w.Dir(), file))
	r, openErr := Open(w.Dir())
	must(t, err, openErr)
	_, got, _ := strings.Cut(string(text), "\n")
	check(t, file, got, lines+"\n")
	if read != nil {
		back, err := read(r)
		must(t, err)
		check(t, file+" read back", back, samples)
	}
}

func TestMeasurementsAreStoredInTheDocumentedColumns(t *testing.T) {
	const us = time.Microsecond
	checkCSV(t, "series.csv", "1,get,2,3,4,5,6,7.5,8.5,9.5,inf,11.5,,13,14",
		[]SeriesRow{{1, "get", 2, 3, 4, 5, 6, 7.5, 8.5, 9.5, math.Inf(1), 11.5, math.NaN(), 13, 14}},
		(*Writer).WriteSeriesRow, func(r *Run) ([]SeriesRow, error) { return r.Series, nil })
	checkCSV(t, "events.csv", "-1.000002,fault,node1,'=kill,kill,2,ns,merge,3",
		[]Event{{-1.000002, EventFault, "node1", "=kill", EventData{"kill", 2, Conflict{"ns", "merge", 3}}}},
		(*Writer).WriteEvent, func(r *Run) ([]Event, error) { return r.Events, nil })
	checkCSV(t, "audit.csv", "1.125,2,3,4,5,6,7,8,9,10,11.125,12,13,14,15,16",
		[]AuditSample{{1.125, Audit{AcknowledgedWrites: 2, InDoubtWrites: 3, StaleReads: 4, Corrupt: 5, FalseNotFound: 6, Lost: 7,
			KeysWritten: 8, ReadBack: 9, ReadBackFailed: 10, StaleAgeMaxMS: 11.125, Evicted: 12, EvictedReads: 13, LostIncrements: 14,
			StaleReplicaReads: 15, WitnessesChecked: 16}}},
		(*Writer).WriteAuditSample, (*Run).Audits)
	checkCSV(t, "histories.csv", "1.500,18446744073709551615,30,violates", []HistoryWindow{{1.5, math.MaxUint64, 30, HistoryNotLinearizable}},
		(*Writer).WriteHistoryWindow, (*Run).Histories)
	checkCSV(t, "waits.csv", "1.000002,20,3,4", []WaitSample{{1.000002, 20, 3, 4}}, (*Writer).WriteWaitSample, (*Run).Waits)
	checkCSV(t, "timeline.csv", "1,2,3,4,5,6,7,8,9,10,11,12,13,14",
		[]TimelineRow{{1, 2, 3, 4, 5, 6 * us, 7 * us, 8 * us, 9 * us, Span{10 * us, 11 * us}, Span{12 * us, 13 * us}, 14 * us}},
		(*Writer).WriteTimelineRow, (*Run).Timeline)
	checkCSV(t, "sites.csv", "1,2,3,4,5,6,7", []SiteSecond{{1, 2, 3, 4, 5, 6, 7}},
		func(w *Writer, s SiteSecond) { w.WriteSites(&Sites{}, []SiteSecond{s}, nil, time.Time{}, time.Time{}) }, (*Run).SiteSeconds)
	checkCSV(t, "markers.csv", "1.000,1-2,2.125,1\n2.000,2-1,,0\n3.000,1-2,0.000,0",
		[]MarkerSample{{1, "1-2", 2.125, true}, {2, "2-1", -1, false}, {3, "1-2", 0, false}}, (*Writer).WriteMarker, nil)
	checkCSV(t, "meters.csv", "m,2,30", []Meter{{"m", 2, 30}}, (*Writer).WriteMeter, func(r *Run) ([]Meter, error) {
		meters, err := r.Meters()
		return []Meter{meters["m"]}, err
	})
}

func TestResourceSamplesAreStoredInTheDocumentedColumns(t *testing.T) {
	checkCSV(t, "generator.csv",
		"1.000,2.5,3.5,4.125,5.125,6.5,7.5,8,9,10.125,11.5,12.0,13,14,15,16.000000001,17.000000001,18,19.000000001\n"+
			"2.000,,,,0.000,0.0,,0,0,,,,0,0,0,0.000000000,0.000000000,0,0.000000000",
		[]GeneratorSample{{1, 2.5, 3.5, 4.125, 5.125, 6.5, 7.5, 8, 9, 10.125, 11.5, 12, 13, 14, 15, 16.000000001, 17.000000001, 18,
			19.000000001},
			{TSec: 2, CPUPct: -1, GCCPUPct: -1, GCPauseMaxUS: -1, StealPct: -1, WallStepMS: -1, NetBusyPct: -1, NetDropped: -1}},
		(*Writer).WriteGeneratorSample, func(r *Run) ([]GeneratorSample, error) { return r.Generator, nil })
	idle := UnknownSample()
	idle.Members, idle.CPUBusyPct = 0, new(0.0)
	checkCSV(t, "nodes/n.csv", "1.000,1,v,2,3,4,5,6,7,8.5,9,10,11.5,12,1,13.5,14,15,16,17.125,18,19,20.5,21\n"+
		"0.000,1,,,,,,,,,,,,,0,,,,,0.000,0,0,,0\n0.000,1,,0,,,,,,,,,,,0,,,,,0.000,0,0,0.0,0",
		[]NodeSample{{TSec: 1, Up: true, ViewKey: "v", Members: 2, PartitionsLeft: 3, BytesLeft: 4, Masters: 5, Copies: 6, RSSBytes: 7,
			CPUPct: 8.5, Unavailable: 9, UsedBytes: 10, NetBusyPct: 11.5, NetDropped: 12, StopWrites: true, DevicePct: 13.5,
			DeviceQueued:  14,
			DevicesFailed: 15, Evicted: 16, CPUSec: 17.125, NetSentBytes: 18, NetReceivedBytes: 19, CPUBusyPct: new(20.5),
			NetPeerBytes: 21},
			UnknownSample(), idle},
		func(w *Writer, s NodeSample) { w.WriteNodeSample("n", s) }, func(r *Run) ([]NodeSample, error) { return r.Nodes["n"], nil })
	checkCSV(t, "devices/n.csv", "1.000,d,2.000,3.5,4.5,5.5,6.5,7.5,8.5,9.5,,11.125,12.5",
		[]DeviceSample{{1, "d", 2, 3.5, 4.5, 5.5, 6.5, 7.5, 8.5, 9.5, math.NaN(), 11.125, 12.5}},
		func(w *Writer, s DeviceSample) { w.WriteDeviceSample("n", s) }, func(r *Run) ([]DeviceSample, error) { return r.Devices["n"], nil })
	checkCSV(t, "hosts.csv", "1.000,node1,2.5,3.0,4.0,5.0,6.0,", []HostSample{{1, 2.5, 3, 4, 5, 6, math.NaN()}},
		func(w *Writer, s HostSample) { w.WriteHostSample("node1", s) }, nil)
}

// folderOf returns a run folder with the given files, and with a minimal run.json and series.csv.
func folderOf(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	required := map[string]string{runFile: `{"format":"headroom-run/1"}`, seriesFile: headerOf(seriesHeader)}
	for _, group := range []map[string]string{required, files} {
		for name, text := range group {
			path := filepath.Join(dir, name)
			must(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
		}
	}
	return dir
}

func headerOf(columns []string) string { return strings.Join(columns, ",") + "\n" }

func TestColumnsThatOldFoldersLackAreUnknown(t *testing.T) {
	r, err := Open(folderOf(t, map[string]string{
		seriesFile:    headerOf(seriesHeader[:13]) + "1,get,,,,,,0,0,0,0,0,0\n2,get,cut short",
		generatorFile: headerOf(generatorHeader[:10]) + ",,,,,,,,,\n",
		"nodes/n.csv": headerOf(nodeHeader[:10]) + ",1,,0,0,0,0,0,0,0\n",
		auditFile:     headerOf(auditHeader[:11]) + ",2,,,,,,,,,\n",
	}))
	must(t, err)
	check(t, "series", r.Series, []SeriesRow{{TSec: 1, Op: "get", StagesAsked: -1, StagesAnswered: -1}})
	check(t, "generator", r.Generator, []GeneratorSample{{0, -1, -1, -1, -1, -1, -1, 0, 0, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1}})
	check(t, "node", r.Nodes["n"], []NodeSample{{Up: true, NetBusyPct: -1, NetDropped: -1, DevicePct: -1}})
	audits, err := r.Audits()
	must(t, err)
	check(t, "audit", audits, []AuditSample{{Audit: Audit{AcknowledgedWrites: 2}}})
}

func TestOpenReportsEveryCorruptFile(t *testing.T) {
	for _, name := range []string{runFile, environmentFile, seriesFile, eventsFile, generatorFile, linksFile, sitesFile,
		"nodes/n.csv", "devices/n.csv"} {
		if _, err := Open(folderOf(t, map[string]string{name: "corrupt\n"})); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want an error that names %s", err, name)
		}
	}
	for want, files := range map[string]map[string]string{
		`events.csv:3: column 1: "x" is not a number`:       {eventsFile: headerOf(eventsHeader[:minEventColumns]) + "1,,,\nx,,,\n"},
		`series.csv:2: column 3: "x" is not a whole number`: {seriesFile: headerOf(seriesHeader[:13]) + "1,get,x,y,,,,z,,,,,\n"},
		`events.csv: header is "t_s,kind,what,node"`:        {eventsFile: "t_s,kind,what,node\n"},
		`format "headroom-run/2"`:                           {runFile: `{"format":"headroom-run/2"}`},
	} {
		if _, err := Open(folderOf(t, files)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	const stages = ",0,0,0,0,0,0,0,0,0,0,0,"
	r := Run{Dir: folderOf(t, map[string]string{stagesFile: headerOf(stagesHeader()) +
		"0,get,n,0" + stages + "0\n0,get,n,-1" + stages + "0\n0,get,n,inf" + stages + "0\n" +
		"0,get,n,1" + stages + "\n0,get,n,1" + stages + "inf\n"})}
	if got, err := r.Stages(); len(got["get"]) != 1 || err == nil || !strings.Contains(err.Error(), ": 4 lines without a time") {
		t.Errorf("got %d stage samples and %v, want one, and an error about 4 lines", len(got["get"]), err)
	}
}

func TestFilesListsTheRawFilesWithTheirHashes(t *testing.T) {
	files := map[string]string{"notes.txt": "", "runs/series.csv": "", "nodes/sub/n.csv": ""}
	var want []File
	for _, name := range strings.Fields(`a.hlog devices/n.csv environment.json hosts.json links.json nodes/n.log
		series.csv shards/0.json workload.yaml`) {
		files[name] = "abc" // the first example of FIPS 180-2
		want = append(want, File{name, 3, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"})
	}
	got, err := Files(folderOf(t, files))
	must(t, err)
	check(t, "Files", got, want)
}

func TestCreateRemovesEveryFileOfAnEarlierRun(t *testing.T) {
	w := newWriter(t)
	for _, f := range fileWrites {
		f.call(w)
	}
	must(t, w.Close())
	w, err := Create(w.Dir())
	must(t, err)
	must(t, w.Close())
	for _, f := range fileWrites {
		_, err := os.Stat(filepath.Join(w.Dir(), f.file))
		check(t, f.file+" is gone", errors.Is(err, os.ErrNotExist), f.file != seriesFile && f.file != eventsFile)
	}
}

func TestHistogramsKeepTheirIntervals(t *testing.T) {
	w, from := newWriter(t), time.UnixMilli(1_700_000_000_250)
	w.WriteInterval("get", Service, spread(), from, from.Add(1000*ms))
	w.WriteLaneHistograms([]*hlog.Counts{hlog.CountsOf(spread())}, from, from.Add(1000*ms))
	must(t, w.Close(), os.Rename(filepath.Join(w.Dir(), lanesFile), filepath.Join(w.Dir(), "lanes-service.hlog")))
	for _, op := range []string{"get", "lanes"} {
		list, err := (&Run{Dir: w.Dir()}).Intervals(op, Service)
		must(t, err)
		check(t, op, []any{len(list), list[0].From, list[0].To}, []any{1, from, from.Add(1000 * ms)})
	}
}

func TestAHistogramWithSamplesBeyondTheRangeIsAnError(t *testing.T) {
	w, from, wide := newWriter(t), time.UnixMilli(1_700_000_000_250), hdr.New(1, int64(10*MaxLatency), 3)
	must(t, wide.RecordValue(int64(9*MaxLatency)))
	w.WriteInterval("get", Service, wide, from, from.Add(1000*ms))
	if err := w.Close(); err == nil || !strings.Contains(err.Error(), "1 samples beyond 10m") {
		t.Errorf("Close() = %v, want one sample beyond 10 minutes", err)
	}

	// Another program may have written the log.
	var log bytes.Buffer
	must(t, hdr.NewHistogramLogWriter(&log).OutputIntervalHistogram(wide))
	must(t, os.WriteFile(filepath.Join(w.Dir(), "get-service.hlog"), log.Bytes(), 0o644))
	if _, err := (&Run{Dir: w.Dir()}).Histogram("get", Service); err == nil || !strings.Contains(err.Error(), "1 samples beyond 10m") {
		t.Errorf("error %v, want one sample beyond 10 minutes", err)
	}
}

func TestRestoreOrCommitKeepsExactlyTheResultsWithMeasurements(t *testing.T) {
	const old, fresh = `{"operations":{"get":{"count":1}}}`, `{"operations":{"get":{"count":2}}}`
	f := func(replace bool, attempt map[string]string, wantNote string, want map[string]string) {
		t.Helper()
		dir := folderOf(t, map[string]string{runFile: old, "notes.txt": "mine", "sub/knee.json": "{}", "sub/more.txt": "also"})
		e, err := MoveEarlierResult(dir, replace)
		must(t, err, os.Rename(folderOf(t, attempt), dir))
		note, err := e.RestoreOrCommit()
		if err != nil || !strings.Contains(note, wantNote) || (note == "") != (wantNote == "") {
			t.Errorf("RestoreOrCommit = %q, %v; want a note with %q", note, err, wantNote)
		}
		for name, text := range want {
			got, _ := os.ReadFile(filepath.Join(filepath.Dir(dir), name)) // an absent file is empty
			check(t, name, string(got), text)
		}
	}
	f(false, map[string]string{runFile: fresh}, "is kept as", map[string]string{"run/run.json": fresh, "run.1/run.json": old})
	f(true, map[string]string{runFile: fresh}, "", map[string]string{"run/run.json": fresh, "run.1/run.json": "",
		"run/notes.txt": "mine", "run/sub/more.txt": "also", "run/sub/knee.json": ""})
	f(true, nil, "nothing was measured", map[string]string{"run/run.json": old, "run.1/run.json": "", "run.failed.1/run.json": ""})
	f(false, map[string]string{"nodes/n.log": "panic"}, "run.failed.1/nodes",
		map[string]string{"run/run.json": old, "run.failed.1/nodes/n.log": "panic"})
}
