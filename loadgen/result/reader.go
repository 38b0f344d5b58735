package result

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/workloads/text"
)

// Run is a run folder in memory, without its histograms, which are read on
// demand.
type Run struct {
	Dir         string
	Summary     Summary
	Workload    string // the text of workload.yaml
	Environment Environment
	Series      []SeriesRow               // in the order of the file: by time, then operation
	Events      []Event                   // in the order of the file: by time
	Nodes       map[string][]NodeSample   // by node name, in time order
	Devices     map[string][]DeviceSample // by node name, in time order; empty without devices
	Generator   []GeneratorSample         // one a second; empty in runs without generator.csv
	Links       *Links                    // nil for a run with one cluster
	Sites       *Sites                    // nil for a run with one site
}

// Interval is one histogram of an interval log. It holds only finite latencies, in nanoseconds.
type Interval struct {
	From, To time.Time
	Hist     *hdr.Histogram
}

// ErrNoRun is wrapped by the error that Open returns for a directory that is not a run folder.
var ErrNoRun = errors.New("is not a run folder: it has no " + runFile)

// Open reads a run folder. It needs run.json and series.csv; the other files
// may be missing, as in a run that was cut short.
func Open(dir string) (*Run, error) { return (&folderReader{}).open(dir) }

// Salvage reads as much as possible of a folder that Open rejects. It needs a run.json of the current format,
// and describes each other corrupt file in a sentence.
func Salvage(dir string) (r *Run, problems []string, err error) {
	f := &folderReader{salvages: true}
	r, err = f.open(dir)
	return r, slices.DeleteFunc(f.problems, func(p string) bool { return p == "" }), err
}

// folderReader reads the files of a run folder.
type folderReader struct {
	dir      string
	salvages bool     // corrupt files add to problems instead of setting err
	problems []string // may have empty entries
	err      error    // the first error
}

// check records the result of reading a file that may be missing, and reports whether the file was read.
func (f *folderReader) check(name string, err error) bool {
	switch {
	case ignoreNotExist(err) == nil:
	case f.salvages:
		f.problems = append(f.problems, describeCorrupt(name, err))
	default:
		f.err = cmp.Or(f.err, err)
	}
	return err == nil
}

// readSamples returns the lines of a CSV file, each converted by parse. Only series.csv must exist.
func readSamples[T any](f *folderReader, name string, header []string, parse func(*cellReader) T) (list []T) {
	if f.salvages {
		f.problems = append(f.problems, salvageCSV(f.dir, name, header, appendTo(&list, parse)))
		return list
	}
	list, err := readRows(filepath.Join(f.dir, name), header, parse)
	if name != seriesFile {
		err = ignoreNotExist(err)
	}
	f.err = cmp.Or(f.err, err)
	return list
}

// readSamplesByNode reads the file of each node in a subfolder.
func readSamplesByNode[T any](f *folderReader, folder string, header []string, parse func(*cellReader) T) map[string][]T {
	byNode := map[string][]T{}
	entries, _ := os.ReadDir(filepath.Join(f.dir, folder)) // the folder may be missing
	for _, e := range entries {
		if node, ok := strings.CutSuffix(e.Name(), ".csv"); ok {
			byNode[node] = readSamples(f, folder+"/"+e.Name(), header, parse)
		}
	}
	return byNode
}

// readDocument returns the content of a JSON file, or nil if the file is missing or corrupt.
func readDocument[T any](f *folderReader, name string) *T {
	v := new(T)
	if !f.check(name, readJSON(filepath.Join(f.dir, name), v)) {
		return nil
	}
	return v
}

func (f *folderReader) open(dir string) (*Run, error) {
	f.dir = dir
	r := &Run{Dir: dir}
	if err := readJSON(filepath.Join(dir, runFile), &r.Summary); err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("%s %w", dir, ErrNoRun)
		}
		return nil, err
	}
	if r.Summary.Format != Format {
		return nil, fmt.Errorf("%s: format %.40q, this program reads %q: use the version that wrote it",
			filepath.Join(dir, runFile), r.Summary.Format, Format)
	}
	r.Summary.convertOld()

	workload, err := text.Read(filepath.Join(dir, workloadFile), maxFileBytes)
	f.check(workloadFile, err)
	r.Workload = string(workload)
	r.Environment = *cmp.Or(readDocument[Environment](f, environmentFile), &Environment{})
	r.Series = readSamples(f, seriesFile, seriesHeader[:minSeriesColumns], readSeriesRow)
	if r.Summary.Incomplete && r.Summary.DurationSec == 0 {
		f.check("A log of the incomplete run", r.summarizeIncomplete())
	}
	r.Events = readSamples(f, eventsFile, eventsHeader, readEvent)
	r.Generator = readSamples(f, generatorFile, generatorHeader[:minGeneratorColumns], readGeneratorSample)
	r.Links = readDocument[Links](f, linksFile)
	r.Summary.Audit.Witnesses = readDocument[Witnesses](f, witnessesFile)
	r.Sites = readDocument[Sites](f, sitesFile)
	r.Devices = readSamplesByNode(f, devicesDir, deviceHeader, readDeviceSample)
	r.Nodes = readSamplesByNode(f, nodesDir, nodeHeader[:minNodeColumns], readNodeSample)

	if f.err != nil {
		return nil, f.err
	}
	return r, nil
}

func ignoreNotExist(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// maxFileBytes limits the size of a file that is read whole. A run of one day needs less than 1 % of it.
const maxFileBytes = 64 << 20

func readJSON(path string, v any) error {
	b, err := text.Read(path, maxFileBytes)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%s is corrupt or truncated: %w", path, err)
	}
	return nil
}

// FormatOf returns the format of the JSON document in a regular file, or "". It also returns "" for the planner's
// comparison of stores, which has the file name and the format of a Comparison, but no candidate.
func FormatOf(path string) string {
	var head struct {
		Format    string  `json:"format"`
		Candidate *string `json:"candidate"`
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || readJSON(path, &head) != nil {
		return ""
	}

	if head.Format == ComparisonFormat && head.Candidate == nil {
		return ""
	}
	return head.Format
}

func readSeriesRow(c *cellReader) SeriesRow {
	nan := math.NaN()
	return SeriesRow{
		TSec:           int(c.readInt(0)),
		Op:             c.readText(),
		Offered:        c.readInt(0),
		OK:             c.readInt(0),
		Failed:         c.readInt(0),
		InDoubt:        c.readInt(0),
		NotFound:       c.readInt(0),
		ResponseP50US:  c.readFloat(nan),
		ResponseP90US:  c.readFloat(nan),
		ResponseP99US:  c.readFloat(nan),
		ResponseMaxUS:  c.readFloat(nan),
		ServiceP99US:   c.readFloat(nan),
		LatenessP99US:  c.readFloat(nan),
		StagesAsked:    c.readInt(-1),
		StagesAnswered: c.readInt(-1),
	}
}

func readEvent(c *cellReader) Event {
	return Event{TSec: c.readFloat(0), Kind: EventKind(c.readText()), Node: c.readText(), What: c.readText()}
}

func readGeneratorSample(c *cellReader) GeneratorSample {
	return GeneratorSample{
		TSec:         c.readFloat(0),
		CPUPct:       c.readFloat(-1),
		GCCPUPct:     c.readFloat(-1),
		GCPauseMaxUS: c.readFloat(-1),
		SchedP99US:   c.readFloat(-1),
		HostCPUPct:   c.readFloat(-1),
		StealPct:     c.readFloat(-1),
		InFlight:     int(c.readInt(0)),
		HeapBytes:    c.readInt(0),
		WallStepMS:   c.readFloat(-1),
		NetBusyPct:   c.readFloat(-1),
		NetDropped:   int64(c.readFloat(-1)),
		InFlightPeak: int(c.readInt(-1)),
		Queued:       c.readInt(-1),
		Shed:         c.readInt(-1),
		InFlightSec:  c.readFloat(-1),
		LookedSec:    c.readFloat(-1),
		Looks:        c.readInt(-1),
		TargetSec:    c.readFloat(-1),
	}
}

func readNodeSample(c *cellReader) NodeSample {
	s := NodeSample{TSec: c.readFloat(0), Up: c.readInt(0) == 1, ViewKey: c.readText()}

	// count reads the next cell as a count. A column that an old folder lacks yields 0. An empty cell yields -1
	// (unknown) if the node is up.
	count := func() int64 {
		if s.Up && c.nextColumn < len(c.line) {
			return c.readInt(-1)
		}
		return c.readInt(0)
	}

	s.Members = int(count())
	s.PartitionsLeft = count()
	s.BytesLeft = count()
	s.Masters = count()
	s.Copies = count()
	s.RSSBytes = c.readInt(-1)
	s.CPUPct = c.readFloat(-1)
	s.Unavailable = count()
	s.UsedBytes = count()
	s.NetBusyPct = c.readFloat(-1)
	s.NetDropped = c.readInt(-1)
	s.StopWrites = c.readInt(0) == 1
	s.DevicePct = c.readFloat(-1)
	s.DeviceQueued = count()
	s.DevicesFailed = count()
	s.Evicted = count()
	s.CPUSec = c.readFloat(0)
	s.NetSentBytes = c.readInt(0)
	s.NetReceivedBytes = c.readInt(0)
	if busy := c.readFloat(-1); busy >= 0 {
		s.CPUBusyPct = &busy
	}
	return s
}

// OpenIntervalLog opens the interval log of an operation. next reads one interval at a time and returns false
// at the end; done closes the file. OpenIntervalLog returns os.ErrNotExist if the run has no such log.
func (r *Run) OpenIntervalLog(op string, kind Kind) (next func() (Interval, bool, error), done func() error, err error) {
	path := filepath.Join(r.Dir, op+"-"+string(kind)+".hlog")
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	log := hdr.NewHistogramLogReader(f)
	return func() (Interval, bool, error) {
		h, err := log.NextIntervalHistogram()
		if err != nil {
			return Interval{}, false, fmt.Errorf("%s: %w", path, err)
		}
		if h == nil {
			return Interval{}, false, nil
		}
		return Interval{From: time.UnixMilli(h.StartTimeMs()), To: time.UnixMilli(h.EndTimeMs()), Hist: h}, true, nil
	}, f.Close, nil
}

// Intervals reads the interval log of an operation, one histogram per second of the measured phase. It returns
// os.ErrNotExist if the run has no such log.
func (r *Run) Intervals(op string, kind Kind) ([]Interval, error) {
	next, done, err := r.OpenIntervalLog(op, kind)
	if err != nil {
		return nil, err
	}
	defer done()
	var out []Interval
	for {
		i, ok, err := next()
		if err != nil || !ok {
			return out, err
		}
		out = append(out, i)
	}
}

// Histogram merges all intervals of an operation. The summary's percentiles were computed from this histogram,
// with the failed and in-doubt operations added as infinite samples.
func (r *Run) Histogram(op string, kind Kind) (*hdr.Histogram, error) {
	list, err := r.Intervals(op, kind)
	if err != nil {
		return nil, err
	}
	sum := NewHistogram()
	for _, i := range list {
		if dropped := sum.Merge(i.Hist); dropped > 0 {
			return nil, fmt.Errorf("%s %s: %d samples beyond %v", op, kind, dropped, MaxLatency)
		}
	}
	return sum, nil
}
