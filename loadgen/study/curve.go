package study

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/hlog"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/workloads"
	"headroom/workloads/units"
)

// Contender is one of the configurations that MeasureCurves measures.
type Contender struct {
	Name string
	Role rounds.Role
	// Spec describes a slice: a closed loop for rounds.RoleCompared, and any load for rounds.RoleProbe. Each slice writes its run
	// folder under Spec.Dir. A rounds.RoleBaseline uses only the workload and the lengths of the phases.
	Spec  *experiment.Spec
	Cores int // the cores of all nodes together
	// CanShareNodes allows the contender to use the same local nodes as other shareable ones with the same settings. Each has
	// its own records, and fewer idle nodes take CPU time from the slices of the others.
	CanShareNodes bool
	// AddsReplication is as in rounds.Series.
	AddsReplication bool
}

const (
	// An open-loop slice is lengthened until it has targetSliceSamples operations, which is enough for a p99, but to at
	// most maxSliceStretch times its duration. Even beyond that limit it gets sliceSamplesFloor operations, because
	// the slowest of fewer operations is usually below the p99.
	targetSliceSamples, sliceSamplesFloor = 1200, 100
	maxSliceStretch                       = 2
	// A slice at a planned load is lengthened further, until it has plannedSliceSamples reads and as many writes.
	plannedSliceSamples, maxPlannedStretch = 66, 4
	// minSliceBursts is the mean number of pipelines in the shortest slice. They arrive at random, and a slice needs one.
	minSliceBursts = 5
	// minBusyDevicePct is the utilization from which more requests could hardly raise the throughput of a device.
	minBusyDevicePct = 95
	// minSliceRate is the lowest rate of a slice, in operations per second. It keeps a slice on a slow or
	// time-dilated device from having no operations.
	minSliceRate = 10
	// maxTailStealShare is the steal time from which a slice says nothing about a p99: a hundredth of its requests have
	// then waited for the hypervisor.
	maxTailStealShare = 0.01
)

// curveStudy holds the state of one call of MeasureCurves.
type curveStudy struct {
	contenders      []Contender
	sessions        []*experiment.Session    // one per contender; nil while its nodes are not started
	failures        map[int][]result.Verdict // the failed checks of each contender's closed sessions
	closedRates     map[int]float64          // the throughput of each rounds.RoleCompared contender in its last closed loop
	numSlices       uint64
	sawInterference bool // other processes or steal time have disturbed a slice
}

// MeasureCurves measures the contenders in rounds of short slices. The nodes of all contenders keep running between slices,
// unless they are on remote hosts. Of the slices of each load, only the typical one keeps its run folder.
func MeasureCurves(ctx context.Context, contenders []Contender, cfg rounds.Config) ([]rounds.Series, error) {
	c := &curveStudy{contenders: contenders, sessions: make([]*experiment.Session, len(contenders)),
		failures: map[int][]result.Verdict{}, closedRates: map[int]float64{}}
	defer c.closeAll()
	var series []rounds.Series
	for _, k := range contenders {
		series = append(series, rounds.Series{Name: k.Name, Role: k.Role, Device: &k.Spec.Storage.Device,
			InMemory: k.Spec.Storage.Prefix == nil, Nodes: k.Spec.Nodes, Cores: k.Cores, InFlight: k.Spec.Closed,
			AddsReplication: k.AddsReplication})
	}
	first := contenders[0].Spec
	cfg.GroupRounds = first.Hosts != nil

	// Closed/Clients is the pipeline depth of one connection.
	cfg.MaxInFlight = drive.MaxLanes * first.Closed / max(first.Clients, 1)
	if err := rounds.Run(cfg, series, c.timedMeasure(ctx)); err != nil {
		return series, err
	}

	c.closeAll()
	for i := range series {
		// Nodes that other work starved are not at fault, and their results are marked as bounds.
		if err := experiment.FailedVerdictError(c.failures[i]); err != nil && !series[i].LimitedBy(0).IsExternal() {
			return series, fmt.Errorf("%s: %w; see %s", series[i].Name, err, contenders[i].Spec.Dir)
		}
	}
	return series, removeAtypicalRuns(series)
}

// timedMeasure returns a function that runs one slice and records how long it took.
func (c *curveStudy) timedMeasure(ctx context.Context) rounds.MeasureFunc {
	return func(i int, step rounds.Step) (rounds.Sample, error) {
		began := time.Now()
		sample, err := c.measure(ctx, i, step)
		if err != nil {
			err = fmt.Errorf("%s: %w", c.contenders[i].Name, err)
		}
		sample.Elapsed = time.Since(began)
		return sample, err
	}
}

func removeAtypicalRuns(series []rounds.Series) (err error) {
	for i := range series {
		for _, dir := range series[i].DropAtypicalRuns() {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}

func (c *curveStudy) closeAll() {
	for i := range slices.Backward(c.sessions) { // a session that owns nodes precedes those that share them
		c.closeSession(i)
	}
}

func (c *curveStudy) closeSession(i int) {
	if s := c.sessions[i]; s != nil {
		c.failures[i] = append(c.failures[i], s.Failures()...)
		s.Close()
	}
	c.sessions[i] = nil
}

// setInFlight changes the concurrency of contender i at the same pipeline depth. A session cannot change its
// connections, so the next slice opens a new one.
func (c *curveStudy) setInFlight(i, inFlight int) {
	if o := c.contenders[i].Spec; inFlight > 0 && inFlight != o.Closed {
		c.closeSession(i)
		o.Clients = o.Clients * inFlight / o.Closed
		o.Closed = inFlight
	}
}

// openSessions starts the nodes and loads the data of contender i, unless that has been done. On this machine it opens
// all contenders, so that every slice has the same idle neighbors. With remote hosts, it closes all others, because a
// host runs one node at a time.
func (c *curveStudy) openSessions(ctx context.Context, i int) error {
	if c.sessions[i] != nil {
		return nil
	}
	onHosts := c.contenders[i].Spec.Hosts != nil
	if onHosts {
		c.closeAll()
	}

	var opened, owners []*experiment.Session
	for n, k := range c.contenders {
		isNeeded := n == i || !onHosts
		if k.Role == rounds.RoleBaseline || c.sessions[n] != nil || !isNeeded {
			continue
		}
		s := experiment.NewSession(k.Spec, experiment.Quiet{})
		s.ShortSendRateTest = k.Role == rounds.RoleProbe // a closed loop or a light load
		if owner := slices.IndexFunc(c.contenders[:n], k.sharesNodesWith); owner >= 0 && !onHosts {
			s.ShareNodesOf(c.sessions[owner], target.KeySpace(rune('a'+n))) // a set name adds to each record, so it is short
		} else {
			owners = append(owners, s)
		}
		c.sessions[n] = s
		opened = append(opened, s)
	}

	if err := startNodes(ctx, owners); err != nil {
		return err
	}
	for _, s := range opened {
		if err := s.Open(ctx); err != nil {
			return err
		}
		s.Watcher.Close() // periodic polling would slow the next load and disturb the slices; see Session.RunSlice
	}
	return nil
}

// startNodes starts the nodes of the sessions together, because a starting node mostly waits.
func startNodes(ctx context.Context, sessions []*experiment.Session) error {
	errs := make([]error, len(sessions))
	var wg sync.WaitGroup
	for i, s := range sessions {
		wg.Go(func() { errs[i] = s.StartNodes(ctx) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (c *Contender) sharesNodesWith(other Contender) bool {
	a, b := c.Spec, other.Spec
	return c.CanShareNodes && other.CanShareNodes && a.Nodes == b.Nodes && a.Storage.Spec == b.Storage.Spec &&
		maps.Equal(a.NodeFlags, b.NodeFlags)
}

// phases returns the warm-up and the measured time of a slice of contender i. rate is that of an open loop.
func (c *curveStudy) phases(i int, step rounds.Step, rate float64) (warmup, length time.Duration) {
	o := c.contenders[i].Spec
	if step.Load > 0 {
		forBursts := time.Duration(float64(minSliceBursts*o.Burst) / rate * float64(time.Second))
		length = max(openLoopLength(o.Duration, rate), forBursts)
		if step.IsPlanned {
			length = max(length, min(timeForRarerKind(o.Workload, rate), maxPlannedStretch*o.Duration))
		}
		return o.Warmup, length
	}

	// The speed of a shared machine changes within a second, so many short slices give the best ratio of two maxima.
	if o.Hosts == nil && c.closedRates[i]*o.Duration.Seconds()/2 >= targetSliceSamples {
		return o.Warmup / 2, o.Duration / 2
	}
	return o.Warmup, o.Duration
}

// measure runs one slice.
func (c *curveStudy) measure(ctx context.Context, i int, step rounds.Step) (rounds.Sample, error) {
	contender := &c.contenders[i]
	spec := contender.Spec
	dir := fmt.Sprintf("round%02d", max(step.Round, 1)) // the first round replaces the folder of round 0
	rate := max(step.Load*float64(contender.Cores)/max(spec.Storage.Dilation, 1), minSliceRate)
	warmup, length := c.phases(i, step, rate)
	if step.Load > 0 {
		dir += fmt.Sprintf("-%.0f", step.Load)
	}
	if contender.Role == rounds.RoleBaseline {
		return measureEcho(ctx, spec, rate, warmup, length)
	}
	c.setInFlight(i, step.InFlight)
	if err := c.openSessions(ctx, i); err != nil {
		return rounds.Sample{}, err
	}
	session := c.sessions[i]
	if step.Load > 0 {
		session.Driver.SetProfile(pace.ConstantProfile(units.Rate(rate)))
	} else if spec.Closed > 0 {
		session.Driver.SetClosedLoop(spec.Closed)
	}
	c.numSlices++
	session.Driver.SetPhases(warmup, length, nil)
	session.Driver.SetSeed(spec.Seed + c.numSlices)
	stopReference := func() result.ReferenceTime { return result.ReferenceTime{} }
	if step.Load == 0 && spec.Hosts == nil && contender.Role == rounds.RoleCompared { // it would delay an open loop
		stopReference = testbed.TimeReferenceLoad()
	}
	trial, err := session.RunSlice(ctx, filepath.Join(spec.Dir, dir))
	reference := stopReference()
	if err != nil {
		return rounds.Sample{}, err
	}
	// A saturated device makes the nodes reject writes, which count as infinite latency and not as throughput.
	trial.Outcome.ExpectFailure(spec.Storage.Prefix != nil)
	c.sawInterference = c.sawInterference || trial.Interference().IsExternal()
	if err := checkSlice(&trial.Summary, c.sawInterference); err != nil {
		return rounds.Sample{}, fmt.Errorf("%w; see %s", err, trial.Dir)
	}
	sample, err := sampleOf(trial.Dir)
	sample.Reference = reference
	sample.CPUUse, sample.LimitedBy = trial.CPUUse, trial.Interference()
	if u := trial.CPUUse; u != nil && step.Load > 0 {
		sample.LimitedBy = latencyInterference(sample.LimitedBy, u.Nodes, u.Generator)
	}
	sample.NodeUtilization = contender.nodeUtilization(&sample)
	// The write queues can absorb a whole slice, so the time until they are empty counts toward its throughput.
	loaded := warmup + length
	sample.OpsPerSec *= float64(loaded) / float64(loaded+session.DrainDevices(ctx))
	if step.Load == 0 && contender.Role == rounds.RoleCompared {
		c.closedRates[i] = sample.OpsPerSec
	}
	return sample, err
}

// latencyInterference returns the cause that limited a slice which measures latency. by is the cause that limits any run.
func latencyInterference(by result.Interference, cpus ...result.CPUShares) result.Interference {
	lostTime := slices.ContainsFunc(cpus, func(s result.CPUShares) bool { return s.Steal >= maxTailStealShare })
	if by == "" && lostTime {
		return result.BySteal
	}
	return by
}

// nodeUtilization returns the busy share of the CPUs that limit the nodes. A primary can be saturated while its replica
// is idle, and local nodes can use only the time that other processes leave them.
func (c *Contender) nodeUtilization(s *rounds.Sample) float64 {
	coresPerNode := max(float64(c.Cores)/float64(max(c.Spec.Nodes, 1)), 1)
	busy := max(s.BusiestNodeCores/coresPerNode, s.CPUUS*s.OpsPerSec/1e6/float64(c.Cores))
	if u := s.CPUUse; u != nil {
		busy = max(busy, u.Nodes.Own+u.Nodes.Others+u.Nodes.Steal)
	}
	return busy
}

// openLoopLength returns the length of a slice at the given rate, which is at least d.
func openLoopLength(d time.Duration, rate float64) time.Duration {
	timeFor := func(ops float64) time.Duration { return time.Duration(ops / rate * float64(time.Second)) }
	return max(d, timeFor(sliceSamplesFloor), min(timeFor(targetSliceSamples), maxSliceStretch*d))
}

// timeForRarerKind returns the time in which a workload has plannedSliceSamples reads and as many writes, or 0 if it has only one kind.
func timeForRarerKind(w *workloads.Workload, rate float64) time.Duration {
	reads := w.Mix[workloads.Get] / 100
	if share := min(reads, 1-reads); share > 0 {
		return time.Duration(min(plannedSliceSamples/(rate*share), time.Hour.Seconds()) * float64(time.Second))
	}
	return 0
}

// checkSlice returns an error if the audit found wrong data or no operation of a closed loop succeeded. If the nodes
// were starved of CPU time, only corrupt values count: such nodes may stall, or be partitioned and lose writes, which
// is not the configuration's fault.
func checkSlice(s *result.Summary, starved bool) error {
	switch a := &s.Audit; {
	case a.Corrupt > 0, !starved && a.Anomalies() > 0:
		return errors.New("the audit found wrong data")
	case !starved && s.Loop == "closed" && s.AchievedOpsPerSec <= 0:
		return errors.New("no operation succeeded")
	}
	return nil
}

// sampleOf returns the results of the slice whose run folder is dir.
func sampleOf(dir string) (rounds.Sample, error) {
	r, err := result.Open(dir)
	if err != nil {
		return rounds.Sample{}, err
	}

	var all, reads, writes responseTimes
	byOp := map[string]rounds.Sample{}
	for name, op := range r.Summary.Operations {
		h, err := r.Histogram(name, result.Response)
		if err != nil {
			return rounds.Sample{}, err
		}
		times := hlog.CountsOf(h)

		kind := &writes
		if name == workloads.Get.String() {
			kind = &reads
		}
		kind.add(times, op.Count)
		all.add(times, op.Count)
		one := responseTimes{hist: times, count: op.Count}
		byOp[name] = rounds.Sample{Operations: op.Count, Failures: op.Count - op.OK, Misses: op.NotFound, All: one.percentiles()}
	}

	out := rounds.Sample{Dir: dir, OpsPerSec: r.Summary.AchievedOpsPerSec, DeviceReadsPerGet: r.Summary.DeviceReadsPerGet,
		Operations: r.Summary.All.Count, Failures: r.Summary.All.Count - r.Summary.All.OK,
		All: all.percentiles(), Reads: reads.percentiles(), Writes: writes.percentiles(), ByOp: byOp, IsDeviceBusy: isDeviceBusy(r)}
	if out.OpsPerSec > 0 {
		cores, busiest := busyNodeCores(r)
		out.CPUUS = 1e6 * cores / out.OpsPerSec
		out.BusiestNodeCores = busiest
	}
	return out, nil
}

// isDeviceBusy reports whether reads kept a device busy in a slice. Writes prove nothing, because more of them can share
// each commit.
func isDeviceBusy(r *result.Run) bool {
	for _, samples := range r.Devices {
		for _, s := range samples {
			if s.BusyPct >= minBusyDevicePct && s.ReadsPerS > s.WritesPerS+s.SyncsPerS {
				return true
			}
		}
	}
	return false
}

// responseTimes holds the response times of count operations. Operations that are missing from the histogram have failed.
type responseTimes struct {
	hist  *hlog.Counts
	count int64
}

func (t *responseTimes) add(h *hlog.Counts, count int64) {
	if t.hist == nil {
		t.hist = hlog.NewCounts()
	}
	t.hist.Merge(h)
	t.count += count
}

// percentiles returns the p50 and the p99 even if there are few operations, because each result combines many slices.
// Using the maximum instead of the p99 would overstate the latency.
func (t *responseTimes) percentiles() rounds.Percentiles {
	if t.count == 0 {
		return rounds.ZeroPercentiles()
	}

	all := *t.hist
	all.Infinite = t.count - all.Total
	at := func(p float64) *float64 {
		if ns := all.Quantile(p); !math.IsInf(ns, 0) {
			return new(ns / 1e3)
		}
		return nil
	}
	return rounds.Percentiles{P50US: at(0.5), P99US: at(0.99), Histogram: rounds.NewHistogram(t.hist, all.Infinite)}
}

// busyNodeCores returns the CPU use of all nodes of a slice and of the busiest one in cores, or 0 if it is unknown.
func busyNodeCores(r *result.Run) (total, busiest float64) {
	for _, samples := range r.Nodes {
		// The nodes of a slice are sampled only at its start and at its end.
		if len(samples) != 2 {
			return 0, 0
		}
		seconds := r.Summary.SecondsUnderLoad(samples[0].TSec, samples[1].TSec)
		if !(samples[0].CPUSec > 0 && samples[1].CPUSec > 0 && seconds > 0) {
			return 0, 0
		}
		cores := (samples[1].CPUSec - samples[0].CPUSec) / seconds
		total += cores
		busiest = max(busiest, cores)
	}
	return total, busiest
}
