package sim

import (
	"fmt"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// testKey is one record with the history of its operations.
type testKey struct {
	index          int
	namespaceIndex int // the index of its namespace
	partitionSlot  int // the index of its partition in DataPlane.usedPartitions
	digest         record.Digest
	deletable      bool // the load may delete the record
	writes         []*write
	reads          []completedRead
	operations     []*operation
	lastSeenGen    uint16 // the generation that an operation observed last

	// These fields cache the work of countInDoubt. All of operations[:endedPrefixLen] have ended, and
	// inDoubtInPrefix counts how many of those ended in doubt.
	endedPrefixLen, inDoubtInPrefix int
}

// completedRead is a get that was answered, or a delete that found nothing.
type completedRead struct {
	start, end cluster.Instant
	id         uint64 // the ID of the write that the read returned, or zero for not found
}

func (k *testKey) pid() int { return k.digest.Partition() }

// write is one put or delete as its client saw it.
type write struct {
	id            uint64
	start         cluster.Instant
	end           cluster.Instant // when the write was acknowledged, or Never
	removesRecord bool            // the write is a delete, or stands for the state before the first write
	acked         bool
	sendCount     int             // how many times the client sent the write, except those rejected as overloaded
	notApplied    bool            // the reply guaranteed that the write was not applied
	view          cluster.ViewKey // the View of the node that acknowledged the write
	beforeMerge   *write          // the write as its client saw it, if it has won a merge and carries the merge's time
}

// precedes reports whether the write w was acknowledged before the write o began. The write with ID zero stands for
// the key's initial state, and precedes all others.
func (w *write) precedes(o *write) bool {
	return (w.acked && w.end < o.start) || (w.id == 0 && o.id != 0)
}

// beginWrite adds a put or a delete that starts at the current time to the history of k.
func (d *DataPlane) beginWrite(k *testKey, isDelete bool) *write {
	d.lastOpID++
	w := &write{id: d.lastOpID, start: d.World.now, end: cluster.Never, removesRecord: isDelete}
	k.writes = append(k.writes, w)
	return w
}

// finishCall records the outcome of a call of Client.Do, and checks the result of a read.
func (d *DataPlane) finishCall(c *Client, x *call, st wire.Status, bins record.Bins, view cluster.ViewKey) {
	now := d.World.now
	took := now.Sub(x.start)
	d.Stats.MaxLatency = max(d.Stats.MaxLatency, took)
	d.World.addToTrace("op", uint64(x.kind), uint64(x.key.index), uint64(st))
	if d.World.cfg.Log != nil && (took > time.Second || st == wire.StatusInDoubt) {
		d.World.logf("client%d: %v of key %d in partition %d ends as %v after %v",
			c.ID, kindName(x.kind), x.key.index, x.key.pid(), st, took)
	}

	switch {
	case st == wire.StatusInDoubt:
		d.Stats.InDoubt++
	case st == wire.StatusNotFound && x.write != nil && x.write.sendCount > 1 && !x.Strong:
		// An earlier attempt may have deleted the record, even if the node reported that attempt as superseded.
		d.Stats.NotFound++
	case x.kind == wire.KindGet && st == wire.StatusOK, st == wire.StatusNotFound:
		d.Stats.Reads++
		d.checkRead(x, st, bins, view)
		if x.write != nil {
			x.write.notApplied = true
		}
	case st == wire.StatusOK:
		d.Stats.Acked++
		x.write.acked = true
		x.write.end = now
		x.write.view = view
	case st == wire.StatusStopWrites:
		d.Stats.StopWritesRejections++
		x.write.notApplied = true
	case isRetryableOrTimeout(st), st == wire.StatusNamespace && d.removedNamespaces != nil:
		d.Stats.Rejected++
		if x.write != nil {
			x.write.notApplied = true
		}
	default:
		d.World.fail("%v of key %d returned the unexpected status %v", kindName(x.kind), x.key.index, st)
	}
}

func isRetryableOrTimeout(st wire.Status) bool { return st == wire.StatusTimeout || st.Retryable() }

func kindName(k wire.Kind) string {
	switch k {
	case wire.KindGet:
		return "get"
	case wire.KindPut:
		return "put"
	}
	return "delete"
}

// checkRead checks the result of a get, or of a delete that found nothing.
func (d *DataPlane) checkRead(x *call, st wire.Status, bins record.Bins, view cluster.ViewKey) {
	if x.SentToReplica {
		d.Stats.ReplicaReads++
	}
	if st == wire.StatusNotFound {
		d.Stats.NotFound++
		x.recordRead(d.World.now, 0)
		d.checkNotFound(x, view)
		return
	}
	v, _ := bins.Get("v")
	id, ok := v.Int()
	w := x.key.findPut(uint64(id))
	x.recordRead(d.World.now, uint64(id))
	switch {
	case !ok || w == nil:
		d.World.fail("a read of key %d returned a value that no client wrote: %v", x.key.index, bins)
	case w.notApplied:
		d.World.fail("a read of key %d returned write %d, which was reported as not applied", x.key.index, w.id)
	default:
		if y := d.missedWrite(x, w, view); y != nil {
			d.World.fail("stale read of key %d in partition %d in view %v: returned %v, but %v was acknowledged before the read began at %v",
				x.key.index, x.key.pid(), view, w, y, x.start)
		}
	}
}

// recordRead adds a read to the history that must be linearizable. It omits reads from replicas: they must not
// be stale, but they may return a write before the master makes that write visible.
func (c *call) recordRead(now cluster.Instant, id uint64) {
	if !c.SentToReplica {
		c.key.reads = append(c.key.reads, completedRead{start: c.start, end: now, id: id})
	}
}

// checkNotFound asserts that a "not found" result is explained by a delete or by the key's initial state.
func (d *DataPlane) checkNotFound(x *call, view cluster.ViewKey) {
	var last *write
	for _, w := range x.key.writes {
		if !w.removesRecord || w.notApplied || w == x.write || w.start > d.World.now {
			continue
		}
		last = d.missedWrite(x, w, view)
		if last == nil { // no acknowledged write follows this delete
			return
		}
	}

	if last == nil {
		last = x.key.writes[len(x.key.writes)-1]
	}
	if d.AllowSplitBrain && x.key.deletable {
		return
	}
	d.World.fail("lost write: key %d of partition %d was not found in view %v, but %v was acknowledged before the request began at %v",
		x.key.index, x.key.pid(), view, last, x.start)
}

// missedWrite returns an acknowledged write that the reader should have seen instead of w, or nil
// if w is a correct result. While both sides of a network partition serve, it considers only writes
// acknowledged in the reader's own View, and no write at all if w may have arrived late.
func (d *DataPlane) missedWrite(x *call, w *write, view cluster.ViewKey) *write {
	for _, y := range x.key.writes {
		ackedBeforeRead := y.acked && y.end < x.start
		if y == w || !ackedBeforeRead || !w.precedes(y) {
			continue
		}

		if !d.AllowSplitBrain || y.id == 0 || w.id == 0 {
			return y
		}
		isInReadersView := y.view == view && !view.IsZero()
		if isInReadersView && !d.mayHaveArrivedLate(x.key, w, view) {
			return y
		}
	}
	return nil
}

// mayHaveArrivedLate reports whether a delayed attempt of w may have reached the given View. That can happen if
// the client resent w, and the other side of a network partition acknowledged the retry. The master of the
// given View then treats the delayed attempt as a new write.
func (d *DataPlane) mayHaveArrivedLate(k *testKey, w *write, view cluster.ViewKey) bool {
	if w.sendCount < 2 || w.view == view {
		return false
	}
	clear(d.knownWrites.viewsByReplica)
	return !d.knownWrites.viewsKnownToMaster(d, k.namespaceIndex, k.partitionSlot, view)[w.view]
}

func (k *testKey) findPut(id uint64) *write {
	for _, w := range k.writes {
		if w.id == id && !w.removesRecord {
			return w
		}
	}
	return nil
}

// String describes the write for failure messages.
func (w *write) String() string {
	what := "put"
	if w.removesRecord {
		what = "delete"
	}
	if !w.acked {
		return fmt.Sprintf("%s %d started at %v, not acknowledged", what, w.id, w.start)
	}
	return fmt.Sprintf("%s %d (started at %v, acknowledged at %v in view %v)", what, w.id, time.Duration(w.start), time.Duration(w.end), w.view)
}
