package keycopy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/target/redis"
)

// maxClockSkew limits the difference between the clocks of the two sides, by which a copied key expires early or late.
const maxClockSkew = time.Second

// checkServers refreshes the state of the servers, and returns an error if the connections no longer reach all keys.
func (c *copier) checkServers() error {
	c.serversCheckedAt = time.Now()
	for _, s := range c.sides() {
		if err := c.refresh(s); err != nil {
			return err
		}
		if err := s.CheckTopology(); err != nil {
			return s.blame(err)
		}
		for number := range s.hasHadKeys {
			if number >= s.numDatabases && !s.spec.NamesDB {
				return s.blame(refuse("it has keys in database %d, but does not let the copy select it", number))
			}
		}
	}
	if err := c.checkClocks(); err != nil {
		return err
	}
	c.addDatabases()
	return nil
}

// checkClocks returns an error if the clocks of the two sides certainly differ by more than maxClockSkew. It also sets
// maxClockLead.
func (c *copier) checkClocks() error {
	sources, sourceErr := c.source.readClocks()
	targets, targetErr := c.target.readClocks()
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		return err
	}

	c.maxClockLead = sources[0].max
	for _, s := range sources {
		for _, t := range targets {
			if skew := max(s.min-t.max, t.min-s.max); skew > maxClockSkew {
				return refuse("the clocks of the source and the target differ by %.1f s, so keys would expire at the wrong time; "+
					"synchronize them", skew.Seconds())
			}
			c.maxClockLead = max(c.maxClockLead, s.max, t.max)
		}
	}
	return nil
}

// clockLead bounds how far a server's clock is ahead of the local one.
type clockLead struct{ min, max time.Duration }

// readClocks repeats a request that was delayed, because its bound would make live keys count as expired.
func (s *side) readClocks() ([]clockLead, error) {
	const attempts = 3

	leads := make([]clockLead, len(s.Consoles))
	return leads, s.blame(s.ForEach(func(i int, c *redis.Console) error {
		for range attempts {
			sent := time.Now()
			replies, err := c.DoAll([]string{"TIME"})
			if err != nil {
				return err
			}

			now := parseTime(replies[0])
			leads[i] = clockLead{min: time.Until(now), max: now.Sub(sent) + time.Millisecond} // a node rounds down
			if time.Since(sent) <= maxClockSkew {
				break
			}
		}
		return nil
	}))
}

// identifySides finds both sides in the ledger. It returns an error if a write to the target would change the source.
func (c *copier) identifySides() (err error) {
	targets := c.target.identities()
	if slices.ContainsFunc(c.source.identities(), func(id string) bool { return slices.Contains(targets, id) }) {
		return refuse("the source and the target are the same server or cluster, or one replicates the other")
	}
	if c.source.id != 0 {
		return nil
	}

	if c.source.id, err = c.ledger.identify(c.source.names(), 0); err == nil {
		c.target.id, err = c.ledger.identify(c.target.names(), c.source.id)
	}
	return err
}

// identities returns IDs that no unrelated server has.
func (s *side) identities() (ids []string) {
	for _, shard := range s.shards {
		ids = append(ids, shard.RunID, shard.ReplicationID, shard.generation(0), shard.process())
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// names returns the names by which a later copy may find this side, the most reliable first. Some outlast a restart, and
// others a failover or a change of the address. None contains the login.
func (s *side) names() []string {
	addrs := slices.Concat(s.spec.Addrs, s.Slots.Nodes, s.Slots.Replicas)
	for _, shard := range s.shards {
		addrs = append(append(addrs, shard.endpoint), strings.Fields(shard.Info["headroom_members"])...)
	}

	names := s.identities()
	for _, addr := range addrs {
		names = append(names, fmt.Sprint(addr, " ", s.spec.Sentinel, " ", s.namespace))
	}
	if previous := s.shards[0].Info["master_replid2"]; strings.Trim(previous, "0") != "" {
		names = append(names, previous)
	}
	return names
}
