package plan

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"headroom/planner/catalog"
)

// Machines is a number of nodes of one machine type.
type Machines struct {
	Nodes int    `json:"nodes"`
	Type  string `json:"type"`
}

// Mixture is a cluster of old and new machines during a replacement. Every node gets an equal
// share of the data and the load, so the weaker type is the bottleneck.
type Mixture struct {
	Old        int      `json:"old"`
	New        int      `json:"new"`
	Times      *float64 `json:"times"` // the requirements that it takes; null: no limit found
	Binds      string   `json:"binds"` // the type that takes less
	USDPerHour *float64 `json:"usd_per_hour"`
}

// Enough reports whether the mixture takes the whole load.
func (x *Mixture) Enough() bool { return most(x.Times) >= 1-tolerance }

// Replacement lists the steps from one machine type to another, with the capacity at each step.
type Replacement struct {
	From  Machines   `json:"from"`
	To    Machines   `json:"to"`
	Steps []*Mixture `json:"steps"`
	Text  []string   `json:"text"` // what to do, in order
}

// mixturesMost is how many steps are worked out while machines are added, and as
// many while others go.
const mixturesMost = 12

// Replace computes a cluster's capacity at each step of replacing its machines. All new machines
// are added before the old ones are removed.
func Replace(ctx context.Context, input Input, from, to Machines) (*Replacement, error) {
	m, _, err := newMaker(&input)
	if err != nil {
		return nil, err
	}
	r := &Replacement{From: from, To: to}
	layout, sides, err := m.replaceLayout(from, to)
	if err != nil {
		return nil, err
	}
	for n := range stepsTo(to.Nodes, layout.Racks) {
		r.Steps = append(r.Steps, &Mixture{Old: from.Nodes, New: n})
	}
	var leaving []*Mixture
	for n := range stepsTo(from.Nodes, layout.Racks) {
		leaving = append(leaving, &Mixture{Old: n, New: to.Nodes})
	}
	slices.Reverse(leaving)
	r.Steps = append(r.Steps, leaving[1:]...)
	each(ctx, r.Steps, func(x *Mixture) { m.mix(x, layout, sides) })
	r.Text = r.advice()
	return r, ctx.Err()
}

// replaceLayout returns both machine types, and the layout whose replication factor gives the new
// machines the highest capacity.
func (m *maker) replaceLayout(from, to Machines) (best Layout, sides *[2]side, err error) {
	red := &m.in.req.Redundancy
	if from.Nodes+to.Nodes > MaxNodes {
		return best, nil, fmt.Errorf("%d old and %d new nodes exceed the limit of %d", from.Nodes, to.Nodes, MaxNodes)
	}
	takes := -1.0
	for _, copies := range red.Copies {
		l := Layout{Copies: copies, Racks: red.Racks[0], FailNodes: red.FailNodes, FailRacks: red.FailRacks}
		both, why := m.sides(from, to, l)
		if why != nil {
			err = cmp.Or(err, why)
			continue
		}
		x := Mixture{New: to.Nodes}
		if m.mix(&x, l, both); most(x.Times) > takes {
			best, sides, takes = l, both, most(x.Times)
		}
	}
	if sides != nil {
		err = nil
	}
	return best, sides, err
}

func (m *maker) sides(from, to Machines, l Layout) (*[2]side, error) {
	var both [2]side
	for i, x := range []Machines{from, to} {
		if first, rule := m.least(l); x.Nodes < first || x.Nodes%l.Racks != 0 {
			return nil, fmt.Errorf("%d x %s: at least %d nodes are needed (%s)", x.Nodes, x.Type, first, rule)
		}
		var err error
		if both[i], err = m.side(x.Type, l); err != nil {
			return nil, err
		}
	}
	return &both, nil
}

// side is one of both types, in every draw.
type side struct {
	kind  *catalog.Type
	kinds func() []machine
}

func (m *maker) side(name string, l Layout) (side, error) {
	types := m.offered
	if m.in.req.OnFlash() {
		types = catalog.WithDisks(types)
	}
	i := slices.IndexFunc(types, func(t catalog.Type) bool {
		return strings.EqualFold(t.Name, name) || strings.EqualFold(t.Machine(), name)
	})
	if i < 0 {
		return side{}, fmt.Errorf("no machine type %q in the catalog; headroom-planner catalog lists them", name)
	}
	t := types[i]
	t.USDPerHour = t.Price(m.in.req.Price)
	if err := m.unfit(&t, l); err != nil {
		return side{}, fmt.Errorf("%s: %w", t.Name, err)
	}
	return side{&t, sync.OnceValue(func() []machine { return m.in.machines(&t, m.draws) })}, nil
}

// stepsTo yields 0 to n, in at most mixturesMost steps of whole racks.
func stepsTo(n, racks int) func(yield func(int) bool) {
	stride := max((n+racks*mixturesMost-1)/(racks*mixturesMost), 1) * racks
	return func(yield func(int) bool) {
		for i := 0; i < n; i += stride {
			if !yield(i) {
				return
			}
		}
		yield(n)
	}
}

// mix computes the capacity of a mixture.
func (m *maker) mix(x *Mixture, l Layout, sides *[2]side) {
	l.Nodes = x.Old + x.New
	s, least, usd := m.shapes.Of(l), math.Inf(1), 0.0
	for i, n := range [2]int{x.Old, x.New} {
		if n == 0 {
			continue
		}
		t := sides[i].kind
		k := m.in.machine(t, m.in.median())
		usd += float64(n) * t.USDPerHour
		if v := m.largest(s, &k, sides[i].kinds(), 1, 1); v < least || x.Binds == "" {
			least, x.Binds = v, t.Name
		}
	}
	x.Times, x.USDPerHour = finite(least), finite(usd)
}

// adding describes how to add the new machines. If adding only a few would overload them, enough of
// them must start together.
func (r *Replacement) adding() string {
	least, together := min(1-tolerance, most(r.Steps[0].Times)), 0 // together: the step before it is too little
	for i, x := range r.Steps[1:] {
		if x.New < r.To.Nodes && x.Old == r.From.Nodes && most(x.Times) < least {
			together = r.Steps[i+2].New
		}
	}
	switch together {
	case 0:
		return fmt.Sprintf("Add the %d x %s one at a time.", r.To.Nodes, r.To.Type)
	case r.To.Nodes:
		return fmt.Sprintf("Start all %d x %s together, because fewer of them would be overloaded.", together, r.To.Type)
	}
	return fmt.Sprintf("Start %d x %s together, because fewer of them would be overloaded. Add the other %d one at a time.",
		together, r.To.Type, r.To.Nodes-together)
}

// advice lists the steps of the replacement in order.
func (r *Replacement) advice() []string {
	last := r.Steps[len(r.Steps)-1]
	if !last.Enough() {
		return []string{fmt.Sprintf("%d x %s are too few: they can carry %s of the load. headroom-planner plan computes the required number.", r.To.Nodes, r.To.Type, percent(*last.Times))}
	}
	var list []string
	if !r.Steps[0].Enough() {
		list = append(list, fmt.Sprintf("%d x %s are already too few: they can carry %s of the load.", r.From.Nodes, r.From.Type, percent(*r.Steps[0].Times)))
	}
	list = append(list, r.adding())
	left := r.From.Nodes // that may stay while others go
	for _, x := range r.Steps {
		if x.New == r.To.Nodes && x.Old > 0 && x.Enough() {
			left = min(left, x.Old)
		} else if x.New == r.To.Nodes && x.Old > 0 {
			break
		}
	}
	together := slices.ContainsFunc(r.Steps, func(x *Mixture) bool { return x.New == r.To.Nodes && x.Old > 0 && !x.Enough() })
	switch {
	case !together:
		list = append(list, fmt.Sprintf("Quiesce and stop the %d x %s one at a time. The remaining nodes carry the load at every step.", r.From.Nodes, r.From.Type))
	case left == r.From.Nodes:
		list = append(list, fmt.Sprintf("Quiesce all %d x %s together, then stop them. In a smaller cluster they would be overloaded.", r.From.Nodes, r.From.Type))
	default:
		list = append(list, fmt.Sprintf("Quiesce and stop the %s one at a time until %d are left.", r.From.Type, left),
			fmt.Sprintf("Quiesce these %d together, then stop them. In a smaller cluster they would be overloaded.", left))
	}
	return list
}
