package member

import (
	"cmp"
	"unsafe"

	"headroom/node/internal/member/framing"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// minPrefetchRequests is the minimum number of requests for which prefetching their records together pays
// off.
const minPrefetchRequests = 4

// PrefetchRequests inspects the bytes that have arrived from clients or from a node, before Receive gets them frame by
// frame. It prefetches the index entries and records of the single-record requests into the CPU caches, so that their
// cache misses overlap. It has no other effect.
func (nt *namespaceTable) PrefetchRequests(s *Session, inputs [][]byte) {
	numbering := nt.numbering.Load()
	tooShort := len(inputs) == 1 && len(inputs[0]) < minPrefetchRequests*(wire.HeaderSize+len(record.Digest{}))
	if numbering == nil || tooShort {
		return
	}

	// Clients use the cluster's namespace numbers, and other nodes use those of this node.
	namespaces := nt.namespaces
	if s.Class == framing.Client {
		namespaces = numbering.namespaces[:]
	}

	var ns *Namespace // that of the first request; those of other namespaces are skipped
	s.digests = s.digests[:0]
	for _, frames := range inputs {
		for len(frames) >= wire.HeaderSize {
			h, err := wire.ParseHeader(frames)
			if err != nil || len(frames) < wire.HeaderSize+int(h.Length) {
				break
			}
			number, d := wire.PeekRecord(h.Kind, frames[wire.HeaderSize:][:h.Length])
			frames = frames[wire.HeaderSize+int(h.Length):]
			if d == nil || int(number) >= len(namespaces) {
				continue
			}

			ns = cmp.Or(ns, namespaces[number])
			if ns != nil && ns == namespaces[number] {
				ns.prefetch(h.Kind, d)
				s.digests = append(s.digests, *d)
			}
		}
	}

	if len(s.digests) >= minPrefetchRequests {
		ns.store.PrefetchRecords(s.digests)
	}
}

// prefetch prefetches the state that a request for a record uses, apart from the record itself.
func (ns *Namespace) prefetch(kind wire.Kind, d *record.Digest) {
	if kind != wire.KindReplicate && kind != wire.KindChange && kind != wire.KindCompressed {
		ns.Routes.Prefetch(d)
	}

	pid := d.Partition()
	isGet := kind == wire.KindGet || kind == wire.KindGetHeader || kind == wire.KindRead
	if isGet && ns.Routes.Serves(pid) { // other gets are forwarded by the transaction core
		return
	}

	part := unsafe.Pointer(ns.shards[pid%len(ns.shards)].core.PrefetchAddress(pid))
	storage.Prefetch(part)
	storage.Prefetch(unsafe.Add(part, 64)) // the state spans two cache lines
	if !isGet {
		ns.store.PrefetchBucketHash(d)
	}
}

// prefetchAll prefetches the records of a batch, and the state that their requests use.
func (ns *Namespace) prefetchAll(kind wire.Kind, digests []record.Digest) {
	for i := range digests {
		ns.prefetch(kind, &digests[i])
	}
	ns.store.PrefetchRecords(digests)
}
