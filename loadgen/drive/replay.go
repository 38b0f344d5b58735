package drive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/trace"
	"headroom/workloads"
	"headroom/workloads/units"
)

// Replay takes the times, operations, keys, sizes and TTLs of a load from a trace. The trace
// starts with the warm-up of each Run. Config.Workload must be the trace's FootprintWorkload.
type Replay struct {
	Trace *trace.Trace
	Speed float64 // divides the trace's times and TTLs
	Loop  bool    // repeat the trace until the run ends
}

// Rate returns the mean rate of the replay.
func (r *Replay) Rate() units.Rate { return r.Trace.Rate() * units.Rate(r.Speed) }

// Scale converts a duration of the trace to one of the replay.
func (r *Replay) Scale(d time.Duration) time.Duration {
	return time.Duration(min(float64(d)/r.Speed, float64(pace.Never/2)))
}

// Describe returns the result of a replay, without the hit ratio.
func (r *Replay) Describe() *result.Replay {
	if !r.Trace.Timed {
		return &result.Replay{Trace: r.Trace.Info}
	}
	return &result.Replay{Speed: r.Speed, Trace: r.Trace.Info}
}

var errWaitedForKey = errors.New("timed out waiting for an earlier operation on the same key")

// replayer is the schedule of a lane that replays the requests for its share of the keys.
type replayer struct {
	*Replay
	cursor      *trace.Cursor
	nextRequest trace.Request // the next request to issue
	// keyQueues orders the operations on each key that has any in flight. It is nil if the target keeps the order
	// itself, and is guarded by the lane's mutex.
	keyQueues map[uint64]keyQueue
}

// keyQueue keeps the operations on one key in order. Gets may overlap each other; any other
// operation runs alone. Operations on other keys do not wait.
type keyQueue struct {
	inFlight   int
	writing    bool   // the operation in flight is not a get
	numWaiting int    // slots that wait, linked by slot.nextQueued
	head, tail uint32 // the first and the last waiting slot
}

func (q *keyQueue) canStart(kind workloads.Op) bool {
	joinsOtherReads := !q.writing && kind.IsSingleRead()
	return q.inFlight == 0 || joinsOtherReads
}

func (q *keyQueue) start(kind workloads.Op) {
	q.inFlight++
	q.writing = !kind.IsSingleRead()
}

func (d *Driver) newReplayer(lane, lanes int) *replayer {
	r := &replayer{Replay: d.cfg.Replay, cursor: d.cfg.Replay.Trace.Cursor(lane, lanes, d.cfg.Replay.Loop)}

	// A lane with several connections loses the order of its operations, even if the target keeps it on each.
	if t, ok := d.cfg.Target.(target.Ordered); !ok || !t.Ordered() || d.cfg.Pool.Connections > d.cfg.Lanes {
		r.keyQueues = map[uint64]keyQueue{}
	}
	return r
}

// Next implements pace.Schedule.
func (r *replayer) Next() time.Duration {
	var ok bool
	r.nextRequest, ok = r.cursor.Next()
	if !ok {
		return pace.Never
	}
	return r.Scale(r.nextRequest.At)
}

// scaleTTL converts a TTL of the trace to one of the replay.
func (r *Replay) scaleTTL(ttl time.Duration) time.Duration {
	if ttl == 0 {
		return 0
	}
	return max(r.Scale(ttl), time.Millisecond)
}

// replayRequestKinds maps the shape and the operation of a request to the target's operation.
var replayRequestKinds = [...][workloads.NumOps]target.Kind{
	trace.Value: {
		workloads.Get:     target.Read,
		workloads.Put:     target.Write,
		workloads.Delete:  target.Delete,
		workloads.Operate: target.Operate,
		workloads.Touch:   target.Touch,
	},
	trace.Counter: {
		workloads.Get:     target.ReadCounter,
		workloads.Put:     target.WriteCounter,
		workloads.Delete:  target.DeleteCounter,
		workloads.Operate: target.Operate,
		workloads.Touch:   target.TouchCounter,
	},
	trace.Hash: {
		workloads.Get:      target.ReadHash,
		workloads.GetField: target.ReadFields,
		workloads.Put:      target.WriteFields,
		workloads.Update:   target.WriteFields,
		workloads.Operate:  target.IncrementField,
	},
}

// fillSlot gives a slot the key, size, TTL and fields of the next request.
func (r *replayer) fillSlot(s *slot) {
	q := &r.nextRequest
	s.key, s.size = uint64(q.Key), int(q.Size)
	s.ttl, s.keepTTL = r.scaleTTL(q.TTL), q.KeepTTL
	s.requestKind = replayRequestKinds[q.DataKind][q.Op]
	if q.DeletesFields {
		s.requestKind = target.DeleteFields
	}
	if q.Op == workloads.Touch && s.ttl == 0 && !q.KeepTTL {
		s.ttl = target.NoExpiry
	}
	s.batch = appendFields(s.batch, q)
}

func appendFields(items []batchItem, q *trace.Request) []batchItem {
	for _, f := range q.Fields {
		items = append(items, batchItem{key: fieldID(uint64(q.Key), int(f.Number)), size: f.Size, isCounter: f.Counter})
	}
	return items
}

// prepareReplay fills l.op with the request that fillSlot has put into the slot.
func (l *lane) prepareReplay(s *slot) {
	o := &l.op
	o.Kind = s.requestKind
	o.TTL = s.ttl
	o.KeepTTL = s.keepTTL
	if o.Kind != target.Write && len(s.batch) == 0 {
		return
	}

	h := valueHeader{writerID: l.driver.audit.writerID, seq: s.seq, key: s.key,
		intendedStart: l.driver.clock.ToWall(s.intendedStart).UnixNano()}
	if o.Kind == target.Write {
		o.Value = l.driver.valueGen.writeSizedValue(l.buf[:s.size], h)
		return
	}
	l.batch.fields = l.driver.valueGen.appendFieldValues(l.batch.fields[:0], l.buf, h, s.batch)
	o.Fields = l.batch.fields
}

// acquireKey reports whether slot i may be submitted now. If not, the slot waits for the
// earlier operations on its key.
func (l *lane) acquireKey(i uint32) bool {
	if l.replay == nil || l.replay.keyQueues == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	s := &l.slots[i]
	q := l.replay.keyQueues[s.key]
	if q.numWaiting == 0 && q.canStart(s.kind) {
		q.start(s.kind)
	} else {
		if q.numWaiting == 0 {
			q.head = i
		} else {
			l.slots[q.tail].nextQueued = i
		}
		q.tail = i
		q.numWaiting++
		s.state = slotQueued
	}
	l.replay.keyQueues[s.key] = q
	return s.state != slotQueued
}

// releaseKeyLocked ends an operation on key, and passes the operations that may follow it to resumeSlots.
func (l *lane) releaseKeyLocked(key uint64) {
	if l.replay == nil || l.replay.keyQueues == nil {
		return
	}
	q := l.replay.keyQueues[key]
	q.inFlight--
	for ; q.numWaiting > 0 && q.canStart(l.slots[q.head].kind); q.numWaiting-- {
		s := &l.slots[q.head]
		q.start(s.kind)
		l.resumableSlots = append(l.resumableSlots, q.head)
		q.head = s.nextQueued
	}
	if q.inFlight == 0 {
		delete(l.replay.keyQueues, key)
	} else {
		l.replay.keyQueues[key] = q
	}
}

// dequeueLocked prepares a slot that has waited for its key, and reports whether to submit it.
// After a wait longer than the deadline it fails instead: otherwise, each operation queued for
// a dead server would wait for the deadlines of all its predecessors.
func (l *lane) dequeueLocked(i uint32, s *slot) bool {
	now := l.driver.clock.Now()
	waited := now - s.sentAt
	s.sentAt = now
	if waited < l.driver.cfg.Deadline {
		return true
	}
	l.driver.errs.add(errWaitedForKey)
	l.endRequestLocked(i, s, &target.Result{Outcome: target.Failed, Err: errWaitedForKey}, now)
	return false
}

// Preload writes the keys that existed when the trace began. They have no TTL until ExpirePreloaded.
func (d *Driver) Preload(ctx context.Context, progress func(BulkProgress)) error {
	d.AssumeLoaded()
	n, began := d.cfg.Replay.Trace.Info.PreloadedKeys, d.clock.Now()
	if err := d.runPreload(ctx, &preloadJob{}, d.loadBatchSize(), n, progress); err != nil {
		return fmt.Errorf("preload %d records: %w", n, err)
	}
	d.preloadDuration = d.clock.Now() - began
	return nil
}

// ExpirePreloaded gives the preloaded keys the TTLs that they had when the trace began, so call it right before Run. It
// has an effect only after Preload. It does nothing for a looped replay, because the expired keys would be missing from
// all later passes over the trace.
func (d *Driver) ExpirePreloaded(ctx context.Context) error {
	took := d.preloadDuration
	d.preloadDuration = 0
	if took == 0 || d.cfg.Replay.Loop || d.cfg.Replay.Trace.Info.ExpiringKeys == 0 {
		return nil
	}

	// The TTLs count from the start of the replay, which follows this job. The job is assumed to take as long per key
	// as the preload did.
	info := &d.cfg.Replay.Trace.Info
	jobLength := time.Duration(float64(took) * float64(info.ExpiringKeys) / float64(info.PreloadedKeys))
	j := &preloadJob{setsTTLs: true, replayStart: d.clock.Now() + jobLength}
	if err := d.runPreload(ctx, j, 1, info.ExpiringKeys, nil); err != nil {
		return fmt.Errorf("set the TTLs of %d preloaded records: %w", info.ExpiringKeys, err)
	}
	return nil
}

func (d *Driver) runPreload(ctx context.Context, j *preloadJob, batch int, total int64, progress func(BulkProgress)) error {
	j.driver = d
	if d.cfg.Workload.IssuesOp(workloads.Operate) { // a batch cannot write counters
		batch = 1
	}
	err := d.runBulk(ctx, j, batch, total, progress)
	if failed := j.err.Load(); failed != nil {
		return *failed
	}
	return err
}

// preloadJob writes the preloaded keys, or sets their TTLs.
type preloadJob struct {
	driver      *Driver
	setsTTLs    bool
	replayStart time.Duration // the expected start of the replay; used only with setsTTLs
	nextKey     atomic.Uint64
	err         atomic.Pointer[error]
}

func (j *preloadJob) request(key uint64) trace.Request {
	q, err := j.driver.cfg.Replay.Trace.PreloadRequest(key)
	if err != nil {
		j.err.Store(new(err))
	}
	return q
}

func (j *preloadJob) next(int) (uint64, bool) {
	for j.err.Load() == nil {
		key := j.nextKey.Add(1) - 1
		if key >= uint64(j.driver.cfg.Replay.Trace.Info.PreloadedKeys) {
			break
		}
		if !j.setsTTLs || j.request(key).TTL > 0 {
			return key, true
		}
	}
	return 0, false
}

func (j *preloadJob) prepare(op *target.Op, it *bulkItem, buf []byte) {
	q := j.request(it.key)
	h := valueHeader{writerID: j.driver.audit.writerID, seq: 1, key: it.key, intendedStart: time.Now().UnixNano()}
	switch {
	case j.setsTTLs:
		op.Kind = target.Touch
		if q.DataKind == trace.Counter {
			op.Kind = target.TouchCounter
		}
		op.TTL = j.driver.cfg.Replay.scaleTTL(q.TTL) + max(0, j.replayStart-j.driver.clock.Now())
	case q.DataKind == trace.Hash:
		op.Kind, op.Fields = target.WriteHash, j.driver.valueGen.appendFieldValues(op.Fields, buf, h, appendFields(nil, &q))
	case q.DataKind == trace.Counter:
		op.Kind = target.WriteCounter
	default:
		op.Kind, op.Value = target.Write, j.driver.valueGen.writeSizedValue(buf[:max(q.Size, 1)], h)
	}
}

func (j *preloadJob) handleResult(_ *bulkItem, r *target.Result) bool {
	return r.Outcome == target.OK || r.Outcome == target.NotFound
}

// maxHitRatioGap is the largest tolerated difference between the hit ratios of a replay and its trace.
const maxHitRatioGap = 0.02

// checkReplay warns if a replay has not reproduced the hit ratio of the traced system.
func (v *verdictBuilder) checkReplay() {
	r := v.summary.Replay
	if r == nil || r.HitRatio == nil || r.Trace.HitRatio == nil {
		return
	}
	if math.Abs(*r.HitRatio-*r.Trace.HitRatio) <= maxHitRatioGap {
		return
	}
	v.add(result.RuleReplay, result.Warn,
		"the hit ratio is %.1f %% in the replay and %.1f %% in the whole trace, so the load is not the original one; "+
			"usual causes are evictions at the source or the target, and a replay that covers a part of the trace or repeats it",
		100**r.HitRatio, 100**r.Trace.HitRatio)
}
