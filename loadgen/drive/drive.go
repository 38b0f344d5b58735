// Package drive generates the load. Its workers (lanes) issue operations on schedule, record
// latencies and counts, and audit the writes that the target acknowledged. Package target
// provides the connections, and a Sink writes the files.
//
// Response time is measured from the intended start, which avoids coordinated omission. An
// operation that fails or is in doubt is counted, and is infinitely slow in every percentile.
// Except in a Replay, operations on the same key do not wait for each other, so hot keys
// receive their full share. The audit reports a read only if no order of the overlapping writes
// explains it.
//
// A lane is one goroutine with its own schedule, random stream, histograms and target.Lane. An operation needs no
// goroutine, channel or allocation. A lane shares its mutex with its completions and the collector, not with other lanes.
//
// An arrival is an operation that has become due. It occupies one of its lane's slots while it is in flight. An arrival
// is held back while no slot is free, and is shed if it never starts. A write is in doubt if it may or may not have
// been applied. Every audited value carries the sequence number of its write, from which the audit detects stale reads
// and lost writes. The read-back is the audit's final read of the written keys.
//
// The results are correct for four reasons, which are also the order in which to read the code after Driver.Run:
//
//  1. No arrival is omitted. The schedule advances only past an operation that was issued or shed, so a slow target
//     delays arrivals but cannot remove them (lane.run, lane.issue).
//  2. Each operation is counted once, in the second in which it ended. It ends under its lane's mutex, and a later
//     result for its slot is ignored (lane.complete, lane.advanceLocked, collector.closeSecond).
//  3. Concurrency causes no false finding. A write is registered before it is sent, and a read must reflect only
//     the writes that were acknowledged before it was sent (auditTable, audit.checkRead, Driver.ReadBack).
//  4. The generator's own delay is measured separately. A limit that was missed only with that delay is undecided
//     (lane.measureLag, Report.EvaluateLimit, Verdicts).
package drive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/node/timer"
	"headroom/workloads"
	"headroom/workloads/keys"
	"headroom/workloads/numeric"
	"headroom/workloads/units"
)

// Defaults and limits of Config.
const (
	DefaultDeadline = 2 * time.Second
	// minDefaultInFlight and maxDefaultInFlight bound the default in-flight limit. Within these bounds, the default is
	// the number of arrivals in 1.5 times the deadline, at the configured rate.
	minDefaultInFlight = 1024
	maxDefaultInFlight = 1 << 16
	// MaxLanes bounds goroutines and histograms (about 1 MB per lane and operation).
	MaxLanes = 256
	// MaxClosedLoopClients limits the number of clients in a closed loop.
	MaxClosedLoopClients = 1 << 16
	// MaxInFlight is the upper limit of Config.MaxInFlight. The state of that many operations takes about 100 MB.
	MaxInFlight = 1 << 20
	// MaxPhaseDuration bounds the warm-up and the measured phase. The statistics of every second stay in
	// memory, which takes 1 GB for 30 days.
	MaxPhaseDuration = 30 * 24 * time.Hour
	// maxAuditDuration bounds the time from New to the end of an audited Run. The audit stores times
	// as 32-bit milliseconds, which wrap after 49.7 days; the rest is left for the read-back.
	maxAuditDuration = 45 * 24 * time.Hour
)

// Arrivals selects how the start times of operations are generated.
type Arrivals string

// The arrival processes.
const (
	ArrivePoisson  Arrivals = "poisson"
	ArriveConstant Arrivals = "constant"
	ArriveTrace    Arrivals = "trace"  // at the times in Config.Trace
	ArriveReplay   Arrivals = "replay" // at the times of the requests in Config.Replay
	ArriveClosed   Arrivals = "closed" // whenever one of the Config.ClosedLoopClients clients has its response
)

// Config describes one load test. Where a field has a default, its zero value selects it.
type Config struct {
	Workload *workloads.Workload // the operations, keys and values to generate; must be valid
	Target   target.Target
	// Rate is the open loop's arrival rate over all lanes; zero means a closed
	// loop of ClosedLoopClients operations in flight.
	Rate              units.Rate
	ClosedLoopClients int
	Arrivals          Arrivals // default ArrivePoisson
	// BurstSize is the number of operations that a lane starts together at each Poisson arrival. The
	// rate counts operations. Zero means one.
	BurstSize int
	// Profile replaces Rate with a rate that changes over time. Its time zero is the start of the
	// measured phase, and its first rate also applies during the warm-up.
	Profile *pace.Profile
	// Trace replaces Rate with the intended start times of an open loop, in ascending order. Its
	// time zero is the start of the warm-up. The slice is shared, not copied.
	Trace []time.Duration
	// Replay supplies all requests from a trace, instead of Rate and the workload's distributions.
	Replay *Replay
	// ThinkTime is how long a closed-loop client pauses between a response and its next operation. The
	// intended start of that operation is the end of the pause.
	ThinkTime time.Duration
	// Wait says how the lanes wait for their arrivals. Spinning costs one core in all.
	Wait pace.WaitMethod
	// KeepCoresAwake keeps the machine's cores out of sleep states during a Run, if the kernel allows it (see
	// pace.KeepAwake). Do not use it with a target on the same machine, which would then respond
	// faster than it normally does.
	KeepCoresAwake bool
	Lanes          int // default GOMAXPROCS
	// Clients is the number of a target.Multiplexer's connections over which the lanes spread a Run. Zero means one for each lane.
	Clients int
	// Pool describes the connections of a Run, and limits Lanes and MaxInFlight. If the Target does not implement
	// target.Pooler, only those limits apply. Load and ReadBack use the default pool.
	Pool target.Pool
	// MaxInFlight limits the operations in flight over all lanes; further arrivals wait inside the generator and keep
	// their intended start. The default is the number of arrivals in 1.5 times the Deadline, but at least 1024 and at
	// most 65536.
	MaxInFlight int
	Deadline    time.Duration // the timeout of each operation; default DefaultDeadline
	Warmup      time.Duration // the length of the phase that has the same load but is not measured
	Duration    time.Duration // the length of the measured phase
	// MaxRequests, unless it is zero, ends the measured phase after this many operations. Duration is then only a limit,
	// and the workload's stages divide the operations instead of the time.
	MaxRequests int64
	Seed        uint64 // determines the arrivals, keys and values
	NoAudit     bool
	// WriterID is an ID that is stored in every value of this run. It must differ between runs on the same target. The
	// default is derived from the clock.
	WriterID uint32
	// FaultTimes lists the times of the planned faults, relative to the start of the measured phase.
	// The per-millisecond waits for Report.FaultImpactAt are recorded only around these times.
	FaultTimes []time.Duration
	// WaterfallInterval requests the latency breakdown of one in this many operations of each kind. Zero
	// samples about a hundred per second, but between one in 10 and one in 1000. NoWaterfall
	// samples none.
	WaterfallInterval int
	// SLO lists latency limits. Progress and Report count the operations that exceed each of them.
	SLO []result.Limit
}

// isOpenLoop reports whether the load is an open loop, whose arrivals do not depend on responses.
func (c *Config) isOpenLoop() bool { return c.Profile != nil || c.Trace != nil || c.Replay != nil }

// isSimulated reports whether the target runs in virtual time.
func (c *Config) isSimulated() bool {
	_, ok := c.Target.(target.Simulated)
	return ok
}

// Spins reports whether a Run uses a pace.Spinner. A closed loop has no schedule to keep, so it does so only on request.
func (c *Config) Spins() bool {
	if c.isSimulated() || c.Wait == pace.Sleep {
		return false
	}
	return c.Wait == pace.Spin || c.isOpenLoop()
}

// numServers returns the number of servers to which the lanes connect. c.Pool describes the connections to each of them.
func (c *Config) numServers() int {
	if p, ok := c.Target.(target.Pooler); ok {
		return max(p.NumServers(), 1)
	}
	return 1
}

func (c Config) withDefaults() Config {
	if c.Arrivals == "" {
		c.Arrivals = ArrivePoisson
	}
	if c.Deadline == 0 {
		c.Deadline = DefaultDeadline
	}
	if c.Lanes == 0 {
		c.Lanes = c.defaultLanes()
	}

	if c.Profile == nil && c.Rate > 0 {
		c.Profile = StagesProfile(c.Workload, c.Rate, c.Duration)
	}
	if c.Trace != nil {
		c.Arrivals = ArriveTrace
	}
	if c.Replay != nil {
		c.Arrivals = ArriveReplay
	}
	if !c.isOpenLoop() {
		c.Lanes = max(1, min(c.Lanes, c.ClosedLoopClients))
		c.MaxInFlight = c.ClosedLoopClients
		c.Arrivals = ArriveClosed
	}

	// A stalled target holds each arrival until its deadline. The default has slots for all of them, and half as many again.
	if c.MaxInFlight == 0 {
		c.MaxInFlight = max(minDefaultInFlight, min(maxDefaultInFlight, int(1.5*c.peakOrMeanRate()*c.Deadline.Seconds())))
	}
	if c.Pool.Connections > 0 {
		c.Lanes = min(c.Lanes, c.Pool.Connections)

		// Without a queue for each server, one slow server would delay the arrivals for the others.
		c.Pool.Queues = c.isOpenLoop() && c.numServers() > 1
		if !c.Pool.Queues {
			c.MaxInFlight = min(c.MaxInFlight, c.Pool.MaxInFlight()*c.numServers())
		}
	}

	if c.WriterID == 0 {
		c.WriterID = uint32(numeric.Mix64(uint64(time.Now().UnixNano()))) | 1 // never zero, which means unset
	}
	return c
}

// defaultLanes returns the default number of lanes, which is usually one for each core. A lane for each client would
// cost a tenth more CPU time, in cache misses. Each client gets its own lane only to keep a burst on one connection, or
// to spread scans and batches.
func (c *Config) defaultLanes() int {
	hasMultiRecordOps := slices.ContainsFunc([]workloads.Op{workloads.Scan, workloads.BatchGet, workloads.BatchPut}, c.Workload.IssuesOp)
	switch {
	case c.Clients == 0:
		return runtime.GOMAXPROCS(0)
	case c.BurstSize > 1 || hasMultiRecordOps:
		return c.Clients
	}
	return min(c.Clients, runtime.GOMAXPROCS(0))
}

// ClientsInUse returns the number of a target.Multiplexer's connections that carry a Run. c must have its defaults.
func (c *Config) ClientsInUse() int {
	n := min(c.Clients, c.MaxInFlight, cmp.Or(c.Pool.Connections, c.Clients))
	return max(n, c.Lanes)
}

// peakOrMeanRate returns the highest rate of an open loop, or the mean rate of a trace or replay.
func (c *Config) peakOrMeanRate() float64 {
	if c.Replay != nil {
		return float64(c.Replay.Rate())
	}
	if n := len(c.Trace); n > 0 {
		return float64(n) / max(1, c.Trace[n-1].Seconds())
	}
	return float64(c.Profile.Peak())
}

// ErrValuesMissing rejects a workload that was saved by a run with values from a file, if no such file was given.
var ErrValuesMissing = errors.New("the workload's values came from a file; give it with --values, or remove values-sha256 from the workload")

// Validate returns an error for the first invalid field.
func (c *Config) Validate() error {
	loads := 0
	hasRate := c.Rate > 0 && c.Profile == nil
	for _, given := range []bool{hasRate, c.Profile != nil, c.Trace != nil, c.Replay != nil, c.ClosedLoopClients > 0} {
		if given {
			loads++
		}
	}

	knownArrivals := c.Arrivals == "" || c.Arrivals == ArrivePoisson || c.Arrivals == ArriveConstant
	thinksInOpenLoop := c.ThinkTime > 0 && c.ClosedLoopClients == 0
	switch {
	case c.Workload == nil || c.Target == nil:
		return errors.New("drive: no workload or no target")
	case c.Workload.ValuesSHA256 != "" && c.Workload.ValueFile == nil:
		return ErrValuesMissing
	case c.Rate < 0 || loads == 0:
		return errors.New("drive: neither a rate nor a number of closed clients")
	case loads > 1:
		return errors.New("drive: a rate, a profile, a trace, a replay and closed clients are mutually exclusive")
	case c.ThinkTime < 0 || thinksInOpenLoop:
		return errors.New("drive: think time is for closed clients")
	case c.ClosedLoopClients < 0 || c.ClosedLoopClients > MaxClosedLoopClients:
		return fmt.Errorf("drive: %d closed clients, want 1 to %d", c.ClosedLoopClients, MaxClosedLoopClients)
	case c.Lanes < 0 || c.Lanes > MaxLanes:
		return fmt.Errorf("drive: %d lanes, want 1 to %d", c.Lanes, MaxLanes)
	case !knownArrivals && (c.Rate > 0 || c.Profile != nil):
		return fmt.Errorf("drive: unknown arrivals %q, want %s or %s", c.Arrivals, ArrivePoisson, ArriveConstant)
	case c.WaterfallInterval < NoWaterfall:
		return fmt.Errorf("drive: one operation in %d sampled", c.WaterfallInterval)
	case c.MaxInFlight < 0 || c.MaxInFlight > MaxInFlight:
		return fmt.Errorf("drive: %d operations in flight, want at most %d", c.MaxInFlight, MaxInFlight)
	case c.Duration < 0 || c.Warmup < 0 || c.Deadline < 0:
		return errors.New("drive: a negative duration")
	case c.Duration > MaxPhaseDuration || c.Warmup > MaxPhaseDuration:
		return fmt.Errorf("drive: phases of %v and %v, want at most %v", c.Warmup, c.Duration, MaxPhaseDuration)
	}
	return c.Workload.Validate()
}

// CheckAuditedLength returns an error if a test of this length is too long for the audit.
func CheckAuditedLength(length time.Duration) error {
	const day = 24 * time.Hour
	if length > maxAuditDuration {
		return fmt.Errorf("the test would last %.1f days, and the audit covers at most %d; shorten it, or give --audit=false",
			float64(length)/float64(day), maxAuditDuration/day)
	}
	return nil
}

// Driver runs the phases of one load test: Load, then Run any number of times, then ReadBack.
// Only one goroutine may call the phases.
type Driver struct {
	cfg         Config
	clock       pace.Clock
	table       *auditTable
	records     keyPopulation
	popularKeys *keys.PopularKeys // the most popular keys of the distribution; may be nil
	sizeMoments moments           // the mean and variance of the value size
	// lastLoadBatchSize is the batch size that the last load reached; the next one starts with it.
	lastLoadBatchSize atomic.Int64
	audit             *audit
	witnesses         *witnessStream // nil unless PlanWitnesses has set it
	valueGen          *valueGenerator
	commandSupport    target.CommandSupport
	quota             *target.Quota // nil unless LimitGrowth has set it
	positions         positions
	hotPartitionKeys  []uint64 // keys of the hot partitions or node

	preloadDuration time.Duration // how long Preload took; ExpirePreloaded resets it to zero

	breakdownSampler *breakdownSampler // the latency breakdowns of the current Run
	requestsTaken    atomic.Int64      // the operations of the current Run that count against Config.MaxRequests
	connectedLanes   []*lane           // the lanes that Connect has opened for the next Run
	allowStalls      func()            // ends the pace.AvoidStalls of Connect; may be nil

	errs           errorCounts
	requestedLanes int    // Config.Lanes before defaults were applied
	streamSeed     uint64 // seeds the arrivals and the choices of operations and keys in later runs
}

var errAbandoned = errors.New("the target never completed the operation")

// New returns a Driver for cfg. Nothing is sent yet.
func New(cfg Config) (*Driver, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	lanes := cfg.Lanes
	cfg = cfg.withDefaults()
	d := &Driver{
		breakdownSampler: &breakdownSampler{},
		requestedLanes:   lanes,
		streamSeed:       cfg.Seed,
		cfg:              cfg,
		clock:            pace.NewClock(),
		table:            newHashAuditTable(cfg.Workload.Records, max(1, cfg.Workload.Fields)),
		valueGen:         newValueGenerator(cfg.Workload, cfg.Seed),
		sizeMoments:      sizeMoments(&cfg.Workload.ValueSize),
	}
	if t, ok := cfg.Target.(target.Simulated); ok {
		d.clock = pace.NewVirtualClock(t.Now)
	}

	d.records.reset(0)
	d.initAudit()
	err := cmp.Or(d.initCommands(), checkSupported(cfg.Workload, cfg.Target))
	if err == nil {
		d.hotPartitionKeys, err = hotKeys(cfg.Workload, cfg.Target, cfg.Seed)
	}
	d.popularKeys = cfg.Workload.PopularKeys(d.chooserContext(nil))
	return d, err
}

// initAudit creates the audit, and disables it with a reason if this load cannot be audited.
func (d *Driver) initAudit() {
	cfg := &d.cfg
	d.audit = &audit{
		clock:      d.clock,
		enabled:    !cfg.NoAudit,
		writerID:   cfg.WriterID,
		table:      d.table,
		hasDeletes: cfg.Workload.IssuesOp(workloads.Delete),
		ttl:        cfg.Workload.TTL,
		workload:   cfg.Workload,
		records:    &d.records,
	}
	_, d.audit.separateCounterKeys = cfg.Target.(target.CounterKeys)
	d.audit.evictions.evicter, _ = cfg.Target.(target.Evicter)

	switch w := cfg.Workload; {
	case cfg.Replay != nil:
		d.audit.enabled = false
		d.audit.disabledReason = "not available for a replay, whose values have the sizes and TTLs of the trace"
	case cfg.NoAudit:
		d.audit.disabledReason = "switched off"
	case !w.UsesRecords():
		d.audit.enabled = false
		d.audit.disabledReason = "it cannot detect " + commandsNotAudited(w)
	case w.ValueFile != nil:
		d.audit.enabled = false
		d.audit.disabledReason = "the values of --values lack the audit's header"
	case w.Fields > 0 && int(w.ValueSize.Min) < w.Fields*headerSize:
		d.audit.enabled = false
		d.audit.disabledReason = fmt.Sprintf("value-size %v leaves each of the %d fields less than the %d bytes of the audit's header",
			w.ValueSize, w.Fields, headerSize)
	case w.ValueSize.Min < headerSize:
		d.audit.enabled = false
		d.audit.disabledReason = fmt.Sprintf("value-size %v goes below the %d bytes of the audit's header",
			w.ValueSize, headerSize)
	}

	if !d.audit.enabled {
		d.table.stride = 0 // audits no key
	}
	d.audit.auditsIncrements = d.audit.enabled && cfg.Workload.IssuesOp(workloads.Operate)
}

// Config returns the configuration with its defaults filled in.
func (d *Driver) Config() Config { return d.cfg }

// Clock returns the clock to which all of the driver's times refer.
func (d *Driver) Clock() pace.Clock { return d.clock }

func (d *Driver) newTimer() (*timer.Timer, error) {
	if d.cfg.isSimulated() {
		return timer.NewVirtual(), nil
	}
	return timer.New()
}

// newLane creates lane i of n for a run in the given time window.
func (d *Driver) newLane(i, n int, w runWindow) (*lane, error) {
	l, err := d.takeLane(i, n)
	if err != nil {
		return nil, err
	}
	if err := d.initLane(l, i, n, w); err != nil {
		l.targetLane.Close()
		return nil, err
	}
	return l, nil
}

// initLane initializes the remaining fields of a lane that takeLane has returned.
func (d *Driver) initLane(l *lane, i, n int, w runWindow) (err error) {
	capacity := len(l.slots)
	*l = lane{
		driver:         d,
		targetLane:     l.targetLane,
		opSource:       opSource{rng: rand.New(rand.NewPCG(d.streamSeed, uint64(2*i)))},
		requestScratch: requestScratch{buf: make([]byte, d.cfg.Workload.ValueSize.Max)},
		sleeper:        sleeper{wake: make(chan struct{}, 1), tick: time.NewTicker(maxSleep)},
		window:         w,
		nextArrival:    w.start,
		held:           heldOp{kind: noHeldOp},
		schedulingLag:  hlog.NewCounts(),
		slots:          l.slots,
		freeSlots:      make([]uint32, 0, capacity),
		resumableSlots: make([]uint32, 0, capacity),
		laneStats:      laneStats{spareInterval: newLaneInterval(d.cfg.Workload)},
	}
	l.second = laneSecond{start: w.startOf(w.secondAt(w.start)), byOp: newLaneInterval(d.cfg.Workload)}

	if n := d.cfg.Workload.Fields; n > 0 && d.cfg.Replay == nil {
		l.fieldResults = make([]target.Result, n)
	}
	for s := range l.slots {
		l.freeSlots = append(l.freeSlots, uint32(s))
	}

	l.stalledTime = make([]time.Duration, len(d.cfg.SLO))
	l.overLimitByTarget = make([]int64, len(d.cfg.SLO))
	l.stageMixes = d.stageMixes(w.end - w.measureFrom)
	l.unauditedSeq = uint32(numeric.Mix64(d.streamSeed + uint64(i)))
	l.remainingMixes = l.stageMixes
	l.maxRedraws = d.maxRedraws()

	// FaultTimes count from the start of the measured phase, and the recorder counts from the start of the warm-up.
	planned := slices.Clone(d.cfg.FaultTimes)
	for f := range planned {
		planned[f] += w.measureFrom - w.start
	}
	l.faultImpacts = newImpactRecorder(planned, w.end-w.start)

	if d.cfg.Replay != nil {
		l.replay = d.newReplayer(i, n)
		l.schedule = l.replay
		l.advanceSchedule()
	} else if d.cfg.isOpenLoop() {
		l.schedule = d.newSchedule(i, n, w.measureFrom-w.start)
		l.advanceSchedule()
	}
	if d.cfg.ThinkTime > 0 {
		l.thinkingClients.ring = make([]thinkPause, capacity)
	}

	if l.chooser, err = d.cfg.Workload.Chooser(d.chooserContext(&d.positions.records)); err != nil {
		return err
	}
	if err = l.initRenderers(); err != nil {
		return err
	}
	if l.timer, err = d.newTimer(); err != nil {
		return err
	}

	l.enableBursts()
	l.sites = newSiteStats(l.targetLane, w, d.cfg.FaultTimes)
	return nil
}

// newSchedule returns the arrivals of lane i of n.
func (d *Driver) newSchedule(i, n int, warmup time.Duration) pace.Schedule {
	switch d.cfg.Arrivals {
	case ArriveTrace:
		return pace.NewTrace(d.cfg.Trace, i, n)
	case ArriveConstant:
		return pace.NewConstant(d.cfg.Profile.WithWarmup(warmup), i, n)
	}
	// Arrivals have their own random stream, so that a seed gives the same arrival times for every workload.
	r := rand.New(rand.NewPCG(d.streamSeed, uint64(2*i+1)))
	if size := d.cfg.BurstSize; size > 1 {
		// The rate counts operations, so it is divided by the size of a burst as well as among the n lanes.
		return pace.NewBursts(pace.NewPoisson(d.cfg.Profile.WithWarmup(warmup), n*size, r), size)
	}
	return pace.NewPoisson(d.cfg.Profile.WithWarmup(warmup), n, r)
}

// evenShare splits total into n parts as evenly as possible and returns part i, but at least 1.
func evenShare(total, i, n int) int {
	s := total / n
	if i < total%n {
		s++
	}
	return max(s, 1)
}

// errorCounts counts errors by their text.
type errorCounts struct {
	mu     sync.Mutex // guards counts
	counts map[string]int64
}

// maxErrorKinds bounds the number of distinct error texts, which may contain addresses and numbers.
const maxErrorKinds = 64

func (e *errorCounts) add(err error) {
	text := err.Error()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.counts == nil {
		e.counts = map[string]int64{}
	}
	if _, known := e.counts[text]; !known && len(e.counts) >= maxErrorKinds {
		text = "other errors"
	}
	e.counts[text]++
}

// ErrorCounts returns how often each error text was seen.
func (d *Driver) ErrorCounts() map[string]int64 {
	d.errs.mu.Lock()
	defer d.errs.mu.Unlock()
	out := make(map[string]int64, len(d.errs.counts))
	maps.Copy(out, d.errs.counts)
	return out
}

// Audit returns the audit's counts so far. It may wait for the target, so it must not be called during a Run.
func (d *Driver) Audit() result.Audit { return d.audit.summary(true) }

// TakeFindings returns the violations found since the last call. A driver lists at most 1000 in all.
// Violations found during a Run go to its progress function instead.
func (d *Driver) TakeFindings() []Finding { return d.audit.takeFindings() }

// SetRate makes later runs an open loop with the given rate. A replay changes its speed so that
// its mean rate is the given one.
func (d *Driver) SetRate(rate units.Rate) {
	r := d.cfg.Replay
	if r == nil {
		d.SetProfile(pace.ConstantProfile(rate))
		return
	}
	d.cfg.Replay = &Replay{Trace: r.Trace, Speed: float64(rate / r.Trace.Rate()), Loop: r.Loop}
	d.cfg.MaxInFlight = 0
	d.cfg = d.cfg.withDefaults()
}

// SetProfile makes later runs an open loop with the given profile.
func (d *Driver) SetProfile(p *pace.Profile) {
	d.cfg.Rate, d.cfg.Trace = 0, nil
	d.cfg.ClosedLoopClients, d.cfg.ThinkTime = 0, 0
	d.cfg.MaxInFlight = 0
	d.cfg.Profile, d.cfg.Replay = p, nil
	if d.cfg.Arrivals != ArriveConstant {
		d.cfg.Arrivals = ArrivePoisson
	}
	d.cfg.Lanes = d.requestedLanes
	d.cfg = d.cfg.withDefaults()
}

// SetClosedLoop makes later runs a closed loop with n operations in flight.
func (d *Driver) SetClosedLoop(n int) {
	d.cfg.Rate = 0
	d.cfg.Profile = nil
	d.cfg.Trace = nil
	d.cfg.Replay = nil
	d.cfg.ClosedLoopClients = n
	d.cfg.Lanes = d.requestedLanes
	d.cfg = d.cfg.withDefaults()
}

// SetPool changes the connections of later runs. SetClosedLoop or SetProfile must follow.
func (d *Driver) SetPool(p target.Pool) { d.cfg.Pool = p }

// SetPhases sets the length of the warm-up, the length of the measured phase and the planned
// faults of later runs.
func (d *Driver) SetPhases(warmup, duration time.Duration, faults []time.Duration) {
	d.cfg.Warmup = warmup
	d.cfg.Duration = duration
	d.cfg.FaultTimes = faults
}

// SetSeed reseeds the arrivals and the choices of operations and keys in later runs. The
// popularity of each key does not change: it comes from Config.Seed.
func (d *Driver) SetSeed(seed uint64) { d.streamSeed = seed }

// Seed returns the seed of the next run.
func (d *Driver) Seed() uint64 { return d.streamSeed }

// Calibrate runs a closed loop with the given number of clients for a short time, and returns the
// rate and the number of successful operations. It restores the driver's configuration afterwards.
func (d *Driver) Calibrate(ctx context.Context, clients int, length time.Duration) (MaxThroughput, error) {
	saved := d.cfg
	defer func() { d.cfg = saved }()

	d.cfg.ThinkTime = 0
	d.cfg.MaxRequests = 0
	warmup := length / 3 // warms up the connections and the code paths
	d.SetPhases(warmup, length-warmup, nil)
	d.SetClosedLoop(clients)

	r, err := d.Run(ctx, nil, nil)
	if err != nil {
		return MaxThroughput{}, err
	}
	if r.Interrupted {
		return MaxThroughput{}, context.Cause(ctx)
	}
	if r.Achieved == 0 {
		return MaxThroughput{}, fmt.Errorf("no operation succeeded in %v with %d clients", length, clients)
	}
	return MaxThroughput{Rate: units.Rate(float64(r.Achieved) / r.Duration.Seconds()), OpsSent: r.Achieved, Elapsed: r.Duration}, nil
}
