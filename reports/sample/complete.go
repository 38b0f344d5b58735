package sample

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

// The parameters of the run that WriteComplete writes.
const (
	completeRunSeconds = 24
	completeRunRate    = 60 // gets per second; there are half as many puts
)

// completeRun writes the raw files and the settings of a synthetic run.
type completeRun struct {
	writer  *result.Writer
	rng     *rand.Rand
	summary result.Summary
	all     result.Latencies
}

// WriteComplete writes a run into dir that has every raw file of a single generator, so that its run.json has every
// number that such a run can record. Use it to test recomputation, and Write to test rendering.
func WriteComplete(dir string) error {
	w, err := result.Create(dir)
	if err != nil {
		return err
	}
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	c := &completeRun{writer: w, rng: rand.New(rand.NewPCG(4, 2)), summary: newSummary(start), all: result.NewLatencies()}

	workload := []byte("name: ycsb-a\n")
	w.WriteWorkload(workload)
	w.WriteEnvironment(&result.Environment{Kernel: "6.18.5", Cores: 4, GOOS: "linux", GOARCH: "amd64"})

	s := &c.summary
	s.ID = "complete"
	s.Workload = result.Workload{Name: "ycsb-a", SHA256: fmt.Sprintf("%x", sha256.Sum256(workload))}
	s.Generator = result.Generator{Seed: 7, InFlightMax: 1024, WarmupSec: 2, DeadlineMS: 2000, LocalNodes: 2, GOMAXPROCS: 2, ThinkMS: 3}
	s.Device = &result.Device{Spec: "emulated:nvme@20", Dilation: 20}
	s.SLO = []result.LimitTest{{Limit: result.Limit{Percentile: "p90", P: 0.9, LatencyUS: 700}, Outcome: result.SLOMissed}}
	s.Periods = []result.PeriodResult{{Name: "day", ToSec: completeRunSeconds}}
	s.Replay = &result.Replay{Speed: 1, HitRatio: new(0.0), Trace: result.Trace{File: "sample.csv", Format: "capture"}}
	s.Stages = writeStages(w, c.rng)

	for t := range completeRunSeconds {
		c.writeSecond(t)
		c.writeSamples(t)
	}
	w.WriteDeviceSample("node1", result.DeviceSample{TSec: completeRunSeconds, Device: "node1.device", OverSec: completeRunSeconds, ReadsPerS: 700})
	c.writeFault()
	c.writeAudit()
	c.writeMeters()
	c.writeOutage()
	c.writeWorkers()
	c.writeSites()
	return finish(w, s)
}

// writeSecond writes one second of both operations. Some fail in second 18.
func (c *completeRun) writeSecond(t int) {
	for i, op := range []string{"get", "put"} {
		row := result.SeriesRow{TSec: t, Op: op, Offered: int64(completeRunRate / (i + 1)), NotFound: int64(i), StagesAsked: 63, StagesAnswered: 61}
		if t == 18 {
			row.Failed, row.InDoubt = int64(2-i), int64(i)
		}
		row.OK = row.Offered - row.Failed - row.InDoubt

		latencies := result.NewLatencies()
		for range row.OK {
			service := time.Duration(300e3 * float64(i+1) * math.Exp(0.4*c.rng.NormFloat64()))
			lag := time.Duration(9e3 * math.Exp(0.5*c.rng.NormFloat64()))
			for k, d := range []time.Duration{service + lag, service, lag} {
				latencies[k].Record(d)
				c.all[k].Record(d)
			}
		}
		c.writer.WriteSecond(row, latencies, c.summary.MeasuredFrom.Add(time.Duration(t)*time.Second))
	}
}

// writeSamples writes the samples of the generator and the nodes for second t.
func (c *completeRun) writeSamples(t int) {
	c.writer.WriteGeneratorSample(result.GeneratorSample{
		TSec:         float64(t + 1),
		CPUPct:       30,
		GCPauseMaxUS: float64(10 + t%7),
		SchedP99US:   5,
		HostCPUPct:   40,
		NetBusyPct:   12,
		NetDropped:   int64(t % 2),
		InFlightPeak: 3 + t%5,
		Queued:       int64(t % 3),
		Shed:         int64(t / 23),
		InFlightSec:  0.2 + 0.01*float64(t%4),
		LookedSec:    0.1,
		Looks:        190,
		TargetSec:    1.72,
	})
	for n, at := range []float64{0.25, 0.75} {
		c.writer.WriteNodeSample(fmt.Sprintf("node%d", n+1), result.NodeSample{TSec: float64(t) + at, Up: true, Members: 2,
			Masters: 2048, Copies: 4096, CPUPct: float64(40 + 10*n), NetBusyPct: 5, DevicePct: 60})
	}
}

// writeFault writes a fault, the waits and failures around it, and the recovery.
func (c *completeRun) writeFault() {
	const at = 16.2503
	for ms := -900; ms < 4900; ms += 100 {
		x := result.WaitSample{TSec: math.Floor(at*1000)/1000 + float64(ms)/1000, WorstUS: 900}
		switch ms {
		case 0:
			x.WorstUS = 41_500
		case 100:
			x.Failed, x.InDoubt = 3, 1
		}
		c.writer.WriteWaitSample(x)
	}
	c.writer.WriteWaitSample(result.WaitSample{TSec: at + 5.01, WorstUS: 1e6, Failed: 9}) // after the window

	for _, e := range []result.Event{
		{TSec: 0, Kind: result.EventPhase, Code: result.PhaseMeasured},
		{TSec: at, Kind: result.EventFault, Node: "node1", Code: "kill"},
		{TSec: at + 0.13025, Kind: result.EventSettled, Code: result.ViewAgreed, Fault: 1},
		{TSec: at + 1.75, Kind: result.EventSettled, Code: result.FullRedundancy, Fault: 1},
		{TSec: 19, Kind: result.EventAudit, Node: "node2", Code: result.Discarded,
			Conflict: result.Conflict{Namespace: "default", Cause: "merge", Discarded: 7}},
	} {
		e.What = string(e.Code)
		c.writer.WriteEvent(e)
	}
	c.summary.Faults = []result.Fault{{AtSec: at, Action: "kill", Node: "node1 node2"}}
}

// writeOutage writes one outage, during which the generator was paused.
func (c *completeRun) writeOutage() {
	const ms = time.Millisecond
	c.writer.WriteTimelineRow(result.TimelineRow{
		TSec:        3,
		Operations:  100,
		Failed:      3,
		InDoubt:     1,
		Stalled:     9,
		First:       2500 * ms,
		LastFailed:  2600 * ms,
		LastStalled: 3400 * ms,
		Ended:       3400 * ms,
		Slowest:     result.Span{At: 2500 * ms, Length: 900 * ms},
		Pause:       result.Span{At: 3000 * ms, Length: 300 * ms},
	})
}

func (c *completeRun) writeAudit() {
	for t := range completeRunSeconds {
		c.writer.WriteAuditSample(result.AuditSample{TSec: float64(t + 1), AcknowledgedWrites: 200, InDoubtWrites: int64(t / 23),
			StaleReads: int64(t / 22), Corrupt: int64(t / 21), FalseNotFound: int64(t / 20), StaleAgeMaxMS: float64(t)})
	}
	c.writer.WriteAuditSample(result.AuditSample{TSec: completeRunSeconds + 2, Lost: 2, KeysWritten: 900, ReadBack: 890, ReadBackFailed: 10})

	for i, v := range []string{result.HistoryLinearizable, result.HistoryLinearizable, result.HistoryNotLinearizable, result.HistoryUndecided} {
		c.writer.WriteHistoryWindow(result.HistoryWindow{TSec: float64(i), Key: uint64(i / 2), Operations: 100 + i, Verdict: v})
	}
	c.summary.Audit = result.Audit{Enabled: true, Linear: &result.LinearizabilityCheck{Promised: true}}
}

func (c *completeRun) writeMeters() {
	s := &c.summary
	s.Delivered = []result.DeliveredProperty{{Aspect: "mix", Subject: "get", Unit: result.UnitShare, Intended: 0.5, Delivered: 0.51, Samples: 4000}}
	s.Generator.Health = &result.Health{Pauses: 3, Paused: 320 * time.Millisecond, LongestPause: 300 * time.Millisecond, Throttled: time.Millisecond}
	s.Clients = &result.Clients{Connections: 50, Pipeline: 4, Servers: 3, ConnectionsOpened: 151, Requests: 90_000, SocketWrites: 60_000}
	s.Shard = &result.Shard{Index: 2, NumShards: 5, ClockSource: "target", ClockOffsetMS: new(0.0)}
	for _, m := range slices.Concat(s.Delivered[0].Meters(0), s.Generator.Health.Meters(), s.Clients.Meters()) {
		c.writer.WriteMeter(m)
	}

	counters := map[string]int64{
		result.MeterActiveNSPrefix + "get":     completeRunSeconds * 1e9,
		result.MeterStalledNSPrefix + "0":      0.001 * completeRunSeconds * 1e9,
		result.MeterMeasuredNS:                 completeRunSeconds * 1e9,
		result.MeterCPU:                        9e9,
		result.MeterGCCPU:                      6e8,
		result.MeterTicks:                      5000,
		result.MeterSteal:                      20,
		result.MeterLoadNS:                     4e9,
		result.MeterLoadedRecords:              1000,
		result.MeterCalibrationNS:              2e9,
		result.MeterCalibrationOps:             18000,
		result.MeterSendTestNS:                 2e8,
		result.MeterSendTestOps:                90_000,
		result.MeterAuditReadNS:                400_000,
		result.MeterAuditSampleReads:           2000,
		result.MeterAuditWriteNS:               600_000,
		result.MeterAuditSampleWrites:          2000,
		result.MeterAuditedReads:               completeRunRate * completeRunSeconds,
		result.MeterAuditedWrites:              completeRunRate * completeRunSeconds / 2,
		result.MeterClockOffset:                -1_250_000,
		result.MeterClockError:                 90_000,
		result.MeterSchedDelayPrefix + "1.5":   970,
		result.MeterSchedDelayPrefix + "40.96": 29,
		result.MeterSchedDelayPrefix + "81.92": 1,
	}
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		c.writer.WriteMeter(result.Meter{Name: name, From: 11, To: 11 + counters[name]})
	}
}

// writeWorkers writes the scheduling lag of two workers, one of which is slow.
func (c *completeRun) writeWorkers() {
	slow := hlog.NewCounts()
	slow.RecordN(5e6, 1000)
	from := c.summary.MeasuredFrom
	c.writer.WriteLaneHistograms([]*hlog.Counts{c.all[2], slow}, from, from.Add(completeRunSeconds*time.Second))
}

// writeSites puts the two nodes in separate sites, and isolates the second site for three seconds.
func (c *completeRun) writeSites() {
	s := &result.Sites{
		Format:   result.SitesFormat,
		UntilSec: 15,
		Sites:    []result.SiteNodes{{Site: 1, Nodes: []string{"node1"}}, {Site: 2, Nodes: []string{"node2"}}},
	}

	var logs []*hdr.Histogram
	for i, op := range []string{"get", "put"} {
		h := c.all[i].Histogram()
		s.Latency = append(s.Latency, result.SiteLatency{ClientSite: 1, NodeSite: 1 + i, Op: op, Response: result.Summarize(h, 0)})
		logs = append(logs, h)
	}

	for i, p := range [][2]int{{1, 1}, {1, 2}, {2, 2}} {
		p50, p99 := 40.5, 400.25
		s.Pairs = append(s.Pairs, result.SitePair{
			A:               p[0],
			B:               p[1],
			LatencyMS:       float64(5 * (i % 2)),
			Datagrams:       9000,
			Bytes:           1e6,
			AddedDelayP50US: &p50,
			AddedDelayP99US: &p99,
		})
	}

	var seconds []result.SiteSecond
	for t := range completeRunSeconds {
		seconds = append(seconds, result.SiteSecond{TSec: t, Site: 1, OK: 45, MaxResponseUS: 9000, MaxOKResponseUS: 9000})
		alone := result.SiteSecond{TSec: t, Site: 2, OK: 45, MaxResponseUS: 8000, MaxOKResponseUS: 8000}
		if t >= 17 && t < 20 {
			alone = result.SiteSecond{TSec: t, Site: 2, Failed: 40, InDoubt: 5, MaxResponseUS: 2e6}
		}
		seconds = append(seconds, alone)
	}

	s.Cuts = []result.SiteCut{{
		Site:      2,
		AtSec:     16.99,
		HealedSec: 19.5,
		Cost: []result.CutImpact{{ClientSite: 1, OK: 135, MaxResponseMS: 9, MaxOKResponseMS: 9},
			{ClientSite: 2, Failed: 120, InDoubt: 15, MaxResponseMS: 2000}},
	}}
	c.writer.WriteSites(s, seconds, logs, c.summary.MeasuredFrom, c.summary.MeasuredFrom.Add(completeRunSeconds*time.Second))
}
