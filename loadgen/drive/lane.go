package drive

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/health"
	"headroom/loadgen/hlog"
	"headroom/loadgen/internal/render"
	"headroom/loadgen/pace"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/keys"
)

const (
	// maxIssueBatch is how many operations a lane submits before it flushes and checks the clock, the
	// stop flag and finished reads again.
	maxIssueBatch = 64
	// abandonGracePeriod is how long after its deadline the lane abandons an operation that the target has
	// not completed. Only a target with a bug causes this.
	abandonGracePeriod = time.Second
	// sweepInterval is how often a lane looks for operations to abandon.
	sweepInterval = 250 * time.Millisecond
)

// slotState is the progress of the operation in a slot.
type slotState uint8

const (
	slotIdle     slotState = iota
	slotInFlight           // the last or only request of the operation is at the target
	slotReading            // a read-modify-write's read is at the target
	slotReadDone           // a read-modify-write's read has returned, and its write is not yet submitted
	slotQueued             // a replayed operation waits for earlier ones on its key
)

// slot holds the state of one operation in flight. A lane has a fixed number of slots, which it reuses.
type slot struct {
	intendedStart, sentAt time.Duration // on the driver's clock; sentAt is negative if the operation was shed
	key                   uint64
	entryBefore           auditEntry // the key's entry when the read was submitted
	ackedMS               uint32     // when the key's last write was acknowledged
	pendingWrite                     // zero unless the operation writes or deletes one record
	increment             counterSnapshot
	mix                   *stageMix // the mix from which kind was drawn
	skew                  skewSample
	size                  int           // the size of the value written, or of the first value of a batch
	ttl                   time.Duration // the TTL of a write or touch
	reservedBytes         int64         // the bytes of memory growth reserved from Driver.quota
	nextQueued            uint32        // the slot that is queued after this one; see keyQueue
	busyIndex             uint32        // the position in lane.busySlots
	generation            uint32        // counts the uses of the slot, to detect the result of an earlier use
	kind                  workloads.Op
	requestKind           target.Kind // the request that a replay sends
	keepTTL               bool        // a replayed request leaves the record's TTL unchanged
	state                 slotState
	notFound              bool          // the read of a read-modify-write found no record
	lag                   time.Duration // the part of the delay until sentAt that the generator caused
	batch                 []batchItem   // the records of a batch or the fields of a hash; reused with the slot
	breakdown             *breakdown    // nil unless a latency breakdown was requested
}

// lane is a worker that issues its share of the load on one goroutine. Completions arrive on other goroutines. The lock
// order is lane.issueMu, lane.mu, audit.mu. The target is never called while one of the last two is held.
type lane struct {
	driver      *Driver
	targetLane  target.Lane
	monitor     *health.Monitor // nil outside a Run
	usesBursts  bool            // afterBurst issues operations too; see enableBursts
	joinsBursts bool            // see claimRefill

	// issueMu guards the fields from here to mu. The lane's goroutine releases it only in
	// sleepBlocked, so that afterBurst can issue operations meanwhile.
	issueMu sync.Mutex
	opSource
	requestScratch
	sleeper
	schedule        pace.Schedule // nil in closed loop
	replay          *replayer     // nil unless schedule replays a trace
	window          runWindow
	nextArrival     time.Duration // intended start of the next arrival
	held            heldOp
	unblockedAt     time.Duration // when the lane was last unblocked; arrivals due earlier were held back
	lastSentAt      time.Duration // when the last operation was sent
	lastLag         time.Duration // the lag of that operation
	stopped         bool          // the lane has seen the stop flag and shortened its window
	sentAllRequests bool          // the window has ended because of Config.MaxRequests
	drainedAt       time.Duration // when the lane's last operation had completed
	unauditedSeq    uint32        // supplies the sequence numbers of writes to keys that are not audited

	offeredBySecond [workloads.NumOps][]uint32 // the arrivals of each operation, by measured second; guarded by mu
	opsSinceSample  [workloads.NumOps]int      // the operations of each kind since the last latency breakdown
	skewCandidates  uint64                     // counts the measured operations offered to classifyKey
	schedulingLag   *hlog.Counts               // the scheduling lag of all operations; owned by the collector

	mu                  sync.Mutex // guards all below
	slots               []slot
	freeSlots           []uint32
	busySlots           []uint32        // the slots that are not idle, which are usually a few of many thousands
	resumableSlots      []uint32        // slots ready to submit: in slotReadDone, or queued and now first in line
	thinkingClients     thinkQueue      // closed-loop clients in their think time
	numCompleted        uint64          // the number of operations completed so far
	lastResultAt        time.Duration   // the latest reading of the clock that complete has made
	wakeOn              int             // wakeNever, wakeOnResumable or wakeOnCompletion
	waitsOnTimer        bool            // the lane sleeps on its timer, so the channel cannot wake it
	deferredCompletions int             // completions that did not wake the lane, because afterBurst refills their slots
	isRefillPending     bool            // a reader has yielded in claimRefill
	fieldResults        []target.Result // one for each field of the workload's records; nil without fields
	laneStats
}

// opSource holds the state from which a lane draws the kind and the key of each operation.
type opSource struct {
	rng            *rand.Rand // draws kinds, keys and scan lengths
	chooser        keys.Chooser
	renderers      []*render.Renderer // one for each command template
	nextKeys       keyBuffer
	stageMixes     []stageMix // the operation mix of each stage of the workload
	remainingMixes []stageMix // the suffix of stageMixes that starts with the current mix
	// workloadTime is the current operation's time since the start of the measured phase, which selects the workload's
	// stage. With Config.MaxRequests, it is Config.Duration times the fraction of the requests issued so far.
	workloadTime time.Duration
	maxRedraws   int // see Driver.maxRedraws

	drawsByPosition bool   // see Workload.DrawsByPosition
	position        uint64 // the current operation's number in the run, from 1; zero once its keys are drawn
}

// requestScratch is the memory that a lane reuses for each request.
type requestScratch struct {
	op    target.Op
	buf   []byte // holds the value to write
	batch batchScratch
}

// noHeldOp is the value of heldOp.kind while no operation is held.
const noHeldOp = -1

// heldOp is an operation that was drawn but could not start yet. The next attempt reuses it.
type heldOp struct {
	kind      int // a workloads.Op, or noHeldOp
	key       uint64
	hasKey    bool       // an earlier attempt has chosen key
	breakdown *breakdown // nil unless the operation is sampled
	overQuota bool       // Driver.quota has denied the operation
}

// keepKey makes the next attempt use key.
func (h *heldOp) keepKey(key uint64) {
	h.key = key
	h.hasKey = true
}

// mayRedrawKey reports whether the operation is a command template that the quota has not denied; see Driver.maxRedraws.
func (h *heldOp) mayRedrawKey() bool { return h.kind >= int(workloads.FirstCommand) && !h.overQuota }

// laneStats holds the statistics of a lane's completed operations.
type laneStats struct {
	second        laneSecond    // the current second
	pastSeconds   []laneSecond  // the seconds that the collector has not taken, oldest first
	spareInterval *laneInterval // empty statistics for the next second; may be nil
	delivery      deliveryStats
	faultImpacts  impactRecorder
	sites         siteStats
	lateResults   int64 // the number of results for operations that were already abandoned

	backlog           time.Duration   // the delay that the generator's earlier lag still causes at the target
	backlogExpiry     time.Duration   // when the target must have worked that backlog off
	overLimitByTarget []int64         // the lane's part of SLOCount.ByService, for each limit
	stalledTime       []time.Duration // the time that SLOCount.StalledShare counts, for each limit
	lastResponseAt    time.Duration
}

// runWindow holds the times of a run on the driver's clock. Arrivals lie in [start, end), and those in
// [measureFrom, end) are measured.
type runWindow struct {
	start, measureFrom, end time.Duration
}

// run issues operations until the window ends, then waits for those in flight. Setting stop ends
// the window at once. Arrivals that cannot start within one deadline after the end are shed.
func (l *lane) run(stop *atomic.Bool) {
	l.issueMu.Lock() // never released at the end, so that nothing is issued afterwards
	var lastSweep time.Duration
	for {
		now := l.driver.clock.Now()

		// Read the count before trying to issue. If an operation completes after a failed attempt, sleepBlocked then
		// sees the difference and does not sleep beside a free slot.
		l.mu.Lock()
		completedBefore := l.numCompleted
		now = l.advanceLocked(now)
		isQueueFull := len(l.pastSeconds) >= maxQueuedSeconds
		l.mu.Unlock()

		if isQueueFull { // the wait counts as scheduling lag
			time.Sleep(maxSleep)
			continue
		}

		l.resumeSlots()
		if stop.Load() && !l.stopped {
			l.stopped = true
			l.mu.Lock() // completions read the window
			l.window.end = min(l.window.end, now)
			l.mu.Unlock()
		}

		// Arrivals that were held back may start after the end of the window, but must not prolong the run without
		// limit.
		pastLastStart := now >= l.window.end+l.driver.cfg.Deadline
		outOfQuota := l.stopped && l.held.overQuota // the quota is not renewed after a stop
		mustShed := pastLastStart || outOfQuota
		blocked := mustShed || l.allArrivalsIssued()
		if !blocked {
			blocked = !l.issueDueOps(now)
		}
		l.targetLane.Flush()

		// Without the sweep, one operation that the target never completes would keep the lane from draining.
		if now-lastSweep > sweepInterval {
			lastSweep = now
			l.abandonOverdue(now)
		}

		doneIssuing := mustShed || l.allArrivalsIssued()
		if doneIssuing && l.isDrained() {
			l.drainedAt = l.driver.clock.Now()
			l.shedUnstarted()
			return
		}

		if blocked || doneIssuing {
			l.sleepBlocked(completedBefore)

			// The arrivals that became due meanwhile were held back. measureLag must not count that wait as the generator's.
			if l.schedule != nil && l.nextArrival < l.window.end {
				l.unblockedAt = l.driver.clock.Now()
			}
		} else if l.nextArrival > now {
			l.sleepUntil(l.nextArrival, now)
		}
	}
}

// allArrivalsIssued reports whether every arrival of the window was issued.
func (l *lane) allArrivalsIssued() bool { return l.nextArrival >= l.window.end }

// issueDueOps issues the operations that are due at now, at most maxIssueBatch. It returns false if an
// operation is due but cannot start until another one completes.
func (l *lane) issueDueOps(now time.Duration) bool {
	for range maxIssueBatch {
		if l.schedule == nil {
			l.nextArrival = l.nextClosedStart(now)
		}
		if l.nextArrival > now || l.nextArrival >= l.window.end {
			return true
		}

		// The intended start is the scheduled time, however late the lane is.
		sent, ok := l.issue(l.nextArrival)
		for i := 0; !ok && i < l.maxRedraws && l.held.mayRedrawKey(); i++ {
			l.held.hasKey = false // another key may belong to a server that has a free connection
			sent, ok = l.issue(l.nextArrival)
		}

		if !ok && l.sentAllRequests {
			return true
		}
		if !ok {
			// The schedule stays at this arrival, so its wait becomes part of its response time. A closed loop is always at
			// its in-flight limit, so it counts nothing.
			if l.schedule != nil {
				l.mu.Lock()
				l.second.counters.Queued++
				l.mu.Unlock()
			}
			return false
		}

		now = sent // saves a reading of the clock
		if l.schedule != nil {
			l.advanceSchedule()
		}
	}
	return true
}

// advanceSchedule sets nextArrival to the schedule's next time, converted to the driver's clock.
func (l *lane) advanceSchedule() {
	l.nextArrival = l.schedule.Next()
	if l.nextArrival < pace.Never-l.window.start { // the sum must not overflow
		l.nextArrival += l.window.start
	}
}

// nextClosedStart returns the intended start of a closed loop's next operation. Without think time, it returns now.
// With think time, it returns the end of the earliest client pause, and frees that client's slot if the pause is over.
// If all clients are waiting for the target, it returns now, and the operation will find no free slot.
func (l *lane) nextClosedStart(now time.Duration) time.Duration {
	if l.driver.cfg.ThinkTime == 0 {
		return now
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.freeSlots) > 0 { // the slot was never used, or its operation could not start
		return min(l.nextArrival, now)
	}
	pause, ok := l.thinkingClients.peek()
	if !ok {
		return now
	}
	if pause.endsAt <= now {
		l.thinkingClients.pop()
		l.freeSlots = append(l.freeSlots, pause.slot)
	}
	return pause.endsAt
}

// isDrained reports whether no operation is in flight.
func (l *lane) isDrained() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.countInFlightLocked() == 0
}

func (l *lane) countInFlightLocked() int {
	return len(l.slots) - len(l.freeSlots) - l.thinkingClients.length
}

// drawKind picks the kind of an operation from the mix that applies at l.workloadTime.
func (l *lane) drawKind(intended time.Duration) workloads.Op {
	if l.replay != nil {
		return l.replay.nextRequest.Op
	}
	for len(l.remainingMixes) > 1 && l.workloadTime >= l.remainingMixes[1].plannedStart {
		l.remainingMixes = l.remainingMixes[1:]
		if l.driver.cfg.MaxRequests > 0 {
			l.remainingMixes[0].actualStart = intended - l.window.measureFrom
		}
	}
	m := &l.remainingMixes[0]
	u := l.nextMixPoint()
	for op := range workloads.NumOps {
		if u < m.cumulativePct[op] {
			return op
		}
	}
	return m.ops[len(m.ops)-1] // the rounding remainder
}

// issue starts one operation with the given intended start. ok is false if the operation cannot
// start until another one completes; the next call then retries it.
func (l *lane) issue(intended time.Duration) (sent time.Duration, ok bool) {
	// Only the first attempt draws and counts the operation. A retry that did so would inflate the offered load, and
	// shift the mix towards the kinds that the target accepts.
	isFirstAttempt := l.held.kind == noHeldOp

	l.mu.Lock()
	mayStart := len(l.freeSlots) > 0
	if mayStart && isFirstAttempt {
		mayStart = l.takeRequestLocked(intended)
	}
	if !mayStart {
		l.mu.Unlock()
		return 0, false
	}

	if isFirstAttempt {
		l.held.kind = int(l.drawKind(intended))
		l.countOffered(workloads.Op(l.held.kind), intended)
		l.held.breakdown = l.maybeNewBreakdown(workloads.Op(l.held.kind))
	}
	i, s := l.takeSlotLocked(intended)
	l.mu.Unlock()

	// Build the request without the lock, so that generating a value does not delay completions. Until Submit, they
	// use only the fields that takeSlotLocked has set.
	l.chooseKey(s)
	l.prepareRequest(i, s)

	// Only command templates reserve memory. They are not audited, so a denial has no write to cancel.
	s.reservedBytes = l.op.MemoryGrowth
	if !l.driver.quota.Take(s.reservedBytes) {
		l.held.keepKey(s.key)
		l.held.overQuota = true
		l.freeUnsentSlot(i)
		return 0, false
	}

	sent = l.driver.clock.Now()
	s.sentAt = sent
	s.lag = l.measureLag(intended, sent)

	// In a replay, an operation queues behind earlier ones on its key, and resumeSlots submits it later.
	var err error
	if l.acquireKey(i) {
		err = l.targetLane.Submit(&l.op)
	}
	if err == target.ErrFull {
		// This is back pressure, not a failure. Nothing was sent, so undo the attempt and keep the operation held.
		l.driver.quota.Cancel(s.reservedBytes)
		l.cancelUnsentWrites(s)
		l.freeUnsentSlot(i)
		return 0, false
	}
	if err != nil {
		l.failRejected(err)
	}

	// After a rejection, a closed loop without think time waits for a response. It would otherwise spin.
	l.held = heldOp{kind: noHeldOp}
	return sent, err == nil || !l.usesBursts
}

// takeSlotLocked moves a free slot to the busy ones, and resets it for the held operation.
func (l *lane) takeSlotLocked(intended time.Duration) (i uint32, s *slot) {
	i = l.freeSlots[len(l.freeSlots)-1]
	l.freeSlots = l.freeSlots[:len(l.freeSlots)-1]
	l.second.counters.InFlightPeak = max(l.second.counters.InFlightPeak, l.countInFlightLocked())

	// The fields are assigned one by one, because the compiler would build a literal on the stack and then copy it.
	s = &l.slots[i]
	generation, batch := s.generation, s.batch
	*s = slot{}
	s.generation = generation + 1
	s.batch = batch[:0]
	s.kind = workloads.Op(l.held.kind)
	s.intendedStart = intended
	s.breakdown = l.held.breakdown
	s.mix = &l.remainingMixes[0]
	s.ttl = l.driver.cfg.Workload.TTL

	s.state = slotInFlight
	if s.kind == workloads.ReadModifyWrite {
		s.state = slotReading
	}
	s.busyIndex = uint32(len(l.busySlots))
	l.busySlots = append(l.busySlots, i)
	return i, s
}

// countOffered counts an arrival as offered in the second of its intended start.
func (l *lane) countOffered(kind workloads.Op, intended time.Duration) {
	if t := intended - l.window.measureFrom; t >= 0 {
		s := int(t / time.Second)
		for len(l.offeredBySecond[kind]) <= s {
			l.offeredBySecond[kind] = append(l.offeredBySecond[kind], 0)
		}
		l.offeredBySecond[kind][s]++
	}
}

// chooseKey picks the slot's key and registers a write with the audit. An operation that the
// target did not accept keeps its key.
func (l *lane) chooseKey(s *slot) {
	n := l.driver.records.size.Load()
	switch {
	case s.kind >= workloads.FirstCommand:
		l.chooseCommandKey(s)
		return
	case l.replay != nil:
		l.replay.fillSlot(s)
		l.driver.audit.sample.noteTTL(s.key, s.intendedStart, s.ttl)
		if s.kind == workloads.Delete || s.requestKind == target.DeleteFields {
			l.driver.audit.sample.noteRemoval(s.key, 0)
		}
	case s.kind == workloads.BatchGet || s.kind == workloads.BatchPut:
		l.chooseBatch(s, n)
	case l.held.hasKey: // this is a retry
		s.key = l.held.key
	case s.kind == workloads.Insert:
		s.key = l.driver.records.nextInsertKey.Add(1) - 1
	default:
		s.key = l.nextKey(n)
	}

	// The keys of inserts and replays do not come from the workload's distribution.
	if s.kind != workloads.Insert && l.replay == nil {
		s.skew = l.classifyKey(s.key, n, s.intendedStart)
	}

	if l.fieldResults != nil {
		l.chooseFields(s)
		return
	}
	switch s.kind {
	case workloads.Put, workloads.Update, workloads.ReadModifyWrite, workloads.Insert, workloads.Delete:
		s.pendingWrite = l.beginWrite(s.key, s.kind == workloads.Delete)
	case workloads.Operate:
		s.increment = l.driver.audit.beginIncrement(s.key)
	}
}

// beginWrite registers a write or delete of key with the audit.
func (l *lane) beginWrite(key uint64, del bool) pendingWrite {
	if del {
		l.driver.audit.sample.noteRemoval(key, 0)
	}

	w := l.driver.table.beginWrite(key, del)
	if !w.audited { // the sequence still decides the size and content of the value
		l.unauditedSeq++
		w.seq = 1 + l.unauditedSeq%maxSeq // never zero, which would mean no write
	}

	// Overlapping writes make a history expensive to check, so its window ends with the previous write.
	if s := l.driver.audit.histories; w.overlaps && s.IsSampled(key) {
		s.CloseWindow(key, l.driver.clock.Now(), w.seq-1)
	}
	return w
}

// cancelUnsentWrites marks the writes of an unsent operation as failed in the audit, and saves its key for the retry.
func (l *lane) cancelUnsentWrites(s *slot) {
	if s.isWrite() {
		l.driver.audit.endWrite(s.key, s.pendingWrite, target.Failed, s.sentAt)
	}
	for i := range s.batch {
		if it := &s.batch[i]; it.isWrite() {
			l.driver.audit.endWrite(it.key, it.pendingWrite, target.Failed, s.sentAt)
		}
	}
	l.held.keepKey(s.key)
}

// freeUnsentSlot frees slot i, whose operation was not submitted.
func (l *lane) freeUnsentSlot(i uint32) {
	l.mu.Lock()
	l.markIdleLocked(&l.slots[i])
	l.releaseKeyLocked(l.slots[i].key)
	l.freeSlots = append(l.freeSlots, i)
	l.mu.Unlock()
}

// markIdleLocked removes s from the busy slots. The last of them takes its place.
func (l *lane) markIdleLocked(s *slot) {
	s.state = slotIdle

	last := l.busySlots[len(l.busySlots)-1]
	l.busySlots[s.busyIndex] = last
	l.slots[last].busyIndex = s.busyIndex
	l.busySlots = l.busySlots[:len(l.busySlots)-1]
}

// prepareRequest fills l.op with the slot's next request. A read-modify-write has two requests, and every
// other operation has one.
func (l *lane) prepareRequest(i uint32, s *slot) {
	o := &l.op

	// The result returns the token, from which complete finds the slot and checks its generation.
	*o = target.Op{}
	o.Token = uint64(s.generation)<<32 | uint64(i)
	o.Key = s.key
	o.Timeout = l.driver.cfg.Deadline
	o.SampleStages = s.breakdown != nil

	switch {
	case s.kind >= workloads.FirstCommand:
		l.prepareCommand(s)
	case l.replay != nil:
		l.prepareReplay(s)
	case l.fieldResults != nil && len(s.batch) > 0:
		l.prepareFields(s)
	case s.state == slotReading || s.kind == workloads.Get:
		// Load the audit entry before the read is sent: only the writes acknowledged by then must be visible to it.
		o.Kind = target.Read
		l.updateHistory(s.key)
		s.entryBefore, s.ackedMS = l.driver.table.load(s.key)
	case s.kind == workloads.Scan:
		o.Kind = target.Scan
		o.ScanLen = 1 + l.rng.IntN(l.driver.cfg.Workload.ScanLength)
	case s.kind == workloads.Delete:
		o.Kind = target.Delete
	case s.kind == workloads.Operate:
		o.Kind = target.Operate
	case s.kind == workloads.Touch:
		o.Kind = target.Touch
		o.TTL = s.ttl
	case len(s.batch) > 0:
		l.prepareBatch(s)
	default:
		h := valueHeader{writerID: l.driver.audit.writerID, seq: s.seq, key: s.key,
			intendedStart: l.driver.clock.ToWall(s.intendedStart).UnixNano()}
		s.size = l.driver.valueGen.sizeOf(h)
		o.Kind = target.Write
		o.TTL = s.ttl
		o.Value = l.driver.valueGen.writeSizedValue(l.buf[:s.size], h)
	}
}

// resumeSlots submits the writes of read-modify-writes whose read has returned, and the replayed
// operations whose turn has come.
func (l *lane) resumeSlots() {
	for {
		l.mu.Lock()
		if len(l.resumableSlots) == 0 {
			l.mu.Unlock()
			return
		}
		i := l.resumableSlots[len(l.resumableSlots)-1]
		l.resumableSlots = l.resumableSlots[:len(l.resumableSlots)-1]

		// The slot keeps its intended start, so the response time covers the whole operation.
		s := &l.slots[i]
		waitingState := s.state
		s.state = slotInFlight
		if waitingState == slotQueued && !l.dequeueLocked(i, s) {
			l.mu.Unlock()
			continue
		}
		l.prepareRequest(i, s)
		l.mu.Unlock()

		err := l.targetLane.Submit(&l.op)
		if err == target.ErrFull {
			l.mu.Lock()
			s.state = waitingState
			l.resumableSlots = append(l.resumableSlots, i)
			l.mu.Unlock()
			return
		}
		if err != nil {
			l.failRejected(err)
		}
	}
}

// failRejected fails the operation in l.op, which the target's Submit has rejected with err.
func (l *lane) failRejected(err error) {
	l.complete(&target.Result{Token: l.op.Token, Outcome: target.Failed, Err: err})

	l.mu.Lock()
	l.numCompleted-- // the target has no more capacity than before
	l.mu.Unlock()
}

// shedUnstarted counts as failed the arrivals that were due but never started, because they are part of the offered load.
func (l *lane) shedUnstarted() {
	// A held insert has taken a key. Until that insert ends, later runs could not choose any higher key.
	if l.held.hasKey && workloads.Op(l.held.kind) == workloads.Insert {
		l.driver.records.endInsert(l.held.key)
	}
	if l.schedule == nil {
		return // a closed loop has no arrivals that are due
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(l.drainedAt) // the arrivals fail now, because until now they could have started
	for ; l.nextArrival < l.window.end; l.advanceSchedule() {
		// The first arrival may be the held operation, which issue has already drawn and counted.
		kind := workloads.Op(l.held.kind)
		if l.held.kind == noHeldOp {
			if !l.takeRequestLocked(l.nextArrival) {
				return
			}
			kind = l.drawKind(l.nextArrival)
			l.countOffered(kind, l.nextArrival)
		}
		l.held.kind = noHeldOp

		// A negative sentAt means that the operation was never sent.
		l.recordLocked(&slot{kind: kind, intendedStart: l.nextArrival, sentAt: -1}, target.Failed, l.nextArrival, 0)
		l.second.counters.Shed++
	}
}
