package dataset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/target"
	"headroom/node/wire"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	// numSizeQuantiles is the number of quantiles that represent the value sizes in the capacity estimate.
	numSizeQuantiles = 1000
	// capacityMargin multiplies the estimated space requirement. It covers the error of the estimate and the
	// uneven spread of keys.
	capacityMargin = 1.03
	// Before a run with inserts, at most max(records, minInsertsChecked) keys beyond the last record are
	// checked for other data.
	minInsertsChecked = 1_000_000
	// The number of inserts is random, so the expected number is increased by 10 % plus insertMargin.
	insertMargin   = 1000
	inspectTimeout = 10 * time.Second
	// watchInterval is how often the usage of a target with other data is polled.
	watchInterval = 250 * time.Millisecond
	// watchAheadIntervals is the number of polling intervals whose inserts must fit in the free space.
	watchAheadIntervals = 4
	// connectionBytes is the memory of an active connection to Redis: 20 KiB each for its request and reply buffers.
	connectionBytes = 40 << 10
	// shallowPipelineDepth is how many operations are in flight on a server that has no space for buffers.
	shallowPipelineDepth = 16
)

// keyContent classifies the content of a key.
type keyContent int

const (
	contentNone      keyContent = iota
	contentGenerated            // a value that the generator wrote
	contentCounter              // a number; see Set.counterKeyLimit for whether it is the generator's
	contentForeign
)

// keyCounts counts the keys of a range by their content.
type keyCounts struct {
	records, bytes, counters, foreign int64
	foreignKey                        uint64 // the first key found with other data, for error messages
	foreignKind                       target.Kind
	recordEnd                         uint64 // one more than the highest key of a record
	lastCounter                       uint64 // the highest key of a counter
}

// classify classifies the result of a read, and counts it in c.
func (s *Set) classify(c *keyCounts, key uint64, kind target.Kind, r *target.Result) keyContent {
	switch {
	case !exists(r):
		return contentNone
	case !r.ForeignData && (kind == target.ReadCounter || r.Outcome == target.NotFound):
		c.counters++
		c.lastCounter = max(c.lastCounter, key)
		return contentCounter
	}

	if size, isGenerated := drive.IsGeneratedRecord(key, r); isGenerated || s.isFileValue(key, r) {
		c.records++
		c.bytes += int64(size)
		c.recordEnd = max(c.recordEnd, key+1)
		return contentGenerated
	}

	c.foreign++
	if c.foreign == 1 {
		c.foreignKey, c.foreignKind = key, kind
	}
	return contentForeign
}

// isFileValue reports whether a read found a value that the generator wrote from a user's file. Such a value does not
// identify its writer, and may be a copy of the user's own records. The manifest must therefore claim the key too.
func (s *Set) isFileValue(key uint64, r *target.Result) bool {
	file := s.cfg.Workload.ValueFile
	return file != nil && key < s.storedManifest.FileValueKeyEnd && !r.ForeignData && file.Contains(r.Value)
}

// lacksValueFile reports whether the stored records came from a file of values that the workload does not have.
func (s *Set) lacksValueFile() bool {
	hash := s.storedManifest.ValuesSHA256
	return hash != "" && hash != s.cfg.Workload.ValuesSHA256
}

// counterKeyLimit returns the key below which counters are assumed to belong to the generator. A counter is a plain
// number and does not identify its writer, so the limit is the manifest's UsedKeyEnd. If the generator's records reach
// further, or a cache has evicted the manifest, the limit is the end of those records.
func (s *Set) counterKeyLimit(c *keyCounts) uint64 {
	if s.Exists() && !s.storedManifest.HasCounters {
		return 0
	}
	return max(s.storedManifest.UsedKeyEnd, c.recordEnd)
}

// rejectForeignData returns an error if the generator would overwrite other data.
func (s *Set) rejectForeignData(c *keyCounts) error {
	n := c.foreign
	key, kind := c.foreignKey, c.foreignKind // the example in the message
	atLeast := ""

	if end := s.counterKeyLimit(c); c.counters > 0 && c.lastCounter >= end {
		key, kind = c.lastCounter, target.ReadCounter
		if end == 0 {
			n += c.counters
		} else { // only the last counter is known to be beyond the limit
			n++
			atLeast = "at least "
		}
	}
	if s.manifestKeyTaken {
		n++
		key, kind = target.ManifestKey, target.Read
	}

	if n == 0 || s.cfg.Overwrite {
		return nil
	}
	if s.lacksValueFile() {
		return fmt.Errorf("refusing to write: %s holds %d records that may be the --values of an earlier run, or other data; "+
			"remove those of that run with 'headroom-loadgen clean --values FILE', or use --overwrite", s.cfg.Spec.DescribeKeySpace(), n)
	}
	return fmt.Errorf("refusing to write: %s holds other data under %s%d of the generator's keys, such as %s; "+
		"use --overwrite to destroy that data, or choose another --key-space", s.cfg.Spec.DescribeKeySpace(), atLeast, n, s.cfg.Spec.DescribeKey(key, kind))
}

// expectedOps returns how many of the expected operations are of the given kind.
func (s *Set) expectedOps(op workloads.Op) float64 {
	w := s.cfg.Workload
	share := w.Mix[op]
	for i := range w.Stages {
		share = max(share, w.Stages[i].Mix[op])
	}
	return math.Ceil(s.cfg.ExpectedOps * share / 100)
}

// claimKeySpace checks that the keys are free and that the data fits, then records in the manifest which keys are in
// use. Records with keys below loaded are assumed to belong to the generator, and are not read.
func (s *Set) claimKeySpace(ctx context.Context, loaded uint64) error {
	w := s.cfg.Workload
	inserts := s.expectedOps(workloads.Insert)
	if inserts > 0 {
		inserts += inserts/10 + insertMargin
	}
	checkedInserts := uint64(min(inserts, float64(max(w.Records, minInsertsChecked))))
	m := manifest{
		Format:            manifestFormat,
		dataSetProperties: s.properties(),
		LoadedKeyEnd:      loaded,
		Shards:            s.cfg.Shards,
		LargestValueSize:  s.driver.Config().Workload.ValueSize.String(),
		UsedKeyEnd:        max(s.storedManifest.UsedKeyEnd, uint64(w.Records)+checkedInserts),
		HasCounters:       s.storedManifest.HasCounters || w.IssuesOp(workloads.Operate),
		Commands:          s.storedManifest.Commands,
		FileValueKeyEnd:   s.storedManifest.FileValueKeyEnd,
	}
	if w.ValueFile != nil {
		m.FileValueKeyEnd = m.UsedKeyEnd
	}

	usage, inspectErr := s.inspectAllNodes(ctx)
	if errors.Is(inspectErr, wire.ErrTooOld) {
		return inspectErr
	}

	counts := &keyCounts{records: int64(loaded), bytes: int64(float64(loaded) * w.ValueSize.Mean())}
	s.pipelineDepth = pipelineDepth(usage)
	if inspectErr == nil && usage.Records > 0 {
		if err := s.precheckCapacity(usage); err != nil {
			return err
		}
	}

	// The keys are read unless the target is known to be empty.
	if inspectErr != nil || usage.Records > 0 {
		err := s.countKeys(ctx, counts, s.readKind(), loaded, m.UsedKeyEnd)
		if _, separate := s.cfg.Target.(target.CounterKeys); err == nil && separate && m.HasCounters {
			err = s.countKeys(ctx, counts, target.ReadCounter, 0, m.UsedKeyEnd)
		}
		if err != nil {
			return fmt.Errorf("check %s for other data: %w", s.cfg.Spec.DescribeKeySpace(), err)
		}
		usage, inspectErr = s.inspectAllNodes(ctx) // inspect again, because the reads made the target remove expired keys
	}
	if err := s.rejectForeignData(counts); err != nil {
		return err
	}

	if inspectErr != nil {
		s.capacityWarning = fmt.Sprintf("it was not checked whether the load evicts other data or stops writes: %v", inspectErr)
	} else if err := s.checkCapacity(usage, counts); err != nil {
		return err
	} else {
		s.cfg.Logf("the target holds %d other records", s.foreignRecords)
	}
	if s.capacityWarning != "" {
		s.cfg.Logf("warning: %s", s.capacityWarning)
	}

	m.HasCounters = m.HasCounters || counts.counters > 0
	s.countsBeforeLoad = *counts
	s.keySpaceClaimed = true
	return s.saveManifest(ctx, m)
}

// precheckCapacity checks the capacity before any key is read, because reads can make a full cache
// evict. It assumes that all records in the manifest's range are present and reusable. Without a
// manifest, it takes all records of the target for other data.
func (s *Set) precheckCapacity(in target.Inspection) error {
	c := keyCounts{records: min(int64(s.storedManifest.UsedKeyEnd), in.Records), bytes: math.MaxInt64}
	if s.storedManifest.HasCounters {
		c.counters = c.records
	}
	err := s.checkCapacity(in, &c)
	if err != nil && !s.Exists() {
		return fmt.Errorf("%w; if an earlier run left records without a manifest, 'headroom-loadgen clean' removes them", err)
	}
	return err
}

// pipelineDepth returns the drive.Pass.PipelineDepth for a target. It is small if a server has less free
// memory than its connection buffers may need.
func pipelineDepth(in target.Inspection) int {
	if slices.ContainsFunc(in.Limits, func(l target.Limit) bool { return l.Reserve > 0 && l.Used > l.Max }) {
		return shallowPipelineDepth
	}
	return 0
}

// limitPipeline adapts the following passes to the target's free memory.
func (s *Set) limitPipeline(ctx context.Context) {
	if _, buffers := s.cfg.Target.(target.ReplyLimiter); buffers {
		in, _ := s.inspect(ctx) // an unknown limit leaves the default
		s.pipelineDepth = pipelineDepth(in)
	}
}

// countKeys adds the keys from first up to end to the counts in c.
func (s *Set) countKeys(ctx context.Context, c *keyCounts, kind target.Kind, first, end uint64) error {
	return s.runPass(ctx, drive.Pass{Op: target.Op{Kind: kind}, Count: end - min(first, end), Key: consecutiveKeysFrom(first),
		Progress: s.cfg.Progress("check"),
		Visit:    func(key uint64, r *target.Result) { s.classify(c, key, kind, r) }})
}

func (s *Set) inspect(ctx context.Context) (target.Inspection, error) {
	t, ok := s.cfg.Target.(target.Inspector)
	if !ok {
		return target.Inspection{}, errors.New("the target does not report its usage")
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	return t.Inspect(ctx)
}

// inspectAllNodes is like inspect, but also counts the records of the nodes that the target's address does not name.
func (s *Set) inspectAllNodes(ctx context.Context) (target.Inspection, error) {
	in, err := s.inspect(ctx)
	if err != nil || in.CountAll == nil {
		return in, err
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	all, err := in.CountAll(ctx)
	if err != nil { // the limits are still known, and can still protect the records that were counted
		s.cfg.Logf("warning: the records on other nodes were not counted: %v", err)
	}
	in.Records = max(in.Records, all)
	return in, nil
}

// spaceNeeded returns the space requirement of the given numbers of new records and counters, with a margin.
func (s *Set) spaceNeeded(records, counters float64) target.DataToAdd {
	return target.DataToAdd{
		Records:  capacityMargin * records,
		Sizes:    s.sizeQuantiles,
		Fields:   s.cfg.Workload.Fields,
		Counters: capacityMargin * counters,
		Expires:  s.cfg.Workload.TTL > 0,
	}
}

// checkCapacity rejects a load that would exceed a limit shared with other data, or exhaust a machine's
// memory.
func (s *Set) checkCapacity(usage target.Inspection, c *keyCounts) error {
	w := s.cfg.Workload
	own := c.records + c.counters
	if s.Exists() {
		own++ // the manifest
	}
	s.foreignRecords = max(0, usage.Records-own)
	s.protectsOtherData = false
	s.capacityWarning = ""

	// A record that is written again takes the place of the old one, unless it is larger.
	records := float64(w.Records) + s.expectedOps(workloads.Insert)
	replaced := min(float64(c.records), float64(c.bytes)/w.ValueSize.Mean(), records)
	newCounters := max(0, min(records, s.expectedOps(workloads.Operate))-float64(c.counters))
	toAdd := s.spaceNeeded(records-replaced, newCounters)

	for _, limit := range usage.Limits {
		other := s.foreignRecords + limit.OtherNamespaceRecords
		need := limit.BytesNeeded(toAdd)
		protectsOtherData := other > 0 && !s.cfg.IgnoreCapacity
		protectsMachine := limit.Effect == target.ExhaustsMemory && !s.cfg.IgnoreCapacity
		s.protectsOtherData = s.protectsOtherData || protectsOtherData
		s.protectsMachine = s.protectsMachine || protectsMachine
		if need == 0 || limit.Used+need <= limit.Max {
			continue
		}

		text := fmt.Sprintf("%s would %s: the workload needs about %s there, but %s",
			limit.Server, limit.Effect, formatBytes(need), limit.DescribeUse())
		if protectsOtherData {
			return fmt.Errorf("refusing to write: the target holds %d other records, and %s; "+
				"use --ignore-capacity to proceed anyway, or reduce the number of records", other, text)
		}

		// The machine is safe if another limit of the same server makes it evict or reject writes.
		stopsFirst := func(o target.Limit) bool {
			return o.Server == limit.Server && o.Effect != target.ExhaustsMemory && o.Used+o.BytesNeeded(toAdd) > o.Max
		}
		if protectsMachine && !slices.ContainsFunc(usage.Limits, stopsFirst) {
			return fmt.Errorf("refusing to write: %s; use --ignore-capacity to proceed anyway, or reduce the number of records", text)
		}
		s.capacityWarning = text
	}

	if usage.UnknownLimit != "" && s.foreignRecords > 0 {
		s.capacityWarning = "it could not be fully checked whether the load evicts other data or stops writes: " + usage.UnknownLimit
	}
	return nil
}

func formatBytes(bytes int64) string { return units.Bytes(bytes).Human() }

// GuardCapacity monitors a run of d. It extends the manifest's key range as records are inserted, and cancels the
// returned context before inserts or commands fill a target that holds other data. The caller must call stop after
// the run; it returns the reason for the cancellation, if there was one.
func (s *Set) GuardCapacity(ctx context.Context, d *drive.Driver) (_ context.Context, stop func() error) {
	stopCommands := func() error { return nil }
	if slices.ContainsFunc(s.cfg.Workload.IssuedCommands(), func(c workloads.Command) bool { return !c.ReadOnly }) {
		ctx, stopCommands = s.guardCommandUsage(ctx, d, false)
	}
	if !s.cfg.Workload.IssuesOp(workloads.Insert) && !s.cfg.Workload.IssuesOp(workloads.Operate) && d.Config().Replay == nil {
		return ctx, stopCommands
	}
	ctx, stopRecords := s.guardCapacity(ctx, d, false)
	return ctx, func() error { return cmp.Or(stopRecords(), stopCommands()) }
}

func (s *Set) guardCapacity(ctx context.Context, d *drive.Driver, loading bool) (_ context.Context, stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var fullErr error
	wg.Go(func() {
		defer cancel()
		tick := time.NewTicker(watchInterval)
		defer tick.Stop()
		records := uint64(s.cfg.Workload.Records)
		peak := uint64(0) // the most inserts in one watchInterval
		for last := max(records, d.NumKeys()); fullErr == nil; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}

			// The check assumes that inserts may continue at their highest rate so far.
			used := max(records, d.NumKeys())
			peak = max(peak, used-last)
			last = used
			fullErr = s.checkGrowth(ctx, float64(peak))

			// The manifest covers twice the inserts so far, so that it is rarely written.
			if m := &s.storedManifest; !loading && fullErr == nil && used > m.UsedKeyEnd {
				next := *m
				next.UsedKeyEnd = used + (used - records)
				_ = s.saveManifest(ctx, next) // tried again at the next tick; Clean also looks beyond the extent
			}
		}
	})

	return ctx, func() error {
		cancel()
		wg.Wait()
		return fullErr
	}
}

// checkGrowth returns an error if the next inserts would exceed a limit shared with other data. inserted is
// the highest number of inserts per watchInterval so far.
func (s *Set) checkGrowth(ctx context.Context, inserted float64) error {
	if !s.protectsOtherData && !s.protectsMachine {
		return nil
	}
	in, err := s.inspect(ctx)
	if err != nil {
		return nil // not an error, because the run may be measuring an outage
	}
	for _, l := range in.Limits {
		isGuarded := s.foreignRecords+l.OtherNamespaceRecords > 0 || l.Effect == target.ExhaustsMemory
		if isGuarded && l.Used+l.BytesNeeded(s.spaceNeeded(watchAheadIntervals*inserted, 0)) > l.Max {
			return s.stoppedError(l)
		}
	}
	return nil
}

// CheckWitnessSpace returns an error if n witness keys would exceed a limit that is shared with other data.
func (s *Set) CheckWitnessSpace(ctx context.Context, n int) error {
	in, err := s.inspect(ctx)
	if err != nil || s.cfg.IgnoreCapacity {
		return nil // as for a load, a target without statistics is not checked
	}

	// A workload that only reads has not counted the other data.
	other := s.foreignRecords
	if !s.keySpaceClaimed && s.storedManifest.Commands == nil {
		other = in.Records - int64(s.storedManifest.UsedKeyEnd) - s.numManifests()
	}
	for _, l := range in.Limits {
		need := l.BytesNeeded(target.DataToAdd{Records: float64(n), Sizes: []int{len(drive.WitnessValue)}, Expires: true})
		if max(other, 0)+l.OtherNamespaceRecords > 0 && l.Used+need > l.Max {
			return fmt.Errorf("%s holds other data, and %s of witness keys would make it %s (%s); free some space, or add --audit=false or --ignore-capacity",
				l.Server, formatBytes(need), l.Effect, l.Name)
		}
	}
	return nil
}

// CheckConnections returns an error if the buffers of the pool's connections would make a server evict other data.
func (s *Set) CheckConnections(ctx context.Context, pool target.Pool) error {
	if !s.protectsOtherData || pool.Connections == 0 {
		return nil
	}
	need := int64(pool.Connections) * (connectionBytes + int64(float64(pool.Pipeline)*s.cfg.Workload.ValueSize.Mean()))
	in, _ := s.inspect(ctx) // the load has already warned if inspection fails
	for _, l := range in.Limits {
		// Only a server with a reserve counts buffers as used memory. The connections may take half of that reserve.
		if l.Reserve > 0 && l.Used+need > l.Max+l.Reserve/2 {
			return fmt.Errorf("refusing to connect: the target holds %d other records, and %s would %s: %d connections need about %s, but %s; "+
				"use fewer --connections, or --ignore-capacity", s.foreignRecords, l.Server, l.Effect, pool.Connections, formatBytes(need), l.DescribeUse())
		}
	}
	return nil
}

func (s *Set) stoppedError(l target.Limit) error {
	if s.foreignRecords+l.OtherNamespaceRecords == 0 {
		return fmt.Errorf("stopped: %s is about to %s, as %s; use --ignore-capacity to proceed anyway", l.Server, l.Effect, l.DescribeUse())
	}
	return fmt.Errorf("stopped to protect %d other records: %s is about to %s, as %s; use --ignore-capacity to proceed anyway",
		s.foreignRecords+l.OtherNamespaceRecords, l.Server, l.Effect, l.DescribeUse())
}
