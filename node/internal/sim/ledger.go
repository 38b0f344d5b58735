package sim

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

// conflictLedger records which version each write replaced. An acknowledged write that is not an
// ancestor of the final record was discarded by a merge. The ledger asserts that each discarded write,
// or a write that replaced it, is counted as a conflict. It also asserts that a merge counts at most
// one version of a record per merged replica.
//
// It observes every change of every store, and shares no state with the nodes.
type conflictLedger struct {
	d       *DataPlane
	records map[recordKey]*writeGraph
}

type recordKey struct {
	namespaceIndex int
	digest         record.Digest
}

// writeGraph is the graph of one record's writes. Each write points to the writes that it replaced.
type writeGraph struct {
	versions        map[versionID]*writeNode
	puts            map[uint64]*writeNode   // keyed by the write ID in the record's body
	conflictsByView map[cluster.ViewKey]int // the number of versions counted as conflicts, by View
	executedPuts    []executedPut
}

// executedPut says when a master stored a put or a delete. A put that its client resends may be executed several times.
type executedPut struct {
	write *writeNode
	view  cluster.ViewKey
	at    cluster.Instant
}

// writeNode is one write. It has several versions if its client resent it or its master executed it
// again.
type writeNode struct {
	replaced          []*writeNode
	isPut             bool // false for a delete, which has no write ID to match with an acknowledgement
	countedAsConflict bool
}

// versionID is the part of a version that stays the same when a merge raises its regime.
type versionID struct {
	stamp hlc.Stamp
	node  cluster.NodeID
}

func versionIDOf(v record.Version) versionID { return versionID{v.Stamp, v.Node} }

func newConflictLedger(d *DataPlane) *conflictLedger {
	return &conflictLedger{d: d, records: map[recordKey]*writeGraph{}}
}

func (l *conflictLedger) graphOf(nsIndex int, d *record.Digest) *writeGraph {
	at := recordKey{nsIndex, *d}
	p := l.records[at]
	if p == nil {
		p = &writeGraph{versions: map[versionID]*writeNode{}, puts: map[uint64]*writeNode{}, conflictsByView: map[cluster.ViewKey]int{}}
		l.records[at] = p
	}
	return p
}

// storedVersion is the state of a record in a store.
type storedVersion struct {
	meta   record.Meta
	body   []byte
	exists bool
}

// recordStoredVersion records that a store has replaced old with v. isOriginal is true if the node executed the
// write itself, and false if it received v from another replica.
func (l *conflictLedger) recordStoredVersion(s *namespace, d *record.Digest, isOriginal bool, old, v storedVersion) {
	p, id := l.graphOf(s.id, d), versionIDOf(v.meta.Version)
	x := p.versions[id]
	if x == nil && !v.meta.Tombstone {
		x = p.puts[writeID(v.body)]
	}
	if x == nil {
		x = &writeNode{isPut: !v.meta.Tombstone}
	}
	p.versions[id] = x
	if !v.meta.Tombstone {
		p.puts[writeID(v.body)] = x
	}
	if isOriginal {
		p.executedPuts = append(p.executedPuts, executedPut{x, s.CommittedPlan().View.Key, l.d.World.now})
	}
	if was := p.versions[versionIDOf(old.meta.Version)]; isOriginal && old.exists && was != x {
		x.replaced = append(x.replaced, was)
	}
}

// recordConflict records that a node has counted a version as discarded.
func (l *conflictLedger) recordConflict(s *namespace, d *record.Digest, v record.Version) {
	p := l.graphOf(s.id, d)
	x := p.versions[versionIDOf(v)]
	if x == nil {
		l.d.World.fail("node%d counted a conflict for a version that no node stored: %+v", s.p.n.ID, v)
		return
	}
	x.countedAsConflict = true
	if x.isPut {
		l.d.Stats.CountedConflicts++
	}
	key, maxConflicts := s.CommittedPlan().View.Key, len(s.partitionPlan(d.Partition()).Duplicates)
	p.conflictsByView[key]++
	if p.conflictsByView[key] > maxConflicts {
		l.d.World.fail("node%d counted %d conflicts for one record in one view, but the master merges only %d replicas",
			s.p.n.ID, p.conflictsByView[key], maxConflicts)
	}
}

// check asserts that nodes counted the discarded writes as conflicts. Call it when all replicas are identical.
func (l *conflictLedger) check() {
	// A purge of tombstones may just be changing the view, and a record without a master would seem discarded.
	lacksMaster := func(k *testKey) bool { return l.d.masterNamespace(k.namespaceIndex, k.pid()) == nil }
	if l.d.Await("a master for each key", 5*time.Second, func() bool { return !slices.ContainsFunc(l.d.keys, lacksMaster) }) != nil {
		return
	}

	for _, k := range l.d.keys {
		p := l.graphOf(k.namespaceIndex, &k.digest)
		for _, w := range l.discardedWrites(k, p) {
			l.d.Stats.Discarded++
			if !p.isCounted(p.puts[w.id]) {
				l.d.World.fail("key %d of partition %d: a merge discarded %v, but no conflict was counted for it or for a write that replaced it",
					k.index, k.pid(), w)
			}
		}
	}
}

// discardedWrites returns the acknowledged writes of a key that merges have discarded. Of a chain of
// writes that replaced each other, it returns only the last.
func (l *conflictLedger) discardedWrites(k *testKey, p *writeGraph) []*write {
	for _, w := range k.writes {
		p.linkCoalescedRetry(w)
	}

	gone := map[*writeNode]bool{} // the ancestors of the final record and of discarded writes
	if m, ok := l.d.masterMeta(k); ok {
		p.versions[versionIDOf(m.Version)].addAncestors(gone)
	}
	for _, x := range p.versions {
		// After a tombstone is purged, the next write has no link to the delete. So no delete or its ancestors
		// count as discarded.
		if l.d.cfg.PurgeTombstones && !x.isPut {
			x.addAncestors(gone)
		}
	}

	list := slices.DeleteFunc(slices.Clone(k.writes), func(w *write) bool {
		return !w.acked || w.removesRecord || gone[p.puts[w.id]] || l.checkCoalesced(k, p, w)
	})
	for _, w := range list {
		for _, o := range p.puts[w.id].replaced {
			o.addAncestors(gone)
		}
	}
	return slices.DeleteFunc(list, func(w *write) bool { return gone[p.puts[w.id]] })
}

// checkCoalesced reports whether the acknowledged put w never reached a store. Such a put must have been
// coalesced with a concurrent delete, or with a concurrent put that was stored; otherwise checkCoalesced fails the run.
func (l *conflictLedger) checkCoalesced(k *testKey, p *writeGraph, w *write) bool {
	if p.puts[w.id] != nil {
		return false
	}
	replaces := func(o *write) bool {
		o = cmp.Or(o.beforeMerge, o)
		return (o.removesRecord || p.puts[o.id] != nil) && o.start <= w.end && !o.precedes(w)
	}
	if !slices.ContainsFunc(k.writes, replaces) {
		l.d.World.fail("key %d of partition %d: %v was never stored, and no concurrent write replaced it", k.index, k.pid(), w)
	}
	return true
}

// linkCoalescedRetry records which write has replaced w, if the acknowledged attempt of w was coalesced with that write. No
// store shows this: only an earlier attempt of w was stored, by a master that was cut off and never acknowledged it.
func (g *writeGraph) linkCoalescedRetry(w *write) {
	own := g.puts[w.id]
	if own == nil || !w.acked || w.sendCount < 2 {
		return
	}

	var last *writeNode
	for _, e := range g.executedPuts {
		if e.view != w.view || e.at < w.start || e.at > w.end {
			continue
		}
		if e.write == own {
			return
		}
		last = e.write
	}
	if last != nil {
		last.replaced = append(last.replaced, own)
	}
}

// addAncestors adds n and all its ancestors to the set.
func (n *writeNode) addAncestors(to map[*writeNode]bool) {
	if to[n] {
		return
	}
	to[n] = true
	for _, o := range n.replaced {
		o.addAncestors(to)
	}
}

// isCounted reports whether x or one of its descendants was counted as a conflict.
func (g *writeGraph) isCounted(x *writeNode) bool {
	for _, y := range g.versions {
		line := map[*writeNode]bool{}
		if y.countedAsConflict {
			y.addAncestors(line)
		}
		if line[x] {
			return true
		}
	}
	return false
}
