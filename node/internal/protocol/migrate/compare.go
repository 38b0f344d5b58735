package migrate

import (
	"cmp"
	"math"
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// A bucket of a large partition has up to 200,000 records, so the replicas compare a differing bucket recursively. The
// master divides it into ranges by its own records, and sends their hashes. The member returns the ranges that differ,
// and the master divides each into four. Versions are listed only for ranges of about two records.
//
// Both nodes read a bounded number of index entries for each message, and the member keeps no state. Records may change
// meanwhile. A write after the master has hashed a range reaches the write set by replication, and a write in flight
// only makes an equal range look different.
//
// The first ranges have 512 records. If 0.1 % of a partition's 500,000 records of 1 KiB have changed, the traffic is
// less than twice their size (go test -run CostsAtMost -v). The migration rate does not limit the comparison.

const (
	// defaultEntriesPerComparison is the default of Config.EntriesPerComparison.
	defaultEntriesPerComparison = 4096
	// seekCost is the cost of finding the start of a range, in index entries.
	seekCost = 16
	// maxMergedRanges bounds job.mergedRanges to 768 KiB.
	maxMergedRanges = 1 << 15
	// maxUnackedToCompare is the number of unacknowledged messages at which a comparison pauses. Each step may send only
	// one small record, so the window alone would let a retry resend thousands of messages at once.
	maxUnackedToCompare = 64
	// bucketWidth is the number of positions that a bucket hash covers.
	bucketWidth = wire.PositionEnd / wire.SubBuckets
)

// recordsAtLevel returns the number of the master's records in a range of the given level: 2, 8, 32, 128 or 512.
func recordsAtLevel(level uint8) int { return 2 << (2 * level) }

// levelFor returns the lowest level whose ranges hold the given number of records, or else the highest level.
func levelFor(records int) (level uint8) {
	for level < wire.MaxRangeLevel && recordsAtLevel(level) < records {
		level++
	}
	return level
}

// pendingRange is a range that the master has yet to compare, in pieces of the given level.
type pendingRange struct {
	wire.Range
	level uint8
}

// queueDifferingBuckets turns the differing buckets, given as one bit each, into pending ranges.
func (c *Core) queueDifferingBuckets(j *job, differing uint64) {
	tr := &j.transfer

	// Reuse the result of the merge; see rememberMergedRange. A list that has reached its limit may be incomplete.
	mergeFoundAll := j.stage == stageFilling && len(j.mergedRanges) > 0 && len(j.mergedRanges) < maxMergedRanges
	if mergeFoundAll && tr.targetMember == j.plan.Duplicates[0] && differing != 0 {
		slices.SortFunc(j.mergedRanges, func(a, b pendingRange) int { return cmp.Compare(a.First, b.First) })
		tr.pendingRanges = j.mergedRanges
		j.mergedRanges = nil
		return
	}

	// Each level costs a round trip, so start at the lowest one at which the seeks of the whole partition fit one request.
	level := levelFor(c.store.Partition(int(j.pid)).Records * seekCost / c.cfg.EntriesPerComparison)
	for b := range uint64(wire.SubBuckets) {
		if differing>>b&1 != 0 {
			bucket := wire.Range{First: b * bucketWidth, End: (b + 1) * bucketWidth}
			tr.pendingRanges = append(tr.pendingRanges, pendingRange{bucket, level})
		}
	}
}

// sendRangeHashes sends the hashes of the first pending ranges, and returns the cost in records.
func (c *Core) sendRangeHashes(j *job) int {
	tr := &j.transfer
	c.estimateBytesLeft(j)

	m := &wire.Migrate{Step: wire.StepCompare}
	entries := 0
	for len(tr.pendingRanges) > 0 && entries < c.cfg.EntriesPerComparison {
		rest := &tr.pendingRanges[0]
		piece := wire.HashedRange{Range: rest.Range, Level: rest.level}
		c.localVersions, piece.End = c.listRange(c.localVersions[:0], j.pid, piece, recordsAtLevel(piece.Level))
		piece.Level = min(piece.Level, levelFor(len(c.localVersions)))
		piece.Hash = hashVersions(c.localVersions)
		m.Ranges = append(m.Ranges, piece)
		entries += seekCost + len(c.localVersions)

		rest.First = piece.End
		if rest.First == rest.End {
			tr.pendingRanges = tr.pendingRanges[1:]
		}
	}

	c.sendRequest(j, []uint16{tr.targetMember}, m)

	// A full comparison of EntriesPerComparison entries uses up the work of one call, which is maxRecordsPerCall.
	return entries * maxRecordsPerCall / c.cfg.EntriesPerComparison
}

// estimateBytesLeft assumes that all records in the pending ranges must be transferred. The estimate therefore falls
// even while a comparison finds nothing.
func (c *Core) estimateBytesLeft(j *job) {
	replicas := float64(j.remainingTransfers())
	for _, r := range j.transfer.pendingRanges {
		replicas += float64(r.End-r.First) / wire.PositionEnd
	}
	c.setBytesLeft(j, int64(replicas*float64(j.replicaBytes)))
}

// sendDifferingRanges responds to a StepCompare. It stops early if this replica has far more records than the master's.
func (c *Core) sendDifferingRanges(to uint16, m *wire.Migrate) {
	response := &wire.Migrate{Step: wire.StepCompared, Seq: m.Seq}
	budget := 2 * c.cfg.EntriesPerComparison
	for _, r := range m.Ranges {
		if budget <= 0 {
			break
		}
		var listedTo uint64
		c.localVersions, listedTo = c.listRange(c.localVersions[:0], m.Partition, r, budget)
		budget -= seekCost + len(c.localVersions)

		// If this replica lacks most of a range, as a new one does, dividing the range saves nothing.
		lacksMost := listedTo == r.End && len(c.localVersions) <= recordsAtLevel(r.Level)/8
		switch {
		case listedTo == r.End && hashVersions(c.localVersions) == r.Hash: // equal ranges are omitted
		case r.Level == 0 || lacksMost:
			// Level 0 tells the master that the versions are listed. If the budget cut the list short, the master
			// requests the rest again.
			r.Level = 0
			r.End = listedTo
			response.Ranges = append(response.Ranges, r)
			response.Versions = append(response.Versions, c.localVersions...)
		default: // the master divides the range
			response.Ranges = append(response.Ranges, r)
		}
		response.ComparedTo = r.End
	}

	// A position cannot be divided, but only made-up digests put thousands of records at one.
	if len(response.Versions) > wire.MaxVersionsPerList {
		c.progress.RejectedMessages++
		return
	}
	c.send(to, m.Partition, response)
}

// handleDifferingRanges handles a StepCompared. It queues the records that differ in the listed ranges, and puts the
// unfinished ranges before all other pending ones. That keeps the pending ranges sorted and few.
func (c *Core) handleDifferingRanges(j *job, m *wire.Migrate) bool {
	requested := j.request.Ranges
	madeProgress := m.ComparedTo > requested[0].First && m.ComparedTo <= requested[len(requested)-1].End
	exceedsCompared := len(m.Ranges) > 0 && m.Ranges[len(m.Ranges)-1].End > m.ComparedTo
	if !madeProgress || exceedsCompared {
		return false
	}

	var unfinished []pendingRange
	c.localVersions = c.localVersions[:0]
	for _, r := range m.Ranges {
		if r.Level == 0 {
			before := len(c.localVersions)
			c.localVersions, _ = c.listRange(c.localVersions, j.pid, r, math.MaxInt)
			j.rememberMergedRange(pendingRange{r.Range, levelFor(len(c.localVersions) - before)})
		} else if !planted.Is(planted.DifferingRangeSkipped) {
			unfinished = append(unfinished, pendingRange{r.Range, r.Level - 1})
		}
	}
	if !c.restoreTombstones(j, c.localVersions, m.Versions) {
		return false
	}
	c.queueDifferences(j, c.localVersions, m.Versions)

	// The member may have stopped early. Ranges that it has not compared must not count as equal.
	for _, r := range requested {
		if r.End > m.ComparedTo {
			r.First = max(r.First, m.ComparedTo)
			unfinished = append(unfinished, pendingRange{r.Range, r.Level})
		}
	}
	j.transfer.pendingRanges = append(unfinished, j.transfer.pendingRanges...)
	return true
}

// rememberMergedRange records a range in which a duplicate differs. A node that returns is merged and then filled, and its
// fill needs to compare only these ranges. That does not hold if the master also merges the records of another replica.
func (j *job) rememberMergedRange(r pendingRange) {
	mergesOneDuplicate := j.stage == stageMerging && len(j.plan.Duplicates) == 1 && len(j.membersToCompare) == 0
	if mergesOneDuplicate && len(j.mergedRanges) < maxMergedRanges {
		j.mergedRanges = append(j.mergedRanges, r)
	}
}

// listRange appends the local versions in r to dst, until it has appended about limit. It returns the position up to which
// the list is complete.
func (c *Core) listRange(dst []wire.DigestVersion, pid uint16, r wire.HashedRange, limit int) ([]wire.DigestVersion, uint64) {
	listed := 0
	visit := func(d *record.Digest, m *record.Meta) {
		if uint64(d.Place()) < r.End {
			dst = append(dst, wire.DigestVersion{Digest: *d, Version: m.Version})
			listed++
		}
	}

	for cursor := r.First; ; {
		// A scan does not stop at r.End. Read the expected number of entries first, and then batches that double.
		expected := recordsAtLevel(r.Level)
		batch := min(max(expected-listed, listed-expected, 1), limit-listed)
		next, done := c.store.ScanMeta(int(pid), cursor, batch, visit)
		if done || next >= r.End {
			return dst, r.End
		}
		if listed >= limit {
			return dst, next
		}
		cursor = next
	}
}

func hashVersions(list []wire.DigestVersion) (hash uint64) {
	for i := range list {
		hash ^= storage.Fingerprint(&list[i].Digest, list[i].Version)
	}
	return hash
}
