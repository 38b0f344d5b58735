package plan

import (
	"cmp"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/model"
)

// Machine holds the capacity and unit costs of one node, for one sample of the uncertain inputs.
type Machine struct {
	VCPU            float64
	RAM             float64 // bytes of memory
	BaseMemoryBytes float64 // bytes of memory that a server without records uses
	Managed         bool    // the machine is a node of a managed service
	ReservedBytes   float64 // bytes of RAM that replace limits.memory-reserve, on a managed node or a small running server
	Scalability     model.USL
	latency         latencySample
	isUnlimited     bool // see unlimitedType

	MaxOps      float64            // the operations per second that the vendor publishes for a node; zero if unknown
	innerShards float64            // the processes that a service runs in place of each planned one
	serviceIO   *catalog.IOThreads // the threads that a managed service runs; nil if the user configures them
	// serviceSizesShards reports that a service allows only one shard, or keeps most of a shard on flash.
	serviceSizesShards bool

	NetworkBytesPerSec   float64 // bytes per second in each direction
	PacketsPerSec        float64 // packets per second in each direction
	flowBandwidth        float64 // bytes per second of one network flow
	MessageOverheadBytes float64 // the network overhead of one message

	failoverTime                             float64 // the failover time in seconds
	migrateBytesPerSec, migrateRecordsPerSec float64 // the bytes and records per second that a rebuild can send
	deviceMigrateRecordsPerSec               float64 // records per second that a rebuild reads from a device; zero means no limit

	USDPerHour, DiskUSDPerHour float64 // the price per hour of the machine and of its network disk
	WitnessUSDPerHour          float64 // the price per hour of a witness's server
	ZonePrice, XDRPrice        float64 // dollars per GiB of traffic

	files fileDisk // zero unless the requirements demand persistence

	cpuCosts
	deviceCapacity
}

// cpuCosts holds the CPU times of a Machine in seconds.
type cpuCosts struct {
	ReadCPU, WriteCPU, ReplicaCPU float64 // the time of one operation, without its batch
	perByteCPU, replicaByteCPU    float64 // the time for each byte, and the extra time for each replicated byte
	DeviceCPU, deviceWriteCPU     float64 // the extra time of a device read and of a device write
	migrateCPU                    float64 // the time for each migrated record
	strongReadCPU, syncCPU        float64 // the extra time of a strongly consistent read, and the time of a group commit
	Batch                         batchCosts

	// relativeCPUTime is the machine's CPU time as a multiple of the reference machine's.
	relativeCPUTime float64
	// dedicatedCoreFactor is the CPU time of a thread that has a core to itself, relative to the costs above.
	dedicatedCoreFactor float64
}

// deviceCapacity describes all devices of a Machine together.
type deviceCapacity struct {
	numDevices                        float64 // the number of devices
	DeviceBytes                       float64 // the usable capacity of all devices in bytes
	ReadIOPS, WriteIOPS               float64
	ReadBytesPerSec, WriteBytesPerSec float64 // bytes per second
	ReadWriteContention               float64 // how much reads and writes slow each other; see profile.MixedIOUtilization
	BlockBytes                        float64 // the bytes of a large transfer that count as one device request
	dwpd                              float64 // the rated drive writes per day
	userOwned                         bool    // the user owns the devices and pays for their wear
	unprovisioned                     bool    // the network disk is not provisioned yet

	readSeconds [model.NumPercentiles]float64 // the latency of a described drive, or zero
	syncSeconds float64                       // the time of a sync
}

// unratedSpread multiplies the interference of a device without a rating. Its p90 corresponds to the drive of an m5d.
var unratedSpread = model.Estimate{P10: 0.7, P50: 1, P90: 1.6}

// normalDeviates are the standard normal deviates of the uncertain machine values.
// Each sample applies the same deviates to all machine types.
type normalDeviates struct{ packets, iops, network, transfer float64 }

// modelSample holds the values of one sample that all machine types share. CPU times are microseconds on the model's machine.
type modelSample struct {
	normalDeviates
	cpuError, latencyError float64

	read, write, replica, perKiB, replicaKiB, migrate float64 // the CPU times of operations
	batch, replicaBatch, wake, replicaWake            float64 // the CPU times that are mostly spent in the kernel

	messageOverheadBytes, failover, migrateBytesPerSec, migrateRecordsPerSec float64
}

// sampleModel returns the model's values in the sample to which z and at belong.
func (in *Inputs) sampleModel(z normalDeviates, at valueResolver) modelSample {
	m := in.Model
	s := modelSample{
		normalDeviates:       z,
		cpuError:             at(&in.Errors.CPU),
		latencyError:         at(&in.Errors.Latency),
		read:                 at(&m.ReadCPU),
		write:                at(&m.WriteCPU),
		replica:              at(&m.ReplicaCPU),
		perKiB:               at(&m.PerKiBCPU),
		replicaKiB:           at(&m.ReplicaKiBCPU),
		migrate:              at(&m.MigrateCPU),
		batch:                at(&m.BatchCPU),
		replicaBatch:         at(&m.ReplicaBatchCPU),
		wake:                 at(&m.WakeCPU),
		replicaWake:          at(&m.ReplicaWakeCPU),
		messageOverheadBytes: at(&m.MessageOverheadBytes),
		failover:             at(&m.Failover),
		migrateBytesPerSec:   at(&m.MigrateBytesPerSec),
		migrateRecordsPerSec: at(&m.MigrateRecordsPerSec),
	}
	if in.Req.NetworkFactor != 0 { // today's traffic is stated, and includes the real overhead
		s.messageOverheadBytes = m.MessageOverheadBytes.P50
	}
	return s
}

// machineRanges holds the values of a machine type that all samples share, and the ranges of the others.
type machineRanges struct {
	// fixed lacks the uncertain values. Its CPU times are microseconds on the model's machine, and its device rates are the catalog's.
	fixed Machine

	network, packets, deviceReads, deviceWrites model.Estimate
	contention                                  model.Estimate // multiplies the contention of reads and writes
	cpu                                         cpuScaling
	hostSpeed                                   float64 // the speed of a vCPU of the model's machine
	hasStrongReads                              bool
}

// rangesOf looks up everything about a type that does not depend on the sample.
func (in *Inputs) rangesOf(t *catalog.MachineType) (r machineRanges) {
	m := in.Model
	reads, writes := t.RateFactors()
	r.network, r.packets = model.Estimate(t.BaselineBandwidthRange()), model.Estimate(t.PacketRateRange())
	r.deviceReads, r.deviceWrites = model.Estimate(reads), model.Estimate(writes)
	r.cpu, r.hostSpeed = cpuScalingOf(m, t), cmp.Or(m.Host.Speed.VCPU, 1)
	r.hasStrongReads = in.Req.Redundancy.StrongConsistency
	r.contention = model.Exact(1)
	if !t.HasDeviceRating() && !t.Assumes(catalog.FactDriveReads) { // the range of a class includes this spread
		r.contention = unratedSpread
	}

	k := &r.fixed
	*k = Machine{
		VCPU:              t.VCPU,
		RAM:               t.RAMBytes,
		BaseMemoryBytes:   m.BaseMemoryBytes,
		isUnlimited:       t == unlimitedType,
		Managed:           t.Managed(),
		ReservedBytes:     t.RAMBytes - t.MaxMemory(),
		MaxOps:            ZeroIfNaN(t.MaxOps),
		innerShards:       max(ZeroIfNaN(t.Shards), 1),
		serviceIO:         in.ServiceThreads(t),
		Scalability:       m.Scalability,
		latency:           latencySample{latencyModel: in.latencyOn(t)},
		flowBandwidth:     t.FlowBytesPerSec(),
		USDPerHour:        t.USDPerHour,
		WitnessUSDPerHour: t.Witness.USDPerHour,
	}
	k.serviceSizesShards = t.HasDataTiering() || in.Terms(t).MaxShards == 1
	k.ZonePrice, k.XDRPrice = trafficPrices(t, &in.Req.Traffic)
	if in.Req.Store.Forks() || in.Req.HasLog() {
		k.files = fileDiskOf(t)
	}

	k.deviceCapacity = deviceCapacity{readSeconds: t.Drives.ReadSeconds, syncSeconds: in.syncSeconds(t),
		ReadWriteContention: t.ReadWriteContention, dwpd: t.DWPD, userOwned: t.OwnsDevices}
	k.setDevices(t)
	if k.latency.omitsDrive {
		k.readSeconds = cmp.Or(k.readSeconds, classReadSeconds()[t.DeviceClass()])
	}

	k.Batch = batchCosts{contextSwitch: m.SwitchCPU, idleCores: m.IdleCPU, correctionFactor: 1}
	k.strongReadCPU, k.syncCPU = m.ModeCosts()
	k.DeviceCPU, _ = m.FlashReadCost()
	_, device := m.PlanDevice()
	k.Batch.deviceWake, k.deviceWriteCPU = device.WakeCPU, device.WriteCPU
	if profileDescribes(m, t) {
		k.deviceMigrateRecordsPerSec = device.MigrateRecordsPerSec
	}
	k.dedicatedCoreFactor = 1
	if t.MachineName() != m.Host.Type {
		k.dedicatedCoreFactor = t.VCPUShare()
	}
	return r
}

// resolve sets k to the machine in the sample s. A plan calls it some 100,000 times, so it looks nothing up.
func (r *machineRanges) resolve(s *modelSample, k *Machine) {
	*k = r.fixed
	k.NetworkBytesPerSec = r.network.AtDeviate(s.network)
	k.PacketsPerSec = r.packets.AtDeviate(s.packets)
	k.MessageOverheadBytes = s.messageOverheadBytes
	k.failoverTime = s.failover
	k.migrateBytesPerSec, k.migrateRecordsPerSec = s.migrateBytesPerSec, s.migrateRecordsPerSec
	k.latency.errorFactor = s.latencyError

	if k.numDevices > 0 {
		reads, writes := r.deviceReads.AtDeviate(s.iops), r.deviceWrites.AtDeviate(s.iops)
		k.ReadIOPS *= reads
		k.ReadBytesPerSec *= reads
		k.WriteIOPS *= writes
		k.WriteBytesPerSec *= writes
		k.ReadWriteContention *= r.contention.AtDeviate(-s.iops) // a sample with fewer IOPS has more contention
	}

	// cpu and kernel convert the model's microseconds to seconds on this type. cpu applies to the costs per
	// operation, and kernel to the costs that are mostly kernel time.
	op, batch := r.cpu.factors(s.transfer)
	cpu, kernel := 1e-6*s.cpuError*op, 1e-6*s.cpuError*batch
	k.relativeCPUTime = op / r.hostSpeed

	k.ReadCPU, k.WriteCPU, k.ReplicaCPU = s.read*cpu, s.write*cpu, s.replica*cpu
	k.perByteCPU, k.replicaByteCPU = s.perKiB*cpu/1024, s.replicaKiB*cpu/1024
	k.migrateCPU = s.migrate * cpu
	k.deviceWriteCPU *= cpu
	k.strongReadCPU *= cpu
	if r.hasStrongReads {
		k.ReadCPU += k.strongReadCPU
	}

	b := &k.Batch
	b.Client, b.Replica = s.batch*kernel, s.replicaBatch*kernel
	b.wake, b.replicaWake = s.wake*kernel, s.replicaWake*kernel
	b.deviceWake *= kernel
	b.contextSwitch *= kernel
	b.idleCores *= kernel
	k.DeviceCPU *= kernel
	k.syncCPU *= kernel
}

// setDevices gives the machine the devices or the volume of a type.
func (m *Machine) setDevices(t *catalog.MachineType) {
	m.ReadIOPS, m.WriteIOPS = t.ReadIOPS, t.WriteIOPS
	m.ReadBytesPerSec, m.WriteBytesPerSec = t.DeviceBandwidth()

	// IOPS are in units of 4 KiB. If the bandwidth is known too, the bandwidth limits large writes, and each write
	// block counts as one request.
	m.BlockBytes = deviceBlockBytes
	if math.IsNaN(t.WriteBytesPerSec) {
		m.BlockBytes = IOUnit
	}
	if t.Volume != nil {
		m.BlockBytes = catalog.MaxRequestBytes
		m.DiskUSDPerHour = DiskPrice(t)
		m.unprovisioned = t.Volume.Unsized
	}
	if t.Devices > 0 {
		m.DeviceBytes, m.numDevices = t.TotalDeviceBytes()*t.UsableDeviceShare(), t.Devices
	}
}
