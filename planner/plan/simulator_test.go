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

func (m *simulator) all() nodeSet { return 1<<m.Nodes - 1 }

func (m *simulator) rackOf(node int) (rack nodeSet) {
	for i := node % m.Racks; i < m.Nodes; i += m.Racks {
		rack |= 1 << i
	}
	return rack
}

// table assigns each unit to its preferred members, in different racks as far as possible.
func (m *simulator) table() []nodeSet {
	if t := m.tables[m.members]; t != nil {
		return t
	}
	t := make([]nodeSet, len(m.units))
	for i, u := range m.units {
		for _, shareRack := range []bool{false, true} {
			for _, node := range u.order {
				if m.members.has(node) && t[i].size() < m.Copies && (shareRack || t[i]&m.rackOf(node) == 0) {
					t[i] |= 1 << node
				}
			}
		}
	}
	m.tables[m.members] = t
	return t
}

func (m *simulator) start() {
	m.now, m.downSeconds, m.unserved, m.up, m.members = 0, 0, 0, m.all(), m.all()
	clear(m.progress[:])
	for i, nodes := range m.table() {
		u := &m.units[i]
		u.replicas, u.missing, u.master = nodes, 0, u.order[0]
	}
}

// fail stops some nodes, and reports whether that loses data.
func (m *simulator) fail(nodes nodeSet) (lost bool) {
	for node := range m.Nodes {
		if nodes.has(node) {
			m.returns[node], m.leave[node] = m.now+m.downtime, m.now+m.delay
			if m.sharded || nodes.size() > 1 && m.FailRacks == 0 { // no other node has space for the replicas
				m.leave[node] = math.Inf(1)
			}
		}
	}
	for i := range m.units {
		u := &m.units[i]
		if (nodes & m.up).has(u.master) {
			m.downSeconds += m.failover / float64(len(m.units))
		}
		lost = lost || u.replicas != 0 && u.replicas&^nodes == 0
		u.missing |= u.replicas & nodes
		u.replicas &^= nodes
	}
	m.up &^= nodes
	m.elect()
	return lost
}

func (m *simulator) hasQuorum() bool {
	if m.strong {
		return 2*m.up.size() > m.Nodes || 2*m.up.size() == m.Nodes && m.up.has(0)
	}
	if !m.sharded || len(m.units) == 1 {
		return true
	}
	votes := 0
	for _, u := range m.units {
		if m.up.has(u.master) {
			votes++
		}
	}
	return 2*votes > len(m.units)
}

// elect chooses the masters. A unit without replicas starts empty when one of its last nodes is back.
func (m *simulator) elect() {
	quorum, unserved := m.hasQuorum(), 0
	for i := range m.units {
		u := &m.units[i]
		if u.replicas == 0 {
			u.replicas = u.missing & m.up
			u.missing &^= m.up
		}
		if m.cache && m.up != 0 {
			u.replicas = 1 << u.order[slices.IndexFunc(u.order, m.up.has)]
		}
		if u.replicas == 0 || !quorum {
			unserved++
		}
		if quorum || !m.sharded {
			u.chooseMaster()
		}
	}
	m.unserved = float64(unserved) / float64(len(m.units))
}

func (u *simUnit) chooseMaster() {
	for _, node := range u.order {
		if u.replicas.has(node) {
			u.master = node
			return
		}
	}
}

func (m *simulator) sender(unit int) int {
	if m.sharded {
		return unit
	}
	return m.units[unit].master
}

// pending returns the units that need a copy. As in a real node, those with the fewest replicas come first.
func (m *simulator) pending() []int {
	list, table := m.queue[:0], m.table()
	for replicas := 1; replicas <= m.Copies; replicas++ {
		for i, assigned := range table {
			if has := m.units[i].replicas; assigned&m.up&^has != 0 && min(has.size(), m.Copies) == replicas {
				list = append(list, i)
			}
		}
	}
	m.queue = list
	return list
}

// copyUntil lets each master send the missing replicas, one at a time.
func (m *simulator) copyUntil(end float64) {
	if end == m.now {
		return
	}
	perUnit, elapsed, table := m.copyTime/float64(len(m.units)), end-m.now, m.table()
	var busy uint64 // a bit for each sender that has copies left
	for _, i := range m.pending() {
		u, sender := &m.units[i], m.sender(i)
		for needed := table[i] & m.up &^ u.replicas; needed != 0; needed &= needed - 1 {
			if m.progress[sender]+elapsed < perUnit {
				busy |= 1 << sender
				break
			}
			m.progress[sender] -= perUnit
			m.lastCopy = max(m.lastCopy, m.now-m.progress[sender])
			u.replicas |= needed & -needed
			u.missing &^= u.replicas
			if (u.replicas | u.missing).size() > m.Copies {
				u.missing &= u.missing - 1
			}
		}
		if table[i]&^u.replicas == 0 {
			u.replicas = table[i]
		}
		if m.up.has(u.master) {
			u.chooseMaster()
		}
	}
	for sender := range m.progress {
		m.progress[sender] = (m.progress[sender] + elapsed) * float64(busy>>sender&1)
	}
	m.downSeconds += m.unserved * elapsed
	m.now = end
	m.copying = busy != 0
}

// nextRepair returns the time at which the next failed node returns or has its replicas reassigned.
func (m *simulator) nextRepair() float64 {
	next := math.Inf(1)
	for node := range m.Nodes {
		if !m.up.has(node) {
			next = min(next, m.returns[node], m.leave[node])
		}
	}
	return next
}

// runUntil advances to a time that is not after nextRepair.
func (m *simulator) runUntil(end float64) {
	m.copyUntil(end)
	if m.nextRepair() > end {
		return
	}
	up := m.up
	for node := range m.Nodes {
		switch {
		case up.has(node):
		case m.returns[node] <= end:
			m.up |= 1 << node
			m.members |= 1 << node
		case m.leave[node] <= end:
			m.members &^= 1 << node
			m.leave[node] = math.Inf(1)
		}
	}
	if m.up != up {
		m.elect()
	}
	m.copying = true
}

// backlog returns the time that the busiest sender needs for the most urgent units. Rebalancing counts only if all
// nodes are up.
func (m *simulator) backlog() float64 {
	var copies [maxSenders]int
	list, table := m.pending(), m.table()
	for _, i := range list {
		has := m.units[i].replicas
		if has.size() == m.units[list[0]].replicas.size() && (has.size() < m.Copies || m.up == m.all()) {
			copies[m.sender(i)] += (table[i] & m.up &^ has).size()
		}
	}
	return float64(slices.Max(copies[:])) * m.copyTime / float64(len(m.units))
}

// repairTime returns the time from the failure of one node until every unit has all its replicas.
func (m *simulator) repairTime() float64 {
	m.start()
	m.fail(1)
	for slices.ContainsFunc(m.units, func(u simUnit) bool { return u.replicas.size() < m.Copies }) {
		m.runUntil(min(m.now*1.05+1, m.nextRepair()))
	}
	return m.lastCopy
}

// failureRate returns the failures per second of all nodes and racks.
func (m *simulator) failureRate() float64 {
	if m.rackMTTF == 0 {
		return float64(m.Nodes) / m.mttf
	}
	return float64(m.Nodes)/m.mttf + float64(m.Racks)/m.rackMTTF
}

// failOne fails the node or rack that a number in [0, 1) selects, and reports whether that loses data.
func (m *simulator) failOne(candidate float64) (lost bool) {
	rate := candidate * m.failureRate()
	if beyondNodes := rate - float64(m.Nodes)/m.mttf; beyondNodes >= 0 {
		return m.fail(m.rackOf(int(beyondNodes * m.rackMTTF)))
	}
	return m.fail(1 << int(rate*m.mttf) & m.up)
}

// incident simulates the time from a failure in a healthy cluster until the cluster is healthy again. It returns
// unbiased estimates of the probability of data loss, and of the seconds for which a unit is not served.
//
// Overlapping failures are too rare to wait for, so they are made more likely, and the results are weighted by the
// likelihood ratio (importance sampling).
func (m *simulator) incident(first float64, rng *rand.Rand) (loss, downSeconds float64) {
	m.start()
	weight, lost := 1.0, m.failOne(first)
	for failures := 1; ; {
		if lost && loss == 0 {
			loss = weight
		}
		downSeconds, m.downSeconds = downSeconds+weight*m.downSeconds, 0
		if m.up == m.all() && !m.copying {
			return loss, downSeconds
		}
		end := m.nextRepair()
		if backlog := m.backlog(); backlog > 0 || m.up == m.all() {
			end = min(end, m.now+backlog+1)
		}
		natural := -math.Expm1(-m.failureRate() * (end - m.now))
		forced := natural
		switch {
		case end == m.now || m.up == 0:
		case failures < m.Copies:
			forced = 0.55
		case failures == m.Copies:
			forced = 0.2
		}
		if rng.Float64() >= forced {
			weight *= (1 - natural) / (1 - forced)
			m.runUntil(end)
			continue
		}
		weight *= natural / forced
		m.runUntil(m.now - math.Log1p(-natural*rng.Float64())/m.failureRate())
		lost = m.failOne(rng.Float64())
		failures++
	}
}

// run returns the mean time to data loss, and the share of the time in which a unit is not served. It neglects the
// duration of the incidents, which is a few percent of the time between them.
func (m *simulator) run(incidents int, rng *rand.Rand) (mttdl, unavailable float64) {
	losses, downSeconds := 0.0, 0.0
	for i := range incidents {
		loss, down := m.incident((float64(i)+0.5)/float64(incidents), rng)
		losses += loss
		downSeconds += down
	}
	seconds := float64(incidents) / m.failureRate()
	return seconds / losses, downSeconds / seconds
}
