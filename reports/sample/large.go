package sample

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"headroom/loadgen/result"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// LargeRunConfig holds the parameters of WriteLarge.
type LargeRunConfig struct {
	Seconds, Operations, Nodes int
	Samples                    int // samples per operation and second
	// LatencyFactor multiplies all latencies; zero means 1. Seed selects other samples from the same
	// distributions. Day shifts the start by that many days.
	LatencyFactor float64
	Seed          uint64
	Day           int
	// NewHistogramEachSecond samples a new histogram for every second, which takes a millisecond each.
	NewHistogramEachSecond bool
}

// HourLongRun is the size of a run whose report must render within five seconds and stay below 10 MB.
var HourLongRun = LargeRunConfig{Seconds: 3600, Operations: 20, Nodes: 8, Samples: 500}

// numTemplates is the number of distinct histograms that an operation's log cycles through. Reusing them saves time:
// encoding one takes about a millisecond, and a run may hold 200,000.
const numTemplates = 12

// WriteLarge writes a long run with many operations into dir. It has no faults, and its latencies vary
// periodically. The same size always gives the same bytes.
func WriteLarge(dir string, size LargeRunConfig) error {
	w, err := result.Create(dir)
	if err != nil {
		return err
	}

	zero := time.Date(2026, 3, 1+size.Day, 12, 0, 0, 0, time.UTC)
	s := newSummary(zero)
	s.ID = "large-1"
	s.DurationSec = float64(size.Seconds)
	s.Faults = nil
	s.Audit = result.Audit{Why: "a synthetic run"}
	s.Generator.LocalNodes = size.Nodes

	workload := []byte("name: large\n")
	w.WriteWorkload(workload)
	s.Workload = result.Workload{Name: "large", SHA256: fmt.Sprintf("%x", sha256.Sum256(workload))}
	w.WriteEnvironment(&result.Environment{Kernel: "6.18.5", Cores: 2, GoVersion: "go1.26.0", GOOS: "linux", GOARCH: "amd64"})

	names := make([]string, size.Operations)
	for i := range names {
		names[i] = fmt.Sprintf("op%02d", i+1)
		if err := writeLargeOperation(dir, names[i], size, zero, i); err != nil {
			return err
		}
	}

	for t := range size.Seconds {
		slow := latencyFactor(t)
		for _, op := range names {
			w.WriteSeriesRow(result.SeriesRow{
				TSec:          t,
				Op:            op,
				Offered:       int64(size.Samples),
				OK:            int64(size.Samples),
				ResponseP50US: 400 * slow,
				ResponseP90US: 800 * slow,
				ResponseP99US: 1300 * slow,
				ResponseMaxUS: 2400 * slow,
				ServiceP99US:  1250 * slow,
				LatenessP99US: 110,
			})
		}
		for n := range size.Nodes {
			w.WriteNodeSample(fmt.Sprintf("node%d", n+1), result.NodeSample{
				TSec:     float64(t),
				Up:       true,
				ViewKey:  "1",
				Members:  size.Nodes,
				Masters:  int64(4096 / size.Nodes),
				Copies:   int64(8192 / size.Nodes),
				RSSBytes: int64(90+n)<<20 + int64(t)*1000,
				CPUPct:   30 + 10*slow + float64(n),
			})
		}
	}

	w.WriteEvent(result.Event{Kind: result.EventPhase, What: "measured"})
	return finish(w, &s)
}

// latencyFactor returns the factor by which the latencies of second t are scaled.
func latencyFactor(t int) float64 { return 1 + 0.3*math.Sin(float64(t)/200) }

// writeLargeOperation writes the three logs of an operation. Each second uses the template histogram that
// is closest to its latency factor.
func writeLargeOperation(dir, op string, size LargeRunConfig, zero time.Time, opIndex int) (err error) {
	// Each operation gets its own median service time, from 200 to about 830 µs. base is in nanoseconds.
	base := 200e3 * math.Exp(float64(opIndex*7%20)/20*1.5)
	if size.LatencyFactor > 0 {
		base *= size.LatencyFactor
	}
	rnd := rand.New(rand.NewPCG(uint64(opIndex), 3+size.Seed))

	for _, kind := range result.Kinds {
		scale := map[result.Kind]float64{result.Response: base * 1.05, result.Service: base, result.SchedulingLag: 15e3}[kind]
		n := numTemplates
		if size.NewHistogramEachSecond {
			n = size.Seconds
		}
		hists := make([]*hdr.Histogram, n)
		texts := make([][]byte, n)

		for i := range hists {
			hists[i] = result.NewHistogram()
			slow := 0.7 + 0.6*float64(i)/(numTemplates-1) // the templates span the range of latencyFactor
			if size.NewHistogramEachSecond {
				slow = latencyFactor(i)
			}
			for range size.Samples {
				_ = hists[i].RecordValue(int64(scale * slow * math.Exp(0.5*rnd.NormFloat64()))) // far below MaxLatency
			}
			if texts[i], err = hists[i].Encode(hdr.V2CompressedEncodingCookieBase); err != nil {
				return err
			}
		}

		if err := writeLargeLog(filepath.Join(dir, op+"-"+string(kind)+".hlog"), size.Seconds, zero, hists, texts); err != nil {
			return err
		}
	}
	return nil
}

// writeLargeLog writes one interval for each second. texts holds the encoded form of hists.
func writeLargeLog(path string, seconds int, zero time.Time, hists []*hdr.Histogram, texts [][]byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()

	b := bufio.NewWriterSize(f, 1<<20)
	b.WriteString("#[Histogram log format version 1.3]\n\"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\"Interval_Compressed_Histogram\"\n")
	maxMS := make([]float64, len(hists))
	for i, h := range hists {
		maxMS[i] = float64(h.Max()) / 1e6 // computed once, because Max walks the whole histogram
	}

	for t := range seconds {
		i := int(math.Round((latencyFactor(t) - 0.7) / 0.6 * (numTemplates - 1)))
		i = min(max(i, 0), numTemplates-1)
		if len(hists) == seconds {
			i = t
		}
		fmt.Fprintf(b, "%d.000000,1.000000,%.6f,%s\n", zero.Unix()+int64(t), maxMS[i], bytes.TrimSpace(texts[i]))
	}

	return b.Flush()
}
