package wire

import (
	"time"

	"headroom/node/cluster"
)

// Liveness is the part of a heartbeat that package liveness uses to find slow members. It travels as the address of an
// Endpoint with the sender's ID:
//
//	livenessTag | flags u8 | disk delay | pause | ack delay | extra lease | (node u64, inc u64)...
//
//	flags:     1 excluded, 2 no lease, 4 the remaining fields follow, 8 and 16 the verdict, 32 needed, 64 lossy
//	durations: milliseconds u16
//
// A healthy node sends only the tag and the flags.
type Liveness struct {
	Present  bool // the heartbeat has this part; otherwise all fields are zero
	Excluded bool // the sender excludes the destination as slow
	Needed   bool // the sender finds the destination slow, but waits for it, because the cluster cannot spare it
	Lossy    bool // the sender misses many of the destination's heartbeats
	NoLease  bool // the heartbeat's echo grants no lease
	// Verdict says why the sender finds the destination slow: 1 network, 2 disk, 3 CPU. Zero means that it does not.
	Verdict uint8

	DiskDelay time.Duration // how long the sender waits for its disks
	Pause     time.Duration // the length of the sender's last pause, if that was recent
	AckDelay  time.Duration // the age of the sender's oldest replica write or probe that the destination has not answered
	// ExtraLease lengthens the lease that the heartbeat's echo grants.
	ExtraLease time.Duration

	Votes []Process // the processes that the sender wants to exclude, at most MaxSlowVotes
}

// Process identifies one run of a node.
type Process struct {
	Node cluster.NodeID
	Inc  cluster.Incarnation
}

const (
	// MaxSlowVotes is the number of votes that fit in an address.
	MaxSlowVotes = 6

	// livenessTag precedes a Liveness. No address, Clock or other field begins with it.
	livenessTag = 0xfc

	livenessExcluded  = 1
	livenessNoLease   = 2
	livenessHasFields = 4
	livenessNeeded    = 32
	livenessLossy     = 64

	livenessVerdictShift = 3
	livenessVerdictMask  = 3

	livenessHeaderBytes    = 2
	livenessDurationsBytes = 8
	processBytes           = 16
)

func (l *Liveness) durations() [4]*time.Duration {
	return [...]*time.Duration{&l.DiskDelay, &l.Pause, &l.AckDelay, &l.ExtraLease}
}

func (l *Liveness) hasFields() bool {
	return len(l.Votes) > 0 || max(l.DiskDelay, l.Pause, l.AckDelay, l.ExtraLease) >= time.Millisecond
}

// Size returns the length of the address that holds l.
func (l *Liveness) Size() int {
	if !l.hasFields() {
		return livenessHeaderBytes
	}
	return livenessHeaderBytes + livenessDurationsBytes + processBytes*len(l.Votes)
}

// append rounds the durations down, and limits them to 65 s. A lease is therefore never longer than its grantor assumes.
func (l *Liveness) append(b []byte) []byte {
	flags := l.Verdict << livenessVerdictShift
	if l.Excluded {
		flags |= livenessExcluded
	}
	if l.NoLease {
		flags |= livenessNoLease
	}
	if l.Needed {
		flags |= livenessNeeded
	}
	if l.Lossy {
		flags |= livenessLossy
	}
	if !l.hasFields() {
		return append(b, livenessTag, flags)
	}

	b = append(b, livenessTag, flags|livenessHasFields)
	for _, d := range l.durations() {
		b = AppendU16(b, uint16(min(d.Milliseconds(), 1<<16-1)))
	}
	for _, p := range l.Votes {
		b = AppendU64(AppendU64(b, uint64(p.Node)), uint64(p.Inc))
	}
	return b
}

// parseLiveness decodes a Liveness. It reports false unless b is exactly what Liveness.append writes.
func parseLiveness(b []byte) (l Liveness, ok bool) {
	if len(b) < livenessHeaderBytes || b[0] != livenessTag {
		return Liveness{}, false
	}

	l = Liveness{Present: true, Excluded: b[1]&livenessExcluded != 0, NoLease: b[1]&livenessNoLease != 0}
	l.Needed = b[1]&livenessNeeded != 0
	l.Lossy = b[1]&livenessLossy != 0
	l.Verdict = b[1] >> livenessVerdictShift & livenessVerdictMask
	if r := NewReader(b[livenessHeaderBytes:]); r.Len() >= livenessDurationsBytes {
		for _, d := range l.durations() {
			*d = time.Duration(r.U16()) * time.Millisecond
		}
		for r.Len() >= processBytes {
			l.Votes = append(l.Votes, Process{cluster.NodeID(r.U64()), cluster.Incarnation(r.U64())})
		}
	}
	var buf [MaxAddr]byte
	return l, string(l.append(buf[:0])) == string(b)
}
