package keycopy

import (
	"maps"
	"slices"
	"time"

	"headroom/loadgen/target/redis"
	"headroom/workloads/display"
)

const (
	// minReplyBytes fits into the buffer that every connection has.
	minReplyBytes = 8 << 10
	// keyReplyBytes estimates the replies for one key in one step, without its value.
	keyReplyBytes = 48

	// A server whose clients have written within inUsePeriod has evictions of its own.
	inUsePeriod = 10 * time.Second
	// settleTime is long enough for the application of a cache to write, and for a node to update its usage.
	settleTime = 2 * time.Second
)

// replyBytes returns the size of the replies to one pipeline that make no server evict keys. They count as used memory.
func (s *side) replyBytes() int64 {
	bytes := int64(maxBatchBytes)
	for _, shard := range s.shards {
		if shard.MaxMemory.Value == 0 || shard.isNode() {
			continue
		}

		space := (shard.MaxMemory.Value - shard.UsedMemory.Value) / 4
		if s.role == Source && s.isInUse() { // a cache in use never has free space, and the copy must keep up with it
			space = max(space, shard.MaxMemory.Value/500)
		}
		bytes = min(bytes, space)
	}
	return max(bytes, minReplyBytes)
}

func (s *side) isInUse() bool { return time.Since(s.lastWriteAt) < inUsePeriod }

// checkEvictions returns an error at the first eviction that the copy may have caused since the earlier state of a side.
func (c *copier) checkEvictions(s *side, before shards) error {
	s.noteWrites(before, s.shards)
	if !slices.EqualFunc(s.shards, before, (*shard).isSameServer) { // the counts are unrelated
		return nil
	}
	evicted := s.shards.evictions().Since(before.evictions()).Value
	isWritten := s == c.target && !c.CheckOnly
	if isWritten {
		c.status.Evicted += evicted
	}
	if evicted == 0 || c.IgnoreCapacity {
		return nil
	}

	if !isWritten {
		// Reads take none of a node's space. A copy that follows an application reads only the keys that it has written.
		followsClients := c.Follow && c.status.Phase == Following && !s.lastWriteAt.IsZero()
		if s.isNode() || followsClients || s.isInUse() {
			return nil
		}
		time.Sleep(settleTime)
		later, err := s.readShards()
		if s.noteWrites(s.shards, later); err != nil || s.isInUse() {
			return err
		}
	}
	return s.blame(refuse("stopped, because it is full and has evicted %s; give it more memory, or use --ignore-capacity",
		display.Plural(evicted, "key")))
}

func (s *side) noteWrites(before, after shards) {
	if before != nil && !slices.EqualFunc(before, after, func(a, b *shard) bool { return a.Changes == b.Changes }) {
		s.lastWriteAt = time.Now()
	}
}

// writeWithinCapacity writes a batch, unless it would take a server of the target beyond the limit that also guards a load.
func (c *copier) writeWithinCapacity(batch []*pair) error {
	if len(batch) == 0 {
		return nil
	}
	needed := map[*shard]int64{}
	for _, p := range batch {
		needed[c.target.shards[c.target.Owner(p.Name)]] += p.source.storedBytes() - p.target.storedBytes()
	}

	for shard, bytes := range needed {
		limit, unknown := redis.MemoryLimit(shard.Addr, shard.Info)
		if c.IgnoreCapacity || unknown != "" || bytes <= 0 || limit.Used+c.target.unmeasuredBytes+bytes <= limit.Max {
			continue
		}
		if c.target.unmeasuredBytes > 0 {
			time.Sleep(settleTime)
			c.target.unmeasuredBytes = 0
			return c.measureAndWrite(batch)
		}
		if len(batch) == 1 || bytes <= limit.Reserve {
			return c.target.blame(refuse("stopped: %s is about to %s, as %s; use --ignore-capacity to proceed anyway",
				limit.Server, limit.Effect, limit.DescribeUse()))
		}

		// The estimate is an upper bound, so the usage is measured again after one half.
		if err := c.writeWithinCapacity(batch[:len(batch)/2]); err != nil {
			return err
		}
		return c.measureAndWrite(batch[len(batch)/2:])
	}

	if c.target.isNode() {
		c.target.unmeasuredBytes += max(slices.Max(slices.Collect(maps.Values(needed))), 0)
	}
	return c.write(batch)
}

func (c *copier) measureAndWrite(batch []*pair) error {
	if err := c.refresh(c.target); err != nil {
		return err
	}
	return c.writeWithinCapacity(batch)
}

func (e *entry) storedBytes() int64 {
	if !e.isCopyable() {
		return 0
	}
	return int64(redis.KeyBytes(redis.KeyShape{NameBytes: len(e.Name), ValueBytes: e.bytes, Fields: len(e.value) / 2, Expires: e.expiresMS != 0}))
}
