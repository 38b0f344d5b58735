package partition

import (
	"iter"
	"math/bits"
	"slices"

	"headroom/node/cluster"
)

// placement chooses the replicas of each partition among the active members, and
// then the master among the replicas. The other replicas follow it by rank.
//
// Replicas are chosen by deferred acceptance: each partition takes the best
// members of its row; a member with more than its share refuses those that
// rank it lowest, which then take their next best. Who is refused depends
// on scores only, not on the order of partitions, so a change of membership
// ripples little: see TestMovementStaysNearTheLeast for the measured overhead.
type placement struct {
	rank   *ranking
	order  candidates
	n, rf  int // rf counts active members only
	active int
	racks  []int // dense number of the rack per member, or of the site if all members name one
	sizes  []int // active members per rack, or site
	inner  []int // dense number of the rack per member, if sites count; else nil
	need   []int // need[l]: replicas that racks with up to l+1 copies each can take, at most rf
	share  []int // per member: copies it may hold before it refuses

	// activeWitness is set if a witness is not quiesced, which an older release can announce. A
	// partition may then get too few members, and the shortcuts would change the table.
	activeWitness bool

	chosen  []uint16 // rf per partition
	copies  []int    // per member
	holds   []bitset // per member: the partitions for which it is chosen
	refused []bitset // per member: the partitions that it refused
}

// bitset is a set of partitions.
type bitset [cluster.Partitions / 64]uint64

func (b *bitset) has(p int) bool { return b[uint(p)/64]&(1<<(uint(p)%64)) != 0 }
func (b *bitset) add(p int)      { b[uint(p)/64] |= 1 << (uint(p) % 64) }
func (b *bitset) remove(p int)   { b[uint(p)/64] &^= 1 << (uint(p) % 64) }

// all yields the partitions in ascending order.
func (b *bitset) all(yield func(p int) bool) {
	for i, word := range b {
		for ; word != 0; word &= word - 1 {
			if !yield(i*64 + bits.TrailingZeros64(word)) {
				return
			}
		}
	}
}

func newPlacement(rank *ranking, order candidates, rf int) *placement {
	n := len(rank.members)
	pl := &placement{
		rank: rank, order: order, n: n, rf: rf, active: rank.active,
		share: make([]int, n), copies: make([]int, n),
		chosen: make([]uint16, cluster.Partitions*rf),
		holds:  make([]bitset, n), refused: make([]bitset, n),
	}
	pl.activeWitness = slices.ContainsFunc(rank.members, func(m cluster.Member) bool { return m.Rack.Witness() && !m.Quiesced })
	pl.numberRacks()
	for level := 1; len(pl.need) == 0 || pl.need[len(pl.need)-1] < rf; level++ {
		sum := 0
		for _, size := range pl.sizes {
			sum += min(size, level)
		}
		pl.need = append(pl.need, min(sum, rf))
	}
	pl.setShares()
	return pl
}

// numberRacks gives each named rack and each active member without one a number. If
// every member names its site, sites take the place of racks, and racks count within
// them.
func (pl *placement) numberRacks() {
	sited := !slices.ContainsFunc(pl.rank.members, func(m cluster.Member) bool { return m.Rack.Site() == 0 })
	if !sited {
		pl.racks, pl.sizes = pl.number(func(r cluster.RackID) uint32 { return uint32(r) })
		return
	}
	pl.racks, pl.sizes = pl.number(func(r cluster.RackID) uint32 { return uint32(r.Site()) })
	pl.inner, _ = pl.number(func(r cluster.RackID) uint32 {
		if r.Number() == 0 {
			return 0
		}
		return uint32(r)
	})
}

// number gives members of the same name the same number; zero names none.
func (pl *placement) number(name func(r cluster.RackID) uint32) (of, sizes []int) {
	names := make([]uint32, 0, pl.n)
	of = make([]int, pl.n)
	for i, m := range pl.rank.members {
		if m.Quiesced {
			continue
		}
		at := -1
		if name(m.Rack) != 0 {
			at = slices.Index(names, name(m.Rack))
		}
		if at < 0 {
			at = len(names)
			names = append(names, name(m.Rack))
			sizes = append(sizes, 0)
		}
		of[i] = at
		sizes[at]++
	}
	return of, sizes
}

// setShares divides the copies evenly among the active members, except where
// the racks force a rack to more or bar it from as many: the others share what
// is left.
func (pl *placement) setShares() {
	fixed, left, members := pl.forcedRacks()
	for i, m := range pl.rank.members {
		if m.Quiesced {
			continue
		}
		if r := pl.racks[i]; fixed[r] != 0 {
			pl.share[i] = (fixed[r] + pl.sizes[r] - 1) / pl.sizes[r]
		} else {
			pl.share[i] = (left + members - 1) / members
		}
	}
}

// forcedRacks returns the copies of each rack that cannot have an even share,
// 0 for the others, and how many copies and members those others have. Racks
// that are off by more, on the one side or the other, settle first, until the
// rest can share evenly.
func (pl *placement) forcedRacks() (fixed []int, left, members int) {
	levels := len(pl.need)
	fixed, left, members = make([]int, len(pl.sizes)), cluster.Partitions*pl.rf, pl.active
	for {
		var over, under int // scaled by members
		for r, size := range pl.sizes {
			if fixed[r] == 0 {
				over += max(size*left-pl.rackMost(size, levels)*members, 0)
				under += max(pl.rackMost(size, levels-1)*members-size*left, 0)
			}
		}
		if over == 0 && under == 0 {
			return fixed, left, members
		}
		evenLeft, evenMembers := left, members
		for r, size := range pl.sizes {
			most, least := pl.rackMost(size, levels), pl.rackMost(size, levels-1)
			switch {
			case fixed[r] != 0:
				continue
			case over >= under && size*evenLeft > most*evenMembers:
				fixed[r] = most
			case over < under && size*evenLeft < least*evenMembers:
				fixed[r] = least
			default:
				continue
			}
			left, members = left-fixed[r], members-size
		}
	}
}

// rackMost is how many copies a rack of that many members holds if it takes
// each partition up to level times.
func (pl *placement) rackMost(size, level int) int { return min(size, level) * cluster.Partitions }

func (pl *placement) run() {
	for p := range cluster.Partitions {
		pl.choose(p)
	}
	pl.refuse()
	pl.level()
	newMasters(pl).run()
}

func (pl *placement) replicas(p int) []uint16 { return pl.chosen[p*pl.rf : (p+1)*pl.rf] }

// choose takes the best rf active members of the row that did not refuse p,
// at most one per rack, then at most two, and so on; where refusals leave a
// rack level short, refusing members are taken after all: racks come first.
func (pl *placement) choose(p int) {
	set, row := pl.replicas(p)[:0], pl.order.row(p)
	for level, need := range pl.need {
		for _, pass := range passes {
			for i := 0; i < len(row) && len(set) < need; i++ {
				m := pl.order.member[row[i]]
				if m == Nobody || !pass.forced && pl.refused[m].has(p) || slices.Contains(set, m) || pl.inRack(set, m) > level || pass.apart && pl.besides(set, m) {
					continue
				}
				set = append(set, m)
			}
		}
	}
	for _, m := range set {
		pl.hold(p, m)
	}
}

// hold and release count a copy of p on member m.
func (pl *placement) hold(p int, m uint16) {
	pl.copies[m]++
	pl.holds[m].add(p)
}

func (pl *placement) release(p int, m uint16) {
	pl.copies[m]--
	pl.holds[m].remove(p)
}

// heldBy yields the partitions for which member m is chosen, in ascending order.
func (pl *placement) heldBy(m uint16) iter.Seq[int] {
	return func(yield func(p int) bool) {
		if !pl.activeWitness {
			pl.holds[m].all(yield)
			return
		}
		for i, chosen := range pl.chosen {
			if chosen == m && !yield(i/pl.rf) {
				return
			}
		}
	}
}

// pass is one way to go through the members that may take a copy.
type pass struct {
	apart  bool // only those in other racks of a site than the copies so far
	forced bool // also those that refused
}

// passes are tried in this order. Without sites the first two take all.
var passes = []pass{{apart: true}, {apart: true, forced: true}, {}, {forced: true}}

// besides reports whether sites count, and another of set is in m's rack.
func (pl *placement) besides(set []uint16, m uint16) bool {
	return pl.inner != nil && slices.ContainsFunc(set, func(o uint16) bool { return o != m && pl.inner[o] == pl.inner[m] })
}

// inRack counts the members of set in m's rack, or site.
func (pl *placement) inRack(set []uint16, m uint16) int {
	n := 0
	for _, o := range set {
		if pl.racks[o] == pl.racks[m] {
			n++
		}
	}
	return n
}

// refuseRounds bounds deferred acceptance. It ends before when fewer copies
// than half the members are above their share: the last free places lie at the
// end of long chains, and level finds them directly.
const refuseRounds = 32

// holding is one copy of a member, with what it loses by giving it up.
type holding struct {
	loss int64
	pid  int
}

// refuse lets every member with more than its share refuse the partitions
// that rank it lowest, until few are too many or the rounds are over.
func (pl *placement) refuse() {
	var list []holding
	for range refuseRounds {
		total := 0
		for m, c := range pl.copies {
			total += max(c-pl.share[m], 0)
		}
		if total*2 < pl.active {
			return
		}
		var again bitset
		for m, c := range pl.copies {
			excess, scorer := c-pl.share[m], pl.rank.scorers[m]
			if excess <= 0 {
				continue
			}
			list = list[:0]
			for p := range pl.heldBy(uint16(m)) {
				if !pl.refused[m].has(p) {
					list = keepLeast(list, excess, holding{int64(scorer.score(p) &^ activeBit), p})
				}
			}
			for _, h := range list {
				pl.refused[m].add(h.pid)
				again.add(h.pid)
			}
		}
		for p := range again.all {
			for _, m := range pl.replicas(p) {
				pl.release(p, m)
			}
			pl.choose(p)
		}
	}
}

// keepLeast inserts h into list, sorted by loss, and keeps at most k.
func keepLeast(list []holding, k int, h holding) []holding {
	if len(list) == k {
		if h.loss >= list[k-1].loss {
			return list
		}
		list = list[:k-1]
	}
	at := len(list)
	for list = append(list, h); at > 0 && list[at-1].loss >= h.loss; at-- {
		list[at] = list[at-1]
	}
	list[at] = h
	return list
}

// level moves the single copies that deferred acceptance left over: members
// above their share shed, then the emptiest are fed, until two members differ
// by at most one or the racks allow no more. Each move lowers the sum of
// squared counts, so it ends; there is about one per member to do.
func (pl *placement) level() {
	for m := range pl.n {
		for pl.copies[m] > pl.share[m] && pl.shed(uint16(m)) {
		}
	}
	stuck := make([]bool, pl.n)
	for {
		to, most := -1, 0
		for m, c := range pl.copies {
			if pl.rank.members[m].Quiesced {
				continue
			}
			most = max(most, c)
			if !stuck[m] && (to < 0 || c < pl.copies[to]) {
				to = m
			}
		}
		if to < 0 || most-pl.copies[to] < 2 {
			return
		}
		stuck[to] = !pl.feed(uint16(to))
	}
}

// shed moves the copy that ranks from lowest to the best ranked member below
// its share. It reports whether there was one.
func (pl *placement) shed(from uint16) bool {
	best, least := move{pid: -1}, uint64(0)
	for p := range pl.heldBy(from) {
		score := pl.rank.score(p, from)
		if best.pid >= 0 && score >= least {
			continue
		}
		for _, entry := range pl.order.row(p) {
			to := pl.order.member[entry]
			if mv := (move{p, from, to}); to != Nobody && pl.copies[to] < pl.share[to] && pl.allowed(mv) {
				best, least = mv, score
				break
			}
		}
	}
	return pl.apply(best)
}

// feed moves a copy to the member to from one with at least two more: of the
// partition that ranks to highest. It reports whether there was one.
func (pl *placement) feed(to uint16) bool {
	if !pl.activeWitness && !pl.hasDonor(to) {
		return false
	}
	best, most := move{pid: -1}, uint64(0)
	scorer := pl.rank.scorers[to]
	for p := range cluster.Partitions {
		score := scorer.score(p)
		if score <= most {
			continue
		}
		for _, from := range pl.replicas(p) {
			if mv := (move{p, from, to}); pl.copies[from]-pl.copies[to] >= 2 && pl.allowed(mv) {
				best, most = mv, score
			}
		}
	}
	return pl.apply(best)
}

// hasDonor reports whether some member may be able to feed to. A rack that holds as many
// copies as the rack rule allows can only move copies within itself.
func (pl *placement) hasDonor(to uint16) bool {
	rack, held, outside := pl.racks[to], 0, false
	for m, c := range pl.copies {
		richer := c-pl.copies[to] >= 2
		switch {
		case pl.racks[m] != rack:
			outside = outside || richer
		case richer:
			return true
		default:
			held += c
		}
	}
	return outside && held < pl.rackMost(pl.sizes[rack], len(pl.need))
}

// move replaces one replica of a partition by another member.
type move struct {
	pid      int
	from, to uint16
}

// allowed reports whether the move keeps the replicas distinct and breaks no
// rack rule.
func (pl *placement) allowed(mv move) bool {
	set := pl.replicas(mv.pid)
	return !slices.Contains(set, mv.to) && (pl.besides(set, mv.from) || !pl.besides(set, mv.to)) &&
		(pl.racks[mv.from] == pl.racks[mv.to] || pl.inRack(set, mv.to) < pl.inRack(set, mv.from))
}

func (pl *placement) apply(mv move) bool {
	if mv.pid < 0 {
		return false
	}
	set := pl.replicas(mv.pid)
	set[slices.Index(set, mv.from)] = mv.to
	pl.release(mv.pid, mv.from)
	pl.hold(mv.pid, mv.to)
	return true
}

// loss is how much lower p ranks to than from.
func (pl *placement) loss(p int, from, to uint16) int64 {
	return int64(pl.rank.score(p, from)&^activeBit) - int64(pl.rank.score(p, to)&^activeBit)
}
