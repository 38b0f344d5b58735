package dataset

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"headroom/loadgen/drive"
	"headroom/loadgen/target"
)

const (
	// cleanWindowKeys is the number of keys that Clean reads before it deletes the generator's data among them.
	cleanWindowKeys = 100_000
	// cleanGapKeys limits Clean's search beyond the known key range. Clean stops after this many consecutive keys that
	// hold none of the generator's data.
	cleanGapKeys = 10_000
)

// Removed is the result of Clean.
type Removed struct {
	Records, Counters int64
	CommandKeys       int64 // keys of command templates
	ForeignKeysKept   int64 // keys named like the generator's that hold other data
	KeysChecked       uint64
	ManifestDeleted   bool
}

// Exists reports whether the key space has a manifest.
func (s *Set) Exists() bool { return s.storedManifest.Format != "" }

// Shards returns the number of shards that loaded this data set, or zero if the load was not sharded.
func (s *Set) Shards() int { return s.storedManifest.Shards }

// Clean deletes the generator's records, counters and manifest. It reads each key first and
// keeps whatever the generator did not write. Without a manifest it checks at least the
// workload's keys. An interrupted Clean can be repeated.
func (s *Set) Clean(ctx context.Context) (r Removed, err error) {
	progress := s.cfg.Progress("clean")
	knownKeys := s.storedManifest.UsedKeyEnd
	if !s.Exists() {
		knownKeys = uint64(s.cfg.Workload.Records)
	}

	if data := s.storedManifest.Commands; data != nil {
		if r.CommandKeys, err = s.deleteCommandKeys(ctx, data.Keys, "clean"); err != nil {
			return r, err
		}
	}

	// Beyond the known keys, the search goes on while each window holds some of the generator's data.
	var counts keyCounts
	for foundData := true; foundData || r.KeysChecked <= knownKeys; {
		window := uint64(cleanGapKeys)
		if r.KeysChecked < knownKeys {
			window = min(cleanWindowKeys, knownKeys-r.KeysChecked)
		}

		removedBefore := r.Records + r.Counters
		if err := s.cleanRange(ctx, r.KeysChecked, window, &counts, &r); err != nil {
			return r, fmt.Errorf("clean %s: %w", s.cfg.Spec.DescribeKeySpace(), err)
		}
		foundData = r.Records+r.Counters > removedBefore
		r.KeysChecked += window

		if r.KeysChecked <= knownKeys {
			progress(drive.BulkProgress{Done: int64(r.KeysChecked), Total: int64(knownKeys)})
		}
	}

	// The manifest goes last, so that a repeated Clean still knows the keys.
	if r.ForeignKeysKept > 0 && s.lacksValueFile() {
		return r, errors.New("the records were written with --values, and only that file identifies them; add it with --values")
	}
	if s.manifestKeyTaken {
		r.ForeignKeysKept++
	}
	r.ManifestDeleted = s.Exists()
	if r.ManifestDeleted {
		err = s.deleteKeys(ctx, target.Delete, []uint64{target.ManifestKey})
	}
	return r, err
}

// cleanRange deletes the generator's data under the n keys that start at first.
func (s *Set) cleanRange(ctx context.Context, first, n uint64, counts *keyCounts, r *Removed) error {
	s.limitPipeline(ctx)

	var records, counters []uint64
	classifyKeys := func(kind target.Kind) error {
		visit := func(key uint64, res *target.Result) {
			switch s.classify(counts, key, kind, res) {
			case contentGenerated:
				records = append(records, key)
			case contentCounter:
				counters = append(counters, key)
			case contentForeign:
				r.ForeignKeysKept++
			}
		}
		return s.runPass(ctx, drive.Pass{Op: target.Op{Kind: kind}, Count: n, Key: consecutiveKeysFrom(first), Visit: visit})
	}
	if err := classifyKeys(s.readKind()); err != nil {
		return err
	}

	// Some targets keep counters under keys of their own, which need a second pass.
	deleteCounter := target.Delete
	if _, hasCounterKeys := s.cfg.Target.(target.CounterKeys); hasCounterKeys && s.counterKeyLimit(counts) > first {
		deleteCounter = target.DeleteCounter
		if err := classifyKeys(target.ReadCounter); err != nil {
			return err
		}
	}

	// A counter does not identify its writer, so one beyond the generator's keys counts as foreign.
	numFound, limit := len(counters), s.counterKeyLimit(counts)
	counters = slices.DeleteFunc(counters, func(key uint64) bool { return key >= limit })
	r.ForeignKeysKept += int64(numFound - len(counters))

	// Delete the counters first: without a manifest, only the contents of the records show that the generator wrote them.
	if err := s.deleteKeys(ctx, deleteCounter, counters); err != nil {
		return err
	}
	r.Counters += int64(len(counters))

	if err := s.deleteKeys(ctx, target.Delete, records); err != nil {
		return err
	}
	r.Records += int64(len(records))
	return nil
}

func (s *Set) deleteKeys(ctx context.Context, kind target.Kind, keys []uint64) error {
	return s.runPass(ctx, drive.Pass{Op: target.Op{Kind: kind}, Count: uint64(len(keys)), Key: func(i uint64) uint64 { return keys[i] }})
}
