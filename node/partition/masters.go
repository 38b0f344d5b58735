package partition

import (
	"math"
	"slices"

	"headroom/node/cluster"
)

// masterSweeps bounds how often all members are gone through again after something
// moved. One sweep is enough in equal racks. In odd rack layouts a second one finds a
// master or two.
const masterSweeps = 3

// masters levels the masters of a placement. To make another replica the master moves
// no data. It starts from the best ranked replica of each partition. Then it hands
// partitions on, along shortest paths, from members with more masters to members with
// at least two fewer. At each step it takes the partition that loses least rank. When
// no such path is left, no other choice is more even.
type masters struct {
	pl    *placement
	of    []uint16 // master of each partition
	held  [][]int  // partitions per master
	count []int    // masters per member

	seen  []bool
	via   []uint16 // the member before on the path
	queue []uint16
}

func newMasters(pl *placement) *masters {
	ms := &masters{
		pl: pl, of: make([]uint16, cluster.Partitions),
		held: make([][]int, pl.n), count: make([]int, pl.n),
		seen: make([]bool, pl.n), via: make([]uint16, pl.n),
	}
	for m := range ms.held {
		ms.held[m] = make([]int, 0, pl.copies[m])
	}
	for p := range cluster.Partitions {
		set := pl.replicas(p)
		for i := 1; i < len(set); i++ { // insertion sort, best rank first
			for j := i; j > 0 && pl.loss(p, set[j], set[j-1]) > 0; j-- {
				set[j], set[j-1] = set[j-1], set[j]
			}
		}
		ms.give(p, set[0])
	}
	return ms
}

func (ms *masters) give(p int, m uint16) {
	ms.of[p] = m
	ms.held[m] = append(ms.held[m], p)
	ms.count[m]++
}

func (ms *masters) take(p int, m uint16) {
	i := slices.Index(ms.held[m], p)
	last := len(ms.held[m]) - 1
	ms.held[m][i] = ms.held[m][last]
	ms.held[m] = ms.held[m][:last]
	ms.count[m]--
}

// run levels and puts each master first in its replica set.
func (ms *masters) run() {
	for moved, sweep := true, 0; moved && sweep < masterSweeps; sweep++ {
		moved = ms.sweep()
	}
	for p, m := range ms.of {
		set := ms.pl.replicas(p)
		toFront(set, slices.Index(set, m))
	}
}

// sweep relieves the member with the most masters until its count cannot go
// down, then the next.
func (ms *masters) sweep() bool {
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
		if ms.relieve(uint16(from), least) {
			moved = true
		} else {
			done[from] = true
		}
	}
}

// relieve hands on one master of from. It takes the shortest path that ends at a member
// with at least two fewer, and of such members the first with the fewest. No member has
// fewer than least.
func (ms *masters) relieve(from uint16, least int) bool {
	clear(ms.seen)
	ms.seen[from] = true
	ms.queue = append(ms.queue[:0], from)
	for begin := 0; begin < len(ms.queue); {
		end, to := len(ms.queue), from
		for i := begin; i < end && ms.count[to] > least; i++ {
			for _, m := range ms.expand(ms.queue[i]) {
				if ms.count[m] <= ms.count[from]-2 && ms.count[m] < ms.count[to] {
					to = m
				}
			}
		}
		if to != from {
			ms.hand(from, to)
			return true
		}
		begin = end
	}
	return false
}

// expand queues the unseen members that m can hand a partition to, and returns them.
func (ms *masters) expand(m uint16) []uint16 {
	first := len(ms.queue)
	for _, p := range ms.held[m] {
		if len(ms.queue) == ms.pl.n {
			break
		}
		for _, to := range ms.pl.replicas(p) {
			if !ms.seen[to] {
				ms.seen[to], ms.via[to] = true, m
				ms.queue = append(ms.queue, to)
			}
		}
	}
	return ms.queue[first:]
}

// hand shifts one partition along every step of the path: the one that loses least rank.
func (ms *masters) hand(from, to uint16) {
	for to != from {
		m, best, least := ms.via[to], -1, int64(0)
		for _, p := range ms.held[m] {
			if !slices.Contains(ms.pl.replicas(p), to) {
				continue
			}
			if loss := ms.pl.loss(p, m, to); best < 0 || loss < least {
				best, least = p, loss
			}
		}
		ms.take(best, m)
		ms.give(best, to)
		to = m
	}
}
