package plan

import (
	"headroom/planner/planfile"
)

// A rebuild ends when the node with the most data to send has sent it, at no more than the model's rate. The planned
// configuration sets migrate-rate to reach that time. Without that line, the adaptive throttle protects latency, but
// can be much slower.
//
// A rebuild runs as fast as the spare capacity allows, so only the rate that targets.rebuild requires can make a
// cluster infeasible. Loads.Utilization includes the load of that required rate. This file computes the additional load of a
// rebuild at full speed, and only for the clusters that a plan reports.

// resourceUse holds a utilization for each resource.
type resourceUse = [planfile.NumResources]float64

// rebuildWait returns the seconds before the copying starts in a state. If fewer nodes remain than the replication
// factor, the lost replicas cannot be rebuilt until the failed nodes return.
func (d *Demand) rebuildWait(s *Shape, sp *Spread) float64 {
	if sp.LiveNodes < s.Copies {
		return d.Downtime
	}
	return d.MigrationDelay(s.Copies)
}

// spareRebuildUse returns the utilization that the rebuild of a state adds to l.Utilization, up to each resource's limit.
func (d *Demand) spareRebuildUse(s *Shape, state planfile.State, k *Machine, l *Loads) (use resourceUse) {
	if s.States[state].RebuildSendShare <= 0 || l.RebuildSec[state] <= 0 {
		return use
	}
	for r, v := range d.server.rebuildUse(s, state, d, k, l) {
		if v = min(v, 1-l.Utilization[state][r]); v > UtilizationEpsilon {
			use[r] = v
		}
	}
	return use
}

func (processPerNode) rebuildUse(s *Shape, state planfile.State, d *Demand, k *Machine, l *Loads) (use resourceUse) {
	sp := &s.States[state]
	d = d.WithDeadRecordsOn(s, k)

	// rate is the bytes per second beyond those that the rebuild target requires, which l already includes.
	movedBytes := max(sp.RebuildReceiveShare, sp.RebuildSendShare) * d.BodyBytes
	copySec := l.RebuildSec[state] - k.failoverTime
	rate := movedBytes/copySec - l.MigrationBytesPerSec[state]
	use[planfile.CPU] = utilization(rate*CPUPerMigratedByte(d, k), d.AllowedCores(sp, k))
	use[planfile.Network] = utilization(rate, k.NetworkBytesPerSec*d.Limits.Network)
	perByte := d.MigrationDeviceUse(k, l.LowWaterMark)
	use[planfile.DeviceIOPS], use[planfile.DeviceBandwidth] = rate*perByte[0], rate*perByte[1]
	return use
}

// rebuildUse counts the CPU time against the whole machine, because forked processes send the data.
func (processPerShard) rebuildUse(s *Shape, state planfile.State, d *Demand, k *Machine, l *Loads) (use resourceUse) {
	sp, p := &s.States[state], d.ShardLoad(s, k)
	rate := sp.RebuildSendShare * d.BodyBytes / (l.RebuildSec[state] - syncDelaySeconds)
	_, mean := p.CPU(sp, d, k)
	use[planfile.CPU] = (mean+utilization(rate*CPUPerMigratedByte(d, k), k.VCPU))/d.Limits.CPU - l.Utilization[state][planfile.CPU]
	use[planfile.Network] = utilization(rate, k.NetworkBytesPerSec*d.Limits.Network)
	return use
}

// RebuildWait returns the seconds from the failure of one node until the copying of its data starts.
func (pl *Planner) RebuildWait(c *Candidate) float64 {
	return pl.MedianDemand.failureModel(pl.Shapes.Of(c.Layout), new(pl.MedianMachine(c.MachineType)), &c.Loads).node.WaitSeconds
}

// ThrottledRebuild returns the seconds that the rebuild of a state takes at the lowest rate of the store's adaptive
// throttle. That is the alternative to the planned fixed rate, so the result is 0 unless the requirements prefer latency
// and the throttle can slow the rebuild.
func (pl *Planner) ThrottledRebuild(c *Candidate, state planfile.State) float64 {
	floorFor := pl.MedianDemand.traits.Replication.MinMigrateRate
	shape := pl.Shapes.Of(c.Layout)
	bytes := shape.States[state].RebuildSendShare * pl.rebuildBytes()
	if floorFor == nil || bytes == 0 || !pl.Req.Targets.PreferLatency() {
		return 0
	}

	floor := floorFor(shape.States[planfile.Healthy].StoredShare * pl.rebuildBytes())
	if seconds := pl.Model.Failover.P50 + bytes/floor; seconds > c.Loads.RebuildSec[state] {
		return seconds
	}
	return 0
}

// rebuildBytes returns the size of one replica of all data as a throttle counts it.
func (pl *Planner) rebuildBytes() float64 {
	return pl.MedianDemand.BodyBytes + pl.MedianDemand.Records*float64(pl.Store.Footprint(0).MigrationOverhead)
}
