package plan

import (
	"cmp"
	"slices"

	"headroom/planner/requirements"
)

// Operations describes the client operations on a namespace. Rates are per second, and sizes are means in bytes.
type Operations struct {
	Reads, Puts, Updates, Deletes    float64
	ReadBytes, PutBytes, UpdateBytes float64 // the data of a response to a read, of a whole record, and of an update's request
	StoredShare                      float64 // the share of a record's size that remains after compression
	ReadsParts                       bool    // the reads select parts of their records, which only a master can do
}

// trafficLoad is the load that causes traffic, per second. Each message adds Machine.MessageOverheadBytes to its bytes.
type trafficLoad struct {
	ops, opBytes             float64 // client operations, and the bytes of their data
	readBytes                float64 // the part of opBytes that clients receive
	zoneReads, zoneReadBytes float64 // the reads that a replica in the client's zone would serve, and the bytes of their data
	writes, writeBytes       float64 // replicated operations, and the bytes of the data that one replica receives
	changes                  float64 // the writes that a replica applies to its previous version of the record
	shippedBytes             float64 // bytes on the wire to one XDR target
}

// trafficOf returns the traffic of client operations.
func (d *Demand) trafficOf(o Operations) trafficLoad {
	r := &d.traits.Replication
	l := trafficLoad{ops: o.Reads + o.Puts + o.Updates + o.Deletes, readBytes: o.Reads * o.ReadBytes, writes: o.Puts + o.Updates + o.Deletes}
	l.opBytes = l.readBytes + o.Puts*o.PutBytes + o.Updates*o.UpdateBytes

	needsMaster := d.checksVersions && (o.ReadsParts || o.ReadBytes < r.MinCheckedReadBytes)
	if d.ZoneReads && !needsMaster {
		l.zoneReads, l.zoneReadBytes = o.Reads, l.readBytes
	}

	record := o.PutBytes
	if r.SendsCompressed {
		record *= o.StoredShare
	}
	update := record
	if r.ChangeBytes != nil {
		if change, ok := r.ChangeBytes(o.PutBytes, o.UpdateBytes); ok {
			update, l.changes = change, o.Updates
		}
	}
	l.writeBytes = o.Puts*record + o.Updates*update
	return l
}

// withPartialOperations separates the updates from the puts of o, if clients can access parts of records that the store processes
// whole. An update writes one bin. Observed sizes take precedence, because they include commands such as HGET and EXPIRE.
func (d *Demand) withPartialOperations(o Operations, n *requirements.Namespace, at valueResolver) Operations {
	if api := &d.traits.API; api.Collections || !slices.Contains(api.Features, requirements.Hashes) {
		return o
	}
	seen, writes := &n.Observed, o.Puts+o.Deletes // the observed size is the mean of both
	o.ReadsParts = seen.CollectionShare > 0 && seen.ReadBytes > 0 && seen.ReadBytes < o.ReadBytes
	o.ReadBytes = cmp.Or(seen.ReadBytes, o.ReadBytes)
	o.Updates, o.UpdateBytes = at(&n.Updates), o.PutBytes/max(at(&n.Bins), 1)
	o.Puts -= o.Updates
	if seen.WriteBytes > 0 {
		o.UpdateBytes = shareOfTarget(max(writes*seen.WriteBytes-o.Puts*o.PutBytes, 0), o.Updates)
	}
	return o
}

// add adds another load, multiplied by a factor.
func (l *trafficLoad) add(o trafficLoad, factor float64) {
	l.ops += o.ops * factor
	l.opBytes += o.opBytes * factor
	l.writes += o.writes * factor
	l.writeBytes += o.writeBytes * factor
	l.changes += o.changes * factor
	l.zoneReads += o.zoneReads * factor
	l.zoneReadBytes += o.zoneReadBytes * factor
	l.readBytes += o.readBytes * factor
	l.shippedBytes += o.shippedBytes * factor
}

// clientBytes returns the bytes of all requests and responses.
func (l *trafficLoad) clientBytes(overhead float64) float64 { return l.opBytes + 2*l.ops*overhead }

// replicaBytes returns the bytes of the writes to one replica.
func (l *trafficLoad) replicaBytes(overhead float64) float64 { return l.writeBytes + l.writes*overhead }

// replicaZoneShare returns the share of the partitions that have a replica in a client's zone, but not their master. With two
// replicas in three zones, that is a third: another third has the master there, and the last third has no replica.
func replicaZoneShare(l *Layout) float64 {
	return max(float64(min(l.Copies, l.Racks)-1), 0) / float64(max(l.Racks, 1))
}

// versionChecks returns the reads per second for which a replica has the master confirm its version. If the choice is the
// planner's, clients take that detour only where traffic has a price.
func (d *Demand) versionChecks(load *trafficLoad, l *Layout, k *Machine) float64 {
	if !d.checksVersions || d.mayReadFromMasters && k.ZonePrice == 0 {
		return 0
	}
	return replicaZoneShare(l) * load.zoneReads
}

// versionCheckBytes returns the bytes of those checks, in both directions together. The overhead stands for their packets.
func (d *Demand) versionCheckBytes(load *trafficLoad, l *Layout, k *Machine) float64 {
	return d.versionChecks(load, l, k) * (d.traits.Replication.VersionCheckBytes + k.MessageOverheadBytes)
}

// crossZoneBytes returns the bytes between zones that replication and clients cause. Clients are spread evenly over the
// zones. They send every operation to the partition's master, except for reads from a replica in their own zone.
func (d *Demand) crossZoneBytes(load *trafficLoad, l *Layout, k *Machine) (replication, clients float64) {
	zones, overhead := max(l.Racks, 1), k.MessageOverheadBytes
	toMasters := load.clientBytes(overhead) * float64(zones-1) / float64(zones)
	keptInZone := replicaZoneShare(l) * (load.zoneReadBytes + 2*load.zoneReads*overhead)
	return load.replicaBytes(overhead) * replicasInOtherZones(l.Copies, zones), toMasters - keptInZone + d.versionCheckBytes(load, l, k)
}

// PeakCrossZoneBytes returns all bytes per second between zones at the peak, for the given overhead of a message.
func (d *Demand) PeakCrossZoneBytes(l Layout, overhead float64) float64 {
	replication, clients := d.crossZoneBytes(&d.peakTraffic, &l, &Machine{MessageOverheadBytes: overhead, ZonePrice: 1})
	return replication + clients
}

// replicasInOtherZones is the expected number of a partition's replicas outside its master's zone. Placement spreads the
// replicas evenly over the zones. If the replicas do not divide evenly, the master's zone gets an extra one more often
// than the other zones do; masterBias is fitted to real partition tables.
func replicasInOtherZones(copies, zones int) float64 {
	const masterBias = 0.45
	if copies <= zones {
		return float64(copies - 1)
	}
	local := float64(copies / zones)
	if rest := float64(copies%zones) / float64(zones); rest > 0 {
		local += rest + (1-rest)*masterBias
	}
	return float64(copies) - local
}

// networkTraffic is the bytes per second on the link of a node, without a rebuild.
type networkTraffic struct {
	responses, replication, xdr float64 // sent as a master
	requests, writes            float64 // received from clients, and as a master or a replica
	forwarded                   float64 // forwarded operations and version checks, in each direction
}

func (t *networkTraffic) sent() float64     { return t.responses + t.replication + t.xdr + t.forwarded }
func (t *networkTraffic) received() float64 { return t.requests + t.writes + t.forwarded }

// busier returns the bytes per second in the busier direction.
func (t networkTraffic) busier() float64 { return max(t.sent(), t.received()) }

// networkTraffic returns the traffic of the busiest node at the peak.
func (d *Demand) networkTraffic(s *Shape, sp *Spread, k *Machine) networkTraffic {
	d = d.OnBusiestMachine(s, sp)
	opShare, writeShare := d.BusiestNodeShares(sp)

	// Today's stated traffic overrides the formula by a factor, which applies to every term.
	opShare, writeShare = d.networkFactor*opShare, d.networkFactor*writeShare

	load, overhead := &d.peakTraffic, k.MessageOverheadBytes
	t := load.onNode(opShare, writeShare, min(s.Copies, sp.LiveNodes), overhead)
	t.xdr = opShare * d.XDRTargets * d.XDRCost.Bytes
	t.forwarded = opShare * (d.ForwardedShare(sp.LiveNodes)*load.clientBytes(overhead) + d.versionCheckBytes(load, &s.Layout, k))
	return t
}

// onNode returns the traffic of a node that is the master for opShare of the load, and applies writeShare of the writes.
func (l *trafficLoad) onNode(opShare, writeShare float64, copies int, overhead float64) networkTraffic {
	asMaster := l.opBytes - l.readBytes + l.writes*overhead
	return networkTraffic{
		responses:   opShare * (l.readBytes + l.ops*overhead),
		replication: opShare * float64(copies-1) * l.replicaBytes(overhead),
		requests:    opShare * l.ops * overhead,
		writes:      opShare*asMaster + (writeShare-opShare)*l.replicaBytes(overhead),
	}
}

// TestTraffic is the bytes per second of all nodes of a test cluster together.
type TestTraffic struct{ Sent, Received, BetweenNodes, BetweenZones float64 }

// PredictedTraffic returns the traffic that the plan's model predicts for a test cluster, whose clients forward nothing.
func (e *Evaluator) PredictedTraffic(l Layout, o Operations) TestTraffic {
	d, k := &e.demand, &Machine{MessageOverheadBytes: e.Costs.MessageOverheadBytes, ZonePrice: 1} // the clients always use their zone
	load := d.trafficOf(o)
	t := load.onNode(1, float64(l.Copies), l.Copies, k.MessageOverheadBytes)
	t.forwarded = d.versionCheckBytes(&load, &l, k)
	replication, clients := d.crossZoneBytes(&load, &l, k)
	return TestTraffic{Sent: t.sent(), Received: t.received(), BetweenNodes: t.replication + t.forwarded, BetweenZones: replication + clients}
}
