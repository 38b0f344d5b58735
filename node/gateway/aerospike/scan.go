package aerospike

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"net"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
	"headroom/node/wire"
)

// scanPageRecords is how many records are read at a time.
const scanPageRecords = 512

// scan is the state of a scan in progress.
type scan struct {
	responseStream
	request     *message.Request
	namespace   int
	recordsLeft uint64 // records that may still be sent
	startedAt   time.Time
	recordsSent uint64
}

// handleScan responds with the records of the requested partitions, in the order of Digest.Place. A
// client resumes a scan after the last digest that it received.
func (w *worker) handleScan(q *message.Request) error {
	nsIndex := w.gateway.namespaceIndex(q.Namespace)
	switch {
	case nsIndex < 0:
		w.appendEmptyStream(message.NoNamespace)
		return nil
	case q.Filter != nil || q.UsesIndex || q.UsesUDF || q.Txn || checkReadOps(q) != message.OK:
		w.appendEmptyStream(message.Unsupported)
		return nil
	}
	s := scan{responseStream: responseStream{worker: w}, request: q, namespace: nsIndex, recordsLeft: q.MaxRecords, startedAt: time.Now()}

	// A MaxRecords of zero means no limit.
	if s.recordsLeft == 0 {
		s.recordsLeft = 1<<64 - 1
	}
	s.begin()
	err := s.sendPartitions()
	if err == nil {
		s.finish(message.OK)
	}
	return err
}

func (s *scan) sendPartitions() error {
	// Older clients name no partitions, and scan all that this node masters.
	if s.request.Partitions == nil && s.request.Digests == nil {
		owned := s.worker.gateway.masterBitmap(s.namespace)
		for pid := range cluster.Partitions {
			if owned[pid/8]&(0x80>>(pid%8)) != 0 {
				if err := s.sendPartition(pid, nil); err != nil {
					return err
				}
			}
		}
		return nil
	}

	for p := s.request.Partitions; len(p) > 0; p = p[2:] {
		if pid := int(binary.LittleEndian.Uint16(p)); pid < cluster.Partitions {
			if err := s.sendPartition(pid, nil); err != nil {
				return err
			}
		}
	}

	// Each digest resumes the scan of its partition.
	for d := s.request.Digests; len(d) > 0; d = d[20:] {
		after := (*record.Digest)(d)
		if err := s.sendPartition(after.Partition(), after); err != nil {
			return err
		}
	}
	return nil
}

// sendPartition sends the records of a partition in scan order. If after is not nil, it starts after
// that digest.
func (s *scan) sendPartition(pid int, after *record.Digest) error {
	q := wire.Scan{Namespace: uint8(s.namespace), Partition: uint16(pid), Set: string(s.request.Set)}
	if after != nil {
		q.Cursor = uint64(after.Place())
	}
	page := uint64(scanPageRecords)
	if s.request.Rate > 0 { // a page holds at most one second's records
		page = min(page, uint64(s.request.Rate))
	}

	for s.recordsLeft > 0 {
		if s.worker.gateway.IsClosing() || s.worker.Conn.HasHungUp() { // a normal end would mean a complete scan
			return net.ErrClosed
		}

		q.Max = uint16(min(page, s.recordsLeft))
		r := s.worker.gateway.node.Scan(q)
		switch r.Status {
		case wire.StatusOK:
		case wire.StatusBusy: // a write has not reached all replicas in time
			time.Sleep(time.Millisecond)
			continue
		default: // the client retries the partition at its new master
			s.worker.appendHead(message.Head{Info3: message.PartitionDone, Result: message.Unavailable, Generation: uint32(pid)})
			return s.sendIfFull()
		}

		if err := s.sendPage(r.Items, after); err != nil {
			return err
		}
		if err := s.limitRate(); err != nil || r.Done {
			return err
		}
		q.Cursor = r.Next
	}
	return nil
}

// sendPage sorts items into scan order and sends them, up to the scan's record limit. If after is not nil, it starts
// after that digest.
func (s *scan) sendPage(items []wire.ScanItem, after *record.Digest) error {
	slices.SortFunc(items, func(a, b wire.ScanItem) int { return compareScanOrder(&a.Digest, &b.Digest) })
	for i := 0; i < len(items) && s.recordsLeft > 0; i++ {
		if after != nil && compareScanOrder(&items[i].Digest, after) <= 0 {
			continue
		}
		s.appendRecord(&items[i])
		if err := s.sendIfFull(); err != nil {
			return err
		}
	}
	return nil
}

// compareScanOrder compares the positions of two records of a partition in a scan.
func compareScanOrder(a, b *record.Digest) int {
	if c := cmp.Compare(a.Place(), b.Place()); c != 0 {
		return c
	}
	return bytes.Compare(a[:], b[:])
}

// appendRecord appends one record to the pending response, unless it has none of the selected bins.
func (s *scan) appendRecord(it *wire.ScanItem) {
	body := record.Body(it.Body)
	set, key := body.Set(), body.Key()

	// Two fields are always present: the namespace and the digest.
	h := message.Head{Generation: uint32(it.Generation), TTL: message.ExpiryFromUnix(it.Expiry), Fields: 2}
	if set != "" {
		h.Fields++
	}
	if !key.IsNil() {
		h.Fields++
	}

	// The record joins the response only when out is assigned to Out, so returning earlier drops it.
	at := len(s.worker.Out)
	out := message.AppendField(h.Append(s.worker.Out), message.FieldNamespace, s.request.Namespace)
	if set != "" {
		out = message.AppendField(out, message.FieldSet, set)
	}
	out = message.AppendField(out, message.FieldDigest, it.Digest[:])
	if !key.IsNil() {
		out = appendKey(out, key)
	}

	if s.request.Info1&message.NoBins == 0 {
		var n int
		out, n = appendBins(out, s.request, body.RawBins())
		if n == 0 && s.request.Ops > 0 {
			return
		}
		message.SetOpCount(out, at, n)
	}

	s.worker.Out = out
	s.recordsLeft--
	s.recordsSent++
}

// limitRate enforces the client's limit on records per second. It sends the pending records before it
// waits.
func (s *scan) limitRate() error {
	if s.request.Rate == 0 {
		return nil
	}
	due := time.Duration(float64(s.recordsSent) / float64(s.request.Rate) * float64(time.Second))
	wait := due - time.Since(s.startedAt)
	if wait <= 0 {
		return nil
	}
	if err := s.send(); err != nil {
		return err
	}
	time.Sleep(wait)
	return nil
}
