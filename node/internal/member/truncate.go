package member

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/txn"
	"headroom/node/partition"
	"headroom/node/record"
)

// A truncation takes effect with a View change, when all members are frozen. The node that
// takes the command puts it into its report, and every member derives the same truncMark from
// the commit. From then on the covered records count as deleted. Reports carry the marks, so a
// node that joins or returns has them before it serves. The records themselves are deleted in
// the background: see truncsweep.go.

const (
	// truncateTimeout is how long a truncation may wait for its View and for all members.
	truncateTimeout = 5 * time.Second
	// maxTruncRequests bounds the truncations of a namespace that wait on one node.
	maxTruncRequests = 8
)

var (
	errTruncateDoubt = errors.New("the cluster did not confirm the truncation in time; it may or may not take effect: truncate again")
	errTruncateBusy  = errors.New("too many truncations are waiting on this node: try again")
)

// truncation is the state of a namespace's truncations.
type truncation struct {
	marks atomic.Pointer[truncMarks]
	sweep truncSweep
	file  truncFile

	// These belong to the control plane.
	requests []*truncRequest
	lastID   uint64
}

// truncRequest is a truncate command that is pending on this node.
type truncRequest struct {
	truncMark
	id       uint64
	deadline cluster.Instant
	applied  bool // its mark is in force here, and the other members have yet to confirm theirs
	done     func(error)
}

// Truncate deletes, at one point in time and on all members, the records of a set (empty: of
// the namespace) that were written before beforeMS (zero: until now).
//
// Truncate calls done exactly once, possibly from the control plane, so done must not block.
// A nil error means that every member has stored the truncation.
func (s *Space) Truncate(set string, beforeMS int64, done func(error)) {
	if len(set) > record.MaxSet {
		done(record.ErrSet)
		return
	}
	q := &truncRequest{truncMark: truncMark{set: set, before: hlc.Stamp(beforeMS) << 16}, done: done}
	posted := s.n.host.Post(func(now cluster.Instant) {
		t := &s.truncation
		if err := s.admitTruncation(set); err != nil {
			done(err)
			return
		}
		t.lastID++
		q.id = t.lastID
		q.deadline = now.Add(truncateTimeout)
		t.requests = append(t.requests, q)
		s.n.ctl.ms.Want(now)
	})
	if !posted {
		done(errTruncateBusy)
	}
}

// admitTruncation checks that there is room for another request and its mark.
func (s *Space) admitTruncation(set string) error {
	t := &s.truncation
	if len(t.requests) >= maxTruncRequests {
		return errTruncateBusy
	}
	others := slices.DeleteFunc(s.neededMarks(), func(m truncMark) bool { return set == "" || m.set == set })
	if len(s.fitMarks(others, len(t.requests)+1)) < len(others) {
		return fmt.Errorf("%d sets were truncated in the last %v, which is the limit: wait, or truncate the whole namespace",
			len(others), s.Horizon())
	}
	return nil
}

// neededMarks returns the marks that the cluster must still remember. A mark is kept as long
// as a tombstone, and beyond that while this node holds or misses records that it may cover.
func (s *Space) neededMarks() []truncMark {
	list := slices.Clone(s.truncation.marks.Load().marks())
	if len(list) == 0 || s.Truncating() || s.Progress().Unavailable > 0 || s.n.ctl.absences.awaitsMerges() {
		return list
	}
	nowMS := s.n.Now().WallMS
	for i := range list {
		if list[i].atMS > nowMS+hlc.MaxAheadMS { // set by a clock that was ahead, or by its stamps
			list[i].atMS = nowMS
		}
	}
	oldest := s.n.SafeWallMS() - s.Horizon().Milliseconds()
	return slices.DeleteFunc(list, func(m truncMark) bool { return m.atMS < oldest })
}

// fitMarks returns the newest marks that fit into a report beside a number of requests.
func (s *Space) fitMarks(list []truncMark, requests int) []truncMark {
	const head = 32 // clock, id and counts
	room := partition.MaxTruncationBytes/len(s.n.spaces) - head - requests*(truncMarkSize+record.MaxSet)
	for i := range list {
		room -= truncMarkSize + len(list[i].set)
		if room < 0 {
			return list[:i]
		}
	}
	return list
}

// reportTruncation returns partition.NamespaceReport.Truncation. The shards are frozen.
func (s *Space) reportTruncation() []byte {
	t := &s.truncation
	var r truncReport
	for _, q := range t.requests {
		if !q.applied {
			r.requests = append(r.requests, q.truncMark)
			r.lastID = q.id
		}
	}
	if !planted.Is(planted.TruncationNotPassedOn) {
		r.marks = s.fitMarks(s.neededMarks(), len(r.requests))
	}
	now := s.n.Now()
	r.clock = s.store.NextStamp() // the shards have not seen the stamps of earlier processes and of migrations
	s.eachShard(func(core *txn.Core) { r.clock = max(r.clock, core.NextStamp(now)) })
	return r.append(nil)
}

// commitTruncation installs and stores the marks of a View. Call it before the shards install the
// View, and before a heartbeat shows the other members that this node has committed it.
func (s *Space) commitTruncation(o *truncOutcome) {
	t := &s.truncation
	var stored error
	if old := t.marks.Load().marks(); !slices.Equal(old, o.marks.marks()) {
		t.file.mu.Lock()
		t.marks.Store(o.marks)
		if slices.ContainsFunc(o.marks.marks(), func(m truncMark) bool { return !slices.Contains(old, m) }) {
			t.sweep.restartAll()
		}
		stored = s.storeTruncationsLocked(!s.Truncating() && t.file.swept)
		t.file.mu.Unlock()
	}
	if stored != nil {
		s.n.log.Error("cannot store the truncations", "namespace", s.cfg.Name, "err", stored)
	}
	t.finish(func(q *truncRequest) (bool, error) {
		if q.applied || q.id > o.lastIDs[s.n.id] {
			return false, nil
		}
		if o.closed {
			return true, fmt.Errorf("strong namespace %s has no quorum here: nothing was truncated", s.cfg.Name)
		}
		if o.older != 0 {
			return true, fmt.Errorf("%v: %w", o.older, ErrOlderMember)
		}
		q.applied = true
		s.n.log.Info("truncated", "namespace", s.cfg.Name, "set", q.set)
		return stored != nil, fmt.Errorf("the truncation is in force, but may not survive a restart: %w", stored)
	})
	if slices.ContainsFunc(t.requests, func(q *truncRequest) bool { return !q.applied }) {
		s.n.ctl.ms.Want(s.n.host.Now())
	}
}

// finish completes the requests for which ends returns true, with the error that it returns.
func (t *truncation) finish(ends func(q *truncRequest) (bool, error)) {
	t.requests = slices.DeleteFunc(t.requests, func(q *truncRequest) bool {
		ended, err := ends(q)
		if ended {
			q.done(err)
		}
		return ended
	})
}

// answerTruncations acknowledges the truncations that all members have stored, and fails those
// that are overdue.
func (n *Node) answerTruncations(now cluster.Instant) {
	for _, s := range n.spaces {
		if len(s.truncation.requests) == 0 {
			continue
		}
		stored := n.allCommitted()
		s.truncation.finish(func(q *truncRequest) (bool, error) {
			if q.applied && stored {
				return true, nil
			}
			return now >= q.deadline, errTruncateDoubt
		})
	}
}

// allCommitted reports whether the heartbeats of all other members show this node's View.
func (n *Node) allCommitted() bool {
	v, peers := n.view.Load(), n.ctl.hb.Peers()
	return v != nil && !slices.ContainsFunc(v.Members, func(m cluster.Member) bool {
		committed := func(p heartbeat.Peer) bool { return p.Member.Node == m.Node && p.View == v.Key }
		return m.Node != n.id && !slices.ContainsFunc(peers, committed)
	})
}

// Truncated implements txn.Truncations.
func (r records) Truncated(v record.Version, body []byte) bool { return r.space.truncated(v, body) }

// NeedsBody implements txn.Truncations.
func (r records) NeedsBody(d *record.Digest) bool {
	t := &r.space.truncation
	marks := t.marks.Load()
	if marks == nil || !t.sweep.due(d.Partition()) {
		return false
	}
	m, ok := r.Meta(d)
	return ok && !m.Tombstone && marks.mayCover(m.Version) && marks.covering(m.Version, nil) == nil
}

// truncated reports whether a stored record counts as deleted by a truncation.
func (s *Space) truncated(v record.Version, body []byte) bool {
	return s.truncation.marks.Load().covering(v, body) != nil
}

// ErrOlderMember is the error of a truncation in a View with a member whose release does not
// know truncation marks. Nothing was truncated.
var ErrOlderMember = errors.New("a member runs an older release")
