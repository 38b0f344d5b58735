// Package cluster defines the basic types that all node packages share: node identity (NodeID,
// Incarnation), cluster membership (View) and monotonic time (Instant). It has no I/O and no
// clock.
//
// A member of a View is a pair of NodeID and Incarnation. The same NodeID with another
// Incarnation is a different process, which may have lost its predecessor's data.
//
// Start reading at View.
package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MaxMembers bounds the members of a View, and with it every per-member
// table and bitmap of the wire protocol.
const MaxMembers = 256

// Instant is monotonic time since the start of the process (or of the simulation). Timers run on it, never on a wall
// clock or the hybrid clock, both of which follow other machines.
type Instant time.Duration

// Never is an Instant that is never reached. A protocol core returns it from Deadline if no timer is pending.
const Never = Instant(1<<63 - 1)

// Add returns the instant d after t. Never stays Never.
func (t Instant) Add(d time.Duration) Instant {
	if t == Never {
		return Never
	}
	return t + Instant(d)
}

// Sub returns the duration from u to t.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }

// NodeID identifies a node, and stays the same across restarts. Zero means no node.
type NodeID uint64

// String returns a name such as "node3" for a small, configured ID, and 16 hex digits for a generated
// one. ParseNodeID parses both forms.
func (n NodeID) String() string {
	if n < 1_000_000 {
		return "node" + strconv.FormatUint(uint64(n), 10)
	}
	return fmt.Sprintf("%016x", uint64(n))
}

// ParseNodeID parses the output of NodeID.String, or a plain decimal number.
func ParseNodeID(s string) (NodeID, error) {
	var n uint64
	var err error
	switch rest, named := strings.CutPrefix(s, "node"); {
	case named:
		n, err = strconv.ParseUint(rest, 10, 64)
	case len(s) == 16:
		n, err = strconv.ParseUint(s, 16, 64)
	default:
		n, err = strconv.ParseUint(s, 10, 64)
	}
	if err != nil || n == 0 {
		return 0, fmt.Errorf("node id %q: expected a nonzero ID such as node1, 1 or 16 hex digits", s)
	}
	return NodeID(n), nil
}

// Incarnation identifies one run of a node's process. It increases with every start. Zero means unknown.
type Incarnation uint64

// RackID identifies a group of nodes that fail together. Zero means that no rack is configured, and the
// node then counts as its own rack. The value can also encode the rack's site (see RackAtSite) and mark the
// node as a witness.
type RackID uint32

// Member is one node of a View, in one incarnation.
type Member struct {
	Node     NodeID
	Inc      Incarnation
	Rack     RackID
	Quiesced bool   // the node ranks last for every partition, so it is a master only if unavoidable
	Addr     string // host:port of its QUIC endpoint, as peers and clients reach it
}

// ViewKey identifies a View. It is the ballot with which the View was accepted, so it is never reused.
// Keys are ordered by counter, then by proposer, then by the proposer's incarnation. The zero key
// precedes all others and belongs to no View.
type ViewKey struct {
	Counter  uint64
	Proposer NodeID
	Inc      Incarnation
}

// Compare returns a negative number if k precedes o, zero if they are equal, and otherwise a positive number.
func (k ViewKey) Compare(o ViewKey) int {
	switch {
	case k.Counter != o.Counter:
		return cmp.Compare(k.Counter, o.Counter)
	case k.Proposer != o.Proposer:
		return cmp.Compare(k.Proposer, o.Proposer)
	}
	return cmp.Compare(k.Inc, o.Inc)
}

// Less reports whether k precedes o.
func (k ViewKey) Less(o ViewKey) bool { return k.Compare(o) < 0 }

// Tag folds the key into the eight bytes that a client's write carries: the counter, then a hash of
// the rest. Tags are ordered by counter. Two Views with the same counter have the same tag with a
// probability of one in four billion.
func (k ViewKey) Tag() uint64 {
	if k.IsZero() {
		return 0
	}
	h := uint64(k.Proposer)*0x9E3779B97F4A7C15 ^ uint64(k.Inc)*0xC2B2AE3D27D4EB4F
	return k.Counter<<32 | h>>32
}

// IsZero reports whether k is the zero key, which belongs to no View.
func (k ViewKey) IsZero() bool { return k == ViewKey{} }

// String formats k as counter, proposer and incarnation, such as "12.node4.3".
func (k ViewKey) String() string {
	if k.IsZero() {
		return "none"
	}
	return fmt.Sprintf("%d.%v.%d", k.Counter, k.Proposer, k.Inc)
}

// View is a cluster membership on which the nodes have agreed. Its members are sorted by descending
// NodeID. This order is the succession list, whose first member is the principal. A View is immutable
// and may be shared.
type View struct {
	Key     ViewKey
	Members []Member
}

// Index returns the position of n in the succession list, or -1.
func (v *View) Index(n NodeID) int {
	low, high := 0, len(v.Members)
	for low < high {
		mid := int(uint(low+high) >> 1)
		switch m := v.Members[mid].Node; {
		case m == n:
			return mid
		case m > n:
			low = mid + 1
		default:
			high = mid
		}
	}
	return -1
}

// Has reports whether n is a member in exactly the incarnation inc.
func (v *View) Has(n NodeID, inc Incarnation) bool {
	i := v.Index(n)
	return i >= 0 && v.Members[i].Inc == inc
}

// Principal returns the first member of the succession list, or zero if the View is empty.
func (v *View) Principal() NodeID {
	if len(v.Members) == 0 {
		return 0
	}
	return v.Members[0].Node
}

// SortMembers puts members in succession order: NodeID descending.
func SortMembers(m []Member) {
	slices.SortFunc(m, func(a, b Member) int { return cmp.Compare(b.Node, a.Node) })
}

// SameMembers reports whether a and b, both in succession order, hold the
// same nodes in the same incarnations with the same rack, quiescence and
// address.
func SameMembers(a, b []Member) bool { return slices.Equal(a, b) }

// String formats the View as its key and members, such as "12.node4.3[node4 node3 node1]".
func (v *View) String() string {
	ids := make([]NodeID, len(v.Members))
	for i, m := range v.Members {
		ids[i] = m.Node
	}
	return fmt.Sprintf("%v%v", v.Key, ids)
}
