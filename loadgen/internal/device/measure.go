package device

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/profile"
	"headroom/workloads/numeric"
	"headroom/workloads/units"
)

// MinProfileTime is the time limit of a quick profile. Even a hard disk, at 100 flushes per second, then yields enough
// samples for a p99.
const MinProfileTime = 12500 * time.Millisecond

// ProfileConfig configures MeasureProfile.
type ProfileConfig struct {
	Device disk.Device // must already be filled with data
	Drive  Drive
	Load   Load // gives the sizes of the small and the large requests
	// TimeLimit ends the measurement even if its rates have not settled.
	TimeLimit time.Duration
	// LostTime returns how long the test machine was paused or out of CPU since the last call.
	LostTime func() time.Duration
	Progress func(string)
}

const (
	// A step measures one rate at one depth. It takes a share of the time limit, within these limits.
	stepsPerTimeLimit = 64
	minStep, maxStep  = 100 * time.Millisecond, 5 * time.Second
	// stepsPerPhase is the time that is reserved for the rounds of the reads, and for those of the writes.
	stepsPerPhase = 2 * (profile.SteadyRounds + 1)
	// maxRounds is the number of rounds after which SNIA's specification stops waiting for a steady state.
	maxRounds = 25
	// maxLostShare is the share of the time that the test machine may lose without limiting a result.
	maxLostShare = 0.1
	// maxBufferBytes limits the queue depth of large requests.
	maxBufferBytes = 256 << 20
)

// meter holds the state of MeasureProfile.
type meter struct {
	ProfileConfig
	loop  closedLoop
	began time.Time
	step  time.Duration
	// written is the number of bytes of all random writes so far.
	written float64
}

// gauge measures one rate, in requests per second.
type gauge struct {
	requests
	profile.Evidence
	rate    profile.Rate
	samples []sample // one for each of the Rounds
	// drainTime is how long the requests in flight took to complete at the end of the last step.
	drainTime time.Duration
}

// sample is the record of one step.
type sample struct {
	took, lost    time.Duration // see ProfileConfig.LostTime
	sent, counted float64       // the bytes of the requests, and those that the kernel counted for the drive
}

// MeasureProfile fits a profile to a device, whose data it overwrites. It raises the queue depth of each rate until that is
// flat, preconditions the device, and repeats each rate until it is steady. Then it measures the service times at depth 1.
// A rate that did not meet every condition of profile.Evidence is marked as a bound. MeasureProfile exceeds the time
// limit only to complete the requests in flight, and at least one of each kind. The caller must name the profile.
func MeasureProfile(ctx context.Context, cfg ProfileConfig) (*profile.Profile, error) {
	m := &meter{ProfileConfig: cfg, loop: closedLoop{ctx: ctx, dev: cfg.Device}, began: time.Now()}
	m.step = min(max(cfg.TimeLimit/stepsPerTimeLimit, minStep), maxStep)
	small, large := cfg.Load.ReadSize(), cfg.Load.BlockBytes
	gauges := []*gauge{
		{rate: profile.ReadIOPS, requests: requests{profile.Read, small, 8}},
		{rate: profile.ReadBandwidth, requests: requests{profile.Read, large, 2}},
		{rate: profile.WriteBandwidth, requests: requests{profile.Write, large, 2}},
		{rate: profile.WriteIOPS, requests: requests{profile.Write, small, 8}},
	}
	reads, writes := gauges[:2], gauges[2:]

	// The service times of five kinds of requests take up to two fifths of the time.
	serviceStep := min(cfg.TimeLimit*2/25, 2*maxStep)
	end := cfg.TimeLimit - 5*serviceStep
	phase := stepsPerPhase * m.step

	// The writes follow each other without a pause, in which a drive would recover. The reads come last, because they
	// may share burst credits with the writes.
	for _, g := range gauges {
		m.measureRound(g, end)
	}
	whyFresh := m.precondition(writes[0], end-2*phase)
	m.settle(writes, end-phase)
	loadTime := time.Since(m.began)
	m.settle(reads, end)

	p := &profile.Profile{}
	m.addServiceTimes(p, serviceStep)
	if err := m.loop.close(); err != nil {
		return nil, err
	}

	for _, g := range writes {
		g.Inflation = whyFresh
	}
	for _, g := range gauges {
		g.Inflation = cmp.Or(g.Inflation, profile.WhyBursting(g.op, cfg.Drive.Class == class.Network, loadTime))
		m.setBounds(p, g)
	}
	p.IOPS.Read, p.Bandwidth.Read = capsOf(p, reads[0], reads[1])
	p.IOPS.Write, p.Bandwidth.Write = capsOf(p, writes[1], writes[0])
	p.FitChannels()
	return p, nil
}

// hasTime reports whether the measurement may go on, given its end as a time since its start.
func (m *meter) hasTime(end time.Duration) bool {
	return m.loop.err == nil && time.Since(m.began) < end
}

// runStep makes one step with the requests of g.
func (m *meter) runStep(g *gauge) sample {
	m.LostTime()
	before := m.Drive.countedBytes(g.op)
	count, took := m.loop.run(g.requests, m.step, nil)
	s := sample{took: took, lost: min(m.LostTime(), took), sent: float64(count) * float64(g.size)}
	s.counted = m.Drive.countedBytes(g.op) - before

	g.drainTime = took - m.step
	if g.op == profile.Write {
		m.written += s.sent
	}
	return s
}

// measureRound adds a round to g. While the rate is not flat, it raises the depth and starts the rounds anew. A stall
// can make a rate look flat, so every round checks that again.
func (m *meter) measureRound(g *gauge, end time.Duration) {
	for {
		m.Progress(fmt.Sprintf("measuring: %v, round %d", g.requests, len(g.Rounds)+1))
		s := m.runStep(g)
		if len(g.Rounds) == 0 {
			g.Sweep = append(g.Sweep, profile.Step{Depth: g.depth})
		}
		g.samples = append(g.samples, s)
		g.Rounds = append(g.Rounds, s.sent/float64(g.size)/s.took.Seconds())
		g.Sweep[len(g.Sweep)-1].Rate = numeric.Mean(g.Window())

		// While the rate is proportional to the depth, no request waits, and the depth can grow fast.
		next, drain := 4*g.depth, g.drainTime
		if g.isQueueing() {
			next, drain = 2*g.depth, 2*g.drainTime
		}
		next = min(next, profile.MaxChannels, maxBufferBytes/g.size)
		if g.WhyUnsaturated() == "" || next < 2*g.depth || !m.hasTime(end-drain) {
			return
		}
		g.depth = next
		g.Rounds, g.samples = nil, nil
	}
}

// isQueueing reports whether the rate has grown less than the depth.
func (g *gauge) isQueueing() bool {
	first, last := g.Sweep[0], g.Sweep[len(g.Sweep)-1]
	return last.Rate*profile.MaxGainPerDoubling < first.Rate*float64(last.Depth)/float64(first.Depth)
}

// precondition makes random writes until they have used up the drive's spare area and burst credits, or until the end.
// It returns why the drive may still be fresh, or "".
func (m *meter) precondition(g *gauge, end time.Duration) string {
	need := profile.PreconditionPasses * float64(m.Device.Size())
	if !m.Drive.hasSpareArea() {
		need = 0
	}

	burstTime := profile.BurstTime(m.Drive.Class == class.Network)
	for m.hasTime(end-g.drainTime) && (m.written < need || m.hasTime(burstTime)) {
		s := m.runStep(g)
		left := max(time.Duration((need-m.written)/max(s.sent, 1)*float64(s.took)), burstTime-time.Since(m.began), 0)
		text := fmt.Sprintf("preconditioning: %s written, about %v left", units.Bytes(m.written).Human(), left.Round(time.Second))
		if allowed := max(end-time.Since(m.began), 0); allowed < left {
			text += fmt.Sprintf(", but the time limit allows %v", allowed.Round(time.Second))
		}
		m.Progress(text)
	}
	return m.Drive.whyFresh(m.written, m.Device.Size())
}

// settle measures the gauges in turn until all are steady, or until the end.
func (m *meter) settle(gauges []*gauge, end time.Duration) {
	isUnsteady := func(g *gauge) bool { return !g.IsSteady() }
	for n := 0; n < profile.SteadyRounds || n < maxRounds && slices.ContainsFunc(gauges, isUnsteady); n++ {
		for _, g := range gauges {
			if m.hasTime(end - g.drainTime) {
				m.measureRound(g, end)
			}
		}
	}
}

// addServiceTimes measures each kind of request at depth 1, for the given time.
func (m *meter) addServiceTimes(p *profile.Profile, length time.Duration) {
	add := func(op profile.Op, size int) {
		r, times := requests{op, size, 1}, result.NewHistogram()
		m.Progress(fmt.Sprint("measuring: ", r))
		m.loop.run(r, length, times)
		if m.loop.err == nil { // otherwise a worker may still use the histogram
			p.Service = append(p.Service, profile.ServiceTimes{Op: op, Size: units.Bytes(size), Points: histogramQuantiles(times)})
		}
	}

	m.LostTime()
	began := time.Now()
	for _, op := range []profile.Op{profile.Read, profile.Write} {
		add(op, m.Load.ReadSize())
		if m.Load.ReadSize() < m.Load.BlockBytes {
			add(op, m.Load.BlockBytes)
		}
	}
	add(profile.Sync, 0)

	if m.LostTime().Seconds() > maxLostShare*time.Since(began).Seconds() {
		p.PrependSource("the service times are upper bounds, because the test machine was busy")
	}
}

// setBounds completes the evidence of g with what the machine and the kernel saw in its last rounds, and applies it to p.
func (m *meter) setBounds(p *profile.Profile, g *gauge) {
	const (
		maxCountedRatio = 1.25 // applies only to reads, because a file system adds writes of its own
		minStepLength   = 10   // in service times; the drive is partly idle during the last one
	)
	var sum sample
	for _, s := range g.samples[len(g.samples)-len(g.Window()):] {
		sum.took += s.took
		sum.lost += s.lost
		sum.sent += s.sent
		sum.counted += s.counted
	}

	switch lost := sum.lost.Seconds() / sum.took.Seconds(); {
	case m.Drive.isThrottled(g.requests, numeric.Mean(g.Window())):
		g.Restraint = "the I/O limit of a cgroup throttled the test"
	case lost > maxLostShare:
		g.Restraint = fmt.Sprintf("the test machine was paused or out of CPU for %.0f %% of the time", 100*lost)
	case g.op == profile.Read && sum.counted > maxCountedRatio*sum.sent:
		g.Restraint = "the drive also served other reads"
	case sum.took < time.Duration(minStepLength*len(g.Window()))*p.Quantile(g.op, int64(g.size), 0.5):
		g.Restraint = "the time limit made the rounds too short for such slow requests"
	}

	// The service times of a cache must not pass as those of the drive either.
	whyCached, isCertain := m.Drive.whyCached(g.op, sum.sent, sum.counted)
	if isCertain && g.rate == profile.ReadIOPS {
		p.PrependSource(profile.SourceAssumed(profile.Read))
	}
	g.Inflation = cmp.Or(whyCached, g.Inflation)
	p.SetBounds(g.rate, &g.Evidence)
}

// capsOf returns the IOPS and the bandwidth of one direction. Each cap applies to requests of all sizes, so one that is
// only a lower bound is raised until it allows the other.
func capsOf(p *profile.Profile, small, large *gauge) (iops, bandwidth float64) {
	smallRate, largeRate := numeric.Mean(small.Window()), numeric.Mean(large.Window())
	iops, bandwidth = smallRate, largeRate*float64(large.size)
	if p.LowerBounds.Has(small.rate) {
		iops = max(iops, largeRate)
	}
	if p.LowerBounds.Has(large.rate) {
		bandwidth = max(bandwidth, smallRate*float64(small.size))
	}
	return math.Ceil(iops), math.Ceil(bandwidth)
}
