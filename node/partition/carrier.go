package partition

import (
	"bytes"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// Rosters, truncations and settings are packed into the EstablishedViews keys of a pseudo-namespace, the carrier. That is
// the wire format of release 0.10. Add nothing to it: new fields go at the end of the settings (settings.go).

// carrierNamespaceName is the carrier's name, which is longer than that of any real namespace.
const carrierNamespaceName = "votes of the strong namespaces here"

const viewKeyBytes = 24 // the size of a key as wire.AppendViewKey encodes it

// MaxTruncationBytes bounds the Truncation fields of a report in total: half of the capacity of the carrier, which is
// the part of a report that transports them.
const MaxTruncationBytes = cluster.Partitions * viewKeyBytes / 2

// buildCarrierNamespace returns the pseudo-namespace with the rosters, truncations and settings, or nil if there are
// none. It holds two lists, each terminated by a zero. Every entry begins with its namespace's index plus one. In the
// first list, the namespace's voter state (VoterState) and roster change request follow. In the second,
// Truncation follows as a byte string. The settings come last; see settings.go.
func (r *MemberReport) buildCarrierNamespace() *NamespaceReport {
	var b []byte
	for i := range r.Namespaces {
		if n := &r.Namespaces[i]; n.VoterState != nil {
			b = wire.AppendUvarint(b, uint64(1+i))
			b = n.VoterState.Append(b)
			b = roster.AppendChangeRequest(b, n.RosterRequest)
		}
	}
	b = append(b, 0)

	for i := range r.Namespaces {
		if t := r.Namespaces[i].Truncation; t != nil {
			b = wire.AppendUvarint(b, uint64(1+i))
			b = wire.AppendBytes(b, t)
		}
	}

	if len(b) == 1 && r.Settings == nil { // b holds only the zero that ends the first list
		return nil
	}
	if r.Settings != nil {
		b = append(b, 0)

		// Without the accesses, a merge only drops more records of a cache.
		if all := r.appendSettings(b); len(all) <= cluster.Partitions*viewKeyBytes {
			b = all
		} else {
			b = r.withoutAccesses().appendSettings(b)
		}
	}

	// The bytes travel as the view keys of the EstablishedViews column.
	b = append(b, make([]byte, viewKeyBytes)...) // pad b to fill the last key
	x := &Report{}
	for i := range min(len(b)/viewKeyBytes, cluster.Partitions) {
		in := wire.NewReader(b[i*viewKeyBytes:])
		x.EstablishedViews[i] = in.ViewKey()
	}
	return &NamespaceReport{Name: carrierNamespaceName, RF: 1, Report: x}
}

func (r MemberReport) withoutAccesses() *MemberReport {
	r.Namespaces = slices.Clone(r.Namespaces)
	for i := range r.Namespaces {
		r.Namespaces[i].Accesses = nil
	}
	return &r
}

// readCarrierNamespace unpacks the carrier into r, whose real namespaces must already have been read.
func (r *MemberReport) readCarrierNamespace(in *wire.Reader, carrier *Report) {
	b := make([]byte, 0, cluster.Partitions*viewKeyBytes)
	for i := range carrier.EstablishedViews {
		b = wire.AppendViewKey(b, carrier.EstablishedViews[i])
	}

	// Namespaces are numbered from 1, because zero ends a list.
	packed := wire.NewReader(b)
	for number := packed.Uvarint(); number != 0 && packed.Err() == nil; number = packed.Uvarint() {
		if number > uint64(len(r.Namespaces)) {
			in.Fail("votes for an unknown namespace")
			return
		}
		n := &r.Namespaces[number-1]
		n.VoterState = roster.ReadVoterState(&packed)
		n.RosterRequest = roster.ReadChangeRequest(&packed)
	}

	for number := packed.Uvarint(); number != 0 && packed.Err() == nil; number = packed.Uvarint() {
		if number > uint64(len(r.Namespaces)) {
			in.Fail("truncations for an unknown namespace")
			return
		}
		r.Namespaces[number-1].Truncation = bytes.Clone(packed.Bytes(MaxTruncationBytes))
	}

	r.readSettings(&packed)
	if packed.Err() != nil {
		in.Fail("votes or settings are corrupt")
	}
}
