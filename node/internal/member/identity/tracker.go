// Package identity tracks which cluster the data of a node, and of each namespace, belongs to. That information is
// called an origin: the IDs of the cluster's history, and a summary of its state. Package origin defines the type,
// and decides when two origins conflict.
//
// The node's origin keeps the nodes of other clusters out, before any view change (foreign.go). A namespace's
// origin covers a namespace that was removed and created again. It is checked when a view is committed (package
// viewplan).
//
// Start reading at Tracker, then Tracker.Receive.
package identity

import (
	"log/slog"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// Node is the state of the node that a Tracker reads. *member.Node implements it.
type Node interface {
	Now() txn.ClockReading
	View() *cluster.View
	IsFrozen() bool
	Records() registry.Records
}

// Config configures a Tracker. Node and Log are required.
type Config struct {
	Node       Node
	ClusterKey uint64   // the hash of the cluster's name, which every heartbeat carries
	Dir        disk.Dir // stores the origins; may be nil
	Log        *slog.Logger
	// CountNodes returns for how many nodes a seed stands, without blocking. If it is nil, each seed is one node.
	CountNodes func(seed string) int
}

// Tracker holds the node's origin, which identifies the cluster that its data comes from, and the known origins of
// other nodes. Only the control plane may call its methods, unless documented otherwise.
type Tracker struct {
	cfg        Config
	heartbeat  *heartbeat.Core
	addr       string // the node's own address
	namespaces []*Namespace

	originState
	current atomic.Pointer[origin.Origin] // the node's latest origin; nil without namespaces
	foreign foreignNodes
	search  search

	revocationPending bool // the revocation list has changed, but baseOrigin.RevokedMS is not updated yet
	storeFailed       bool // the last write of an origin file failed
}

// New returns a Tracker. Call AddNamespace for each namespace, then Start.
func New(cfg Config) *Tracker {
	if cfg.CountNodes == nil {
		cfg.CountNodes = func(string) int { return 1 }
	}
	return &Tracker{cfg: cfg}
}

// updateOrigin recomputes the node's origin, and passes it to heartbeat.
func (t *Tracker) updateOrigin() *origin.Origin {
	if t.revocationPending && t.cfg.Node.View() != nil && !t.cfg.Node.IsFrozen() {
		t.baseOrigin.RevokedMS = t.cfg.Node.Now().WallMS
		t.revocationPending = false
	}
	o := t.baseOrigin
	for _, ns := range t.namespaces {
		own := ns.currentOrigin()
		o.Include(&own)
		o.HasRoster = o.HasRoster || ns.source.HasRoster() && own.OldestWriteMS != 0
	}
	t.updateSeedStatus(&o)
	t.current.Store(&o)
	t.heartbeat.SetOrigin(string(o.Append(nil)))
	return &o
}

// Refresh recomputes the origins, and refreshes the list of foreign nodes. Call it periodically.
func (t *Tracker) Refresh(now cluster.Instant) {
	if len(t.namespaces) == 0 {
		return
	}
	t.updateOrigin()
	t.refreshForeignNodes(now)
	t.refreshStaleSeeds()
}

// Start completes the node's origin before its first heartbeat. addr is the node's address. wasMember is true if an
// earlier process of this node has committed a view.
func (t *Tracker) Start(hb *heartbeat.Core, addr string, wasMember bool) {
	t.heartbeat, t.addr = hb, addr
	if len(t.namespaces) == 0 {
		return
	}
	base := &t.baseOrigin

	// The origin file records only that there was a revocation, so assume the latest possible time.
	if base.RevokedMS != 0 {
		base.RevokedMS = t.cfg.Node.Now().WallMS
	}
	base.MayLackPartitions = true
	if base.IsNew() && (wasMember || !t.updateOrigin().IsEmpty()) {
		base.Legacy = true
	}
	t.updateOrigin()
}

// AddToReport adds the origins to this node's report for a view of members. Call it while the namespaces are frozen.
func (t *Tracker) AddToReport(r *partition.MemberReport, members []cluster.Member) {
	o := *t.updateOrigin()
	o.Searching = !t.search.found
	o.MissesNodes = o.Searching && t.missesNodes(members)
	t.search.reportedMissing = o.MissesNodes
	r.Settings.Origin = o.Append(nil)

	for i, ns := range t.namespaces {
		r.Namespaces[i].Origin = new(ns.currentOrigin()).Append(nil)
	}
}

// Commit adopts the origins of a view. Call it and run PendingWrites before the absence tracker and the namespaces
// install the view.
func (t *Tracker) Commit(plans *viewplan.Cluster) {
	t.commitSearch(plans)

	base := &t.baseOrigin
	*base = plans.Origin()
	if len(plans.View.Members) > 1 {
		base.MultiNodeSinceMS = origin.Earliest(base.MultiNodeSinceMS, t.cfg.Node.Now().WallMS)
	}
	for _, ns := range t.namespaces {
		isUnused := ns.currentOrigin().OldestWriteMS == 0
		ns.baseOrigin = plans.NamespaceOrigin(ns.name)

		// The other members' writes must not count for a roster that this node may still have stored.
		if d := plans.Namespaces[ns.name].RosterDecision; d != nil && isUnused && (!d.MayServe || len(d.OutdatedMembers) > 0) {
			ns.baseOrigin.OldestWriteMS = 0
		}
		if c := plans.Namespaces[ns.name]; !c.Policy.Strong && c.Plan.CountUnavailable() > 0 {
			base.MayLackPartitions = true
		}
	}
	t.updateOrigin()
}

// RecordRevocation records that an operator has changed the revocation list. During a view change, the
// origin changes only after the commit: other members may already have continued with another ID,
// and would reject this node if it restarted with its old ID and a revocation.
func (t *Tracker) RecordRevocation(now cluster.Instant) {
	t.revocationPending = true
	t.Refresh(now)
}
