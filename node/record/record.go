// Package record defines the data model: a record's digest, partition, version and metadata, its
// typed bins and their flat encoding, the size limits, and the effect of each operation. It
// contains only values and pure functions; package storage stores the records.
//
// Invariant: the versions of a record are totally ordered by (regime, stamp, node), and each
// version identifies one value. "Apply if newer" therefore gives every replica the same record,
// whatever the order of arrival.
//
// Start reading at Meta, then Body in flat.go, then Apply in ops.go.
package record

import (
	"cmp"
	"encoding/binary"
	"errors"

	"headroom/node/cluster"
	"headroom/node/hlc"
)

// Limits of the data model. A request that exceeds one is rejected with the corresponding error
// before anything is stored.
const (
	MaxBinName   = 15             // bytes
	MaxSet       = 63             // bytes
	MaxNamespace = 31             // bytes
	MaxSize      = 8<<20 + 64<<10 // bytes of one record's flat encoding: a value of 8 MiB, with its key
	MaxBins      = 1 << 10        // bins of one record; bounds decoding work
	MaxOps       = 128            // operations in one Apply that read or modify an existing value, and so may copy it
)

// MaxSizeOfRelease10 is the MaxSize of the nodes and clients of release 0.10.
const MaxSizeOfRelease10 = 1 << 20

// Errors for a request that violates a limit or a condition.
var (
	ErrBinName    = errors.New("record: bin name is empty or longer than 15 bytes")
	ErrSet        = errors.New("record: set name is longer than 63 bytes")
	ErrNamespace  = errors.New("record: namespace name is empty or longer than 31 bytes")
	ErrTooBig     = errors.New("record: larger than 8 MiB")
	ErrBins       = errors.New("record: more than 1024 bins")
	ErrBinType    = errors.New("record: operation does not match the bin's type")
	ErrBinTwice   = errors.New("record: two bins have the same name")
	ErrOps        = errors.New("record: more than 128 operations on one record, not counting up to 1024 bin writes")
	ErrOverflow   = errors.New("record: the sum overflows int64")
	ErrExists     = errors.New("record: already exists")
	ErrAbsent     = errors.New("record: does not exist")
	ErrGeneration = errors.New("record: generation or write time does not match the condition")
	ErrOtherKey   = errors.New("record: the stored key differs from the request's key")
	ErrCorrupt    = errors.New("record: corrupt encoding")
)

// Digest identifies a record inside its namespace: RIPEMD-160 of set, key
// type and key. See NewDigest.
type Digest [20]byte

// Partition returns the partition of the record: the low 12 bits of the first
// digest bytes read little-endian.
func (d *Digest) Partition() int {
	return int(uint16(d[0])|uint16(d[1])<<8) & (cluster.Partitions - 1)
}

// Place returns the record's position in the scan order of its partition, which is ascending.
func (d *Digest) Place() uint32 { return binary.BigEndian.Uint32(d[4:8]) }

// Version orders the values of a record: by regime, then hybrid logical clock, then node. The
// regime is the counter of the View in which the value was written, unless a merge has raised
// it. The zero Version is older than all others.
type Version struct {
	Regime uint32
	Stamp  hlc.Stamp
	Node   cluster.NodeID
}

// Compare returns a negative number if v is older than o, zero if they are equal, and a positive
// number if v is newer.
func (v Version) Compare(o Version) int {
	switch {
	case v.Regime != o.Regime:
		return cmp.Compare(v.Regime, o.Regime)
	case v.Stamp != o.Stamp:
		return cmp.Compare(v.Stamp, o.Stamp)
	}
	return cmp.Compare(v.Node, o.Node)
}

// Newer reports whether v is strictly newer than o.
func (v Version) Newer(o Version) bool { return v.Compare(o) > 0 }

// Later reports whether v was written after o, comparing only timestamp and node. This is the
// order for concurrent writes, whose regimes merely reflect how many View changes each side of a
// network partition had.
func (v Version) Later(o Version) bool {
	if v.Stamp != o.Stamp {
		return v.Stamp > o.Stamp
	}
	return v.Node > o.Node
}

// Beats reports whether v wins a conflict with o, a version from the other side of a network partition. If only one of
// them is corrupt, the other wins; otherwise the later one does. A corrupt version must not win, because with its
// raised regime it would also supersede the intact replicas of the same write.
func (v Version) Beats(o Version) bool {
	if v.IsDamaged() != o.IsDamaged() {
		return o.IsDamaged()
	}
	return v.Later(o)
}

// SameWrite reports whether v and o come from the same write. They can still differ, because a
// merge may have raised one regime, or two nodes may have stored the same XDR write.
func (v Version) SameWrite(o Version) bool {
	// For two XDR versions, the bits that name the storing node are ignored; see global.go.
	return v.Stamp == o.Stamp && (v.Node == o.Node || v.Node&o.Node&remoteOriginBit != 0 && (v.Node^o.Node)&^storingNodeMask == 0)
}

// Damaged returns the version that replaces v when its contents are corrupt. It is older than v,
// and newer than everything that v replaced. A comparison of replicas therefore restores v from
// any intact replica, and never restores an older version.
func (v Version) Damaged() Version {
	// The previous stamp with a nearly maximal node ID sorts just below v.
	return Version{Regime: v.Regime, Stamp: v.Stamp - 1, Node: v.Node | corruptNodeMask}
}

// Written returns the timestamp of the write. For a corrupt version, it is that of the original
// write.
func (v Version) Written() hlc.Stamp {
	if v.IsDamaged() {
		return v.Stamp + 1
	}
	return v.Stamp
}

// IsDamaged reports whether v has the form that Damaged returns.
func (v Version) IsDamaged() bool { return v.Node&corruptNodeMask == corruptNodeMask }

// corruptNodeMask is the mask that Damaged sets in Version.Node, to make it as large as possible. The
// low six bits are kept, because lineages use them to identify the writer.
const corruptNodeMask = ^cluster.NodeID(63)

// Meta is a record's metadata.
type Meta struct {
	Version    Version
	Generation uint16 // incremented by each write, wrapping from 65535 to 1; zero means that no record exists
	Expiry     uint32 // seconds since the Unix epoch; zero means never
	Tombstone  bool   // the record is deleted; the entry keeps an outdated replica from restoring it
	// Shortens is set if an older version of the record may expire later than this one. This
	// version then leaves a tombstone when it expires. See Follow.
	Shortens bool
	// AlwaysHadTTL is set on a tombstone, or together with Shortens, if every older version of
	// the record is known to have had a TTL. Eviction can then remove the tombstone early.
	AlwaysHadTTL bool
	// Unreadable is set if the record exists but its contents could not be read, because its device failed or the
	// record is corrupt (see Version.IsDamaged). The flag is never stored or sent.
	Unreadable bool
}

// Failed reports whether the contents are unreadable for a reason other than corruption, so that
// a retry may succeed.
func (m *Meta) Failed() bool { return m.Unreadable && !m.Version.IsDamaged() }

// Expired reports whether the record has expired at the Unix time nowSec. It is false for
// tombstones, which have a separate retention period.
func (m *Meta) Expired(nowSec uint32) bool {
	return m.Expiry != 0 && !m.Tombstone && m.Expiry <= nowSec
}

// Live reports whether the record is visible to readers at the Unix time nowSec.
func (m *Meta) Live(nowSec uint32) bool { return !m.Tombstone && !m.Expired(nowSec) }

// Renewed returns the expiry that a read-touch (a read that renews the TTL) at the Unix time now gives the record: its
// last TTL, counted from now. due is false if more than the given percentage of that TTL remains, or if the expiry
// would not change.
func (m *Meta) Renewed(now uint32, percent uint8) (expiry uint32, due bool) {
	written := uint32(m.Version.Stamp.Millis() / 1000)
	if m.Tombstone || m.Expiry <= now || written >= now {
		return m.Expiry, false
	}
	ttl := uint64(m.Expiry - written)
	return uint32(min(uint64(now)+ttl, MaxExpiry)), uint64(m.Expiry-now)*100 <= ttl*uint64(percent)
}

// Follow sets Shortens on the new version m if old, or any version before old, may expire later than m. Without the
// flag, a replica that missed m could restore the old version after m expires. Rewriting a record with the same TTL
// does not by itself set the flag. Follow also clears AlwaysHadTTL where that flag does not apply, but never sets it.
func (m *Meta) Follow(old *Meta) {
	longer := old.Tombstone || old.Shortens || old.Expiry == 0 || old.Expiry > m.Expiry
	m.Shortens = m.mayExpire() && (m.Shortens || longer)
	m.AlwaysHadTTL = m.AlwaysHadTTL && (m.Tombstone || m.Shortens) && old.OnlyTTLs()
}

// OnlyTTLs reports whether this version and all older ones are known to be tombstones or to have a TTL.
func (m *Meta) OnlyTTLs() bool {
	if m.Tombstone || m.Shortens {
		return m.AlwaysHadTTL
	}
	return m.Expiry != 0
}

// Raise gives the version a higher regime, so that it wins a conflict on every replica. If the record can expire, it
// leaves a tombstone when it expires, because the losing version may expire later.
func (m *Meta) Raise(regime uint32) {
	if regime > m.Version.Regime {
		m.Version.Regime = regime
		m.Shortens, m.AlwaysHadTTL = m.mayExpire(), false
	}
}

// LiftFor returns the regime to pass to Raise when the version wins a conflict against loser, in the View whose counter
// is view. This is normally the higher of the two regimes. It is one higher if loser is later but corrupt, or if the
// winner can expire and is not yet marked as Shortens. It is never incremented beyond view.
func (m *Meta) LiftFor(loser Version, view uint64) uint32 {
	regime := max(m.Version.Regime, loser.Regime)
	needsMark := regime == m.Version.Regime && m.mayExpire() && !m.Shortens
	loserWouldWin := regime == loser.Regime && loser.Later(m.Version)
	if (needsMark || loserWouldWin) && uint64(regime) < view {
		regime++
	}
	return regime
}

func (m *Meta) mayExpire() bool { return !m.Tombstone && m.Expiry != 0 }

// DigestVersion identifies one version of a record. Replicas are compared by exchanging lists of
// them.
type DigestVersion struct {
	Digest  Digest
	Version Version
}
