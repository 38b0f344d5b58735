package sim

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

// ledger remembers which version each write replaced. So it knows which acknowledged
// writes merges have discarded: those from which the record that is left does not
// descend. It asserts
//   - that each of them is counted, or a write that replaced it;
//   - that a merge counts at most one version of a record for each copy that it takes
//     in.
//
// It sees every change of every store, and shares nothing with the nodes.
type ledger struct {
	d       *Data
	records map[recordOf]*pedigree
}

type recordOf struct {
	space  int
	digest record.Digest
}

// pedigree are the writes of one record.
type pedigree struct {
	versions map[ident]*descent
	puts     map[uint64]*descent     // by the id in their bodies
	merged   map[cluster.ViewKey]int // how many versions were counted in a View
}

// descent is one write. It is stored under several versions if its client sent it
// again, or its master ran it again.
type descent struct {
	upon    []*descent
	put     bool // not a delete, of which it is not known who was told
	counted bool
}

// ident is what stays of a version when a merge lifts it.
type ident struct {
	stamp hlc.Stamp
	node  cluster.NodeID
}

func identOf(v record.Version) ident { return ident{v.Stamp, v.Node} }

func newLedger(d *Data) *ledger { return &ledger{d: d, records: map[recordOf]*pedigree{}} }

func (l *ledger) of(space int, d *record.Digest) *pedigree {
	at := recordOf{space, *d}
	p := l.records[at]
	if p == nil {
		p = &pedigree{versions: map[ident]*descent{}, puts: map[uint64]*descent{}, merged: map[cluster.ViewKey]int{}}
		l.records[at] = p
	}
	return p
}

// stored notes that a store has v in place of old, written there or only copied.
func (l *ledger) stored(s *space, d *record.Digest, written bool, old, v version) {
	p, id := l.of(s.id, d), identOf(v.meta.Version)
	x := p.versions[id]
	if x == nil && !v.meta.Tombstone {
		x = p.puts[writeOf(v.body)]
	}
	if x == nil {
		x = &descent{put: !v.meta.Tombstone}
	}
	p.versions[id] = x
	if !v.meta.Tombstone {
		p.puts[writeOf(v.body)] = x
	}
	if was := p.versions[identOf(old.meta.Version)]; written && old.ok && was != x {
		x.upon = append(x.upon, was)
	}
}

// counts notes that a node counts a version as discarded.
func (l *ledger) counts(s *space, d *record.Digest, v record.Version) {
	p := l.of(s.id, d)
	x := p.versions[identOf(v)]
	if x == nil {
		l.d.W.fail("node%d counts a version that nobody stored: %+v", s.p.n.ID, v)
		return
	}
	x.counted = true
	if x.put {
		l.d.Stats.Counted++
	}
	key, most := s.Committed().View.Key, len(s.part(d.Partition()).Duplicates)
	if p.merged[key]++; p.merged[key] > most {
		l.d.W.fail("node%d counts %d versions of a record in one View, whose master takes in %d copies", s.p.n.ID, p.merged[key], most)
	}
}

// check asserts that what merges have discarded was counted, when all copies are
// equal.
func (l *ledger) check() {
	for _, k := range l.d.keys {
		p := l.of(k.space, &k.digest)
		for _, w := range l.discarded(k, p) {
			l.d.Stats.Discarded++
			if !p.counts(p.puts[w.id]) {
				l.d.W.fail("key %d of partition %d: %v was discarded, and neither it nor anything upon it is counted", k.index, k.pid(), w)
			}
		}
	}
}

// discarded lists the acknowledged writes of a key that merges have discarded. Of
// several that replaced each other it lists the last.
func (l *ledger) discarded(k *key, p *pedigree) []*write {
	gone := map[*descent]bool{} // what is left was written upon it, or another that was discarded
	if m, ok := l.d.left(k); ok {
		p.versions[identOf(m.Version)].line(gone)
	}
	list := slices.DeleteFunc(slices.Clone(k.writes), func(w *write) bool {
		return !w.acked || w.absent || gone[p.puts[w.id]] || l.coalesced(k, p, w)
	})
	for _, w := range list {
		for _, o := range p.puts[w.id].upon {
			o.line(gone)
		}
	}
	return slices.DeleteFunc(list, func(w *write) bool { return gone[p.puts[w.id]] })
}

// coalesced reports whether no store ever had the acknowledged put w. Then a concurrent put that
// was stored must have replaced it.
func (l *ledger) coalesced(k *key, p *pedigree, w *write) bool {
	if p.puts[w.id] != nil {
		return false
	}
	if !slices.ContainsFunc(k.writes, func(o *write) bool { return p.puts[o.id] != nil && o.start <= w.end && !o.before(w) }) {
		l.d.W.fail("key %d of partition %d: %v was never stored, and no concurrent put replaced it", k.index, k.pid(), w)
	}
	return true
}

// line adds x and all that it descends from.
func (x *descent) line(to map[*descent]bool) {
	if to[x] {
		return
	}
	to[x] = true
	for _, o := range x.upon {
		o.line(to)
	}
}

// counts reports whether x or a write upon it is counted.
func (p *pedigree) counts(x *descent) bool {
	for _, y := range p.versions {
		line := map[*descent]bool{}
		if y.counted {
			y.line(line)
		}
		if line[x] {
			return true
		}
	}
	return false
}
