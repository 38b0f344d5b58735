package sample

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/hlog"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

// The parameters of the run that WriteComplete writes.
const (
	completeRunSeconds = 24
	completeRunRate    = 60 // gets per second; there are half as many puts
	completeRunWarmup  = 2.0
)

// completeRun builds a synthetic run whose summary agrees exactly with its raw files.
type completeRun struct {
	writer           *result.Writer
	rng              *rand.Rand
	start            time.Time
	summary          result.Summary
	histograms       map[string]map[result.Kind]*hdr.Histogram // "" is all operations
	bootstrapBlocks  map[string]*runstats.Blocks
	seconds          []runstats.SecondStats
	busySeconds      float64 // the sum of the service times in the current second
	totalBusySeconds float64 // that sum over all earlier seconds
}

// WriteComplete writes a run into dir whose run.json has every number that a single generator can record,
// each consistent with the raw files. Use it to test recomputation, and Write to test rendering.
func WriteComplete(dir string) error {
	c, err := beginCompleteRun(dir)
	if err != nil {
		return err
	}
	c.summarizeOperations()
	c.addSLO()
	c.addFault()
	c.addAudit()
	c.addMeters()
	c.addWorkers()
	c.addUtilization()
	c.addSites()
	if err := c.addOutage(); err != nil {
		return err
	}
	return c.finish()
}

// WriteMerged is like WriteComplete, but writes a run that was merged from two shards.
func WriteMerged(dir string) error {
	c, err := beginCompleteRun(dir)
	if err != nil {
		return err
	}
	c.summarizeOperations()
	c.summary.All.Response.BootstrapCI95 = nil
	markAsMerged(c)
	return c.finish()
}

// beginCompleteRun creates the folder and writes the data of each second.
func beginCompleteRun(dir string) (*completeRun, error) {
	w, err := result.Create(dir)
	if err != nil {
		return nil, err
	}

	c := &completeRun{writer: w, rng: rand.New(rand.NewPCG(4, 2)), start: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC),
		histograms: map[string]map[result.Kind]*hdr.Histogram{}, bootstrapBlocks: map[string]*runstats.Blocks{}}
	c.summary = newSummary(c.start)
	workload := []byte("name: ycsb-a\n")
	w.WriteWorkload(workload)
	w.WriteEnvironment(&result.Environment{Kernel: "6.18.5", Cores: 4, GOOS: "linux", GOARCH: "amd64"})

	c.summary.Workload = result.Workload{Name: "ycsb-a", SHA256: fmt.Sprintf("%x", sha256.Sum256(workload))}
	c.summary.ID = "complete"
	c.summary.DurationSec = completeRunSeconds
	c.summary.Faults = nil
	c.summary.Audit = result.Audit{Enabled: true}
	c.summary.Generator = result.Generator{
		Seed:        7,
		InFlightMax: 1024,
		WarmupSec:   completeRunWarmup,
		DeadlineMS:  2000,
		LocalNodes:  2,
		GOMAXPROCS:  2,
		ThinkMS:     3,
	}
	c.summary.Device = &result.Device{Spec: "emulated:nvme@20", Dilation: 20}

	for t := range completeRunSeconds {
		c.writeSecond(t)
	}
	return c, nil
}

// addOutage adds one outage, during which the generator was paused.
func (c *completeRun) addOutage() error {
	const ms = time.Millisecond
	timeline := []result.TimelineRow{{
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
	}}

	c.writer.WriteTimelineRow(timeline[0])
	c.writer.WriteSummary(&c.summary)
	run, err := result.Open(c.writer.Dir())
	if err == nil {
		c.summary.Outages = outage.Detect(outage.Input{Summary: &c.summary, Timeline: timeline, Series: run.Series, Nodes: run.Nodes})
	}
	return err
}

func (c *completeRun) finish() error {
	c.summary.Stages = writeStages(c.writer, c.rng)
	for op, x := range c.summary.Stages.Operations { // match the counts in series.csv
		x.SampledOps = completeRunSeconds * stagesRequested(op)
		x.OpsWithStages = completeRunSeconds * stagesReceived(op)
		c.summary.Stages.Operations[op] = x
	}

	c.writer.WriteDeviceSample("node1", result.DeviceSample{TSec: completeRunSeconds, Device: "node1.device", OverSec: completeRunSeconds, ReadsPerS: 700})
	c.summary.DeviceReadsPerGet = new(700 * completeRunSeconds / float64(c.summary.Operations["get"].OK-c.summary.Operations["get"].NotFound))
	c.writer.WriteSummary(&c.summary)
	run, err := result.Open(c.writer.Dir())
	if err != nil {
		return err
	}

	c.summary.Periods, err = run.MeasurePeriods([]result.PeriodResult{{Name: "day", ToSec: completeRunSeconds}})
	if err != nil {
		return err
	}
	c.writer.WriteSummary(&c.summary)
	return c.writer.Close()
}

// markAsMerged turns the run into one that was merged from two shards.
func markAsMerged(c *completeRun) {
	s := &c.summary
	g := &c.summary.Generator
	worstLagUS := 700.0
	s.GoodputOpsPerSec = s.AchievedOpsPerSec
	c.writeShards(&worstLagUS)

	sendRateRatio := 1e5 / s.OfferedOpsPerSec
	*g = result.Generator{
		Seed:              g.Seed,
		WarmupSec:         g.WarmupSec,
		DeadlineMS:        g.DeadlineMS,
		Lanes:             2,
		GOMAXPROCS:        2,
		InFlightMax:       1024,
		InFlightPeak:      6,
		InFlightMean:      1.5,
		TimesHeldBack:     8,
		Shed:              10,
		LoadedRecs:        1000,
		LoadSec:           2,
		MaxSendOpsPerSec:  1e5,
		MaxSendRateRatio:  &sendRateRatio,
		CPUPct:            40,
		GCCPUPct:          2,
		StealPct:          0.25,
		GCPauseMaxUS:      90,
		GoSchedDelayP99US: 40.96,
		WallClockJumpMS:   1.5,
		WorstLaneLagP99US: &worstLagUS,
		SchedulingLag:     g.SchedulingLag,
	}
	s.Audit = result.Audit{
		Enabled:            true,
		AcknowledgedWrites: 4000,
		InDoubtWrites:      2,
		StaleReads:         4,
		Corrupt:            6,
		FalseNotFound:      8,
		Lost:               10,
		KeysWritten:        800,
		ReadBack:           780,
		ReadBackFailed:     20,
		StaleAgeMaxMS:      17,
	}
}

// writeShards writes the summaries of two equal shards. worstLagUS is the scheduling lag of their slowest worker.
func (c *completeRun) writeShards(worstLagUS *float64) {
	s := &c.summary
	one := result.Generator{
		Lanes:             1,
		GOMAXPROCS:        1,
		InFlightMax:       512,
		InFlightPeak:      3,
		InFlightMean:      0.75,
		TimesHeldBack:     4,
		Shed:              5,
		LoadedRecs:        500,
		LoadSec:           2,
		MaxSendOpsPerSec:  5e4,
		CPUPct:            20,
		GCCPUPct:          1,
		StealPct:          0.25,
		GCPauseMaxUS:      90,
		GoSchedDelayP99US: 40.96,
		WallClockJumpMS:   1.5,
		WorstLaneLagP99US: worstLagUS,
	}
	for i := range 2 {
		offset, within := float64(i)-0.5, 0.125
		shard := result.Shard{
			ID:            fmt.Sprint("shard", i),
			Index:         i,
			NumShards:     2,
			ClockSource:   "target",
			ClockOffsetMS: &offset,
			ClockErrorMS:  &within,
		}
		s.MergedShards = append(s.MergedShards, shard)
		t := result.Summary{
			Format:            result.Format,
			OfferedOpsPerSec:  s.OfferedOpsPerSec / 2,
			AchievedOpsPerSec: s.AchievedOpsPerSec / 2,
			GoodputOpsPerSec:  s.GoodputOpsPerSec / 2,
			DurationSec:       s.DurationSec,
			Generator:         one,
			Shard:             &shard,
			Audit: result.Audit{AcknowledgedWrites: 2000, InDoubtWrites: 1, StaleReads: 2, Corrupt: 3,
				FalseNotFound: 4, Lost: 5, KeysWritten: 400, ReadBack: 390, ReadBackFailed: 10, StaleAgeMaxMS: 17},
		}
		c.writer.WriteShardSummary(i, &t)
	}
}

// stagesRequested and stagesReceived are the traces of an operation in each second. The numbers are arbitrary.
func stagesRequested(op string) int64 { return 60 + int64(len(op)) }
func stagesReceived(op string) int64  { return 58 + int64(len(op)) }

func (c *completeRun) histogramOf(op string, kind result.Kind) *hdr.Histogram {
	if c.histograms[op] == nil {
		c.histograms[op] = map[result.Kind]*hdr.Histogram{}
		c.bootstrapBlocks[op] = &runstats.Blocks{}
		for _, k := range result.Kinds {
			c.histograms[op][k] = result.NewHistogram()
		}
	}
	return c.histograms[op][kind]
}

// writeSecond writes one second of both operations and of the generator.
func (c *completeRun) writeSecond(t int) {
	all := result.NewHistogram()
	var ok, unsuccessful int64
	from := c.start.Add(time.Duration(t) * time.Second)
	for i, op := range []string{"get", "put"} {
		n := int64(completeRunRate / (i + 1))
		var failed, doubt int64
		if t == 18 {
			failed, doubt = int64(2-i), int64(i)
		}

		var h [len(result.Kinds)]*hdr.Histogram
		for k := range h {
			h[k] = result.NewHistogram()
		}
		for range n - failed - doubt {
			service := int64(300e3 * float64(i+1) * math.Exp(0.4*c.rng.NormFloat64()))
			late := int64(9e3 * math.Exp(0.5*c.rng.NormFloat64()))
			for k, v := range []int64{service + late, service, late} {
				_ = h[k].RecordValue(v) // far below MaxLatency
			}
			c.busySeconds += float64(service) / 1e9
		}

		for k, kind := range result.Kinds {
			c.histogramOf(op, kind).Merge(h[k])
			c.histogramOf("", kind).Merge(h[k])
			c.writer.WriteInterval(op, kind, h[k], from, from.Add(time.Second))
		}
		all.Merge(h[0])
		c.bootstrapBlocks[op].Add(t, h[0], failed+doubt)

		o := c.summary.Operations[op]
		o.Count += n
		o.OK += n - failed - doubt
		o.Failed += failed
		o.InDoubt += doubt
		o.NotFound += int64(i)
		c.summary.Operations[op] = o

		c.writer.WriteSeriesRow(result.SeriesRow{
			TSec:           t,
			Op:             op,
			Offered:        n,
			OK:             n - failed - doubt,
			Failed:         failed,
			InDoubt:        doubt,
			NotFound:       int64(i),
			ResponseP50US:  300,
			StagesAsked:    stagesRequested(op),
			StagesAnswered: stagesReceived(op),
		})
		ok += n - failed - doubt
		unsuccessful += failed + doubt
	}

	c.bootstrapBlocks[""].Add(t, all, unsuccessful)
	p99, _ := result.Quantile(all, unsuccessful, 0.99)
	c.seconds = append(c.seconds, runstats.SecondStats{Rate: float64(ok), P99US: p99 / 1000})
	c.writeSamples(t)
}

// writeSamples writes the samples of the generator and the nodes for second t.
func (c *completeRun) writeSamples(t int) {
	g := &c.summary.Generator
	x := result.GeneratorSample{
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
		TargetSec:    c.busySeconds,
	}
	c.busySeconds = 0
	c.writer.WriteGeneratorSample(x)

	g.GCPauseMaxUS = max(g.GCPauseMaxUS, x.GCPauseMaxUS)
	g.InFlightPeak = max(g.InFlightPeak, x.InFlightPeak)
	g.TimesHeldBack += x.Queued
	g.Shed += x.Shed
	g.InFlightSamples += x.Looks
	g.InFlightMean += x.InFlightSec / (0.1 * completeRunSeconds)
	c.totalBusySeconds += x.TargetSec

	for n, at := range []float64{0.25, 0.75} {
		c.writer.WriteNodeSample(fmt.Sprintf("node%d", n+1), result.NodeSample{
			TSec:       float64(t) + at,
			Up:         true,
			Members:    2,
			Masters:    2048,
			Copies:     4096,
			CPUPct:     float64(40 + 10*n),
			NetBusyPct: 5,
			DevicePct:  60,
		})
	}
}

func (c *completeRun) summarizeOperations() {
	all := result.Operation{}
	describe := func(op string, o *result.Operation) {
		o.Response = result.Summarize(c.histogramOf(op, result.Response), o.Failed+o.InDoubt)
		o.Response.BootstrapCI95 = c.bootstrapBlocks[op].Percentiles(0, completeRunSeconds+1).BootstrapCI95
		o.Service = result.Summarize(c.histogramOf(op, result.Service), o.Failed+o.InDoubt)
		o.SchedulingLag = result.Summarize(c.histogramOf(op, result.SchedulingLag), 0)
	}

	for op, o := range c.summary.Operations {
		describe(op, &o)
		c.summary.Operations[op] = o
		all.Count += o.Count
		all.OK += o.OK
		all.Failed += o.Failed
		all.InDoubt += o.InDoubt
		all.NotFound += o.NotFound
	}
	describe("", &all)
	c.summary.All = all
	c.summary.Generator.SchedulingLag = all.SchedulingLag

	expectedInFlight := c.totalBusySeconds / completeRunSeconds // Little's law
	residual := (c.summary.Generator.InFlightMean - expectedInFlight) / max(c.summary.Generator.InFlightMean, expectedInFlight)
	c.summary.Generator.LittlesLawResidual = &residual
	c.summary.OfferedOpsPerSec = float64(all.Count) / completeRunSeconds
	c.summary.AchievedOpsPerSec = float64(all.OK) / completeRunSeconds
}

// addSLO adds an SLO and the steady state.
func (c *completeRun) addSLO() {
	l := result.Limit{Percentile: "p90", P: 0.9, LatencyUS: 700}
	beyond := hlog.CountsOf(c.histogramOf("", result.Response)).CountAbove(1000*l.LatencyUS) + c.summary.All.Failed + c.summary.All.InDoubt
	c.summary.SLO = []result.LimitTest{{Limit: l, Samples: c.summary.All.Count, OverLimit: beyond, Outcome: result.SLOMissed,
		StalledShare: 0.001}}
	c.summary.GoodputOpsPerSec = min(c.summary.AchievedOpsPerSec, float64(c.summary.All.Count-beyond)/completeRunSeconds)

	// The steady state ends at second 16, in which addFault puts its fault.
	c.summary.Steady = runstats.FindSteadyState(c.seconds, 16)
	c.summary.Steady.Response = map[string]result.Percentiles{}
	for _, op := range []string{"get", "put"} {
		c.summary.Steady.Response[op] = c.bootstrapBlocks[op].Percentiles(int(c.summary.Steady.FromSec), 16)
	}
	v := float64(completeRunSeconds)
	c.summary.NoSuccessFromSec = &v
}

// addFault adds a fault and the response times and failures around it.
func (c *completeRun) addFault() {
	const at = 16.2503
	maxResponseMS := 41.5
	viewMS := 130.25
	restoredSec := 1.75
	for ms := -900; ms < 4900; ms += 100 {
		x := result.WaitSample{TSec: math.Floor(at*1000)/1000 + float64(ms)/1000, WorstUS: 900}
		switch ms {
		case 0:
			x.WorstUS = int64(maxResponseMS * 1000)
		case 100:
			x.Failed, x.InDoubt = 3, 1
		}
		c.writer.WriteWaitSample(x)
	}
	c.writer.WriteWaitSample(result.WaitSample{TSec: at + 5.01, WorstUS: 1e6, Failed: 9}) // after the window

	c.writer.WriteEvent(result.Event{TSec: 0, Kind: result.EventPhase, What: result.PhaseMeasured})
	c.writer.WriteEvent(result.Event{TSec: at, Kind: result.EventFault, Node: "node1", What: "kill"})
	c.writer.WriteEvent(result.Event{TSec: at + viewMS/1000, Kind: result.EventSettled, What: "one view after fault 1, kill node1 node2"})
	c.writer.WriteEvent(result.Event{TSec: at + restoredSec, Kind: result.EventSettled,
		What: "full redundancy after fault 1, kill node1 node2"})
	c.writer.WriteEvent(result.Event{
		TSec: 19,
		Kind: result.EventAudit,
		Node: "node2",
		What: "7 acknowledged versions of namespace default discarded after a split (merge)",
	})

	c.summary.Conflicts = []result.Conflict{{Namespace: "default", Cause: "merge", Discarded: 7}}
	c.summary.Faults = []result.Fault{{
		AtSec:                 at,
		Action:                "kill",
		Node:                  "node1 node2",
		MaxResponseMS:         &maxResponseMS,
		Failed:                3,
		InDoubt:               1,
		ViewAgreedMS:          &viewMS,
		RedundancyRestoredSec: &restoredSec,
	}}
}

func (c *completeRun) addAudit() {
	a := &c.summary.Audit
	for t := range completeRunSeconds {
		x := result.AuditSample{
			TSec: float64(t + 1),
			Audit: result.Audit{AcknowledgedWrites: 200, InDoubtWrites: int64(t / 23), StaleReads: int64(t / 22), Corrupt: int64(t / 21),
				FalseNotFound: int64(t / 20), StaleAgeMaxMS: float64(t)},
		}
		c.writer.WriteAuditSample(x)
		a.AcknowledgedWrites += 200
		a.InDoubtWrites += x.InDoubtWrites
		a.StaleReads += x.StaleReads
		a.Corrupt += x.Corrupt
		a.FalseNotFound += x.FalseNotFound
		a.StaleAgeMaxMS = x.StaleAgeMaxMS
	}

	c.writer.WriteAuditSample(result.AuditSample{
		TSec:  completeRunSeconds + 2,
		Audit: result.Audit{Lost: 2, KeysWritten: 900, ReadBack: 890, ReadBackFailed: 10, StaleAgeMaxMS: a.StaleAgeMaxMS},
	})
	a.Lost = 2
	a.KeysWritten = 900
	a.ReadBack = 890
	a.ReadBackFailed = 10

	for i, v := range []string{result.HistoryLinearizable, result.HistoryLinearizable,
		result.HistoryNotLinearizable, result.HistoryUndecided} {
		c.writer.WriteHistoryWindow(result.HistoryWindow{TSec: float64(i), Key: uint64(i / 2), Operations: 100 + i, Verdict: v})
	}
	a.Linear = &result.LinearizabilityCheck{Promised: true, Keys: 2, Windows: 4, Operations: 406, Violations: 1, Undecided: 1}
}

// addMeters adds the counters, and the numbers that derive from them.
func (c *completeRun) addMeters() {
	c.summary.Replay = &result.Replay{
		Speed:    1,
		HitRatio: c.summary.Operations["get"].HitRatio(),
		Trace:    result.Trace{File: "sample.csv", Format: "capture"},
	}
	c.summary.Delivered = []result.DeliveredProperty{{Aspect: "mix", Subject: "get", Unit: result.UnitShare,
		Intended: 0.5, Delivered: 0.51, Samples: 4000}}
	for _, m := range c.summary.Delivered[0].Meters(0) {
		c.writer.WriteMeter(m)
	}

	get := c.summary.Operations["get"]
	get.OpsPerSec = float64(get.OK) / completeRunSeconds
	c.summary.Operations["get"] = get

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
	for name, n := range counters {
		c.writer.WriteMeter(result.Meter{Name: name, From: 11, To: 11 + n})
	}

	g := &c.summary.Generator
	g.Health = &result.Health{Pauses: 3, Paused: 320 * time.Millisecond, LongestPause: 300 * time.Millisecond, Throttled: time.Millisecond}
	c.summary.Clients = &result.Clients{Connections: 50, Pipeline: 4, Servers: 3, ConnectionsOpened: 151,
		Requests: 90_000, SocketWrites: 60_000}
	for _, m := range append(g.Health.Meters(), c.summary.Clients.Meters()...) {
		c.writer.WriteMeter(m)
	}

	offset, within := -1.25, 0.09
	g.CPUPct = 100 * 9.0 / completeRunSeconds
	g.GCCPUPct = 100 * 0.6 / completeRunSeconds
	g.StealPct = 0.4
	g.LoadSec = 4
	g.LoadedRecs = 1000
	g.CalibratedOpsPerSec = 9000
	g.MaxSendOpsPerSec = 450_000
	g.GoSchedDelayP99US = 40.96
	over := g.MaxSendOpsPerSec / c.summary.OfferedOpsPerSec
	g.MaxSendRateRatio = &over

	a := &c.summary.Audit
	a.CostReadNS = 200
	a.CostWriteNS = 300
	a.CostCPUPct = 100 * (completeRunRate*200 + completeRunRate/2*300) / 1e9
	c.summary.Shard = &result.Shard{Index: 2, NumShards: 5, ClockSource: "target", ClockOffsetMS: &offset, ClockErrorMS: &within}
}

// addWorkers adds the scheduling lag of two workers, one of which is slow.
func (c *completeRun) addWorkers() {
	slow := result.NewHistogram()
	slow.Merge(c.histogramOf("", result.SchedulingLag))
	_ = slow.RecordValues(5e6, 1000)
	c.writer.WriteLaneHistograms([]*hlog.Counts{hlog.CountsOf(c.histogramOf("", result.SchedulingLag)), hlog.CountsOf(slow)},
		c.start, c.start.Add(completeRunSeconds*time.Second))

	g := &c.summary.Generator
	g.Lanes = 2
	g.WorstLaneLagP99US = result.Summarize(slow, 0).P99
}

// addSites puts the two nodes in separate sites, and isolates the second site for three seconds.
func (c *completeRun) addSites() {
	s := &result.Sites{
		Format:   result.SitesFormat,
		UntilSec: 15,
		Sites:    []result.SiteNodes{{Site: 1, Nodes: []string{"node1"}}, {Site: 2, Nodes: []string{"node2"}}},
	}

	var logs []*hdr.Histogram
	for i, op := range []string{"get", "put"} {
		h := c.histogramOf(op, result.Response)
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
	c.writer.WriteSites(s, seconds, logs, c.start, c.start.Add(completeRunSeconds*time.Second))
}

func (c *completeRun) addUtilization() {
	g := &c.summary.Generator
	c.summary.ResourceUse = []result.ResourceUse{
		{Resource: "device", Node: "node1", Utilisation: 0.6},
		{Resource: "node-cpu", Node: "node2", Utilisation: 0.25},
		{Resource: "network", Node: "node2", Utilisation: 0.05},
		{Resource: "host-buffers", Utilisation: 0.5},
		{Resource: "host-cpu", Utilisation: 0.4},
		{Resource: "host-network", Utilisation: 0.12},
		{Resource: "generator-cpu", Utilisation: g.CPUPct / 200},
		{Resource: "in-flight", Utilisation: float64(g.InFlightPeak) / 1024},
	}
}
