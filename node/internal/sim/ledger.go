package sim

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

// ledger records which version each write replaced. It therefore knows the acknowledged writes that
// merges have discarded: those from which the final record does not descend. It asserts that each
// of them, or a write that replaced it, is counted as a conflict, and that a merge counts at most
// one version of a record per merged replica.
//
// It observes every change of every store, and shares no state with the nodes.
type ledger struct {
	d       *Data
	records map[recordKey]*writeGraph
}

type recordKey struct {
	space  int
	digest record.Digest
}

// writeGraph holds the writes of one record, and which replaced which.
type writeGraph struct {
	versions map[versionID]*writeNode
	puts     map[uint64]*writeNode   // by the id in their bodies
	merged   map[cluster.ViewKey]int // how many versions were counted in a View
}

// writeNode is one write. It has several versions if its client resent it or its master executed it
// again.
type writeNode struct {
	replaced []*writeNode
	put      bool // false for a delete, whose acknowledgement the ledger cannot trace
	counted  bool
}

// versionID is the part of a version that stays the same when a merge raises its regime.
type versionID struct {
	stamp hlc.Stamp
	node  cluster.NodeID
}

func versionIDOf(v record.Version) versionID { return versionID{v.Stamp, v.Node} }

func newLedger(d *Data) *ledger { return &ledger{d: d, records: map[recordKey]*writeGraph{}} }

func (l *ledger) of(space int, d *record.Digest) *writeGraph {
	at := recordKey{space, *d}
	p := l.records[at]
	if p == nil {
		p = &writeGraph{versions: map[versionID]*writeNode{}, puts: map[uint64]*writeNode{}, merged: map[cluster.ViewKey]int{}}
		l.records[at] = p
	}
	return p
}

// stored records that a store has replaced old with v. written distinguishes an original write from
// a replicated one.
func (l *ledger) stored(s *space, d *record.Digest, written bool, old, v version) {
	p, id := l.of(s.id, d), versionIDOf(v.meta.Version)
	x := p.versions[id]
	if x == nil && !v.meta.Tombstone {
		x = p.puts[writeID(v.body)]
	}
	if x == nil {
		x = &writeNode{put: !v.meta.Tombstone}
	}
	p.versions[id] = x
	if !v.meta.Tombstone {
		p.puts[writeID(v.body)] = x
	}
	if was := p.versions[versionIDOf(old.meta.Version)]; written && old.ok && was != x {
		x.replaced = append(x.replaced, was)
	}
}

// noteCounted records that a node has counted a version as discarded.
func (l *ledger) noteCounted(s *space, d *record.Digest, v record.Version) {
	p := l.of(s.id, d)
	x := p.versions[versionIDOf(v)]
	if x == nil {
		l.d.W.fail("node%d counted a conflict for a version that no node stored: %+v", s.p.n.ID, v)
		return
	}
	x.counted = true
	if x.put {
		l.d.Stats.Counted++
	}
	key, most := s.Committed().View.Key, len(s.part(d.Partition()).Duplicates)
	p.merged[key]++
	if p.merged[key] > most {
		l.d.W.fail("node%d counted %d conflicts for one record in one view, but the master merges only %d replicas",
			s.p.n.ID, p.merged[key], most)
	}
}

// check asserts that the discarded writes were counted. Call it when all replicas are identical.
func (l *ledger) check() {
	for _, k := range l.d.keys {
		p := l.of(k.space, &k.digest)
		for _, w := range l.discarded(k, p) {
			l.d.Stats.Discarded++
			if !p.isCounted(p.puts[w.id]) {
				l.d.W.fail("key %d of partition %d: a merge discarded %v, but no conflict was counted for it or for a write that replaced it",
					k.index, k.pid(), w)
			}
		}
	}
}

// discarded returns the acknowledged writes of a key that merges have discarded. Of a chain of
// writes that replaced each other, it returns only the last.
func (l *ledger) discarded(k *key, p *writeGraph) []*write {
	gone := map[*writeNode]bool{} // the ancestors of the final record and of discarded writes
	if m, ok := l.d.masterMeta(k); ok {
		p.versions[versionIDOf(m.Version)].addAncestors(gone)
	}
	list := slices.DeleteFunc(slices.Clone(k.writes), func(w *write) bool {
		return !w.acked || w.absent || gone[p.puts[w.id]] || l.coalesced(k, p, w)
	})
	for _, w := range list {
		for _, o := range p.puts[w.id].replaced {
			o.addAncestors(gone)
		}
	}
	return slices.DeleteFunc(list, func(w *write) bool { return gone[p.puts[w.id]] })
}

// coalesced reports whether no store ever had the acknowledged put w. Then a concurrent put that
// was stored must have replaced it.
func (l *ledger) coalesced(k *key, p *writeGraph, w *write) bool {
	if p.puts[w.id] != nil {
		return false
	}
	replaces := func(o *write) bool { return p.puts[o.id] != nil && o.start <= w.end && !o.before(w) }
	if !slices.ContainsFunc(k.writes, replaces) {
		l.d.W.fail("key %d of partition %d: %v was never stored, and no concurrent put replaced it", k.index, k.pid(), w)
	}
	return true
}

// addAncestors adds x and all its ancestors to the set.
func (x *writeNode) addAncestors(to map[*writeNode]bool) {
	if to[x] {
		return
	}
	to[x] = true
	for _, o := range x.replaced {
		o.addAncestors(to)
	}
}

// isCounted reports whether x or one of its descendants is counted.
func (p *writeGraph) isCounted(x *writeNode) bool {
	for _, y := range p.versions {
		line := map[*writeNode]bool{}
		if y.counted {
			y.addAncestors(line)
		}
		if line[x] {
			return true
		}
	}
	return false
}
