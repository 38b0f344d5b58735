package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

const (
	// scanWorkers is the number of partitions scanned concurrently. A single worker would wait a round trip for each
	// reply, and many would slow down other requests.
	scanWorkers = 4
	// maxScanPageRecords is the maximum number of records in one reply. A node stops earlier if the reply is full.
	maxScanPageRecords = 1024
	// scanTimeout is how long a scan without a deadline waits for a partition that does not respond. Any view change
	// takes less.
	scanTimeout = 30 * time.Second
	// maxRetriedRecords limits the unreadable records that a scan retries. Further ones are reported at once.
	maxRetriedRecords = 64 << 10
	// retryInterval is the interval between the retries of unreadable records. Fetching a record from another replica
	// takes a second or two.
	retryInterval = 500 * time.Millisecond
)

// ScanError reports how far a failed scan got. All partitions below Partition were scanned
// completely, so WithPartitions(Partition, …) resumes the scan.
type ScanError struct {
	Partition int   // the lowest partition that was not scanned completely
	Err       error // ErrUnavailable, a context's error, or what the callback returned
}

// Error names the partition and the cause.
func (e *ScanError) Error() string { return fmt.Sprintf("scan: partition %d: %v", e.Partition, e.Err) }

// Unwrap returns Err.
func (e *ScanError) Unwrap() error { return e.Err }

// Scan calls visit for each record of a set ("" for all sets), in no particular order. Every
// record that exists throughout the scan is visited at least once. A record can be visited
// twice, because a partition is rescanned if its master changes.
//
// Calls to visit are not concurrent, and visit may keep the Record. An error from visit ends the
// scan. Errors have the type *ScanError. Options: WithNamespace, WithPartitions, WithDigests,
// WithLimit, WithStages, WithStamps, WithUnreadable.
func (c *Client) Scan(ctx context.Context, set string, visit func(Record) error, opts ...Option) error {
	o := c.resolveOptions(opts)
	if o.numPartitions == 0 {
		o.numPartitions = cluster.Partitions - o.firstPartition
	}
	end := o.firstPartition + o.numPartitions

	if o.limit < 0 {
		return &ScanError{Partition: o.firstPartition, Err: fmt.Errorf("%w: a limit of %d records", ErrOption, o.limit)}
	}
	if o.firstPartition < 0 || o.numPartitions < 0 || end > cluster.Partitions {
		return &ScanError{Partition: o.firstPartition, Err: fmt.Errorf("%w: partitions %d to %d", ErrOption, o.firstPartition, end-1)}
	}
	if len(set) > record.MaxSet {
		return &ScanError{Partition: o.firstPartition, Err: record.ErrSet}
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s := &scan{
		client:         c,
		namespace:      o.namespace,
		set:            set,
		visit:          visit,
		stop:           cancel,
		recordsLeft:    o.limit,
		hasLimit:       o.limit > 0,
		onUnreadable:   o.onUnreadable,
		unreadableWait: o.unreadableWait,
	}
	if o.withStamps {
		s.flags = wire.FlagStamps
	}
	if o.onUnreadable != nil {
		s.flags |= wire.FlagUnreadable
	}
	if s.hasLimit {
		s.stages.begin(o.stages, c.Now())
		defer s.stages.report(o.stages)
	}

	s.nextPartition.Store(int64(o.firstPartition))
	s.endPartition = end
	s.failedPartition = end
	if o.digests == nil {
		s.scanPartitions(ctx, min(scanWorkers, o.numPartitions))
	}

	// Records selected by digest are fetched one at a time, like those that the scan found unreadable.
	for _, d := range o.digests {
		if p := d.Partition(); p >= o.firstPartition && p < end {
			s.toFetch = append(s.toFetch, wire.ScanItem{Digest: d})
		}
	}
	if s.err == nil {
		s.fetchIndividually(ctx)
	}

	if s.err != nil {
		return &ScanError{Partition: s.failedPartition, Err: s.err}
	}
	return nil
}

// scan is the state of one running scan.
type scan struct {
	client         *Client
	namespace      string
	set            string
	stop           context.CancelCauseFunc
	nextPartition  atomic.Int64  // partition to scan next
	endPartition   int           // one past the last partition
	hasLimit       bool          // the scan stops after recordsLeft more records, and has only one worker
	flags          uint8         // request flags, which select optional fields of each record
	unreadableWait time.Duration // how long unreadable records are retried
	stages         stageTotals   // the latency breakdown; used only if hasLimit

	mu              sync.Mutex // guards all below and serializes visit and onUnreadable
	visit           func(Record) error
	onUnreadable    func(Record) error // if nil, an unreadable record fails the scan
	toFetch         []wire.ScanItem    // records to fetch individually after all others are visited
	recordsLeft     int                // records still wanted, if hasLimit
	failedPartition int                // lowest partition that was not finished
	err             error
}

// scanPartitions scans the partitions with several concurrent workers.
func (s *scan) scanPartitions(ctx context.Context, workers int) {
	if workers == 1 || s.hasLimit {
		s.runWorker(ctx)
		return
	}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() { s.runWorker(ctx) })
	}
	wg.Wait()
}

// runWorker scans partitions until there are no more.
func (s *scan) runWorker(ctx context.Context) {
	for {
		p := int(s.nextPartition.Add(1) - 1)
		if p >= s.endPartition || s.reachedLimit() {
			return
		}
		if err := s.scanPartition(ctx, p); err != nil {
			s.fail(p, err)
			return
		}
	}
}

func (s *scan) reachedLimit() bool { return s.hasLimit && s.recordsLeft == 0 }

// fail ends the scan. It keeps the first error, and the lowest partition that was not
// finished.
func (s *scan) fail(p int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
	s.failedPartition = min(s.failedPartition, p)
	s.stop(err)
}

func (s *scan) scanPartition(ctx context.Context, p int) error {
	request := wire.Scan{Partition: uint16(p), Max: maxScanPageRecords, Set: s.set}
	return s.readPages(ctx, request, func(reply *wire.ScanReply) (done bool, err error) {
		err = s.deliver(reply)
		return reply.Done || s.hasLimit && s.recordsLeft == 0, err
	})
}

// readPages runs the scan request q and passes each page to the callback take, until take reports that it is done. If
// the master changes, readPages restarts from the first page.
func (s *scan) readPages(ctx context.Context, q wire.Scan, take func(*wire.ScanReply) (done bool, err error)) error {
	pages := route.PartitionScan{StartCursor: q.Cursor}
	pause := backoff{}
	giveUp := s.client.partitionDeadline(ctx)
	for {
		if err := s.checkAborted(ctx, giveUp); err != nil {
			return err
		}

		r := s.client.routes.Load()
		ns := r.namespace(s.namespace)
		if ns < 0 {
			return ErrNoNamespace
		}
		q.Namespace = uint8(ns)
		if s.hasLimit {
			q.Max = uint16(min(int(q.Max), s.recordsLeft))
		}

		reply, err := s.requestPage(ctx, r.master(q.Namespace, int(q.Partition)), &pages, &q)
		if err != nil {
			return err
		}
		if reply == nil {
			pause.wait(ctx, s.client, r, cluster.Never)
			continue
		}
		if done, err := take(reply); done || err != nil {
			return err
		}

		// The deadline limits the time without progress, so each page renews it.
		pause = backoff{}
		giveUp = s.client.partitionDeadline(ctx)
	}
}

// partitionDeadline returns the deadline for one partition's response. It returns cluster.Never if ctx has
// a deadline, which then applies instead.
func (c *Client) partitionDeadline(ctx context.Context) cluster.Instant {
	if _, ok := ctx.Deadline(); ok {
		return cluster.Never
	}
	return c.Now().Add(max(scanTimeout, c.cfg.Timeout))
}

func (s *scan) checkAborted(ctx context.Context, giveUp cluster.Instant) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case s.client.closing.Load():
		return ErrClosed
	case s.client.Now() >= giveUp:
		return ErrUnavailable
	}
	return nil
}

// requestPage sends one scan request to n and waits for the reply. A nil reply means that the caller
// should retry.
func (s *scan) requestPage(ctx context.Context, n *node, pages *route.PartitionScan, q *wire.Scan) (*wire.ScanReply, error) {
	if n == nil {
		return nil, nil
	}

	q.Cursor = pages.Cursor(n.id)
	done := make(chan []byte, 1)
	call := &Call{Kind: wire.KindScan, Namespace: q.Namespace, rawPayload: q.Append(nil), flags: s.flags}
	call.Done = func(call *Call) { done <- bytes.Clone(call.Bins) }
	s.stages.attach(call)
	if s.client.submitTo(n, call, s.client.Now().Add(s.client.cfg.Timeout)) != nil {
		return nil, nil
	}

	var payload []byte
	select {
	case payload = <-done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	reply := &wire.ScanReply{Status: call.Status}
	if call.Err == nil {
		reply.Stamped = call.flags&wire.FlagStamps != 0
		reply.HasUnreadableFlags = call.flags&wire.FlagUnreadable != 0
		if err := reply.Parse(payload); err != nil {
			return nil, err
		}
	}

	switch accepted, retry := pages.HandleResponse(reply.Status, reply.Next); {
	case accepted:
		s.stages.add(call)
		return reply, nil
	case retry:
		return nil, nil
	}
	return nil, errorOfStatus(reply.Status)
}

// deliver visits the records of a reply.
func (s *scan) deliver(reply *wire.ScanReply) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	for i := range reply.Items {
		it := &reply.Items[i]
		if it.Unreadable && s.unreadableWait > 0 && len(s.toFetch) < maxRetriedRecords {
			it.Body = nil // do not retain the reply's memory
			s.toFetch = append(s.toFetch, *it)
			continue
		}
		if err := s.visitLocked(it); err != nil {
			return err
		}
		if s.hasLimit && s.recordsLeft == 0 {
			return nil
		}
	}
	return nil
}

// visitLocked passes one record to the caller.
func (s *scan) visitLocked(it *wire.ScanItem) error {
	if it.Unreadable {
		return s.onUnreadable(Record{Digest: it.Digest, Generation: it.Generation, Expiry: it.Expiry, Stamp: it.Stamp})
	}
	body := record.Body(it.Body)
	if err := body.Validate(); err != nil {
		return err
	}
	if s.hasLimit {
		s.recordsLeft--
	}
	return s.visit(Record{
		Digest:     it.Digest,
		Set:        body.Set(),
		Key:        body.Key(),
		Generation: it.Generation,
		Expiry:     it.Expiry,
		Stamp:      it.Stamp,
		Bins:       body.RawBins(),
	})
}

// fetchIndividually fetches the records in toFetch, which are unreadable or were selected by digest, until each has been
// visited or deleted, or the caller's wait time is over.
func (s *scan) fetchIndividually(ctx context.Context) {
	if d, ok := ctx.Deadline(); ok {
		s.unreadableWait = min(s.unreadableWait, time.Until(d)/2) // finish before the context's deadline, which would fail the scan
	}

	known := map[record.Digest]bool{} // a rescanned partition may have added duplicates
	s.toFetch = slices.DeleteFunc(s.toFetch, func(it wire.ScanItem) bool {
		twice := known[it.Digest]
		known[it.Digest] = true
		return twice
	})

	for end := s.client.Now().Add(s.unreadableWait); len(s.toFetch) > 0; {
		isLastRound := s.client.Now() >= end
		left := s.toFetch[:0]
		for i := range s.toFetch {
			if s.reachedLimit() {
				return
			}

			it, err := s.fetchOne(ctx, s.toFetch[i].Digest)
			switch {
			case err != nil || it == nil:
			case it.Unreadable && !isLastRound: // a replica may yet repair it
				left = append(left, s.toFetch[i])
			default:
				s.mu.Lock()
				err = s.visitLocked(it)
				s.mu.Unlock()
			}

			// The scan is incomplete in every partition that still has a record to fetch.
			if err != nil {
				for _, x := range append(left, s.toFetch[i:]...) {
					s.fail(x.Digest.Partition(), err)
				}
				return
			}
		}

		s.toFetch = left
		if len(left) > 0 {
			select {
			case <-time.After(min(retryInterval, max(0, end.Sub(s.client.Now())))):
			case <-ctx.Done():
			}
		}
	}
}

// fetchOne fetches one record. It returns nil if the record does not exist or is in another set. The
// request omits the set, because the node would otherwise scan on until it finds a record of
// that set.
func (s *scan) fetchOne(ctx context.Context, d record.Digest) (it *wire.ScanItem, err error) {
	q := wire.Scan{Partition: uint16(d.Partition()), Cursor: uint64(d.Place()), Max: 1}
	err = s.readPages(ctx, q, func(reply *wire.ScanReply) (bool, error) {
		i := slices.IndexFunc(reply.Items, func(x wire.ScanItem) bool { return x.Digest == d })
		if i >= 0 && (s.set == "" || reply.Items[i].Unreadable || record.Body(reply.Items[i].Body).Set() == s.set) {
			it = &reply.Items[i]
		}

		// A place is a position in the partition's scan order, and several digests can share one. Large
		// records with the same place are on separate pages, so the search continues while the next cursor
		// has that place.
		placeContinues := !reply.Done && uint32(reply.Next) == d.Place()
		return i >= 0 || !placeContinues, nil
	})
	return it, err
}
