package plan

import (
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/node/partition"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// MaxNodes is the largest cluster that can be planned.
const MaxNodes = requirements.MaxNodes

// Layout holds everything that placement depends on. Racks is 1 for a cluster without racks.
type Layout struct {
	Nodes, Copies, Racks int
	FailNodes, FailRacks int

	Shards ShardRule
}

// Spread describes the placement in one state. Each share is relative to one replica of all data,
// and is that of the node with the largest.
type Spread struct {
	Used        bool // the requirements include this state
	Alive       int
	Masters     float64 // the share that the node serves
	Writes      float64 // the share of the writes that it applies, as master or replica
	Pair        float64 // the share of the writes that it sends to one peer; zero for an even placement
	Stored      float64 // the share that it stores
	Fill        float64 // the share that it receives in a rebuild
	Send        float64 // the share that it sends in a rebuild
	Unavailable int     // partitions without a replica
}

// Shape is a Layout with its placement in each state. The placement is that of the real partition
// tables of nodes 1 to n, with node i in rack i modulo Racks.
type Shape struct {
	Layout
	States [planfile.NumStates]Spread
	// Survives is model.Survival of the replica sets, computed once.
	Survives func() []float64

	// These are set for a sharded store, whose Spreads count shards instead of partitions.
	Placement  store.Placement
	ShardShare float64 // of the hash slots, in the largest shard
}

// view returns the cluster view without the dead nodes.
func (l Layout) view(dead map[cluster.NodeID]bool) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: cluster.NodeID(l.Nodes), Inc: 1}}
	for i := l.Nodes; i >= 1; i-- {
		if dead[cluster.NodeID(i)] {
			continue
		}
		m := cluster.Member{Node: cluster.NodeID(i), Inc: 1}
		if l.Racks > 1 {
			m.Rack = cluster.RackID(i%l.Racks + 1)
		}
		v.Members = append(v.Members, m)
	}
	return v
}

// Table returns the placement of the healthy cluster.
func (l Layout) Table() *partition.Table { return partition.NewTable(l.view(nil), l.Copies) }

// Unavailable returns how many partitions have no copy outside the dead
// nodes, whose numbers are 1 to Nodes.
func (l Layout) Unavailable(t *partition.Table, dead []int) int {
	gone := make([]bool, l.Nodes)
	for _, d := range dead {
		gone[l.Nodes-d] = true // members are in descending order
	}
	n := 0
	for p := range cluster.Partitions {
		if !slices.ContainsFunc(t.Replicas(p), func(m uint16) bool { return !gone[m] }) {
			n++
		}
	}
	return n
}

// newShape computes a layout's spreads in each failure state.
func newShape(l Layout, g *tables) *Shape {
	s := &Shape{Layout: l, Survives: g.survives}
	s.States[planfile.Healthy] = g.whole().Spread
	for k := 1; k <= max(l.FailNodes, 1) && k < l.Nodes; k++ {
		for _, first := range l.places() {
			lost := g.lose(failure{first: first, count: k})
			if k <= l.FailNodes {
				s.States[planfile.NodesLost].worsen(lost.at)
				s.States[planfile.NodesLostMigrating].worsen(lost.migrating)
				s.States[planfile.Restored].worsen(lost.restored)
			}
			if k == 1 && l.Copies == 1 {
				lost = g.lose(failure{first: first, count: k, inOrder: true})
			}
			if k == 1 {
				s.States[planfile.RollingRestart].worsen(lost.migrating)
			}
		}
	}
	for k := 1; k <= l.FailRacks && k < l.Racks; k++ {
		for _, first := range []int{0, l.Racks / 2}[:len(l.places())] {
			lost := g.lose(failure{racks: true, first: first, count: k})
			s.States[planfile.RackLost].worsen(lost.migrating)
			s.States[planfile.RackLost].worsen(lost.restored)
		}
	}
	return s
}

// Up to placesUpTo nodes, failures are evaluated at two positions in the cluster. Larger clusters
// get one, because their tables take long to compute. A failure at any other position adds at most
// PositionError to a node's load.
const (
	placesUpTo    = 24
	PositionError = 0.05
)

// places returns the positions at which failures are evaluated. The worst one counts.
func (l Layout) places() []int {
	if l.Nodes > placesUpTo {
		return []int{1}
	}
	return []int{1, l.Nodes/2 + 1}
}

// NodeRange lists k nodes starting at first, and wraps around after the last node.
func (l Layout) NodeRange(first, k int) []int {
	list := make([]int, k)
	for i := range list {
		list[i] = (first-1+i)%l.Nodes + 1
	}
	return list
}

// racks lists the nodes of k racks starting at first.
func (l Layout) racks(first, k int) []int {
	var list []int
	for i := 1; i <= l.Nodes; i++ {
		if (i%l.Racks-first+l.Racks)%l.Racks < k {
			list = append(list, i)
		}
	}
	return list
}

// worsen keeps the worse value of each field.
func (s *Spread) worsen(o Spread) {
	if !s.Used {
		*s = o
		s.Used = true
		return
	}
	s.Alive, s.Pair = min(s.Alive, o.Alive), max(s.Pair, o.Pair)
	s.Masters, s.Writes, s.Stored = max(s.Masters, o.Masters), max(s.Writes, o.Writes), max(s.Stored, o.Stored)
	s.Fill, s.Send, s.Unavailable = max(s.Fill, o.Fill), max(s.Send, o.Send), max(s.Unavailable, o.Unavailable)
}

// evenShape returns the shape of a perfectly even placement of whole partitions. No real placement
// is better in any state, so a layout that fails with it needs no partition table.
func evenShape(l Layout) *Shape {
	s := &Shape{Layout: l}
	s.Survives = sync.OnceValue(func() []float64 {
		random := model.RandomSurvival(l.Nodes, l.Copies, cluster.Partitions)
		return random[:min(len(random), l.Copies+moreLosses+1)]
	})
	// The node that has most has at least the mean, rounded up.
	most := func(partitions, alive int) float64 {
		return float64((partitions+alive-1)/alive) / cluster.Partitions
	}
	even := func(alive, lost int) Spread {
		copies := cluster.Partitions * min(l.Copies, alive)
		f := Spread{Used: true, Alive: alive, Masters: most(cluster.Partitions, alive), Writes: most(copies, alive), Stored: most(copies, alive)}
		if lost > 0 {
			left := cluster.Partitions*l.Copies - lost*(cluster.Partitions*l.Copies/l.Nodes)
			f.Fill = most(max(copies-left, 0), alive)
			f.Send = f.Fill
		}
		return f
	}
	s.States[planfile.Healthy] = even(l.Nodes, 0)
	if f := min(l.FailNodes, l.Nodes-1); f > 0 {
		s.States[planfile.NodesLost], s.States[planfile.NodesLostMigrating], s.States[planfile.Restored] = even(l.Nodes-f, 0), even(l.Nodes-f, f), even(l.Nodes-f, 0)
		s.States[planfile.NodesLost].Stored = 0 // no more than when healthy
	}
	if gone := l.FailRacks * (l.Nodes / l.Racks); l.FailRacks > 0 && gone < l.Nodes {
		s.States[planfile.RackLost] = even(l.Nodes-gone, gone)
	}
	if l.Nodes > 1 {
		s.States[planfile.RollingRestart] = even(l.Nodes-1, 1)
	}
	return s
}

// Shapes caches the shapes of layouts, which many machine types share. It holds at most one for
// each node count up to MaxNodes and each kind of redundancy. It is safe for concurrent use.
type Shapes struct {
	mu         sync.Mutex // guards all, never held while a table is computed
	of         map[Layout]func() *Shape
	tables     map[Layout]*tables // by their layouts without failures
	evenShapes map[Layout]*Shape
	pools      map[int]func() *partition.Pool // by their number of nodes
}

// NewShapes returns an empty cache.
func NewShapes() *Shapes {
	return &Shapes{of: map[Layout]func() *Shape{}, tables: map[Layout]*tables{}, evenShapes: map[Layout]*Shape{},
		pools: map[int]func() *partition.Pool{}}
}

// Of returns the shape of a layout.
func (c *Shapes) Of(l Layout) *Shape {
	c.mu.Lock()
	shape := c.of[l]
	if shape == nil && l.Sharded() {
		shape = sync.OnceValue(func() *Shape { return shardedShape(l) })
		c.of[l] = shape
	} else if shape == nil {
		bare := Layout{Nodes: l.Nodes, Copies: l.Copies, Racks: l.Racks}
		g := c.tables[bare]
		if g == nil {
			g = newTables(bare, c.poolLocked(l.Nodes))
			c.tables[bare] = g
		}
		shape = sync.OnceValue(func() *Shape { return newShape(l, g) })
		c.of[l] = shape
	}
	c.mu.Unlock()
	return shape()
}

// poolLocked returns a pool of at least the given nodes. The sizes of the pools grow by half, so that
// there are few, and a cluster has most of the nodes of its pool.
func (c *Shapes) poolLocked(nodes int) func() *partition.Pool {
	size := 4
	for size < nodes {
		size = min(size+size/2, max(nodes, MaxNodes))
	}
	if c.pools[size] == nil {
		c.pools[size] = sync.OnceValue(func() *partition.Pool { return partition.NewPool(Layout{Nodes: size}.view(nil)) })
	}
	return c.pools[size]
}

// even returns the shape of a layout with a perfectly even placement.
func (c *Shapes) even(l Layout) *Shape {
	if l.Sharded() {
		return c.Of(l) // the real shape is as quick to compute
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.evenShapes[l]
	if s == nil {
		s = evenShape(l)
		c.evenShapes[l] = s
	}
	return s
}
