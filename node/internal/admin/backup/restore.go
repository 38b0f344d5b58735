package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cgroup"
	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/record"
	"headroom/node/wire"
)

// A restore keeps each record's set, key, bins and write time, and its expiry to within a second or two. Generations
// start again. The later write time wins, so several backups can be restored one after another.
//
//	in the backup                in the cluster                       result
//	a record                     none, older, deleted or truncated    written
//	a record                     a newer version                      kept; --replace overwrites it
//	a record that has expired    the same or an older version         deleted
//	deleted between two backups  the saved or an older version        deleted
//	deleted between two backups  a newer version                      kept; --replace deletes it
//	nothing                      any record                           kept
//
// A restore detects a delete only by comparing the backups on its command line. An incremental backup lists even the
// unchanged records, so a record that it omits has been deleted, unless it was skipped as corrupt.
//
// A restored record that replaces a later version or a tombstone must win on every replica, so it gets a timestamp
// just after that version's. The new timestamp also encodes the original write time, against which later restores
// compare (hlc.Stamp.Reissue). A write time that is more than 10 s in the future is replaced with the current time.

// restoreCounts counts the records of a restore by outcome.
type restoreCounts struct {
	written        atomic.Int64 // the cluster had no version, or an older one
	alreadyPresent atomic.Int64 // the cluster already had this version
	newerKept      atomic.Int64 // the cluster's newer version was kept
	corruptKept    atomic.Int64 // the subset of newerKept that is corrupt on all nodes
	expired        atomic.Int64 // the record has expired since the backup
	deleted        atomic.Int64 // removed from the cluster, because the backup has it as deleted or expired
	deletesSkipped atomic.Int64 // deleted in the backup, but the cluster's newer version was kept
}

func (c *restoreCounts) processedRecords() int64 {
	return c.written.Load() + c.alreadyPresent.Load() + c.newerKept.Load() + c.expired.Load()
}

// String returns the summary that restore prints.
func (c *restoreCounts) String() string {
	newer := c.newerKept.Load() + c.deletesSkipped.Load()
	text := fmt.Sprintf("%d records written, %d already present, %d newer ones kept, %d had expired",
		c.written.Load(), c.alreadyPresent.Load(), newer, c.expired.Load())
	if n := c.deleted.Load(); n > 0 {
		text += fmt.Sprintf(", %d deleted", n)
	}
	if n := c.corruptKept.Load(); n > 0 {
		text += fmt.Sprintf("; %d of those kept are corrupt on all nodes", n)
	}
	if newer > 0 {
		text += "; --replace overwrites newer records"
	}
	return text
}

// restorer writes the records of a chain into a cluster.
type restorer struct {
	db             *client.Client
	namespace      string // the namespace to write to
	namespaceIndex uint8
	overwriteNewer bool // also overwrite newer records
	throttle       *adminclient.Throttle
	counts         restoreCounts
}

// restoreChange is the action that a restore takes for one record.
type restoreChange struct {
	recordEntry
	kind changeKind
}

type changeKind uint8

const (
	changePut    changeKind = iota
	changeDelete            // the record was deleted between two backups
	changeExpire            // the record has expired since the backup, so the cluster's older version must go too
)

// maxConcurrentWrites is the number of concurrent writes for each record file that is being restored.
const maxConcurrentWrites = 32

// run restores all records of a chain, and prints its progress to w.
func (r *restorer) run(ctx context.Context, c backupChain, w io.Writer) (err error) {
	if r.namespaceIndex, err = r.db.NamespaceIndex(r.namespace); err != nil {
		return err
	}
	stop := reportProgress(w, func() progress {
		done := r.counts.processedRecords()
		return progress{done, c[0].Records, fmt.Sprintf("%s: %d of %d records", r.namespace, done, c[0].Records)}
	})
	defer stop()

	workers := limitWorkers(len(r.db.Members()), cgroup.Usable().Memory, c...)
	allSlices := slices.Collect(indexesUpTo(sliceCount))
	return forEachParallel(ctx, allSlices, workers, func(ctx context.Context, i int) error { return r.restoreSlice(ctx, c, i) })
}

// restoreSlice restores the records of the i-th range of partitions.
func (r *restorer) restoreSlice(ctx context.Context, c backupChain, i int) error {
	var block []restoreChange
	index := &partitionIndex{db: r.db, namespace: r.namespace, throttle: r.throttle, pid: noPartition}
	add := func(kind changeKind) func(*recordEntry) error {
		return func(e *recordEntry) error {
			block = append(block, restoreChange{*e, kind})
			return nil
		}
	}
	return c.visitSlice(i, recordVisitor{onRecord: add(changePut), onDeleted: add(changeDelete), flush: func() error {
		if len(block) == 0 {
			return nil
		}
		bytes, began := 0, time.Now()
		for i := range block {
			bytes += len(block[i].Body) + maxEntryHeaderSize
		}
		err := r.applyChanges(ctx, index, block)
		block = block[:0]
		return cmp.Or(err, r.throttle.WaitAfterStep(ctx, bytes, time.Since(began)))
	}})
}

// applyChanges carries out the changes of one partition. It first creates the records that are absent,
// and reads the cluster's records only if any change is left.
func (r *restorer) applyChanges(ctx context.Context, index *partitionIndex, block []restoreChange) error {
	all := slices.Collect(indexesUpTo(len(block)))
	done := make([]bool, len(block))
	err := forEachParallel(ctx, all, maxConcurrentWrites, func(ctx context.Context, i int) (err error) {
		c := &block[i]
		if c.kind == changePut && c.Expiry != 0 && int64(c.Expiry) <= time.Now().Unix() {
			c.kind = changeExpire
			r.counts.expired.Add(1)
		}
		if c.kind == changePut {
			done[i], err = r.write(ctx, c, &liveRecord{}) // generation zero: write only if the record is absent
		}
		return err
	})
	left := slices.DeleteFunc(all, func(i int) bool { return done[i] })
	if err != nil || len(left) == 0 {
		return err
	}

	// The remaining changes replace or delete a record, so they depend on the version that the cluster has.
	if err := index.load(ctx, block[0].Digest.Partition()); err != nil {
		return err
	}
	return forEachParallel(ctx, left, maxConcurrentWrites, func(ctx context.Context, i int) error {
		c := &block[i]
		if c.kind == changePut {
			return r.overwrite(ctx, c, index.records[c.Digest])
		}
		return r.remove(ctx, c, index.records[c.Digest])
	})
}

func indexesUpTo(n int) func(func(int) bool) {
	return func(yield func(int) bool) {
		for i := range n {
			if !yield(i) {
				return
			}
		}
	}
}

// overwrite replaces the cluster's record with the backup's version. live describes the cluster's
// record. A newer record is replaced only if r.overwriteNewer is set.
func (r *restorer) overwrite(ctx context.Context, c *restoreChange, live liveRecord) error {
	// live.generation is zero if the record was written or deleted after the partition was scanned.
	expect := &live
	switch same := live.equals(&c.recordEntry) && live.stamp >= c.Stamp; {
	case same && r.overwriteNewer && live.stamp == c.Stamp: // identical, and rewriting would only change the write time
		r.counts.written.Add(1)
		return nil
	case r.overwriteNewer:
		expect = nil // write unconditionally
	case same:
		r.counts.alreadyPresent.Add(1)
		return nil
	case live.newerThan(c.Stamp), live.stamp == c.Stamp && !live.corrupt:
		r.counts.newerKept.Add(1)
		if live.corrupt {
			r.counts.corruptKept.Add(1)
		}
		return nil
	}
	written, err := r.write(ctx, c, expect)
	if !written && err == nil {
		r.counts.newerKept.Add(1)
	}
	return err
}

// remove deletes a record from the cluster. live describes that record. A record that is newer
// than the last version in the backups is kept, unless r.overwriteNewer is set and c is a changeDelete.
func (r *restorer) remove(ctx context.Context, c *restoreChange, live liveRecord) (err error) {
	removed := false
	switch {
	case live.generation == 0: // the cluster has no such record
		return nil
	case r.overwriteNewer && c.kind == changeDelete:
		removed, err = r.write(ctx, c, nil)
	case !live.newerThan(c.Stamp):
		removed, err = r.write(ctx, c, &live)
	}
	if !removed && err == nil && c.kind == changeDelete {
		r.counts.deletesSkipped.Add(1)
	}
	return err
}

// write sends one change, and reports whether it was applied. If expect is set, the change applies only if the
// cluster's record still has expect.generation. Generation zero means that the record must not exist.
func (r *restorer) write(ctx context.Context, c *restoreChange, expect *liveRecord) (applied bool, err error) {
	call := &client.Call{
		Kind:      wire.KindDelete,
		Namespace: r.namespaceIndex,
		Digest:    c.Digest,
		TTL:       wire.TTLNever,
		Body:      wire.AppendRestored(nil, hlc.Stamp(c.Stamp), nil),
	}
	if expect != nil {
		call.CheckGen = true
		call.Generation = expect.generation
	}

	count := &r.counts.deleted
	if c.kind == changePut {
		call.Kind = wire.KindPut
		call.Body = append(call.Body, c.Body...)
		count = &r.counts.written
		if c.Expiry != 0 {
			// The margin of 60 seconds keeps a node whose clock is ahead from rejecting the latest possible expiry.
			const latest = record.MaxExpiry - 60
			secondsLeft := int64(min(c.Expiry, latest)) - time.Now().Unix()
			call.TTL = uint32(max(secondsLeft, 1))
		}
	}

	err = r.submitWithRetries(ctx, call)
	switch {
	case errors.Is(err, client.ErrGeneration):
		return false, nil
	case err != nil && !errors.Is(err, client.ErrNotFound):
		return false, fmt.Errorf("write record %x: %w", c.Digest, err)
	}
	count.Add(1)
	return true, nil
}

// retryTimeout limits the attempts to write one record. A view change takes much less time.
const retryTimeout = time.Minute

// submitWithRetries sends a call, and retries it after transient errors.
func (r *restorer) submitWithRetries(ctx context.Context, call *client.Call) error {
	done := make(chan struct{}, 1)
	call.Done = func(*client.Call) { done <- struct{}{} }
	for end := time.Now().Add(retryTimeout); ; {
		err := r.db.Submit(call)
		if err == nil {
			<-done // a call ends by its own deadline
			err = call.Err
		}
		if !isTransient(err) || time.Now().After(end) {
			return err
		}
		if err := adminclient.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// isTransient reports whether a write may succeed when it is sent again. A write in doubt may have
// been applied, in which case the next attempt finds the record.
func isTransient(err error) bool {
	return errors.Is(err, client.ErrInDoubt) || errors.Is(err, client.ErrTimeout) ||
		errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrBusy)
}
