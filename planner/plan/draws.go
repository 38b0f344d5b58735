package plan

import (
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// catalogUncertain names the uncertain values of machine types. A sample changes all types alike.
var catalogUncertain = []string{"catalog.device_iops", "catalog.network_baseline", "model.transfer"}

// inputs holds the requirements and the model, with a list of all their uncertain numbers.
type inputs struct {
	req     *requirements.Requirements
	model   *model.Model
	store   store.Store
	latency *latencyModel // nil if the model predicts no percentile
	errors  modelErrors
	vars    []model.Named // the catalog's last, without a Value
	slot    map[*model.Triple]int
}

func newInputs(r *requirements.Requirements, m *model.Model) *inputs {
	in := &inputs{req: r, model: m, store: store.Of(m), latency: newLatencyModel(r, m), slot: map[*model.Triple]int{}}
	in.errors = newModelErrors(m, in.latency)
	for _, v := range slices.Concat(r.Uncertain(), m.Uncertain(), in.errors.uncertain()) {
		if v.Value == &m.Transfer {
			continue
		}
		in.slot[v.Value] = len(in.vars)
		in.vars = append(in.vars, v)
	}
	for _, name := range catalogUncertain {
		in.vars = append(in.vars, model.Named{Name: name})
	}
	return in
}

// point is one choice of all uncertain numbers: a deviate for each.
type point []float64

// median is the point at which everything is at its p50.
func (in *inputs) median() point { return make(point, len(in.vars)) }

// pick returns the values at a point.
func (in *inputs) pick(z point) pick {
	return func(t *model.Triple) float64 {
		if !t.Uncertain() {
			return t.P50
		}
		if i, ok := in.slot[t]; ok {
			return t.At(z[i])
		}
		return t.P50
	}
}

func (in *inputs) demand(z point) demand { return in.demandAfter(z, in.req.Horizon) }

// demandAfter returns the demand at a point after the given months of growth.
func (in *inputs) demandAfter(z point, months float64) demand {
	at := in.pick(z)
	d, factor := in.resolve(at, months), at(&in.errors.memory)
	d.index, d.memory, d.tableScale = d.index*factor, d.memory*factor, d.tableScale*factor
	return d
}

// strongRead is the additional CPU time of a strongly consistent read, in seconds, summed over all
// nodes. hack/figures.sh strong measured 0.8 to 1.2 us with 256 reads in flight, which share their
// confirmations. The cost is higher on idle nodes, where it does not matter.
const strongRead = 1e-6

func (in *inputs) machine(t *catalog.Type, z point) machine { return in.resolveType(t, z, in.pick(z)) }

// machineAt is machine at the i-th point. The model's values at each point are computed once
// for all types.
func (in *inputs) machineAt(t *catalog.Type, d *draws, i int) machine {
	d.once.Do(func() {
		for _, z := range d.points {
			values := make([]float64, len(z))
			for triple, v := range in.slot {
				values[v] = triple.At(z[v])
			}
			d.values = append(d.values, values)
		}
	})
	return in.resolveType(t, d.points[i], func(t *model.Triple) float64 {
		if v, ok := in.slot[t]; ok {
			return d.values[i][v]
		}
		return t.P50
	})
}

func (in *inputs) resolveType(t *catalog.Type, z point, at pick) machine {
	n := len(z)
	k := resolveMachine(t, in.model, at, deviates{iops: z[n-3], network: z[n-2], transfer: z[n-1]}, at(&in.errors.cpu))
	stalls, sampled := in.slot[&in.errors.stalls]
	k.latency = latencySample{in.latency, at(&in.errors.latency), sampled && z[stalls] > stallDeviate}
	k.zonePrice, k.xdrPrice = trafficPrices(t, &in.req.Traffic)
	if in.req.Redundancy.Strong {
		k.readCPU += strongRead * k.slower
	}
	return k
}

// draws are the points of the Monte-Carlo and their demands. A Latin
// hypercube: each variable is drawn once from each of as many equal slices,
// so that 2,000 draws find a probability as well as many more independent
// ones.
type draws struct {
	points  []point
	demands []demand

	once   sync.Once   // guards the making of values
	values [][]float64 // of the uncertain inputs at each point
}

// draw returns the samples. Those of an input depend only on its name, so the same question always
// has the same answer, and two plans differ only by their inputs.
func (in *inputs) draw() *draws {
	n := in.req.Draws
	d := &draws{points: make([]point, n), demands: make([]demand, n)}
	for i := range d.points {
		d.points[i] = in.median()
	}
	for v := range in.vars {
		rng := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(in.vars[v].Name))), 0x9a11))
		for i, slice := range rng.Perm(n) {
			d.points[i][v] = deviate((float64(slice) + 0.5) / float64(n))
		}
	}
	for i, z := range d.points {
		d.demands[i] = in.demand(z)
	}
	return d
}

// deviate returns the quantile p of the standard normal distribution.
func deviate(p float64) float64 { return math.Sqrt2 * math.Erfinv(2*p-1) }

// machines resolves a type for every draw.
func (in *inputs) machines(t *catalog.Type, d *draws) []machine {
	list := make([]machine, len(d.points))
	for i := range d.points {
		list[i] = in.machineAt(t, d, i)
	}
	return list
}

// The probability is compared with its target after fewDraws samples, and again whenever their
// number doubles. Sampling stops if it is this many standard deviations away. Accepting needs a
// larger distance, because no other check follows.
const (
	fewDraws = 200
	farBelow = 3
	farAbove = 4
)

// decided reports whether a share of the first n draws settles the question of
// target.
func decided(share float64, n int, target float64) bool {
	off := (share - target) / math.Sqrt(target*(1-target)/float64(n))
	return off < -farBelow || off > farAbove
}

// probability returns the share of samples in which the shape is feasible, and counts the samples
// in which each resource exceeds its limit in each state. Durability, availability and latency are
// evaluated only for samples that pass all states. It stops early if target is positive and the result is far
// from it.
func probability(s *Shape, losses float64, d *draws, k []machine, target float64) (p float64, over [numStates][numResources]int) {
	good, look := 0, fewDraws
	var l loads
	for i := range d.demands {
		judgeStates(s, &d.demands[i], &k[i], &l)
		ok := l.feasible()
		if ok {
			judgeYears(s, losses, &d.demands[i], &k[i], &l)
			judgeLatency(s, &d.demands[i], &k[i], &l)
			ok = l.feasible()
		}
		if ok {
			good++
		} else {
			l.count(&over)
		}
		if n := i + 1; n == look && target > 0 {
			if p = float64(good) / float64(n); decided(p, n, target) {
				return p, over
			}
			look *= 2
		}
	}
	return float64(good) / float64(len(d.demands)), over
}

// count adds one for each resource of each state that is over its limit.
func (l *loads) count(over *[numStates][numResources]int) {
	for s := range l.use {
		for r, v := range l.use[s] {
			if v > 1+tolerance {
				over[s][r]++
			}
		}
	}
}
