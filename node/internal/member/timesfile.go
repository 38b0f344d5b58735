package member

import (
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/absence"
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/partition"
)

// The file node.times keeps the safe time and the absences for the next process: see
// absence.Tracker.Encode.
const (
	// TimesFile names the file in Config.Dir that is written in the background. No request or view
	// change waits for it.
	TimesFile  = "node.times"
	timesMagic = "HDRMTIM1"
	// maxUnstoredTime is how long the file may stay unwritten within one view. It is well below
	// the lag that would look like a rollback.
	maxUnstoredTime = partition.RollbackMargin / 3
	// unknownBeforeMS is the lowest safe time that is stored. That of a node that has never trusted
	// its clock counts from zero, and stays below.
	unknownBeforeMS = 365 * 24 * 3600 * 1000
)

// timesWriter writes the file in the background, so that a slow disk delays no view change.
type timesWriter struct {
	busy   atomic.Bool // a write is in progress
	failed atomic.Bool // the last write failed

	// These belong to the control plane.
	dueAt   cluster.Instant
	beganAt cluster.Instant // the start of the last write that did not follow a failed one
	view    cluster.ViewKey // the view at beganAt
}

// endUnstoredView requests a new view if the file has long been behind in the current one. The next
// process would otherwise count as rolled back. Either this node cannot store the new view and stops
// serving, or the file has no time for that view, which is no evidence.
func (n *Node) endUnstoredView(now cluster.Instant) {
	w, v := &n.ctl.times, n.view.Load()
	behind := (w.busy.Load() || w.failed.Load()) && now.Sub(w.beganAt) > maxUnstoredTime
	isStoredAP := func(s *Space) bool { return s.cfg.Dir != nil && s.votes == nil }
	if behind && v.Key == w.view && slices.ContainsFunc(n.spaces, isStoredAP) {
		n.ctl.ms.Want(now)
	}
}

// storeTimesSoon makes the next Turn check the clock and write the file.
func (n *Node) storeTimesSoon(now cluster.Instant) {
	n.clock.checkAt = now
	n.ctl.times.dueAt = now
}

// storeTimes starts to write the file if that is due.
func (n *Node) storeTimes(now cluster.Instant) {
	w, v := &n.ctl.times, n.view.Load()
	if n.cfg.Dir == nil || v == nil {
		return
	}
	n.endUnstoredView(now)
	if now < w.dueAt || !w.busy.CompareAndSwap(false, true) {
		return
	}
	if !w.failed.Load() {
		w.beganAt, w.view = now, v.Key
	}
	w.dueAt = now.Add(absence.StoreEvery)
	floorMS := n.clock.core.FloorMS(now)
	if floorMS < unknownBeforeMS {
		floorMS = 0
	}
	b := n.ctl.absences.core.Encode(floorMS)
	n.host.Aside(func() {
		defer w.busy.Store(false)
		err := statefile.Write(n.cfg.Dir, TimesFile, timesMagic, b)
		if err != nil && !w.failed.Load() {
			n.log.Warn("cannot store the time; after a restart, this node may not know how long other nodes have been absent", "err", err)
		}
		w.failed.Store(err != nil)
	})
}

// loadTimes starts the clock and the absences from the file. Without the file, the node learns
// both from the other members.
func (n *Node) loadTimes(st *membership.State) {
	a := &n.ctl.absences.core
	*a = absence.New(n.id, n.cfg.MaxAbsence)
	var storedMS int64
	if n.cfg.Dir != nil && !st.View.Key.IsZero() {
		b, err := statefile.Read(n.cfg.Dir, TimesFile, timesMagic)
		if err == nil {
			storedMS, err = a.Decode(b)
		}
		if err == nil && !a.HasDataAges() {
			// Release 0.4 wrote the file. If that was after a downgrade, the provenance files are outdated.
			for _, s := range n.spaces {
				s.provenance.Add(partition.UnknownProvenance(st.View.Key.Counter))
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			n.log.Warn("cannot read the stored times", "err", err)
		}
	}
	a.Resume(n.absenceTime(n.host.Now()), storedMS, &st.View, st.History)
	n.clock.core.Start(wallclock.Config{
		StoredMS:  storedMS,
		Nodes:     a.ClusterSize(),
		Empty:     n.empty(),
		Tolerance: n.cfg.ClockTolerance,
	})
	n.clock.publish()
}
