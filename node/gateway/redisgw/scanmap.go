package redisgw

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/redis/resp"
)

// In cluster mode, a client scans each master that it knows. A partition that moves meanwhile could be skipped by both
// its old and its new owner. So a cursor fails once any partition has moved. A client that begins its scan of this node
// after the move may still have the old list of masters, so such a scan also covers the partitions that were handed over.

const (
	// slotMapLifetime is how long an active client may use an outdated slot map. Common clients refresh it that often.
	slotMapLifetime = time.Minute

	// Above its position, a cursor has a flag and scanMap.tag. All 53 bits fit a JavaScript number.
	withHandedOver = uint64(endCursor)
	tagShift       = 45

	errSlotsMoved resp.Error = "UNAVAILABLE slots have moved since the scan began; refresh the slot map, and scan all nodes again"
)

// scanMap is the state of SCAN for one assignment of partitions to members.
type scanMap struct {
	since      time.Time                // when the assignment began
	handedOver [cluster.Partitions]bool // the partitions that this node had during the latest series of moves
	tag        uint8                    // identifies the assignment among the last 256 that had a scan
	hasCursors atomic.Bool              // a client has received the tag
}

// newScanMap returns the scanMap of t, which follows old. old may be nil.
func newScanMap(t, old *topology, now time.Time) *scanMap {
	if old == nil { // the random tag rejects the cursors of an earlier process
		return &scanMap{since: now, tag: uint8(rand.Uint32())}
	}
	if t.owners == old.owners && slices.Equal(t.Members, old.Members) {
		return old.scans
	}

	m := &scanMap{since: now, tag: old.scans.tag}
	if old.scans.hasCursors.Load() {
		m.tag++
	}

	isSameSeries := now.Sub(old.scans.since) < slotMapLifetime
	hadKeys := len(old.Members) > 0 && !t.IsEmpty
	for p := range m.handedOver {
		m.handedOver[p] = (hadKeys && old.isOwn(p)) || (isSameSeries && old.scans.handedOver[p])
	}
	return m
}

// scope selects the partitions that a command lists or counts.
type scope func(partition int) bool

// ownScope returns the partitions that clients expect of this node now.
func (g *Gateway) ownScope() scope {
	if !g.cfg.ClusterMode {
		return func(int) bool { return true }
	}
	return g.topology.Load().isOwn
}

// scanScope returns the partitions of a SCAN with that cursor, and the upper bits of its next cursor.
func (w *worker) scanScope(c uint64) (_ scope, upperBits uint64, _ resp.Error) {
	if !w.gateway.cfg.ClusterMode {
		return w.gateway.ownScope(), 0, ""
	}

	t := w.gateway.topology.Load()
	m := t.scans
	m.hasCursors.Store(true)
	if c != 0 && c>>tagShift != uint64(m.tag) {
		return nil, 0, errSlotsMoved
	}

	// A client that has sent no key since the move has had no MOVED either.
	wasIdle := w.session.scansAtLastKey != m
	mayHaveOldMap := c == 0 && (wasIdle || time.Since(m.since) < slotMapLifetime)
	upperBits = uint64(m.tag) << tagShift
	if mayHaveOldMap || c&withHandedOver != 0 {
		return func(p int) bool { return t.isOwn(p) || m.handedOver[p] }, upperBits | withHandedOver, ""
	}
	return t.isOwn, upperBits, ""
}
