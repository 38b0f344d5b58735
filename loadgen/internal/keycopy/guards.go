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
	// A source without a stream must not change. So unless protect learns more, no key of the target is outdated.
	if len(c.source.streams) == 0 {
		db.doubt = "a client may have created it there during this copy"
	}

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

// protect sets the evidence of a database. It adds to inDoubt the keys that only the target has, unless a client has
// probably deleted them on the source.
func (c *copier) protect(ctx context.Context, db *database) (err error) {
	if db.evidence, err = c.readReceipts(db); err != nil {
		return err
	}
	if err := c.protectOtherClients(ctx, db); err != nil {
		return err
	}

	occupied, err := c.findOccupied(ctx, c.source, db)
	if err != nil || db.doubt == "" && (db.isIntact || !slices.Contains(occupied, false)) {
		return err
	}

	// The scan itself applies db.doubt.
	return c.scanPairs(ctx, c.target, db, true, func(batch []pair) error {
		t := c.tolerance()
		for _, p := range batch {
			if p.compare(t) == extra && !occupied[c.source.Owner(p.Name)] {
				c.inDoubt[p.Key] = "its shard and database are empty on the source, so it never moved or was lost there"
			}
		}
		return c.countDoubts()
	})
}

// protectOtherClients looks for signs of an application that has stayed on the target. It reads no values, because that
// would end their idle times.
func (c *copier) protectOtherClients(ctx context.Context, db *database) (err error) {
	// Other types belong to an application that cannot have moved, such as a queue, which may have strings and hashes too.
	// A user who limits the scope has ruled that out.
	mayBeShared := !c.source.spec.NamesDB && c.Pattern == AllKeys
	if !mayBeShared && !db.checksIdleTimes {
		return nil
	}

	visit := func(keys []Key) (more bool, _ error) {
		_, targets, err := c.readBothKinds(keys, true)
		for _, e := range targets {
			if e.doubt != "" {
				c.inDoubt[e.Key] = e.doubt
			}
			if mayBeShared && e.hasOtherType() {
				db.doubt = cmp.Or(db.doubt, "it may belong to an application that stayed; name the database in the addresses to delete it")
			}
		}
		return true, cmp.Or(err, c.countDoubts())
	}

	for primary := 0; err == nil && primary < len(c.target.Consoles); primary++ {
		err = c.scanPrimary(ctx, c.target, primary, db, visit)
	}
	return err
}

// readIdleTimes gives a doubt to each of the target's entries that has been used since the copy from the target ended. It
// must precede any read of their values, which ends the idle time on a server without CLIENT NO-TOUCH.
func (c *copier) readIdleTimes(targets []*entry) error {
	commands := func(e *entry) [][]string {
		if !e.isCopyable() || !c.databases[e.Database].checksIdleTimes {
			return nil
		}
		return [][]string{{"OBJECT", "IDLETIME", e.Name}}
	}

	now := c.tolerance().nowMS / 1000
	return c.target.exchange(targets, commands, func(e *entry, replies []redis.Reply) error {
		switch idle := replies[0]; {
		case idle.Err != nil: // as with an LFU policy
			e.doubt = "its server does not report idle times, so a client may have created it since the copy"
		case idle.Text == "": // the key has just expired, or was deleted
			e.markAbsent()
		case now-parseInt(idle.Text) > c.databases[e.Database].endedAt+1: // all three are rounded down
			e.doubt = "a client has used it there since the copy, and may have created it"
		}
		return nil
	})
}

// keepDoubtful adds to inDoubt the keys of a scan that only the target has, if the evidence does not allow their deletion.
// Every scan needs that, because a client of the target may create a key at any time after the inspection.
func (c *copier) keepDoubtful(db *database, batch []pair) error {
	t := c.tolerance()
	doubtful := slices.DeleteFunc(slices.Clone(batch), func(p pair) bool {
		mustStop := c.slotOf(p.Key).stage == suspect // see refuseLostKeys
		return mustStop || p.compare(t) != extra || cmp.Or(db.doubt, p.target.doubt) == ""
	})
	if len(doubtful) == 0 {
		return nil
	}

	// This copy may have written the key, just before a client deleted it on the source.
	if err := c.source.collectChanges(c.Pattern); err != nil {
		return err
	}
	for _, p := range doubtful {
		isPending := c.slotOf(p.Key).stage >= toWrite && c.source.changed[p.Name]
		if !isPending {
			p.target.obstacle = cmp.Or(db.doubt, p.target.doubt)
			c.inDoubt[p.Key] = p.target.obstacle
		}
	}
	return c.countDoubts()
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
