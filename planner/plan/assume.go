package plan

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/workloads/units"
)

// costsText stands between an assumption and the servers that it costs.
const costsText = ": this assumption costs "

// assumptions lists the plan's assumptions, the most expensive first.
func (m *maker) assumptions(choices []choice, kinds []machine) []Assumption {
	mo := m.in.model
	var list []Assumption
	add := func(prior bool, format string, args ...any) {
		list = append(list, Assumption{Text: fmt.Sprintf(format, args...), Prior: prior})
	}
	add(mo.RestsCPU(), "CPU time: %v us per read, %v us per write on the master, %v us per write on a replica, plus %v us per KiB", mo.ReadCPU, mo.WriteCPU, mo.ReplicaCPU, mo.PerKiBCPU)
	m.assumeClients(add)
	if mo.ReplicaKiBCPU.P50 > 0 {
		add(mo.Rests("replica_per_kib_cpu_us"), "each KiB sent to a replica takes a further %v us of CPU time", mo.ReplicaKiBCPU)
	}
	add(mo.RestsPace(), "a rebuild sends at most %v MB/s and %v thousand records/s from each server process", mo.MigrateBytes.Times(1e-6), mo.MigrateRecords.Times(1e-3))
	add(mo.Rests("failover_s"), "failover takes %v s", mo.Failover)
	if !mo.Latency() && m.in.req.Targets.Percentiles() {
		add(true, "the p99 targets were not evaluated: the model has no latency measurements")
	}
	if m.in.req.Redundancy.Strong {
		add(true, "strong consistency: a partition needs a quorum and a complete replica, and a read costs %.2g us more CPU time", strongRead*1e6)
	}
	if mo.ScaleNodes == 0 {
		add(true, "throughput grows linearly with the number of nodes")
	}
	if transferred := slices.ContainsFunc(choices, func(c choice) bool { return c.kind.Machine() != mo.Host.Type }); transferred {
		add(true, "an operation takes %v times the measured CPU time on a core of another machine type", mo.Transfer)
	}
	for _, c := range choices[:min(1, len(choices))] {
		list = append(list, m.assumeType(&c, kinds, add)...)
		if n := c.layout.Nodes; mo.ScaleNodes > 0 && n > 2*mo.ScaleNodes {
			add(true, "extrapolation: %d nodes, measured up to %d", n, mo.ScaleNodes)
		}
	}
	m.assumeSizes(add)
	if len(choices) > 0 {
		if choices[0].layout.Racks > 1 && mo.Latency() {
			add(m.in.req.Redundancy.ZoneRoundTrip.P90 == 0, "each round trip between %ss adds %v ms to the latency (redundancy.zone-round-trip)", rackWord(choices[0].kind), zoneRoundTrip(m.in.req).Times(1e3))
		}
		if l := choices[0].layout; l.Racks > 1 && l.Racks < l.Copies {
			add(false, "with %d replicas in %d racks, some racks hold several replicas of a partition, so the loss of a rack may leave %s", l.Copies, l.Racks, leftText(l))
		}
	}
	if !m.in.store.Sharded() {
		add(false, "records are spread randomly over the partitions; only some failure combinations were evaluated, and the others may add up to %s to a node's load", percent(elsewhereMost))
	}
	slices.SortStableFunc(list, func(a, b Assumption) int { return b.Saves - a.Saves })
	return list
}

// assumeClients lists the costs of batches, and the clients that determine their number.
func (m *maker) assumeClients(add func(bool, string, ...any)) {
	mo, r := m.in.model, m.in.req
	if !mo.Batching() {
		add(true, "clients batch their requests as in the model's runs")
		return
	}
	add(mo.Rests("batch_cpu_us", "replica_batch_cpu_us"), "each batch of requests takes a further %v us of CPU time, and each batch of replica writes %v us", mo.BatchCPU, mo.ReplicaBatchCPU)
	add(mo.Rests("wake_cpu_us", "replica_wake_cpu_us"), "a batch that wakes an idle thread takes a further %v us, or %v us with replica writes", mo.WakeCPU, mo.ReplicaWakeCPU)
	add(false, "each server process has %v client connections with a pipeline depth of %v", r.Connections, r.Pipeline)
}

// leftText describes the replicas of a partition that remain after the loss of the rack with the
// most.
func leftText(l Layout) string {
	if left := l.Copies - (l.Copies+l.Racks-1)/l.Racks; left > 1 {
		return fmt.Sprintf("%d replicas", left)
	}
	return "a single replica"
}

// assumeType lists the assumptions about the recommended machine type, and the price of each limit
// and range.
func (m *maker) assumeType(c *choice, kinds []machine, add func(bool, string, ...any)) []Assumption {
	t := c.kind
	add(false, "the specifications of %s are %s: %s (%s)", t.Name, t.Confidence, t.Source, t.Date)
	m.assumePrices(c, add)
	if m.assumeShards(c, add); m.in.store.IsHeadroom() {
		m.assumeRetention(c, add)
	}
	if t.Hyperthreaded() && t.Machine() != m.in.model.Host.Type {
		add(true, "%s: its %g vCPUs are hyperthreads of %g cores, and each does %s of the work of a core", t.Name, t.VCPU, t.Cores, percent(t.VCPUShare()))
	}
	if c.loads.wear > 0 && c.loads.use[Healthy][Endurance] == 0 {
		add(false, "%s: its devices are written %.2g times a day; endurance was not checked, because the provider replaces worn devices (limits.drive-writes-per-day sets a limit)", t.Name, c.loads.wear)
	}
	if m.in.req.Price == catalog.Spot {
		add(true, "the provider may reclaim many spot machines at once, which redundancy.node-mttf does not include")
	}
	var list []Assumption
	short := m.short(c, kinds)
	for _, l := range m.levers(t) {
		a := Assumption{Text: l.text, Prior: l.prior, Input: l.input}
		if c.feasible {
			a.Saves = m.costs(c, &l, short)
		}
		if a.Saves > 0 {
			a.USD = zeroNaN(float64(a.Saves) * (t.USDPerHour + diskPrice(t)))
			a.Text += costsText + plural(a.Saves, "server")
		}
		if a.Saves > 0 || l.always {
			list = append(list, a)
		}
	}
	return list
}

func (m *maker) assumeSizes(add func(bool, string, ...any)) {
	r := m.in.model.Measured
	for i := range m.in.req.Namespaces {
		n := &m.in.req.Namespaces[i]
		for _, s := range n.Sizes(m.in.pick(m.in.median())) {
			if r.ValueMost > 0 && (s.Bytes < r.ValueLeast/2 || s.Bytes > r.ValueMost*2) {
				add(true, "extrapolation: values of %.0f bytes (%s), measured %.0f to %.0f", s.Bytes, n.Name, r.ValueLeast, r.ValueMost)
			}
		}
	}
}

// lever is an assumption that may cost nodes, with the change that removes it.
type lever struct {
	input  string // as the requirements or the model name it
	text   string
	prior  bool
	always bool  // named even if it costs nothing
	eases  []int // resources that need less without it; nil: any

	// These remove the assumption, and each may be nil: a change to the requirements, a change to
	// the machine, and the uncertain inputs to fix at their medians.
	require func(*requirements.Requirements)
	machine func(*catalog.Type)
	known   []string
}

// levers are all assumptions between the load and machines of a type.
func (m *maker) levers(t *catalog.Type) []lever { return append(m.limitLevers(), m.priorLevers(t)...) }

// limitLevers are the limits that a plan keeps to.
func (m *maker) limitLevers() []lever {
	l := &m.in.req.Limits
	list := []lever{
		{input: "limits.memory-reserve", eases: []int{IndexMemory, Memory}, require: func(r *requirements.Requirements) { r.Limits.MemoryReserve = model.Point(0) },
			text: units.Bytes(l.MemoryReserve.P50).Human() + " of memory is reserved for the operating system"},
		{input: "probability", require: func(r *requirements.Requirements) { r.Probability = 0.5 },
			text: fmt.Sprintf("the plan must meet the requirements with a probability of %s instead of 50%%", Odds(m.in.req.Probability))},
	}
	if n := m.in.req.Redundancy.FailNodes; n > 0 {
		list = append(list, lever{input: "redundancy.fail-nodes", require: func(r *requirements.Requirements) { r.Redundancy.FailNodes = 0 },
			text: fmt.Sprintf("all targets must be met after the loss of %s", counted(n))})
	}
	if most := model.MaxFill(model.MarkMost); m.base.flash > 0 && l.Device.P50 < most {
		list = append(list, lever{input: "limits.device", eases: []int{DeviceBytes}, require: func(r *requirements.Requirements) { r.Limits.Device = model.Point(most) },
			text: fmt.Sprintf("devices stay below the fill level of %s that defragmentation can sustain", percent(most))})
	}
	for _, s := range []struct {
		input, text string
		eases       []int
		of          func(*requirements.Limits) *model.Triple
	}{
		{"limits.memory", "memory use is limited to %s", []int{IndexMemory, Memory}, func(l *requirements.Limits) *model.Triple { return &l.Memory }},
		{"limits.device-iops", "device load is limited to %s of the IOPS", []int{DeviceIOPS}, func(l *requirements.Limits) *model.Triple { return &l.IOPS }},
		{"limits.device-bandwidth", "device load is limited to %s of the bandwidth", []int{DeviceBandwidth}, func(l *requirements.Limits) *model.Triple { return &l.Bandwidth }},
		{"limits.cpu", "CPU use is limited to %s", []int{CPU}, func(l *requirements.Limits) *model.Triple { return &l.CPU }},
		{"limits.network", "network use is limited to %s of the sustained bandwidth", []int{Network}, func(l *requirements.Limits) *model.Triple { return &l.Network }},
	} {
		list = append(list, lever{input: s.input, eases: s.eases, text: fmt.Sprintf(s.text, percent(s.of(l).P50)),
			require: func(r *requirements.Requirements) { *s.of(&r.Limits) = model.Point(1) }})
	}
	return list
}

// priorLevers lists the uncertain parameters of the model and the machine type.
func (m *maker) priorLevers(t *catalog.Type) []lever {
	list := []lever{
		{input: "model.cpu", prior: m.in.model.RestsCPU(), eases: []int{CPU}, text: "the CPU cost of operations is uncertain, and fit can narrow its range",
			known: []string{"model.read_cpu_us", "model.write_cpu_us", "model.replica_cpu_us", "model.per_kib_cpu_us", "model.replica_per_kib_cpu_us",
				"model.batch_cpu_us", "model.replica_batch_cpu_us", "model.wake_cpu_us", "model.replica_wake_cpu_us", "model.cpu_error", "model.transfer"}},
		{input: "model.migration", prior: m.in.model.RestsPace(), eases: []int{Migration, Durability, Availability}, text: "the rebuild rate is uncertain, and fit can narrow its range",
			known: []string{"model.migrate_bytes_per_s", "model.migrate_records_per_s", "model.migrate_cpu_us", "model.failover_s"}},
		{input: "catalog.device_iops", prior: t.Confidence == catalog.Uncertain, eases: []int{DeviceIOPS, DeviceBandwidth}, text: "the devices may be slower than the catalog states, and headroom-loadgen device can measure them",
			known: []string{"catalog.device_iops"}},
	}
	if math.IsNaN(t.NetBase) {
		list = append(list, lever{input: "catalog.network_baseline", prior: true, always: true, eases: []int{Network}, machine: func(t *catalog.Type) { t.NetBase = t.NetBurst },
			text: fmt.Sprintf("%s: the sustained network bandwidth is %v times the burst bandwidth", t.Name, burstShare)})
	}
	if m.base.flash == 0 {
		return list
	}
	if math.IsNaN(t.ReadBytes) || math.IsNaN(t.WriteBytes) {
		list = append(list, lever{input: "catalog.device_bandwidth", prior: true, always: true, eases: []int{DeviceBandwidth},
			machine: func(t *catalog.Type) { t.ReadBytes, t.WriteBytes = math.Inf(1), math.Inf(1) },
			text:    t.Name + ": the device bandwidth is taken as the IOPS times 4 KiB"})
	}
	k := m.in.machine(t, m.in.median())
	if bears := m.base.limits.bears(&k); bears > 0 {
		list = append(list, lever{input: "limits.drive-writes-per-day", prior: math.IsNaN(t.DWPD), always: true, eases: []int{Endurance},
			require: func(r *requirements.Requirements) { r.Limits.DWPD = model.Point(0) }, machine: func(t *catalog.Type) { t.Owned = false },
			text: fmt.Sprintf("%s: its devices tolerate %.3g drive writes per day", t.Name, bears)})
	}
	return list
}

// short lists the resources that the next smaller cluster exceeds in any sample. It returns nil if
// a structural rule forbids that cluster.
func (m *maker) short(c *choice, kinds []machine) []int {
	if !c.feasible || c.fewer.state == structure {
		return nil
	}
	l := c.layout
	l.Nodes = c.fewer.nodes
	return m.worstUses(m.shapes.Of(l), kinds).short()
}

// costs is how many nodes fewer would do without an assumption. A step fewer
// lack the short resources: without more of any of them nothing is saved.
func (m *maker) costs(c *choice, l *lever, short []int) int {
	if l.eases != nil && !slices.ContainsFunc(l.eases, func(r int) bool { return slices.Contains(short, r) }) {
		return 0
	}
	w, t, free := m.without(l), *c.kind, choice{layout: c.layout}
	if l.machine != nil {
		l.machine(&t)
	}
	free.kind, free.layout.FailNodes = &t, w.in.req.Redundancy.FailNodes
	first, _ := w.least(free.layout)
	step := max(c.layout.Racks, 1)
	k, missed := w.in.machine(&t, w.in.median()), firstMiss
	kinds := sync.OnceValue(func() []machine { return w.in.machines(&t, w.draws) })
	n, found := smallest(first, c.layout.Nodes-step, step, func(n int) bool {
		free.layout.Nodes = n
		return w.attempt(&free, &k, kinds, &missed).short <= 0
	})
	if !found {
		return 0
	}
	return c.layout.Nodes - n
}

// without is a maker for the same question without one assumption, and with the
// same draws of all that is uncertain.
func (m *maker) without(l *lever) *maker {
	r := m.in.req.Clone()
	if l.require != nil {
		l.require(r)
	}
	w := &maker{in: newInputs(r, m.in.model), shapes: m.shapes}
	if len(w.in.vars) != len(m.in.vars) { // a range gave way to a number
		w.draws = w.in.draw()
	} else {
		w.draws = &draws{points: m.draws.points}
		if l.known != nil {
			w.draws.points = m.in.fix(m.draws.points, l.known)
		}
		for _, z := range w.draws.points {
			w.draws.demands = append(w.draws.demands, w.in.demand(z))
		}
	}
	w.base = w.in.demand(w.in.median())
	return w
}

// fix returns the points with the named inputs at their medians.
func (in *inputs) fix(points []point, names []string) []point {
	list := make([]point, len(points))
	for i, z := range points {
		list[i] = slices.Clone(z)
		for v := range in.vars {
			if slices.Contains(names, in.vars[v].Name) {
				list[i][v] = 0
			}
		}
	}
	return list
}
