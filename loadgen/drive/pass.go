package drive

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"headroom/loadgen/target"
)

// Pass describes a bulk job that executes one operation on each of a sequence of keys. It is neither measured nor audited.
type Pass struct {
	Op    target.Op             // the template of each request, without Key, Token and Timeout
	Count uint64                // the number of keys
	Key   func(i uint64) uint64 // returns key i of Count; may be called concurrently
	// Visit, unless it is nil, receives the final response for each key. Calls do not overlap.
	Visit    func(key uint64, r *target.Result)
	Progress func(BulkProgress) // may be nil
	// PipelineDepth, if it is positive, limits the pass to one worker with this many operations in flight.
	PipelineDepth   int
	isSingleAttempt bool // Visit also receives failures, which are not retried
}

// RunPass executes the pass p with the same pipelining and retries as Load. If a Read finds a hash, it is retried as a
// ReadHash. If a ReadHash finds a string, it is retried as a Read.
func (d *Driver) RunPass(ctx context.Context, p Pass) error {
	if p.Count == 0 {
		return nil
	}
	return d.runBulk(ctx, &passJob{Pass: p, wrongTypeKeys: map[uint64]bool{}}, 1, int64(p.Count), p.Progress)
}

type passJob struct {
	Pass
	nextIndex atomic.Uint64
	// prepareCommand builds the requests of RunCommandPass, which abort ends. Both are nil in other passes.
	prepareCommand func(op *target.Op, i uint64)
	abort          context.CancelCauseFunc

	mu sync.Mutex // held during Visit; guards wrongTypeKeys
	// wrongTypeKeys holds the keys to read again because a Read found a hash, or a ReadHash found a string.
	wrongTypeKeys map[uint64]bool
}

func (j *passJob) next(int) (uint64, bool) {
	if i := j.nextIndex.Add(1) - 1; i < j.Count {
		return j.Key(i), true
	}
	return 0, false
}

// alternateReadKind maps the read of a string to that of a hash, and back.
var alternateReadKind = map[target.Kind]target.Kind{target.Read: target.ReadHash, target.ReadHash: target.Read}

func (j *passJob) prepare(op *target.Op, it *bulkItem, _ []byte) {
	if j.prepareCommand != nil {
		j.prepareCommand(op, it.key)
		return
	}

	op.Kind = j.Op.Kind
	op.Value = j.Op.Value
	op.TTL = j.Op.TTL

	j.mu.Lock()
	defer j.mu.Unlock()
	if j.wrongTypeKeys[it.key] {
		op.Kind = alternateReadKind[op.Kind]
	}
}

func (j *passJob) handleResult(it *bulkItem, r *target.Result) bool {
	j.mu.Lock()
	defer j.mu.Unlock()

	if j.isSingleAttempt {
		j.Visit(it.key, r)
		return true
	}
	if j.abort != nil && (r.WrongType() || errors.Is(r.Err, target.ErrBadCommand)) {
		j.abort(r.Err)
		return false
	}

	// The key may hold a hash instead of a string, or the reverse. It is retried once with the other kind of read.
	if r.WrongType() && !j.wrongTypeKeys[it.key] && alternateReadKind[j.Op.Kind] != 0 {
		j.wrongTypeKeys[it.key] = true
		return false
	}
	if _, refused := errors.AsType[*target.PermanentError](r.Err); refused && j.wrongTypeKeys[it.key] {
		r = &target.Result{Outcome: target.Failed, ForeignData: true} // a type that this user may not access is foreign data
	}

	if r.Outcome != target.OK && r.Outcome != target.NotFound && !r.ForeignData {
		return false
	}
	delete(j.wrongTypeKeys, it.key)
	if j.Visit != nil {
		j.Visit(it.key, r)
	}
	return true
}
