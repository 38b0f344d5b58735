package member

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
)

// votes is the additional state of a strong namespace. It belongs to the control plane, except for
// shown, barrier and seen.
type votes struct {
	standing roster.Standing
	wish     *roster.ChangeRequest // an operator's roster change, until a View decides it
	refused  string                // why the last roster change was rejected
	current  *viewplan.Namespace
	opened   cluster.ViewKey // the last View that was opened on this node
	shown    atomic.Pointer[shown]
	barrier  readBarrier
	seen     [cluster.Partitions]seenBy // only the reaper uses it
}

// votesName is the name of the votes file.
func (s *Space) votesName() string { return s.cfg.Name + ".votes" }

// loadVotes reads the votes file. If there is none, it creates one with a new roster.Standing.Life.
func (s *Space) loadVotes() error {
	if s.cfg.Votes == nil {
		return nil
	}
	b, err := disk.ReadFile(s.cfg.Votes, s.votesName(), roster.MaxFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		s.votes.standing.Life = s.newLife()
		s.mig.core.Distrust()
		return s.storeVotes(s.encodeVotes())
	}
	if err != nil {
		return err
	}
	st, copies, err := roster.Decode(b)
	if err != nil {
		return fmt.Errorf("%s: %w; if you remove the file, this node cannot vote until the other voters readmit it", s.votesName(), err)
	}
	m, err := partition.ParseMemberReport(copies)
	if err != nil || len(m.Namespaces) != 1 {
		return fmt.Errorf("%s: %w", s.votesName(), errors.Join(roster.ErrCorrupt, err))
	}
	s.votes.standing = *st
	s.mig.core.LoadEstablished(m.Namespaces[0].Report)
	if s.crashed {
		s.votes.standing.ServedMS = max(st.ServedMS, s.newestMS())
	}
	return nil
}

// newestMS returns the write time of this node's newest record, in Unix milliseconds.
func (s *Space) newestMS() (ms int64) {
	for pid := range cluster.Partitions {
		var at storage.Cursor
		for done := false; !done; {
			at, done = s.store.Each(pid, at, reapVisit, func(_ *record.Digest, m *record.Meta) { ms = max(ms, m.Version.Stamp.Millis()) })
		}
	}
	return ms
}

func (s *Space) newLife() uint64 { return s.n.cfg.Rand().Uint64() | 1 }

// encodeVotes returns the contents of the votes file for the current state.
func (s *Space) encodeVotes() []byte {
	r := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: s.cfg.Name, RF: s.cfg.RF}}}
	var copies []byte
	s.Copies(func(now *partition.Report) {
		r.Namespaces[0].Report = &partition.Report{Established: now.Established}
		copies = r.Append(nil)
	})
	return roster.Encode(&s.votes.standing, copies)
}

// storeVotes replaces the votes file. It is on the device when storeVotes returns.
func (s *Space) storeVotes(file []byte) error { return disk.Rewrite(s.cfg.Votes, s.votesName(), file) }

// report adds this node's votes to its report. v is nil if the namespace is not strong.
func (v *votes) report(r *partition.NamespaceReport) {
	if v != nil {
		st := v.standing
		st.Served = v.opened
		r.Standing, r.Request = &st, v.wish
	}
}

// serving reports whether the current View was opened on this node.
func (v *votes) serving() bool { return v.current != nil && v.opened == v.current.View.Key }

// committedStrong applies a View that was just committed to the votes.
func (s *Space) committedStrong(c *viewplan.Namespace) {
	if s.votes == nil {
		return
	}
	v, r := s.votes, c.Decision
	v.current = c
	v.standing.Commit(c.View.Key, c.Voting, r)
	if r.Next.Exists() && len(r.Next.Former) > len(r.Roster.Former) || c.Plan.Loss.Revived {
		_, wall := s.n.host.Clocks()
		v.standing.LossMS = wall / 1e6
		s.n.log.Warn("partitions revived with data loss", "namespace", s.cfg.Name,
			"partitions", c.Plan.Loss.Partitions, "forced_roster", r.Next.Exists())
	}
	switch {
	case slices.Contains(r.Foreign, s.n.id):
		s.leaveDivergedCluster()
	case r.Open && r.IsOld(s.n.id):
		v.standing.Life = s.newLife()
		s.n.log.Warn("the data directory is an outdated copy, or predates a forced roster: "+
			"this node cannot vote until the other voters readmit it", "namespace", s.cfg.Name)
		s.n.ctl.ms.Want(s.n.host.Now())
	}
	s.decided()
	if r.Open {
		s.show(false, whySealing)
		return
	}
	s.n.log.Warn("strong-consistency namespace is unavailable", "namespace", s.cfg.Name, "why", r.Why)
	s.show(false, r.Why)
	s.openSpace() // so that requests are rejected as unavailable
}

// leaveDivergedCluster stops this node because its history has diverged from the other members'. It hands
// over its partitions first, because it may hold the only replicas of records in available
// namespaces.
func (s *Space) leaveDivergedCluster() {
	if s.n.leaving.Load() {
		return
	}
	why := "namespace " + s.cfg.Name + ": " + s.votes.current.Decision.Conflict +
		"; to join the others and discard the writes that only this node has, remove " + s.votesName() + " from its data directory"
	s.n.log.Error("this node is handing its partitions over and stopping", "why", why)
	s.n.BeginLeaving()
	s.n.host.Leave(why)
}

// decided checks whether the View has applied or rejected the operator's roster change. A change
// that arrived after this node's report waits for the next View.
func (s *Space) decided() {
	v, r := s.votes, s.votes.current.Decision
	switch {
	case v.wish == nil:
	case r.Decided != v.wish.ID:
		if !r.Open { // otherwise openStrong requests the View, so that a change in flight completes first
			s.n.ctl.ms.Want(s.n.host.Now())
		}
	case r.Next.By != v.wish.ID || v.standing.Roster.By == v.wish.ID:
		v.wish, v.refused = nil, r.Refused
	}
}
