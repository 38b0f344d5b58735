package member

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
)

// This file keeps the origin of the node and that of each namespace; see package origin. The
// node's origin keeps the nodes of other clusters out, before any view change (foreign.go). A
// namespace's origin covers a namespace that was removed and created again. It is checked when a
// view is committed (package viewplan).

// The files node.cluster and NAME.origin hold the identity of an origin, encoded as an origin.Origin.
const (
	nodeOriginFile    = "node.cluster"
	spaceOriginSuffix = ".origin"
	originMagic       = "HDRMORG1"
)

// originState is the origin of a node or a namespace. It belongs to the control plane.
type originState struct {
	// base is the origin as of the last view or the start. The current one also includes the
	// records and marks that have been added since.
	base   origin.Origin
	stored string // the contents of the file
}

// nodeOrigin is the node's origin, and what it knows about those of other nodes.
type nodeOrigin struct {
	originState
	current atomic.Pointer[origin.Origin] // the result of the last updateOrigin; nil without namespaces
	foreign foreignNodes

	awaitsSeeds atomic.Bool // see AwaitsSeeds
	revoked     bool        // the revocation list has changed, and base does not say so yet
	storeFailed bool        // the last call of storeOrigins failed
}

// spaceOrigin is the origin of a namespace.
type spaceOrigin struct {
	originState
	// oldestMS and expiry are the earliest write time and expiry that this process has stored or loaded.
	oldestMS, expiry atomic.Int64
}

// note accounts for a version that is about to be stored.
func (o *spaceOrigin) note(m *record.Meta) {
	lowerTo(&o.oldestMS, max(m.Version.Written().Millis(), 1))
	if m.Expiry != 0 {
		lowerTo(&o.expiry, int64(m.Expiry))
	}
}

// lowerTo sets x to v if x is zero or greater.
func lowerTo(x *atomic.Int64, v int64) {
	for old := x.Load(); (old == 0 || v < old) && !x.CompareAndSwap(old, v); {
		old = x.Load()
	}
}

// currentOrigin returns the namespace's origin.
func (s *Space) currentOrigin() origin.Origin {
	o := s.origin.base
	o.Include(&origin.Origin{OldestMS: s.origin.oldestMS.Load(), Expiry: uint32(s.origin.expiry.Load())})
	viewplan.IncludeMarks(&o, s.Eviction.knownCutoffs(), s.truncation.marks.Load().List())
	if s.truncation.requests.Len() > 0 {
		o.TruncatedMS = max(o.TruncatedMS, s.n.Now().WallMS)
	}
	return o
}

// updateOrigin recomputes the node's origin, and passes it to heartbeat.
func (n *Node) updateOrigin() *origin.Origin {
	if n.origin.revoked && n.view.Load() != nil && !n.frozen.Load() {
		n.origin.base.RevokedMS = n.Now().WallMS
		n.origin.revoked = false
	}
	o := n.origin.base
	for _, s := range n.spaces {
		o.Include(new(s.currentOrigin()))
		o.Roster = o.Roster || s.votes != nil && (s.votes.standing.Roster.Exists() || s.votes.standing.Next.Exists())
	}
	n.reviewSeeds(&o)
	n.origin.current.Store(&o)
	n.ctl.hb.SetOrigin(string(o.Append(nil)))
	return &o
}

// checkOrigin does the periodic work on origins.
func (n *Node) checkOrigin(now cluster.Instant) {
	if len(n.spaces) == 0 {
		return
	}
	n.updateOrigin()
	n.storeOrigins()
	n.reviewForeign(now)
}

// NoteRevocation records that an operator has changed the revocation list. During a view change, the
// origin changes only after the commit: other members may already have continued with another ID,
// and would reject this node if it restarted with its old ID and a revocation. NoteRevocation may be
// called from any goroutine, and does not block.
func (n *Node) NoteRevocation() {
	n.host.Post(func(now cluster.Instant) {
		n.origin.revoked = true
		n.checkOrigin(now)
	})
}

// loadOrigin reads the namespace's origin, and summarizes the records that the devices held.
func (s *Space) loadOrigin() error {
	n, o := s.n, &s.origin
	if len(n.spaces) == 0 {
		if err := n.readOrigin(nodeOriginFile, &n.origin.originState); err != nil {
			return err
		}
	}
	if err := n.readOrigin(s.cfg.Name+spaceOriginSuffix, &o.originState); err != nil {
		return err
	}
	newestMS := int64(0)
	visit := func(_ *record.Digest, m *record.Meta) {
		o.note(m)
		newestMS = max(newestMS, m.Version.Written().Millis())
	}
	for pid := range cluster.Partitions {
		var at storage.Cursor
		for done := s.store.Partition(pid).Empty(); !done; {
			at, done = s.store.EachStored(pid, at, reapVisit, visit)
		}
	}
	n.origin.base.LoadedMS = max(n.origin.base.LoadedMS, newestMS)
	if current := s.currentOrigin(); current.IsNew() && !current.IsEmpty() {
		o.base.Legacy = true
	}
	return nil
}

func (n *Node) readOrigin(name string, into *originState) error {
	if n.cfg.Dir == nil {
		return nil
	}
	b, err := statefile.Read(n.cfg.Dir, name, originMagic)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	o := origin.Parse(b)
	if err == nil && o == nil {
		err = fmt.Errorf("%s is corrupt", name)
	}
	if err != nil {
		return fmt.Errorf("%w: replace it with a copy from another node of the cluster", err)
	}
	into.base, into.stored = *o, string(b)
	return nil
}

// startOrigin completes the node's origin before its first heartbeat. wasMember says that an
// earlier process has committed a view.
func (n *Node) startOrigin(wasMember bool) {
	if len(n.spaces) == 0 {
		return
	}
	base := &n.origin.base
	if base.RevokedMS != 0 {
		base.RevokedMS = n.Now().WallMS
	}
	base.Incomplete = true
	if base.IsNew() && (wasMember || !n.updateOrigin().IsEmpty()) {
		base.Legacy = true
	}
	n.updateOrigin()
}

// store writes the file unless it is up to date. Times are reduced to flags, so that the file
// changes only a few times in the life of a cluster.
func (s *originState) store(dir disk.Dir, name string) error {
	o := origin.Origin{IDs: s.base.IDs, Legacy: s.base.Legacy, Established: s.base.Established,
		SharedMS: min(s.base.SharedMS, 1), RevokedMS: min(s.base.RevokedMS, 1)}
	b := o.Append(nil)
	if string(b) == s.stored {
		return nil
	}
	if err := statefile.Write(dir, name, originMagic, b); err != nil {
		return err
	}
	s.stored = string(b)
	return nil
}

// storeOrigins writes the files that are out of date. They must be durable before the node takes
// records from a view, or its next process would not be recognized as a member.
func (n *Node) storeOrigins() {
	if n.cfg.Dir == nil || n.view.Load() == nil {
		return
	}
	err := n.origin.store(n.cfg.Dir, nodeOriginFile)
	for _, s := range n.spaces {
		if err == nil {
			err = s.origin.store(n.cfg.Dir, s.cfg.Name+spaceOriginSuffix)
		}
	}
	if err != nil && !n.origin.storeFailed {
		n.log.Error("cannot store the cluster's ID; the cluster may reject this node if it restarts before that succeeds", "err", err)
	}
	n.origin.storeFailed = err != nil
}

// reportOrigins adds the origins to this node's report. The namespaces are frozen.
func (n *Node) reportOrigins(r *partition.MemberReport) {
	if r.Settings == nil {
		return
	}
	r.Settings.Origin = n.updateOrigin().Append(nil)
	for i, s := range n.spaces {
		r.Namespaces[i].Origin = new(s.currentOrigin()).Append(nil)
	}
}

// commitOrigins adopts and stores the origins of a view. Call it before the absences and the
// namespaces install the view.
func (n *Node) commitOrigins(m *viewplan.Cluster) {
	base := &n.origin.base
	if m.Abandons(m.View.Index(n.id)) {
		n.abandonHistory()
	}
	*base = m.Origin()
	if len(m.View.Members) > 1 {
		base.SharedMS = origin.Earliest(base.SharedMS, n.Now().WallMS)
	}
	for _, s := range n.spaces {
		s.origin.base = m.SpaceOrigin(s.cfg.Name)
		parts := &m.Spaces[s.cfg.Name].Plan.Parts
		for pid := 0; s.votes == nil && pid < len(parts) && !base.Incomplete; pid++ {
			base.Incomplete = !parts[pid].Available
		}
	}
	n.updateOrigin()
	n.storeOrigins()
}

// abandonHistory makes this node's state match that of a new node, as the plans assume.
func (n *Node) abandonHistory() {
	n.ctl.absences.core.Abandon()
	n.ctl.known.ForgetRemoved()
	for _, s := range n.spaces {
		s.migrate(func(core *migrate.Core) {
			core.Distrust()
			s.successors, s.hidden = nil, nil
		})
	}
}
