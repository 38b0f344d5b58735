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

	"headroom/workloads/text"
)

// Run is a run folder in memory, without its histograms, which are read on
// demand.
type Run struct {
	Dir         string
	Summary     Summary
	Workload    string // the text of workload.yaml
	Environment Environment
	Series      []SeriesRow               // in order of time
	Events      []Event                   // in the order of the file: by time
	Nodes       map[string][]NodeSample   // by node name, in time order
	Devices     map[string][]DeviceSample // by node name, in time order; empty without devices
	Generator   []GeneratorSample         // one a second; empty in runs without generator.csv
	Links       *Links                    // nil for a run with one cluster
	Sites       *Sites                    // nil for a run with one site

	// Latencies covers all operations. Package summary sets it if the logs are whole.
	Latencies *Latencies
	// Problems has an error for each file that could not be read in full.
	Problems []error
}

// ErrNoRun is wrapped by the error that Open returns for a directory that is not a run folder.
var ErrNoRun = errors.New("is not a run folder: it has no " + runFile)

// Open reads a run folder with the figures that run.json records. It needs run.json and series.csv, and fails if a file
// other than an interval log is corrupt or differs from its checksum. Programs that show a run use summary.Open, which
// also accepts incomplete and damaged folders.
func Open(dir string) (*Run, error) {
	s, err := ReadSummary(dir)
	if err != nil {
		return nil, err
	}
	r := ReadRaw(dir, s)
	if len(r.Problems) > 0 {
		return nil, r.Problems[0]
	}

	for _, f := range s.Files {
		if f.IsDescriptive() || filepath.Ext(f.Name) == ".hlog" {
			continue
		}
		if err := f.Check(dir); err != nil {
			return nil, fmt.Errorf("run folder %s is damaged: %w", dir, err)
		}
	}
	return r, nil
}

// ReadSummary reads run.json.
func ReadSummary(dir string) (*Summary, error) {
	s, path := &Summary{}, filepath.Join(dir, runFile)
	switch err := readJSON(path, s); {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%s %w", dir, ErrNoRun)
	case err != nil:
		return nil, err
	case s.Format == "":
		return nil, fmt.Errorf("%s is not the summary of a run: it states no format", path)
	case s.Format != Format:
		return nil, fmt.Errorf("%s: format %.40q, this program reads %q: use the version that wrote it", path, s.Format, Format)
	}
	s.convertOld()
	return s, nil
}

// ReadRaw reads as much as possible of the other files of the run that s describes.
func ReadRaw(dir string, s *Summary) *Run {
	r := &Run{Dir: dir, Summary: *s}
	workload, err := text.Read(filepath.Join(dir, workloadFile), maxFileBytes)
	r.AddProblem(err)
	r.Workload = string(workload)
	r.Environment = *cmp.Or(readDocument[Environment](r, environmentFile), &Environment{})

	if r.Series, err = readRows(filepath.Join(dir, seriesFile), seriesHeader[:minSeriesColumns], readSeriesRow); err != nil {
		r.Problems = append(r.Problems, err)
	}
	slices.SortStableFunc(r.Series, func(a, b SeriesRow) int { return cmp.Compare(a.TSec, b.TSec) })

	r.Events = slices.Concat(readSamples(r, eventsFile, eventsHeader[:minEventColumns], readEvents)...)
	r.Generator = readSamples(r, generatorFile, generatorHeader[:minGeneratorColumns], readGeneratorSample)
	r.Links = readDocument[Links](r, linksFile)
	r.Summary.Audit.Witnesses = cmp.Or(s.Audit.Witnesses, readDocument[Witnesses](r, witnessesFile))
	r.Sites = readDocument[Sites](r, sitesFile)
	r.Devices = readSamplesByNode(r, devicesDir, deviceHeader, readDeviceSample)
	r.Nodes = readSamplesByNode(r, nodesDir, nodeHeader[:minNodeColumns], readNodeSample)
	return r
}

// AddProblem records the error from reading a file that a run need not have.
func (r *Run) AddProblem(err error) {
	if ignoreNotExist(err) != nil {
		r.Problems = append(r.Problems, err)
	}
}

// readSamples returns the lines of a CSV file, each converted by parse.
func readSamples[T any](r *Run, name string, header []string, parse func(*cellReader) T) []T {
	list, err := readRows(filepath.Join(r.Dir, name), header, parse)
	r.AddProblem(err)
	return list
}

// readSamplesByNode reads the file of each node in a subfolder.
func readSamplesByNode[T any](r *Run, folder string, header []string, parse func(*cellReader) T) map[string][]T {
	byNode := map[string][]T{}
	entries, _ := os.ReadDir(filepath.Join(r.Dir, folder)) // the folder may be missing
	for _, e := range entries {
		if node, ok := strings.CutSuffix(e.Name(), ".csv"); ok {
			byNode[node] = readSamples(r, folder+"/"+e.Name(), header, parse)
		}
	}
	return byNode
}

// readDocument returns the content of a JSON file, or nil if the file is missing or corrupt.
func readDocument[T any](r *Run, name string) *T {
	v := new(T)
	if err := readJSON(filepath.Join(r.Dir, name), v); err != nil {
		r.AddProblem(err)
		return nil
	}
	return v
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

// maxRunSeconds bounds the memory that a corrupt time can demand. The generator accepts runs of up to 30 days.
const maxRunSeconds = 32 * 86400

func readSeriesRow(c *cellReader) SeriesRow {
	nan, second := math.NaN(), c.readInt(0)
	if second > maxRunSeconds {
		c.err = fmt.Errorf("column 1: no run lasts %d seconds", second)
	}
	return SeriesRow{
		TSec:           int(second),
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
	s.NetPeerBytes = c.readInt(0)
	return s
}
