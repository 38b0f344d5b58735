package plan

import (
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/node/partition"
	"headroom/planner/model"
)

// tables caches the partition tables of layouts that differ only in their tolerated failures. A
// table takes milliseconds, so each is computed once, on demand.
type tables struct {
	Layout                          // without failures
	pool     func() *partition.Pool // has all nodes of the layout
	whole    func() healthyPlacement
	survives func() []float64

	mu   sync.Mutex // guards lost, never held while computing
	lost map[failure]func() aftermath
}

// healthyPlacement is the placement with all nodes up.
type healthyPlacement struct {
	Spread
	replicas *partition.Assignment
}

// failure are count nodes or racks, starting at first, that leave together. Nodes that leave in
// order hand over their partitions first, so that not even a single replica is lost.
type failure struct {
	racks, inOrder bool
	first, count   int
}

// aftermath holds the spreads of the remaining nodes before, during and after the rebuild.
type aftermath struct{ at, migrating, restored Spread }

func newTables(l Layout, pool func() *partition.Pool) *tables {
	g := &tables{Layout: l, pool: pool, lost: map[failure]func() aftermath{}}
	g.whole = sync.OnceValue(func() healthyPlacement {
		t := pool().Assign(l.view(nil), l.Copies)
		b := t.Balance()
		return healthyPlacement{Spread{Used: true, Alive: l.Nodes, Masters: share(b.Masters), Writes: share(b.Copies), Pair: busiestPair(t, l.Nodes, nil), Stored: share(b.Copies)}, t}
	})
	g.survives = sync.OnceValue(func() []float64 {
		return model.Survival(l.Nodes, distinct(g.whole().replicas), min(l.Nodes, l.Copies+moreLosses), 1)
	})
	return g
}

// lose returns the spreads after a loss.
func (g *tables) lose(w failure) aftermath {
	g.mu.Lock()
	f := g.lost[w]
	if f == nil {
		f = sync.OnceValue(func() aftermath { return g.after(w) })
		g.lost[w] = f
	}
	g.mu.Unlock()
	return f()
}

func (g *tables) after(w failure) aftermath {
	list := g.NodeRange(w.first, w.count)
	if w.racks {
		list = g.racks(w.first, w.count)
	}
	dead := map[cluster.NodeID]bool{}
	for _, d := range list {
		dead[cluster.NodeID(d)] = true
	}
	l := g.compare(g.whole().replicas, g.pool().Assign(g.view(dead), g.Copies), dead, w.inOrder)
	return aftermath{
		at:        Spread{Alive: l.alive, Masters: l.masters, Writes: l.after, Pair: l.pair, Stored: l.before, Unavailable: l.unavailable},
		migrating: Spread{Alive: l.alive, Masters: l.masters, Writes: l.after, Pair: l.pair, Stored: l.both, Fill: l.fill, Send: l.send, Unavailable: l.unavailable},
		restored:  Spread{Alive: l.alive, Masters: l.final, Writes: l.after, Pair: l.finalPair, Stored: l.after, Unavailable: l.unavailable},
	}
}

func share(counts []int) float64 { return float64(slices.Max(counts)) / cluster.Partitions }

// busiestPair returns the largest share of the partitions that one of n nodes replicates to one
// other node. acting holds the acting master of each partition, or is nil if the final masters serve.
func busiestPair(a *partition.Assignment, n int, acting []uint16) float64 {
	counts, most := make([]uint16, n*n), uint16(0)
	for p := range cluster.Partitions {
		replicas := a.Replicas(p)
		master := replicas[0]
		if acting != nil {
			master = acting[p]
		}
		for _, m := range replicas {
			if pair := &counts[int(master)*n+int(m)]; m != master {
				*pair++
				most = max(most, *pair)
			}
		}
	}
	return float64(most) / cluster.Partitions
}

// loss compares the tables before and after a failure. Its shares are those of the most loaded
// surviving node.
type loss struct {
	alive, unavailable                              int
	masters, final, before, after, both, fill, send float64
	pair, finalPair                                 float64
}

// compare counts for each surviving node the partitions that it serves, stores, sends and receives.
// The acting master is the first node of the new row that has a replica, as in node/partition.
func (l Layout) compare(old, now *partition.Assignment, gone map[cluster.NodeID]bool, inOrder bool) loss {
	n := l.Nodes - len(gone)
	index := make([]int, l.Nodes) // of an old member in the new table, -1 if it is gone
	for i, at := 0, 0; i < l.Nodes; i++ {
		index[i] = -1
		if !gone[cluster.NodeID(l.Nodes-i)] {
			index[i], at = at, at+1
		}
	}
	masters, before, both := make([]int, n), make([]int, n), make([]int, n)
	fill, send := make([]int, n), make([]int, n)
	out, acting := loss{alive: n}, make([]uint16, cluster.Partitions)
	var held []uint16 // the surviving replicas of a partition
	leaving := 0      // partitions that the leaving nodes send
	for p := range cluster.Partitions {
		held, acting[p] = held[:0], now.Replicas(p)[0]
		for _, m := range old.Replicas(p) {
			if i := index[m]; i >= 0 {
				held = append(held, uint16(i))
				before[i]++
				both[i]++
			}
		}
		if len(held) == 0 && inOrder {
			for _, m := range now.Replicas(p) {
				both[m]++
				fill[m]++
			}
			masters[now.Replicas(p)[0]]++
			leaving++
			continue
		}
		if len(held) == 0 {
			out.unavailable++
			continue
		}
		working := now.First(p, held)
		acting[p] = working
		masters[working]++
		for _, m := range now.Replicas(p) {
			if !slices.Contains(held, m) {
				both[m]++
				fill[m]++
				send[working]++
			}
		}
	}
	b := now.Balance()
	out.masters, out.final, out.before, out.after = share(masters), share(b.Masters), share(before), share(b.Copies)
	out.both, out.fill, out.send = share(both), share(fill), share(append(send, leaving/max(len(gone), 1)))
	out.pair, out.finalPair = busiestPair(now, n, acting), busiestPair(now, n, nil)
	return out
}

// distinct returns the sets of nodes that share a partition, each sorted.
func distinct(a *partition.Assignment) [][]uint16 {
	sets, flat := make([][]uint16, cluster.Partitions), make([]uint16, 0, cluster.Partitions*len(a.Replicas(0)))
	for p := range sets {
		first := len(flat)
		flat = append(flat, a.Replicas(p)...)
		sets[p] = flat[first:]
		slices.Sort(sets[p])
	}
	slices.SortFunc(sets, slices.Compare)
	return slices.CompactFunc(sets, slices.Equal)
}

// moreLosses is the number of failures beyond the replication factor that the durability chain
// includes. Surviving that many has a probability far below 0.1%.
const moreLosses = 3
