package member

import (
	"time"

	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/storage"
)

const (
	// TombstoneHorizon is how long a tombstone is kept. It exceeds the longest absence after
	// which replicas are still merged, by a margin for clock skew.
	TombstoneHorizon = partition.MaxAbsence + retention.ClockMargin
	reapVisit        = 256 // index entries visited under one lock of the engine
)

// Reap removes the expired and evicted records of a partition, and the tombstones that are older
// than horizon. It returns the number of entries that it removed, and the number of records that
// it replaced with a tombstone.
//
// A version that shortened its record's life leaves a tombstone, because a replica that missed it
// may hold an older version that lives longer. No View can rule that out, as such a replica may be
// on a node that is not a member. A version that a linked cluster may not have received also
// leaves a tombstone: see expiry.go.
func (s *Space) Reap(pid int, wallMS int64, horizon time.Duration) (removed, buried int) {
	if s.votes != nil {
		return s.reapStrong(pid, wallMS, horizon)
	}
	if planted.Is(planted.TombstoneReapedEarly) {
		horizon /= 8
	}
	sec := uint32(wallMS / 1000)
	oldest := wallMS - horizon.Milliseconds()
	if s.keepsTombstones(pid) {
		oldest = 0
	}
	links := s.expiryLinks()
	removed, buried = s.reapEvicted(pid, sec, links)
	// Every record within the watermark is dealt with below, unless a device rejects its tombstone.
	reaped := storage.Watermark{Expiry: sec, Tombstones: hlc.Stamp(max(oldest, 0)) << 16}
	if links != nil {
		reaped.Expiry -= min(sec, uint32(deliveryWait/time.Second))
	}
	var dead, ended []record.DigestVersion // to remove, and to replace with a tombstone
	var cursor storage.Cursor
	for done := false; !done; {
		dead, ended = dead[:0], ended[:0]
		cursor, done = s.store.Each(pid, cursor, reapVisit, func(d *record.Digest, m *record.Meta) {
			old := m.Version.Stamp.Millis() < oldest
			undelivered := links != nil && !old && m.Expired(sec) && !m.Shortens && !links.Reached(m)
			switch {
			case undelivered && sec-m.Expiry < uint32(deliveryWait/time.Second): // left for a later pass
			case m.Expired(sec) && (m.Shortens || undelivered) && !old && !planted.Is(planted.ExpiredForgotten):
				ended = append(ended, record.DigestVersion{Digest: *d, Version: m.Version})
			case m.Expired(sec) || m.Tombstone && old:
				dead = append(dead, record.DigestVersion{Digest: *d, Version: m.Version})
			}
		})
		for i := range ended {
			if s.store.Bury(&ended[i].Digest, ended[i].Version) {
				buried++
			} else {
				reaped.Expiry = 0
			}
		}
		for i := range dead {
			if s.remove(&dead[i]) {
				removed++
			}
		}
	}
	s.store.MarkReaped(pid, reaped)
	return removed, buried
}

// reapEvicted is Reap for the records and tombstones that the cutoffs in force cover. The Unix
// time sec only decides which records count as evicted rather than expired.
func (s *Space) reapEvicted(pid int, sec uint32, links *xdr.Deliveries) (removed, buried int) {
	type victim struct {
		record.DigestVersion
		erase, live bool
	}
	cutoffs := s.store.Cutoffs()
	var victims []victim
	var cursor storage.Cursor
	for done := len(cutoffs) == 0; !done; victims = victims[:0] {
		cursor, done = s.store.EachStored(pid, cursor, reapVisit, func(d *record.Digest, m *record.Meta) {
			if erase := cutoffs.Erases(m) && !links.NeedsTombstone(m); erase || cutoffs.Evicts(m) {
				victims = append(victims, victim{record.DigestVersion{Digest: *d, Version: m.Version}, erase, m.Live(sec)})
			}
		})
		for i := range victims {
			v := &victims[i]
			switch {
			case v.erase && s.remove(&v.DigestVersion):
				removed++
			case !v.erase && s.store.Bury(&v.Digest, v.Version):
				buried++
			default:
				continue
			}
			s.Eviction.reclaimed.Add(1)
			if v.live && s.Routes.Serves(pid) {
				s.Eviction.evicted.Add(1)
			}
		}
	}
	return removed, buried
}

// remove removes a dead record or a tombstone from the store, and reports whether it did.
func (s *Space) remove(r *record.DigestVersion) bool {
	// A version of an earlier View loses against any new write, whatever their stamps.
	if v := s.n.View(); v != nil && r.Version.Regime >= uint32(v.Key.Counter) {
		last := &s.reaped[r.Digest.Partition()]
		for old := last.Load(); !last.CompareAndSwap(old, max(old, uint64(r.Version.Written()))); {
			old = last.Load()
		}
	}
	s.provenance.NoteDelete(r.Version.Regime) // a crash may have lost the provenance of the write
	return s.store.Remove(&r.Digest, r.Version)
}

func (s *Space) lastReaped(pid int) hlc.Stamp { return hlc.Stamp(s.reaped[pid].Load()) }
