package device

import (
	"cmp"
	"iter"
	"math"
	"math/rand/v2"
	"time"
)

// blockHeaderBytes is the size of the header, and of the trailer, of a node's write block.
const blockHeaderBytes = 64

// engineLog reproduces the writes and the defragmentation of node/storage in its steady state, without records or an
// index. In that state every block that fills up is defragmented sooner or later, so engineLog defragments one block for
// each block that it closes. TestTheEnginePatternMatchesTheEngine compares the two.
type engineLog struct {
	cfg *Config
	rng *rand.Rand

	client, defrag openBlock // new records and moved records fill separate blocks
	recordsToMove  int       // records that defragmentation has yet to append
	writes, reads  []extent  // the requests that have become due; see takeDueRequests
}

// openBlock is a write block that is being filled.
type openBlock struct {
	off           int64
	used, written int // the bytes that are filled, and the part of them that has been written
	records       int
}

func newEngineLog(c *Config) *engineLog {
	g := &engineLog{cfg: c, rng: c.newRand(BlockWrites)}
	// In the steady state, the open blocks are half full on average.
	l := &c.Load
	half := l.BlockBytes / 2 / l.AlignBytes * l.AlignBytes
	for _, b := range []*openBlock{&g.client, &g.defrag} {
		*b = g.newBlock()
		b.used = max(half, b.used)
		b.written = half
		b.records = half / l.storedRecordBytes()
	}
	return g
}

// liveRecordsAtDefrag returns the number of live records that a block holds when it falls below the low-water mark and is
// defragmented.
func (l *Load) liveRecordsAtDefrag() int {
	recordsAtMark := l.DefragLowWater * float64(l.blockCapacity()) / float64(l.storedRecordBytes())
	belowMark := int(math.Ceil(recordsAtMark)) - 1
	recordsPerBlock := l.blockCapacity() / l.storedRecordBytes()

	// The result is at least one record short of a full block, so that defragmentation always frees space.
	return max(min(belowMark, recordsPerBlock-1), 0)
}

func (e *engineLog) newBlock() openBlock {
	return openBlock{off: e.cfg.randomBlock(e.rng).off, used: blockHeaderBytes}
}

// addRecord appends a client's record, and the records that defragmentation moves.
func (e *engineLog) addRecord() {
	e.appendTo(&e.client)
	for ; e.recordsToMove > 0; e.recordsToMove-- {
		e.appendTo(&e.defrag)
	}
}

func (e *engineLog) appendTo(b *openBlock) {
	l := &e.cfg.Load
	if b.used+l.storedRecordBytes() > l.BlockBytes-blockHeaderBytes {
		e.closeBlock(b)
	}
	b.used += l.storedRecordBytes()
	b.records++
}

// closeBlock writes the unwritten rest of b, and defragments one block. A block with much padding may have fewer
// records than the low-water mark allows.
func (e *engineLog) closeBlock(b *openBlock) {
	l := &e.cfg.Load
	e.writes = append(e.writes, extent{b.off + int64(b.written), l.BlockBytes - b.written})
	live := l.liveRecordsAtDefrag()
	if live > 0 {
		e.reads = append(e.reads, e.cfg.randomBlock(e.rng))
	}
	e.recordsToMove += min(b.records, live)
	*b = e.newBlock()
}

// flush writes the new records of the open blocks. The next record starts at the next device block.
func (e *engineLog) flush() {
	l := &e.cfg.Load
	for _, b := range []*openBlock{&e.client, &e.defrag} {
		switch to := roundUp(b.used, l.AlignBytes); {
		case b.used == max(b.written, blockHeaderBytes): // no new records
		case to == l.BlockBytes:
			e.closeBlock(b)
		default:
			e.writes = append(e.writes, extent{b.off + int64(b.written), to - b.written})
			b.used, b.written = to, to
		}
	}
}

// takeDueRequests returns the writes and the reads that have become due since its last call.
func (e *engineLog) takeDueRequests() (writes, reads []extent) {
	writes, reads = e.writes, e.reads
	e.writes, e.reads = nil, nil
	return writes, reads
}

// engineSchedule yields the block writes, block reads or syncs of a node without commit-to-device. Each stream replays
// the same log, so that a stream that falls behind does not delay the others.
func (c *Config) engineSchedule(k StreamKind) iter.Seq[request] {
	return func(yield func(request) bool) {
		log := newEngineLog(c)
		interval := float64(time.Second) / (c.Load.Rate * (1 - c.Load.ReadShare)) // ns between two record writes
		period := cmp.Or(c.SyncPeriod, time.Second)
		nextSync := period

		// Each iteration appends one client record. A periodic sync that is due before the record comes first.
		for n := 0.0; ; n++ {
			due := time.Duration(min(n*interval, float64(c.end())))
			if due >= nextSync && nextSync < c.end() {
				log.flush()
				writes := log.writes
				log.writes = nil
				if k == Syncs && !yield(request{due: nextSync, writes: writes, sync: true}) {
					return
				}
				nextSync = due.Truncate(period) + period
			}
			if due >= c.end() {
				return
			}

			log.addRecord()
			writes, reads := log.takeDueRequests()
			for i := range writes {
				if k == BlockWrites && !yield(request{due: due, writes: writes[i : i+1]}) {
					return
				}
			}
			for _, read := range reads {
				if k == BlockReads && !yield(request{due: due, read: read}) {
					return
				}
			}
		}
	}
}
