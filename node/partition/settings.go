package partition

import (
	"cmp"
	"time"

	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

// Settings is the part of a member's configuration that the other members must know.
type Settings struct {
	ClusterNumber    uint8         // the cluster-number setting, or zero if it is not set
	Lease            time.Duration // how long a lease of this member lasts, in whole milliseconds
	HasCommittedView bool          // the member's process has committed a View
	Empty            bool          // the member holds no records
	// NamesByNumber lists namespace names by the number that clients use for them, as the member
	// last knew it. An empty name is an unused number.
	NamesByNumber []string
	// RemovedNamespaces lists the namespaces that were removed from the member's configuration and
	// that other members may still have.
	RemovedNamespaces []string

	// The remaining fields are sent only if Absences is set. The file node.namespaces has none of them.

	// Release is the member's release. ParseSettings leaves it and the fields below zero unless all of them are present.
	Release  wire.Release
	Absences *Absences // the member's separations from other nodes
	DataAge  *DataAge  // the age of the member's replicas
	// Origin is the encoded origin.Origin, which tells separately created clusters apart.
	Origin []byte
	// WithoutDevice lists the namespaces whose devices have all failed on the member.
	WithoutDevice []string
	// RedisNamespace is the namespace that the member serves to Redis clients, and RedisAddr the address for cluster
	// clients. Both may be empty.
	RedisNamespace string
	RedisAddr      string
	// Records holds the encoded registry.Records.
	Records []byte
	// MemberRequests holds the encoded registry.Requests.
	MemberRequests []byte
}

// maxLease bounds Settings.Lease, and so the time for which a view change waits for a lease to expire.
const maxLease = time.Hour

// appendSettings appends the settings of the member and of each namespace. Each section
// has a length, so a later release can add fields at its end.
func (r *MemberReport) appendSettings(b []byte) []byte {
	b = wire.AppendBytes(b, r.Settings.Append(nil))
	if r.Settings.Absences == nil {
		return b
	}
	for i := range r.Namespaces {
		b = wire.AppendBytes(b, appendNamespaceSettings(nil, &r.Namespaces[i]))
	}
	return b
}

// readSettings decodes the output of appendSettings. If there is only zero padding in place of the settings,
// r.Settings stays nil.
func (r *MemberReport) readSettings(in *wire.Reader) {
	if in.Len() == 0 {
		return
	}
	b := in.Bytes(in.Len())
	if len(b) == 0 {
		return
	}
	var err error
	if r.Settings, err = ParseSettings(b); err != nil {
		in.Fail("settings are corrupt")
		return
	}
	if r.Settings.Absences == nil {
		return
	}

	for i := range r.Namespaces {
		section := wire.NewReader(in.Bytes(in.Len()))
		readNamespaceSettings(&section, &r.Namespaces[i])
		if section.Err() != nil {
			in.Fail("settings of a namespace are corrupt")
		}
	}
}

// appendNamespaceSettings appends MaxRecordBytes u32, ShippedByXDR u8, Cutoffs bytes, AnnouncesStored u8, Provenance bytes,
// Origin bytes, Stalled, 1 u8, EvictsLRU u8, NeverEvicts u8, DefaultTTL u32, Accesses and CommitsToDevice u8. The Candidate
// follows as DataDirID u64, which is zero if there is none, HasServedAP u8 and SafeMS u64.
// New fields go at the end.
func appendNamespaceSettings(b []byte, n *NamespaceReport) []byte {
	b = wire.AppendU32(b, n.MaxRecordBytes)
	b = wire.AppendBool(b, n.ShippedByXDR)
	b = wire.AppendBytes(b, n.Cutoffs)
	b = wire.AppendBool(b, n.AnnouncesStored)
	b = wire.AppendBytes(b, n.Provenance.Append(nil))
	b = wire.AppendBytes(b, n.Origin)
	b = appendStalled(b, n.Stalled)
	b = wire.AppendBool(b, true)
	b = wire.AppendBool(b, n.EvictsLRU)
	b = wire.AppendBool(b, n.NeverEvicts)
	b = wire.AppendU32(b, n.DefaultTTL)
	b = n.Accesses.Append(b)
	b = wire.AppendBool(b, n.CommitsToDevice)

	c := cmp.Or(n.Candidate, &Candidate{})
	b = wire.AppendU64(b, c.DataDirID)
	b = wire.AppendBool(b, c.HasServedAP)
	return wire.AppendU64(b, uint64(c.SafeMS))
}

func readNamespaceSettings(in *wire.Reader, n *NamespaceReport) {
	n.MaxRecordBytes = in.U32()
	n.ShippedByXDR = in.Bool()
	n.Cutoffs = append([]byte(nil), in.Bytes(in.Len())...)
	n.AnnouncesStored = in.Bool()

	var err error
	if n.Provenance, err = ParseProvenance(in.Bytes(in.Len())); err != nil {
		in.Fail("corrupt provenance")
	}

	n.Origin = append([]byte(nil), in.Bytes(in.Len())...)
	n.Stalled = readStalled(in)
	in.Bool()
	n.EvictsLRU = in.Bool()
	n.NeverEvicts = in.Bool()
	n.DefaultTTL = in.U32()
	n.Accesses = lineage.ReadAccesses(in)
	n.CommitsToDevice = in.Len() > 0 && in.Bool()
	if in.Len() == 0 {
		return
	}

	if c := (Candidate{DataDirID: in.U64(), HasServedAP: in.Bool(), SafeMS: int64(in.U64())}); c.DataDirID != 0 {
		n.Candidate = &c
	}
}

// Append appends the encoding of s to b.
//
//	ClusterNumber u8 | Lease in ms uvarint | HasCommittedView u8 | Empty u8 | NamesByNumber | RemovedNamespaces |
//	Absences | DataAge bytes | Origin bytes | 1 u8 | WithoutDevice | 1 u8 | RedisNamespace string | RedisAddr string |
//	1 u8 | Records bytes | MemberRequests bytes | Release uvarint
//
// A list of names is a count uvarint followed by strings. New fields go at the end, where release 0.10 ignores them.
func (s *Settings) Append(b []byte) []byte {
	b = append(b, s.ClusterNumber)
	b = wire.AppendUvarint(b, uint64(min(s.Lease, maxLease).Milliseconds()))
	b = wire.AppendBool(b, s.HasCommittedView)
	b = wire.AppendBool(b, s.Empty)
	b = appendNames(b, s.NamesByNumber)
	b = appendNames(b, s.RemovedNamespaces)
	if s.Absences != nil {
		b = s.Absences.append(b)
		b = appendDataAge(b, s.DataAge)
		b = wire.AppendBytes(b, s.Origin)
		b = wire.AppendBool(b, true)
		b = appendNames(b, s.WithoutDevice)
		b = wire.AppendBool(b, true)
		b = wire.AppendString(b, s.RedisNamespace)
		b = wire.AppendString(b, s.RedisAddr)
		b = wire.AppendBool(b, true)
		b = wire.AppendBytes(b, s.Records)
		b = wire.AppendBytes(b, s.MemberRequests)
		b = wire.AppendUvarint(b, uint64(s.Release))
	}
	return b
}

// ParseSettings decodes the output of Append, and ignores fields that a later release added.
func ParseSettings(b []byte) (*Settings, error) {
	in := wire.NewReader(b)
	s := &Settings{ClusterNumber: in.U8()}
	s.Lease = time.Duration(min(in.Uvarint(), uint64(maxLease.Milliseconds()))) * time.Millisecond
	s.HasCommittedView = in.Bool()
	s.Empty = in.Bool()
	s.NamesByNumber = readNames(&in)
	s.RemovedNamespaces = readNames(&in)

	if err := in.Err(); err != nil {
		return nil, err
	}

	// The settings in a file, and those of releases up to 0.9, end before MemberRequests.
	full := *s
	full.Absences = readAbsences(&in)
	full.DataAge = readDataAge(&in)
	full.Origin = append([]byte(nil), in.Bytes(in.Len())...)
	in.Bool()
	full.WithoutDevice = readNames(&in)
	in.Bool()
	full.RedisNamespace = in.String(record.MaxNamespace)
	full.RedisAddr = in.String(wire.MaxAddr)
	in.Bool()
	full.Records = append([]byte(nil), in.Bytes(in.Len())...)
	full.MemberRequests = append([]byte(nil), in.Bytes(in.Len())...)
	if in.Err() != nil {
		return s, nil
	}

	var release uint64
	if in.Len() > 0 { // the settings of release 0.10 end here
		release = in.Uvarint()
	}
	full.Release = wire.StatedRelease(release)
	return &full, in.Err()
}

func appendNames(b []byte, names []string) []byte {
	b = wire.AppendUvarint(b, uint64(len(names)))
	for _, name := range names {
		b = wire.AppendString(b, name)
	}
	return b
}

func readNames(in *wire.Reader) (names []string) {
	for range in.Count(MaxNamespaces, 1) {
		names = append(names, in.String(record.MaxNamespace))
	}
	return names
}
