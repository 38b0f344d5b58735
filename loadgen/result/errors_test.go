package result

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/hlog"
)

// A fileWrite is a call of a method of Writer, and one file that the call writes.
type fileWrite struct {
	method, file string
	// streamed is set if the file stays open, so that later calls append to it.
	streamed bool
	call     func(w *Writer)
}

func writeSites(w *Writer) { w.WriteSites(&Sites{}, []SiteSecond{{}}, nil, time.Time{}, time.Time{}) }

// fileWrites lists every file of a run folder.
var fileWrites = []fileWrite{
	{"WriteWorkload", "workload.yaml", false, func(w *Writer) { w.WriteWorkload([]byte("a")) }},
	{"WriteEnvironment", "environment.json", false, func(w *Writer) { w.WriteEnvironment(&Environment{}) }},
	{"WriteSummary", "run.json", false, func(w *Writer) { w.WriteSummary(&Summary{}) }},
	{"Checkpoint", "run.json", false, func(w *Writer) { w.Checkpoint(Summary{}) }},
	{"WriteSecond", "get-service.hlog", true, func(w *Writer) { w.WriteSecond(SeriesRow{Op: "get"}, NewLatencies(), time.Time{}) }},
	{"WriteHosts", "hosts.json", false, func(w *Writer) { w.WriteHosts(&Hosts{}) }},
	{"WriteLinks", "links.json", false, func(w *Writer) { w.WriteLinks(&Links{}) }},
	{"WriteShardSummary", "shards/2.json", false, func(w *Writer) { w.WriteShardSummary(2, &Summary{}) }},
	{"WriteNodeStatus", "nodes/n.json", false, func(w *Writer) { w.WriteNodeStatus("n", []byte("a")) }},
	{"WriteNodeLog", "nodes/n.log", false, func(w *Writer) { w.WriteNodeLog("n", []byte("a")) }},
	{"WriteStages", "stages.csv", false, func(w *Writer) { w.WriteStages([]StageSample{{}}) }},
	{"WriteLaneHistograms", "lanes.hlog", false, func(w *Writer) { w.WriteLaneHistograms(nil, time.Time{}, time.Time{}) }},
	{"WriteSites", "sites.json", false, writeSites},
	{"WriteSites", "sites.hlog", false, writeSites},
	{"WriteSites", "sites.csv", true, func(w *Writer) {
		w.WriteSites(&Sites{}, make([]SiteSecond, 50), nil, time.Time{}, time.Time{})
	}},
	{"WriteSeriesRow", "series.csv", true, func(w *Writer) { w.WriteSeriesRow(SeriesRow{}) }},
	{"WriteEvent", "events.csv", true, func(w *Writer) { w.WriteEvent(Event{}) }},
	{"WriteGeneratorSample", "generator.csv", true, func(w *Writer) { w.WriteGeneratorSample(GeneratorSample{}) }},
	{"WriteNodeSample", "nodes/up.csv", true, func(w *Writer) { w.WriteNodeSample("up", NodeSample{Up: true}) }},
	{"WriteNodeSample", "nodes/down.csv", true, func(w *Writer) { w.WriteNodeSample("down", NodeSample{}) }},
	{"WriteDeviceSample", "devices/n.csv", true, func(w *Writer) { w.WriteDeviceSample("n", DeviceSample{}) }},
	{"WriteAuditSample", "audit.csv", true, func(w *Writer) { w.WriteAuditSample(AuditSample{}) }},
	{"WriteHistoryWindow", "histories.csv", true, func(w *Writer) { w.WriteHistoryWindow(HistoryWindow{}) }},
	{"WriteWaitSample", "waits.csv", true, func(w *Writer) { w.WriteWaitSample(WaitSample{}) }},
	{"WriteMeter", "meters.csv", true, func(w *Writer) { w.WriteMeter(Meter{}) }},
	{"WriteTimelineRow", "timeline.csv", true, func(w *Writer) { w.WriteTimelineRow(TimelineRow{}) }},
	{"WriteMarker", "markers.csv", true, func(w *Writer) { w.WriteMarker(MarkerSample{}) }},
	{"WriteHostSample", "hosts.csv", true, func(w *Writer) { w.WriteHostSample("n", HostSample{}) }},
	{"WriteCounts", "put-response.hlog", true, func(w *Writer) {
		w.WriteCounts("put", Response, hlog.NewCounts(), time.Time{}, time.Time{})
	}},
	{"WriteInterval", "get-response.hlog", true, func(w *Writer) {
		w.WriteInterval("get", Response, NewHistogram(), time.Time{}, time.Time{})
	}},
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newWriter(t *testing.T) *Writer {
	t.Helper()
	w, err := Create(t.TempDir())
	must(t, err)
	return w
}

func checkError(t *testing.T, name string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got the error %v, want %v", name, got, want)
	}
}

// closeBehind closes the named file without the writer's knowledge, so that all I/O on it fails.
func closeBehind(t *testing.T, w *Writer, name string) {
	t.Helper()
	files := []*os.File{w.seriesCSV.f, w.eventsCSV.f}

	for _, group := range []map[string]*csvFile{w.otherCSVs} {
		for _, c := range group {
			files = append(files, c.f)
		}
	}
	for _, l := range w.hlogs {
		files = append(files, l.f)
	}
	i := slices.IndexFunc(files, func(f *os.File) bool { return f.Name() == filepath.Join(w.Dir(), name) })
	if i < 0 {
		t.Fatalf("%s is not open", name)
	}
	must(t, files[i].Close())
}

func TestEveryWritingMethodIsTestedForErrors(t *testing.T) {
	writer := reflect.TypeFor[*Writer]()
	for i := range writer.NumMethod() {
		name := writer.Method(i).Name
		listed := slices.ContainsFunc(fileWrites, func(f fileWrite) bool { return f.method == name })
		if !listed && !slices.Contains([]string{"Close", "Dir", "Err", "Flush", "DiscardProvisionalRows"}, name) {
			t.Errorf("Writer.%s is missing from fileWrites", name)
		}
	}
}

func TestAFileThatCannotBeCreatedFailsTheRunFolder(t *testing.T) {
	for _, f := range fileWrites {
		if f.method == "WriteSeriesRow" || f.method == "WriteEvent" {
			continue // Create opens these files
		}
		w := newWriter(t)
		must(t, os.MkdirAll(filepath.Join(w.Dir(), f.file, "occupied"), 0o700))
		f.call(w)
		if err := w.Close(); err == nil || !strings.Contains(err.Error(), f.file) {
			t.Errorf("%s is a directory: got %v, want an error that names it", f.file, err)
		}
	}
	for _, f := range fileWrites {
		if dir, _, below := strings.Cut(f.file, "/"); below {
			w := newWriter(t)
			path := filepath.Join(w.Dir(), dir)
			must(t, os.RemoveAll(path), os.WriteFile(path, nil, 0o600))
			f.call(w)
			checkError(t, f.file+" below a file", w.Close(), syscall.ENOTDIR)
		}
	}
}

func TestAFullDiskFailsTheRunFolder(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("this system has no /dev/full")
	}
	for _, f := range fileWrites {
		if f.method == "WriteSeriesRow" || f.method == "WriteEvent" {
			continue // Create opens these files
		}
		w := newWriter(t)
		path := filepath.Join(w.Dir(), f.file)
		if filepath.Ext(path) == ".json" && f.method != "WriteNodeStatus" {
			path += ".tmp" // documents are written under this name and then renamed
		}
		must(t, os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink("/dev/full", path))
		f.call(w)
		checkError(t, f.file, w.Close(), syscall.ENOSPC)
	}
}

func TestErrorsOfAnOpenFileFailTheRunFolder(t *testing.T) {
	for _, f := range fileWrites {
		if !f.streamed {
			continue
		}
		broken := func() *Writer {
			w := newWriter(t)
			f.call(w)
			w.Flush()
			must(t, w.Err())
			closeBehind(t, w, f.file)
			return w
		}
		checkError(t, "close "+f.file, broken().Close(), os.ErrClosed)

		w := broken()
		f.call(w)
		w.Flush()
		first := w.Err()
		checkError(t, "flush "+f.file, first, os.ErrClosed)
		checkError(t, "close after flushing "+f.file, w.Close(), first)

		w = broken()
		for i := 0; i < 4096 && w.Err() == nil; i++ { // until the buffer is full
			f.call(w)
		}
		first = w.Err()
		checkError(t, "append to "+f.file, first, os.ErrClosed)
		checkError(t, "close after appending to "+f.file, w.Close(), first)
	}
}

// WriteStages opens and closes its file in one call, so only a size limit can fail its last write.
func TestAFailedLastWriteOfTheStagesFailsTheRunFolder(t *testing.T) {
	samples := []StageSample{{Node: strings.Repeat("n", 4<<20)}} // far larger than the files of the test framework
	w := newWriter(t)
	w.WriteStages(samples)
	complete, err := os.Stat(filepath.Join(w.Dir(), "stages.csv"))
	var old syscall.Rlimit
	must(t, err, w.Err(), syscall.Getrlimit(syscall.RLIMIT_FSIZE, &old))
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: uint64(complete.Size() - 1), Max: old.Max}))
	w.WriteStages(samples)
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old))
	checkError(t, "Close", w.Close(), syscall.EFBIG)
}

func TestTheFirstErrorOfARunFolderIsKept(t *testing.T) {
	w := newWriter(t)
	must(t, os.Mkdir(filepath.Join(w.Dir(), "workload.yaml"), 0o700))
	w.WriteWorkload(nil)
	closeBehind(t, w, "events.csv")
	w.WriteSummary(&Summary{Format: Format})
	checkError(t, "Close", w.Close(), syscall.EISDIR)
	if _, err := os.Stat(filepath.Join(w.Dir(), "run.json")); err != nil {
		t.Errorf("the summary was not written after an error: %v", err)
	}
}

func TestAFailedWriteOfTheSummaryIsReported(t *testing.T) {
	w := newWriter(t)
	must(t, os.Symlink("absent", filepath.Join(w.Dir(), "unreadable.csv")))
	w.WriteSummary(&Summary{})
	checkError(t, "a file that cannot be hashed", w.Close(), os.ErrNotExist)

	w = newWriter(t)
	reserve := filepath.Join(w.Dir(), ".reserve")
	must(t, os.Remove(reserve), os.MkdirAll(filepath.Join(reserve, "occupied"), 0o700))
	w.WriteSummary(&Summary{})
	checkError(t, "reserved space that cannot be freed", w.Close(), syscall.ENOTEMPTY)

	w, zero := newWriter(t), 0.0
	w.WriteSummary(&Summary{DurationSec: zero / zero})
	if err := w.Close(); err == nil || !strings.Contains(err.Error(), "encode run.json") {
		t.Errorf("a summary with NaN: got %v, want an encoding error", err)
	}
}

func TestCreateReportsAFolderThatCannotBePrepared(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "series.csv"), nil, 0o600))
	_, err := Create(filepath.Join(dir, "series.csv", "run"))
	checkError(t, "a folder below a file", err, syscall.ENOTDIR)
	checkError(t, "a study below a file", WriteStudy(filepath.Join(dir, "series.csv"), KneeFile, &Knee{}), syscall.ENOTDIR)

	must(t, os.MkdirAll(filepath.Join(dir, "knee.json.tmp"), 0o700))
	checkError(t, "a study's temporary file", WriteStudy(dir, KneeFile, &Knee{}), syscall.EISDIR)

	must(t, os.WriteFile(filepath.Join(dir, "nodes"), nil, 0o600))
	_, err = Create(dir)
	checkError(t, "nodes is a file", err, syscall.ENOTDIR)

	must(t, os.WriteFile(filepath.Join(dir, "series.csv"), nil, 0o600), os.MkdirAll(filepath.Join(dir, "audit.csv", "x"), 0o700))
	_, err = Create(dir)
	checkError(t, "an old file that cannot be removed", err, syscall.ENOTEMPTY)
}

// In a folder whose path is almost too long, only the files with the shortest names can be created.
func TestCreateNamesEachFileThatItCannotCreate(t *testing.T) {
	dir := t.TempDir()
	for length := syscall.PathMax - len("/.reserve"); len(dir) < length; {
		dir += "/" + strings.Repeat("d", min(max(length-len(dir)-1, 1), 200))
	}
	_, err := Create(dir)
	for _, name := range []string{"series.csv", "events.csv", ".reserve"} {
		if !errors.Is(err, syscall.ENAMETOOLONG) || !strings.Contains(err.Error(), name) {
			t.Errorf("the error does not say that the path of %s is too long", name)
		}
	}
}

func TestLinksInAReusedFolderAreNotFollowed(t *testing.T) {
	for link, to := range map[string]string{"run.json.tmp": "a.csv", "knee.json.tmp": "a.csv", nodesDir: ".", devicesDir: "."} {
		dir, outside := t.TempDir(), t.TempDir()
		other := filepath.Join(outside, "a.csv")
		must(t, os.WriteFile(other, []byte("kept"), 0o600), os.WriteFile(filepath.Join(dir, seriesFile), nil, 0o600))
		must(t, os.Symlink(filepath.Join(outside, to), filepath.Join(dir, link)))

		must(t, WriteStudy(dir, "knee.json", 1))
		w, err := Create(dir)
		must(t, err)
		must(t, writeJSON(filepath.Join(dir, runFile), 1), w.Close())

		if got, err := os.ReadFile(other); string(got) != "kept" {
			t.Errorf("with a link at %s, the file outside holds %q, %v", link, got, err)
		}
	}
}
