package plan

import (
	"cmp"

	"headroom/planner/catalog"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
)

// MaxNodes is the largest cluster that can be planned.
const MaxNodes = requirements.MaxNodes

// These are aliases of the types of package topology in which a search describes its results.
type (
	Layout = topology.Layout
	Shape  = topology.Shape
	Spread = topology.Spread
)

// Shapes caches the shapes of all topologies, so that several plans can share them. It is safe for
// concurrent use.
type Shapes struct {
	forTopology func(topology.Topology) topology.Shapes
}

// NewShapes returns an empty cache.
func NewShapes() *Shapes { return &Shapes{topology.Memoize(topology.Topology.NewShapes)} }

// For returns the shapes of a store's topology.
func (sh *Shapes) For(s store.Store) topology.Shapes { return sh.forTopology(s.Topology()) }

// LayoutOn completes a layout for the store on a machine type.
func (in *Inputs) LayoutOn(t *catalog.MachineType, l Layout) Layout {
	m := topology.Machine{Processes: serverModelOf(in.Store).maxProcesses(t, in.Req), Managed: t.Managed()}
	l.Witnesses = store.Witnesses(in.Store, in.Req, l)
	return in.Store.Topology().CompleteLayout(l, in.Req, m)
}

// NewLayout returns a layout that must tolerate the required failures. It has no nodes yet.
func (in *Inputs) NewLayout(copies, racks int) Layout {
	red := &in.Req.Redundancy
	return Layout{Copies: copies, Racks: racks, FailNodes: red.FailNodes, FailRacks: red.FailRacks}
}

// ShareShapes gives the input a cache of shapes unless it has one, so that the planners for its copies share their tables.
func (input *Input) ShareShapes() { input.Shapes = cmp.Or(input.Shapes, NewShapes()) }
