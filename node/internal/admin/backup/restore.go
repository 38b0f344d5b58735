package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/record"
	"headroom/node/wire"
)

// tally counts what became of the records of a restore.
type tally struct {
	written   atomic.Int64 // there was none, or an older one
	same      atomic.Int64 // were there already
	newer     atomic.Int64 // kept
	damaged   atomic.Int64 // of newer
	expired   atomic.Int64
	deleted   atomic.Int64 // from the cluster, because the backup says that they were deleted or have expired
	undeleted atomic.Int64 // kept although the backup says so, because the cluster has a newer version
	restamped atomic.Int64 // of written: by a node that cannot keep the original write time
}

func (t *tally) sum() int64 {
	return t.written.Load() + t.same.Load() + t.newer.Load() + t.expired.Load()
}

// String returns the summary that restore prints.
func (t *tally) String() string {
	newer := t.newer.Load() + t.undeleted.Load()
	text := fmt.Sprintf("%d records written, %d already present, %d newer ones kept, %d had expired", t.written.Load(), t.same.Load(), newer, t.expired.Load())
	if n := t.deleted.Load(); n > 0 {
		text += fmt.Sprintf(", %d deleted", n)
	}
	if n := t.damaged.Load(); n > 0 {
		text += fmt.Sprintf("; %d of those kept are corrupt on all nodes", n)
	}
	if newer > 0 {
		text += "; --replace overwrites newer records"
	}
	if n := t.restamped.Load(); n > 0 {
		text += fmt.Sprintf("; nodes of an older release stored %d with the current time as their write time, so restoring a later backup needs --replace", n)
	}
	return text
}

// restorer writes the records of a chain into a cluster.
type restorer struct {
	db        *client.Client
	namespace uint8
	replace   bool // newer records, too
	pace      *adminclient.Pace
	tally     tally
}

// change is what a restore has to do to one record.
type change struct {
	entry
	kind changeKind
}

type changeKind uint8

const (
	changePut    changeKind = iota
	changeDelete            // the record was deleted between two backups
	changeExpire            // it has expired since the backup, and older versions must not outlive it
)

// atOnce is how many writes of one slice are in flight.
const atOnce = 32

// slice restores the records of one slice.
func (r *restorer) slice(ctx context.Context, c *chain, i int) error {
	var block []change
	there := &present{db: r.db, pid: -1}
	add := func(kind changeKind) func(*entry) error {
		return func(e *entry) error {
			block = append(block, change{*e, kind})
			return nil
		}
	}
	return c.slice(i, visitor{record: add(changePut), deleted: add(changeDelete), flush: func() error {
		if len(block) == 0 {
			return nil
		}
		bytes, began := 0, time.Now()
		for i := range block {
			bytes += len(block[i].Body) + entrySize
		}
		err := r.apply(ctx, there, block)
		block = block[:0]
		return cmp.Or(err, r.pace.Take(ctx, bytes, time.Since(began)))
	}})
}

// apply carries out the changes of one partition. It first creates the records that are absent,
// and reads the cluster's records only if any change is left.
func (r *restorer) apply(ctx context.Context, there *present, block []change) error {
	all, done := slices.Collect(indexes(len(block))), make([]bool, len(block))
	err := each(ctx, all, atOnce, func(ctx context.Context, i int) (err error) {
		c := &block[i]
		if c.kind == changePut && c.Expiry != 0 && int64(c.Expiry) <= time.Now().Unix() {
			c.kind = changeExpire
			r.tally.expired.Add(1)
		}
		if c.kind == changePut {
			done[i], err = r.write(ctx, c, &held{})
		}
		return err
	})
	left := slices.DeleteFunc(all, func(i int) bool { return done[i] })
	if err != nil || len(left) == 0 {
		return err
	}
	if err := there.load(ctx, block[0].Digest.Partition()); err != nil {
		return err
	}
	return each(ctx, left, atOnce, func(ctx context.Context, i int) error {
		c := &block[i]
		if c.kind == changePut {
			return r.overwrite(ctx, c, there.have[c.Digest])
		}
		return r.remove(ctx, c, there.have[c.Digest])
	})
}

func indexes(n int) func(func(int) bool) {
	return func(yield func(int) bool) {
		for i := range n {
			if !yield(i) {
				return
			}
		}
	}
}

// overwrite writes a record in place of was, unless that is newer.
func (r *restorer) overwrite(ctx context.Context, c *change, was held) error {
	expect := &was // has generation zero if the record was written or deleted since the scan
	switch same := was.equals(&c.entry) && was.stamp >= c.Stamp; {
	case same && r.replace && was.stamp == c.Stamp: // a write would only change its write time
		r.tally.written.Add(1)
		return nil
	case r.replace:
		expect = nil
	case same:
		r.tally.same.Add(1)
		return nil
	case was.newerThan(c.Stamp), was.stamp == c.Stamp && !was.damaged:
		if r.tally.newer.Add(1); was.damaged {
			r.tally.damaged.Add(1)
		}
		return nil
	}
	written, err := r.write(ctx, c, expect)
	if !written && err == nil {
		r.tally.newer.Add(1)
	}
	return err
}

// remove deletes was, unless it is newer than the last version that the backups know.
func (r *restorer) remove(ctx context.Context, c *change, was held) (err error) {
	removed := false
	switch {
	case was.generation == 0:
		return nil
	case r.replace && c.kind == changeDelete:
		removed, err = r.write(ctx, c, nil)
	case !was.newerThan(c.Stamp):
		removed, err = r.write(ctx, c, &was)
	}
	if !removed && err == nil && c.kind == changeDelete {
		r.tally.undeleted.Add(1)
	}
	return err
}

// write sends one change. Unless expect is nil, the change applies only if the cluster's record
// still has that generation, zero for none. write reports whether it applied.
func (r *restorer) write(ctx context.Context, c *change, expect *held) (applied bool, err error) {
	call := &client.Call{Kind: wire.KindDelete, Namespace: r.namespace, Digest: c.Digest, TTL: wire.TTLNever, Body: wire.AppendRestored(nil, hlc.Stamp(c.Stamp), nil)}
	if expect != nil {
		call.CheckGen, call.Generation = true, expect.generation
	}
	count := &r.tally.deleted
	if c.kind == changePut {
		call.Kind, call.Body, count = wire.KindPut, append(call.Body, c.Body...), &r.tally.written
		if c.Expiry != 0 {
			// The margin keeps a node whose clock is ahead from rejecting the latest possible expiry.
			const latest = record.MaxExpiry - 60
			call.TTL = uint32(max(int64(min(c.Expiry, latest))-time.Now().Unix(), 1))
		}
	}
	err = r.submit(ctx, call)
	if c.kind == changePut && (errors.Is(err, client.ErrBadRequest) || errors.Is(err, client.ErrTooBig)) { // the master does not know the prefix
		call.Body = c.Body
		if err = r.submit(ctx, call); err == nil {
			r.tally.restamped.Add(1)
		}
	}
	switch {
	case errors.Is(err, client.ErrGeneration):
		return false, nil
	case err != nil && !errors.Is(err, client.ErrNotFound):
		return false, fmt.Errorf("write record %x: %w", c.Digest, err)
	}
	count.Add(1)
	return true, nil
}

// putPatience bounds the attempts to write one record: a change of the View takes
// much less.
const putPatience = time.Minute

// submit sends a call until it ends with a definite answer.
func (r *restorer) submit(ctx context.Context, call *client.Call) error {
	done := make(chan struct{}, 1)
	call.Done = func(*client.Call) { done <- struct{}{} }
	for end := time.Now().Add(putPatience); ; {
		err := r.db.Submit(call)
		if err == nil {
			<-done // a call ends by its own deadline
			err = call.Err
		}
		if !passing(err) || time.Now().After(end) {
			return err
		}
		if err := adminclient.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// passing reports whether a write may succeed when it is sent again. One in doubt
// may have been applied; then the next attempt finds the record there.
func passing(err error) bool {
	return errors.Is(err, client.ErrInDoubt) || errors.Is(err, client.ErrTimeout) || errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrBusy)
}
