package experiment

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/target"
	"headroom/workloads/numeric"
)

const (
	// The gain of a closed loop is its throughput divided by that of half as many clients. It is 2 if the clients only
	// wait for round trips, and 1 if they queue. The concurrency is doubled until the gain is below saturatedGain. If
	// the concurrency cannot be raised, a gain below nearLimitGain still shows that the target determines the
	// throughput.
	saturatedGain, nearLimitGain = 1.25, 1.5
	// A gain is the median of three measurements, unless the first two differ by less than gainTolerance.
	gainTolerance = 0.15
	// maxRaisedConnections stays below the 1,024 connections that memcached accepts by default. Beyond it, the pipelines
	// grow until maxRaisedInFlight requests are in flight to each server.
	maxRaisedConnections, maxRaisedInFlight = 800, 6400

	// A slice is one run of the closed loop. It is short, so that consecutive slices see the same machine speed. It
	// must still last several response times.
	minSliceWarmup, minSliceDuration         = 20 * time.Millisecond, 100 * time.Millisecond
	responsesPerWarmup, responsesPerDuration = 2, 6
	maxSliceResponseTime                     = 500 * time.Millisecond
)

// Saturation is the result of Saturate.
type Saturation struct {
	// StillRising reports that the concurrency limits the throughput of every target.
	StillRising bool
	// ResponseTime is the median response time of the slowest target, or zero if it was not measured.
	ResponseTime time.Duration
}

// SlicePhases returns the shortest warm-up and measured phase that give the throughput of the closed loop.
func (s Saturation) SlicePhases() (warmup, duration time.Duration) {
	response := min(s.ResponseTime, maxSliceResponseTime)
	return max(minSliceWarmup, responsesPerWarmup*response), max(minSliceDuration, responsesPerDuration*response)
}

// Saturate doubles the concurrency of the sessions' closed loops together, until no target's throughput rises further
// or the budget is spent. If the user has stated the concurrency, Saturate measures its gain but does not raise it. It
// does nothing for an open loop, or for generators on hosts.
func Saturate(ctx context.Context, budget time.Duration, sessions ...*Session) (Saturation, error) {
	var generators []*localGenerator
	for _, s := range sessions {
		if s.fleet != nil || s.generator.concurrency().clients == 0 {
			return Saturation{}, nil
		}
		generators = append(generators, s.generator)
	}

	began := time.Now()
	for {
		var out Saturation
		var gains []float64
		for _, l := range generators {
			err := l.guardCapacity(ctx, func(ctx context.Context) error {
				gain, response, err := l.measureGain(ctx)
				gains = append(gains, gain)
				out.ResponseTime = max(out.ResponseTime, response)
				return err
			})
			if err != nil {
				return out, err
			}
		}

		out.StillRising = slices.Min(gains) >= nearLimitGain
		if slices.Max(gains) < saturatedGain || time.Since(began) > budget || !doubleConcurrency(ctx, generators) {
			return out, nil
		}
	}
}

// concurrency is the size of a closed loop.
type concurrency struct {
	pool    target.Pool
	clients int
}

func (l *localGenerator) concurrency() concurrency {
	cfg := l.Driver.Config()
	return concurrency{pool: cfg.Pool, clients: cfg.ClosedLoopClients}
}

func (l *localGenerator) setConcurrency(c concurrency) {
	if c == l.concurrency() {
		return // keep any open connections
	}
	l.Driver.Disconnect()
	l.Driver.SetPool(c.pool)
	l.Driver.SetClosedLoop(c.clients)
}

// measureGain returns the gain and the median response time of the current closed loop.
func (l *localGenerator) measureGain(ctx context.Context) (gain float64, response time.Duration, err error) {
	full := l.concurrency()
	defer l.setConcurrency(full)

	// A pilot run finds the response time, which determines the length of the slices.
	l.Driver.SetPhases(0, minSliceDuration, nil)
	pilot, err := l.runClosedLoop(ctx, full)
	if err != nil {
		return 0, 0, err
	}
	if us := cmp.Or(pilot.All.Response.P50, pilot.All.Response.Max); us != nil {
		response = time.Duration(*us * float64(time.Microsecond))
	}
	if full.clients == 1 { // a single client never queues
		return 2, response, nil
	}

	half := full
	half.clients /= 2
	half.pool.Connections = ceilDiv(full.pool.Connections, 2)
	warmup, duration := Saturation{ResponseTime: response}.SlicePhases()
	l.Driver.SetPhases(warmup, duration, nil)

	var gains []float64
	for range 3 {
		var completed [2]float64
		for i, c := range []concurrency{half, full} {
			r, err := l.runClosedLoop(ctx, c)
			if err != nil {
				return 0, 0, err
			}
			completed[i] = float64(max(r.Achieved, 1))
		}
		gains = append(gains, completed[1]/completed[0])
		if len(gains) == 2 && math.Abs(gains[0]-gains[1]) < gainTolerance {
			break
		}
	}
	return numeric.Median(gains), response, nil
}

func (l *localGenerator) runClosedLoop(ctx context.Context, c concurrency) (*drive.Report, error) {
	l.setConcurrency(c)
	l.Driver.SetSeed(l.Driver.Seed() + 1) // repeated keys would be served from caches
	r, err := l.Driver.Run(ctx, nil, nil)
	return r, cmp.Or(err, ctx.Err())
}

// doubleConcurrency doubles the concurrency of all generators, or of none, and reports whether it did.
func doubleConcurrency(ctx context.Context, generators []*localGenerator) bool {
	if len(generators) == 0 {
		return true
	}
	l := generators[0]
	before := l.concurrency()
	next, ok := l.Spec.doubled(before)
	if !ok {
		return false
	}

	l.setConcurrency(next)
	isSafe := l.dataSet == nil || l.dataSet.CheckConnections(ctx, next.pool) == nil
	isConnected := isSafe && l.checkFDLimit() == nil && l.Driver.Connect(ctx) == nil

	// If a later generator fails, each call of the recursion undoes its own change.
	if isConnected && doubleConcurrency(ctx, generators[1:]) {
		return true
	}
	l.setConcurrency(before)
	return false
}

// doubled returns twice the concurrency c, and whether that concurrency is allowed. It prefers more connections to
// deeper pipelines, because pipelines lower a server's cost per request.
func (sp *Spec) doubled(c concurrency) (_ concurrency, ok bool) {
	c.clients *= 2
	statedPipeline := sp.Pool.Pipeline > 1
	if sp.HasHeadroomTarget() || 2*c.pool.Connections > maxRaisedConnections { // a connection to Headroom is a whole client
		if statedPipeline {
			return c, false
		}
		c.pool.Pipeline *= 2
	} else {
		c.pool.Connections *= 2
	}

	limit := maxRaisedConnections
	if canPipeline := sp.HasHeadroomTarget() || sp.driver().SupportsPools; canPipeline {
		limit = maxRaisedInFlight
	}
	perServer := cmp.Or(c.pool.MaxInFlight(), c.clients)
	return c, sp.HasDefaultConcurrency && perServer <= limit && c.clients <= drive.MaxClosedLoopClients
}
