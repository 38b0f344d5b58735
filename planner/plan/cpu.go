package plan

import (
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// batchCosts are the CPU costs that do not grow with the number of operations in a batch, in
// seconds. See model.BatchRates.
type batchCosts struct {
	Client, Replica   float64
	wake, replicaWake float64
	deviceWake        float64
	contextSwitch     float64 // see model.Model.SwitchCPU
	idleCores         float64 // CPU seconds per second that a process without requests uses
	correctionFactor  float64 // the factor by which a Correction has scaled all CPU costs
}

// busyCores returns the cores that a process uses; see model.BusyCores. A Correction has already scaled work and wake. The
// available cores are scaled by the same factor, so that the result is proportional to the Correction.
func (b *batchCosts) busyCores(work, wake, cores float64) float64 {
	return model.BusyCores(work+b.idleCores, wake, cores*b.correctionFactor)
}

// wakeCores returns the cores that the wake-ups would need on an idle process.
func (b *batchCosts) wakeCores(r *model.BatchRates) float64 {
	return r.Wakes*b.wake + r.ReplicaWakes*b.replicaWake + r.DeviceWakes*b.deviceWake
}

// CPUUse is the cores that one node uses for client requests, by purpose.
type CPUUse struct {
	Reads, Writes, Replicas float64
	Data                    float64 // the costs per byte and per device write
	Syncs                   float64 // group commits
	XDR                     float64 // shipping writes to other clusters
	Forwarding              float64 // the extra cost of requests that arrive at another node than their master
	Batches                 float64
	WakeAndIdle             float64 // wake-ups and idle work
	BatchRates              model.BatchRates
}

// Total returns the sum of all purposes.
func (c *CPUUse) Total() float64 {
	return c.Reads + c.Writes + c.Replicas + c.Data + c.Syncs + c.XDR + c.Forwarding + c.Batches + c.WakeAndIdle
}

// NodeCPU returns the CPU use of a multi-threaded node under the demand. opShare is the node's share of all operations,
// and writeShare is the share of all writes that the node applies. Replication batches are always sized for the healthy
// cluster, which has the most peers and therefore the smallest batches.
func (d *Demand) NodeCPU(l Layout, opShare, writeShare float64, k *Machine) (c CPUUse) {
	c.compute(d, &l, l.Nodes, opShare, writeShare, k)
	return c
}

// compute implements NodeCPU for a state in which liveNodes are up. It copies no large structs, which would dominate the
// time of a Monte Carlo sample.
func (c *CPUUse) compute(d *Demand, l *Layout, liveNodes int, opShare, writeShare float64, k *Machine) {
	var t model.Traffic
	t.Clients = d.clients
	t.Reads = opShare * d.Reads
	t.Writes = opShare * d.Writes
	t.DeviceReads = opShare * d.FlashReads
	t.Replicas = float64(min(l.Copies, l.Nodes) - 1)
	t.Peers = float64(l.Nodes - 1)
	t.Threads = k.VCPU
	t.WritesWait = d.writesWait
	if d.forwards {
		t.ForwardPeers = float64(liveNodes - 1)
	}
	c.BatchRates = t.BatchRates()

	// replica is the share of all writes that the node applies without being their master.
	replica := max(writeShare-opShare, 0)
	c.Reads = t.Reads*k.ReadCPU + t.DeviceReads*k.DeviceCPU
	c.Writes = (t.Writes + opShare*d.expiryDeletes) * k.WriteCPU
	c.Replicas = replica * ((d.Writes+d.expiryDeletes)*k.ReplicaCPU + d.flashChanges*k.DeviceCPU)
	c.Data = (d.ReadBytes*opShare+d.WriteBytes*writeShare)*k.perByteCPU + writeShare*d.flashWrites*d.deviceWriteCPU(l, k) +
		replica*d.peakTraffic.writeBytes*k.replicaByteCPU + d.storageOptionCores(opShare, writeShare, k)
	c.Syncs = d.groupCommits(writeShare, k) * k.syncCPU
	c.XDR = opShare * d.xdrCores(k)
	c.Batches = c.BatchRates.Client*k.Batch.Client + c.BatchRates.Replica*k.Batch.Replica

	// Forwarding repeats the transport of a request, which costs about as much as a get from memory.
	transport := (t.Reads+t.Writes)*k.ReadCPU + c.BatchRates.Client*k.Batch.Client + opShare*(d.ReadBytes+d.WriteBytes)*k.perByteCPU
	c.Forwarding = d.ForwardedShare(liveNodes) * d.forwardCPU * transport
	if checks := d.versionChecks(&d.peakTraffic, l, k); checks > 0 && !d.forwards { // a check is a forwarded read without data
		c.Forwarding = checks * d.forwardCPU * (opShare*k.ReadCPU + c.BatchRates.Client/(d.Reads+d.Writes)*k.Batch.Client)
	}

	c.WakeAndIdle = 0 // c may be reused, and Total must not count the earlier value
	work := c.Total()
	c.WakeAndIdle = k.Batch.busyCores(work, k.Batch.wakeCores(&c.BatchRates), k.VCPU) - work
}

// shardCPU holds the cores that the processes of one shard use.
type shardCPU struct {
	primary, replica float64
	// busiestThread is the work of the primary's busiest thread. wakeCores is the cores that the
	// thread's wake-ups would need if the thread were otherwise idle.
	busiestThread, wakeCores float64
}

// shardCPU returns the CPU use of a shard with the given share of the load. Sender and receiver
// each pay half for a batch of replica writes.
func (d *Demand) shardCPU(copies int, share float64, k *Machine) shardCPU {
	replicas := float64(copies - 1)
	process := d.processOn(k)
	threads := float64(usableThreads(&process, k))
	traffic := model.Traffic{
		Clients:  d.clients,
		Reads:    share * d.Reads,
		Writes:   share * d.Writes,
		Replicas: replicas,
		Peers:    replicas,
		Threads:  1,
	}

	// stream, commands, batches, serial and bytes are in cores. serial is the work that only the main thread can do.
	rates := traffic.BatchRates()
	costs := &k.Batch
	perByte := k.perByteCPU * process.ByteFactor
	stream := rates.Replica * costs.Replica / 2
	commands := traffic.Reads*k.ReadCPU + traffic.Writes*k.WriteCPU
	batches := rates.Client*costs.Client + stream
	serial := share * (d.readCommandCores(k) + d.writeCommandCores(k) + d.xdrCores(k))

	// Each replica's stream is encrypted separately.
	encryptionPerByte := perByte - k.perByteCPU
	bytes := share * ((d.ReadBytes+d.WriteBytes)*perByte + replicas*d.WriteBytes*encryptionPerByte)
	total := serial + commands + batches*process.BatchFactor + bytes
	cpu := shardCPU{busiestThread: total, wakeCores: rates.Wakes * costs.wake}
	cpu.primary = costs.busyCores(total, cpu.wakeCores, threads)

	// main is the work that stays on the main thread. A main thread that blocks also takes an equal share of the
	// remaining work. Otherwise the other threads divide that work among themselves.
	main := serial + commands*mainCommandShare(&process, rates.Client, traffic.Reads+traffic.Writes) + batches*process.MainBatchShare
	switch {
	case threads == 1:
	case process.MainThreadBlocks:
		cpu.busiestThread = main + (total-main)/threads
	default:
		cpu.busiestThread = max(main, (total-main)/(threads-1))
	}

	if copies > 1 {
		replica := share * (d.Writes*k.ReplicaCPU + d.WriteBytes*(perByte+k.replicaByteCPU) + d.writeCommandCores(k))
		cpu.replica = costs.busyCores(replica+stream*process.BatchFactor/replicas, rates.ReplicaWakes*costs.replicaWake/replicas, 1)
	}
	return cpu
}

// coreSharingFactor returns the CPU time of a thread, relative to the machine's costs, at a mean utilization
// of the vCPUs. A thread has a core to itself until all cores of a hyperthreaded machine are busy.
func (m *Machine) coreSharingFactor(mean float64) float64 {
	if m.dedicatedCoreFactor == 1 {
		return 1
	}

	// Each core has two vCPUs, so all cores are busy when half of the vCPUs are. mean assumes the costs of shared
	// cores, so that half is converted to the same scale. From there, the factor rises linearly to 1 at full load.
	allCoresBusy := 0.5 / m.dedicatedCoreFactor
	shared := (mean/m.Batch.correctionFactor - allCoresBusy) / (1 - allCoresBusy)
	return m.dedicatedCoreFactor + (1-m.dedicatedCoreFactor)*min(max(shared, 0), 1)
}

// TestLoad is an evenly spread load on a test cluster. For a sharded store, each node is one
// process, and Nodes/Copies of them are primaries.
type TestLoad struct {
	Nodes, Copies int
	Threads       float64 // the threads of one node; zero means one
	Cores         int     // the cores to which all nodes together are pinned; zero if they are not
	Reads, Writes float64 // operations per second in the whole cluster
	Syncs         float64 // the measured syncs per second in the whole cluster
	RecordBytes   float64 // encoded size of a record
	OnDevice      bool
	// Hashes applies the observed costs of commands on collections, which the requirements contain.
	Hashes  bool
	Clients model.Clients
}

// PredictedCores returns the cores that the plan's costs predict for all nodes of a test cluster together.
// They include batches, wake-ups and idle work, so they are comparable with measured CPU time.
func (e *Evaluator) PredictedCores(t TestLoad) float64 {
	k := e.machine
	if e.testsOnMeasuredMachine {
		k = e.measuredMachine
	}
	if t.Nodes == 1 && e.demand.Req.Redundancy.StrongConsistency { // no other node confirms a read
		k.ReadCPU -= k.strongReadCPU
	}
	d := Demand{
		clients:    t.Clients,
		writesWait: e.demand.writesWait,
		Reads:      t.Reads,
		Writes:     t.Writes,
		ReadBytes:  t.Reads * t.RecordBytes,
		WriteBytes: t.Writes * t.RecordBytes,
	}
	d.peakTraffic.writeBytes = d.WriteBytes
	if t.Hashes {
		d.commandReadCores = t.Reads * e.demand.readCommandCores(&k) / max(e.demand.Reads, 1)
		d.commandWriteCores = t.Writes * (e.demand.commandWriteCores + e.demand.extraWrites*k.WriteCPU) / max(e.demand.Writes, 1)
	}
	if s, ok := e.Store.(store.Compressor); ok && e.demand.Req.UsesDictionary() {
		cost := s.CompressionCPU(requirements.DictionaryCompression)
		d.compressCores, d.decompressCores = d.WriteBytes*cost.Write, d.ReadBytes*cost.Read
	}
	if t.OnDevice {
		d.FlashReads, d.flashWrites = t.Reads, t.Writes
	}
	return e.demand.server.testClusterCores(t, &d, k) + t.Syncs*k.syncCPU
}

// AllowedCores returns the cores that a node may use in a state, within limits.cpu and after the losses of scaling.
func (d *Demand) AllowedCores(sp *Spread, k *Machine) float64 {
	return k.VCPU * d.Limits.CPU * k.Scalability.Efficiency(float64(sp.LiveNodes))
}
