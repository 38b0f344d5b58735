package nodetime

import (
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/absence"
	"headroom/node/internal/protocol/membership"
	"headroom/node/partition"
)

// The file node.times keeps the safe time (see Clock.SafeMS) and the absences for the next process: see
// absence.Tracker.Encode.
const (
	// TimesFile names the file, which is written in the background. No request or view
	// change waits for it.
	TimesFile  = "node.times"
	timesMagic = "HDRMTIM1"
	// maxUnstoredTime is how long the file may stay unwritten within one view. It is well below
	// the lag that would look like a rollback.
	maxUnstoredTime = partition.RollbackMargin / 3
	// minStoredSafeMS is the lowest safe time that is stored; a lower one is stored as zero (unknown). On a
	// node that has never trusted its clock, the safe time counts up from zero and stays below this value.
	minStoredSafeMS = 365 * 24 * 3600 * 1000
)

// timesWriter writes the file in the background, so that a slow disk delays no view change.
type timesWriter struct {
	writing     atomic.Bool   // a write is in progress
	failed      atomic.Bool   // the last write failed
	storedPurge atomic.Uint64 // absence.TombstonePurges.RemovableBelow as of the last successful write

	// Only the control plane uses these fields.
	nextWriteAt    cluster.Instant
	writeStartedAt cluster.Instant // when the last write began; retries after a failure do not update it
	view           cluster.ViewKey // the view at writeStartedAt
}

// StoreSoon makes the next call of Store write the file.
func (a *Absences) StoreSoon(now cluster.Instant) { a.file.nextWriteAt = now }

// IsFileStale reports whether the file has been unwritten for longer than maxUnstoredTime in the given view.
func (a *Absences) IsFileStale(now cluster.Instant, view cluster.ViewKey) bool {
	w := &a.file
	return (w.writing.Load() || w.failed.Load()) && now.Sub(w.writeStartedAt) > maxUnstoredTime && view == w.view
}

// Store starts to write the file if that is due. view is the current view.
func (a *Absences) Store(now cluster.Instant, view cluster.ViewKey) {
	w := &a.file
	if now < w.nextWriteAt || !w.writing.CompareAndSwap(false, true) {
		return
	}

	if !w.failed.Load() {
		w.writeStartedAt = now
		w.view = view
	}
	w.nextWriteAt = now.Add(absence.StoreEvery)

	// Core is not safe for concurrent use, so it is encoded here, and only the write runs in the background.
	floorMS := a.clock.core.FloorMS(now)
	if floorMS < minStoredSafeMS {
		floorMS = 0
	}
	b := a.Core.Encode(floorMS)
	purge := a.Core.TombstonePurges().RemovableBelow

	a.clock.host.RunInBackground(func() {
		defer w.writing.Store(false)
		err := statefile.Write(a.dir, TimesFile, timesMagic, b)
		if err != nil && !w.failed.Load() {
			a.clock.log.Warn("cannot store the time; after a restart, this node may not know how long other nodes have been absent",
				"err", err)
		}
		if err == nil {
			w.storedPurge.Store(purge)
		}
		w.failed.Store(err != nil)
	})
}

// Load initializes Core from the times file, and returns the safe time that the last process stored, or zero. st is
// the membership state of that process. Without the file, the node learns the time and the absences from the other
// members. An unreadable file counts as a long downtime.
func (a *Absences) Load(self cluster.NodeID, maxAbsence time.Duration, st *membership.State) (storedMS int64) {
	a.Core = absence.New(self, maxAbsence)
	isUnreadable := false
	if a.dir != nil && !st.View.Key.IsZero() {
		b, err := statefile.Read(a.dir, TimesFile, timesMagic)
		if err == nil {
			storedMS, err = a.Core.Decode(b)
		}
		if isUnreadable = err != nil && !errors.Is(err, fs.ErrNotExist); isUnreadable {
			a.clock.log.Warn("cannot read the stored times; this node assumes that it was down for a long time", "err", err)
		}
	}
	a.Core.Resume(a.Time(a.clock.host.Now()), storedMS, &st.View, st.History)
	if isUnreadable {
		a.Core.AssumeLongDowntime()
	}
	return storedMS
}

// StoredSafeMS returns the safe time that an earlier process stored in dir, or zero.
func StoredSafeMS(dir disk.Dir) int64 {
	b, err := statefile.Read(dir, TimesFile, timesMagic)
	if err != nil {
		return 0 // Absences.Load reports the error
	}
	return absence.DecodeSafeMS(b)
}
