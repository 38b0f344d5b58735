package topology

import (
	"sync"

	"headroom/planner/model"
	"headroom/planner/planfile"
)

// Layout holds everything that placement depends on. Racks is 1 for a cluster without racks.
type Layout struct {
	Nodes, Copies, Racks int
	FailNodes, FailRacks int
	// Witnesses is the number of further nodes, each in a rack of its own, that vote but store no records.
	Witnesses int

	Shards ShardRule
}

// ShardRule determines the number of shards. It is zero if each node runs a single process.
type ShardRule struct {
	// MaxProcessesPerNode is the number of processes that one machine may run.
	MaxProcessesPerNode int
	// Count, if not zero, fixes the number of shards. It applies only to a cluster of ForNodes machines or, if ForNodes
	// is zero, to every cluster size.
	Count, ForNodes int
	// Managed reports that every process is a node of its own.
	Managed bool
	// MinCount is the fewest shards that the planner may choose. It is zero if the user has fixed their number.
	MinCount int
	// Independent reports that each shard fails over on its own, without a quorum of primaries.
	Independent bool
}

// WithNodes returns the layout with another number of nodes.
func (l Layout) WithNodes(nodes int) Layout {
	l.Nodes = nodes
	return l
}

// WithoutFixedShards undoes Topology.SimplerLayouts, so that the layout uses its machines fully as the load grows.
func (l Layout) WithoutFixedShards() Layout {
	if l.Shards.ForNodes > 0 {
		l.Shards.Count, l.Shards.ForNodes = 0, 0
	}
	return l
}

// NodeIncrement returns the number of nodes by which a cluster grows: one node per rack or, in a managed service, the nodes of
// one shard.
func (l Layout) NodeIncrement() int {
	if l.Shards.Managed {
		return l.Copies
	}
	return max(l.Racks, 1)
}

// NodesInFailedRacks returns the number of nodes that the tolerated rack failures take down. If some racks have one
// node more than the others, those racks are assumed to fail.
func (l Layout) NodesInFailedRacks() int {
	return l.FailRacks*(l.Nodes/l.Racks) + min(l.FailRacks, l.Nodes%l.Racks)
}

// Spread describes the placement in one state. Each share is a fraction of one replica of all data, and is the maximum
// over all nodes.
type Spread struct {
	IsRequiredState     bool // the requirements include this state
	LiveNodes           int
	MasterShare         float64 // the share that the node serves
	WriteShare          float64 // the share of the writes that the node applies, as master or replica
	PeerWriteShare      float64 // the share of the writes that the node sends to one peer; zero for an even placement
	StoredShare         float64 // the share that the node stores
	RebuildReceiveShare float64 // the share that the node receives in a rebuild
	RebuildSendShare    float64 // the share that the node sends in a rebuild
	Unavailable         int     // the partitions or shards that no node serves
}

// Shape is a Layout with its placement in each state. Shapes are shared and must not be changed.
type Shape struct {
	Layout
	States [planfile.NumStates]Spread
	// SurvivalProbabilities returns, for each number of failed nodes, the probability that no data is lost.
	SurvivalProbabilities func() []float64
	// RackLossCutSets returns the combinations of failures that include a rack and lose data. It is nil in a shape that only
	// approximates the placement; see Shapes.Even.
	RackLossCutSets func() model.CutSets
	// QuorumLossCutSets returns the combinations of failures that prevent a failover. It is nil if a failover needs no quorum.
	QuorumLossCutSets func() model.CutSets
	// NumLostPartitions returns the number of partitions or shards that are lost if as many nodes fail as there are replicas.
	// It is nil in a shape that only approximates the placement; see Shapes.Even.
	NumLostPartitions func() int

	// Placement lists the nodes of each shard, counted from 0 and with the primary first. ShardShare
	// is the share of the data in the largest shard. Both are zero if the layout has no ShardRule.
	Placement  [][]int
	ShardShare float64
}

// Shapes computes and caches the shapes of one topology. It is safe for concurrent use.
type Shapes struct {
	// Of returns the shape of a layout.
	Of func(Layout) *Shape
	// Even returns a shape that is quick to compute and at least as good as the real shape in every state. A layout
	// that fails with the even shape needs no further evaluation.
	Even func(Layout) *Shape
}

// ExactShapes returns the Shapes of a topology whose real shapes are quick to compute.
func ExactShapes(compute func(Layout) *Shape) Shapes {
	cached := Memoize(compute)
	return Shapes{Of: cached, Even: cached}
}

// maxMemoized is the number of values at which Memoize forgets all. It bounds the memory for planning many systems.
const maxMemoized = 4096

// Memoize returns a function that calls compute once for each recent key. It is safe for concurrent use,
// and computes the values of different keys in parallel.
func Memoize[K comparable, V any](compute func(K) V) func(K) V {
	var mu sync.Mutex // guards values; never held while computing
	values := map[K]func() V{}
	return func(key K) V {
		mu.Lock()
		value := values[key]
		if value == nil {
			if len(values) == maxMemoized {
				clear(values)
			}
			value = sync.OnceValue(func() V { return compute(key) })
			values[key] = value
		}
		mu.Unlock()
		return value()
	}
}
