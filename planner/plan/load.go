package plan

import (
	"cmp"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// demand is the data and load of the whole cluster for one sample of the uncertain inputs. Sizes
// are bytes of one replica, and rates are at the peak.
type demand struct {
	records    float64 // live and expired ones, and tombstones
	index      float64 // bytes of the primary index
	memory     float64 // bytes of bodies in memory
	flash      float64 // bytes on devices
	body       float64 // bytes of bodies, as they are sent
	reads      float64 // per second
	writes     float64 // per second, each copied to the replicas
	readBytes  float64 // per second
	writeBytes float64
	hottest    float64 // share of all operations on one record
	clients    model.Clients
	largestOp  float64 // the mean bytes of an operation, in the namespace with the largest

	flashRecords  float64 // of one copy, on devices
	flashPages    float64 // that reading all of them once would touch
	flashReads    float64 // device reads per second
	flashWrites   float64 // records written to a device per second, by one replica
	flashTouched  float64 // pages that these touch, per second
	flashBytes    float64 // bytes per second of records written to a device
	flashAverage  float64 // the same without the peak: what wears
	syncWrites    float64 // flushes per second
	limits        limits
	targets       *requirements.Requirements
	mttf          float64
	rackMTTF      float64
	downtime      float64
	budget        float64
	zoneReads     bool           // clients read from a replica in their own zone
	zoneRoundTrip float64        // seconds
	ships         float64        // other clusters that each write is sent to
	linked        model.LinkCost // of all writes that one of these gets, per second
	sites         float64        // that the bill is for

	stated, grown flow // the average load at the stated rates, and after growth

	store store.Store
	// These are for Valkey and Redis. Their index is the hash tables, if each slot has its own.
	tableKeys, expiringKeys     float64 // in the hash tables, unless the observed memory includes those
	tableScale                  float64 // corrects the size of the tables
	commandReads, commandWrites float64 // cores that commands on collections need beyond GET and SET

	waits     []raidWait // dead records whose number depends on the machine: see on
	waitScale float64    // multiplies their rates
	waiting   float64    // their number, which on has added to records
}

type limits struct {
	memory, reserve, device, iops, bandwidth, cpu, network, dwpd float64
}

// ratedDWPD is the endurance assumed for a device without a rating. It is typical of the
// read-intensive drives in most servers.
const ratedDWPD = 1

// bears returns the allowed drive writes per day. It returns 0, meaning no limit, for rented
// devices unless the requirements set one.
func (l *limits) bears(k *machine) float64 {
	switch {
	case l.dwpd == 0 && !k.owned:
		return 0
	case !math.IsNaN(k.dwpd):
		return k.dwpd
	case l.dwpd > 0:
		return l.dwpd
	}
	return ratedDWPD
}

// pick resolves an uncertain number to one value.
type pick = requirements.Pick

const secondsPerYear = model.HoursPerYear * 3600

// ioUnit is the I/O of a device as catalogs count them.
const ioUnit = model.PageBytes

// resolve computes the demand of the requirements for one choice of the
// uncertain numbers. Growth is that of months.
func resolve(r *requirements.Requirements, s store.Store, at pick, months float64) demand {
	d := demand{targets: r, store: s, waitScale: 1, tableScale: 1, mttf: at(&r.Redundancy.NodeMTTF), rackMTTF: at(&r.Redundancy.RackMTTF), downtime: at(&r.Redundancy.Downtime), budget: at(&r.Budget)}
	d.zoneReads, d.zoneRoundTrip = r.Traffic.ZoneReads && !r.Redundancy.Strong, at(zoneRoundTrip(r))
	d.ships, d.sites = float64(xdrTargets(r)), float64(r.Redundancy.Sites)
	d.clients = model.Clients{Connections: max(at(&r.Connections), 1), Pipeline: max(at(&r.Pipeline), 1)}
	l := &r.Limits
	d.limits = limits{at(&l.Memory), at(&l.MemoryReserve), at(&l.Device), at(&l.IOPS), at(&l.Bandwidth), at(&l.CPU), at(&l.Network), at(&l.DWPD)}
	hot, total := 0.0, 0.0
	for i := range r.Namespaces {
		ops, top := d.add(&r.Namespaces[i], at, months)
		hot, total = max(hot, top*ops), total+ops
	}
	if total > 0 {
		d.hottest = hot / total
	}
	d.finishStore()
	return d
}

// add adds a namespace and returns its operations per second and the share of
// its most popular record.
func (d *demand) add(n *requirements.Namespace, at pick, months float64) (ops, top float64) {
	growth := math.Pow(1+at(&n.Growth), months)
	peak := at(&n.PeakFactor) * growth
	inserts := at(&n.InsertRate)
	records := at(&n.Records)
	if inserts > 0 {
		records = inserts * at(&n.TTL)
	}
	records *= growth
	deletes := at(&n.Deletes)
	reads := at(&n.Reads) + at(&n.Updates)
	puts := at(&n.Writes) + inserts + at(&n.Updates)

	body, slot, flash, pages := 0.0, 0.0, 0.0, 0.0 // of the mean record
	d.link(0, deletes*peak)
	average := flow{ops: at(&n.Reads) + puts + deletes, writes: puts + deletes, shipped: deletes * model.LinkCostOf(0).Bytes}
	for _, s := range n.Sizes(at) {
		size := d.recordSize(n, s.Bytes, at)
		b := size.body
		d.link(b, s.Share*puts*peak)
		average.shipped += s.Share * puts * model.LinkCostOf(b).Bytes
		body, slot, flash, pages = body+s.Share*float64(b), slot+s.Share*size.memory, flash+s.Share*size.flash, pages+s.Share*size.pages
	}
	readSize, writeSize := body, body
	if o := &n.Observed; d.store.Sharded() {
		reads = at(&n.Reads) // an update is a single command
		if usesObservedMemory(d.targets, n, d.store) {
			slot = o.MemoryPerKey
		}
		if o.Collections > 0 { // a command touches only a part of a collection
			readSize, writeSize = cmp.Or(o.ReadBytes, body), cmp.Or(o.WriteBytes, body)
			d.commandReads += reads * peak * max(o.ReadCPU-simpleCommand, 0)
			d.commandWrites += (puts + deletes) * peak * max(o.WriteCPU-simpleCommand, 0)
		}
	}
	average.opBytes, average.writeBytes = at(&n.Reads)*readSize+puts*writeSize, puts*writeSize
	average.reads, average.readBytes = at(&n.Reads), at(&n.Reads)*readSize
	d.stated.add(average, 1)
	d.grown.add(average, growth)
	dead := d.deadRecords(n, turnover{records: records, ttl: at(&n.TTL), puts: puts * growth, deletes: deletes * growth})
	stored := records + dead.expired
	d.records += stored + dead.tombstones
	d.addIndex(n, stored+dead.tombstones)
	d.body += stored * body
	d.reads += reads * peak
	d.writes += (puts + deletes) * peak
	d.readBytes += reads * peak * readSize
	d.writeBytes += puts * peak * writeSize
	d.largestOp = max(d.largestOp, readSize, writeSize)
	if n.Flash {
		d.addFlash(n, recordSize{flash: flash, pages: pages}, dead, flashLoad{stored, reads, puts, deletes, peak, growth})
	} else {
		d.memory += stored * slot
	}
	return (reads + puts + deletes) * peak, hottestShare(at(&n.Zipf), records)
}

// flashLoad holds the stored records of a namespace, its average rates, and their factors.
type flashLoad struct{ stored, reads, puts, deletes, peak, growth float64 }

// addFlash adds the device space and device load of a namespace.
func (d *demand) addFlash(n *requirements.Namespace, size recordSize, dead dead, l flashLoad) {
	tomb := float64(model.FlashBytes(0))
	d.flash += l.stored*size.flash + dead.tombstones*tomb
	d.flashRecords += l.stored
	d.flashPages += l.stored * size.pages
	for _, w := range dead.waits {
		if w.onDevice = size.flash; w.tomb {
			w.onDevice = tomb
		}
		d.waits = append(d.waits, w)
	}
	d.flashReads += l.reads * l.peak
	d.flashWrites += (l.puts + l.deletes) * l.peak
	d.flashTouched += l.reads * l.peak * size.pages
	d.flashBytes += (l.puts*size.flash + l.deletes*tomb) * l.peak
	d.flashAverage += (l.puts*size.flash + l.deletes*tomb) * l.growth
	if n.SyncWrite {
		d.syncWrites += (l.puts + l.deletes) * l.peak
	}
}

// link adds writes per second of the given body size to the load of one XDR target.
func (d *demand) link(body int, writes float64) {
	c := model.LinkCostOf(body)
	d.linked.Ship += writes * c.Ship
	d.linked.Take += writes * c.Take
	d.linked.Bytes += writes * c.Bytes
}

// hottestShare is the share of operations on the most popular of n records
// under a Zipf distribution: 1 over the generalised harmonic number.
func hottestShare(exponent, n float64) float64 {
	if exponent <= 0 || n < 1 {
		return 0
	}
	// The first terms are summed. The integral from half a step before the next one
	// approximates the rest within 0.01 %.
	const exact = 32
	sum := 0.0
	for k := 1.0; k <= min(exact, n); k++ {
		sum += math.Pow(k, -exponent)
	}
	switch from, to := exact+0.5, n+0.5; {
	case n <= exact:
	case math.Abs(exponent-1) < 1e-9:
		sum += math.Log(to / from)
	default:
		sum += (math.Pow(to, 1-exponent) - math.Pow(from, 1-exponent)) / (1 - exponent)
	}
	return 1 / sum
}

// machine holds the capacity and unit costs of one node, for one sample of the uncertain inputs.
type machine struct {
	vcpu, ram                      float64
	device, rIOPS, wIOPS           float64
	readBytes, writeBytes          float64 // of the devices, per second
	network, dwpd, dollars         float64
	readCPU, writeCPU              float64 // seconds per operation
	replicaCPU, perByteCPU         float64
	migrateCPU                     float64
	batch                          batchCosts
	latency                        latencySample
	deviceCPU                      float64 // seconds that a device read adds
	deviceWriteCPU, replicaByteCPU float64 // seconds that a device write and a replicated byte add
	blockBytes                     float64 // bytes of a large transfer that count as one device request
	requestBytes                   float64
	migrateBytes, migrateHz        float64
	deviceMigrateHz                float64 // records per second that a rebuild reads from a device; zero: no limit
	failover, empty                float64
	scale                          model.USL
	slower                         float64 // times the CPU time that this project measured
	owned                          bool    // its devices' wear is the user's

	diskDollars         float64 // per hour, of its network disk
	zonePrice, xdrPrice float64 // dollars per GiB
	unsized             bool    // its network disk is not provisioned yet
}

// confidenceSpread is the ratio of p90 to p50 for the device rates of a catalog row. An unpublished
// network baseline has its own range, burstShare.
var confidenceSpread = map[catalog.Confidence]float64{catalog.Measured: 1.02, catalog.Published: 1.03, catalog.Derived: 1.1, catalog.Uncertain: 1.3}

// burstShare is the sustained share of the burst bandwidth where only the
// latter is known: least, median and greatest of the rows that have both.
var burstShare = model.Triple{P10: 0.17, P50: 0.4, P90: 1}

// deviates are the standard normal deviates of the uncertain machine values. A sample changes all
// types alike.
type deviates struct{ iops, network, transfer float64 }

// resolveMachine returns one sample of a machine type. CPU costs are multiplied by cpuError, and
// scaled further unless the model was measured on this type.
func resolveMachine(t *catalog.Type, m *model.Model, at pick, z deviates, cpuError float64) machine {
	cpu, slower := 1e-6*cpuError, m.Transfer.At(z.transfer)/t.VCPUShare()
	if t.Machine() != m.Host.Type {
		cpu *= slower
	}
	spread := confidenceSpread[t.Confidence]
	iops := model.Triple{P10: 1 / spread, P50: 1, P90: spread}.At(z.iops)
	k := machine{
		vcpu: t.VCPU, ram: t.RAMBytes, rIOPS: t.ReadIOPS * iops, wIOPS: t.WriteIOPS * iops,
		readBytes: t.ReadBytes * iops, writeBytes: t.WriteBytes * iops, network: t.NetBase, dwpd: t.DWPD, dollars: t.USDPerHour,
		readCPU: at(&m.ReadCPU) * cpu, writeCPU: at(&m.WriteCPU) * cpu, replicaCPU: at(&m.ReplicaCPU) * cpu,
		perByteCPU: at(&m.PerKiBCPU) * cpu / 1024, migrateCPU: at(&m.MigrateCPU) * cpu,
		requestBytes: at(&m.RequestBytes), migrateBytes: at(&m.MigrateBytes), migrateHz: at(&m.MigrateRecords),
		failover: at(&m.Failover), empty: m.EmptyBytes, scale: m.Scale, slower: slower, owned: t.Owned,
	}
	// A catalog states IOPS in units of 4 KiB. A profile also has the real bandwidth, so
	// a write block counts as the single request that it is.
	k.blockBytes = ioUnit
	if name, d := m.PlanDevice(); name != "" {
		k.blockBytes, k.deviceCPU = deviceBlock, d.ReadCPU*cpu
		k.deviceWriteCPU, k.deviceMigrateHz = d.WriteCPU*cpu, d.MigrateRecords
	}
	k.batch = batchCosts{client: at(&m.BatchCPU) * cpu, replica: at(&m.ReplicaBatchCPU) * cpu, wake: at(&m.WakeCPU) * cpu,
		replicaWake: at(&m.ReplicaWakeCPU) * cpu, idle: m.IdleCPU * cpu, corrected: 1}
	k.replicaByteCPU = at(&m.ReplicaKiBCPU) * cpu / 1024
	if t.Volume != nil {
		k.blockBytes, k.diskDollars, k.unsized = catalog.MaxRequestBytes, diskPrice(t), t.Volume.Unsized
	}
	if t.Devices > 0 {
		k.device = t.Bytes()
	}
	if math.IsNaN(k.network) {
		k.network = t.NetBurst * burstShare.At(z.network)
	}
	// Without bandwidth figures a device moves at least its IOPS of 4 KiB.
	if math.IsNaN(k.readBytes) {
		k.readBytes = k.rIOPS * ioUnit
	}
	if math.IsNaN(k.writeBytes) {
		k.writeBytes = k.wIOPS * ioUnit
	}
	return k
}
