package wire

import "headroom/node/cluster"

// ProgressWithOverdue is a Progress that is followed by an Overdue, which may be empty.
type ProgressWithOverdue struct {
	Progress
	Overdue Overdue
}

// Append appends the payload to b.
func (p *ProgressWithOverdue) Append(b []byte) []byte {
	b = p.Progress.Append(b)
	return append(b, p.Overdue...)
}

// Parse reads the payload.
func (p *ProgressWithOverdue) Parse(b []byte) error {
	r := NewReader(b)
	r.readStruct(&p.Progress)
	p.Overdue = Overdue(r.take(r.Len() / overdueItemSize * overdueItemSize))
	return r.Done()
}

// Overdue lists the partitions whose writes a member has not flushed in time. It has an item for each namespace with
// such partitions:
//
//	item: namespace u8 | bitmap 512
type Overdue string

// OverdueBitmap has one bit for each partition, or is empty.
type OverdueBitmap string

const overdueItemSize = 1 + cluster.Partitions/8

// With returns o with the given partitions of a further namespace.
func (o Overdue) With(namespace uint8, partitions []int) Overdue {
	if len(partitions) == 0 {
		return o
	}
	item := [overdueItemSize]byte{namespace}
	for _, pid := range partitions {
		item[1+pid/8] |= 1 << (pid % 8)
	}
	return o + Overdue(item[:])
}

// Of returns the partitions of a namespace.
func (o Overdue) Of(namespace uint8) OverdueBitmap {
	for ; o != ""; o = o[overdueItemSize:] {
		if o[0] == namespace {
			return OverdueBitmap(o[1:overdueItemSize])
		}
	}
	return ""
}

// Has reports whether a partition is in the bitmap.
func (b OverdueBitmap) Has(pid int) bool { return b != "" && b[pid/8]&(1<<(pid%8)) != 0 }
