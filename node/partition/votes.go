package partition

import (
	"bytes"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// Releases without strong namespaces refuse a report with a flag or bytes that they do
// not know, and then take its sender for empty. That would fork the available namespaces
// of a cluster that is being upgraded. But they pass over a namespace that they do not
// have. So votes and settings travel as the established keys of one that no node has.

// votesName is its name, longer than a namespace's can be.
const votesName = "votes of the strong namespaces here"

const keyBytes = 24 // wire.AppendViewKey

// MaxTruncationBytes bounds the Truncation fields of a report in total: half of what the carrier
// holds.
const MaxTruncationBytes = cluster.Partitions * keyBytes / 2

// votes is the namespace that carries votes, truncations and settings, or nil. It holds two
// lists, each ended by a zero. An entry of either begins with one plus the index of its
// namespace. In the first, standing and wish follow. In the second, which earlier releases
// ignore, Truncation follows as a byte string. The settings come last: see settings.go.
func (r *MemberReport) votes() *NamespaceReport {
	var b []byte
	for i := range r.Namespaces {
		if n := &r.Namespaces[i]; n.Standing != nil {
			b = roster.AppendWish(n.Standing.Append(wire.AppendUvarint(b, uint64(1+i))), n.Wish)
		}
	}
	b = append(b, 0)
	for i := range r.Namespaces {
		if t := r.Namespaces[i].Truncation; t != nil {
			b = wire.AppendBytes(wire.AppendUvarint(b, uint64(1+i)), t)
		}
	}
	if len(b) == 1 && r.Settings == nil {
		return nil
	}
	if r.Settings != nil {
		b = r.appendSettings(append(b, 0))
	}
	b = append(b, make([]byte, keyBytes)...) // fills the last key
	x := &Report{}
	for i := range min(len(b)/keyBytes, cluster.Partitions) {
		in := wire.NewReader(b[i*keyBytes:])
		x.Established[i] = in.ViewKey()
	}
	return &NamespaceReport{Name: votesName, RF: 1, Report: x}
}

// setVotes reads what votes returned into the namespaces before it.
func (r *MemberReport) setVotes(in *wire.Reader, x *Report) {
	b := make([]byte, 0, cluster.Partitions*keyBytes)
	for i := range x.Established {
		b = wire.AppendViewKey(b, x.Established[i])
	}
	votes := wire.NewReader(b)
	for at := votes.Uvarint(); at != 0 && votes.Err() == nil; at = votes.Uvarint() {
		if at > uint64(len(r.Namespaces)) {
			in.Fail("votes for an unknown namespace")
			return
		}
		n := &r.Namespaces[at-1]
		n.Standing, n.Wish = roster.Read(&votes), roster.ReadWish(&votes)
	}
	for at := votes.Uvarint(); at != 0 && votes.Err() == nil; at = votes.Uvarint() {
		if at > uint64(len(r.Namespaces)) {
			in.Fail("truncations for an unknown namespace")
			return
		}
		r.Namespaces[at-1].Truncation = bytes.Clone(votes.Bytes(MaxTruncationBytes))
	}
	if r.readSettings(&votes); votes.Err() != nil {
		in.Fail("votes or settings are corrupt")
	}
}
