package wire

import (
	"fmt"

	"headroom/node/record"
)

// KindRead is a get that one node forwards to another, if it needs the fields of Request that only a Read carries. The
// payload is a Read, and the response a KindReply. The receiver must be of ShortFormsRelease or later.
const KindRead Kind = 53

// Selection says which part of a record a get returns. Request.Body describes that part.
type Selection uint8

// These are the values of Selection. The response to SelectBins and SelectRedis may be the whole record instead.
const (
	SelectRecord Selection = iota // all bins
	SelectBins                    // the body lists at most record.MaxOps names as strings, and the reply has those bins
	SelectOps                     // the body and the reply are those of a KindOperate that only reads
	SelectRedis                   // the body is a redis.Request that only reads, and the reply has StatusExecuted
)

// Read is the encoding of a Request as a KindRead. It is short, because it crosses zones in place of a value.
//
//	namespace u8 | digest 20 | sent u32 | deadline u32 | held version u64 | flags u8 | body, to the end
//	flags: the Selection in bits 0 and 1, readIsNoUse and readToReplica
type Read Request

const (
	readSelectionMask = 3
	readIsNoUse       = 4 // see Request.IsUse
	readToReplica     = 8

	readHeadSize = 38
)

// Append appends the payload to b.
func (r *Read) Append(b []byte) []byte {
	flags := uint8(r.Selection)
	if r.TTL == TTLKeep {
		flags |= readIsNoUse
	}
	if r.ToReplica {
		flags |= readToReplica
	}

	b = append(append(b, r.Namespace), r.Digest[:]...)
	b = AppendU32(AppendU32(b, r.SentMS), r.DeadlineMS)
	b = append(AppendU64(b, r.HeldVersion), flags)
	return append(b, r.Body...)
}

// Parse reads the payload; Body aliases it.
func (r *Read) Parse(p []byte) error {
	if len(p) < readHeadSize {
		return fmt.Errorf("%w: truncated", ErrFrame)
	}

	in := NewReader(p)
	*r = Read{Namespace: in.U8()}
	in.Fixed(r.Digest[:])
	r.SentMS, r.DeadlineMS = in.U32(), in.U32()
	r.HeldVersion = in.U64()
	flags := in.U8()
	r.Body = in.Rest()

	r.Selection = Selection(flags & readSelectionMask)
	r.ToReplica = flags&readToReplica != 0
	if flags&readIsNoUse != 0 {
		r.TTL = TTLKeep
	}
	return nil
}

// HashVersion returns the Request.HeldVersion for v. The versions that one master writes in one View never collide, and
// others do with a probability of about 2^-64.
func HashVersion(v record.Version) uint64 {
	const odd = 0x9E3779B97F4A7C15
	writer := (uint64(v.Node)*odd ^ uint64(v.Regime)) * odd
	return (writer^writer>>32)*odd + uint64(v.Stamp)
}

// Holds reports whether the sender of the get r has the version v already.
func (r *Request) Holds(v record.Version) bool {
	return r.HeldVersion != 0 && r.HeldVersion == HashVersion(v)
}
