package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
)

// current is the cluster that runs today, with every input at its median.
type current struct {
	in    *inputs
	today *requirements.Today
	kind  catalog.Type // unknown figures are NaN
	shape *Shape
	k     machine
	notes []string
	// The origins of today.DataUsed and today.CPUUsed: measured, or calculated if they were scaled.
	dataOrigin, cpuOrigin model.Origin
}

// calculated is the origin of a utilization that follows from the stated sizes and rates.
const calculated model.Origin = "calculated"

// dataLimit is the resource of a configured limit, such as maxmemory.
const dataLimit = "data_limit"

// gauge measures one resource of today's cluster.
type gauge struct {
	resource, name string
	origin         model.Origin
	// use returns the utilization in a state under a demand, whose loads are l.
	use func(d *demand, l *loads, state int) float64
}

// headroom evaluates today's cluster. It returns nil if the requirements do not describe one.
// r is the user's requirements, before they were adapted to the planned store.
func (m *maker) headroom(r *requirements.Requirements) *Headroom {
	t := &m.today
	if t.Store.Name == "" || t.Servers == 0 {
		return nil
	}
	h := &Headroom{Store: t.Store, Cluster: fmt.Sprintf("%s on %s", t.Store.Title(), plural(t.Servers, "server")), Failure: counted(max(r.Redundancy.FailNodes, 1))}
	if t.Shards > 1 {
		h.Cluster += fmt.Sprintf(", %d shards", t.Shards)
	}
	if t.Servers > MaxNodes {
		h.Text = fmt.Sprintf("Today's cluster (%s) was not evaluated, because it has more than %d servers.", h.Cluster, MaxNodes)
		return h
	}
	c := m.current(r)
	h.Survives = !t.Fragile && t.Servers > c.shape.FailNodes && c.shape.Copies > c.shape.FailNodes && c.shape.States[NodesLost].Unavailable == 0
	for _, g := range c.gauges() {
		h.Resources = append(h.Resources, c.evaluate(g, h.Survives))
	}
	h.Notes = c.notes
	if len(h.Resources) == 0 {
		h.Text = fmt.Sprintf("The headroom of today's cluster (%s) is unknown: set today.type.", h.Cluster)
		return h
	}
	least := slices.MinFunc(h.Resources, func(a, b ResourceHeadroom) int { return cmp.Compare(most(a.Spare), most(b.Spare)) })
	h.Bottleneck, h.Spare = least.Name, least.Spare
	first := slices.MinFunc(h.Resources, func(a, b ResourceHeadroom) int { return cmp.Compare(most(a.Months), most(b.Months)) })
	h.Months = first.Months
	h.Text = h.describe(&least, &first, r.Grows())
	if i := slices.IndexFunc(h.Resources, func(r ResourceHeadroom) bool { return r.Resource == dataLimit }); i >= 0 &&
		(c.today.Evicting || t.Store.Sharded() && r.Store.Policy != "" && most(h.Resources[i].Healthy) > 1) {
		h.Text = h.describeFullCache()
	}
	if !h.Survives {
		h.Text += fmt.Sprintf(" The cluster does not tolerate the loss of %s.", h.Failure)
	}
	return h
}

// current resolves today's cluster. It uses the plan's model if that describes the same store.
func (m *maker) current(r *requirements.Requirements) *current {
	t := &m.today
	mo := *m.in.model
	if t.Store.Name != m.in.store.Name {
		mo = *t.Store.Priors()
	}
	mo.StoreVersion = t.Store.Version
	r = forStore(r, t.Store)
	r.Horizon, r.Targets.Rebuild, r.Redundancy.FillDelay = 0, 0, 0
	nan := math.NaN()
	c := &current{today: t, kind: catalog.Type{VCPU: cmp.Or(t.VCPU, nan), RAMBytes: cmp.Or(t.Memory, nan), NetBase: nan, NetBurst: nan, DWPD: nan, Confidence: catalog.Measured}}
	c.scaleMeasurements(r)
	if i := slices.IndexFunc(m.offered, func(o catalog.Type) bool { return strings.EqualFold(o.Name, t.Type) }); i >= 0 {
		c.kind = m.offered[i]
	}
	if quarter := c.kind.RAMBytes / 4; quarter < r.Limits.MemoryReserve.P50 {
		r.Limits.MemoryReserve = model.Point(quarter)
		c.notes = append(c.notes, "The servers are small, so a quarter of their memory is reserved for the system instead of limits.memory-reserve.")
	}
	c.in = newInputs(r, &mo)
	c.k = c.in.machine(&c.kind, c.in.median())
	if math.IsNaN(c.k.network) {
		c.k.network = math.Inf(1)
	}
	if math.IsNaN(c.k.vcpu) {
		c.k.vcpu = math.Inf(1)
	}
	l := Layout{Nodes: t.Servers, Copies: cmp.Or(t.Copies, r.Redundancy.Copies[0]), Racks: 1, FailNodes: max(r.Redundancy.FailNodes, 1)}
	if t.Store.Sharded() {
		l.shards = shardRule{vcpus: 1, count: cmp.Or(t.Shards, max(t.Servers/l.Copies, 1))}
		c.notes = append(c.notes, "The shards are assumed to be spread evenly over the servers.")
	} else {
		l.Copies = min(l.Copies, l.Nodes)
	}
	c.shape = m.shapes.Of(l)
	return c
}

// scaleMeasurements adapts the measured use to namespaces that have changed since the measurement.
func (c *current) scaleMeasurements(r *requirements.Requirements) {
	const rounding = 0.005
	t := *c.today
	c.today, c.dataOrigin, c.cpuOrigin = &t, model.Measured, model.Measured
	if t.MeasuredData == 0 {
		return
	}
	data, rate := r.Volume()
	if f := data / t.MeasuredData; t.DataUsed > 0 && math.Abs(f-1) > rounding {
		t.DataUsed, t.Evicting, c.dataOrigin = f*t.DataUsed, t.Evicting && f > 1, calculated
		c.notes = append(c.notes, fmt.Sprintf("Scaled: the requirements have %s of data, but today.data-used was measured with %s.", bytes(data), bytes(t.MeasuredData)))
	}
	switch f := rate / t.MeasuredRate; {
	case t.CPUUsed == 0 || rate == t.MeasuredRate:
	case t.MeasuredRate == 0:
		t.CPUUsed = 0
		c.notes = append(c.notes, "Not used: today.cores-used was measured without load.")
	case math.Abs(f-1) > rounding:
		t.CPUUsed, c.cpuOrigin = f*t.CPUUsed, calculated
		c.notes = append(c.notes, fmt.Sprintf("Scaled: the requirements have %s operations per second, but today.cores-used was measured with %s.", big(rate), big(t.MeasuredRate)))
	}
}

// demand returns the demand after so many months, with data and rates multiplied by factor.
func (c *current) demand(months, factor float64) (*demand, *loads) {
	d, l := resolve(c.in.req, c.in.store, c.in.pick(c.in.median()), months).scaled(factor, factor), &loads{}
	judgeStates(c.shape, &d, &c.k, l)
	return &d, l
}

// gauges lists the resources whose capacity is known. A measured utilization takes precedence
// over the model, which then only predicts how it changes.
func (c *current) gauges() []gauge {
	var list []gauge
	var unknown []string
	now, _ := c.demand(0, 1)
	add := func(known bool, origin model.Origin, resource int, also ...int) {
		if !known {
			unknown = append(unknown, resourceWords(resource))
			return
		}
		list = append(list, gauge{resourceNames[resource], resourceWords(resource), origin, func(_ *demand, l *loads, state int) float64 {
			use := l.use[state][resource]
			for _, r := range also {
				use = max(use, l.use[state][r])
			}
			return use
		}})
	}
	if t := c.today; t.DataLimit > 0 && t.DataUsed > 0 {
		name := "configured data limit"
		if t.Store.Sharded() {
			name = "maxmemory"
		}
		list = append(list, gauge{dataLimit, name, c.dataOrigin, func(d *demand, _ *loads, state int) float64 {
			return t.DataUsed / t.DataLimit * d.body / now.body * c.shape.States[state].Stored / c.shape.States[Healthy].Stored
		}})
	}
	add(c.kind.RAMBytes > 0, calculated, Memory, IndexMemory)
	if now.flash > 0 {
		add(c.kind.Devices > 0, calculated, DeviceBytes)
		add(c.kind.Devices > 0 && c.kind.ReadIOPS > 0 && c.kind.WriteIOPS > 0, calculated, DeviceIOPS)
	}
	origin := model.Measured
	if c.in.model.RestsCPU() {
		origin = model.Default
	}
	if c.calibrateCPU() {
		origin = c.cpuOrigin
	}
	add(c.shape.sharded() || c.kind.VCPU > 0, origin, CPU)
	add(!math.IsInf(c.k.network, 1), calculated, Network)
	if len(unknown) > 0 {
		c.notes = append(c.notes, fmt.Sprintf("Not evaluated: %s. Set today.type to a machine type of the catalog.", strings.Join(unknown, ", ")))
	}
	return list
}

// calibrateCPU scales the CPU costs until they reproduce the measured use at the average rates,
// and reports whether there was a measurement.
func (c *current) calibrateCPU() bool {
	r := c.in.req.Clone()
	for i := range r.Namespaces {
		r.Namespaces[i].PeakFactor = model.Point(1)
	}
	d := resolve(r, c.in.store, c.in.pick(c.in.median()), 0)
	var l loads
	judgeStates(c.shape, &d, &c.k, &l)
	cores := l.use[Healthy][CPU] * d.limits.cpu * c.k.vcpu
	if c.shape.sharded() {
		p := d.shardLoad(c.shape, &c.k)
		cores = p.busiestCPU
	}
	if c.today.CPUUsed == 0 || !(cores > 0) {
		return false
	}
	factor := c.today.CPUUsed / cores
	Correction{CPU: factor}.apply(&d, &c.k)
	for i := range c.in.req.Namespaces {
		o := &c.in.req.Namespaces[i].Observed
		for _, cpu := range []*float64{&o.ReadCPU, &o.WriteCPU} {
			*cpu = simpleCommand + max(*cpu-simpleCommand, 0)*factor
		}
	}
	c.notes = append(c.notes, "The model's CPU costs are scaled to reproduce the measured use. The cost of an operation falls as the load rises, because fewer requests wake an idle thread.")
	return true
}

// evaluate finds the utilization of a resource, and the growth at which it reaches its limit.
func (c *current) evaluate(g gauge, survives bool) ResourceHeadroom {
	use := func(months, factor float64) (healthy, failed float64) {
		d, l := c.demand(months, factor)
		for state := NodesLost; survives && state <= Restored; state++ {
			if c.shape.States[state].Used {
				failed = max(failed, g.use(d, l, state))
			}
		}
		return g.use(d, l, Healthy), failed
	}
	fits := func(months, factor float64) bool {
		healthy, failed := use(months, factor)
		return max(healthy, failed) <= 1+tolerance
	}
	healthy, failed := use(0, 1)
	r := ResourceHeadroom{Resource: g.resource, Name: g.name, Origin: g.origin, Healthy: finite(healthy)}
	if survives {
		r.AfterFailure = finite(failed)
	}
	limit := math.Log(mostScale)
	r.Spare = finite(math.Expm1(lastTrue(-limit, limit, func(x float64) bool { return fits(0, math.Exp(x)) })))
	r.Months = finite(lastTrue(0, longest, func(months float64) bool { return fits(months, 1) }))
	return r
}

// lastTrue finds by bisection where ok turns false. It returns +Inf if ok(high) holds, and low if
// ok(low) does not.
func lastTrue(low, high float64, ok func(float64) bool) float64 {
	if ok(high) {
		return math.Inf(1)
	}
	for range 30 {
		if mid := (low + high) / 2; ok(mid) {
			low = mid
		} else {
			high = mid
		}
	}
	return low
}

// SpareText describes Spare, such as "40%" or "none".
func (r *ResourceHeadroom) SpareText() string {
	switch {
	case r.Spare == nil:
		return "no limit"
	case *r.Spare <= 0:
		return "none"
	case *r.Spare >= 9:
		return thousands(math.Floor(*r.Spare+1)) + "x"
	}
	return percent(*r.Spare)
}

// RunsOutText describes Months, such as "in 7 months". It is "-" if the resource does not run out.
func (r *ResourceHeadroom) RunsOutText() string {
	switch {
	case r.Months == nil:
		return "-"
	case *r.Months == 0:
		return "now"
	case *r.Months < 1:
		return "within a month"
	}
	return "in " + plural(int(*r.Months), "month")
}

// describe states the result. least has the least headroom, and first runs out first.
func (h *Headroom) describe(least, first *ResourceHeadroom, grows bool) string {
	text := fmt.Sprintf("Today's cluster (%s) ", h.Cluster)
	switch {
	case least.Spare == nil:
		text += "is not limited by any resource that was evaluated."
	case *least.Spare <= 0:
		when := "with all nodes up"
		if most(least.Healthy) <= 1+tolerance {
			when = "after the loss of " + h.Failure
		}
		text += fmt.Sprintf("has no headroom: %s exceeds its limit %s.", least.Name, when)
	default:
		text += fmt.Sprintf("has %s headroom for more data and load; the bottleneck is %s.", least.SpareText(), least.Name)
		switch {
		case !grows:
			text += " Set growth-per-month to see when the headroom runs out."
		case first.Months == nil:
			text += " At the stated growth, the headroom lasts more than ten years."
		default:
			text += fmt.Sprintf(" At the stated growth, %s reaches its limit %s.", first.Name, first.RunsOutText())
		}
	}
	return text
}

// describeFullCache states the result for a cache that evicts keys at its data limit.
func (h *Headroom) describeFullCache() string {
	text := fmt.Sprintf("Today's cluster (%s) is a full cache: it evicts keys to stay within its memory limit.", h.Cluster)
	for _, r := range h.Resources {
		if r.Resource != dataLimit && most(r.Spare) <= 0 {
			text += fmt.Sprintf(" There is no headroom in %s.", r.Name)
		}
	}
	return text
}
