package fit

import (
	"headroom/planner/internal/rig"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// compressionUse is the part of an observation that concerns compression. It is zero without compression.
type compressionUse struct {
	compressionRatio float64 // as the nodes reported it
	compressionCores float64 // the estimated cores that all nodes together used for compression
}

// observeCompression records the compression ratio of a run and its estimated CPU cost. A model holds the costs without
// compression, because plans add the store's estimate. The fit therefore deducts the same estimate from the run.
func (o *observation) observeCompression(r *rig.Run) {
	o.compressionRatio = r.CompressionRatio()
	if s, ok := o.store.(store.Compressor); ok && o.compressionRatio > 1 && store.HasDictionary(s) {
		cost := s.CompressionCPU(requirements.DictionaryCompression)
		o.compressionCores = o.valueBytes * (o.readRate*cost.Read + o.writeRate*float64(o.copies)*cost.Write)
	}
}
