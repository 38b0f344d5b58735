package drive

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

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
)

// recordSample is the state of a result.RecordSample between SampleRecords and ResampleRecords.
type recordSample struct {
	result.RecordSample
	found, fresh []uint64
	fates        map[uint64]*keyFate // has an entry for each key of both samples; lanes change only the values
}

// keyFate is what the workload has done to a sampled record, or seen of it.
type keyFate struct{ isDeleted, wasMissed atomic.Bool }

// SampleRecords reads a random sample of the loaded records, whatever their values are. It must precede the Run.
func (d *Driver) SampleRecords(ctx context.Context) {
	n := d.records.size.Load()
	if n == 0 || !d.cfg.Workload.UsesRecords() || d.cfg.Replay != nil { // a trace has deletes and TTLs of its own
		return
	}

	s := &recordSample{Records: int64(n), fates: map[uint64]*keyFate{}}
	size := min(n, maxSampleKeys, 1+uint64(maxSampleBytes/max(d.sizeMoments.mean, 1)))
	order := keys.NewPermutation(n, d.cfg.Seed)
	chosen := make([]uint64, min(n, 2*size))
	for i := range chosen {
		chosen[i] = order.Map(uint64(i))
		s.fates[chosen[i]] = &keyFate{}
	}

	d.audit.sample, s.fresh = s, chosen[size:]
	s.Before, s.found = d.readSample(ctx, chosen[:size])
}

// ResampleRecords completes the sample after the Run.
func (d *Driver) ResampleRecords(ctx context.Context) result.RecordSample {
	s := d.audit.sample
	if s == nil {
		return result.RecordSample{}
	}

	for _, key := range s.found {
		if s.fates[key].wasMissed.Load() {
			s.Missed++
		}
	}

	isDeleted := func(key uint64) bool { return s.fates[key].isDeleted.Load() }
	s.Fresh, _ = d.readSample(ctx, slices.DeleteFunc(s.fresh, isDeleted))
	s.Again, _ = d.readSample(ctx, slices.DeleteFunc(s.found, isDeleted))
	if d.audit.mayHaveExpired(0, d.clock.Now()) { // the load began with the driver's clock
		s.Fresh, s.Again = result.ReadCount{}, result.ReadCount{}
	}
	return s.RecordSample
}

// readSample reads the given records, and returns those that exist.
func (d *Driver) readSample(ctx context.Context, list []uint64) (count result.ReadCount, found []uint64) {
	p := Pass{Op: target.Op{Kind: target.Read}, PipelineDepth: samplePipelineDepth, Visit: func(key uint64, r *target.Result) {
		count.Read++
		if r.Outcome != target.NotFound {
			count.Found++
			found = append(found, key)
		}
	}}
	if d.cfg.Workload.Fields > 0 {
		p.Op.Kind = target.ReadHash
	}

	if err := d.passOver(ctx, sampleTimeout, list, p); err != nil && count.Read == 0 {
		d.audit.sample.Err = err.Error()
	}
	return count, found
}

// noteDelete takes a record out of the sample, which may be nil. It must precede the request.
func (s *recordSample) noteDelete(key uint64) {
	if s != nil && s.fates[key] != nil {
		s.fates[key].isDeleted.Store(true)
	}
}

// noteMiss records that a read of the workload has not found a record.
func (s *recordSample) noteMiss(key uint64) {
	if f := s.fates[key]; f != nil && !f.isDeleted.Load() {
		f.wasMissed.Store(true)
	}
}
