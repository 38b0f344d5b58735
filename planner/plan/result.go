package plan

import (
	"cmp"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/workloads/numeric"
)

// ToPlanCandidate returns the numbers of a candidate in the form of a plan file, without its sentences.
func (pl *Planner) ToPlanCandidate(c *Candidate) planfile.Candidate {
	t := c.MachineType
	out := planfile.Candidate{
		Type:           t.Name,
		Nodes:          c.Layout.Nodes,
		Copies:         c.Layout.Copies,
		Racks:          c.Layout.Racks,
		Witnesses:      c.Layout.Witnesses,
		USDPerHour:     numeric.FiniteOrNil(c.machineCost()),
		DerivedPrice:   c.HasDerivedPrice(),
		Feasible:       c.Feasible,
		Rule:           c.Reason.Rule,
		TooExpensive:   c.TooExpensive,
		PFeasible:      c.Probability,
		Confidence:     string(t.Confidence),
		Source:         t.Source,
		Date:           t.Date,
		Note:           t.Note,
		Provider:       t.Provider,
		Region:         t.Region,
		Service:        t.Service,
		CPUCostsScaled: t.MachineName() != pl.Model.Host.Type,
		Device:         pl.DeviceLimits(t),
	}
	if c.Layout.Nodes == 0 {
		return out // a rule rejected the candidate before any evaluation
	}

	// A rule may also reject a given number of nodes before their load is computed.
	if state, resource, use := pl.Busiest(c); use != 0 || c.Feasible {
		out.BusiestResource = &planfile.Bottleneck{State: state.Key(), Resource: resource.Key(), Utilisation: numeric.FiniteOrNil(use)}
		out.BusiestResource.Limit = pl.LimitOf(t, resource)
	}
	out.DeviceBytesPerNode = c.Loads.onDeviceBytes
	if pl.Req.KnowsData() {
		out.BytesPerNode = c.Loads.storedBytes
	}
	out.DriveWritesPerDay = c.Loads.DriveWritesPerDay
	if !c.Feasible {
		return out
	}

	out.Cost = pl.Bill(c)
	out.Price = t.BilledPriceType(pl.Req.Price)
	out.Volume = t.Volume
	out.Sharding = pl.Sharding(c)
	out.WhyNotFewer = c.NextSmaller.toPlan()

	if pl.Replicates() && pl.Req.KnowsData() {
		pl.setRebuild(&out, c)
	}
	out.Restart = pl.Restart(c)
	out.MTTDLYears = numeric.FiniteOrNil(c.Loads.MTTDL / SecondsPerYear)
	out.DowntimeSecPerYear = numeric.FiniteOrNil(c.Loads.DowntimeSecPerYear)
	if pl.MedianDemand.FlashStoredBytes > 0 {
		out.LowWaterMark = numeric.FiniteOrNil(math.Ceil(c.Loads.LowWaterMark*100) / 100)
	}

	s := pl.Shapes.Of(c.Layout)
	for state := range planfile.NumStates {
		if s.States[state].IsRequiredState {
			out.States = append(out.States, pl.stateLoad(c, s, state))
		}
	}
	return out
}

// toPlan returns the cluster as a plan file describes it.
func (c *smallerCluster) toPlan() *planfile.SmallerCluster {
	out := &planfile.SmallerCluster{
		Nodes:       c.Nodes,
		Shards:      c.Shards,
		Rule:        c.Rule,
		State:       c.State.Key(),
		Resource:    c.Resource.Key(),
		Utilisation: numeric.FiniteOrNil(c.Utilization),
	}
	if c.LacksRedundancy() {
		out.State, out.Resource = planfile.StateLacksRedundancy, "nodes"
	}
	return out
}

// LimitOf returns the share of a machine's resource that may be used, or 0 if the limit is no such share.
func (pl *Planner) LimitOf(t *catalog.MachineType, r planfile.Resource) float64 {
	switch u := pl.Usage(t, planfile.Healthy, r, 0); r {
	case planfile.Memory, planfile.IndexMemory:
		return ZeroIfNaN(u.Allowed() / t.RAMBytes)
	case planfile.CPU, planfile.Network, planfile.Packets, planfile.DeviceIOPS, planfile.DeviceBandwidth, planfile.DeviceBytes:
		return u.Limit
	}
	return 0
}

// setRebuild fills in the rebuild after the tolerated node failures, or after one if none is tolerated.
func (pl *Planner) setRebuild(out *planfile.Candidate, c *Candidate) {
	state := planfile.NodesLostMigrating
	if c.Layout.FailNodes == 0 {
		state = planfile.RollingRestart
	}
	out.RebuildSec = numeric.FiniteOrNil(c.Loads.RebuildSec[state])
	out.ThrottledRebuildSec = pl.ThrottledRebuild(c, state)
	if c.Layout.Copies > 1 {
		out.RebuildWaitSec = pl.RebuildWait(c)
	}
}

func (pl *Planner) stateLoad(c *Candidate, s *Shape, state planfile.State) planfile.StateLoad {
	out := planfile.StateLoad{
		State:                 state.Key(),
		Nodes:                 s.States[state].LiveNodes,
		Resources:             map[string]*float64{},
		UnavailablePartitions: s.States[state].Unavailable,
	}
	k := pl.MedianMachine(c.MachineType)
	rebuild := pl.MedianDemand.spareRebuildUse(s, state, &k, &c.Loads)
	if rebuild != (resourceUse{}) {
		out.RequiredUtilizations = map[string]float64{}
	}
	for r := range planfile.NumResources {
		if rebuild[r] > 0 {
			out.RequiredUtilizations[r.Key()] = c.Loads.Utilization[state][r]
		}
		value := c.Loads.Utilization[state][r] + rebuild[r]
		if value == 0 || IsUnknownUse(pl.Req, r) {
			continue
		}
		out.Resources[r.Key()] = numeric.FiniteOrNil(value)
		if math.IsInf(value, 0) {
			out.InfiniteFields = append(out.InfiniteFields, r.Key())
		}
	}
	if value := c.Loads.RebuildSec[state]; value > 0 && pl.Req.KnowsData() {
		out.RebuildSec = numeric.FiniteOrNil(value)
	}
	pl.setLatency(&out, s, state, k, c)
	return out
}

// setLatency fills in the percentiles of a state, with every input at its median.
func (pl *Planner) setLatency(out *planfile.StateLoad, s *Shape, state planfile.State, k Machine, c *Candidate) {
	names := [model.NumPercentiles]string{"p50_ms", "p99_ms", "p99_9_ms"}
	fields := [model.NumPercentiles][2]**float64{{&out.P50, &out.WriteP50}, {&out.P99, &out.WriteP99}, {&out.P999, &out.WriteP999}}
	for p, name := range names {
		if !k.latency.read.HasPercentile(p) || !k.latency.write.HasPercentile(p) {
			continue
		}
		read, write := pl.MedianDemand.Latency(s, state, p, &k, &c.Loads)
		*fields[p][0], *fields[p][1] = numeric.FiniteOrNil(read*1e3), numeric.FiniteOrNil(write*1e3)
		for i, prefix := range []string{"", "write_"} {
			if *fields[p][i] == nil {
				out.InfiniteFields = append(out.InfiniteFields, prefix+name)
			}
		}
	}
	if out.P99 != nil {
		ends, _ := pl.P99Ranges(c, state)
		out.P99Range = &[2]float64{ends[0] * 1e3, ends[1] * 1e3}
	}
}

// IsCPUBound reports whether CPU determines the number of nodes of a managed service.
func (c *Candidate) IsCPUBound() bool {
	return c.MachineType.Managed() && !c.NextSmaller.LacksRedundancy() && c.NextSmaller.Resource == planfile.CPU
}

// HasDerivedPrice reports whether the price of the machines is an estimate from other prices.
func (c *Candidate) HasDerivedPrice() bool { return c.MachineType.HasDerivedPrice(c.Layout.Copies) }

// VerificationBasis returns the inputs that verify needs for a machine type.
func (pl *Planner) VerificationBasis(t *catalog.MachineType) *planfile.VerificationBasis {
	k := pl.MedianMachine(t)

	// Host.Speed is not stored in files, so the speed of the measured machine is folded into the scaling factor.
	m := *cmp.Or(pl.unscaledModel, pl.Model) // a test cannot check the costs that follow from a stated CPU use
	m.StrongReadCPU, m.SyncCPU = m.ModeCosts()
	m.CPUScalingError, m.Host.Speed = m.CPUScalingError.Times(cmp.Or(m.Host.Speed.VCPU, 1)), model.Speed{}

	b := &planfile.VerificationBasis{
		Model:              &m,
		VCPU:               k.VCPU,
		Cores:              ZeroIfNaN(t.Cores),
		RAMBytes:           k.RAM,
		DeviceBytes:        ZeroIfNaN(k.DeviceBytes),
		NetworkBytesPerSec: k.NetworkBytesPerSec,
		FileBandwidth:      k.files.bandwidth,
		SnapshotBandwidth:  k.files.baseline,
		DeviceSyncSec:      k.syncSeconds,
		FsyncSec:           k.files.fsync,
		Speed:              t.VCPUSpeed(),
		KernelTimeFactor:   KernelScalingFactor(pl.Model, t),
		Service:            t.Service,
		ReservedMemory:     ZeroIfNaN(t.ReservedMemoryShare),
	}
	if !math.IsInf(k.PacketsPerSec, 0) {
		b.PacketsPerSec = k.PacketsPerSec
	}
	return b
}
