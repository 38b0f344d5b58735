package sample

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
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
	// NewHistogramEachSecond samples a new histogram for every second.
	NewHistogramEachSecond bool
}

// HourLongRun is the size of a run whose report must render within five seconds and stay below 10 MB.
var HourLongRun = LargeRunConfig{Seconds: 3600, Operations: 20, Nodes: 8, Samples: 500}

// numTemplates is the number of distinct histograms that an operation's log cycles through, which saves time.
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

	var templates [][]result.Latencies // by operation
	for op := range size.Operations {
		templates = append(templates, newTemplates(size, op))
	}

	for t := range size.Seconds {
		slow := latencyFactor(t)
		closest := int(math.Round((slow - 0.7) / 0.6 * (numTemplates - 1)))
		for op, list := range templates {
			row := result.SeriesRow{TSec: t, Op: fmt.Sprintf("op%02d", op+1), Offered: int64(size.Samples), OK: int64(size.Samples)}
			if size.NewHistogramEachSecond {
				closest = t
			}
			w.WriteSecond(row, list[closest], zero.Add(time.Duration(t)*time.Second))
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

// newTemplates returns the histograms of an operation: one for each second, or numTemplates that span the range of
// latencyFactor.
func newTemplates(size LargeRunConfig, op int) []result.Latencies {
	// Each operation gets its own median service time, from 200 to about 830 µs. base is in nanoseconds.
	base := 200e3 * math.Exp(float64(op*7%20)/20*1.5) * cmp.Or(size.LatencyFactor, 1)
	rnd := rand.New(rand.NewPCG(uint64(op), 3+size.Seed))

	n, factorAt := numTemplates, func(i int) float64 { return 0.7 + 0.6*float64(i)/(numTemplates-1) }
	if size.NewHistogramEachSecond {
		n, factorAt = size.Seconds, latencyFactor
	}
	list := make([]result.Latencies, n)
	for kind, median := range []float64{base * 1.05, base, 15e3} { // in the order of result.Kinds
		for i := range list {
			list[i][kind] = hlog.NewCounts()
			for range size.Samples {
				list[i][kind].Record(time.Duration(median * factorAt(i) * math.Exp(0.5*rnd.NormFloat64())))
			}
		}
	}
	return list
}
