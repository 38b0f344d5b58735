package partition

import (
	"fmt"
	"math"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/lineage"
	"headroom/node/wire"
)

const (
	// MaxHistory bounds the View keys that a member reports. If each side of a network partition
	// has seen more Views than this, the sides merge as if they had no common past. That overcounts
	// conflicts, but loses no data.
	MaxHistory = 32
	// MaxNamespaces bounds the namespaces of a report. Each takes 290 KiB of memory, so
	// a hostile report costs 10 MiB at most.
	MaxNamespaces = 32
	// MaxNamespaceNameBytes is the longest namespace name in bytes.
	MaxNamespaceNameBytes = 63
)

// MemberReport is the description of its data that a member sends when it accepts a View.
type MemberReport struct {
	History        []cluster.ViewKey // the Views that the member committed, oldest first; only MaxHistory are sent
	HistoryAgesSec []uint32          // the seconds since the member left each View; zero or missing if it has not
	Namespaces     []NamespaceReport // at most MaxNamespaces
	Settings       *Settings         // nil in a stored report
}

// NamespaceReport is the part of a MemberReport about one namespace.
type NamespaceReport struct {
	Name       string // at most MaxNamespaceNameBytes bytes
	RF         int    // configured replication factor, 1 to cluster.MaxMembers
	AutoRevive bool   // configured to revive partitions without a Full replica automatically
	Revive     bool   // an operator has requested one revival
	// VoterState is the member's voting state (see package roster), or nil for an AP member and for a Candidate.
	// RosterRequest is an operator's pending command to change the roster, or nil.
	VoterState    *roster.VoterState
	RosterRequest *roster.ChangeRequest
	// Truncation is the encoded state of the namespace's truncations on the member.
	Truncation []byte
	Report     *Report

	// The fields below are sent only with complete Settings.
	MaxRecordBytes uint32 // the largest record that fits the write blocks of a member of release 0.10, in bytes; otherwise zero
	ShippedByXDR   bool   // the member replicates the namespace to another cluster (XDR)
	// Cutoffs is the member's eviction cutoffs, encoded by package storage.
	Cutoffs []byte
	// AnnouncesStored says that the member has devices, and announces when it has stored a view on them.
	AnnouncesStored bool
	// CommitsToDevice is the commit-to-device setting. Release 0.10 does not report it.
	CommitsToDevice bool
	// Provenance records the views in which partitions were revived or records deleted.
	Provenance *Provenance
	// Origin is the namespace's encoded origin.Origin, which distinguishes separately created namespaces of the same
	// name.
	Origin []byte
	// Stalled lists the Full replicas of an AP namespace that Report omits because their device is stalled.
	Stalled []StalledSet
	// EvictsLRU is set if the member is configured with the LRU eviction policy.
	EvictsLRU bool
	// NeverEvicts and DefaultTTL are as in registry.Settings.
	NeverEvicts bool
	DefaultTTL  uint32
	// Accesses describes the requests that the member of a cache has served.
	Accesses lineage.Accesses
	// Candidate is set instead of VoterState if the member wants strong consistency, but knows no roster. Release 0.10
	// ignores it, and so takes the member for an AP node.
	Candidate *Candidate
}

// Candidate describes a member that can serve a namespace with either consistency.
type Candidate struct {
	DataDirID   uint64 // see roster.VoterState
	HasServedAP bool   // the member's replicas follow the rules of an AP namespace
	SafeMS      int64  // a Unix time in milliseconds that has certainly passed
}

// Append appends the encoding of r to b and returns the extended slice. A nil Report is
// sent as an empty one.
//
// The layout is the history, then for each namespace its name, RF, flags and three columns: Replicas,
// EstablishedViews and Lineages. With flagMayDiffer, a fourth column follows. A column is a dictionary
// of values and their positions, in the shorter of two forms (column.go). The report of a member in
// a stable cluster therefore grows with the number of its replicas, not of all partitions. Rosters
// and settings follow as one more namespace; see carrier.go.
//
//	count uvarint | (key, age uvarint)... |
//	count uvarint | (name string, RF uvarint, flags u8, columns)...
//
//	key:        counter uvarint | proposer uvarint | incarnation uvarint
//	flags:      1 AutoRevive, 2 Revive, 4 the fourth column follows
//	replica:    lineage.State u8, with bit 7 for Empty | key, unless the state is None
//	lineage:    lineage.Views as a string
//	may differ: lineage.DivergenceReasons u8
func (r *MemberReport) Append(b []byte) []byte {
	history := r.History[:min(len(r.History), MaxHistory)]
	b = wire.AppendUvarint(b, uint64(len(history)))
	for i, k := range history {
		b = appendKey(b, k)
		age := uint32(0)
		if i < len(r.HistoryAgesSec) {
			age = r.HistoryAgesSec[i]
		}
		b = wire.AppendUvarint(b, uint64(age))
	}

	list := r.Namespaces
	if v := r.buildCarrierNamespace(); v != nil {
		list = append(slices.Clone(list), *v)
	}
	b = wire.AppendUvarint(b, uint64(len(list)))
	for i := range list {
		n := &list[i]
		rep := n.Report
		if rep == nil {
			rep = new(Report)
		}

		b = wire.AppendString(b, n.Name)
		b = wire.AppendUvarint(b, uint64(n.RF))
		b = append(b, n.flags(rep))
		b = appendColumn(b, &rep.Replicas, appendReplica)
		b = appendColumn(b, &rep.EstablishedViews, appendKey)
		b = appendColumn(b, &rep.Lineages, appendLineage)
		if rep.mayDiffer() {
			b = appendColumn(b, &rep.MayDiffer, appendMayDiffer)
		}
	}
	return b
}

// ParseMemberReport decodes the output of Append. Errors wrap wire.ErrFrame. It also reads the files NAME.copies of every
// release, which hold a report without settings.
func ParseMemberReport(b []byte) (*MemberReport, error) {
	in := wire.NewReader(b)
	r := &MemberReport{}
	for range in.Count(MaxHistory, 4) {
		r.History = append(r.History, readKey(&in))
		age := in.Uvarint()
		if age > math.MaxUint32 {
			in.Fail("age out of range")
		}
		r.HistoryAgesSec = append(r.HistoryAgesSec, uint32(age))
	}

	for range in.Count(MaxNamespaces+1, 8) { // one more for the carrier (carrier.go)
		n := NamespaceReport{Name: in.String(MaxNamespaceNameBytes), RF: int(in.Uvarint()), Report: new(Report)}
		if n.RF < 1 || n.RF > cluster.MaxMembers {
			in.Fail("replication factor out of range")
		}

		hasMayDiffer := n.readFlags(&in)
		readColumn(&in, &n.Report.Replicas, readReplica)
		readColumn(&in, &n.Report.EstablishedViews, readKey)
		readColumn(&in, &n.Report.Lineages, readLineage)
		if hasMayDiffer {
			readColumn(&in, &n.Report.MayDiffer, readMayDiffer)
		}

		if n.Name == carrierNamespaceName {
			r.readCarrierNamespace(&in, n.Report)
		}
		if in.Err() != nil {
			break
		}
		if n.Name != carrierNamespaceName {
			r.Namespaces = append(r.Namespaces, n)
		}
	}

	if len(r.Namespaces) > MaxNamespaces {
		in.Fail("too many namespaces")
	}
	if err := in.Done(); err != nil {
		return nil, fmt.Errorf("member report: %w", err)
	}
	return r, nil
}

const (
	flagAutoRevive = 1 << iota
	flagRevive
	flagMayDiffer
)

func (n *NamespaceReport) flags(r *Report) (f byte) {
	if n.AutoRevive {
		f |= flagAutoRevive
	}
	if n.Revive {
		f |= flagRevive
	}
	if r.mayDiffer() {
		f |= flagMayDiffer
	}
	return f
}

func (n *NamespaceReport) readFlags(in *wire.Reader) (mayDiffer bool) {
	f := in.U8()
	if f&^(flagAutoRevive|flagRevive|flagMayDiffer) != 0 {
		in.Fail("unknown flag of a namespace")
	}
	n.AutoRevive, n.Revive = f&flagAutoRevive != 0, f&flagRevive != 0
	return f&flagMayDiffer != 0
}

// mayDiffer reports whether any replica may differ from others in the same state, which is rare.
func (r *Report) mayDiffer() bool {
	return r.MayDiffer != [cluster.Partitions]lineage.DivergenceReasons{}
}

func appendMayDiffer(b []byte, d lineage.DivergenceReasons) []byte { return append(b, byte(d)) }

func readMayDiffer(in *wire.Reader) lineage.DivergenceReasons {
	d := lineage.DivergenceReasons(in.U8())
	if d&^(lineage.Uncompared|lineage.WritesInFlight) != 0 {
		in.Fail("unknown may-differ bit")
	}
	return d
}

func appendLineage(b []byte, v lineage.Views) []byte { return wire.AppendString(b, string(v)) }

// readLineage decodes the output of appendLineage, and rejects an invalid lineage.
func readLineage(in *wire.Reader) lineage.Views {
	v := lineage.Views(in.String(lineage.MaxViewsBytes))
	if in.Err() == nil && !v.Valid() {
		in.Fail("corrupt replica lineage")
	}
	return v
}

func appendKey(b []byte, k cluster.ViewKey) []byte {
	b = wire.AppendUvarint(b, k.Counter)
	b = wire.AppendUvarint(b, uint64(k.Proposer))
	return wire.AppendUvarint(b, uint64(k.Inc))
}

func readKey(in *wire.Reader) cluster.ViewKey {
	return cluster.ViewKey{
		Counter:  in.Uvarint(),
		Proposer: cluster.NodeID(in.Uvarint()),
		Inc:      cluster.Incarnation(in.Uvarint()),
	}
}

const emptyBit = 0x80 // emptyBit encodes Replica.Empty in the byte that holds the State

func appendReplica(b []byte, c lineage.Replica) []byte {
	if c.State == lineage.None {
		return append(b, byte(lineage.None))
	}
	v := byte(c.State)
	if c.Empty {
		v |= emptyBit
	}
	b = append(b, v)
	return appendKey(b, c.Key)
}

func readReplica(in *wire.Reader) lineage.Replica {
	v := in.U8()
	c := lineage.Replica{State: lineage.State(v &^ emptyBit), Empty: v&emptyBit != 0}
	if v == byte(lineage.None) {
		return lineage.Replica{}
	}
	c.Key = readKey(in)
	if c.State == lineage.None || c.State > lineage.Leftover || c.Key.IsZero() {
		in.Fail("invalid replica state")
	}
	return c
}
