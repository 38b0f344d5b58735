package plan

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"

	"gonum.org/v1/gonum/stat/combin"
)

// maxSenders is the largest number of nodes or shards in a simulation.
const maxSenders = 12

// nodeSet has a bit for each node of a simulated cluster.
type nodeSet uint8

func (s nodeSet) has(node int) bool { return s>>node&1 == 1 }
func (s nodeSet) size() int         { return bits.OnesCount8(uint8(s)) }

// simUnit is a partition, a shard or an arc of a hash ring.
type simUnit struct {
	order    []int   // the nodes that may store the unit, in order of preference
	replicas nodeSet // the nodes with a complete copy
	missing  nodeSet // the nodes whose copy was lost and has not been replaced
	master   int
}

// simulator is an event simulation of failures and repairs that follows every replica. It shares no formula with the
// planner. A failed node loses its data and returns empty after a fixed downtime. Times are in seconds.
type simulator struct {
	Layout
	mttf, rackMTTF, downtime, delay, failover float64

	copyTime float64 // the time that one sender would need for all data
	sharded  bool    // each unit has its own sender, and a failover needs a majority of the masters
	cache    bool    // any node serves a unit that has lost its data
	strong   bool    // requests need a majority of the nodes
	units    []simUnit

	now            float64
	up, members    nodeSet             // members are the nodes that replicas are assigned to
	returns, leave [8]float64          // when each failed node returns, and when its replicas are reassigned
	progress       [maxSenders]float64 // the time that each sender has spent on its current copy
	tables         [256][]nodeSet      // the assignment of the units, by members
	unserved       float64             // the share of the units that is not served
	downSeconds    float64             // the integral of unserved, and the failovers
	copying        bool                // some sender has copies left
	queue          []int               // the buffer of pending
	lastCopy       float64             // when the latest copy was completed
}

// hashedUnits returns the units of an ideal hash: each choice of the first three nodes is equally frequent.
func hashedUnits(nodes int) (units []simUnit) {
	const minUnits = 24
	rng := rand.New(rand.NewPCG(1, 1))
	for len(units) < minUnits {
		for _, first := range combin.Permutations(nodes, min(nodes, 3)) {
			rest := slices.DeleteFunc(rng.Perm(nodes), func(node int) bool { return slices.Contains(first, node) })
			units = append(units, simUnit{order: slices.Concat(first, rest)})
		}
	}
	rng.Shuffle(len(units), func(i, j int) { units[i], units[j] = units[j], units[i] })
	return units
}

func (s *simulator) all() nodeSet { return 1<<s.Nodes - 1 }

func (s *simulator) rackOf(node int) (rack nodeSet) {
	for i := node % s.Racks; i < s.Nodes; i += s.Racks {
		rack |= 1 << i
	}
	return rack
}

// table assigns each unit to its preferred members, in different racks as far as possible.
func (s *simulator) table() []nodeSet {
	if t := s.tables[s.members]; t != nil {
		return t
	}
	t := make([]nodeSet, len(s.units))
	for i, u := range s.units {
		for _, shareRack := range []bool{false, true} {
			for _, node := range u.order {
				if s.members.has(node) && t[i].size() < s.Copies && (shareRack || t[i]&s.rackOf(node) == 0) {
					t[i] |= 1 << node
				}
			}
		}
	}
	s.tables[s.members] = t
	return t
}

func (s *simulator) start() {
	s.now, s.downSeconds, s.unserved, s.up, s.members = 0, 0, 0, s.all(), s.all()
	clear(s.progress[:])
	for i, nodes := range s.table() {
		u := &s.units[i]
		u.replicas, u.missing, u.master = nodes, 0, u.order[0]
	}
}

// fail stops some nodes, and reports whether that loses data.
func (s *simulator) fail(nodes nodeSet) (lost bool) {
	for node := range s.Nodes {
		if nodes.has(node) {
			s.returns[node], s.leave[node] = s.now+s.downtime, s.now+s.delay
			if s.sharded || nodes.size() > 1 && s.FailRacks == 0 { // no other node has space for the replicas
				s.leave[node] = math.Inf(1)
			}
		}
	}
	for i := range s.units {
		u := &s.units[i]
		if (nodes & s.up).has(u.master) {
			s.downSeconds += s.failover / float64(len(s.units))
		}
		lost = lost || u.replicas != 0 && u.replicas&^nodes == 0
		u.missing |= u.replicas & nodes
		u.replicas &^= nodes
	}
	s.up &^= nodes
	s.elect()
	return lost
}

func (s *simulator) hasQuorum() bool {
	if s.strong {
		return 2*s.up.size() > s.Nodes || 2*s.up.size() == s.Nodes && s.up.has(0)
	}
	if !s.sharded || len(s.units) == 1 {
		return true
	}
	votes := 0
	for _, u := range s.units {
		if s.up.has(u.master) {
			votes++
		}
	}
	return 2*votes > len(s.units)
}

// elect chooses the masters. A unit without replicas starts empty when one of its last nodes is back.
func (s *simulator) elect() {
	quorum, unserved := s.hasQuorum(), 0
	for i := range s.units {
		u := &s.units[i]
		if u.replicas == 0 {
			u.replicas = u.missing & s.up
			u.missing &^= s.up
		}
		if s.cache && s.up != 0 {
			u.replicas = 1 << u.order[slices.IndexFunc(u.order, s.up.has)]
		}
		if u.replicas == 0 || !quorum {
			unserved++
		}
		if quorum || !s.sharded {
			u.chooseMaster()
		}
	}
	s.unserved = float64(unserved) / float64(len(s.units))
}

func (u *simUnit) chooseMaster() {
	for _, node := range u.order {
		if u.replicas.has(node) {
			u.master = node
			return
		}
	}
}

func (s *simulator) sender(unit int) int {
	if s.sharded {
		return unit
	}
	return s.units[unit].master
}

// pending returns the units that need a copy. As in a real node, those with the fewest replicas come first.
func (s *simulator) pending() []int {
	list, table := s.queue[:0], s.table()
	for replicas := 1; replicas <= s.Copies; replicas++ {
		for i, assigned := range table {
			if has := s.units[i].replicas; assigned&s.up&^has != 0 && min(has.size(), s.Copies) == replicas {
				list = append(list, i)
			}
		}
	}
	s.queue = list
	return list
}

// copyUntil lets each master send the missing replicas, one at a time.
func (s *simulator) copyUntil(end float64) {
	if end == s.now {
		return
	}
	perUnit, elapsed, table := s.copyTime/float64(len(s.units)), end-s.now, s.table()
	var busy uint64 // a bit for each sender that has copies left
	for _, i := range s.pending() {
		u, sender := &s.units[i], s.sender(i)
		for needed := table[i] & s.up &^ u.replicas; needed != 0; needed &= needed - 1 {
			if s.progress[sender]+elapsed < perUnit {
				busy |= 1 << sender
				break
			}
			s.progress[sender] -= perUnit
			s.lastCopy = max(s.lastCopy, s.now-s.progress[sender])
			u.replicas |= needed & -needed
			u.missing &^= u.replicas
			if (u.replicas | u.missing).size() > s.Copies {
				u.missing &= u.missing - 1
			}
		}
		if table[i]&^u.replicas == 0 {
			u.replicas = table[i]
		}
		if s.up.has(u.master) {
			u.chooseMaster()
		}
	}
	for sender := range s.progress {
		s.progress[sender] = (s.progress[sender] + elapsed) * float64(busy>>sender&1)
	}
	s.downSeconds += s.unserved * elapsed
	s.now = end
	s.copying = busy != 0
}

// nextRepair returns the time at which the next failed node returns or has its replicas reassigned.
func (s *simulator) nextRepair() float64 {
	next := math.Inf(1)
	for node := range s.Nodes {
		if !s.up.has(node) {
			next = min(next, s.returns[node], s.leave[node])
		}
	}
	return next
}

// runUntil advances to a time that is not after nextRepair.
func (s *simulator) runUntil(end float64) {
	s.copyUntil(end)
	if s.nextRepair() > end {
		return
	}
	up := s.up
	for node := range s.Nodes {
		switch {
		case up.has(node):
		case s.returns[node] <= end:
			s.up |= 1 << node
			s.members |= 1 << node
		case s.leave[node] <= end:
			s.members &^= 1 << node
			s.leave[node] = math.Inf(1)
		}
	}
	if s.up != up {
		s.elect()
	}
	s.copying = true
}

// backlog returns the time that the busiest sender needs for the most urgent units. Rebalancing counts only if all
// nodes are up.
func (s *simulator) backlog() float64 {
	var copies [maxSenders]int
	list, table := s.pending(), s.table()
	for _, i := range list {
		has := s.units[i].replicas
		if has.size() == s.units[list[0]].replicas.size() && (has.size() < s.Copies || s.up == s.all()) {
			copies[s.sender(i)] += (table[i] & s.up &^ has).size()
		}
	}
	return float64(slices.Max(copies[:])) * s.copyTime / float64(len(s.units))
}

// repairTime returns the time from the failure of one node until every unit has all its replicas.
func (s *simulator) repairTime() float64 {
	s.start()
	s.fail(1)
	for slices.ContainsFunc(s.units, func(u simUnit) bool { return u.replicas.size() < s.Copies }) {
		s.runUntil(min(s.now*1.05+1, s.nextRepair()))
	}
	return s.lastCopy
}

// failureRate returns the failures per second of all nodes and racks.
func (s *simulator) failureRate() float64 {
	if s.rackMTTF == 0 {
		return float64(s.Nodes) / s.mttf
	}
	return float64(s.Nodes)/s.mttf + float64(s.Racks)/s.rackMTTF
}

// failOne fails the node or rack that a number in [0, 1) selects, and reports whether that loses data.
func (s *simulator) failOne(candidate float64) (lost bool) {
	rate := candidate * s.failureRate()
	if beyondNodes := rate - float64(s.Nodes)/s.mttf; beyondNodes >= 0 {
		return s.fail(s.rackOf(int(beyondNodes * s.rackMTTF)))
	}
	return s.fail(1 << int(rate*s.mttf) & s.up)
}

// incident simulates the time from a failure in a healthy cluster until the cluster is healthy again. It returns
// unbiased estimates of the probability of data loss, and of the seconds for which a unit is not served.
//
// Overlapping failures are too rare to wait for, so they are made more likely, and the results are weighted by the
// likelihood ratio (importance sampling).
func (s *simulator) incident(first float64, rng *rand.Rand) (loss, downSeconds float64) {
	s.start()
	weight, lost := 1.0, s.failOne(first)
	for failures := 1; ; {
		if lost && loss == 0 {
			loss = weight
		}
		downSeconds, s.downSeconds = downSeconds+weight*s.downSeconds, 0
		if s.up == s.all() && !s.copying {
			return loss, downSeconds
		}
		end := s.nextRepair()
		if backlog := s.backlog(); backlog > 0 || s.up == s.all() {
			end = min(end, s.now+backlog+1)
		}
		natural := -math.Expm1(-s.failureRate() * (end - s.now))
		forced := natural
		switch {
		case end == s.now || s.up == 0:
		case failures < s.Copies:
			forced = 0.55
		case failures == s.Copies:
			forced = 0.2
		}
		if rng.Float64() >= forced {
			weight *= (1 - natural) / (1 - forced)
			s.runUntil(end)
			continue
		}
		weight *= natural / forced
		s.runUntil(s.now - math.Log1p(-natural*rng.Float64())/s.failureRate())
		lost = s.failOne(rng.Float64())
		failures++
	}
}

// run returns the mean time to data loss, and the share of the time in which a unit is not served. It neglects the
// duration of the incidents, which is a few percent of the time between them.
func (s *simulator) run(incidents int, rng *rand.Rand) (mttdl, unavailable float64) {
	losses, downSeconds := 0.0, 0.0
	for i := range incidents {
		loss, down := s.incident((float64(i)+0.5)/float64(incidents), rng)
		losses += loss
		downSeconds += down
	}
	seconds := float64(incidents) / s.failureRate()
	return seconds / losses, downSeconds / seconds
}
