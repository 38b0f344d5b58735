package sim

import (
	"slices"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// scanTimeout is the time for which a scan retries a partition. Package client retries until its
// caller cancels.
const scanTimeout = 5 * opTimeout

// partitionScan scans one partition with route.PartitionScan. The history records the scan as one get for each key of
// the partition. A scan must visit every record that exists throughout the scan, so a key that it does not
// visit counts as "not found".
type partitionScan struct {
	c              *Client
	namespaceIndex int
	pid            int
	partitionSlot  int
	pageSize       int // the records per page
	startedAt      cluster.Instant
	pages          route.PartitionScan
	keys           []*testKey // all keys of the partition
	visited        map[*testKey]bool
	corruptKeys    []*testKey // the keys that are corrupt on all replicas
	backoffCount   uint8
	done           func()
}

// Scan reads all keys of a partition, pageSize records at a time. slot is an index in DataPlane.usedPartitions.
func (c *Client) Scan(nsIndex, slot, pageSize int, done func()) *partitionScan {
	c.unfinishedOps++
	s := &partitionScan{
		c:              c,
		namespaceIndex: nsIndex,
		pid:            c.d.usedPartitions[slot],
		partitionSlot:  slot,
		pageSize:       pageSize,
		startedAt:      c.d.World.now,
		visited:        map[*testKey]bool{},
		done:           done,
	}
	for _, k := range c.d.keys {
		if k.namespaceIndex == nsIndex && k.partitionSlot == slot {
			s.keys = append(s.keys, k)
		}
	}
	s.requestPage()
	return s
}

func (s *partitionScan) requestPage() {
	w := s.c.d.World
	if w.now.Sub(s.startedAt) > scanTimeout { // the visited keys are recorded, and nothing is known of the rest
		s.finish()
		return
	}
	m := s.c.masterOfPartition(s.namespaceIndex, s.pid)
	q := wire.Scan{Namespace: uint8(s.namespaceIndex), Partition: uint16(s.pid), Cursor: s.pages.Cursor(m), Max: uint16(s.pageSize)}
	if m == 0 || !s.c.submitTo(s.c.nodes[m], wire.KindScan, q.Append(nil), w.now.Add(opTimeout), s.handlePage) {
		s.retry()
	}
}

func (s *partitionScan) retry() {
	s.c.d.World.After(route.Backoff(s.backoffCount), s.requestPage)
	s.backoffCount++
}

// handlePage handles one page. r is nil if no reply arrived.
func (s *partitionScan) handlePage(r *wire.Reply) {
	p := wire.ScanReply{Status: wire.StatusTimeout, HasUnreadableFlags: true}
	if r != nil && !isRetryableOrTimeout(r.Status) {
		if err := p.Parse(r.Bins); err != nil {
			s.c.d.World.fail("invalid scan reply: %v", err)
			return
		}
	}
	if counts, _ := s.pages.HandleResponse(p.Status, p.Next); !counts {
		s.retry()
		return
	}

	for i := range p.Items {
		s.visit(&p.Items[i])
	}
	s.backoffCount = 0
	if !p.Done {
		s.requestPage()
		return
	}

	// A key that a complete scan has not returned counts as read and not found.
	for _, k := range s.keys {
		if !s.visited[k] {
			s.recordGet(k, wire.StatusNotFound, &wire.Reply{})
		}
	}
	s.c.d.Stats.Scans++
	s.finish()
}

func (s *partitionScan) visit(it *wire.ScanItem) {
	if slices.ContainsFunc(s.c.d.redisKeys, func(k *redisKey) bool { return k.digest == it.Digest }) {
		return // Redis keys have histories of their own
	}

	i := slices.IndexFunc(s.keys, func(k *testKey) bool { return k.digest == it.Digest })
	if i < 0 {
		s.c.d.World.fail("a scan of partition %d returned a record that no client wrote: %x", s.pid, it.Digest)
		return
	}
	k := s.keys[i]
	s.visited[k] = true
	if it.Unreadable {
		s.corruptKeys = append(s.corruptKeys, k)
		if !s.c.d.cfg.AllowDeviceFaults {
			s.c.d.World.fail("a scan reported key %d as corrupt, but no corruption was injected", k.index)
		}
		return
	}
	bins := record.Body(it.Body).RawBins()
	s.recordGet(k, wire.StatusOK, &wire.Reply{Generation: it.Generation, Expiry: it.Expiry, Bins: bins})
}

// recordGet records the scan's result for a key, as a get that started with the scan.
func (s *partitionScan) recordGet(k *testKey, st wire.Status, r *wire.Reply) {
	a := s.c.d.newOperation(k, opGet)
	a.start = s.startedAt
	s.c.d.recordOutcome(a, st, r)
}

func (s *partitionScan) finish() {
	s.c.unfinishedOps--
	s.done()
}
