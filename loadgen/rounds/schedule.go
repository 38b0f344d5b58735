// Package rounds compares configurations on a machine whose speed drifts. A slice is one short run of one configuration
// at one load, which is a rate per node core. In each round, the configurations take turns running slices. The slices
// of a round share the machine's speed, so rates and CPU times are given at its typical speed, and its drift separately.
// Latencies come from the pooled response times of all slices.
//
// # Schedule
//
// Every round measures the maximum throughput of each real device type in a closed loop. If the throughput is high,
// its slices are half as long. They understate the maximum by several percent, but give better ratios.
//
// The other loads run every tenth round: a few open loops up to 90% of the current maximum, a server that does
// nothing, and probes that each isolate one CPU cost. The maximum of an emulated device hardly varies, and runs every
// fifth round.
//
// Those rounds suffice for a first plan and for a chart. The caller then names the loads that its plan puts on each
// configuration, and the remaining rounds measure only these and the maxima. If the plan then has other loads, they
// are measured too.
//
// # Drift and intervals
//
// A slice's CPU time is modeled as its load's cost times its round's slowdown, which the other CPU-bound loads
// reveal. CPU times, CPU-bound rates and the fitted costs use all slices, converted to the typical speed. The printed
// drift spans the middle 80% of the rounds. Plans add its slow end to their CPU uncertainty. For example, with these
// CPU times per operation:
//
//	round   1    2    3
//	memory  10   15   10
//	flash   20   30   20
//	probe        12
//
// Round 2 was 1.5 times as slow as the others. The probe therefore costs 0.8 times as much as memory, although its
// only slice lies above the mean of memory.
//
// A rate or CPU time is a geometric mean, winsorized by a fifth. It has a 95% prediction interval for a second run that
// follows at once:
//
//   - Consecutive slices are correlated, so they are averaged in five periods. The interval is that of one more
//     period.
//   - Variance between periods that the noise of the slices does not explain is drift, and counts four more times.
//     That covers a machine whose speed stays correlated for as long as the rounds take.
//   - A further 10% is added in quadrature, except on emulated devices, for differences that last a whole run.
//   - The ratio of two CPU-bound rates is taken in each round, so the drift that they share cancels.
//
// A latency is a percentile of the pooled histograms. Its interval reaches from the fastest to the slowest of three to five
// periods. With five, it contains the latency of the typical period 15 times in 16, whatever the distribution.
//
// # Limits of the test rig
//
// A slice is limited if other processes used more than 15% of its CPUs, or the hypervisor took more than 10%. For an
// open loop, 1% is too much, because it can decide the p99. A slice is also limited if the generator was the
// bottleneck, or its scheduling lag more than doubled the p99. Results omit limited slices, unless these are at least
// half of all slices and fewer than three would remain.
//
// A result is only a bound if it includes a limited slice, or if at least half of its slices were limited. If outside
// work limited half of the open loops in memory, the maximum throughputs of memory and real devices are bounds too.
// The ratio of two throughputs is "at least" or "at most" a value if one of them is a bound, and unknown if both are.
//
// # Emulated devices
//
// Timers cannot emulate a fast device in real time, so the emulation runs N times slower. Such a run shows only the
// device's part of a result, and the rounds in memory supply the node's part. The maximum throughput is N times the
// measured rate, or the rate that the CPU time allows, whichever is lower. The latency is that in memory plus 1/N of
// the additional time, which usually overstates the p99 slightly.
//
// The package is pure: it starts no process and reads no clock. The caller supplies the function
// that measures one slice.
//
// Start reading at Run, which schedules the slices, then Summarize and estimateDrift.
package rounds

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

// Role is the purpose of a Series.
type Role string

// The values of Role.
const (
	RoleCompared Role = ""         // measured at its maximum throughput and at several lower loads
	RoleProbe    Role = "probe"    // measured at one load of its own, for the CPU time per operation
	RoleBaseline Role = "baseline" // a server that does nothing, measured at the LightLoad of the first Series
)

// Series holds the samples of one configuration. The RoleCompared ones come first. If one of them has a time-dilated
// device, the very first must keep its records in memory.
type Series struct {
	Name     string         `json:"name"`
	Role     Role           `json:"role,omitempty"`
	Device   *result.Device `json:"device"`
	InMemory bool           `json:"memory"` // the records are in memory
	Nodes    int            `json:"nodes"`
	Cores    int            `json:"node_cores"` // the cores of all nodes together
	// AddsReplication marks a RoleProbe that is the first Series with replicas, if the RoleCompared ones lack them. It is
	// also measured at LightLoad, and the time by which its writes take longer is added to theirs.
	AddsReplication bool `json:"adds_replication,omitempty"`
	// LightLoad is the lightest load measured, in operations per second and node core. It is zero for other probes.
	LightLoad float64 `json:"stated_load"`
	// PlannedLoad is the load that stands for the healthy planned cluster, or zero without a plan. Latency is quoted at
	// this load, or else at LightLoad.
	PlannedLoad float64  `json:"planned_load,omitempty"`
	Samples     []Sample `json:"samples"`
	// InFlight is the concurrency of the closed loop, or zero without one. Run raises that of all RoleCompared series to
	// the highest that one of them needs.
	InFlight int `json:"in_flight,omitempty"`
	// ReachedPlateau reports that the device was busy, or that more connections did not raise the throughput.
	ReachedPlateau bool `json:"reached_plateau,omitempty"`

	machineDisturbance result.Interference // set by Summarize; see the function of that name
}

// Validate returns an error if the Series is incomplete, for example without samples of the closed loop or of
// LightLoad. It is meant for a Series that was read from a file.
func (sr *Series) Validate() error {
	isComplete := sr.Cores >= 1 && len(sr.samplesAt(sr.LightLoad)) > 0
	if isComplete && sr.Role == RoleCompared {
		isComplete = sr.LightLoad > 0 && sr.loads()[0] == closedLoop
	}
	if !isComplete {
		return fmt.Errorf("the rounds of %q are incomplete", sr.Name)
	}
	return nil
}

// closedLoop is the Step.Load of a slice that has no offered rate, and so measures the maximum throughput.
const closedLoop = 0

// Step identifies one slice.
type Step struct {
	Round int `json:"round"` // counted from 1; the slices of round 0 only find the loads
	// Load is the offered rate for each node core, in real time. Zero means a closed loop, or the load of a RoleProbe.
	Load float64 `json:"load"`
	// Share is set if Load is this share of the current maximum throughput. After the last round, Run converts such a Load
	// to the machine's typical speed, so that it is equal in all rounds.
	Share float64 `json:"share,omitempty"`
	// IsPlanned marks a load of a plan. Its slices need enough reads and enough writes to decide a target for each.
	IsPlanned bool `json:"planned,omitempty"`
	// InFlight is the concurrency of a closed loop. Zero means that of the configuration. A MeasureFunc reaches it by
	// the number of connections, because a deeper pipeline would lower the CPU time per operation.
	InFlight int `json:"in_flight,omitempty"`
}

// Percentiles are response times in microseconds. Nil means infinite.
type Percentiles struct {
	P50US *float64 `json:"p50_us"`
	P99US *float64 `json:"p99_us"`
	// Histogram holds all response times.
	Histogram Histogram `json:"histogram_us,omitempty"`
}

// ZeroPercentiles returns the Percentiles of a kind of operation that the workload lacks.
func ZeroPercentiles() Percentiles { return Percentiles{P50US: new(0.0), P99US: new(0.0)} }

// Sample is the result of a Step as measured, without correction for time dilation.
type Sample struct {
	Step
	Dir               string              `json:"dir,omitempty"` // the run folder, if it was kept
	OpsPerSec         float64             `json:"ops_per_s"`     // the throughput of all nodes together
	Operations        int64               `json:"operations,omitempty"`
	Failures          int64               `json:"failures,omitempty"` // the operations that failed or are in doubt
	All               Percentiles         `json:"all"`
	Reads             Percentiles         `json:"reads"`
	Writes            Percentiles         `json:"writes"`
	CPUUS             float64             `json:"cpu_us_per_op"`    // the CPU time per operation on all nodes; zero if unknown
	BusiestNodeCores  float64             `json:"-"`                // the CPU use of the busiest node
	NodeUtilization   float64             `json:"node_utilization"` // the busy share of the busiest node's CPUs; zero if unknown
	DeviceReadsPerGet *float64            `json:"device_reads_per_get,omitempty"`
	CPUUse            *result.CPUUse      `json:"cpu_use,omitempty"`
	LimitedBy         result.Interference `json:"limited_by,omitempty"`
	Elapsed           time.Duration       `json:"took_ns"` // includes the time to start the nodes, if the slice did that
	// Reference is the CPU time of a fixed load on the nodes' cores during a closed loop. It is zero if it did not run.
	Reference result.ReferenceTime `json:"reference,omitzero"`
	// IsDeviceBusy reports that more requests would only queue at a device.
	IsDeviceBusy bool `json:"-"`
	// GeneratorPaused reports that a pause of the generator explains the slowest operations. Only RunPairs uses it.
	GeneratorPaused bool `json:"generator_paused,omitempty"`
	// ByOp holds the Operations, Failures, Misses and All of each kind of operation. Only RunPairs uses it.
	ByOp   map[string]Sample `json:"-"`
	Misses int64             `json:"-"` // the operations that found no record
}

// Limits are latency targets in microseconds. Zero means none.
type Limits struct{ ReadP99US, WriteP99US float64 }

// Config configures Run.
type Config struct {
	// LoadShares are the open loops to measure, as shares of a configuration's maximum throughput. LightLoad takes
	// the place of the nearest one.
	LoadShares []float64
	// Budget limits the total time. A further round starts only if it is expected to end within the
	// budget. Every load gets minSlices slices, even beyond the budget.
	Budget time.Duration
	// GroupRounds runs a configuration's slices of several rounds in a row. It is for configurations that take long to start.
	GroupRounds bool
	// MaxInFlight is the concurrency with the most connections that the generator can open.
	MaxInFlight int
	// PlannedLoads makes a plan from the samples so far. It returns the loads of that plan for each RoleCompared series, with
	// that of the healthy cluster first. It may be nil.
	PlannedLoads func([]Series) ([][]float64, error)
	// OnRound is called before each round or group of rounds, unless it is nil.
	OnRound func(round int)
}

const (
	// Each round measures the maximum throughputs, which need the highest precision. The other loads and the probes
	// take turns, and each runs once in a rotation of this many rounds.
	roundsPerRotation = 10
	// minSlices is the fewest slices of a load. With three, a single stall changes no mean.
	minSlices = 3
	maxRounds = 20 * roundsPerRotation
	// pilotSlices is the number of slices from whose highest throughput the loads are chosen. The first warms up the nodes.
	pilotSlices = 2
	// LightLoad is the lightest load, in operations per second and node core. It is lowered if it exceeds
	// maxLightLoadShare of a configuration's throughput.
	LightLoad         = 2000
	maxLightLoadShare = 0.5
	// minCommonLoad is the lowest light load that all configurations share. A very slow device, such
	// as a hard disk, gets a lower load of its own. Otherwise it would lower the load of all
	// configurations until their runs had too few samples.
	minCommonLoad = 1000
	// recentSlices is the number of closed loops whose median is the current maximum throughput.
	recentSlices = 3
	// The concurrency is doubled while that raises the throughput by this factor.
	minDoublingGain = 1.15
)

// MeasureFunc runs one slice for the configuration with the given index.
type MeasureFunc func(series int, step Step) (Sample, error)

// roundScheduler holds the state of one call of Run.
type roundScheduler struct {
	Config
	series         []Series
	scheduledLoads [][]scheduledLoad // the loads of each series
	maxima         [][]float64       // the throughput per core of each RoleCompared series in its closed loops so far
	measure        MeasureFunc
	timeSpent      time.Duration
	roundsDone     int
}

// scheduledLoad is one load of a configuration, with the rounds in which that load is measured.
type scheduledLoad struct {
	Step      // without the round
	phase int // selects one round in each rotation, unless it is everyRound
}

const everyRound = 0

// Run measures the configurations in rounds and adds the samples to them. The rounds end when the budget is spent.
// Ending as soon as the intervals are narrow would favor intervals that are narrow by chance.
func Run(cfg Config, series []Series, measure MeasureFunc) error {
	s := &roundScheduler{Config: cfg, series: series, measure: measure}
	inFlight := 0
	for i := 0; i < len(series) && series[i].Role == RoleCompared; i++ {
		series[i].InFlight = max(series[i].InFlight, inFlight)
		top, err := s.saturate(i)
		if err != nil {
			return err
		}
		s.maxima = append(s.maxima, []float64{top / float64(series[i].Cores)})
		inFlight = series[i].InFlight
	}

	// Different clients would make the results a comparison of clients.
	for i := range s.maxima {
		series[i].InFlight = inFlight
	}
	s.chooseLoads()

	if s.PlannedLoads == nil {
		return s.runSurvey(s.Budget)
	}
	if err := s.runSurvey(time.Duration(surveyShare * float64(s.Budget))); err != nil {
		return err
	}
	return s.runPlannedLoads()
}

// runSurvey measures the maxima, the curves and the probes.
func (s *roundScheduler) runSurvey(until time.Duration) error {
	err := s.runRounds(minSlices*s.rotation(), until)
	if err == nil {
		s.convertShares()
	}
	return err
}

// runRounds runs at least minRounds rounds of the scheduled loads. It continues while a further group of rounds is
// expected to end before the time spent reaches until.
func (s *roundScheduler) runRounds(minRounds int, until time.Duration) error {
	groupSize := 1
	if s.GroupRounds {
		groupSize = minSlices
	}
	for done := groupSize; ; done += groupSize {
		before := s.timeSpent
		if err := s.runGroup(s.roundsDone/groupSize, groupSize); err != nil {
			return err
		}
		s.roundsDone += groupSize

		groupTime := s.timeSpent - before
		if done >= maxRounds || done >= minRounds && s.timeSpent+groupTime > until {
			return nil
		}
	}
}

// rotation returns the number of rounds, or of groups, in which every load runs once. A group repeats each of its slices,
// so fewer groups suffice.
func (s *roundScheduler) rotation() int {
	if s.GroupRounds {
		return minSlices
	}
	return roundsPerRotation
}

// saturate doubles the concurrency of a series until its CPUs or its device are busy, or its throughput stops rising. It
// returns that throughput.
func (s *roundScheduler) saturate(i int) (opsPerSec float64, err error) {
	c := &s.series[i]
	best, err := s.runPilot(i, c.InFlight)
	if err != nil || c.InFlight == 0 {
		return best.OpsPerSec, err
	}

	for best.NodeUtilization < MinBoundUtilization && !best.IsDeviceBusy && 2*c.InFlight <= s.MaxInFlight {
		next, err := s.runPilot(i, 2*c.InFlight)
		if err != nil || next.OpsPerSec <= minDoublingGain*best.OpsPerSec {
			c.ReachedPlateau = true
			return best.OpsPerSec, err
		}
		best = next
		c.InFlight *= 2
	}
	c.ReachedPlateau = best.IsDeviceBusy
	return best.OpsPerSec, nil
}

// isLimitedByConcurrency reports whether more requests in flight might raise the maximum throughput. It
// relies on the utilization in the rounds, because a passing disturbance can make the CPUs look busy in
// the pilot slices. Below the threshold, the throughput could rise by minDoublingGain before the CPUs
// count as the bottleneck.
func (sr *Series) isLimitedByConcurrency() bool {
	return sr.InFlight > 0 && !sr.ReachedPlateau && sr.peakUtilization() < MinBoundUtilization/minDoublingGain
}

// runPilot returns the highest throughput and the highest utilization of a few closed loops.
func (s *roundScheduler) runPilot(i, inFlight int) (best Sample, err error) {
	for range pilotSlices {
		sample, err := s.measure(i, Step{InFlight: inFlight})
		if err != nil {
			return best, err
		}
		s.timeSpent += sample.Elapsed
		best.OpsPerSec = max(best.OpsPerSec, sample.OpsPerSec)
		best.NodeUtilization = max(best.NodeUtilization, sample.NodeUtilization)
		best.IsDeviceBusy = sample.IsDeviceBusy
	}
	return best, nil
}

// currentMaximum returns the recent maximum throughput of a RoleCompared series, per core and in real
// time. The result for a time-dilated device is capped at the throughput of series 0, which is in memory.
// In real time, the nodes would impose that limit.
func (s *roundScheduler) currentMaximum(i int) float64 {
	list, dilation := s.maxima[i], s.series[i].dilation()
	recent := list[max(len(list)-recentSlices, 0):]
	top := numeric.Median(recent) * dilation
	if dilation > 1 && i > 0 {
		return min(top, s.currentMaximum(0))
	}
	return top
}

// convertShares sets each load that is a share of the maximum throughput to its value at the machine's typical speed.
func (s *roundScheduler) convertShares() {
	d := estimateDrift(s.series)
	for i := range s.maxima {
		c := &s.series[i]
		s.maxima[i] = []float64{d.ratePerCore(c, c.usableSamples(closedLoop)).Value} // loadAt now refers to the typical maximum
		for n, sample := range c.Samples {
			if sample.Share > 0 {
				c.Samples[n].Load = s.loadAt(i, sample.Share)
			}
		}
	}
}

// loadAt returns a share of the current maximum throughput. It is never zero, which would mean a closed loop.
func (s *roundScheduler) loadAt(i int, share float64) float64 {
	return share * max(s.currentMaximum(i), 1)
}

// turn is a slice of the series with the given index.
type turn struct {
	series int
	Step
}

// listTurns returns the slices of a group of size rounds, in order.
func (s *roundScheduler) listTurns(group, size int) []turn {
	var maxima, others []turn
	for n := range s.series {
		i := (n + group) % len(s.series) // rotate the order, so that no configuration always runs in the same position
		for round := group*size + 1; round <= (group+1)*size; round++ {
			for _, l := range s.scheduledLoads[i] {
				l.Round = round
				switch {
				case l.phase != everyRound && (group+l.phase)%s.rotation() != 0: // it runs in another round
				case l.phase == everyRound && l.Load == closedLoop && !s.GroupRounds:
					maxima = append(maxima, turn{i, l.Step})
				default:
					others = append(others, turn{i, l.Step})
				}
			}
		}
	}

	// The maximum throughputs are compared with each other, so they run next to each other, in alternating order.
	slices.SortFunc(maxima, func(a, b turn) int { return a.series - b.series })
	if group%2 == 1 {
		slices.Reverse(maxima)
	}
	return append(maxima, others...)
}

// runGroup runs size rounds.
func (s *roundScheduler) runGroup(group, size int) error {
	if s.OnRound != nil {
		s.OnRound(group*size + 1)
	}
	for _, t := range s.listTurns(group, size) {
		if t.Share > 0 { // a fixed rate would overload a machine that slows down, and miss the knee of one that speeds up
			t.Load = s.loadAt(t.series, t.Share)
		}

		c := &s.series[t.series]
		step := t.Step
		step.InFlight = c.InFlight // an open loop has the connections of the closed one
		sample, err := s.measure(t.series, step)
		if err != nil {
			return err
		}
		sample.Step = t.Step
		s.timeSpent += sample.Elapsed

		c.Samples = append(c.Samples, sample)
		if c.Role == RoleCompared && t.Load == closedLoop {
			s.maxima[t.series] = append(s.maxima[t.series], sample.OpsPerSec/float64(c.Cores))
		}
	}
	return nil
}

// chooseLoads sets the LightLoad and the turns of each configuration.
func (s *roundScheduler) chooseLoads() {
	common := float64(LightLoad)
	for i := range s.maxima {
		if load := roundLoad(s.loadAt(i, maxLightLoadShare)); load >= minCommonLoad {
			common = min(common, load)
		}
	}
	lightPhase := s.rotation() // all series measure the light load in the same rounds
	if s.GroupRounds {
		lightPhase = everyRound // one more slice costs little compared with starting the nodes
	}

	phase := 0
	s.scheduledLoads = make([][]scheduledLoad, len(s.series))
	for i := range s.series {
		switch c := &s.series[i]; c.Role {
		case RoleProbe:
			phase++
			s.scheduledLoads[i] = []scheduledLoad{{phase: phase}}
			if c.AddsReplication {
				c.LightLoad = s.series[0].LightLoad
				s.scheduledLoads[i] = append(s.scheduledLoads[i], scheduledLoad{Step{Load: c.LightLoad}, lightPhase})
			}
		case RoleBaseline:
			c.LightLoad = s.series[0].LightLoad
			s.scheduledLoads[i] = []scheduledLoad{{Step{Load: c.LightLoad}, lightPhase}}
		default:
			c.LightLoad = min(common, roundLoad(s.loadAt(i, maxLightLoadShare)))
			s.scheduledLoads[i] = append(s.maximumTurns(c), scheduledLoad{Step{Load: c.LightLoad}, lightPhase})
			for _, share := range withoutNearest(s.LoadShares, c.LightLoad/s.loadAt(i, 1)) {
				phase++
				s.scheduledLoads[i] = append(s.scheduledLoads[i], scheduledLoad{Step{Share: share}, phase})
			}
		}
	}
}

// maximumTurns returns the turns in which the maximum throughput of a series is measured. The throughput
// of an emulated device hardly varies, so two rounds of each rotation suffice for it.
func (s *roundScheduler) maximumTurns(c *Series) []scheduledLoad {
	closed := Step{InFlight: c.InFlight}
	if c.isEmulated() && !s.GroupRounds {
		return []scheduledLoad{{closed, roundsPerRotation}, {closed, roundsPerRotation / 2}}
	}
	return []scheduledLoad{{closed, everyRound}}
}

// withoutNearest returns a copy of the list without the element that is nearest to v.
func withoutNearest(list []float64, v float64) []float64 {
	byDistance := slices.SortedStableFunc(slices.Values(list), func(a, b float64) int { return cmp.Compare(math.Abs(a-v), math.Abs(b-v)) })
	return byDistance[min(len(list), 1):]
}

// roundLoad rounds down to 1, 2 or 5 times a power of ten, and to at least 1.
func roundLoad(load float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(max(load, 1))))
	for _, digit := range []float64{5, 2} {
		if load >= digit*unit {
			return digit * unit
		}
	}
	return unit
}

func (sr *Series) dilation() float64 {
	if sr.Device == nil {
		return 1
	}
	return max(sr.Device.Dilation, 1)
}

// samplesAt returns the samples of one load, by round. For a RoleProbe, closedLoop selects the probe's own load.
func (sr *Series) samplesAt(load float64) (list []Sample) {
	for i := range sr.Samples {
		if sr.Samples[i].Load == load {
			list = append(list, sr.Samples[i])
		}
	}
	return list
}

// metBy reports whether two latencies are finite and within the limits.
func (l Limits) metBy(readP99US, writeP99US *float64) bool {
	within := func(us *float64, limit float64) bool { return us != nil && (limit == 0 || *us <= limit) }
	return within(readP99US, l.ReadP99US) && within(writeP99US, l.WriteP99US)
}
