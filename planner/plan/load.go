package plan

import (
	"cmp"
	"math"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
)

// Demand is the data and load of the whole cluster for one sample of the uncertain inputs. Sizes
// are bytes of one replica, and rates are at the peak.
type Demand struct {
	Req      *requirements.Requirements
	Store    store.Store
	traits   *store.Traits
	topology topology.Topology
	server   serverModel

	Records     float64 // live records, expired records and tombstones
	IndexBytes  float64 // bytes of the primary index
	MemoryBytes float64 // bytes of bodies in memory
	BodyBytes   float64 // bytes of bodies, as they are sent

	// LargestRecords and LargestMemoryBytes are the highest Records and MemoryBytes of any one namespace.
	LargestRecords, LargestMemoryBytes float64

	ConnectionMemory float64 // bytes that the client connections take in each process
	connections      float64 // the client connections of each process

	Reads           float64 // reads per second
	Writes          float64 // writes per second, each copied to the replicas
	Renewals        float64 // the part of Writes with which a cache keeps the records that are read
	expiryDeletes   float64 // deletes per second besides Writes, which the masters send to the replicas in large batches
	ReadBytes       float64 // bytes read per second
	WriteBytes      float64 // bytes written per second
	hottestKeyShare float64 // the share of all operations on the most popular record
	largestOpBytes  float64 // the largest mean size of an operation in any namespace
	networkFactor   float64 // multiplies the traffic; zero if it is unknown. See Requirements.NetworkFactor
	trafficFactor   float64 // see the function trafficFactor
	clients         model.Clients
	writesWait      bool    // see model.Traffic.WritesWait
	forwards        bool    // see Forwards
	forwardCPU      float64 // a sample of ForwardCPU; zero if no request takes a second hop
	// commandReadCores and commandWriteCores are the cores that commands on collections need beyond GET and SET.
	commandReadCores, commandWriteCores float64
	// extraReads and extraWrites estimate that additional work for namespaces without an observed CPU time. The unit
	// is plain reads and plain writes per second.
	extraReads, extraWrites float64

	StatedLoad, LoadAfterGrowth trafficLoad // the average load at the stated rates, and after growth
	peakTraffic                 trafficLoad // the peak load after growth

	Limits      Limits
	IsFullCache bool    // the servers fill their memory, and evict keys
	Budget      float64 // dollars per hour; zero means no limit

	flashDemand
	logDemand
	storageOptionDemand
	shardDemand
	failureRates
	siteDemand
}

// flashDemand is the part of a Demand that concerns the namespaces on devices.
type flashDemand struct {
	FlashStoredBytes      float64 // bytes on devices
	flashRecords          float64 // records on devices
	flashEntries          float64 // records and tombstones on devices
	flashPages            float64 // the pages touched if each of those records is read once
	FlashReads            float64 // device reads per second
	FlashReadPagesPerSec  float64 // pages that those reads touch per second
	flashChanges          float64 // the writes per second for which each replica reads the previous version
	flashWrites           float64 // records that one replica writes to devices per second
	FlashWriteBytesPerSec float64 // bytes that one replica writes to devices per second
	averageFlashWrites    float64 // FlashWriteBytesPerSec at the average rate, which determines wear
	SyncWrites            float64 // writes per second that wait for a device
	averageSyncWrites     float64 // SyncWrites at the average rate

	readCaches       float64 // the number of namespaces with a read cache
	cachesHottestKey bool    // the most popular record is a stated hot key, in a namespace with a read cache

	// deadRecords are the dead records that stay on a device until a scan frees them. Their number depends
	// on the machine; see Demand.WithDeadRecordsOn.
	deadRecords        []deadRecords
	scan               store.DeviceScan
	deadRecordScale    float64 // multiplies the rates of deadRecords
	PendingDeadRecords float64 // the number of deadRecords that Demand.WithDeadRecordsOn has added to Records
}

// failureRates describes how often nodes and racks fail, and for how long. Times are in seconds.
type failureRates struct {
	mttf, rackMTTF float64 // the mean times to failure of a node and of a rack
	Downtime       float64 // the time until a failed node returns or is replaced
}

// siteDemand is the part of a Demand that concerns other zones and sites.
type siteDemand struct {
	ZoneReads          bool          // clients read from a replica in their own zone
	checksVersions     bool          // such a replica has the master confirm its version
	mayReadFromMasters bool          // the planner may choose reads from masters instead
	zoneRoundTrip      float64       // the seconds of a round trip between zones
	XDRTargets         float64       // the number of other clusters that each write is sent to
	XDRCost            model.XDRCost // the cost per second of shipping to one other cluster
	Sites              float64       // the number of sites in the bill
}

// shardDemand is the part of a Demand that only processPerShard uses. If the store has a hash table for each slot,
// Demand.IndexBytes holds the size of those tables.
type shardDemand struct {
	// fileSpaceMargin and fileWriteMargin are the extra shares of space and of write rate for the disk that holds
	// snapshots and append-only files; see baseDemand.
	fileSpaceMargin, fileWriteMargin float64

	assumesShardLimit bool // store.max-shard-size has its default; see shardLimit
	userFixesShards   bool // the user or the application determines the number of shards

	sharder                 store.Sharder
	process                 store.ProcessCPUModel
	largestKeyShare         float64 // the share of Memory that is in one hash slot
	tableKeys, expiringKeys float64 // keys in the hash tables, except those covered by observed memory
	tableScale              float64 // the correction factor for the size of the hash tables
}

// Limits holds one sample of the limits in the requirements.
type Limits struct {
	Memory, Reserve, Device, IOPS, Bandwidth, CPU, Network, dwpd float64
}

// defaultDWPD is the endurance assumed for a device without a rating. The unit is drive writes per day, and the value
// is typical of the read-intensive drives in most servers.
const defaultDWPD = 1

// AllowedWear returns the allowed drive writes per day. It returns 0, meaning no limit, for rented
// devices unless the requirements set one.
func (l *Limits) AllowedWear(k *Machine) float64 {
	switch {
	case l.dwpd == 0 && !k.userOwned:
		return 0
	case !math.IsNaN(k.dwpd):
		return k.dwpd
	case l.dwpd > 0:
		return l.dwpd
	}
	return defaultDWPD
}

// valueResolver resolves an uncertain number to one value.
type valueResolver = requirements.ValueResolver

// SecondsPerYear converts durability between seconds and years.
const SecondsPerYear = model.HoursPerYear * 3600

// deviceBlockBytes is the default request size for converting block writes and defragmentation reads to IOPS.
const deviceBlockBytes = 128 << 10

// IOUnit is the size in bytes of the device requests that catalogs count.
const IOUnit = model.PageBytes

func newDemand(r *requirements.Requirements, s store.Store) Demand {
	return Demand{
		Req:         r,
		Store:       s,
		traits:      s.Traits(),
		topology:    s.Topology(),
		server:      serverModelOf(s),
		flashDemand: flashDemand{deadRecordScale: 1},
		shardDemand: shardDemand{tableScale: 1},
		siteDemand:  siteDemand{ZoneReads: store.ReadsInZone(s, r), checksVersions: store.ChecksVersions(s, r)},
	}
}

// NamespaceDemand returns the data and rates of one namespace at the planning horizon, with every
// input at its median.
func NamespaceDemand(r *requirements.Requirements, s store.Store, n *requirements.Namespace) Demand {
	d := newDemand(r, s)
	d.addNamespace(n, P50, r.HorizonMonths)
	return d
}

// ResolveDemand computes the demand of the requirements for one sample, after the given months of growth.
func ResolveDemand(r *requirements.Requirements, s store.Store, at valueResolver, months float64) Demand {
	d := resolveNamespaces(r, s, at, months)
	d.resolveCluster(at)
	return d
}

// resolveNamespaces returns the data and rates of all namespaces, and the settings that no sample changes.
func resolveNamespaces(r *requirements.Requirements, s store.Store, at valueResolver, months float64) Demand {
	d := newDemand(r, s)

	// hottestOps is the operations per second on the most popular record of any namespace.
	hottestOps, totalOps := 0.0, 0.0
	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		ops, hottestShare := d.addNamespace(n, at, months)
		if hottestShare*ops > hottestOps {
			hottestOps = hottestShare * ops
			d.cachesHottestKey = d.hasReadCache(n) && hottestShare == n.HotKeyShare
		}
		totalOps += ops
	}
	if totalOps > 0 {
		d.hottestKeyShare = hottestOps / totalOps
	}
	d.server.finishDemand(&d, math.Pow(1+at(&r.Namespaces[0].Growth), months))

	d.networkFactor = r.NetworkFactor
	if !r.HasStandInRates {
		d.networkFactor = cmp.Or(r.NetworkFactor, 1)
	}
	d.trafficFactor = trafficFactor(r)
	d.mayReadFromMasters = !store.UsesRedisGateway(s, r) && r.IsAssumed(nil, requirements.KeyReadFrom)
	d.forwards = Forwards(s, r)
	d.XDRTargets, d.Sites = float64(XDRTargets(r)), float64(r.Redundancy.Sites)
	d.writesWait = store.WritesWait(d.Store, r)
	return d
}

// resolveCluster completes the result of resolveNamespaces with the failure rates, the clients and the limits.
func (d *Demand) resolveCluster(at valueResolver) {
	r, red := d.Req, &d.Req.Redundancy
	d.mttf = at(&red.NodeMTTF)
	d.rackMTTF = at(&red.RackMTTF)
	d.Downtime = at(&red.Downtime)
	d.Budget = at(&r.Budget)
	d.zoneRoundTrip = at(ZoneRoundTrip(r))
	d.clients = model.Clients{Connections: max(at(&r.Connections), 1), PipelineDepth: max(at(&r.PipelineDepth), 1),
		ExclusiveConnections: !r.Multiplexing}
	if d.forwards || d.checksVersions {
		d.forwardCPU = at(&ForwardCPU)
	}
	d.connections = d.clients.Connections
	d.ConnectionMemory = d.clients.Connections * d.traits.Limits.ConnectionBytes
	if d.traits.API.ExclusiveConnections {
		d.clients.Connections, d.clients.ExclusiveConnections = 0, true
	}

	l := &r.Limits
	d.Limits = Limits{
		Memory:    at(&l.Memory),
		Reserve:   at(&l.MemoryReserve),
		Device:    at(&l.Device),
		IOPS:      at(&l.IOPS),
		Bandwidth: at(&l.Bandwidth),
		CPU:       at(&l.CPU),
		Network:   at(&l.Network),
		dwpd:      at(&l.DWPD),
	}

	d.applyStoreLimits()
}

// addNamespace adds a namespace and returns its operations per second and the share of
// its most popular record.
func (d *Demand) addNamespace(n *requirements.Namespace, at valueResolver, months float64) (ops, hottestShare float64) {
	growth := math.Pow(1+at(&n.Growth), months)
	peak := at(&n.PeakFactor) * growth
	inserts := at(&n.InsertRate)
	records := at(&n.Records)
	if inserts > 0 {
		records = inserts * at(&n.TTL)
	}
	records *= growth * max(n.Observed.DataPeakFactor, 1)
	deletes := at(&n.Deletes)
	reads := at(&n.Reads) + at(&n.Updates) // an update costs a read and a write
	puts := at(&n.Writes) + inserts + at(&n.Updates)

	// These describe the mean record: its encoded bytes, its bytes in memory and on a device, and the pages that a
	// read touches.
	var body, memory, flash, pages float64
	d.addXDRWrites(0, deletes*peak)
	shipped := deletes * model.XDRCostOf(0).Bytes
	commands := CommandsOf(d.Req, n, d.Store)
	for _, s := range n.Sizes(at) {
		size := d.recordSize(n, s.Bytes, at)
		b := size.Body
		d.addXDRWrites(b, s.Share*puts*peak)
		shipped += s.Share * puts * model.XDRCostOf(b).Bytes
		body += s.Share * float64(b)
		memory += s.Share * commands.KeyMemory(n, s.Bytes, size.Memory, at)
		flash += s.Share * size.Flash
		pages += s.Share * size.Pages
	}

	// A command on a collection moves only a part of its record.
	readSize, writeSize := body, body
	if o := &n.Observed; d.traits.API.Collections {
		reads = at(&n.Reads) // an update is a single command
		c := d.commandLoad(n, body, inserts/max(puts, 1e-9), at)
		if UsesObservedMemory(d.Req, n, d.Store) {
			memory = ObservedMemory(d.Req, n, d.Store)
		}
		readSize, writeSize = c.readBytes, c.writeBytes
		d.extraReads += reads * peak * c.extraReads
		d.extraWrites += (puts + deletes) * peak * c.extraWrites
		d.commandReadCores += reads * peak * max(o.ReadCPU-SimpleCommandSeconds, 0)
		d.commandWriteCores += (puts + deletes) * peak * max(o.WriteCPU-SimpleCommandSeconds, 0)
	} else if o.CollectionShare == 0 { // the large values may be the popular ones
		readSize, writeSize = max(o.ReadBytes, body), max(o.WriteBytes, body)
	}

	// Traffic is billed at the average rates, but resources are sized for the peak.
	clientOps := Operations{Reads: at(&n.Reads), Puts: puts, Deletes: deletes, ReadBytes: readSize, PutBytes: writeSize,
		StoredShare: n.CompressedShare(at)}
	average := d.trafficOf(d.withPartialOperations(clientOps, n, at))
	average.shippedBytes = shipped
	renewals := d.addRenewals(&average, clientOps, peak)
	d.StatedLoad.add(average, 1)
	d.LoadAfterGrowth.add(average, growth)
	d.peakTraffic.add(average, peak)

	// Expired records and tombstones take space until the store frees them.
	dead := d.Store.DeadRecords(d.Req, n,
		store.RecordChurn{Records: records, TTL: at(&n.TTL), Puts: puts * growth, Deletes: deletes * growth})
	stored := records + dead.Expired
	d.Records += stored + dead.Tombstones
	d.LargestRecords = max(d.LargestRecords, stored+dead.Tombstones)
	if !UsesObservedMemory(d.Req, n, d.Store) { // the observed memory already includes the index
		d.server.addIndex(d, n, stored+dead.Tombstones)
	}
	d.BodyBytes += stored * body

	d.Reads += reads * peak
	d.Writes += (puts + deletes) * peak
	d.expiryDeletes += dead.ExpiryDeletes * peak / growth
	d.ReadBytes += reads * peak * readSize
	d.WriteBytes += puts * peak * writeSize
	d.largestOpBytes = max(d.largestOpBytes, readSize, writeSize)

	load := flashLoad{stored, reads + renewals, puts + renewals, average.changes, deletes, peak, growth}
	d.addStorageOptions(n, body, load, at)
	if n.Flash {
		d.addFlashLoad(n, store.RecordSize{Flash: flash, Pages: pages}, dead, load)
	} else {
		d.MemoryBytes += stored * memory
		d.LargestMemoryBytes = max(d.LargestMemoryBytes, stored*memory)
	}
	if n.HasLog() {
		d.addLogLoad(n, memory, flash, dead.TombstoneBytes, load)
	}
	return (reads + puts + deletes) * peak, max(hottestKeyOpsShare(at(&n.Zipf), records), n.Observed.HotShardShare, n.HotKeyShare)
}

// addRenewals adds the writes with which an LRU cache keeps the records that are read, to d and to a namespace's average
// load. No client sends them, but they are replicated. It returns their average rate.
func (d *Demand) addRenewals(average *trafficLoad, o Operations, peak float64) (renewals float64) {
	if !d.Req.NeedsLRUEviction() {
		return 0
	}

	renewals = o.Reads * d.traits.Storage.RenewalsPerRead
	average.writes += renewals
	average.writeBytes += d.trafficOf(Operations{Updates: renewals, PutBytes: o.ReadBytes, StoredShare: o.StoredShare}).writeBytes

	d.Renewals += renewals * peak
	d.Writes += renewals * peak
	d.WriteBytes += renewals * peak * o.ReadBytes
	return renewals
}

// flashLoad holds the stored records of a namespace, its average rates, and the factors for peak load and growth.
type flashLoad struct{ stored, reads, puts, changes, deletes, peak, growth float64 }

// addFlashLoad adds the device space and device load of a namespace.
func (d *Demand) addFlashLoad(n *requirements.Namespace, size store.RecordSize, dead store.DeadRecords, l flashLoad) {
	tomb := dead.TombstoneBytes
	d.FlashStoredBytes += l.stored*size.Flash + dead.Tombstones*tomb
	d.flashRecords += l.stored
	d.flashEntries += l.stored + dead.Tombstones
	d.scan = dead.Scan
	d.flashPages += l.stored * size.Pages
	for _, w := range dead.DelayedRemovals {
		bytes := size.Flash
		if w.Tombstone {
			bytes = tomb
		}
		d.deadRecords = append(d.deadRecords, deadRecords{w, bytes})
	}

	if d.hasReadCache(n) {
		d.readCaches++
	}
	d.FlashReads += l.reads * l.peak
	d.flashChanges += l.changes * l.peak
	d.flashWrites += (l.puts + l.deletes) * l.peak
	d.FlashReadPagesPerSec += l.reads * l.peak * size.Pages
	d.FlashWriteBytesPerSec += (l.puts*size.Flash + l.deletes*tomb) * l.peak
	d.averageFlashWrites += (l.puts*size.Flash + l.deletes*tomb) * l.growth
	if n.SyncWrite {
		d.SyncWrites += (l.puts + l.deletes) * l.peak
		d.averageSyncWrites += (l.puts + l.deletes) * l.growth
	}
}

// addXDRWrites adds writes per second of the given body size to the load of one XDR target.
func (d *Demand) addXDRWrites(body int, writes float64) {
	c := model.XDRCostOf(body)
	d.XDRCost.SendCPU += writes * c.SendCPU
	d.XDRCost.ReceiveCPU += writes * c.ReceiveCPU
	d.XDRCost.Bytes += writes * c.Bytes
}

// hottestKeyOpsShare returns the share of operations on the most popular of n records under a Zipf
// distribution. That is the reciprocal of the generalized harmonic number.
func hottestKeyOpsShare(exponent, n float64) float64 {
	if exponent <= 0 || n < 1 {
		return 0
	}
	// The first terms are summed exactly. An integral, which starts half a step after the last summed term,
	// approximates the remaining terms within 0.01 %.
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
