package daemon

import (
	"math"
	"time"

	"headroom/node/sizing"
)

const (
	// throttleInterval is the interval at which the migration rate is adjusted.
	throttleInterval = 100 * time.Millisecond
	// A node counts as having clients if it handles at least minActiveRequests within activeWindow. Health
	// checks alone do not reach that number.
	minActiveRequests = 10
	activeWindow      = time.Second

	// Each adjustment multiplies the rate by rateIncreaseFactor while clients are unaffected, which is tenfold
	// in 2.4 s. It multiplies the rate by rateDecreaseFactor when a latency exceeds its tolerance.
	rateIncreaseFactor = 1.1
	rateDecreaseFactor = 0.7
	// maxRateToSentRatio caps the rate limit at a multiple of the measured migration rate. A higher limit would
	// have to be reduced many times before it slowed migration.
	maxRateToSentRatio = 2

	// A node that is nearly saturated cannot afford even sizing.BaseMigrationRate. The floor of the rate therefore begins at
	// firstFloor, and grows by firstFloorIncreaseFactor until clients wait in a queue. From then on, it changes like the rate.
	firstFloor               = 80 << 10
	firstFloorIncreaseFactor = 1.25
	// Whatever the load, the floor is at least lowestFloor, and moves one record for every requestsPerRecord requests.
	lowestFloor       = 24 << 10
	requestsPerRecord = 50
	// If clients keep waiting at that lowest floor, migration is not the cause, and the floor doubles every shareDoublingTime.
	shareDoublingTime = 10 * time.Second

	// A mean latency may exceed its baseline by toleratedLatencyShare*baseline + toleratedDelay. This tolerance
	// is small because migration adds long delays to a few requests, so the 99th percentile rises faster than
	// the mean.
	toleratedLatencyShare = 0.25
	toleratedDelay        = 40 * time.Microsecond
	// The rate grows only while less than maxExcessForGrowth of the tolerance is used.
	maxExcessForGrowth = 0.5
	// minSamplesPerMean is the minimum number of samples in a mean. A mean of fewer samples would mostly measure noise.
	minSamplesPerMean = 8
	// maxMeanAge is the age after which a mean latency stops affecting the rate.
	maxMeanAge = 2 * time.Second
	// meansPerBaseline is the length of the baseline's moving average: a new mean has a weight of 1/meansPerBaseline.
	meansPerBaseline = 16
)

// The latencies that the throttle watches.
const (
	// writeLatency includes the wait for the replicas' acknowledgements, so it also reflects the load on the replicas.
	writeLatency = iota
	// readLatency includes the wait for a device.
	readLatency
	// wakeLatency is the time that an arriving request waits for a CPU before the node reads it.
	// The other two latencies begin after that wait.
	wakeLatency
	numLatencies
)

// latencyTotal is a count of measurements and their total duration.
type latencyTotal struct {
	Count uint64
	SumNS int64
}

// loadSample describes a node's work during one interval.
type loadSample struct {
	Elapsed     time.Duration              // the length of the interval
	Migrating   bool                       // whether the node has partitions to send
	SentBytes   uint64                     // the bytes that the node's migrations moved
	HeldBytes   int64                      // the size of the node's replicas
	RecordBytes float64                    // the mean size of a record in a migration
	IsQueueing  bool                       // whether clients wait in a queue of any node
	Requests    uint64                     // the client requests that the node handled, as master or as replica
	Latencies   [numLatencies]latencyTotal // the latencies that were measured
}

// throttle adapts the migration rate to the latency that clients see. It has no clock and no
// lock, and the zero value is ready to use.
//
// Invariants: without clients, the rate is unlimited. With clients, it is at least the floor, and it is reduced only
// when a latency exceeds its baseline by more than the tolerance, or clients wait in a queue.
type throttle struct {
	// rate is the limit in bytes per second, or +Inf for none.
	rate float64
	// floor is the lowest rate. It reaches sizing.MinMigrationRate unless clients wait in a queue.
	floor float64
	// hasYielded reports whether clients have waited in a queue during this migration.
	hasYielded bool
	// futileTime rises while clients wait although the floor is at its lowest, and otherwise falls.
	futileTime time.Duration
	// hasClients reports whether the last complete window reached minActiveRequests.
	hasClients bool
	// windowRequests and windowElapsed are the request count and the age of the current window.
	windowRequests uint64
	windowElapsed  time.Duration
	// latencies compare each latency with its baseline.
	latencies [numLatencies]latencyTracker
}

// Adjust processes the sample of one interval, and returns the rate for the next interval.
func (t *throttle) Adjust(s loadSample) float64 {
	t.detectClients(s)

	// sent is the measured rate in bytes per second. A decrease starts from it if the limit was not reached.
	seconds := max(s.Elapsed, time.Millisecond).Seconds()
	sent := float64(s.SentBytes) / seconds

	// At the floor, migration costs little. A latency that stays high then has another cause, such
	// as the clients of a lost node, and becomes the new baseline.
	undisturbed := !s.Migrating || t.rate <= t.floor
	exceedsTolerance, mayGrow := false, true
	for i := range t.latencies {
		l := &t.latencies[i]
		hasNewMean := l.add(s.Latencies[i], s.Elapsed, undisturbed)
		if hasNewMean && l.excessOverBaseline > 1 {
			exceedsTolerance = true
		}
		mayGrow = mayGrow && l.excessOverBaseline < maxExcessForGrowth
	}

	t.adjustFloor(s, float64(s.Requests)/seconds)
	switch {
	case !t.hasClients:
		t.rate = math.Inf(1)
	case !s.Migrating, s.IsQueueing:
		t.rate = t.floor
	case exceedsTolerance:
		t.rate = min(t.rate, sent) * rateDecreaseFactor
	case mayGrow:
		t.rate = min(t.rate*rateIncreaseFactor, sent*maxRateToSentRatio)
	default:
		t.rate = min(t.rate, sent*maxRateToSentRatio)
	}
	t.rate = max(t.rate, t.floor)
	return t.rate
}

func (t *throttle) adjustFloor(s loadSample, requestRate float64) {
	switch {
	case !s.Migrating:
		t.floor, t.hasYielded, t.futileTime = firstFloor, false, 0
	case s.IsQueueing:
		t.floor, t.hasYielded = t.floor*rateDecreaseFactor, true
	case t.hasYielded:
		t.floor *= rateIncreaseFactor
	default:
		t.floor *= firstFloorIncreaseFactor
	}

	held := float64(s.HeldBytes)
	share := max(requestRate/requestsPerRecord*s.RecordBytes, lowestFloor)
	share = max(share*math.Exp2(float64(t.futileTime)/float64(shareDoublingTime)), sizing.FullCopyRate(held))
	highest := sizing.MinMigrationRate(held)
	if s.Migrating && s.IsQueueing && t.floor < share && share < highest {
		t.futileTime += s.Elapsed
	} else {
		t.futileTime = max(t.futileTime-s.Elapsed, 0)
	}
	t.floor = min(max(t.floor, share), highest)
}

// detectClients updates hasClients. It detects new clients immediately, but takes activeWindow to detect that
// they have left.
func (t *throttle) detectClients(s loadSample) {
	t.windowRequests += s.Requests
	t.windowElapsed += s.Elapsed

	isActive := t.windowRequests >= minActiveRequests
	if isActive || t.windowElapsed >= activeWindow {
		t.hasClients = isActive
		t.windowRequests, t.windowElapsed = 0, 0
	}
}

// latencyTracker compares the recent mean of one latency with its mean without migration.
type latencyTracker struct {
	// pendingSamples accumulates samples until there are minSamplesPerMean. lastMeanAge is the time since the last
	// mean was computed.
	pendingSamples latencyTotal
	lastMeanAge    time.Duration
	// baseline is a moving average of the means that migration did not disturb. baselineMeanCount counts those
	// means, up to meansPerBaseline. The baseline starts at zero, so latencies look excessive at first. The
	// rate then falls to its floor, where the baseline is measured.
	baseline          time.Duration
	baselineMeanCount int
	// excessOverBaseline is the last mean's distance above the baseline, as a fraction of the tolerance. It
	// is zero when that mean is older than maxMeanAge.
	excessOverBaseline float64
}

// add takes the samples of an interval, and reports whether they complete a new mean. If
// undisturbed is set, that mean also updates the baseline.
func (l *latencyTracker) add(samples latencyTotal, elapsed time.Duration, undisturbed bool) bool {
	l.pendingSamples.Count += samples.Count
	l.pendingSamples.SumNS += samples.SumNS
	l.lastMeanAge += elapsed
	if l.lastMeanAge > maxMeanAge {
		l.excessOverBaseline = 0
	}
	if l.pendingSamples.Count < minSamplesPerMean {
		return false
	}

	mean := time.Duration(l.pendingSamples.SumNS / int64(l.pendingSamples.Count))
	l.pendingSamples, l.lastMeanAge = latencyTotal{}, 0
	if undisturbed {
		l.updateBaseline(mean)
	}
	tolerance := toleratedLatencyShare*float64(l.baseline) + float64(toleratedDelay)
	l.excessOverBaseline = float64(mean-l.baseline) / tolerance
	return true
}

// updateBaseline moves the baseline towards mean. It caps an outlier, such as the stall of a failover. It
// quickly lowers a baseline that is far too high, because such a baseline would hide the clients' delays.
func (l *latencyTracker) updateBaseline(mean time.Duration) {
	if l.baselineMeanCount > 0 {
		mean = min(mean, 2*l.baseline+toleratedDelay)
	}
	l.baselineMeanCount = min(l.baselineMeanCount+1, meansPerBaseline)
	l.baseline += (mean - l.baseline) / time.Duration(l.baselineMeanCount)
	l.baseline = min(l.baseline, 2*mean+toleratedDelay)
}
