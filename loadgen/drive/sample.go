package drive

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads/keys"
)

const (
	// maxSampleKeys is enough to notice the loss of 0.1 % of the records 99 times in 100. maxSampleBytes bounds a sample of
	// large values.
	maxSampleKeys, maxSampleBytes = 5000, 256 << 20
	// samplePipelineDepth keeps the pending replies so small that they evict nothing from a full cache.
	samplePipelineDepth = 16
	// sampleTimeout bounds the reading of a sample. A distant or throttled target gets a smaller sample.
	sampleTimeout = 10 * time.Second
	// expiringSampleTimeout is the time for the last reading of a sample whose TTL ends during the run.
	expiringSampleTimeout = time.Second
)

// recordSample is the state of a result.RecordSample between SampleRecords and ResampleRecords.
type recordSample struct {
	result.RecordSample
	found, fresh []uint64
	fates        map[uint64]*keyFate // has an entry for each key of both samples; lanes change only the values
	reread       sync.Once
}

// keyFate is what the workload has done to a sampled record, or seen of it.
type keyFate struct {
	dueUntil  atomic.Int64 // the time from which a delete or a TTL may have removed the record
	wasMissed atomic.Bool
}

// SampleRecords reads a random sample of the loaded records, whatever their values are. It must precede the Run.
func (d *Driver) SampleRecords(ctx context.Context) {
	n, replay := d.records.size.Load(), d.cfg.Replay
	if replay != nil {
		n = uint64(replay.Trace.Info.PreloadedKeys)
	}
	s := &recordSample{Shrinks: d.audit.hasDeletes || replay != nil || !d.cfg.Workload.UsesRecords(), fates: map[uint64]*keyFate{}}
	d.audit.sample = s
	if n == 0 || !d.cfg.Workload.UsesRecords() {
		return
	}

	size := min(n, maxSampleKeys, 1+uint64(maxSampleBytes/max(d.sizeMoments.mean, 1)))
	order := keys.NewPermutation(n, d.cfg.Seed)
	chosen := make([]uint64, min(n, 2*size))
	for i := range chosen {
		key := order.Map(uint64(i))
		chosen[i], s.fates[key] = key, &keyFate{}
		s.fates[key].dueUntil.Store(int64(pace.Never))
		if replay == nil {
			s.noteTTL(key, 0, d.audit.ttl) // the load began with the driver's clock
		} else if q, err := replay.Trace.PreloadRequest(key); err == nil { // Preload has reported any error
			s.noteTTL(key, d.clock.Now(), replay.scaleTTL(q.TTL))
		}
	}

	s.Records, s.fresh = int64(n), chosen[size:]
	s.Before, s.found = d.readSample(ctx, sampleTimeout, chosen[:size])
}

// resampleBeforeExpiry completes the sample during the Run, if the TTL of the records ends by then. The returned function
// must be called when the Run ends.
func (d *Driver) resampleBeforeExpiry(ctx context.Context) (stop func() bool) {
	s, wait := d.audit.sample, pace.Never
	if s != nil && s.Records > 0 && d.audit.ttl > 0 && d.cfg.Replay == nil {
		wait = d.audit.ttl - expiryMargin - expiringSampleTimeout - d.clock.Now()
	}
	return time.AfterFunc(wait, func() {
		s.reread.Do(func() {
			firstErr := s.Err
			s.Shrinks, s.HasExpired = true, true
			d.rereadSample(ctx, expiringSampleTimeout)
			s.Err = firstErr // records that expire during the outage cannot be read, and are not lost
		})
	}).Stop
}

// ResampleRecords completes the sample. It must follow the Run at once.
func (d *Driver) ResampleRecords(ctx context.Context) result.RecordSample {
	s := d.audit.sample
	s.reread.Do(func() { d.rereadSample(ctx, sampleTimeout) })
	for _, key := range s.found {
		if s.fates[key].wasMissed.Load() && d.cfg.Replay == nil { // a trace also reads fields that never existed
			s.Missed++
		}
	}
	return s.RecordSample
}

func (d *Driver) rereadSample(ctx context.Context, timeout time.Duration) {
	s := d.audit.sample
	s.Again, _ = d.readSample(ctx, timeout, s.found)
	s.Fresh, _ = d.readSample(ctx, timeout, s.fresh)
}

// readSample reads those of the given records that are due to exist, and returns those that do.
func (d *Driver) readSample(ctx context.Context, timeout time.Duration, list []uint64) (count result.ReadCount, found []uint64) {
	s := d.audit.sample
	mayBeGone := func(key uint64) bool { return !s.isDue(key, d.clock.Now()) }
	p := Pass{Op: target.Op{Kind: target.Read}, PipelineDepth: samplePipelineDepth, Visit: func(key uint64, r *target.Result) {
		if mayBeGone(key) {
			return
		}
		count.Read++
		if r.Outcome != target.NotFound {
			count.Found++
			found = append(found, key)
		}
	}}
	if d.cfg.Workload.Fields > 0 {
		p.Op.Kind = target.ReadHash
	}

	if err := d.passOver(ctx, timeout, slices.DeleteFunc(slices.Clone(list), mayBeGone), p); err != nil && count.Read == 0 {
		s.Err = err.Error()
	}
	return count, found
}

// isDue reports whether a record is in the sample, which may be nil, and must exist.
func (s *recordSample) isDue(key uint64, now time.Duration) bool {
	return s != nil && s.fates[key] != nil && now < time.Duration(s.fates[key].dueUntil.Load())
}

// noteRemoval records that a record may be gone from the given time on. It must precede the request that causes this.
func (s *recordSample) noteRemoval(key uint64, at time.Duration) {
	if s.isDue(key, at) { // only one lane replays a key, and all other removals are at zero
		s.fates[key].dueUntil.Store(int64(at))
	}
}

// noteTTL records that a record gets a TTL, if that is positive, at the given time or later.
func (s *recordSample) noteTTL(key uint64, at, ttl time.Duration) {
	if ttl > 0 {
		s.noteRemoval(key, at+ttl-expiryMargin)
	}
}
