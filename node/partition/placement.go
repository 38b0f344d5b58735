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
// Replicas are chosen by deferred acceptance (Gale-Shapley). Each partition takes the best members
// of its row. A member with more than its share rejects the partitions that rank it lowest, and
// those take their next best member. Rejections depend only on scores, not on the order of
// partitions, so a membership change moves few extra replicas. TestMovementStaysNearTheLeast
// measures how many.
type placement struct {
	rank   *ranking
	order  candidates
	n, rf  int // the number of members, and of replicas per partition on active members
	active int // the number of members that are not quiesced
	// racks numbers each member's failure domain, starting at zero. The domain is the site if all
	// members name one, and the rack otherwise. The methods say "rack" for both.
	racks []int
	sizes []int // by failure domain: the number of active members
	inner []int // by member: the number of its rack if the domains are sites; otherwise nil
	need  []int // need[l] is how many replicas fit with at most l+1 per rack, capped at rf
	share []int // by member: how many replicas it accepts before it rejects partitions

	// activeWitness is set if a witness is not quiesced, which an older release can announce. A
	// partition may then get too few members, and the shortcuts would change the table.
	activeWitness bool

	chosen       []uint16 // rf member indexes for each partition
	replicaCount []int    // by member: the number of its replicas
	holds        []bitset // per member: the partitions for which it is chosen
	rejected     []bitset // per member: the partitions that it rejected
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
		rank:         rank,
		order:        order,
		n:            n,
		rf:           rf,
		active:       rank.active,
		share:        make([]int, n),
		replicaCount: make([]int, n),
		chosen:       make([]uint16, cluster.Partitions*rf),
		holds:        make([]bitset, n),
		rejected:     make([]bitset, n),
	}
	pl.activeWitness = slices.ContainsFunc(rank.members, func(m cluster.Member) bool {
		return m.Rack.Witness() && !m.Quiesced
	})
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

// numberRacks numbers the racks. An active member without a rack is a rack of its own. If every
// member names its site, sites take the place of racks, and racks count within each site.
func (pl *placement) numberRacks() {
	sited := !slices.ContainsFunc(pl.rank.members, func(m cluster.Member) bool { return m.Rack.Site() == 0 })
	if !sited {
		pl.racks, pl.sizes = pl.groupMembers(func(r cluster.RackID) uint32 { return uint32(r) })
		return
	}
	pl.racks, pl.sizes = pl.groupMembers(func(r cluster.RackID) uint32 { return uint32(r.Site()) })
	pl.inner, _ = pl.groupMembers(func(r cluster.RackID) uint32 {
		if r.Number() == 0 {
			return 0
		}
		return uint32(r)
	})
}

// groupMembers numbers the groups of active members that have the same name, and returns each
// member's group and each group's size. A member whose name is zero is a group of its own.
func (pl *placement) groupMembers(name func(r cluster.RackID) uint32) (of, sizes []int) {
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

// setShares divides the replicas evenly among the active members. If the rack rule forces a rack to
// take more or fewer than that, the other racks share the remainder.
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

// forcedRacks returns the number of replicas of each rack that cannot have an even share (zero for
// the other racks), and the total replicas and members of the other racks. Each round fixes either
// the racks above their maximum or those below their minimum, whichever deviate more in total,
// until the rest can share evenly.
func (pl *placement) forcedRacks() (fixed []int, left, members int) {
	levels := len(pl.need)
	fixed, left, members = make([]int, len(pl.sizes)), cluster.Partitions*pl.rf, pl.active
	for {
		var over, under int // scaled by members
		for r, size := range pl.sizes {
			if fixed[r] == 0 {
				over += max(size*left-pl.rackCapacity(size, levels)*members, 0)
				under += max(pl.rackCapacity(size, levels-1)*members-size*left, 0)
			}
		}
		if over == 0 && under == 0 {
			return fixed, left, members
		}
		evenLeft, evenMembers := left, members
		for r, size := range pl.sizes {
			most, least := pl.rackCapacity(size, levels), pl.rackCapacity(size, levels-1)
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
			left -= fixed[r]
			members -= size
		}
	}
}

// rackCapacity returns how many replicas a rack of size members holds if it takes up to level
// replicas of each partition.
func (pl *placement) rackCapacity(size, level int) int { return min(size, level) * cluster.Partitions }

func (pl *placement) run() {
	for p := range cluster.Partitions {
		pl.choose(p)
	}
	pl.rejectExcess()
	pl.evenOut()
	newMasterBalancer(pl).run()
}

func (pl *placement) replicas(p int) []uint16 { return pl.chosen[p*pl.rf : (p+1)*pl.rf] }

// choose takes the best rf active members of the row that have not rejected p: at most one per
// rack, then at most two, and so on. The rack rule has priority, so if rejections leave a level
// incomplete, members that rejected p are taken anyway.
func (pl *placement) choose(p int) {
	set, row := pl.replicas(p)[:0], pl.order.row(p)
	for level, need := range pl.need {
		for _, pass := range passes {
			for i := 0; i < len(row) && len(set) < need; i++ {
				m := pl.order.member[row[i]]
				if m == NoMember || !pass.forced && pl.rejected[m].has(p) || slices.Contains(set, m) {
					continue
				}
				if pl.inRack(set, m) > level || pass.apart && pl.sharesInnerRack(set, m) {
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

// hold records a replica of p on member m, and release removes it.
func (pl *placement) hold(p int, m uint16) {
	pl.replicaCount[m]++
	pl.holds[m].add(p)
}

func (pl *placement) release(p int, m uint16) {
	pl.replicaCount[m]--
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

// pass is a filter for the members that may take a replica.
type pass struct {
	apart  bool // only members whose rack within the site has no replica yet
	forced bool // also members that rejected the partition
}

// passes are tried in this order. Without sites, the first two choose all replicas.
var passes = []pass{{apart: true}, {apart: true, forced: true}, {}, {forced: true}}

// sharesInnerRack reports whether the failure domains are sites and another member of set is in m's
// rack.
func (pl *placement) sharesInnerRack(set []uint16, m uint16) bool {
	return pl.inner != nil && slices.ContainsFunc(set, func(o uint16) bool {
		return o != m && pl.inner[o] == pl.inner[m]
	})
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

// maxRejectRounds bounds deferred acceptance. It ends earlier once there are fewer excess replicas
// than half the members: it would reach the last free slots only through long chains of rejections,
// whereas evenOut finds them directly.
const maxRejectRounds = 32

// holding is one replica of a member. loss is the member's score for the partition.
type holding struct {
	loss int64
	pid  int
}

// rejectExcess lets every member with more than its share reject the partitions that rank it
// lowest, until few excess replicas remain or maxRejectRounds is reached.
func (pl *placement) rejectExcess() {
	var list []holding
	for range maxRejectRounds {
		total := 0
		for m, c := range pl.replicaCount {
			total += max(c-pl.share[m], 0)
		}
		if total*2 < pl.active {
			return
		}
		var again bitset
		for m, c := range pl.replicaCount {
			excess, scorer := c-pl.share[m], pl.rank.scorers[m]
			if excess <= 0 {
				continue
			}
			list = list[:0]
			for p := range pl.heldBy(uint16(m)) {
				if !pl.rejected[m].has(p) {
					list = keepLeast(list, excess, holding{int64(scorer.score(p) &^ activeBit), p})
				}
			}
			for _, h := range list {
				pl.rejected[m].add(h.pid)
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

// evenOut moves the replicas that deferred acceptance left unbalanced, about one per member.
// Members above their share shed replicas first. The emptiest members then receive replicas until
// all counts differ by at most one, or the rack rule allows no more moves. Each move lowers the sum
// of the squared counts, so the loop terminates.
func (pl *placement) evenOut() {
	for m := range pl.n {
		for pl.replicaCount[m] > pl.share[m] && pl.shed(uint16(m)) {
		}
	}
	stuck := make([]bool, pl.n)
	for {
		to, most := -1, 0
		for m, c := range pl.replicaCount {
			if pl.rank.members[m].Quiesced {
				continue
			}
			most = max(most, c)
			if !stuck[m] && (to < 0 || c < pl.replicaCount[to]) {
				to = m
			}
		}
		if to < 0 || most-pl.replicaCount[to] < 2 {
			return
		}
		stuck[to] = !pl.feed(uint16(to))
	}
}

// shed moves one replica away from the member from: that of the partition which ranks the member
// lowest. The replica goes to the best-ranked member below its share. shed reports whether such a
// move exists.
func (pl *placement) shed(from uint16) bool {
	best, least := move{pid: -1}, uint64(0)
	for p := range pl.heldBy(from) {
		score := pl.rank.score(p, from)
		if best.pid >= 0 && score >= least {
			continue
		}
		for _, entry := range pl.order.row(p) {
			to := pl.order.member[entry]
			if mv := (move{p, from, to}); to != NoMember && pl.replicaCount[to] < pl.share[to] && pl.allowed(mv) {
				best, least = mv, score
				break
			}
		}
	}
	return pl.apply(best)
}

// feed moves one replica to the member to, from a member with at least two more. It chooses the
// partition that ranks the receiver highest, and reports whether such a move exists.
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
			if mv := (move{p, from, to}); pl.replicaCount[from]-pl.replicaCount[to] >= 2 && pl.allowed(mv) {
				best, most = mv, score
			}
		}
	}
	return pl.apply(best)
}

// hasDonor reports whether some member may be able to feed to. A rack that holds as many
// replicas as the rack rule allows can only move replicas within itself.
func (pl *placement) hasDonor(to uint16) bool {
	rack, held, outside := pl.racks[to], 0, false
	for m, c := range pl.replicaCount {
		richer := c-pl.replicaCount[to] >= 2
		switch {
		case pl.racks[m] != rack:
			outside = outside || richer
		case richer:
			return true
		default:
			held += c
		}
	}
	return outside && held < pl.rackCapacity(pl.sizes[rack], len(pl.need))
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
	return !slices.Contains(set, mv.to) && (pl.sharesInnerRack(set, mv.from) || !pl.sharesInnerRack(set, mv.to)) &&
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

// loss returns by how much partition p scores the member to below the member from.
func (pl *placement) loss(p int, from, to uint16) int64 {
	return int64(pl.rank.score(p, from)&^activeBit) - int64(pl.rank.score(p, to)&^activeBit)
}
