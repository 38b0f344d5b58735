package member

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/partition"
	"headroom/node/wire"
)

// The file node.times keeps the safe time and the absences for the next process. It has the safe
// time, the service counter, the unmerged parting, the awaited nodes, the members, the partings
// from views and from nodes, and the dataAges. A later release may append fields.
const (
	timesFile  = "node.times"
	timesMagic = "HDRMTIM1"
	// storeTimesEvery is how old the stored safe time can be. After a restart without peers,
	// expired records are removed that much later.
	storeTimesEvery = 10 * time.Second
	// maxUnstoredTime is how long a view may outlast the file's time for it, well before that
	// would look like a rollback.
	maxUnstoredTime = partition.RollbackMargin / 3
	// unknownBeforeMS separates times from the safe time of a node that has never trusted its
	// clock, which counts from zero.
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
	if behind && v.Key == w.view && slices.ContainsFunc(n.spaces, func(s *Space) bool { return s.cfg.Dir != nil && s.votes == nil }) {
		n.ctl.ms.Want(now)
	}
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
	w.dueAt = now.Add(storeTimesEvery)
	floorMS := n.clock.core.FloorMS(now)
	if floorMS < unknownBeforeMS {
		floorMS = 0
	}
	b := n.ctl.absences.append(wire.AppendU64(nil, uint64(floorMS)))
	n.host.Aside(func() {
		defer w.busy.Store(false)
		err := writeChecked(n.cfg.Dir, timesFile, timesMagic, b)
		if err != nil && !w.failed.Load() {
			n.log.Warn("cannot store the time; after a restart, this node may not know how long other nodes have been absent", "err", err)
		}
		w.failed.Store(err != nil)
	})
}

// loadTimes starts the clock and the absences from the file. Without the file, the node learns
// both from the other members.
func (n *Node) loadTimes(st *membership.State) {
	a := &n.ctl.absences
	a.views, a.departed = map[cluster.ViewKey]parting{}, map[cluster.NodeID]parting{}
	a.ages = dataAges{served: map[cluster.ViewKey]partition.Served{}, lastViews: map[cluster.NodeID]partition.LastView{}}
	var storedMS int64
	if n.cfg.Dir != nil && !st.View.Key.IsZero() {
		b, err := readChecked(n.cfg.Dir, timesFile, timesMagic)
		if err == nil {
			in := wire.NewReader(b)
			storedMS = int64(in.U64())
			a.read(&in)
			err = in.Err()
		}
		if err == nil && len(a.ages.lastViews) == 0 {
			// Release 0.4 wrote the file. If that was after a downgrade, the provenance files are outdated.
			for _, s := range n.spaces {
				s.provenance.add(partition.UnknownProvenance(st.View.Key.Counter))
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			n.log.Warn("cannot read the stored times", "err", err)
		}
	}
	n.resumeAbsences(storedMS, &st.View, st.History)
	n.clock.core.Start(wallclock.Config{StoredMS: storedMS, Nodes: a.clusterSize(), Empty: n.empty(), Tolerance: n.cfg.ClockTolerance})
	n.clock.publish()
}

func (a *absences) append(b []byte) []byte {
	b = a.unmerged.append(wire.AppendU64(wire.AppendU64(b, uint64(a.service)), a.returned))
	b = appendNodeIDs(appendNodeIDs(wire.AppendU64(b, a.asleep), a.awaited), a.members)
	b = wire.AppendUvarint(b, uint64(len(a.views)))
	for _, k := range slices.SortedFunc(maps.Keys(a.views), cluster.ViewKey.Compare) {
		b = a.views[k].append(wire.AppendViewKey(b, k))
	}
	b = wire.AppendUvarint(b, uint64(len(a.departed)))
	for _, id := range slices.Sorted(maps.Keys(a.departed)) {
		b = a.departed[id].append(wire.AppendU64(b, uint64(id)))
	}
	return a.ages.append(b)
}

func (a *absences) read(in *wire.Reader) {
	a.service, a.returned, a.unmerged = time.Duration(in.U64()), in.U64(), readParting(in)
	a.asleep, a.awaited, a.members = in.U64(), readNodeIDs(in), readNodeIDs(in)
	for range in.Count(2*partition.MaxHistory, 1) {
		k := in.ViewKey()
		a.views[k] = readParting(in)
	}
	for range in.Count(2*cluster.MaxMembers, 1) {
		id := cluster.NodeID(in.U64())
		a.departed[id] = readParting(in)
	}
	a.ages.read(in)
}

func (p parting) append(b []byte) []byte {
	return wire.AppendU64(wire.AppendU64(b, uint64(p.atMS)), uint64(p.grace))
}

func readParting(in *wire.Reader) parting {
	return parting{atMS: int64(in.U64()), grace: time.Duration(in.U64())}
}

func appendNodeIDs(b []byte, ids []cluster.NodeID) []byte {
	b = wire.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = wire.AppendU64(b, uint64(id))
	}
	return b
}

func readNodeIDs(in *wire.Reader) (ids []cluster.NodeID) {
	for range in.Count(cluster.MaxMembers, 8) {
		ids = append(ids, cluster.NodeID(in.U64()))
	}
	return ids
}
