package keycopy

import (
	"cmp"
	"crypto/rand"
	"slices"
	"time"
)

// maxClockSkew limits the difference between the clocks of the two sides, by which a copied key expires early or late.
const maxClockSkew = time.Second

// checkServers refreshes the generations, and returns an error if the connections no longer reach all keys.
func (c *copier) checkServers() error {
	c.serversCheckedAt = time.Now()
	for _, s := range c.sides() {
		if err := c.refresh(s); err != nil {
			return err
		}
		if err := s.CheckTopology(); err != nil {
			return s.blame(err)
		}
	}
	if err := c.checkClocks(); err != nil {
		return err
	}
	return c.addDatabases()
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

// checkDistinct returns an error if a write to the target would change the source.
func (c *copier) checkDistinct() error {
	sources, targets := c.source.identities(), c.target.identities()
	isSame := slices.ContainsFunc(sources, func(id string) bool { return slices.Contains(targets, id) })

	// A node does not name its cluster, but shares its scripts with it.
	if !isSame && !c.CheckOnly && c.source.isHeadroom && c.target.isHeadroom {
		probe := []string{receiptPrefix + rand.Text()}
		err := c.target.loadReceipts(probe)
		if err == nil {
			isSame, err = c.source.hasReceipt(probe)
		}
		if err != nil {
			return err
		}
	}

	if isSame {
		return refuse("the source and the target are the same server or cluster, or one replicates the other")
	}
	return nil
}

// identities returns the IDs of the processes and of the replication streams.
func (s *side) identities() (ids []string) {
	for _, g := range s.generations {
		ids = append(ids, g.fields["run_id"], g.fields["master_replid"])
		if s.isHeadroom {
			ids = append(ids, g.fields["headroom_addr"]+"/"+g.fields["process_id"])
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}
