package txn

import (
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// isBlindRedisWrite reports whether the index says enough about the stored record to run the Redis commands of q.
func (c *Core) isBlindRedisWrite(now ClockReading, q *Request) bool {
	dependency := redis.RequestDependency(q.Body)
	if dependency != redis.OnExistence {
		return dependency == redis.OnNothing
	}

	m, found := c.cfg.Store.Meta(&q.Digest)
	return !found || redis.Existence.IsInHeader(m.Expiry, now.WallMS)
}

// applyRedis runs the Redis commands of q on r, in which a truncated record is already a tombstone. The result is valid
// until the next call.
func (c *Core) applyRedis(now ClockReading, q *Request, r *Record) (redis.Result, wire.Status) {
	live := r.Found && c.isLive(now, &r.Meta)
	stored := redis.Stored{Exists: live, Bins: record.Body(r.Body).RawBins()}
	result, err := c.redis.Apply(q.Body, stored, now.WallMS)
	c.hasRunRedis = true
	if err != nil {
		return redis.Result{}, recordErrorStatus(err)
	}

	// A nil result.Body means that the key does not exist after the commands. That needs a write only if the stored
	// record is live, or could become live again.
	needsTombstone := live || (r.Found && c.mayReappear(&r.Meta))
	if planted.Is(planted.RedisExpiryNotStored) && new(redis.Executor).Load(stored, now.WallMS) {
		needsTombstone = false
	}
	if result.Body == nil && !needsTombstone {
		result.Changed = false
	}
	return result, wire.StatusOK
}

// limitRedisExpiry keeps a record from outliving the Redis key in its body, because EXISTS and DEL trust the index. A
// restore or an SDK client gives the record a TTL of its own.
func (req *Request) limitRedisExpiry(now ClockReading, expiry uint32, body record.Body) uint32 {
	if _, isRedisKey := req.Digest.RedisDatabase(); !isRedisKey || req.Kind == wire.KindRedis {
		return expiry
	}

	limit := redis.ExpiryOf(body.RawBins())
	endsInTime := expiry != noExpiry && expiry <= limit
	if limit == noExpiry || endsInTime {
		return expiry
	}
	return max(limit, now.UnixSeconds()+1) // like any other write, it stores a live record
}

// ReplacesRecord reports whether the write req can do without the contents of the stored record.
func (req *Request) ReplacesRecord() bool {
	if req.Kind == wire.KindRedis {
		return redis.RequestDependency(req.Body) < redis.OnValue
	}
	return req.Kind == wire.KindPut || req.Kind == wire.KindDelete
}
