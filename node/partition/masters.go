package partition

import (
	"math"
	"slices"

	"headroom/node/cluster"
)

// masterSweeps limits the passes over all members. One pass is enough with equal racks. With
// irregular rack layouts, a second pass moves one or two more masters.
const masterSweeps = 3

// masterBalancer evens out the number of masters per member. Making another replica the master
// moves no data. The balancer starts with the best-ranked replica of each partition. It then shifts
// masterships along shortest paths, from a member to one that has at least two fewer. Each step
// uses the partition that loses the least rank. When no such path remains, the distribution is as
// even as possible.
type masterBalancer struct {
	pl       *placement
	masterOf []uint16 // the master of each partition
	held     [][]int  // by member: the partitions of which it is the master
	count    []int    // by member: the number of those partitions

	// The state of the breadth-first search in relieve, by member.
	seen   []bool
	via    []uint16 // the previous member on the path
	handed []int    // the partition that the previous member hands over
	loss   []int64  // the rank that this partition loses by the handover
	queue  []uint16
}

func newMasterBalancer(pl *placement) *masterBalancer {
	ms := &masterBalancer{
		pl:       pl,
		masterOf: make([]uint16, cluster.Partitions),
		held:     make([][]int, pl.n),
		count:    make([]int, pl.n),
		seen:     make([]bool, pl.n),
		via:      make([]uint16, pl.n),
		handed:   make([]int, pl.n),
		loss:     make([]int64, pl.n),
	}
	for p := range cluster.Partitions {
		set := pl.replicas(p)
		slices.SortFunc(set, func(a, b uint16) int {
			if pl.loss(p, a, b) > 0 {
				return -1
			}
			return 1
		})
		ms.give(p, set[0])
	}
	return ms
}

func (ms *masterBalancer) give(p int, m uint16) {
	ms.masterOf[p] = m
	ms.held[m] = append(ms.held[m], p)
	ms.count[m]++
}

func (ms *masterBalancer) take(p int, m uint16) {
	i := slices.Index(ms.held[m], p)
	last := len(ms.held[m]) - 1
	ms.held[m][i] = ms.held[m][last]
	ms.held[m] = ms.held[m][:last]
	ms.count[m]--
}

// run balances the masters, and moves each to the front of its replica set.
func (ms *masterBalancer) run() {
	for moved, sweep := true, 0; moved && sweep < masterSweeps; sweep++ {
		moved = ms.sweep()
	}
	for p, m := range ms.masterOf {
		set := ms.pl.replicas(p)
		toFront(set, slices.Index(set, m))
	}
}

// sweep repeatedly relieves the member with the most masters, skipping those that cannot be
// relieved. It reports whether any master moved.
func (ms *masterBalancer) sweep() bool {
	moved := false
	done := make([]bool, ms.pl.n)
	for {
		from, least := -1, math.MaxInt
		for m, c := range ms.count {
			if ms.pl.rank.members[m].Quiesced {
				continue
			}
			least = min(least, c)
			if !done[m] && (from < 0 || c > ms.count[from]) {
				from = m
			}
		}
		if from < 0 || ms.count[from]-least < 2 {
			return moved
		}
		if ms.relieve(uint16(from)) {
			moved = true
		} else {
			done[from] = true
		}
	}
}

// relieve lowers from's number of masters by one, and reports whether it could. It uses the
// shortest path to a member with at least two fewer masters, and among those the member with the
// fewest.
func (ms *masterBalancer) relieve(from uint16) bool {
	clear(ms.seen)
	ms.seen[from] = true
	ms.queue = append(ms.queue[:0], from)
	for begin := 0; begin < len(ms.queue); {
		end := len(ms.queue)
		for _, m := range ms.queue[begin:end] {
			ms.expand(m)
		}
		to := from
		for _, m := range ms.queue[end:] {
			if ms.count[m] <= ms.count[from]-2 && ms.count[m] < ms.count[to] {
				to = m
			}
		}
		if to != from {
			ms.shiftAlongPath(from, to)
			return true
		}
		begin = end
	}
	return false
}

// expand queues the members to which m can hand a partition, and records the cheapest partition for
// each.
func (ms *masterBalancer) expand(m uint16) {
	first := len(ms.queue)
	for _, p := range ms.held[m] {
		for _, to := range ms.pl.replicas(p) {
			if ms.seen[to] && !slices.Contains(ms.queue[first:], to) {
				continue
			}
			loss := ms.pl.loss(p, m, to)
			if !ms.seen[to] {
				ms.seen[to] = true
				ms.queue = append(ms.queue, to)
			} else if loss >= ms.loss[to] {
				continue
			}
			ms.via[to], ms.handed[to], ms.loss[to] = m, p, loss
		}
	}
}

// shiftAlongPath hands over one partition at every step of the path.
func (ms *masterBalancer) shiftAlongPath(from, to uint16) {
	for to != from {
		p, m := ms.handed[to], ms.via[to]
		ms.take(p, m)
		ms.give(p, to)
		to = m
	}
}
