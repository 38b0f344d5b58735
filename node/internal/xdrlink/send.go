package xdrlink

import (
	"cmp"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/wire"
)

// sendResult is the result of sendPending.
type sendResult struct {
	sent        bool          // something was sent, and the window has space for more
	hasMore     bool          // more is waiting to be sent
	gatherDelay time.Duration // how long to let changes accumulate before the next call
}

// sendPending sends the pending changes, and then the requests that compare partitions with the remote cluster.
// Each phase runs for at most pollInterval; otherwise it would never end while responses arrive as fast as
// frames are sent. cpuContended means that the node is short of CPU time.
func (sh *Shipper) sendPending(now cluster.Instant, cpuContended bool) (p sendResult) {
	clock := sh.link.node.Mono
	sh.mu.Lock()
	p.gatherDelay = sh.core.GatherDelay(now, cpuContended)
	sh.mu.Unlock()

	full := false
	for end := clock().Add(pollInterval); clock() < end && sh.link.limit.Allows(now); {
		sh.mu.Lock()
		b, ok := sh.core.NextBatch(now)
		full = sh.core.IsWindowFull()
		sh.mu.Unlock()
		if !ok {
			break
		}
		sh.sendBatch(now, &b)
		p.sent = true
	}

	for end := clock().Add(pollInterval); clock() < end; {
		sh.mu.Lock()
		c := sh.core.NextComparison(now)
		sh.mu.Unlock()
		if c == nil {
			break
		}
		sh.sendComparison(now, c)
		p.sent = true
	}

	sh.mu.Lock()
	defer sh.mu.Unlock()
	p.hasMore = sh.core.Busy()
	if full {
		p.sent, p.gatherDelay = false, 0 // the window is full, so continue at the next response
	}
	return p
}

// sendBatch reads the records of a batch and sends as many as fit in a frame.
func (sh *Shipper) sendBatch(now cluster.Instant, b *xdr.Batch) {
	remoteCluster := sh.Destination().ClusterNumber
	m := wire.ShipRequest{Records: sh.records[:0]}
	sent := b.Items[:0]
	size := 0
	sh.bodies = sh.bodies[:0]

	var ahead []shipment
	for i := range b.Items {
		if len(ahead) == 0 {
			ahead = sh.readAhead(b.Items[i:], remoteCluster, size/max(len(sent), 1), xdr.MaxFrameBytes-size)
		}
		s := ahead[0]
		ahead = ahead[1:]

		if len(s.Body) > record.MaxSizeOfRelease10 && sh.HasRelease10() {
			s.outcome = xdr.TooLarge
		}
		if s.outcome != outcomeReadable {
			sh.reportUnsent(now, b.Items[i:i+1], s.outcome)
			continue
		}
		if size > 0 && size+len(s.Body)+wire.MaxShipmentOverhead > xdr.MaxFrameBytes { // the record starts the next frame
			sh.mu.Lock()
			sh.core.Requeue(b.Items[i:])
			sh.mu.Unlock()
			break
		}

		size += len(s.Body) + wire.MaxShipmentOverhead
		m.Records = append(m.Records, s.Shipment)
		sent = append(sent, b.Items[i])
	}

	if t := sh.link.node.Now(); !t.HasLease() { // the lease expired, so the records just read may be stale
		sh.reportUnsent(now, sent, xdr.Blocked)
		return
	}
	if len(sent) == 0 {
		return
	}

	sh.link.limit.Spend(size)
	sh.mu.Lock()
	id := sh.core.RecordSent(now, b.To, sent, size)
	sh.mu.Unlock()
	sh.send(now, b.To, wire.KindShip, id, &m)

	clear(m.Records) // free the bodies that were read from devices
	clear(sh.readAheadBuf)
	sh.records = m.Records
}

// reportUnsent reports to the core the outcome for records that are not sent.
func (sh *Shipper) reportUnsent(now cluster.Instant, items []xdr.Item, o xdr.Outcome) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for i := range items {
		sh.core.RecordOutcome(now, &items[i], o)
	}
}

// shipment is the result of reading a record for shipping.
type shipment struct {
	wire.Shipment
	outcome xdr.Outcome
}

// maxParallelReads is the number of records that a link reads from devices concurrently. At 0.1 ms per read,
// sequential reads would limit the link to 10,000 records a second.
const maxParallelReads = 8

// readAhead reads the record of items[0]. If records may be on a device, it concurrently reads the following
// records that are likely to fit in the frame. meanSize is the mean size of the frame's records so far, and
// freeBytes is the space left in the frame.
func (sh *Shipper) readAhead(items []xdr.Item, remoteCluster uint8, meanSize, freeBytes int) []shipment {
	list := sh.readAheadBuf[:1]
	if sh.ns.OnDevices && meanSize > 0 {
		list = sh.readAheadBuf[:min(max(freeBytes/meanSize, 1), maxParallelReads, len(items))]
	}
	var wg sync.WaitGroup
	for j := range list[1:] {
		wg.Go(func() { list[j+1] = sh.read(&items[j+1], remoteCluster, nil) })
	}
	list[0] = sh.read(&items[0], remoteCluster, sh.bodies[len(sh.bodies):])
	// Reserve the buffer space that the body took. A body that did not fit was allocated separately, so cap the
	// length.
	sh.bodies = sh.bodies[:min(len(sh.bodies)+len(list[0].Body), cap(sh.bodies))]
	wg.Wait()
	return list
}

// renumberedMessage wraps a message, and replaces its first byte with the receiver's number for the namespace.
type renumberedMessage struct {
	m      Message
	number uint8
}

// Append implements Message.
func (m renumberedMessage) Append(b []byte) []byte {
	at := len(b)
	b = m.m.Append(b)
	b[at] = m.number
	return b
}

// send sends a request to a remote node, using that node's number for the namespace. It reports a failure to the core.
func (sh *Shipper) send(now cluster.Instant, to cluster.NodeID, k wire.Kind, id uint64, m Message) {
	sh.link.mu.Lock()
	number, ok := sh.link.remote.NamespaceNumber(to, sh.ns.Name)
	sh.link.mu.Unlock()

	// The low byte of the frame's ID routes the response back to this Shipper. The other bytes hold the core's ID.
	if !ok || !sh.link.cfg.Host.Send(to, wire.Header{Kind: k, ID: id<<8 | uint64(sh.index)}, renumberedMessage{m, number}) {
		sh.mu.Lock()
		sh.core.SendFailed(now, id)
		sh.mu.Unlock()
	}
}

// outcomeReadable is the outcome that Shipper.read returns for a record that can be sent. The core never sees
// this value.
const outcomeReadable = xdr.Outcome(255)

// read reads a record for shipping, and appends its body to dst. The record is readable only while this node is
// its master. A write in flight could still be lost, so during a write, read returns the core's snapshot of the
// record, if one exists. The caller must check the lease afterwards.
func (sh *Shipper) read(it *xdr.Item, remoteCluster uint8, dst []byte) (s shipment) {
	d := &it.Digest
	route, serves := sh.ns.Routes.BeginRead(d)
	if !serves {
		s.outcome = xdr.Blocked
		return s
	}

	meta, body, found := sh.ns.Store.Get(d, dst)
	switch {
	case !sh.ns.Routes.IsReplicated(d) && !planted.Is(planted.LinkShipsUnreplicated):
		sh.mu.Lock()
		t, ok := sh.core.Snapshot(d, route)
		sh.mu.Unlock()
		s.outcome = xdr.WriteInFlight
		if ok {
			s.Shipment, s.outcome = t, outcomeReadable
		}
	case sh.ns.Routes.RouteVersion(d.Partition()) != route || meta.Failed():
		s.outcome = xdr.Blocked
	case !found || meta.Unreadable: // there is nothing to ship
		s.outcome = xdr.Done
	case !it.Requested && meta.Version.Origin() == remoteCluster: // the version came from the remote cluster
		s.outcome = xdr.Done
	default:
		s.Shipment, s.outcome = sh.toShipment(d, meta, body), outcomeReadable
	}
	return s
}

// chooseRange limits the next step of c, and returns the value for wire.BucketHashes.Range.
func (sh *Shipper) chooseRange(c *xdr.Comparison) wire.Range {
	size := sh.ns.Store.Partition(c.Partition)
	perRange := cmp.Or(sh.link.cfg.RecordsPerRange, xdr.DefaultRecordsPerRange)
	c.LimitRange(1 + uint64(size.Records+size.Tombstones)/uint64(perRange))
	return c.Range
}

// sendComparison sends the next request that compares a partition with the remote cluster. The first request
// carries the bucket hashes, and later requests offer the records of the buckets that differ.
func (sh *Shipper) sendComparison(now cluster.Instant, c *xdr.Comparison) {
	wallMS := sh.link.node.Now().WallMS
	if c.DifferingBuckets == 0 {
		q := wire.BucketHashes{
			Partition: uint16(c.Partition),
			Second:    uint32(wallMS / 1000),
			OldestMS:  wallMS - sh.ns.KeepDeletes.Milliseconds(),
			Range:     sh.chooseRange(c),
		}
		q.Sums = xdr.BucketHashes(sh.ns.Store, sh.link.node.ClusterNumber, &q)
		sh.mu.Lock()
		id := sh.core.BeginRequest(now, c, nil)
		if sh.ns.Store.Partition(c.Partition).Empty() { // there is nothing to ship
			sh.core.ReceiveDifferingBuckets(id, 0)
			sh.mu.Unlock()
			return
		}
		sh.mu.Unlock()
		sh.send(now, c.To, wire.KindSums, id, &q)
		return
	}

	o := wire.VersionOffer{}
	digests := c.NextPage(sh.ns.Store, sh.link.node.ClusterNumber, &o)
	sh.mu.Lock()
	id := sh.core.BeginRequest(now, c, digests)
	sh.mu.Unlock()
	sh.send(now, c.To, wire.KindOffer, id, &o)
}
