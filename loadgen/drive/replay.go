package drive

import (
	"context"
	"errors"
	"fmt"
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
// starts with the warm-up of each Run. Config.Workload must be the trace's Footprint.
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
	cursor  *trace.Cursor
	request trace.Request // the next one to issue
	// order is nil if the target keeps the order itself. It is guarded by the lane's mutex.
	order map[uint64]keyQueue
}

// keyQueue keeps the operations on one key in order. Gets may overlap each other; any other
// operation runs alone. Operations on other keys do not wait.
type keyQueue struct {
	inFlight   int
	writing    bool   // the operation in flight is not a get
	waiting    int    // slots that wait, linked by slot.behind
	head, tail uint32 // the first and last of them
}

func (q *keyQueue) admits(kind workloads.Op) bool {
	return q.inFlight == 0 || !q.writing && kind == workloads.Get
}

func (q *keyQueue) start(kind workloads.Op) {
	q.inFlight, q.writing = q.inFlight+1, kind != workloads.Get
}

func (d *Driver) newReplayer(lane, lanes int) *replayer {
	r := &replayer{Replay: d.cfg.Replay, cursor: d.cfg.Replay.Trace.Cursor(lane, lanes, d.cfg.Replay.Loop)}
	if t, ok := d.cfg.Target.(target.Ordered); !ok || !t.Ordered() {
		r.order = map[uint64]keyQueue{}
	}
	return r
}

// Next implements pace.Schedule.
func (r *replayer) Next() time.Duration {
	var ok bool
	if r.request, ok = r.cursor.Next(); !ok {
		return pace.Never
	}
	return r.Scale(r.request.At)
}

// fill gives a slot the key, size and TTL of the next request.
func (r *replayer) fill(s *slot) {
	s.key, s.size = uint64(r.request.Key), int(r.request.Size)
	if s.kind != workloads.Put {
		s.size = 0
	}
	if s.ttl = 0; r.request.TTL > 0 {
		s.ttl = max(r.Scale(r.request.TTL), time.Millisecond)
	}
}

// enterLocked reports whether slot i may be submitted now. If not, the slot waits for the
// earlier operations on its key.
func (l *lane) enterLocked(i uint32) bool {
	if l.replay == nil || l.replay.order == nil {
		return true
	}
	s := &l.slots[i]
	q := l.replay.order[s.key]
	if q.waiting == 0 && q.admits(s.kind) {
		q.start(s.kind)
	} else {
		if q.waiting == 0 {
			q.head = i
		} else {
			l.slots[q.tail].behind = i
		}
		q.tail, q.waiting = i, q.waiting+1
		s.stage, s.held = queued, true
	}
	l.replay.order[s.key] = q
	return s.stage != queued
}

// leaveLocked ends an operation on key, and passes the operations that may follow it to resume.
func (l *lane) leaveLocked(key uint64) {
	if l.replay == nil || l.replay.order == nil {
		return
	}
	q := l.replay.order[key]
	for q.inFlight--; q.waiting > 0 && q.admits(l.slots[q.head].kind); q.waiting-- {
		s := &l.slots[q.head]
		q.start(s.kind)
		l.again = append(l.again, q.head)
		q.head = s.behind
	}
	if q.inFlight == 0 {
		delete(l.replay.order, key)
	} else {
		l.replay.order[key] = q
	}
}

// dequeueLocked prepares a slot that has waited for its key, and reports whether to submit it.
// After a wait longer than the deadline it fails instead: otherwise, each operation queued for
// a dead server would wait for the deadlines of all its predecessors.
func (l *lane) dequeueLocked(i uint32, s *slot) bool {
	now := l.d.clock.Now()
	waited := now - s.sent
	if s.sent = now; waited < l.d.cfg.Deadline {
		return true
	}
	l.d.errs.note(errWaitedForKey)
	l.endLocked(i, s, &target.Result{Outcome: target.Failed, Err: errWaitedForKey}, now)
	return false
}

// Preload writes the keys that the trace reads before it writes them.
func (d *Driver) Preload(ctx context.Context, progress func(BulkProgress)) error {
	d.Assume()
	n := d.cfg.Replay.Trace.Info.Preloaded
	j := &preloadJob{passJob: passJob{Pass: Pass{Count: uint64(n), Key: func(i uint64) uint64 { return i }}}, d: d}
	err := d.bulk(ctx, j, d.loadBatch(), n, progress)
	if failed := j.err.Load(); failed != nil {
		err = *failed
	}
	if err != nil {
		return fmt.Errorf("preload %d records: %w", n, err)
	}
	return nil
}

type preloadJob struct {
	passJob
	d   *Driver
	err atomic.Pointer[error]
}

func (j *preloadJob) prepare(op *target.Op, it *bulkItem, buf []byte) {
	size, err := j.d.cfg.Replay.Trace.PreloadSize(it.key)
	if err != nil {
		j.err.Store(new(err))
	}
	op.Kind = target.Write
	op.Value = j.d.filler.putSized(buf[:max(size, 1)], header{writer: j.d.audit.writer, seq: 1, key: it.key, intended: time.Now().UnixNano()})
}
