package member

import (
	"unsafe"

	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// minPrefetchRequests is the minimum number of requests for which prefetching their records together pays
// off.
const minPrefetchRequests = 4

// PrefetchRequests inspects the bytes that have arrived from clients, before Receive gets them frame by
// frame. It prefetches the index entries and records of each input's leading single-record requests into the
// CPU caches, so that their cache misses overlap. It has no other effect.
func (n *Node) PrefetchRequests(s *Session, inputs [][]byte) {
	const digestAt = wire.HeaderSize + 1 // the digest follows the one-byte namespace number
	const digestEnd = digestAt + len(record.Digest{})
	x, first := n.numbering.Load(), inputs[0]
	if x == nil || len(first) < digestEnd || len(inputs) == 1 && len(first) < minPrefetchRequests*digestEnd {
		return
	}
	number := first[wire.HeaderSize]
	if int(number) >= len(x.namespaces) || x.namespaces[number] == nil {
		return
	}
	space := x.namespaces[number]
	s.digests = s.digests[:0]
	for _, frames := range inputs {
		for len(frames) >= digestEnd && frames[wire.HeaderSize] == number {
			h, err := wire.ParseHeader(frames)
			if err != nil || h.Kind < wire.KindGet || h.Kind > wire.KindOperate {
				break
			}
			d := (*record.Digest)(frames[digestAt:digestEnd])
			space.prefetch(h.Kind, d)
			s.digests = append(s.digests, *d)
			frames = frames[min(len(frames), wire.HeaderSize+int(h.Length)):]
		}
	}
	if len(s.digests) >= minPrefetchRequests {
		space.store.PrefetchRecords(s.digests)
	}
}

// prefetch prefetches the state that a request for a record uses, apart from the record itself.
func (s *Namespace) prefetch(kind wire.Kind, d *record.Digest) {
	pid := d.Partition()
	if kind == wire.KindGet || kind == wire.KindGetHeader {
		s.Routes.Prefetch(d)
		return
	}
	part := unsafe.Pointer(s.shards[pid%len(s.shards)].core.PrefetchAddress(pid))
	storage.Prefetch(part)
	storage.Prefetch(unsafe.Add(part, 64)) // the state spans two cache lines
	s.store.PrefetchBucketHash(d)
}

// prefetchAll prefetches the records of a batch, and the state that their requests use.
func (s *Namespace) prefetchAll(kind wire.Kind, digests []record.Digest) {
	for i := range digests {
		s.prefetch(kind, &digests[i])
	}
	s.store.PrefetchRecords(digests)
}
