package sim

import (
	"bytes"
	"fmt"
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

// met ends the clients' connections to the process that had n's port before: the new
// one answers what they send with a reset. A connection without a map keeps asking for it.
func (d *Data) met(n *Node) {
	for _, c := range d.Clients {
		r := c.nodes[n.ID]
		if r == nil || r.link == nil || len(r.link.calls) == 0 && r.link.numbers != nil {
			continue
		}
		l := r.link
		d.W.After(time.Duration(d.rand.Int64N(int64(200*time.Millisecond))), l.lose)
	}
}

// Leave stops a node as SIGTERM does: it hands over, says goodbye, and ends
// when it has nothing left or after limit.
func (d *Data) Leave(n *Node, limit time.Duration) {
	if !n.Up || n.Paused {
		return
	}
	n.leaving = true
	d.W.record("leave", uint64(n.ID))
	d.W.logf("node%d is leaving", n.ID)
	n.proc.core.BeginLeaving()
	n.turn()
	n.plan()
	d.leave(n.proc, d.W.now.Add(limit), 0)
}

func (d *Data) leave(p *process, end cluster.Instant, said int) {
	n := p.n
	switch {
	case !p.alive():
	case said == member.Goodbyes:
		n.Crash(false)
		for _, s := range p.spaces {
			s.leave()
		}
		d.closed(n)
	case said > 0 || d.W.now >= end || !n.Paused && (p.core.HandedOver() || p.core.AllQuiesced()):
		if n.Paused {
			d.W.After(member.LeavePoll, func() { d.leave(p, end, said) })
			return
		}
		if said == 0 {
			d.W.logf("node%d says goodbye, handed over %v", n.ID, p.core.HandedOver())
		}
		p.core.Goodbye(n.Now())
		n.turn()
		n.plan()
		d.W.After(member.GoodbyeGap, func() { d.leave(p, end, said+1) })
	default:
		d.W.After(member.LeavePoll, func() { d.leave(p, end, said) })
	}
}

// closed ends the clients' connections as a process does when it exits: its answers
// still arrive.
func (d *Data) closed(n *Node) {
	for _, c := range d.Clients {
		if r := c.nodes[n.ID]; r != nil && r.link != nil {
			l := r.link
			l.send(&l.down, l.lose)
		}
	}
}

// checkAnswer asserts that no other node may answer for the partition under a later
// View. The two sides of a split may, also for a moment after it.
func (d *Data) checkAnswer(s *space, pid int) {
	n, v := s.p.n, s.p.view()
	if d.OneSided {
		return
	}
	for _, o := range d.W.Nodes {
		if o == n || !o.Up || o.Paused || o.proc.view() == nil {
			continue
		}
		p := o.proc
		if w := p.view(); v.Key.Less(w.Key) && w.Has(o.ID, p.inc) && p.core.Now().Lease > o.Now() && p.spaces[s.id].Serves(pid) {
			d.W.fail("node%d answers for partition %d under %v while node%d serves it under %v", n.ID, pid, v, o.ID, w)
		}
	}
}

// checkMasters asserts that at most one node answers for a partition in one View.
func (d *Data) checkMasters() {
	for space := range d.cfg.Spaces {
		for _, pid := range d.pids {
			d.checkMaster(space, pid)
		}
	}
}

func (d *Data) checkMaster(space, pid int) {
	var first *process
	for _, n := range d.W.Nodes {
		if !n.Up || n.proc.view() == nil || !n.proc.spaces[space].Serves(pid) {
			continue
		}
		if first != nil && first.view().Key == n.proc.view().Key {
			d.W.fail("partition %d is served by %v and %v under %v", pid, first.n.ID, n.ID, first.view())
		}
		if first == nil {
			first = n.proc
		}
	}
}

// CheckCopies asserts, once Settled, that every partition has one master,
// equal Full copies on its replicas, and nothing anywhere else.
func (d *Data) CheckCopies() error {
	d.checkMasters()
	for space := range d.cfg.Spaces {
		for _, pid := range d.pids {
			d.checkCopies(space, pid)
		}
	}
	return d.W.Err
}

func (d *Data) checkCopies(index, pid int) {
	masters := 0
	var first *space
	for n := range d.W.live() {
		s := n.proc.spaces[index]
		if s.Serves(pid) {
			masters++
		}
		if d.checkCopy(s, pid); !contains(s.part(pid).Replicas, s.self()) {
			continue
		}
		if first == nil {
			first = s
		}
		if d.contents(first, pid) != d.contents(s, pid) {
			d.W.fail("node%d and node%d hold different records under equal versions in partition %d: %s", first.p.n.ID, n.ID, pid, d.difference(first, s, pid))
		}
		if d.versions(first, pid) != d.versions(s, pid) {
			d.W.fail("node%d and node%d hold different copies of partition %d: %s", first.p.n.ID, n.ID, pid, d.difference(first, s, pid))
		}
	}
	if masters != 1 {
		d.W.fail("partition %d has %d masters, want one; %s", pid, masters, d.W.describe())
	}
}

// versions is a hash of all that a copy holds. In a strong namespace each copy forgets
// its tombstones by itself.
func (d *Data) versions(s *space, pid int) (sum uint64) {
	if !d.cfg.Spaces[s.id].Strong {
		return s.store.Partition(pid).Digest64
	}
	for _, k := range d.keys {
		if m, ok := s.store.Meta(&k.digest); ok && !m.Tombstone && k.pid() == pid && k.space == s.id {
			sum ^= storage.Fingerprint(&k.digest, m.Version)
		}
	}
	return sum
}

// contents is a hash of the writes that a copy holds, whatever their versions.
func (d *Data) contents(s *space, pid int) (sum uint64) {
	for _, k := range d.keys {
		if k.pid() != pid || k.space != s.id {
			continue
		}
		if m, b, ok := s.store.Get(&k.digest, nil); ok && !m.Tombstone {
			sum = (sum ^ writeOf(b)) * 1099511628211
		} else {
			sum *= 1099511628211
		}
	}
	return sum
}

// checkCopy asserts that a node holds a copy of a partition if it is a replica, and
// nothing of it otherwise.
func (d *Data) checkCopy(s *space, pid int) {
	st, v := s.store.Partition(pid), s.p.view()
	var k lineage.Copy
	s.Copies(func(r *partition.Report) { k = r.Copies[pid] })
	if !contains(s.part(pid).Replicas, s.self()) {
		if !st.Empty() {
			d.W.fail("node%d holds %d records of partition %d and is no replica under %v; its copy is %v", s.p.n.ID, st.Records+st.Tombstones, pid, v, k)
		}
	} else if k.State != lineage.Full || k.Key != v.Key {
		d.W.fail("node%d's copy of partition %d is %v under %v, want full", s.p.n.ID, pid, k, v)
	}
}

// part is what the View of s means for a partition.
func (s *space) part(pid int) *partition.Part { return &s.Committed().Plan.Parts[pid] }

// self is the member index of s's node.
func (s *space) self() uint16 { return uint16(s.p.view().Index(s.p.n.ID)) }

// difference says which keys of pid two nodes hold in different versions.
func (d *Data) difference(a, b *space, pid int) string {
	var s bytes.Buffer
	for _, k := range d.keys {
		if k.pid() != pid || k.space != a.id {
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

func contains(list []uint16, m uint16) bool { return slices.Contains(list, m) }

// Fill writes every key once, and then waits until all are acknowledged.
func (d *Data) Fill(c *Client) error {
	return d.each(d.keys, 10*time.Second, func(k *key, ended func(ok bool)) {
		c.Do(wire.KindPut, k, func() { ended(k.writes[len(k.writes)-1].acked) })
	})
}

// each does the same with some keys, again and again until it has succeeded with all.
func (d *Data) each(keys []*key, limit time.Duration, do func(k *key, ended func(ok bool))) error {
	left := len(keys)
	var try func(k *key)
	try = func(k *key) {
		do(k, func(ok bool) {
			if ok {
				left--
			} else { // often for want of room, or of a master: not at once
				d.W.After(10*time.Millisecond, func() { try(k) })
			}
		})
	}
	for _, k := range keys {
		try(k)
	}
	return d.Await("all keys are written or deleted", limit, func() bool { return left == 0 })
}

// Stop ends the load, and waits until every operation has ended.
func (d *Data) Stop() error {
	for _, c := range d.Clients {
		c.Load = Load{}
	}
	running := func() (n int) {
		for _, c := range d.Clients {
			n += c.running
		}
		return n
	}
	if err := d.Await("every operation ends", scanPatience+opTimeout+50*time.Millisecond, func() bool { return running() == 0 }); err != nil {
		return err
	}
	return d.Await("no node has a request left", opTimeout+time.Second, func() bool {
		for _, n := range d.W.Nodes {
			if !n.Up || n.Paused {
				continue
			}
			for _, s := range n.proc.spaces {
				if s.Busy() {
					return false
				}
			}
			if n.proc.core.Forwarded() > 0 {
				return false
			}
		}
		return true
	})
}

// ReadAll reads every key once. All answers must come, and are checked like those of
// any read.
func (d *Data) ReadAll(c *Client) error {
	return d.readAll(c, func(k *key, done func()) { c.Do(wire.KindGet, k, done) })
}

func (d *Data) readAll(c *Client, get func(k *key, done func())) error {
	d.prompt = true
	defer func() { d.prompt = false }()
	failed, left := c.Failed, len(d.keys)
	for _, k := range d.keys {
		get(k, func() { left-- })
	}
	if err := d.Await("every key is read", 2*opTimeout, func() bool { return left == 0 }); err != nil {
		return err
	}
	if c.Failed != failed {
		d.W.fail("%d of the last reads got no answer; %s", c.Failed-failed, d.W.describe())
	}
	return d.W.Err
}

// CheckLineage asserts that no acknowledged write lost against an older one that its
// master had to know. What a key holds in the end is the latest, or was written on
// another side of a split. A write that was sent more than once proves nothing, as it
// may have been applied on two sides.
func (d *Data) CheckLineage() error {
	clear(d.lines.memo)
	for _, k := range d.keys {
		final := d.final(k)
		if final == nil || !final.acked || final.sent > 1 {
			continue
		}
		for _, y := range k.writes {
			if y.acked && final.before(y) && (y.view == final.view || d.lines.known(d, k.space, k.slot, y.view)[final.view]) {
				d.W.fail("key %d of partition %d ends as %v, though %v came after it on the same side", k.index, k.pid(), final, y)
			}
		}
	}
	return d.W.Err
}

// final is the write that a key's master holds; nil if it was deleted.
func (d *Data) final(k *key) *write {
	s := d.server(k.space, k.pid())
	if s == nil {
		return nil
	}
	m, b, ok := s.store.Get(&k.digest, nil)
	if !ok || m.Tombstone {
		return nil
	}
	return k.find(writeOf(b))
}

// server is the namespace on the node that serves a partition; nil: nobody does.
func (d *Data) server(space, pid int) *space {
	for n := range d.W.live() {
		if s := n.proc.spaces[space]; s.Serves(pid) {
			return s
		}
	}
	return nil
}

// left is what a key's master holds.
func (d *Data) left(k *key) (m record.Meta, ok bool) {
	if s := d.server(k.space, k.pid()); s != nil {
		m, ok = s.store.Meta(&k.digest)
	}
	return m, ok
}
