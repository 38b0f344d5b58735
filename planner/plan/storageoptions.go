package plan

import (
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// storageOptionDemand is the part of a Demand that results from requirements.StorageOptions.
type storageOptionDemand struct {
	FlashIndex float64 // bytes of the devices that are set aside for indexes
	// indexedReads and indexedWrites are the operations per second on namespaces with an index on flash.
	indexedReads, indexedWrites float64
	averageIndexedWrites        float64 // indexedWrites at the average rate, which determines wear
	// compressCores is the cores needed to compress the writes of one replica, and decompressCores is the cores needed
	// to decompress all reads. Both are cores of the reference machine.
	compressCores, decompressCores float64
	// recompressTime is the CPU seconds that compression adds to the migration of one replica, on the reference machine.
	recompressTime float64
	// compressedBody is Demand.BodyBytes after compression.
	compressedBody float64
}

// addStorageOptions adds the load of a namespace's storage options. body is the size of its mean record.
func (d *Demand) addStorageOptions(n *requirements.Namespace, body float64, l flashLoad, at valueResolver) {
	d.compressedBody += l.stored * body * n.CompressedShare(at)
	if _, ok := d.Store.(store.FlashIndexer); ok && n.FlashIndex {
		d.indexedReads += l.reads * l.peak
		d.indexedWrites += (l.puts + l.deletes) * l.peak
		d.averageIndexedWrites += (l.puts + l.deletes) * l.growth
	}
	if s, ok := d.Store.(store.Compressor); ok && n.Compression != "" {
		cost := s.CompressionCPU(n.Compression)
		d.compressCores += l.puts * l.peak * body * cost.Write
		d.decompressCores += l.reads * l.peak * body * cost.Read
		if d.traits.Replication.SendsCompressed { // a replica expands the record, and compresses it with its own dictionary
			d.decompressCores += l.puts * l.peak * body * cost.Read
		}
		d.recompressTime += l.stored * body * cost.Migrate
	}
}

// IndexPages returns the pages of indexes on flash that a node reads and writes per second, without any cache. Every
// operation reads a page, and every write also writes it. Defragmentation looks up each record of a block, and
// updates the entries of the records that it moves.
func (d *Demand) IndexPages(opShare, writeShare, mark float64) (reads, writes float64) {
	if d.FlashIndex == 0 {
		return 0, 0
	}
	writes = writeShare * d.indexedWrites * model.WriteAmplification(mark)
	return opShare*d.indexedReads + writeShare*d.indexedWrites + writes, writes
}

// storageOptionCores returns the cores that a node uses for compression and for index pages, at the store's
// default low-water mark. A page costs as much as a record that is read from a device.
func (d *Demand) storageOptionCores(opShare, writeShare float64, k *Machine) float64 {
	cores := (opShare*d.decompressCores + writeShare*d.compressCores) * k.relativeCPUTime
	if d.FlashIndex > 0 {
		reads, writes := d.IndexPages(opShare, writeShare, d.traits.Limits.MinLowWaterMark)
		cores += (reads + writes) * k.DeviceCPU
	}
	return cores
}

// recompressCPU returns the CPU seconds that compression adds to the migration of the mean record.
func (d *Demand) recompressCPU(k *Machine) float64 {
	return d.recompressTime * k.relativeCPUTime / max(d.Records, 1)
}

// recordFill returns the share of a node's device space that its records fill, not counting the space for indexes.
// stored is the node's share of the data.
func (d *Demand) recordFill(stored float64, k *Machine) float64 {
	return stored * d.FlashStoredBytes / max(k.DeviceBytes-stored*d.FlashIndex, 1)
}
