package txn

import (
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// A record that another cluster ships (replicates with XDR) is written like any other, except for its version. The
// version keeps its original stamp and writer, also across View changes, so that all clusters agree on which version
// is the latest. It gets the regime of this cluster's View, so that it wins on all replicas.

// IsShipped reports whether the request carries a version from another cluster.
func (req *Request) IsShipped() bool { return req.ShippedMeta != nil }

// executeShipped executes a request that carries a version from another cluster. The response is StatusOK
// if the version is stored, and StatusExists if it is evicted or this cluster has the same or a later
// one. It is StatusStaleView if the stamp is so far ahead that adopting it would make the local stamps
// wrong.
func (c *Core) executeShipped(now ClockReading, p *partitionState, o *op) {
	in, s := c.checkShippedVersion(now, &o.req)
	if s != wire.StatusOK {
		o.reply = wire.Reply{Status: s}
		c.finishOp(now, o)
		return
	}
	c.storeShippedVersion(now, p, o, in, o.req.Body)
}

// checkShippedVersion compares a shipped version with the local one, and returns the status for the
// request. With StatusOK, it also returns the metadata to store.
func (c *Core) checkShippedVersion(now ClockReading, q *Request) (in record.Meta, s wire.Status) {
	in = *q.ShippedMeta
	if in.Version.Stamp.Millis() > now.WallMS+hlc.MaxAheadMS {
		return in, wire.StatusStaleView
	}

	// A version that this cluster would have evicted counts as delivered, like one that loses the conflict.
	old, found := c.cfg.Store.Meta(&q.Digest)
	evicted := !found && !in.Tombstone && !in.Shortens && in.Version.Written() < c.minUnevictedStamp(in.Expiry)
	loses := found && !c.shippedVersionWins(&in, &old)
	if evicted || loses {
		return in, wire.StatusExists
	}

	// Regimes of different clusters are unrelated, so the version gets a local one that is not below the old version's.
	regime := uint32(c.view.Key.Counter)
	if found {
		if in.Generation <= old.Generation { // a generation check must not miss the change
			in.Generation = nextGeneration(old.Generation)
		}
		regime = max(regime, old.Version.Regime)
		inheritMeta(&in, old)
	}
	if in.Generation == 0 {
		in.Generation = 1
	}
	in.Version = in.Version.StoredBy(c.cfg.Self, regime)

	_ = c.clock.Receive(in.Version.Stamp, now.WallMS) // a stamp that is too far ahead was rejected above
	return in, wire.StatusOK
}

// executeShippedUnreplicated is like executeShipped, for a record that has no other replica. The write waits
// for no other node, so it needs no op.
func (c *Core) executeShippedUnreplicated(now ClockReading, p *partitionState, q *Request) {
	in, s := c.checkShippedVersion(now, q)
	switch {
	case s == wire.StatusOK && !in.Tombstone && c.writeSetHasStopWrites(now, p):
		c.stats.StopWritesRejections++
		s = wire.StatusStopWrites
	case s == wire.StatusOK:
		c.stats.Writes++
		if err := c.cfg.Store.Put(&q.Digest, in, q.Body); err != nil {
			s = storeErrorStatus(err)
		}
		c.notifyWriteInFlight(&q.Digest, WriteWithoutReplicas, in.Version.Origin())
	}
	c.stats.FinishedWrites++
	c.reply(q.From, s)
}

// shippedVersionWins reports whether the version from another cluster (parameter "in") wins against the local version
// old.
func (c *Core) shippedVersionWins(in, old *record.Meta) bool {
	if planted.Is(planted.LinkTieByRegime) {
		return in.Version.StoredBy(c.cfg.Self, uint32(c.view.Key.Counter)).Newer(old.Version)
	}
	here := old.Version.Global(c.cfg.ClusterNumber)
	return in.Version.Later(here) || (planted.Is(planted.LinkEchoes) && in.Version == here)
}

// storeShippedVersion stores and replicates a shipped version that checkShippedVersion has accepted.
func (c *Core) storeShippedVersion(now ClockReading, p *partitionState, o *op, m record.Meta, body []byte) {
	if !c.admitWrite(now, p, o, m.Tombstone) {
		return
	}
	c.stats.Writes++
	c.blockReads(o)
	if err := c.cfg.Store.Put(&o.req.Digest, m, body); err != nil {
		o.reply = wire.Reply{Status: storeErrorStatus(err)}
		c.finishOp(now, o)
		return
	}
	o.reply = wire.Reply{Status: wire.StatusOK}
	c.keepRecord(o, m, body)
	c.replicate(now, p, o)
}

// assignVersionOfView gives a write that is rerun a version of this View. A shipped or restored write keeps its
// stamp, because a new stamp would make it win against later versions.
func (c *Core) assignVersionOfView(now ClockReading, o *op) {
	if !o.req.keepsStamp() || planted.Is(planted.LinkRestampsVersion) {
		o.meta.Version = c.nextVersion(now, o.meta.Version)
		return
	}
	o.meta.Version.Regime = max(o.meta.Version.Regime, uint32(c.view.Key.Counter))
}
