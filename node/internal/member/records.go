package member

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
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
	*env
	*viewState
	*namespaceTable

	current   atomic.Pointer[registry.Records] // immutable once published
	stored    atomic.Pointer[registry.Records] // the value of current that the file holds
	writing   atomic.Bool                      // a write of the file is in flight
	failed    atomic.Bool                      // the last write failed
	ownIntent atomic.Uint32                    // this node's own registry.Intent, which every request reads

	unreported bool // a heartbeat has changed the records since this node's last report
}

// Records returns the member records, which the caller must not modify. It may be called from any goroutine.
func (mr *memberRecords) Records() registry.Records {
	if rs := mr.current.Load(); rs != nil {
		return *rs
	}
	return nil
}

func (mr *memberRecords) intent() registry.Intent { return registry.Intent(mr.ownIntent.Load()) }

// IsRemoved reports whether an operator has removed this node from its cluster.
func (mr *memberRecords) IsRemoved() bool { return mr.intent() == registry.Removed }

// RemovedReason explains why this node serves nothing if it is removed. It may be called from any goroutine.
func (mr *memberRecords) RemovedReason() string {
	const maxNamed = 5

	var members []string
	for _, m := range mr.Records().Select(func(r registry.Record) bool { return r.IsIntended() && !r.IsDraining() }) {
		members = append(members, m.Node.String()+" at "+m.Addr)
	}
	known := ""
	if len(members) > 0 {
		known = " (" + strings.Join(members[:min(len(members), maxNamed)], ", ") + ")"
	}
	return "an operator has removed this node; use the address of a member" + known + ", where `headroom-node add` undoes that"
}

// isBeingRemoved reports whether a node is draining or removed.
func (mr *memberRecords) isBeingRemoved(id cluster.NodeID) bool {
	return mr.Records()[id].Revision.Intent() != registry.Member
}

// isRemovedOrStopped reports whether a node is out of the View because it was removed or has shut down.
func (mr *memberRecords) isRemovedOrStopped(id cluster.NodeID) bool {
	r := mr.Records()[id]
	return r.IsRemoved() || r.Presence == registry.Stopped
}

// WhyNoMajority explains why this node's view cannot change the members, or is empty. It may be called from any goroutine.
func (mr *memberRecords) WhyNoMajority() string {
	v := mr.View()
	if v == nil {
		return ""
	}
	switch votes := mr.Records().CountVotes(v); {
	case votes.CanDecide():
		return ""
	case votes.IsMajority():
		return fmt.Sprintf("%v reaches only %d of the %d members that are not draining", mr.id,
			votes.Staying.Present, votes.Staying.Present+votes.Staying.Absent)
	default:
		return fmt.Sprintf("%v reaches only %d of the %d voting members", mr.id, votes.Present, votes.Present+votes.Absent)
	}
}

// loadRecords reads the records of the previous process. They may predate last, its last View.
func (mr *memberRecords) loadRecords(last *cluster.View) {
	var stored registry.Records
	if mr.cfg.Dir != nil && !planted.Is(planted.RemovalForgotten) {
		var err error
		if stored, err = statefile.ReadMembers(mr.cfg.Dir); err != nil { // the other members have them too
			mr.log.Warn("cannot read the stored member records", "err", err)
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
	if mr.cfg.Dir != nil && len(records) == 0 {
		records[mr.id] = registry.Record{Standing: registry.Standing{Directory: uint64(mr.cfg.Inc)}}
	}
	mr.current.Store(&records)
	mr.stored.Store(&records)
	mr.ownIntent.Store(uint32(records[mr.id].Revision.Intent()))
}

// storeRecords starts to write the records if they have changed. It does not wait, so that a slow disk delays no failover.
func (mr *memberRecords) storeRecords() {
	current := mr.current.Load()
	if mr.cfg.Dir == nil || current == mr.stored.Load() || !mr.writing.CompareAndSwap(false, true) {
		return
	}

	mr.host.RunInBackground(func() {
		defer mr.writing.Store(false)
		err := statefile.WriteMembers(mr.cfg.Dir, *current)
		if err == nil {
			mr.stored.Store(current)
		} else if !mr.failed.Load() {
			mr.log.Warn("cannot store the member records", "err", err)
		}
		mr.failed.Store(err != nil)
	})
}

// HasStoredRecords reports whether a restart would keep the current records, or the node has no data directory.
func (mr *memberRecords) HasStoredRecords() bool {
	return mr.cfg.Dir == nil || mr.current.Load() == mr.stored.Load()
}

// reportRecords adds the records and the due requests to this node's report for a proposed View of members.
func (mr *memberRecords) reportRecords(s *partition.Settings, members []cluster.Member, due []registry.Request) {
	records, v := mr.Records(), mr.View()
	mr.unreported = false
	s.Records = records.Report(mr.id, v, members)

	requests := registry.Requests{HasStored: true}
	for id, r := range records {
		if mr.cfg.Dir != nil && r.Revision != (*mr.stored.Load())[id].Revision {
			requests.HasStored = false
		}
	}

	// The checks of the requests hold only for the current members.
	isNew := func(m cluster.Member) bool { return !v.Has(m.Node, m.Inc) }
	if v != nil && len(members) == len(v.Members) && !slices.ContainsFunc(members, isNew) {
		requests.List = due
	}
	s.MemberRequests = requests.Encode()
}

// commitRecords adopts the records of a View. stopped lists the nodes that have just shut down gracefully.
func (mr *memberRecords) commitRecords(plans *viewplan.Cluster, stopped []cluster.NodeID, absent *absenceTracker) {
	own, next := mr.Records(), maps.Clone(plans.Records)
	setPresence := func(id cluster.NodeID, p registry.Presence) {
		if r := next[id]; plans.View.Index(id) < 0 {
			r.Presence = p
			next[id] = r
		}
	}

	for _, id := range stopped {
		setPresence(id, registry.Stopped)
	}
	if slices.ContainsFunc(mr.namespaces, func(ns *Namespace) bool { return plans.Namespaces[ns.cfg.Name].Policy.ReviveRequested }) {
		for id := range absent.AbsentNodes() {
			setPresence(id, registry.Lost)
		}
	}

	// A node that has not found its cluster cannot tell which members have left it. Its next process must wait for them too.
	if slices.ContainsFunc(mr.namespaces, func(ns *Namespace) bool { return plans.Namespaces[ns.cfg.Name].AwaitsCluster }) {
		for _, former := range own.Select(registry.Record.IsPresent) {
			setPresence(former.Node, registry.Present)
		}
	}

	for id, r := range own {
		if r.Revision > next[id].Revision && r.Forced == 0 { // it changed after this node's report
			next = next.WithRevision(id, r.Addr, r.Revision)
		}
	}
	self := next[mr.id]
	self.Directory, self.Overruled = own[mr.id].Directory, cmp.Or(own[mr.id].Overruled, self.Overruled)
	next[mr.id] = self
	next.Undo(self.Overruled)

	mr.current.Store(&next)
}

// confirmVotes ends the joint count of new votes once all members have reported their progress in the current view.
func (mr *memberRecords) confirmVotes(progress *progressReporter) {
	v := mr.View()
	if v == nil {
		return
	}
	if next := mr.Records().ConfirmVotes(v); next != nil {
		if _, silent := progress.ClusterProgress(v); silent == 0 {
			mr.current.Store(&next)
		}
	}
}

// publishOwnIntent makes the intent in this node's record take effect for requests, and reports whether it has changed.
func (mr *memberRecords) publishOwnIntent() (changed bool) {
	intent := mr.Records()[mr.id].Revision.Intent()
	if intent == mr.intent() {
		return false
	}
	mr.ownIntent.Store(uint32(intent))
	mr.log.Warn("an operator has changed this node's membership", "draining", intent == registry.Draining, "removed", mr.IsRemoved())
	return true
}

// changeRecords adopts records that the other members of the view may lack.
func (mr *memberRecords) changeRecords(next registry.Records) {
	mr.current.Store(&next)
	mr.unreported = true
	mr.storeRecords()
}
