package sim

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// resetClientLinks disconnects the clients from n's previous process, as the new process does by answering
// their packets with a reset. An idle connection sends no packets and stays open. A connection is not idle if
// it has calls in flight or is still requesting its first partition map.
func (d *DataPlane) resetClientLinks(n *Node) {
	for _, c := range d.Clients {
		r := c.nodes[n.ID]
		if r == nil || r.link == nil {
			continue
		}

		isIdle := len(r.link.calls) == 0 && r.link.namespaceNumbers != nil
		if !isIdle {
			d.World.After(time.Duration(d.rand.Int64N(int64(200*time.Millisecond))), r.link.disconnect)
		}
	}
}

// Leave stops a node as SIGTERM does. The node hands over its partitions for at most limit, says
// goodbye and exits.
func (d *DataPlane) Leave(n *Node, limit time.Duration) {
	if !n.Up || n.Paused {
		return
	}
	n.leaving = true
	d.World.addToTrace("leave", uint64(n.ID))
	d.World.logf("node%d is leaving", n.ID)
	n.proc.core.BeginLeaving()
	n.runControlTurn()
	n.scheduleTick()
	d.continueLeaving(n.proc, d.World.now.Add(limit), 0)
}

// continueLeaving runs the next step of a graceful shutdown. goodbyes counts the goodbye messages sent so far.
func (d *DataPlane) continueLeaving(p *process, end cluster.Instant, goodbyes int) {
	n := p.n
	if !p.alive() {
		return
	}
	if goodbyes == member.GoodbyeCount {
		n.Crash(false)
		for _, s := range p.namespaces {
			s.shutDownStore()
		}
		d.closeClientLinks(n)
		return
	}

	// The first goodbye waits for the handover, until the time limit.
	saysGoodbye := !n.Paused && (goodbyes > 0 || d.World.now >= end || p.core.MayStop() || p.core.AllQuiesced())
	if !saysGoodbye {
		d.World.After(member.LeavePollInterval, func() { d.continueLeaving(p, end, goodbyes) })
		return
	}

	if goodbyes == 0 {
		d.World.logf("node%d says goodbye, handed over %v", n.ID, p.core.IsHandoverComplete())
	}
	p.core.SendGoodbye(n.Now())
	n.runControlTurn()
	n.scheduleTick()
	d.World.After(member.GoodbyeGap, func() { d.continueLeaving(p, end, goodbyes+1) })
}

// closeClientLinks ends the clients' connections as an exiting process does: the replies already
// sent still arrive.
func (d *DataPlane) closeClientLinks(n *Node) {
	for _, c := range d.Clients {
		if r := c.nodes[n.ID]; r != nil && r.link != nil {
			l := r.link
			l.send(&l.toClient, l.disconnect)
		}
	}
}

// checkNotStale asserts that the replica in s is not stale: no other node can serve the partition in a later
// View. The check is skipped if AllowSplitBrain is set.
func (d *DataPlane) checkNotStale(s *namespace, pid int) {
	n := s.p.n
	v := s.p.view()
	if d.AllowSplitBrain {
		return
	}

	for _, o := range d.World.Nodes {
		if o == n || !o.Up || o.Paused || o.proc.view() == nil {
			continue
		}

		p := o.proc
		w := p.view()
		isInLaterView := v.Key.Less(w.Key) && w.Has(o.ID, p.inc)
		if isInLaterView && p.core.Now().LeaseExpiry > o.Now() && p.namespaces[s.id].Routes.Serves(pid) {
			d.World.fail("stale replica: node%d responded for partition %d in view %v while node%d serves it in the later view %v",
				n.ID, pid, v, o.ID, w)
		}
	}
}

// checkMasters asserts that at most one node serves a partition in each View.
func (d *DataPlane) checkMasters() {
	for nsIndex := range d.cfg.Namespaces {
		for _, pid := range d.usedPartitions {
			d.checkMaster(nsIndex, pid)
		}
	}
}

func (d *DataPlane) checkMaster(nsIndex, pid int) {
	var first *process
	for _, n := range d.World.Nodes {
		if !n.Up || n.proc.view() == nil || !n.proc.namespaces[nsIndex].Routes.Serves(pid) {
			continue
		}
		if first != nil && first.view().Key == n.proc.view().Key {
			d.World.fail("partition %d has two masters, %v and %v, in view %v", pid, first.n.ID, n.ID, first.view())
		}
		if first == nil {
			first = n.proc
		}
	}
}

// CheckReplicas asserts that every partition has one master, that its replicas are complete (Full) and
// identical, and that no other node has its records. Call it when IsConverged is true.
func (d *DataPlane) CheckReplicas() error {
	d.checkMasters()
	for nsIndex := range d.cfg.Namespaces {
		for _, pid := range d.usedPartitions {
			d.checkReplicas(nsIndex, pid)
		}
	}
	return d.World.Err
}

func (d *DataPlane) checkReplicas(index, pid int) {
	masters := 0
	var first *namespace
	for n := range d.World.liveNodes() {
		s := n.proc.namespaces[index]
		if s.Routes.Serves(pid) {
			masters++
		}
		d.checkReplicaState(s, pid)
		if !containsMember(s.partitionPlan(pid).Replicas, s.memberIndex()) {
			continue
		}

		if first == nil {
			first = s
		}
		if d.contentsHash(first, pid) != d.contentsHash(s, pid) {
			d.World.fail("replicas diverged: node%d and node%d have different record contents in partition %d: %s",
				first.p.n.ID, n.ID, pid, d.describeDifferences(first, s, pid))
		}
		if d.versionsHash(first, pid) != d.versionsHash(s, pid) {
			d.World.fail("replicas diverged: node%d and node%d have different record versions in partition %d: %s",
				first.p.n.ID, n.ID, pid, d.describeDifferences(first, s, pid))
		}
	}

	if masters != 1 {
		d.World.fail("partition %d has %d masters, want one; %s", pid, masters, d.World.describeNodes())
	}
}

// versionsHash returns a hash of all versions in a replica. It omits tombstones if each replica removes them
// independently: with strong consistency, and after a purge.
func (d *DataPlane) versionsHash(s *namespace, pid int) (sum uint64) {
	if d.cfg.Namespaces[s.id].Available && !d.cfg.PurgeTombstones {
		return s.store.Partition(pid).ContentHash
	}
	for _, k := range d.keys {
		if m, ok := s.store.Meta(&k.digest); ok && d.isCompared(&m) && k.pid() == pid && k.namespaceIndex == s.id {
			sum ^= storage.Fingerprint(&k.digest, m.Version)
		}
	}
	return sum
}

// isCompared reports whether all replicas must hold a version. It is false for a tombstone. With
// DataConfig.PurgeTombstones it is also false for a record with a TTL, because the scenario does not wait for the reapers,
// which may have removed the record from only some replicas.
func (d *DataPlane) isCompared(m *record.Meta) bool {
	return !m.Tombstone && (!d.cfg.PurgeTombstones || m.Expiry == 0)
}

// contentsHash returns a hash of the bodies in a replica, regardless of their versions.
func (d *DataPlane) contentsHash(s *namespace, pid int) (sum uint64) {
	for _, k := range d.keys {
		if k.pid() != pid || k.namespaceIndex != s.id {
			continue
		}

		// The factor is fnvPrime. A missing record is hashed as zero, so that each key keeps its position.
		if m, b, ok := s.store.Get(&k.digest, nil); ok && d.isCompared(&m) {
			sum = (sum ^ uint64(crc32.ChecksumIEEE(b))) * 1099511628211
		} else {
			sum *= 1099511628211
		}
	}
	return sum
}

// checkReplicaState asserts that a node has a Full replica of a partition if it is assigned one, and no
// records otherwise.
func (d *DataPlane) checkReplicaState(s *namespace, pid int) {
	st, v := s.store.Partition(pid), s.p.view()
	var k lineage.Replica
	s.WithReplicaStates(func(r *partition.Report) { k = r.Replicas[pid] })
	if !containsMember(s.partitionPlan(pid).Replicas, s.memberIndex()) {
		if !st.Empty() {
			d.World.fail("node%d holds %d records of partition %d, which is not assigned to it in view %v; its replica state is %v",
				s.p.n.ID, st.Records+st.Tombstones, pid, v, k)
		}
	} else if k.State != lineage.Full || k.Key != v.Key {
		d.World.fail("node%d: the replica state of partition %d is %v in view %v, want Full in that view", s.p.n.ID, pid, k, v)
	}
}

// partitionPlan returns the plan of a partition in the current View of ns.
func (ns *namespace) partitionPlan(pid int) *partition.PartitionPlan {
	return &ns.CommittedPlan().Plan.Partitions[pid]
}

// memberIndex returns the index of ns's node among the members of its View.
func (ns *namespace) memberIndex() uint16 { return uint16(ns.p.view().Index(ns.p.n.ID)) }

// describeDifferences lists the keys of partition pid whose metadata differs between two nodes.
func (d *DataPlane) describeDifferences(a, b *namespace, pid int) string {
	var s bytes.Buffer
	for _, k := range d.keys {
		if k.pid() != pid || k.namespaceIndex != a.id {
			continue
		}
		x, _ := a.store.Meta(&k.digest)
		y, _ := b.store.Meta(&k.digest)
		if x != y {
			fmt.Fprintf(&s, "key %d: %+v and %+v; ", k.index, x, y)
		}
	}
	return s.String()
}

func containsMember(list []uint16, m uint16) bool { return slices.Contains(list, m) }

// WriteAllKeys writes every key once, and then waits until all are acknowledged.
func (d *DataPlane) WriteAllKeys(c *Client) error {
	return d.retryForEachKey(d.keys, 10*time.Second, func(k *testKey, ended func(ok bool)) {
		c.Do(wire.KindPut, k, func() { ended(k.writes[len(k.writes)-1].acked) })
	})
}

// retryForEachKey calls do for every key, and repeats each failed call. It fails the run unless all keys
// succeed within limit.
func (d *DataPlane) retryForEachKey(keys []*testKey, limit time.Duration, do func(k *testKey, ended func(ok bool))) error {
	left := len(keys)
	var try func(k *testKey)
	try = func(k *testKey) {
		do(k, func(ok bool) {
			if ok {
				left--
			} else { // back off: the usual causes, a full store or a missing master, take time to clear
				d.World.After(10*time.Millisecond, func() { try(k) })
			}
		})
	}
	for _, k := range keys {
		try(k)
	}
	return d.Await("all keys are written or deleted", limit, func() bool { return left == 0 })
}

// StopLoad ends the load, and waits until every operation has ended.
func (d *DataPlane) StopLoad() error {
	for _, c := range d.Clients {
		c.Workload = Workload{}
	}

	running := func() (n int) {
		for _, c := range d.Clients {
			n += c.unfinishedOps
		}
		return n
	}
	limit := scanTimeout + opTimeout + 50*time.Millisecond
	if err := d.Await("every operation ends", limit, func() bool { return running() == 0 }); err != nil {
		return err
	}

	// A node may still work on a request for which its client has stopped waiting.
	return d.Await("no node has a request in flight", opTimeout+time.Second, func() bool {
		for _, n := range d.World.Nodes {
			if !n.Up || n.Paused {
				continue
			}
			for _, s := range n.proc.namespaces {
				if s.Busy() {
					return false
				}
			}
			if n.proc.core.ForwardsInFlight() > 0 {
				return false
			}
		}
		return true
	})
}

// ReadAll reads every key once. All reads must succeed, and are checked like any other read.
func (d *DataPlane) ReadAll(c *Client) error {
	return d.readAll(c, func(k *testKey, done func()) { c.Do(wire.KindGet, k, done) })
}

func (d *DataPlane) readAll(c *Client, get func(k *testKey, done func())) error {
	d.lateReadsDisabled = true
	defer func() { d.lateReadsDisabled = false }()
	failed, left := c.Failed, len(d.keys)
	for _, k := range d.keys {
		get(k, func() { left-- })
	}
	if err := d.Await("every key is read", 2*opTimeout, func() bool { return left == 0 }); err != nil {
		return err
	}
	if c.Failed != failed {
		d.World.fail("%d of the final reads failed; %s", c.Failed-failed, d.World.describeNodes())
	}
	return d.World.Err
}

// CheckLineage asserts that a key never reverts from an acknowledged write to an older write, if the master must have
// known the older write when it executed the newer write. The final value of a key must be the latest write, or come
// from another side of a network partition. A key is skipped if its final write was sent more than once, because both
// sides may have applied that write.
func (d *DataPlane) CheckLineage() error {
	clear(d.knownWrites.viewsByReplica)
	for _, k := range d.keys {
		final := d.finalWrite(k)
		if final == nil || !final.acked || final.sendCount > 1 {
			continue
		}

		for _, y := range k.writes {
			if !y.acked || !final.precedes(y) {
				continue
			}
			if y.view == final.view || d.knownWrites.viewsKnownToMaster(d, k.namespaceIndex, k.partitionSlot, y.view)[final.view] {
				d.World.fail("lost write: key %d of partition %d has the final value of %v, but %v was acknowledged later by a master that knew it",
					k.index, k.pid(), final, y)
			}
		}
	}
	return d.World.Err
}

// finalWrite returns the write that a key's master holds, or nil if there is no record.
func (d *DataPlane) finalWrite(k *testKey) *write {
	s := d.masterNamespace(k.namespaceIndex, k.pid())
	if s == nil {
		return nil
	}
	m, b, ok := s.store.Get(&k.digest, nil)
	if !ok || m.Tombstone {
		return nil
	}
	return k.findPut(writeID(b))
}

// masterNamespace returns the namespace of the node that serves a partition, or nil if no node does.
func (d *DataPlane) masterNamespace(nsIndex, pid int) *namespace {
	for n := range d.World.liveNodes() {
		if s := n.proc.namespaces[nsIndex]; s.Routes.Serves(pid) {
			return s
		}
	}
	return nil
}

// masterMeta returns a key's metadata on its master.
func (d *DataPlane) masterMeta(k *testKey) (m record.Meta, ok bool) {
	if s := d.masterNamespace(k.namespaceIndex, k.pid()); s != nil {
		m, ok = s.store.Meta(&k.digest)
	}
	return m, ok
}
