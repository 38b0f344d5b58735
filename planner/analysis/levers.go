package analysis

import (
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// lever is an assumption that may cost nodes, with the change that removes it.
type lever struct {
	input  string              // its key in the requirements, the model or the catalog
	prior  bool                // the assumption is a default estimate
	always bool                // the assumption is listed even if it costs nothing
	eases  []planfile.Resource // the resources that its removal relieves; nil means any

	// These remove the assumption, and each may be nil: a change to the requirements, a change to
	// the machine, and the uncertain inputs to fix at their medians.
	require func(*requirements.Requirements)
	machine func(*catalog.Type)
	known   []string
}

// priceAssumptions finds the nodes that each limit and each uncertain input adds to a choice.
func priceAssumptions(pl *plan.Planner, c *plan.Choice, kinds []plan.Machine) []planfile.Assumption {
	var list []planfile.Assumption
	var short []planfile.Resource // the resources that the next smaller cluster lacks
	if c.Feasible && !c.Fewer.Structural() {
		short = fewerUses(pl, c, kinds).overloaded()
	}
	for _, l := range append(limitLevers(pl), priorLevers(pl, c.Kind)...) {
		a := planfile.Assumption{Prior: l.prior, Input: l.input}
		isShort := func(r planfile.Resource) bool { return slices.Contains(short, r) }
		if c.Feasible && (l.eases == nil || slices.ContainsFunc(l.eases, isShort)) {
			a.Saves = nodesSaved(pl, c, &l)
		}
		if a.Saves > 0 || l.always {
			a.USD, a.Text = savedUSD(c, a.Saves), explain.PricedAssumption(pl, c.Kind, a)
			list = append(list, a)
		}
	}
	return list
}

// savedUSD returns the dollars per hour of so many nodes of a choice, or 0 if the price is unknown.
func savedUSD(c *plan.Choice, nodes int) float64 {
	return plan.ZeroNaN(float64(nodes) * (c.Kind.USDPerHour + plan.DiskPrice(c.Kind)))
}

// limitLevers lists the limits that the requirements set.
func limitLevers(pl *plan.Planner) []lever {
	type req = requirements.Requirements
	memory, full := []planfile.Resource{planfile.IndexMemory, planfile.Memory}, model.Point(1)
	list := []lever{
		{input: "limits.memory-reserve", eases: memory, require: func(r *req) { r.Limits.MemoryReserve = model.Point(0) }},
		{input: "probability", require: func(r *req) { r.Probability = 0.5 }},
	}
	if pl.Req.Redundancy.FailNodes > 0 {
		list = append(list, lever{input: "redundancy.fail-nodes", require: func(r *req) { r.Redundancy.FailNodes = 0 }})
	}
	if fill := model.MaxFill(model.MaxMark); pl.Base.Flash > 0 && pl.Req.Limits.Device.P50 < fill {
		list = append(list, lever{
			input:   "limits.device",
			eases:   []planfile.Resource{planfile.DeviceBytes},
			require: func(r *req) { r.Limits.Device = model.Point(fill) },
		})
	}
	return append(list,
		lever{input: "limits.memory", eases: memory, require: func(r *req) { r.Limits.Memory = full }},
		lever{input: "limits.device-iops", eases: []planfile.Resource{planfile.DeviceIOPS}, require: func(r *req) { r.Limits.IOPS = full }},
		lever{
			input:   "limits.device-bandwidth",
			eases:   []planfile.Resource{planfile.DeviceBandwidth},
			require: func(r *req) { r.Limits.Bandwidth = full },
		},
		lever{
			input:   "limits.cpu",
			eases:   []planfile.Resource{planfile.CPU, planfile.Serial},
			require: func(r *req) { r.Limits.CPU = full },
		},
		lever{
			input:   "limits.network",
			eases:   []planfile.Resource{planfile.Network, planfile.Serial, planfile.Packets},
			require: func(r *req) { r.Limits.Network = full },
		})
}

// priorLevers lists the uncertain parameters of the model and the machine type.
func priorLevers(pl *plan.Planner, t *catalog.Type) []lever {
	list := []lever{
		{input: "model.cpu", prior: pl.Model.UsesDefaultCPU(), eases: []planfile.Resource{planfile.CPU},
			known: []string{
				"model.read_cpu_us", "model.write_cpu_us", "model.replica_cpu_us", "model.per_kib_cpu_us",
				"model.replica_per_kib_cpu_us", "model.batch_cpu_us", "model.replica_batch_cpu_us",
				"model.wake_cpu_us", "model.replica_wake_cpu_us", "model.cpu_error", "model.transfer",
			}},
		{
			input: "model.migration",
			prior: pl.Model.UsesDefaultRebuildRate(),
			eases: []planfile.Resource{planfile.Migration, planfile.Durability, planfile.Availability},
			known: []string{"model.migrate_bytes_per_s", "model.migrate_records_per_s", "model.migrate_cpu_us", "model.failover_s"},
		},
		{
			input: "catalog.device_iops",
			prior: t.Confidence == catalog.Uncertain,
			eases: []planfile.Resource{planfile.DeviceIOPS, planfile.DeviceBandwidth},
			known: []string{"catalog.device_iops"},
		},
	}
	if math.IsNaN(t.NetBase) {
		list = append(list, lever{
			input:   "catalog.network_baseline",
			prior:   true,
			always:  true,
			eases:   []planfile.Resource{planfile.Network},
			machine: func(t *catalog.Type) { t.NetBase = t.NetBurst },
		})
	}
	if p := t.Packets(); p.P10 < p.P90 {
		list = append(list, lever{
			input: "catalog.network_packets",
			prior: true,
			eases: []planfile.Resource{planfile.Packets},
			known: []string{"catalog.network_packets"},
		})
	}
	if pl.Base.Flash == 0 {
		return list
	}
	if math.IsNaN(t.ReadBytes) || math.IsNaN(t.WriteBytes) {
		list = append(list, lever{
			input:   "catalog.device_bandwidth",
			prior:   true,
			always:  true,
			eases:   []planfile.Resource{planfile.DeviceBandwidth},
			machine: func(t *catalog.Type) { t.ReadBytes, t.WriteBytes = math.Inf(1), math.Inf(1) },
		})
	}
	k := pl.MedianMachine(t)
	if pl.Base.Limits.AllowedWear(&k) > 0 {
		list = append(list, lever{
			input:   "limits.drive-writes-per-day",
			prior:   math.IsNaN(t.DWPD),
			always:  true,
			eases:   []planfile.Resource{planfile.Endurance},
			require: func(r *requirements.Requirements) { r.Limits.DWPD = model.Point(0) },
			machine: func(t *catalog.Type) { t.Owned = false },
		})
	}
	return list
}

// nodesSaved returns how many nodes a feasible choice would save without an assumption.
func nodesSaved(pl *plan.Planner, c *plan.Choice, l *lever) int {
	w, t := pl.Variant(l.require, l.known...), *c.Kind
	if l.machine != nil {
		l.machine(&t)
	}
	layout := c.Layout
	layout.FailNodes = w.Req.Redundancy.FailNodes
	if n, found := w.FewestBelow(&t, layout); found {
		return c.Layout.Nodes - n
	}
	return 0
}
