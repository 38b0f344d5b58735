package txn

import (
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/record"
)

// Truncations reports to a Core which stored records are truncated. Such a record counts as
// deleted, although it stays in the Store until a background delete replaces it.
type Truncations interface {
	// Truncated reports whether a version with that body is truncated. With a nil body it
	// considers only truncations of the whole namespace.
	Truncated(v record.Version, body []byte) bool
	// NeedsBody reports whether the stored record's body must be read to decide whether the record is
	// truncated.
	NeedsBody(d *record.Digest) bool
}

// NextStamp returns a stamp greater than those of all writes that the Core has stored.
func (c *Core) NextStamp(now ClockReading) hlc.Stamp {
	return max(c.maxStamp.Next(), c.clock.Now(now.WallMS))
}

func (c *Core) needsBody(d *record.Digest) bool {
	return c.cfg.Truncations != nil && c.cfg.Truncations.NeedsBody(d)
}

// hideTruncated turns m into a tombstone if its record is truncated, and reports whether it did.
func (c *Core) hideTruncated(m *record.Meta, body []byte) bool {
	if c.cfg.Truncations == nil || m.Tombstone || !c.cfg.Truncations.Truncated(m.Version, body) {
		return false
	}
	*m = record.Meta{Version: m.Version, Generation: m.Generation, Tombstone: true}
	return true
}

// truncateInFlight turns an applied write into a delete if a truncation took effect while the write was
// in flight. The write is about to get a version of the new View, with which it would survive the
// truncation although it was built on truncated contents. truncateInFlight returns the body to store.
func (c *Core) truncateInFlight(o *op, body []byte) []byte {
	if !o.req.keepsStamp() && !planted.Is(planted.TruncationMissesInFlight) && c.hideTruncated(&o.meta, body) {
		return body[:0]
	}
	return body
}
