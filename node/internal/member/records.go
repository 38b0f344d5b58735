package member

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// memberRecords is this node's copy of the cluster's member records; see package registry. Only the control plane changes it.
type memberRecords struct {
	current atomic.Pointer[registry.Records] // immutable once published
	stored  atomic.Pointer[registry.Records] // the value of current that the file holds
	writing atomic.Bool                      // a write of the file is in flight
	failed  atomic.Bool                      // the last write failed
	intent  atomic.Uint32                    // this node's own registry.Intent, which every request reads

	unreported bool // a heartbeat has changed the records since this node's last report
	requests   memberRequests

	// See Node.awaitOwnMajority.
	disputedDecision uint64
	disputedUntil    cluster.Instant

	disputesReplacement bool // Node.disputeReplacement has logged its error
}

// Records returns the member records, which the caller must not modify. It may be called from any goroutine.
func (n *Node) Records() registry.Records {
	if rs := n.records.current.Load(); rs != nil {
		return *rs
	}
	return nil
}

func (n *Node) intent() registry.Intent { return registry.Intent(n.records.intent.Load()) }

// IsRemoved reports whether an operator has removed this node from its cluster.
func (n *Node) IsRemoved() bool { return n.intent() == registry.Removed }

// loadRecords reads the records of the previous process. They may predate last, its last View.
func (n *Node) loadRecords(last *cluster.View) {
	var stored registry.Records
	if n.cfg.Dir != nil && !planted.Is(planted.RemovalForgotten) {
		var err error
		if stored, err = statefile.ReadMembers(n.cfg.Dir); err != nil { // the other members have them too
			n.log.Warn("cannot read the stored member records", "err", err)
		}
	}

	records := registry.Merge(stored, registry.OfView(last))
	for id, r := range records {
		r.Settings, r.Standing = stored[id].Settings, stored[id].Standing

		// The last view may have given the node a vote that the other members have confirmed.
		isNew := r.LastView > stored[id].LastView && (stored[id].LastView == 0 || r.Provisional)
		if isNew && len(stored) > 1 {
			r.Provisional, r.NewVote, r.AddedIn = false, registry.Added, r.LastView
		}
		records[id] = r
	}
	if n.cfg.Dir != nil && len(records) == 0 {
		records[n.id] = registry.Record{Standing: registry.Standing{Directory: uint64(n.cfg.Inc)}}
	}
	n.records.current.Store(&records)
	n.records.stored.Store(&records)
	n.records.intent.Store(uint32(records[n.id].Revision.Intent()))
}

// storeRecords starts to write the records if they have changed. It does not wait, so that a slow disk delays no failover.
func (n *Node) storeRecords() {
	r := &n.records
	current := r.current.Load()
	if n.cfg.Dir == nil || current == r.stored.Load() || !r.writing.CompareAndSwap(false, true) {
		return
	}

	n.host.RunInBackground(func() {
		defer r.writing.Store(false)
		err := statefile.WriteMembers(n.cfg.Dir, *current)
		if err == nil {
			r.stored.Store(current)
		} else if !r.failed.Load() {
			n.log.Warn("cannot store the member records", "err", err)
		}
		r.failed.Store(err != nil)
	})
}

// HasStoredRecords reports whether a restart would keep the current records, or the node has no data directory.
func (n *Node) HasStoredRecords() bool {
	return n.cfg.Dir == nil || n.records.current.Load() == n.records.stored.Load()
}

// reportRecords adds the records and the requests to this node's report for a proposed View of members.
func (n *Node) reportRecords(s *partition.Settings, members []cluster.Member) {
	records, v := n.Records(), n.View()
	n.records.unreported = false
	s.Records = records.Report(n.id, v, members)

	requests := registry.Requests{HasStored: true}
	for id, r := range records {
		if n.cfg.Dir != nil && r.Revision != (*n.records.stored.Load())[id].Revision {
			requests.HasStored = false
		}
	}

	// The checks of the requests hold only for the current members.
	isNew := func(m cluster.Member) bool { return !v.Has(m.Node, m.Inc) }
	if v != nil && len(members) == len(v.Members) && !slices.ContainsFunc(members, isNew) {
		requests.List = n.records.requests.due
	}
	s.MemberRequests = requests.Encode()
}

// commitRecords adopts the records of a View. stopped lists the nodes that have just shut down gracefully.
func (n *Node) commitRecords(plans *viewplan.Cluster, stopped []cluster.NodeID) {
	own, next := n.Records(), maps.Clone(plans.Records)
	setPresence := func(id cluster.NodeID, p registry.Presence) {
		if r := next[id]; plans.View.Index(id) < 0 {
			r.Presence = p
			next[id] = r
		}
	}

	for _, id := range stopped {
		setPresence(id, registry.Stopped)
	}
	if slices.ContainsFunc(n.namespaces, func(ns *Namespace) bool { return plans.Namespaces[ns.cfg.Name].Policy.ReviveRequested }) {
		for id := range n.AbsentNodes() {
			setPresence(id, registry.Lost)
		}
	}

	// A node that has not found its cluster cannot tell which members have left it. Its next process must wait for them too.
	if slices.ContainsFunc(n.namespaces, func(ns *Namespace) bool { return plans.Namespaces[ns.cfg.Name].AwaitsCluster }) {
		for _, former := range own.Select(registry.Record.IsPresent) {
			setPresence(former.Node, registry.Present)
		}
	}

	for id, r := range own {
		if r.Revision > next[id].Revision && r.Forced == 0 { // it changed after this node's report
			next = next.WithRevision(id, r.Addr, r.Revision)
		}
	}
	self := next[n.id]
	self.Directory, self.Overruled = own[n.id].Directory, cmp.Or(own[n.id].Overruled, self.Overruled)
	next[n.id] = self
	next.Undo(self.Overruled)

	n.records.requests.due, n.records.requests.drainedSince = nil, 0
	n.records.current.Store(&next)
}

// confirmVotes ends the joint count of new votes once all members have reported their progress in the current view.
func (n *Node) confirmVotes() {
	v := n.View()
	if v == nil {
		return
	}
	if next := n.Records().ConfirmVotes(v); next != nil {
		if _, silent := n.ClusterProgress(v); silent == 0 {
			n.records.current.Store(&next)
		}
	}
}

// applyOwnIntent quiesces this node, takes it out of service, or undoes that, as its record says.
func (n *Node) applyOwnIntent(now cluster.Instant) {
	intent := n.Records()[n.id].Revision.Intent()
	if intent == n.intent() {
		return
	}
	n.records.intent.Store(uint32(intent))
	n.log.Warn("an operator has changed this node's membership", "draining", intent == registry.Draining, "removed", n.IsRemoved())

	if n.IsRemoved() {
		n.DropLease()
	}
	n.checkClock(now)
	n.announceQuiesced(now)
	n.control.heartbeat.ContactAll(now) // a node that returns to some members first could displace the others
}

// requestViewForRecords requests a View if the other members lack an intent or a setting that this node has.
func (n *Node) requestViewForRecords(now cluster.Instant) {
	hasNewThreshold := func(ns *Namespace) bool { return ns.Eviction.HasThreshold() != ns.reportedThreshold }
	isOutdated := n.records.unreported || slices.ContainsFunc(n.namespaces, hasNewThreshold)
	if isOutdated && !n.frozen.Load() && !n.IsRemoved() {
		n.control.membership.WantView(now)
	}
}
