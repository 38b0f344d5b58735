package redis

import (
	"context"
	"math"
	"time"

	"headroom/loadgen/probe"
	"headroom/planner/internal/observe"
	"headroom/workloads/display"
)

const (
	// observerOverheadBytes is the memory that an observation takes on a server besides its replies: the buffers of its connection,
	// and a latency histogram of 24 KiB for each command that the server has not run before.
	observerOverheadBytes = 320 << 10
	// These bound replyBudget. The minimum fits into the reply buffer that every connection already has, and the maximum
	// keeps a round trip short.
	minReplyBudget, maxReplyBudget = 8 << 10, 4 << 20
	// commandBytes is the size of a short command and its reply, without the key.
	commandBytes = 60
)

// freeBytes returns the memory that the server had left below maxmemory at its fullest reading.
func (s *redisServer) freeBytes() float64 {
	g := redisGauges(s.Info)
	if g.LimitBytes == 0 {
		return math.Inf(1)
	}
	return g.LimitBytes - max(g.UsedBytes, s.highestUsedBytes)
}

// replyBudget returns the bytes that the commands and replies of one round trip may take. They count against maxmemory,
// so a full server would evict keys or reject writes for them.
func (s *redisServer) replyBudget() float64 {
	return min(max((s.freeBytes()-observerOverheadBytes)/4, minReplyBudget), maxReplyBudget)
}

// reportOwnEvictions warns of evictions that the observation itself may have caused: those beyond the application's
// usual rate. processes holds the rates of the watch, during which no keys were read.
func (r *redisSystem) reportOwnEvictions(ctx context.Context, processes []observe.Process, elapsed time.Duration) error {
	var evicted, expected float64
	nearLimit := false
	for _, s := range r.servers() {
		if !s.IsOpen() || s.Info.Sum("maxmemory") == 0 {
			continue
		}
		now := s.readCounters(ctx)
		if now.Err != nil {
			return now.Err
		}
		evicted += float64(now.Evicted.Since(s.Evicted).Value)
		nearLimit = nearLimit || now.Evicted.Value > 0 && s.freeBytes() < observerOverheadBytes
	}
	for i := range processes {
		expected += processes[i].Rates[observe.Evictions] * elapsed.Seconds()
	}

	// The threshold also allows for three standard deviations of a count of random events.
	const variation = 1.25 // how much the application's own eviction rate may vary
	switch {
	case evicted > variation*expected+3*math.Sqrt(expected):
		r.observation.Warn("Observing may have evicted about %.0f keys, because its connection and replies count against maxmemory.", evicted-expected)
	case nearLimit:
		r.observation.Note("The servers are full, so they may have evicted up to %s of keys each for the connection of observe.", display.Bytes(observerOverheadBytes))
	}
	return nil
}

// shrinkingCommands matches the commands that can remove data, other than by overwriting it with less.
var shrinkingCommands = anchoredPattern(`.*(del|pop|rem|trim|move|expire|flush|store|clear|drop).*|unlink|rename|migrate|getex|xack|debug|` +
	`(replica|slave)of`)

// mayHaveShrunk reports whether the server may have held more data than now. If not, buffers caused its peak memory use.
func (s *redisServer) mayHaveShrunk() bool {
	hasStatistics := false
	for name := range s.Info.CommandStats() {
		if shrinkingCommands.MatchString(name) && !ttlCommands.MatchString(name) {
			return true
		}
		if name != "info" {
			hasStatistics = true
		}
	}
	return !hasStatistics || s.Role == probe.RoleReplica || s.Info.Sum("expired_keys", "evicted_keys", "expired_subkeys", "expired_fields") > 0
}
