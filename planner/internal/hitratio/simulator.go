// Package hitratio computes the hit ratio of an LRU cache against its memory, in one pass over a
// trace. It follows the sizes, TTLs and deletes of the keys. It does not size a cluster; package
// plan does that with the curve.
//
// The invariant to know: memory is bounded. If a trace has too many keys, a random sample of them
// is simulated and the sizes are scaled up (SHARDS; Waldspurger et al., FAST 2015). Otherwise the
// curve is exact.
//
// planner/docs/memory.md lists the assumptions, and planner/docs/accuracy.md the errors.
//
// Start reading at Load, then Compute and stack.go.
package hitratio

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math"
	"time"

	"headroom/loadgen/trace"
	"headroom/planner/model"
	"headroom/workloads"
	"headroom/workloads/numeric"
)

const (
	// defaultMaxKeys bounds the simulated keys, and thus the memory to about 100 MB.
	defaultMaxKeys = 500_000
	// fieldsPerKey is the number of hash fields that take as much of the simulator's memory as one key.
	fieldsPerKey = 32
	// counterBytes is the assumed size of a counter's value, which a trace does not show.
	counterBytes = 8
	// cancelCheckInterval is the number of requests between two checks for cancellation.
	cancelCheckInterval = 1 << 16
)

// Value describes the value of a key.
type Value struct {
	Bytes   int // the size of a string, or of all fields of a hash
	Fields  int // zero for a string
	Expires bool
}

// Options describe the cache.
type Options struct {
	// KeyMemory returns the bytes that the cache needs for one key with its value. It is required.
	KeyMemory func(Value) float64
	// EmptyBytes is the memory that the cache uses without any key.
	EmptyBytes float64
	// SourceUsedBytes and SourceLimitBytes are the used and the maximum bytes of the source cache, from which the trace was
	// recorded, or zero if unknown. A key that was in the source cache is in every cache of at least SourceUsedBytes bytes.
	// A key that was missing there is missing from every cache of up to SourceLimitBytes bytes.
	SourceUsedBytes, SourceLimitBytes float64
	// MaxKeys is the number of keys above which the keys are sampled. Zero means 500,000.
	MaxKeys int
}

// keyState is the state of one key in a cache of unlimited size.
type keyState struct {
	live        bool
	stateKnown  bool          // the trace has written or deleted the key, or it existed at the start
	stringBytes int           // the size of the value, if it is a string
	fieldBytes  []int32       // the size of each field of a hash by its number; zero if it is absent
	expiry      time.Duration // since the start of the trace; zero means none
	stackSlot   int           // the position in the LRU stack, if the key is live
	heapIndex   int           // the position in the expiry heap, if the key has an expiry

	// While stateKnown is false, a read might have hit in a cache of undecidedHitSize bytes or more. undecidedReads
	// counts those reads until a write shows that the application caches the key.
	undecidedReads   int64
	undecidedHitSize float64
}

// simulator simulates LRU caches of all sizes at once.
type simulator struct {
	Options
	trace        *trace.Trace
	sampleShare  float64 // the share of the keys that is sampled
	keys         map[uint32]*keyState
	stack        lruStack
	expiringKeys expiryHeap
	warmedUp     bool // the first half of the trace, which only warms the cache, has been replayed

	allReads, measuredReads   readCount // the reads of the whole trace, and those after the warm-up
	hitsFromEmpty             histogram // the hits over the whole trace, in a cache that starts empty
	certainHits, possibleHits histogram // the certain and the possible hits among the measured reads
}

// readCount counts all reads, and those of the sampled keys.
type readCount struct{ total, sampled int64 }

// Compute returns the hit ratio of t against memory. It assumes that the application stores a key
// again when a read misses only because the key was evicted.
func Compute(ctx context.Context, t *trace.Trace, opts Options) (*model.HitCurve, error) {
	load := float64(t.Info.Keys) + float64(t.NumFields())/fieldsPerKey
	s := &simulator{
		Options:     opts,
		trace:       t,
		keys:        map[uint32]*keyState{},
		sampleShare: min(1, float64(cmp.Or(opts.MaxKeys, defaultMaxKeys))/load),
	}
	requests := t.Cursor(0, 1, false) // all keys, in one pass
	for n := int64(0); ; n++ {
		r, ok := requests.Next()
		if !ok {
			break
		}
		if n%cancelCheckInterval == 0 && ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		s.warmedUp = n >= t.Info.Requests/2
		if err := s.apply(&r); err != nil {
			return nil, err
		}
	}
	if err := requests.Err(); err != nil {
		return nil, err
	}
	if s.measuredReads.total == 0 {
		return nil, errors.New("the second half of the trace has no reads, so it has no hit ratio")
	}
	return s.hitRatioCurve(), nil
}

// isSampled reports whether a key belongs to the sample. Keys are numbered consecutively, so their
// numbers are mixed with the finalizer of SplitMix64.
func (s *simulator) isSampled(number uint32) bool {
	x := numeric.Mix64(uint64(number) + 0x9e3779b97f4a7c15)
	return float64(x>>11) < s.sampleShare*(1<<53) // a float64 holds 53 bits exactly
}

func (c *readCount) add(sampled bool) {
	c.total++
	if sampled {
		c.sampled++
	}
}

func (s *simulator) apply(r *trace.Request) error {
	isRead := r.Op == workloads.Get || r.Op == workloads.GetField
	sampled := s.isSampled(r.Key)
	if isRead {
		s.allReads.add(sampled)
		if s.warmedUp {
			s.measuredReads.add(sampled)
		}
	}
	if !sampled {
		return nil
	}

	// The request must not find a key that has expired before it.
	for len(s.expiringKeys) > 0 && s.expiringKeys[0].expiry <= r.At {
		s.delete(s.expiringKeys[0])
	}

	k, seen := s.keys[r.Key]
	if !seen {
		k = &keyState{}
		s.keys[r.Key] = k
		if int64(r.Key) < s.trace.Info.PreloadedKeys {
			if err := s.preload(k, r, isRead); err != nil || isRead { // preload has counted the read
				return err
			}
		}
	}

	if isRead {
		s.read(k)
	} else {
		s.write(k, r)
	}
	return nil
}

// cacheSizeAt converts a depth in the stack of the sampled keys to the size of a cache.
func (s *simulator) cacheSizeAt(depth int64) float64 {
	return s.EmptyBytes + float64(depth)/s.sampleShare
}

// preload adds a key that existed at the start of the trace, when r first uses it. If r reads the
// key, preload also counts that read.
func (s *simulator) preload(k *keyState, r *trace.Request, isRead bool) error {
	put, err := s.trace.PreloadRequest(uint64(r.Key))
	k.stateKnown = true
	hasExpired := put.TTL > 0 && put.TTL <= r.At
	if err != nil || hasExpired {
		return err
	}

	// The key was last used before the trace began, so it lies below the whole stack.
	minHitSize := s.cacheSizeAt(s.stack.totalBytes)
	if isRead && s.warmedUp {
		s.possibleHits.add(minHitSize, 1)
		if minHitSize < s.SourceLimitBytes {
			s.certainHits.add(max(minHitSize, s.SourceUsedBytes), 1)
		}
	}
	s.write(k, &put) // at time zero
	return nil
}

func (s *simulator) read(k *keyState) {
	if !k.live {
		if !k.stateKnown && s.warmedUp {
			k.undecidedReads++
			k.undecidedHitSize = cmp.Or(k.undecidedHitSize, s.cacheSizeAt(s.stack.totalBytes))
		}
		return
	}
	size := s.cacheSizeAt(s.stack.depth(k))
	s.hitsFromEmpty.add(size, 1)
	if s.warmedUp {
		s.certainHits.add(size, 1)
		s.possibleHits.add(size, 1)
	}
	bytes := s.stack.slots[k.stackSlot].bytes
	s.stack.remove(k)
	s.stack.push(k, bytes)
}

func (s *simulator) write(k *keyState, r *trace.Request) {
	switch {
	case r.Op == workloads.Delete:
		k.stateKnown = true
		s.delete(k)
		return
	case !k.live && (r.Op == workloads.Touch || r.DeletesFields): // neither creates a key
		return
	case r.Op != workloads.Touch:
		k.setValue(r)
	}
	if !r.KeepTTL && !r.DeletesFields && s.trace.Timed {
		s.setExpiry(k, r)
	}

	// A value that was stored before the trace began has expired once its TTL has passed. Until then, the undecided
	// reads might have hit, but only in a cache larger than the source cache, which lacked the key.
	oldValueMayLive := k.expiry == 0 || r.TTL > r.At
	if k.undecidedReads > 0 && !k.stateKnown && oldValueMayLive {
		aboveSource := math.Nextafter(s.SourceLimitBytes, math.Inf(1))
		s.possibleHits.add(max(k.undecidedHitSize, aboveSource), k.undecidedReads)
	}

	v := k.value()
	if r.DeletesFields && v.Fields == 0 { // a hash ends with its last field
		s.delete(k)
		return
	}

	// The key moves to the top of the stack, with its new size.
	if k.live {
		s.stack.remove(k)
	}
	k.live, k.stateKnown = true, true
	s.stack.push(k, max(int64(math.Round(s.KeyMemory(v))), 1))
}

func (s *simulator) delete(k *keyState) {
	if k.live {
		s.stack.remove(k)
	}
	s.setExpiry(k, &trace.Request{})
	k.live = false
	k.stringBytes, k.fieldBytes = 0, nil
}

// setExpiry gives k the TTL of r.
func (s *simulator) setExpiry(k *keyState, r *trace.Request) {
	if k.expiry > 0 {
		heap.Remove(&s.expiringKeys, k.heapIndex)
	}
	k.expiry = 0
	if r.TTL > 0 {
		k.expiry = r.At + r.TTL
		heap.Push(&s.expiringKeys, k)
	}
}

// setValue applies a put, update or increment to the value of k.
func (k *keyState) setValue(r *trace.Request) {
	if r.DataKind != trace.Hash {
		k.stringBytes, k.fieldBytes = cmp.Or(int(r.Size), k.stringBytes, counterBytes), nil
		return
	}
	k.stringBytes = 0
	for _, f := range r.Fields {
		if missing := int(f.Number) + 1 - len(k.fieldBytes); missing > 0 {
			k.fieldBytes = append(k.fieldBytes, make([]int32, missing)...)
		}
		if size := &k.fieldBytes[f.Number]; r.DeletesFields {
			*size = 0
		} else {
			*size = cmp.Or(int32(f.Size), *size, counterBytes)
		}
	}
}

func (k *keyState) value() Value {
	v := Value{Bytes: k.stringBytes, Expires: k.expiry > 0}
	for _, size := range k.fieldBytes {
		if size > 0 {
			v.Bytes += int(size)
			v.Fields++
		}
	}
	return v
}

// hitRatioCurve builds the curve from the histograms. It extrapolates the sample's misses instead of its hits, because
// the hit count depends heavily on whether the few hottest keys were sampled, while the miss count hardly does.
func (s *simulator) hitRatioCurve() *model.HitCurve {
	ratio := func(h histogram, bucket int, reads readCount) float64 {
		misses := float64(reads.sampled-h.hitsUpTo(bucket)) / s.sampleShare
		return math.Round(1e5*max(0, 1-misses/float64(reads.total))) / 1e5 // rounded to five decimal places
	}
	c := &model.HitCurve{Reads: s.measuredReads.total, SampledShare: s.sampleShare}
	last := max(len(s.certainHits)-1, len(s.possibleHits)-1, bucketOf(s.cacheSizeAt(s.stack.totalBytes)))
	for i := bucketOf(s.EmptyBytes); i <= last; i++ {
		p := model.HitPoint{Bytes: bucketLimit(i)}
		if p.Bytes > s.EmptyBytes {
			p.Low = ratio(s.certainHits, i, s.measuredReads)
			p.High = ratio(s.possibleHits, i, s.measuredReads)
			p.ColdStartRatio = ratio(s.hitsFromEmpty, i, s.allReads)
		}
		c.Points = append(c.Points, p)
	}
	return c
}
