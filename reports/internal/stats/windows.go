package stats

import (
	"bytes"
	"encoding/binary"
	"sort"

	"github.com/klauspost/compress/gzip"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

// These limits on the embedded histograms keep a page below 10 MB. A window is the period that one histogram covers.
// There are at most 1,800 windows for all operations together, and 360 for each single operation. Windows are widened
// until they fit the byte limits.
const (
	maxWindowsAllOps      = 1800
	maxWindowsPerOp       = 360
	maxBytesAllOps        = 2_500_000 // bytes compressed
	maxBytesOfPerOpGroups = 2_000_000 // bytes compressed, shared by the groups of all operations
)

// AllOperations is the name of the window group over all operations.
const AllOperations = "all operations"

// Windows holds the response histograms that a page embeds, so that a reader can select any period
// and see its percentiles. The values keep their full precision; only the ends of the period are
// rounded to the step.
//
// The buckets are those of an HdrHistogram from 128 ns to 10 minutes with three significant digits. A chart has at
// most 400 points, each a percentile of the merged histograms of its interval.
type Windows struct {
	Groups []WindowGroup
}

// WindowGroup holds the windows of one operation, or of all.
type WindowGroup struct {
	Name string
	Step int // length of a window in seconds
	// Data is a gzip-compressed sequence of unsigned varints. Each window, in order of time, has its
	// first second divided by Step, the number of failed operations and the number of buckets. Each
	// bucket then has the difference from the previous index (initially -1) and its count.
	Data []byte
}

// windowGroup collects a histogram for each time window, of one operation or of all.
type windowGroup struct {
	name           string
	stepSeconds    int
	startSecond    int // first second of the current window
	currentCounts  *hlog.Counts
	bins           []hlog.Bin
	encodedWindows []byte
	hasOpenWindow  bool
}

type windowSet struct {
	allOps *windowGroup
	byOp   map[string]*windowGroup
}

func newWindowSet(span float64, ops []string) *windowSet {
	w := &windowSet{allOps: newWindowGroup(AllOperations, roundBinWidth(span, maxWindowsAllOps)), byOp: map[string]*windowGroup{}}
	if len(ops) < 2 {
		return w
	}
	for _, op := range ops {
		w.byOp[op] = newWindowGroup(op, roundBinWidth(span, maxWindowsPerOp))
	}
	return w
}

func newWindowGroup(name string, step int) *windowGroup {
	return &windowGroup{name: name, stepSeconds: step, currentCounts: hlog.NewCounts()}
}

func (w *windowSet) add(row *result.SeriesRow, times []hlog.Bin) {
	for _, g := range [...]*windowGroup{w.allOps, w.byOp[row.Op]} {
		if g != nil {
			g.moveTo(row.TSec)
			g.currentCounts.Add(times)
			g.currentCounts.Infinite += row.Failed + row.InDoubt
		}
	}
}

// moveTo makes the window of second t the current one.
func (g *windowGroup) moveTo(t int) {
	at := t - t%g.stepSeconds
	if g.hasOpenWindow && at == g.startSecond {
		return
	}
	g.flush()
	g.startSecond, g.hasOpenWindow = at, true
}

func (g *windowGroup) flush() {
	if g.currentCounts.Total+g.currentCounts.Infinite > 0 {
		g.bins = g.currentCounts.Sparse(g.bins)
		g.encodedWindows = appendWindow(g.encodedWindows, uint64(g.startSecond/g.stepSeconds), g.currentCounts.Infinite, g.bins)
	}
	g.currentCounts.Reset()
}

// appendWindow encodes one window in the format of WindowGroup.Data, without compression.
func appendWindow(raw []byte, at uint64, failed int64, bins []hlog.Bin) []byte {
	raw = binary.AppendUvarint(raw, at)
	raw = binary.AppendUvarint(raw, uint64(failed))
	raw = binary.AppendUvarint(raw, uint64(len(bins)))
	last := int32(-1)
	for _, b := range bins {
		raw = binary.AppendUvarint(raw, uint64(b.Index-last))
		raw = binary.AppendUvarint(raw, uint64(b.Count))
		last = b.Index
	}
	return raw
}

// doubleWindowLength merges adjacent windows in pairs.
func (g *windowGroup) doubleWindowLength() {
	unread := g.encodedWindows
	wide := newWindowGroup(g.name, 2*g.stepSeconds)
	readUvarint := func() uint64 {
		v, n := binary.Uvarint(unread)
		unread = unread[n:]
		return v
	}

	for len(unread) > 0 {
		window, failed, numBuckets := readUvarint(), readUvarint(), readUvarint() // see WindowGroup.Data
		wide.moveTo(int(window) * g.stepSeconds)
		wide.currentCounts.Infinite += int64(failed)

		bins := wide.bins[:0]
		index := int32(-1)
		for range numBuckets {
			index += int32(readUvarint())
			bins = append(bins, hlog.Bin{Index: index, Count: int64(readUvarint())})
		}
		wide.currentCounts.Add(bins)
		wide.bins = bins
	}

	wide.flush()
	*g = *wide
}

// maxStepDoublings is the maximum number of times that the window length is doubled, which merges 2^12 windows into one.
const maxStepDoublings = 12

// encodeWithin compresses the windows. It doubles their length until they fit in budget bytes, up to maxStepDoublings
// times.
func (g *windowGroup) encodeWithin(budget int) WindowGroup {
	g.flush()
	for i := 0; ; i++ {
		data := compress(g.encodedWindows)
		if len(data) <= budget || i == maxStepDoublings {
			return WindowGroup{Name: g.name, Step: g.stepSeconds, Data: data}
		}
		g.doubleWindowLength()
	}
}

func compress(raw []byte) []byte {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, 6)
	if err != nil {
		panic("stats: gzip level 6 exists") // an invariant of the library
	}
	w.Write(raw) // neither Write nor Close can fail on a bytes.Buffer
	w.Close()
	return b.Bytes()
}

// finish returns the windows to embed.
func (w *windowSet) finish() *Windows {
	out := &Windows{Groups: []WindowGroup{w.allOps.encodeWithin(maxBytesAllOps)}}
	var list []*windowGroup
	for _, g := range w.byOp {
		if g.hasOpenWindow {
			list = append(list, g)
		}
	}
	sort.Slice(list, func(i, j int) bool { return list[i].name < list[j].name })
	for _, g := range list {
		out.Groups = append(out.Groups, g.encodeWithin(maxBytesOfPerOpGroups/len(list)))
	}
	return out
}
