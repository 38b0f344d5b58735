package plan

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/strict"
)

// choice is an evaluated machine type and layout.
type choice struct {
	kind     *catalog.Type
	onDemand float64 // dollars per hour of a node, to go by where the price asked for is unknown
	traffic  float64 // dollars per hour, at all sites
	sites    float64 // each with a cluster of this layout
	layout   Layout
	loads    loads // at the median of every input
	p        float64
	feasible bool
	reason   string // why there is no feasible number of nodes
	tooDear  bool   // nobody looked: on paper it costs far more than the answer
	fewer    fewer
}

// fewer explains why the next smaller cluster is not feasible.
type fewer struct {
	nodes           int
	state, resource string
	use             float64
	failing         float64 // share of draws that fail; 1 for a rule
	text            string
	level           level
}

// maker holds the state that the whole search shares.
type maker struct {
	in     *inputs
	draws  *draws
	base   demand
	shapes *Shapes

	listed  []catalog.Type     // as in the catalogs, without the model's device profile
	offered []catalog.Type     // before the requirements chose among them
	today   requirements.Today // with its price
}

// Input holds the inputs of a plan.
type Input struct {
	Requirements *requirements.Requirements
	Model        *model.Model   // nil: the shipped priors
	Types        []catalog.Type // nil: from the catalogs that the requirements name
	Shapes       *Shapes        // nil: a new cache
	Store        store.Store    // zero: the store of the model, or Headroom
}

// Make finds the fewest nodes of each machine type that meet the requirements in every state, and
// sorts the results by cost. It may take several seconds, and stops early if ctx ends. If no
// cluster is feasible, the plan's Answer is nil; that is not an error.
func Make(ctx context.Context, input Input) (*Plan, error) {
	m, types, err := newMaker(&input)
	if err != nil {
		return nil, err
	}
	choices, err := m.search(ctx, types)
	if err != nil {
		return nil, err
	}
	sortChoices(choices)
	p := m.plan(ctx, choices)
	p.Headroom = m.headroom(input.Requirements)
	if p.Answer == nil && len(choices) > 0 {
		p.Remedies = m.remedies(ctx)
		p.Page = append(p.Page, Section{"Changes that would allow a plan", []string{remedyText(p.Remedies)}})
		p.Summary = summary(p.Page)
	}
	return p, ctx.Err()
}

func newMaker(input *Input) (*maker, []catalog.Type, error) {
	r := input.Requirements
	if err := r.Validate(); err != nil {
		return nil, nil, err
	}
	listed, err := offer(r, input.Types)
	if err != nil {
		return nil, nil, err
	}
	s, mo, err := chooseStore(input)
	if err != nil {
		return nil, nil, err
	}
	r = forStore(r, s)
	offered := withProfile(listed, mo)
	types, err := selectTypes(r, offered)
	if err != nil {
		return nil, nil, err
	}
	if mo = perCore(widened(mo), listed); !s.IsHeadroom() {
		mo.StoreVersion = s.Version
	}
	m := &maker{in: newInputs(r, mo), shapes: input.Shapes, listed: listed, offered: offered, today: r.Today}
	if err := priceToday(&m.today, offered, r.Price); err != nil {
		return nil, nil, err
	}
	if m.shapes == nil {
		m.shapes = NewShapes()
	}
	m.draws, m.base = m.in.draw(), m.in.demand(m.in.median())
	return m, types, nil
}

// widened returns a copy of the model whose rebuild rates include their known error. The other
// errors are inputs of their own; see modelErrors.
func widened(m *model.Model) *model.Model {
	c := *m
	for _, t := range []*model.Triple{&c.MigrateBytes, &c.MigrateRecords} {
		*t = t.Widen(m.Errors.Rebuild)
	}
	return &c
}

// perCore changes the model's Transfer so that it applies to a physical core of another type.
// A measured machine that is not in the catalog is taken to have a core for each vCPU.
func perCore(m *model.Model, types []catalog.Type) *model.Model {
	if i := slices.IndexFunc(types, func(t catalog.Type) bool { return t.Name == m.Host.Type }); i >= 0 {
		m.Transfer = m.Transfer.Times(types[i].VCPUShare())
	}
	return m
}

// offer returns the types, or those of the catalogs that the requirements name.
func offer(r *requirements.Requirements, types []catalog.Type) ([]catalog.Type, error) {
	if types != nil {
		return types, nil
	}
	files := r.Catalogs
	if len(files) == 0 {
		files = catalog.Default()
	}
	return catalog.Load(files)
}

// selectTypes returns the types that the requirements select, at the requested price. For records
// on flash, diskless machines get network disks.
func selectTypes(r *requirements.Requirements, types []catalog.Type) ([]catalog.Type, error) {
	if r.OnFlash() {
		types = catalog.WithDisks(types)
	}
	var names []string
	for i := range types {
		names = append(names, types[i].Name)
	}
	for _, p := range r.Types {
		if !slices.ContainsFunc(types, func(t catalog.Type) bool { return t.Match([]string{p}) }) {
			return nil, fmt.Errorf("catalog.types: no type matches %q%s", p, typeHint(p, names))
		}
	}
	types = slices.DeleteFunc(slices.Clone(types), func(t catalog.Type) bool { return !t.Match(r.Types) })
	for i := range types {
		types[i].USDPerHour = types[i].Price(r.Price)
	}
	return types, nil
}

// typeHint helps with the name of a type that is not among names.
func typeHint(name string, names []string) string {
	const few = 20
	if len(names) <= few {
		return "; the catalog has " + strings.Join(names, ", ")
	}
	if near := strict.Nearest(name, names); near != "" {
		return fmt.Sprintf(", did you mean %q?", near)
	}
	return "; headroom-planner catalog lists the types"
}

// searchBatch is how many candidates are evaluated under the same cost limits. It does not
// depend on the number of cores, so that every machine computes the same plan.
const searchBatch = 4

// search evaluates every type with every replication factor and number of racks, on all cores.
// An estimate with perfectly even placement gives the least that each may cost. Then real
// partition tables decide the candidates, cheapest estimate first, until the rest are too
// expensive to matter.
func (m *maker) search(ctx context.Context, types []catalog.Type) ([]choice, error) {
	list := m.choices(types)
	each(ctx, list, m.bound)
	sorted := slices.Clone(list)
	slices.SortStableFunc(sorted, byLeastCost)
	limits := noLimits(len(list))
	sorted = slices.DeleteFunc(sorted, func(c *candidate) bool { return c.least == 0 })
	for next := 0; next < len(sorted); {
		batch := sorted[next:min(next+searchBatch, len(sorted))]
		if next < searchBatch && limits.feasible == 0 {
			batch = batch[:1] // one feasible candidate sets limits for the rest
		}
		next += len(batch)
		each(ctx, batch, func(c *candidate) { m.decide(c, limits) })
		for _, c := range batch {
			limits.tighten(c)
		}
	}
	m.decideNotable(ctx, list)
	var all []choice
	for _, c := range list {
		all = append(all, c.choice)
	}
	return all, ctx.Err()
}

// each calls f with every element, on all cores, until ctx ends.
func each[T any](ctx context.Context, list []*T, f func(*T)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), len(list)) {
		wg.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(list) {
					return
				}
				f(list[i])
			}
		})
	}
	wg.Wait()
}

// candidate is a choice with the intermediate results of its evaluation.
type candidate struct {
	choice
	kinds     func() []machine // its type in every draw
	least     int              // nodes, by its fluid shape; 0: none will do
	drawn     bool             // least is that of the draws, too, not of the medians alone
	done      bool             // it was worked out
	leastDisk float64          // dollars per hour that a node's network disk costs at least
}

func (m *maker) choices(types []catalog.Type) []*candidate {
	var list []*candidate
	red := &m.in.req.Redundancy
	for i := range types {
		t := &types[i]
		kinds := sync.OnceValue(func() []machine { return m.in.machines(t, m.draws) })
		for _, copies := range red.Copies {
			for _, racks := range red.Racks {
				c := m.newCandidate(t, Layout{Copies: copies, Racks: racks, FailNodes: red.FailNodes, FailRacks: red.FailRacks})
				c.kinds = kinds // shared by the layouts of a type
				list = append(list, c)
			}
		}
	}
	return list
}

func (m *maker) newCandidate(t *catalog.Type, l Layout) *candidate {
	c := &candidate{kinds: sync.OnceValue(func() []machine { return m.in.machines(t, m.draws) })}
	c.kind, c.layout, c.onDemand = t, m.in.layoutOn(t, l), m.onDemand(t)
	m.priceTraffic(&c.choice, &m.base.stated)
	return c
}

// onDemand is what a node of the type costs an hour on demand.
func (m *maker) onDemand(t *catalog.Type) float64 {
	if i := slices.IndexFunc(m.offered, func(o catalog.Type) bool { return o.Name == t.Machine() }); i >= 0 {
		return m.offered[i].USDPerHour
	}
	return math.NaN()
}

// unfit returns an error if no number of nodes of the type can be feasible in the layout.
func (m *maker) unfit(t *catalog.Type, l Layout) error {
	if err := m.unfitStore(l); err != nil {
		return err
	}
	switch {
	case l.Copies <= l.FailNodes:
		return fmt.Errorf("with replication factor %d, the simultaneous loss of %s loses data; at least %d replicas are needed", l.Copies, counted(l.FailNodes), l.FailNodes+1)
	case l.FailRacks > 0 && l.Racks <= l.FailRacks:
		return fmt.Errorf("none of the %d racks is left after the loss of %d", l.Racks, l.FailRacks)
	case l.FailRacks > 0 && l.Copies <= l.FailRacks:
		return fmt.Errorf("with replication factor %d, the loss of %s loses data; at least %d replicas are needed", l.Copies, plural(l.FailRacks, "rack"), l.FailRacks+1)
	case m.in.req.Redundancy.Strong && l.FailNodes > votesMost/2:
		return fmt.Errorf("strong consistency has at most %d voters, so the loss of %d nodes can leave no quorum", votesMost, l.FailNodes)
	case math.IsNaN(t.NetBase) && math.IsNaN(t.NetBurst):
		return errors.New("its network bandwidth is unknown: add net_base_gbps to the catalog")
	}
	if m.base.budget > 0 && math.IsNaN(t.USDPerHour) {
		return errors.New("its price is unknown, and there is a budget: add od_usd_h to the catalog")
	}
	if need, link := m.shipped(); link > 0 && link <= need {
		return fmt.Errorf("XDR to %s ships %.3g MB/s at the peak, and the link carries %.3g: raise xdr.link", plural(xdrTargets(m.in.req), "cluster"), need/1e6, link/1e6)
	}
	if err := m.tooSlow(l); err != nil || m.base.flash == 0 {
		return err
	}
	switch {
	case t.Devices == 0:
		return errors.New("it has no local device and no known limits for network disks, and a namespace is on flash")
	case math.IsNaN(t.ReadIOPS) || math.IsNaN(t.WriteIOPS):
		return errors.New("its device performance is unknown: measure it with headroom-loadgen device, or add read_iops and write_iops to the catalog")
	}
	return m.unfitVolume(t)
}

// least is the smallest number of nodes that the rules allow.
func (m *maker) least(l Layout) (n int, rule string) {
	n, rule = l.Copies+l.FailNodes, fmt.Sprintf("%d replicas each need a node after the loss of %s", l.Copies, counted(l.FailNodes))
	if n == 1 {
		rule = "there is one replica, and no failure must be tolerated"
	}
	if l.sharded() && l.Copies > 1 {
		n, rule = l.Copies, fmt.Sprintf("a primary and %s need a node each", plural(l.Copies-1, "replica"))
	}
	if k := 2*l.FailNodes + 1; m.in.req.Store.Shards > 1 && l.sharded() && k > n {
		n, rule = k, fmt.Sprintf("failover needs a majority of the primaries after the loss of %s", counted(l.FailNodes))
	}
	if k := 2*l.FailNodes + 1; m.in.req.Redundancy.Strong && k > n {
		n, rule = k, fmt.Sprintf("strong consistency needs a majority after the loss of %s", counted(l.FailNodes))
	}
	if l.Racks > 1 {
		if rest := n % l.Racks; rest != 0 || n < l.Racks {
			n, rule = (n+l.Racks-1)/l.Racks*l.Racks, fmt.Sprintf("the %d racks must have the same number of nodes", l.Racks)
		}
	}
	return n, rule
}

// structure is the state reported for a cluster that a structural rule forbids.
const structure = "structure"

// explainFewer evaluates the next smaller cluster, of n nodes, and records the resource that
// exceeds its limit.
func (m *maker) explainFewer(c *choice, kinds []machine, n, first int, rule string) {
	f := fewer{nodes: n, failing: 1}
	if n < first {
		f.state, f.resource, f.use = structure, "nodes", float64(first)/float64(max(n, 1))
		f.text = fmt.Sprintf("the minimum is %s, because %s", counted(first), rule)
		c.fewer = f
		return
	}
	l := c.layout
	l.Nodes = n
	s := m.shapes.Of(l)
	k := m.in.machine(c.kind, m.in.median())
	var at loads
	judge(s, 1, &m.base, &k, &at)
	state, resource, use := at.worst()
	if use > 1+tolerance {
		p, _ := probability(s, 1, m.draws, kinds, 0)
		f.failing = max(1-p, math.SmallestNonzeroFloat64)
		f.text = fmt.Sprintf("with %s, %s", counted(n), m.in.useWords(state, resource, use))
	} else {
		p, over := probability(s, 1, m.draws, kinds, 0)
		state, resource = mostOver(&over)
		use = m.medianOver(s, kinds, state, resource)
		f.failing = 1 - p
		f.text = fmt.Sprintf("with %s, %s. In most failing cases, %s exceeds its limit%s, typically by %s",
			counted(n), onlyIn(p, m.in.req.Probability), resourceWords(resource), m.in.when(state, resource), percent(use-1))
	}
	f.state, f.resource, f.use = stateNames[state], resourceNames[resource], use
	c.fewer = f
}

// medianOver is the median utilisation of a resource among the draws in which
// it is over its limit.
func (m *maker) medianOver(s *Shape, kinds []machine, state, resource int) float64 {
	var list []float64
	var l loads
	for i := range m.draws.demands {
		judge(s, 1, &m.draws.demands[i], &kinds[i], &l)
		if v := l.use[state][resource]; v > 1+tolerance {
			list = append(list, v)
		}
	}
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[len(list)/2]
}
