package keycopy

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"headroom/loadgen/target/redis"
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

// refuseLostKeys is the pass over suspect slots.
func (c *copier) refuseLostKeys(ctx context.Context, db *database) error {
	return c.scanPairs(ctx, c.target, db, true, func(batch []pair) error {
		t := c.tolerance()
		for _, p := range batch {
			if p.compare(t) == extra {
				return refuse("the source may have lost keys, such as %v, because %s. The target keeps them. "+
					"Restore the source, delete them on the target, or leave that database out of the copy", p.Key, db.suspicion)
			}
		}
		return nil
	})
}

// refuseOtherData returns an error if the target has a key that the copy would change.
func (c *copier) refuseOtherData(ctx context.Context, db *database, advice string) error {
	return c.scanPairs(ctx, c.target, db, false, func(batch []pair) error {
		t := c.tolerance()
		for _, p := range batch {
			differs := p.target.obstacle != "" || p.compare(t) != noDifference
			if differs && p.target.kind != absent { // the key may have been evicted since the scan
				return refuse("the target has other data, such as %v; %s", p.Key, advice)
			}
		}
		return nil
	})
}

// inspect is the pass that precedes the first write.
func (c *copier) inspect(ctx context.Context, db *database) error {
	if !c.Overwrite {
		return c.refuseOtherData(ctx, db, "--overwrite replaces or deletes such keys, and resumes an earlier copy")
	}

	// Most databases of a node are empty, and need no closer look.
	occupied, err := c.findOccupied(ctx, c.target, db)
	if err != nil || !slices.Contains(occupied, true) {
		return err
	}

	for _, other := range c.sortedDatabases() {
		occupied, err := c.findOccupied(ctx, c.source, other)
		if err != nil {
			return err
		}
		if slices.Contains(occupied, true) {
			return cmp.Or(c.protect(ctx, db), c.alertOtherCopies(db)) // in this order, because the alert counts as a write
		}
	}
	return c.refuseOtherData(ctx, db, "the source is empty, so check the order of the addresses")
}

// alertOtherCopies makes a running copy, whose keys this one may replace, check a database again before it ends. A node
// does not count the writes of copies, but it counts a script.
func (c *copier) alertOtherCopies(db *database) error {
	if c.target.countChanges(db.number) == "" {
		return nil
	}

	script := redis.Request{Database: c.target.number(db.number), Commands: [][]string{{"EVAL", "return", "0"}}}
	if _, err := c.target.Do([]redis.Request{script}, redis.ReplyLimits{Items: 1}); err != nil {
		return c.target.blame(err)
	}

	err := c.refresh(c.target)
	db.changeCounts[Target] = c.target.countChanges(db.number)
	return err
}

// protect adds to inDoubt the keys that only the target has, unless a client has probably deleted them on the source.
func (c *copier) protect(ctx context.Context, db *database) error {
	known, err := c.readReceipts(db)
	if err == nil && known.isWayBack && known.isIntact && !c.target.isHeadroom {
		err = c.protectLateKeys(ctx, db)
	}
	if err != nil {
		return err
	}
	occupied, err := c.findOccupied(ctx, c.source, db)
	if err != nil {
		return err
	}

	// Other types belong to an application that cannot have moved, such as a queue, which may have strings and hashes too.
	// A user who limits the scope has ruled that out.
	isShared := false
	if !c.source.spec.NamesDB && c.Pattern == AllKeys {
		err = c.scanPairs(ctx, c.target, db, true, func(batch []pair) error {
			isShared = isShared || slices.ContainsFunc(batch, func(p pair) bool { return p.target.hasOtherType() })
			return nil
		})
	}
	if isShared {
		known.doubt = cmp.Or(known.doubt, "it may belong to an application that stayed; name the database in the addresses to delete it")
	}
	if err != nil || known.doubt == "" && (known.isIntact || !slices.Contains(occupied, false)) {
		return err
	}

	return c.scanPairs(ctx, c.target, db, true, func(batch []pair) error {
		t := c.tolerance()
		for _, p := range batch {
			switch {
			case p.compare(t) != extra:
			case known.doubt != "":
				c.inDoubt[p.Key] = known.doubt
			case !occupied[c.source.Owner(p.Name)]:
				c.inDoubt[p.Key] = "its shard and database are empty on the source, so it never moved or was lost there"
			}
		}
		return c.countDoubts()
	})
}

// protectLateKeys adds to inDoubt the keys that only the target has, unless they have been idle since the copy from it
// ended. It must precede any read of their values, which ends the idle time on a server without CLIENT NO-TOUCH.
func (c *copier) protectLateKeys(ctx context.Context, db *database) error {
	endedAt, err := c.readEnd(db)
	commands := func(e *entry) [][]string {
		if e.kind != absent {
			return nil
		}
		return [][]string{{"TYPE", e.Name}, {"OBJECT", "IDLETIME", e.Name}}
	}

	visit := func(keys []Key) (more bool, _ error) {
		sources, err := c.source.readKinds(keys)
		if err != nil {
			return false, err
		}

		now := c.tolerance().nowMS / 1000
		return true, c.target.exchange(sources, commands, func(e *entry, replies []redis.Reply) error {
			onTarget, idle := kind(replies[0].Text), replies[1]
			switch {
			case onTarget != stringKind && onTarget != hashKind:
			case idle.Err != nil: // as with an LFU policy
				c.inDoubt[e.Key] = "its server does not report idle times, so a client may have created it since the copy"
			case now-parseInt(idle.Text) > endedAt+1: // all three are rounded down
				c.inDoubt[e.Key] = "a client has used it there since the copy, and may have created it"
			}
			return cmp.Or(replies[0].Err, c.countDoubts())
		})
	}

	for primary := 0; err == nil && primary < len(c.target.Consoles); primary++ {
		err = c.scanPrimary(ctx, c.target, primary, db, visit)
	}
	return err
}

func (c *copier) countDoubts() error {
	c.status.InDoubt = int64(len(c.inDoubt))
	if len(c.inDoubt) > maxRememberedKeys {
		return refuse("more than %d keys of the target may never have moved, or were lost on the source; "+
			"limit the copy, or delete the outdated keys first", maxRememberedKeys)
	}
	return nil
}

// findOccupied reports for each primary whether it has a key in the scope.
func (c *copier) findOccupied(ctx context.Context, s *side, db *database) ([]bool, error) {
	occupied := make([]bool, len(s.Consoles))
	for i := range occupied {
		err := c.scanPrimary(ctx, s, i, db, func(keys []Key) (more bool, _ error) {
			occupied[i] = len(keys) > 0
			return !occupied[i], nil
		})
		if err != nil {
			return nil, err
		}
	}
	return occupied, nil
}
