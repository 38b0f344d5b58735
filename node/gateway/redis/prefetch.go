package redis

import "headroom/node/wire"

// prefetchBatches prefetches the records of a wave, so that their cache misses overlap.
func (w *worker) prefetchBatches() {
	kind := wire.KindGet
	w.prefetched = w.prefetched[:0]
	for i := range w.wave.batches {
		b := &w.wave.batches[i]
		w.prefetched = append(w.prefetched, b.queue.digest)
		if b.writes {
			kind = wire.KindRedis
		}
	}
	w.gateway.node.Prefetch(kind, w.prefetched)
}
