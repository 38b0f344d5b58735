package migrate

import (
	"math/bits"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

// leg is the exchange with one target of the merging or filling stage. It compares the bucket
// hashes, and lists the versions of the differing sub-buckets, a few at a time. It transfers the
// missing records of each list before it requests the next.
type leg struct {
	to    uint16          // the target
	mask  uint64          // the sub-buckets that differ and have not been listed yet
	queue []record.Digest // the records to send (filling) or to fetch (merging)

	sides *lineage.Sides // while merging, decides which versions conflict; nil if none can
	lifts []lift         // while merging, the local records that must be read and given a higher regime

	read    uint64 // the ID of the Read in flight, or zero
	blocked bool   // a read failed or a rewrite is pending; the job's timer resumes the leg

	// Filling only.
	rewrite []record.Digest // with strong consistency, records that only the receiver has, or has in a newer version
	scan    bool            // the receiver is empty: send everything
	cursor  uint64          // the position of the scan
	seq     uint32          // the sequence number of the last StepRecords
	unacked []sentBatch     // the unacknowledged messages, in order
	bytes   int             // the total size of unacked
}

// sentBatch is a Records message that the receiver has not acknowledged.
type sentBatch struct {
	m     *wire.Migrate
	bytes int
}

// beginLeg starts the exchange with j.targets[j.targetIndex].
func (c *Core) beginLeg(j *job) {
	j.leg = leg{to: j.targets[j.targetIndex]}
	if d := j.targetIndex - len(j.compare); j.stage == merging && d >= 0 {
		j.leg.sides = c.Sides(int(j.pid), d)
	}
	c.peers[j.leg.to].active++
	c.sendRequest(j, []uint16{j.leg.to}, &wire.Migrate{Step: wire.StepSummaryAsk})
}

// endLeg continues with the next target or stage. It adds a merged duplicate's lineage to the local
// one, which the merge of the next duplicate uses.
func (c *Core) endLeg(j *job) {
	if d := j.targetIndex - len(j.compare); j.stage == merging && d >= 0 && !planted.Is(planted.DuplicateNotRemembered) {
		c.report.Lineages[j.pid] = c.report.Lineages[j.pid].Merge(j.part.Lineages[1+d])
		c.changes++
	}
	p := &c.peers[j.leg.to]
	p.active--
	p.unacked -= j.leg.bytes
	c.setBytesLeft(j, j.size*int64(j.legsAfter()))
	j.leg = leg{}
	j.targetIndex++
	if j.targetIndex < len(j.targets) {
		if c.cfg.Strong && c.requeueIfResolved(j) {
			return
		}
		c.beginLeg(j)
		return
	}
	c.nextStage(j)
}

// legsAfter counts the legs that follow the current one.
func (j *job) legsAfter() int {
	n := max(len(j.targets)-j.targetIndex-1, 0)
	switch j.stage {
	case merging:
		return n + max(len(j.part.Replicas)-1, 0)
	case filling:
		return n
	}
	return 0
}

// workOne advances the most urgent leg that can advance, and returns the cost
// in records, zero if none can.
func (c *Core) workOne() int {
	for _, j := range c.active {
		if j.request != nil || j.stage != merging && j.stage != filling {
			continue
		}
		if j.leg.read != 0 || j.leg.blocked {
			continue
		}
		if moves := j.leg.scan || len(j.leg.queue) > 0; moves && !c.mayTransfer(j) {
			continue
		}
		if c.wantsRead(j) && c.legReads >= c.cfg.Reads {
			continue
		}
		return max(c.advance(j), 1)
	}
	return 0
}

// mayTransfer reports whether the rate limit and the send window allow j to transfer records.
func (c *Core) mayTransfer(j *job) bool {
	return c.limit.allows(c.now) && (j.stage == merging || c.peers[j.leg.to].unacked < c.cfg.Window)
}

// advance performs the next step of a leg that awaits no response, and returns its cost in records.
func (c *Core) advance(j *job) int {
	l := &j.leg
	to := []uint16{l.to}
	switch {
	case j.stage == filling && len(l.queue) > 0:
		return c.readQueue(j)
	case j.stage == filling && l.scan:
		return c.sendScan(j)
	case len(l.rewrite) > 0:
		c.sendRewritten(j)
	case len(l.queue) > 0:
		c.sendRequest(j, to, &wire.Migrate{Step: wire.StepFetch, Digests: l.queue[:min(len(l.queue), sliceRecords)]})
	case len(l.lifts) > 0:
		return c.readLifts(j)
	case l.mask != 0:
		c.sendRequest(j, to, &wire.Migrate{Step: wire.StepListAsk, Buckets: l.mask})
	case j.stage == filling:
		// StepFilled has the sequence number after the last StepRecords. The receiver accepts it
		// only if it has applied all earlier messages, so there is no need to wait for StepApplied.
		c.sendRequest(j, to, &wire.Migrate{Step: wire.StepFilled, Seq: l.seq + 1, Lineage: string(c.report.Lineages[j.pid])})
	default:
		c.endLeg(j)
	}
	return 1
}

// compareHashes records which sub-buckets differ.
func (c *Core) compareHashes(j *job, m *wire.Migrate) bool {
	var ours [wire.SubBuckets]uint64
	c.store.Summary(int(j.pid), &ours)
	empty := true
	for i, theirs := range m.Sums {
		empty = empty && theirs == 0
		if theirs != ours[i] {
			j.leg.mask |= 1 << i
		}
	}
	share := j.size * int64(bits.OnesCount64(j.leg.mask)) / wire.SubBuckets
	c.setBytesLeft(j, j.size*int64(j.legsAfter())+share)
	if j.stage == filling && empty && j.leg.mask != 0 {
		j.leg.scan, j.leg.mask = true, 0
	}
	return true
}

// compareList queues the records that one side lacks in the listed sub-buckets.
func (c *Core) compareList(j *job, m *wire.Migrate) bool {
	covered := m.Buckets & j.leg.mask
	if covered == 0 || covered != m.Buckets {
		return false
	}
	c.localVersions = c.localVersions[:0]
	for b := range wire.SubBuckets {
		if covered>>b&1 != 0 {
			c.localVersions = c.store.ListBucket(int(j.pid), b, c.localVersions)
		}
	}
	j.leg.mask &^= covered
	if j.stage == merging {
		c.queueMissing(j, c.localVersions, m.Versions)
	} else if c.cfg.Strong {
		c.queueStrong(j, c.localVersions, m.Versions)
	} else {
		j.leg.queue = appendNewer(j.leg.queue, c.localVersions, m.Versions)
	}
	return true
}

// appendNewer appends the digests of the records in a that b lacks or has in an older version.
func appendNewer(dst []record.Digest, a, b []wire.DigestVersion) []record.Digest {
	other := versions(b)
	for i := range a {
		if v, ok := other[a[i].Digest]; !ok || a[i].Version.Newer(v) {
			dst = append(dst, a[i].Digest)
		}
	}
	return dst
}

func versions(list []wire.DigestVersion) map[record.Digest]record.Version {
	m := make(map[record.Digest]record.Version, len(list))
	for i := range list {
		m[list[i].Digest] = list[i].Version
	}
	return m
}
