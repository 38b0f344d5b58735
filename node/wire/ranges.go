package wire

const (
	// PositionEnd follows the last position of a partition. A record's position is record.Digest.Place.
	PositionEnd = 1 << 32
	// MaxRangeLevel is the highest HashedRange.Level.
	MaxRangeLevel = 4
	// MaxRanges bounds the ranges of one message.
	MaxRanges = 4096
)

// Range is the part of a partition from the position First up to, but not including, End.
type Range struct{ First, End uint64 }

// appendRange appends the distance of x from an earlier position, and its width, as uvarints.
func appendRange(b []byte, x Range, previousEnd uint64) []byte {
	b = AppendUvarint(b, x.First-previousEnd)
	return AppendUvarint(b, x.End-x.First)
}

func (r *Reader) readRange(previousEnd uint64) Range {
	gap, width := r.Uvarint(), r.Uvarint()
	x := Range{First: previousEnd + gap, End: previousEnd + gap + width}
	if width == 0 || max(gap, width, x.End) > PositionEnd {
		r.fail("range is empty or beyond the partition")
	}
	return x
}

// HashedRange is a range that two replicas compare. The ranges of a message ascend and do not overlap.
type HashedRange struct {
	Range
	// Level is the number of times that the range may still be divided. If a range of level 0 differs, StepCompared
	// has its versions.
	Level uint8
	// Hash is the XOR of the fingerprints of the master's records. Only StepCompare has it.
	Hash uint64
}

// appendRanges appends a count uvarint, and for each range its bounds, level u8 and, in a request, hash u64.
func (m *Migrate) appendRanges(b []byte) []byte {
	b = AppendUvarint(b, uint64(len(m.Ranges)))
	var previousEnd uint64
	for _, x := range m.Ranges {
		b = appendRange(b, x.Range, previousEnd)
		b = append(b, x.Level)
		if m.Step == StepCompare {
			b = AppendU64(b, x.Hash)
		}
		previousEnd = x.End
	}
	return b
}

func (m *Migrate) parseRanges(r *Reader) {
	var previousEnd uint64
	for range r.Count(MaxRanges, 3) { // the gap, the width and the level take at least a byte each
		x := HashedRange{Range: r.readRange(previousEnd), Level: r.U8()}
		if x.Level > MaxRangeLevel {
			r.fail("unknown level of a range")
		}
		if m.Step == StepCompare {
			x.Hash = r.U64()
		}
		m.Ranges = append(m.Ranges, x)
		previousEnd = x.End
	}
}
