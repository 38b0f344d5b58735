package txn

import (
	"headroom/node/record"
	"headroom/node/wire"
)

// lifetime returns the seconds for which a write with the given TTL field keeps its record. It
// returns zero if the write sets no expiry.
func (c *Core) lifetime(ttl uint32) uint32 {
	switch ttl {
	case wire.TTLNever, wire.TTLKeep:
		return 0
	case wire.TTLDefault:
		return c.cfg.DefaultTTL
	}
	return ttl
}

// ttlFits reports whether the expiry that q would give its record can be stored.
func (c *Core) ttlFits(now Now, q *Request) bool {
	return q.isRead() || q.Kind == wire.KindDelete || q.IsShipped() || record.CheckTTL(now.WallMS/1000, c.lifetime(q.TTL)) == nil
}

// expiry returns the expiry of a write with the given TTL field over a record that expires at old.
// It saturates, because the request may have waited since ttlFits accepted it.
func (c *Core) expiry(now Now, ttl, old uint32) uint32 {
	switch seconds := c.lifetime(ttl); {
	case ttl == wire.TTLKeep:
		return old
	case seconds != 0:
		return uint32(min(uint64(now.sec())+uint64(seconds), record.MaxExpiry))
	}
	return 0
}

// mayReappear reports whether a record that is not live would be if the clock were corrected. A
// delete must replace such a record with a tombstone.
func (c *Core) mayReappear(m *record.Meta) bool {
	return c.cfg.SafeMS != nil && m.Live(uint32(max(c.cfg.SafeMS()/1000, 1))) // an evicted record has the expiry 1
}
