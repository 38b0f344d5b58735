package keycopy

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/target/redis"
	"headroom/node/status"
)

// shard is the state of one primary at one time.
type shard struct {
	*probe.RedisServer
	requestedAt time.Time
	endpoint    string // its IP address and port, and the side's namespace

	// The stream of changes, which may be nil, and its counts at requestedAt.
	changes        *changeStream
	taken, flushes int64
}

// shards is the state of all primaries of one side.
type shards []*shard

// readShards returns the current state of each primary, and updates the features of the servers. It uses the connections
// that carry the keys, so that the state is that of the same process, and later than the preceding reads.
func (s *side) readShards() (shards, error) {
	list := make(shards, len(s.Consoles))
	err := s.ForEach(func(i int, c *redis.Console) error {
		_, port, _ := net.SplitHostPort(c.Addr)
		now := &shard{requestedAt: time.Now(), endpoint: cmp.Or(c.Host(), c.Addr) + " " + port + " " + s.namespace,
			changes: s.streams[s.Slots.Nodes[i]]}
		if now.changes != nil {
			now.taken, now.flushes = now.changes.taken, now.changes.Flushes()
		}

		replies, err := c.Do([]string{"INFO"}, []string{"INFO", "commandstats"}, []string{"INFO", "generation"})
		if err != nil {
			return err
		}
		now.RedisServer = probe.ParseRedisServer(c.Addr, replies[0].Text+replies[1].Text+replies[2].Text)
		list[i] = now
		return replies[0].Err // a server may lack the other sections
	})
	if err != nil {
		return nil, s.blame(err)
	}

	for _, shard := range list {
		for number := range shard.Databases {
			s.hasHadKeys[number] = true
		}
	}
	s.hasExpireTime = !slices.ContainsFunc(list, (*shard).isBeforeRedis7)

	if first := list[0]; first.isNode() {
		if err := status.CheckRelease(first.Info["headroom_addr"], first.Version); err != nil {
			return nil, s.blame(refuse("%v", err))
		}
	}
	return list, nil
}

func (s *shard) isNode() bool { return s.Product == probe.ProductHeadroom }

func (s *shard) isBeforeRedis7() bool {
	major, _, _ := strings.Cut(s.Info["redis_version"], ".")
	return parseInt(major) >= 1 && parseInt(major) < 7
}

// generation returns a node's text that changes whenever a database may have lost keys in bulk, or "" for another server.
func (s *shard) generation(database int) string {
	return s.Info[fmt.Sprint("headroom_generation_db", database)]
}

// evictions returns the sum over all shards.
func (list shards) evictions() probe.Count {
	sum := probe.Count{Known: true}
	for _, s := range list {
		if s.isNode() { // it counts for its whole cluster
			sum.Value, sum.Known = s.Info.Int("headroom_evictions")
		} else if s.Product != probe.ProductKvrocks { // which keeps all keys on disk
			sum = sum.Plus(s.Evicted)
		}
	}
	return sum
}

func (list shards) commands() (sum int64) {
	for _, s := range list {
		sum += s.Commands.Value
	}
	return sum
}

// process names the process, and changes with its promotion.
func (s *shard) process() string {
	return fmt.Sprint(cmp.Or(s.RunID, s.endpoint), " ", s.Info["process_id"], " ", s.Info["master_replid2"])
}

// bulkCommands returns a text that changes with each flush or swap of any database.
func (s *shard) bulkCommands() string {
	return fmt.Sprint(s.Info["cmdstat_flushdb"], " ", s.Info["cmdstat_flushall"], " ", s.Info["cmdstat_swapdb"])
}

// describe returns a text that changes with the generation of nodes, or else with the process or the detail of any shard.
func (list shards) describe(database int, detail func(*shard) string) string {
	var parts []string
	for _, s := range list {
		if s.isNode() {
			return s.generation(database)
		}
		parts = append(parts, s.process()+" "+detail(s))
	}
	slices.Sort(parts)
	return fmt.Sprint(parts)
}

// reverts returns a text that changes whenever this process may have replaced values with older ones. A flush or an
// eviction only removes keys. A replica may get older values with each full synchronization.
func (s *shard) reverts() string {
	if s.Role == probe.RoleReplica {
		return s.Info["cmdstat_swapdb"] + " " + s.ReplicationID
	}
	return s.Info["cmdstat_swapdb"]
}

// history returns a text that changes whenever a database may have lost keys, or "" if the server would not reveal that. A
// replica cannot tell its primary's evictions from deletions.
func (list shards) history(database int) string {
	hidesLosses := func(s *shard) bool { return s.Role != probe.RolePrimary || !s.isNode() && s.Info["cmdstat_info"] == "" }
	if !list.evictions().Known || slices.ContainsFunc(list, hidesLosses) {
		return ""
	}
	return fmt.Sprint(database, list.evictions(), list.describe(database, (*shard).bulkCommands))
}

// anySuccessor reports whether f is true for an old shard and the one that continues it, or whether one is not continued.
// A shard is continued by the same server, or by a replica that had all of its writes.
func (list shards) anySuccessor(old shards, f func(now, old *shard) bool) bool {
	return slices.ContainsFunc(old, func(old *shard) bool {
		i := slices.IndexFunc(list, func(s *shard) bool {
			hasTakenOver := s.Info["master_replid2"] == old.ReplicationID && s.Info.IntOrZero("second_repl_offset") > old.Offset.Value
			return s.isSameServer(old) || hasTakenOver
		})
		return i < 0 || f(list[i], old)
	})
}

// isSameServer is also true for two nodes, because each speaks for its cluster.
func (s *shard) isSameServer(old *shard) bool {
	return s.isNode() && old.isNode() || s.process() == old.process() && s.Uptime.Value >= old.Uptime.Value
}

// hasBulkChange reports whether any database may have been flushed or swapped since old.
func (s *shard) hasBulkChange(old *shard) bool {
	wasReset := s.isSameServer(old) && s.Commands.Value < old.Commands.Value
	return wasReset || s.bulkCommands() != old.bulkCommands() || s.changes == old.changes && s.flushes != old.flushes
}

// hasChanged reports whether a database may have been flushed or swapped. The streams must be up to date.
func (s *shard) hasChanged(old *shard, database int) bool {
	if s.isNode() {
		return s.generation(database) != old.generation(database)
	}
	if !s.hasBulkChange(old) || s.changes == nil || s.changes != old.changes {
		return s.hasBulkChange(old)
	}

	// Each reported name adds or removes at most one key of a database. The database is therefore the same if its size
	// cannot have come from zero, or from that of another database.
	size := s.Databases[database].Keys.Value
	mayComeFrom := func(db probe.Database) bool {
		return max(size-db.Keys.Value, db.Keys.Value-size) <= s.changes.taken-old.taken
	}
	for number, other := range old.Databases {
		if number != database && mayComeFrom(other) && s.Info["cmdstat_swapdb"] != old.Info["cmdstat_swapdb"] {
			return true
		}
	}
	return mayComeFrom(probe.Database{}) || !mayComeFrom(old.Databases[database])
}
