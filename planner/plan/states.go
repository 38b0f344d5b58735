package plan

import (
	"cmp"
	"math"

	"headroom/node/disk/profile"
	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
)

// Loads holds the utilization of every resource in every state, where 1 is the limit. It is 0 for a
// resource that a state does not use.
type Loads struct {
	Utilization          [planfile.NumStates][planfile.NumResources]float64
	LowWaterMark         float64                     // low-water mark of the devices
	RebuildSec           [planfile.NumStates]float64 // seconds until redundancy is complete, without the wait before copying
	MTTDL                float64                     // mean time to data loss, in seconds
	DowntimeSecPerYear   float64                     // seconds per year that a partition is unavailable
	DriveWritesPerDay    float64                     // drive writes per day on the fullest node
	MigrationBytesPerSec [planfile.NumStates]float64 // bytes per second of migration that the rebuild target requires
	storedBytes          float64                     // bytes of index and data on the fullest node of the healthy cluster

	onDeviceBytes float64 // the part of storedBytes that is on devices

	// stopsAtOverload lets an evaluation end at the first overload, so that only Feasible is meaningful afterwards.
	stopsAtOverload bool
}

// Worst returns the state and resource with the highest utilization.
func (l *Loads) Worst() (state planfile.State, resource planfile.Resource, use float64) {
	for s := range planfile.NumStates {
		for r, v := range l.Utilization[s] {
			if v > use {
				state, resource, use = s, planfile.Resource(r), v
			}
		}
	}
	return state, resource, use
}

// WorstState returns the state in which a resource has its highest utilization.
func (l *Loads) WorstState(r planfile.Resource) (state planfile.State, use float64) {
	for s := range planfile.NumStates {
		if v := l.Utilization[s][r]; v > use {
			state, use = s, v
		}
	}
	return state, use
}

// UtilizationEpsilon is the rounding error by which a utilization may exceed 1.
const UtilizationEpsilon = 1e-9

// Exceeds reports whether a utilization is above its limit by more than a rounding error.
func Exceeds(utilization float64) bool { return utilization > 1+UtilizationEpsilon }

// Highest returns the highest utilization of the resources in any state.
func (l *Loads) Highest(resources ...planfile.Resource) (use float64) {
	for s := range planfile.NumStates {
		use = max(use, l.HighestIn(s, resources...))
	}
	return use
}

// HighestIn returns the highest utilization of the resources in one state.
func (l *Loads) HighestIn(s planfile.State, resources ...planfile.Resource) (use float64) {
	for _, r := range resources {
		use = max(use, l.Utilization[s][r])
	}
	return use
}

// BusyShare returns the use of the CPU or the devices in a state, whichever is higher, as a share of the full capacity and
// not of the limit.
func (l *Loads) BusyShare(state planfile.State, limits *Limits) float64 {
	use := &l.Utilization[state]
	cpu := max(use[planfile.CPU], use[planfile.SerialSection]) * limits.CPU
	return max(cpu, use[planfile.DeviceIOPS]*limits.IOPS, use[planfile.DeviceBandwidth]*limits.Bandwidth)
}

// Feasible reports whether every utilization is within its limit.
func (l *Loads) Feasible() bool {
	for s := range planfile.NumStates {
		for _, use := range &l.Utilization[s] { // slices.ContainsFunc would not inline Exceeds, in the hottest loop of a search
			if Exceeds(use) {
				return false
			}
		}
	}
	return true
}

// Evaluate computes the utilization of the busiest node in every state of a shape. lossFactor multiplies the probability of
// data loss. It is 1 except for even shapes; see evenLossFactor. Latency is evaluated only if the rest is feasible,
// because a missed latency target would hide the overloaded resource.
func Evaluate(s *Shape, lossFactor float64, d *Demand, k *Machine, l *Loads) {
	evaluateLimits(s, lossFactor, d, k, l)
	f := d.failureModel(s, k, l)
	f.evaluateDurability(s, lossFactor, d, l)
	f.evaluateAvailability(s, d, k, l)
}

// ignoreReliability is the lossFactor with which evaluateLimits skips the targets for durability and availability.
const ignoreReliability = 0

// evaluateLimits is like [Evaluate], but computes durability and availability only if they have a target.
func evaluateLimits(s *Shape, lossFactor float64, d *Demand, k *Machine, l *Loads) {
	EvaluateStates(s, d, k, l)
	if l.stopsAtOverload && !l.Feasible() {
		return
	}

	if d.hasReliabilityTarget() && lossFactor != ignoreReliability {
		f := d.failureModel(s, k, l)
		if d.Req.Targets.Durability > 0 {
			f.evaluateDurability(s, lossFactor, d, l)
		}
		if d.Req.Targets.DowntimePerYear > 0 {
			f.evaluateAvailability(s, d, k, l)
		}
	}
	if k.latency.isMeasured() && !k.isUnlimited && l.Feasible() {
		EvaluateLatency(s, d, k, l)
	}
}

func (d *Demand) hasReliabilityTarget() bool {
	return d.Req.Targets.Durability > 0 || d.Req.Targets.DowntimePerYear > 0
}

// EvaluateStates is like [Evaluate], but skips durability, availability and latency.
func EvaluateStates(s *Shape, d *Demand, k *Machine, l *Loads) {
	*l = Loads{stopsAtOverload: l.stopsAtOverload}
	if k.isUnlimited {
		evaluateUnlimited(s, d, k, l)
		return
	}
	d.server.evaluate(s, d, k, l)
	if d.Req.HasStandInRates {
		for state := range l.Utilization {
			l.Utilization[state][planfile.Packets] = 0
		}
	}
}

// evaluateBudget sets the utilization of the budget, if there is one.
func evaluateBudget(s *Shape, d *Demand, k *Machine, l *Loads) {
	if d.Budget > 0 {
		l.Utilization[planfile.Healthy][planfile.Cost] = d.Bill(&d.StatedLoad, s.Layout, k).USDPerMonth / planfile.HoursPerMonth / d.Budget
	}
}

// UsableMemory returns the bytes of a machine's memory to which limits.memory applies.
func (d *Demand) UsableMemory(k *Machine) float64 {
	const fragmentation = 0.1 // a full cache ignores limits.memory, so this share is reserved instead
	switch {
	case k.Managed || k.ReservedBytes > 0:
		return k.RAM - k.ReservedBytes
	case d.IsFullCache:
		return max(k.RAM-max(d.Limits.Reserve, fragmentation*k.RAM), 0)
	}
	return max(k.RAM-d.Limits.Reserve, 0)
}

// UsableMemory is Demand.UsableMemory for a type, with every input at its median.
func (pl *Planner) UsableMemory(t *catalog.MachineType) float64 {
	return pl.MedianDemand.UsableMemory(new(pl.MedianMachine(t)))
}

// unreservedMemory returns the part of the bytes for forks and buffers that counts against UsableMemory. A managed
// service has a reserve for them. A full managed cache has only that reserve, so a larger node would not help.
func (d *Demand) unreservedMemory(bytes float64, k *Machine) float64 {
	switch {
	case !k.Managed:
		return bytes
	case d.IsFullCache:
		return 0
	}
	return max(bytes-k.ReservedBytes, 0)
}

// xdrCores returns the cores that all nodes together need to ship writes to other clusters.
func (d *Demand) xdrCores(k *Machine) float64 {
	return d.XDRTargets * d.XDRCost.SendCPU * 1e-6 * k.relativeCPUTime
}

// BusiestNodeShares returns the share of all operations that the busiest node serves, and the share of all writes that it applies.
// The load of the hottest record falls on one node, whatever the size of the cluster.
func (d *Demand) BusiestNodeShares(s *Spread) (opShare, writeShare float64) {
	return s.MasterShare*(1-d.hottestKeyShare) + d.hottestKeyShare, s.WriteShare*(1-d.hottestKeyShare) + d.hottestKeyShare
}

// spareCapacity is the capacity that client requests leave unused, and migration may use: cores, and bytes per second
// of network and devices.
type spareCapacity struct{ cpu, network, device float64 }

// CPUPerMigratedByte returns the CPU time per migrated byte.
func CPUPerMigratedByte(d *Demand, k *Machine) float64 {
	if d.BodyBytes <= 0 {
		return 0
	}
	return (k.migrateCPU*d.Records+d.recompressTime*k.relativeCPUTime)/d.BodyBytes + k.perByteCPU
}

// minMigrationShare is the share of its rate that migration keeps under any client load, because
// the node's throttle never closes completely.
const minMigrationShare = 0.02

// migrationRate returns the bytes per second that the busiest node must move to meet the rebuild target. Without a
// target it returns 0, and migration uses only spare capacity. It sets *rebuildSec to the seconds of a rebuild that uses
// all spare capacity, and *sendUse to the share of the node's maximum send rate that the target requires. wait is the time
// before copying starts, and counts against the target.
//
// A node's migration rate limits only sending, which reads record by record. CPU, network and devices limit both
// sending and receiving, and the busiest receiver is not the busiest sender.
func migrationRate(sp *Spread, d *Demand, k *Machine, spare spareCapacity, wait float64, rebuildSec, sendUse *float64) float64 {
	movedBytes := max(sp.RebuildReceiveShare, sp.RebuildSendShare) * d.BodyBytes
	sentBytes := sp.RebuildSendShare * d.BodyBytes
	if sentBytes <= 0 {
		return 0
	}

	maxSendRate := min(k.migrateBytesPerSec, k.migrateRate(d)*d.BodyBytes/d.Records)
	spareRate := min(spare.network, spare.device)
	if cpuPerByte := CPUPerMigratedByte(d, k); cpuPerByte > 0 {
		spareRate = min(spareRate, spare.cpu/cpuPerByte)
	}
	minSendTime := sentBytes / maxSendRate
	*rebuildSec = max(minSendTime, movedBytes/max(spareRate, maxSendRate*minMigrationShare)) + k.failoverTime

	target := d.Req.Targets.Rebuild
	if target <= 0 {
		return 0
	}

	// If the waits use up the target, a negative time would give a negative utilization, which would pass.
	allowedTime := max(target-k.failoverTime-wait, 1e-3)
	*sendUse = sentBytes / allowedTime / maxSendRate

	// A target that the sender cannot meet fails through *sendUse. Other resources carry only the rate that it reaches.
	return movedBytes / max(allowedTime, minSendTime)
}

// migrateRate is the number of records per second that a node can send in a rebuild.
func (m *Machine) migrateRate(d *Demand) float64 {
	if m.deviceMigrateRecordsPerSec > 0 && d.flashRecords > 0 {
		// The device's limit applies only to the records on flash, so it is converted to a rate of all records.
		return min(m.migrateRecordsPerSec, m.deviceMigrateRecordsPerSec*d.Records/d.flashRecords)
	}
	return m.migrateRecordsPerSec
}

// deviceFill returns the utilization of a node's device space, if the node stores the given share of the data.
func deviceFill(stored float64, d *Demand, k *Machine) float64 {
	limit := cmp.Or(d.Limits.Device, model.MaxPlannedFill()) // applies to the records only
	return utilization(stored*(d.FlashStoredBytes+d.FlashIndex*limit), k.DeviceBytes*limit)
}

func (d *Demand) usesDevices(k *Machine) bool { return d.FlashStoredBytes != 0 && k.DeviceBytes != 0 }

// ClientDeviceUse returns the utilization of a node's device IOPS and bandwidth by client requests. opShare and writeShare
// are the results of BusiestNodeShares, and mark is the low-water mark.
func (d *Demand) ClientDeviceUse(opShare, writeShare float64, k *Machine, mark float64) [2]float64 {
	return d.deviceUtilization(d.clientDeviceWork(opShare, writeShare, k, mark), k, mark)
}

func (d *Demand) clientDeviceWork(opShare, writeShare float64, k *Machine, mark float64) deviceWork {
	if d.Req.HasStandInRates {
		return deviceWork{}
	}
	reads, writes := d.IndexPages(opShare, writeShare, mark)
	readShare := d.deviceReadShare(opShare) + max(writeShare-opShare, 0)*shareOfTarget(d.flashChanges, d.FlashReads)
	bytes, syncs := writeShare*d.FlashWriteBytesPerSec, d.deviceSyncs(writeShare*d.SyncWrites, k)
	return deviceWork{reads: readShare*d.FlashReads + reads, pages: readShare*d.FlashReadPagesPerSec + reads,
		bytes: bytes, syncs: syncs + writes, syncBytes: d.syncPadding(syncs, bytes) + writes*IOUnit}
}

// MigrationDeviceUse is like ClientDeviceUse, for one migrated byte per second.
func (d *Demand) MigrationDeviceUse(k *Machine, mark float64) [2]float64 {
	index := d.FlashIndex / IOUnit / d.BodyBytes // a rebuild reads and writes each page of an index once
	w := deviceWork{d.flashRecords/d.BodyBytes + index, d.flashPages/d.BodyBytes + index, d.FlashStoredBytes / d.BodyBytes, index, index * IOUnit}
	return d.deviceUtilization(w, k, mark)
}

// deviceWork counts reads, the pages that they touch, bytes written in blocks, and small writes with the bytes that they
// add, per second.
type deviceWork struct{ reads, pages, bytes, syncs, syncBytes float64 }

// deviceUtilization returns the utilization of the IOPS and of the bandwidth. Reading a record is one request for the
// pages that it touches. Writes go in large blocks, and defragmentation reads one whole block for each that is written.
func (d *Demand) deviceUtilization(w deviceWork, k *Machine, mark float64) (use [2]float64) {
	if !d.usesDevices(k) || d.BodyBytes <= 0 {
		return use // a machine without a device already fails the limit on device bytes
	}

	written := w.bytes * model.WriteAmplification(mark)
	blocks := written / k.BlockBytes
	iops := profile.MixedIOUtilization((w.reads+blocks)/k.ReadIOPS, (blocks+w.syncs)/k.WriteIOPS, k.ReadWriteContention)

	readBytes := w.pages*IOUnit + written
	writeBytes := written + w.syncBytes
	if d.traits.Limits.DefragsOnDemand { // the padding of a sync is read with its block
		readBytes += w.syncBytes
	}
	bandwidth := profile.MixedIOUtilization(readBytes/k.ReadBytesPerSec, writeBytes/k.WriteBytesPerSec, k.ReadWriteContention)
	return [2]float64{iops / d.Limits.IOPS, bandwidth / d.Limits.Bandwidth}
}

// utilization returns use divided by capacity, or +Inf if there is no capacity.
func utilization(use, capacity float64) float64 {
	if use <= 0 {
		return 0
	}
	if capacity <= 0 {
		return math.Inf(1)
	}
	return use / capacity
}
