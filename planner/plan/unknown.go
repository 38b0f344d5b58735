package plan

import (
	"cmp"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// capacity is the amount of each resource that a cluster offers to one replica of the data and its load. An unknown
// amount is NaN. shards counts main threads, and is +Inf for a store that has none.
type capacity struct{ shards, cpu, network, iops, memory, devices float64 }

// capacityOf returns the capacity of a cluster. Its processors count as no faster than maxSpeed.
func capacityOf(s store.Store, t *catalog.MachineType, shape *Shape, maxSpeed float64) capacity {
	healthy := &shape.States[planfile.Healthy]
	speed := min(serverModelOf(s).measuredSpeed(t), maxSpeed)
	c := capacity{
		shards:  speed / shape.ShardShare,
		cpu:     speed * t.VCPU / healthy.MasterShare,
		network: t.BaselineBandwidthRange().P50 / healthy.MasterShare,
		memory:  t.RAMBytes / healthy.StoredShare,
	}
	if t.Devices > 0 && t.Volume == nil { // a network disk would be sized for the known load only
		c.iops, c.devices = t.ReadIOPS/healthy.MasterShare, t.TotalDeviceBytes()/healthy.StoredShare
	}
	return c
}

// keptCapacity is the capacity of today's cluster in the resources whose use is unknown, and zero in the others.
type keptCapacity struct {
	capacity
	speed float64 // the speed of today's processors
}

// capacityToKeep returns the capacity that every other cluster must have, or nil if the load is known. With a known CPU use,
// the derived rates stand in for the other load.
func (pl *Planner) capacityToKeep() *keptCapacity {
	cpu, network := pl.Req.UnknownUse()
	knowsData := pl.Req.KnowsData()
	if knowsLoad := !cpu && knowsData; knowsLoad || !pl.CurrentCluster.CanBePlanned() {
		return nil
	}

	c := pl.ResolveCurrentCluster(pl.Req)
	layout := c.Shape.WithNodes(max(c.Shape.Nodes/pl.Req.Redundancy.Sites, c.Shape.Copies))
	kept := &keptCapacity{speed: serverModelOf(c.Store).measuredSpeed(&c.MachineType)}
	today := capacityOf(c.Store, &c.MachineType, pl.shapeCache.For(c.Store).Even(layout), kept.speed)
	if cpu {
		kept.cpu = today.cpu
	}
	if cpu && c.Shape.ShardShare > 0 && pl.Req.FixedShards() == 0 { // a stated number of shards overrides today's
		kept.shards = today.shards
	}
	if cpu && network {
		kept.network = today.network
	}
	if cpu && pl.Req.OnFlash() {
		kept.iops = today.iops
	}
	if !knowsData {
		kept.memory, kept.devices = today.memory, today.devices
	}
	return kept
}

// shrinksUnknown reports whether a cluster has less than today's of a resource whose use is unknown.
func (pl *Planner) shrinksUnknown(t *catalog.MachineType, l Layout) bool {
	if pl.kept == nil {
		return false
	}
	const rounding = 1.02 // hash slots do not divide evenly
	c, want := capacityOf(pl.Store, t, pl.Shapes.Even(l), pl.kept.speed), pl.kept
	return c.shards*rounding < want.shards || c.cpu*rounding < want.cpu || c.network*rounding < want.network ||
		c.iops*rounding < want.iops || c.memory*rounding < want.memory || c.devices*rounding < want.devices
}

// MinNodesOf is like MinNodes, but also keeps today's capacity for an unknown load. The result exceeds the largest allowed
// cluster if the type cannot.
func (pl *Planner) MinNodesOf(t *catalog.MachineType, l Layout) (n int, rule planfile.Rule) {
	n, rule = pl.MinNodes(l)
	if !pl.shrinksUnknown(t, l.WithNodes(n)) {
		return n, rule
	}

	// A cluster that is far larger than today's is never the best, and its shape is slow to compute.
	const maxGrowth = 4
	step, last := l.NodeIncrement(), min(maxGrowth*l.Copies*pl.CurrentCluster.Servers, pl.Req.MaxNodes)
	for n += step; n <= last; n += step {
		if !pl.shrinksUnknown(t, l.WithNodes(n)) {
			return n, planfile.RuleUnknownLoad
		}
	}
	return pl.Req.MaxNodes + 1, planfile.RuleUnknownLoad
}

// IsUnknownUse reports whether the use of a resource rests on rates or on an amount of data that were not stated.
func IsUnknownUse(r *requirements.Requirements, resource planfile.Resource) bool {
	switch resource {
	case planfile.CPU:
		return !r.KnowsRates() && r.CurrentCluster.CPUUsed == 0
	case planfile.Network:
		return !r.KnowsRates() && r.CurrentCluster.NetworkUsed == 0
	case planfile.Packets, planfile.SerialSection, planfile.DeviceIOPS, planfile.DeviceBandwidth, planfile.Endurance:
		return !r.KnowsRates()
	case planfile.Memory, planfile.IndexMemory, planfile.DeviceBytes, planfile.ShardSize:
		return !r.KnowsData()
	}
	return false
}

// SaturatedShare is the share of its capacity from which a resource is saturated. A cluster is then insufficient, and the
// measured use is only a lower bound of the demand.
const SaturatedShare = 0.95

// Unknowns returns the parts of the load that are not stated, each with the value up to which the feasible candidate c
// meets the requirements at the median of the other inputs.
func (pl *Planner) Unknowns(c *Candidate) (list []planfile.Unknown) {
	r := pl.Req
	if pl.CurrentCluster.CanBePlanned() {
		list = pl.unknownUse(c)
	}

	// Without any rate, a running cluster is described by its use instead. That use says nothing about its drives.
	reads, writes := r.UnknownRates()
	_, rate := r.DataSizeAndRate()
	lacksCPU, lacksNetwork := r.UnknownUse()
	lacksOneRate := reads != writes && (lacksCPU || lacksNetwork)
	lacksDriveUse := (reads || writes) && rate > 0 && r.OnFlash()
	if lacksOneRate || lacksDriveUse || lacksCPU && len(list) == 0 && rate == 0 {
		mix := withProbeRates(r, 1).Namespaces[0]
		full := pl.largestFitting(c, func(ns *requirements.Namespace, n float64) {
			if reads {
				ns.Reads = mix.Reads.Times(n)
			}
			if writes {
				ns.Writes = mix.Writes.Times(n)
			}
		}).Namespaces[0]
		if reads {
			list = append(list, planfile.Unknown{Input: planfile.UnknownReads, Flag: "--reads", HoldsUpTo: full.Reads.P50})
		}
		if writes {
			list = append(list, planfile.Unknown{Input: planfile.UnknownWrites, Flag: "--writes", HoldsUpTo: full.Writes.P50})
		}
	}

	if !r.KnowsData() {
		full := pl.largestFitting(c, func(ns *requirements.Namespace, n float64) { ns.Records = model.Exact(n) })
		u := planfile.Unknown{Input: planfile.UnknownData, Flag: "--used-memory", HoldsUpTo: StatedBytes(pl.Store, full)}
		if r.OnFlash() {
			u.Flag = "--data"
			u.HoldsUpTo, _ = full.DataSizeAndRate()
		}
		list = append(list, u)
	}
	return list
}

// unknownUse returns the CPU and network use of today's cluster, each if it is unknown or saturated and c could be too small for it.
func (pl *Planner) unknownUse(c *Candidate) (list []planfile.Unknown) {
	// With proportional costs, today's use at any load gives the use at which c reaches its limit.
	r := pl.Req
	if !r.KnowsRates() {
		r = withProbeRates(r, probeRate)
	}
	var l Loads
	in := NewInputs(r, pl.Store, proportional(pl.Model))
	EvaluateStates(pl.Shapes.Of(c.Layout), new(in.demand(in.Median())), new(in.MedianMachine(c.MachineType)), &l)
	today := pl.currentClusterWith(r, proportional(pl.currentModel()))
	probed := today.AverageUsage(1)

	add := func(input planfile.UnknownInput, resource planfile.Resource, stated, relief, probed, capacity float64) {
		u := planfile.Unknown{Input: input, Flag: "--" + string(input), HoldsUpTo: probed / l.Highest(resource)}
		u.IsLowerBound = stated/cmp.Or(relief, 1) >= SaturatedShare*capacity && r.CurrentCluster.WatchedSeconds == 0
		if u.IsLowerBound {
			u.HoldsUpTo /= stated
		}

		// A value that today's servers cannot reach decides nothing.
		if u.HoldsUpTo > 0 && (u.IsLowerBound || IsUnknownUse(r, resource) && u.HoldsUpTo < capacity) {
			list = append(list, u)
		}
	}
	cores := today.CPUCapacity()
	add(planfile.UnknownCPU, planfile.CPU, r.CurrentCluster.CPUUsed/cores, pl.relief.CPU, probed.Cores/cores, 1)
	add(planfile.UnknownNetwork, planfile.Network, r.CurrentCluster.NetworkUsed, pl.relief.Network, probed.Network,
		today.Machine.NetworkBytesPerSec)
	return list
}

// largestFitting returns the requirements with the largest number, of at least 1, with which c is feasible at the medians.
// set applies a number to the first namespace.
func (pl *Planner) largestFitting(c *Candidate, set func(*requirements.Namespace, float64)) *requirements.Requirements {
	const rounds = 16 // the remaining error is below 0.1 %
	r, s, k := pl.Req.Clone(), pl.Shapes.Of(c.Layout), pl.MedianMachine(c.MachineType)
	r.Budget = model.Exact(0)
	in := NewInputs(r, pl.Store, pl.Model)

	const most = 1e13
	largest, _ := Bisect(1, most, rounds, func(n float64) bool {
		var l Loads
		set(&r.Namespaces[0], n)
		Evaluate(s, 1, new(in.demand(in.Median())), &k, &l)
		return l.Feasible()
	})
	set(&r.Namespaces[0], min(max(largest, 1), most))
	return r
}
