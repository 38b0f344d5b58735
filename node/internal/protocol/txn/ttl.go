package txn

import (
	"headroom/node/record"
	"headroom/node/wire"
)

// ttlSeconds returns the lifetime in seconds of a record that is written with the given TTL field. It returns zero if
// the write sets no expiry.
func (c *Core) ttlSeconds(ttl uint32) uint32 {
	switch ttl {
	case wire.TTLNever, wire.TTLKeep:
		return 0
	case wire.TTLDefault:
		return c.cfg.DefaultTTL
	}
	return ttl
}

// ttlFits reports whether the expiry that q would give its record can be stored.
func (c *Core) ttlFits(now ClockReading, q *Request) bool {
	return q.isRead() || q.Kind == wire.KindDelete || q.IsShipped() || record.CheckTTL(now.WallMS/1000, c.ttlSeconds(q.TTL)) == nil
}

// computeExpiry returns the expiry for a write with the given TTL field. old is the expiry of the record
// that the write replaces. The result is capped at record.MaxExpiry, because the request may have waited
// since ttlFits accepted it.
func (c *Core) computeExpiry(now ClockReading, ttl, old uint32) uint32 {
	switch seconds := c.ttlSeconds(ttl); {
	case ttl == wire.TTLKeep:
		return old
	case seconds != 0:
		return uint32(min(uint64(now.unixSeconds())+uint64(seconds), record.MaxExpiry))
	}
	return 0
}

// mayReappear reports whether a record that is not live could become live again if the clock were
// corrected. A delete must replace such a record with a tombstone.
func (c *Core) mayReappear(m *record.Meta) bool {
	return c.cfg.SafeMS != nil && m.Live(uint32(max(c.cfg.SafeMS()/1000, 1))) // an evicted record has the expiry 1
}
