package keycopy

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	noderedis "headroom/node/redis"
	"headroom/node/timer"
	"headroom/workloads/display"
)

const (
	// At the end, the source must remain unchanged for twice the longest gap between its changes, within these limits.
	minQuietPeriod = 250 * time.Millisecond
	maxQuietPeriod = 30 * time.Second
	// maxReplicationWait is three times the default interval at which a primary pings its replicas.
	maxReplicationWait = 30 * time.Second
)

// housekeeping matches the last command of a client that monitors or replicates a server, or has not used it.
var housekeeping = regexp.MustCompile(`^(NULL|auth|client|cluster|command|config|dbsize|hello|info|latency|memory|monitor|` +
	`p?subscribe|psync|publish|replconf|role|select|slowlog|time)\b`)

// finish copies all that the source has acknowledged, and then watches whether a client still writes.
func (c *copier) finish(ctx context.Context) error {
	if err := cmp.Or(c.awaitReplication(ctx), c.copyChanges()); err != nil {
		return err
	}
	lastChangeAt := c.lastChangeAt
	quiet := c.quietPeriod()
	end := time.Now().Add(quiet)
	c.Observer.Waiting(quiet)

	// The last round begins after the quiet period, and is followed by no bulk event.
	for {
		if err := c.runPasses(ctx); err != nil {
			return err
		}
		isLast := !time.Now().Before(end)
		if err := c.copyChanges(); err != nil {
			return err
		}
		if c.lastChangeAt.After(lastChangeAt) {
			c.nameWriters(time.Since(c.lastChangeAt))
			return nil
		}

		if !isLast {
			if !timer.Sleep(ctx, changeInterval) {
				return ErrInterrupted
			}
			continue
		}

		for _, s := range c.sides() {
			if err := s.findDatabases(); err != nil {
				return s.blame(err)
			}
		}
		if err := c.checkServers(); err != nil {
			return err
		}
		for _, db := range c.databases {
			c.recheckUnreported(c.source, db)
			c.recheckUnreported(c.target, db)
		}
		if c.leastAdvanced() == nil && len(c.source.changed) == 0 {
			return nil
		}
	}
}

// awaitReplication waits until a replica as the source has heard from its primary. Its link stays up for a minute after
// the primary has fallen silent.
func (c *copier) awaitReplication(ctx context.Context) error {
	if c.source.shards[0].Role != probe.RoleReplica {
		return nil
	}
	if err := c.refresh(c.source); err != nil {
		return err
	}

	for first := c.source.shards[0]; c.source.shards[0].Offset.Since(first.Offset).Value == 0; {
		if time.Since(first.requestedAt) > maxReplicationWait {
			c.status.Unproven = "the source is a replica that hears nothing from its primary; copy from the primary"
			return nil
		}
		if !timer.Sleep(ctx, changeInterval) {
			return ErrInterrupted
		}
		if err := c.refresh(c.source); err != nil {
			return err
		}
	}
	return nil
}

// quietPeriod returns how long the source must stay unchanged from now on.
func (c *copier) quietPeriod() time.Duration {
	quiet := max(minQuietPeriod, time.Until(c.lastChangeAt.Add(min(2*c.longestGap, maxQuietPeriod))))

	// The writes of busier clients may have hidden the gaps of one that is still connected.
	clients, areListed := c.listClients()
	for _, client := range clients {
		quiet = max(quiet, c.Watch-client.idle)
	}
	if !areListed || len(c.source.streams) == 0 {
		quiet = max(quiet, time.Until(c.lastChangeAt.Add(c.Watch)))
	}
	return quiet
}

// recheckUnreported repeats the check of a database if its keys may have changed on a side that does not name them.
func (c *copier) recheckUnreported(s *side, db *database) {
	counts := s.countChanges(db.number)
	mayHaveChanged := counts != db.changeCounts[s.role]
	if counts == "" { // without Follow, the check of the target has just ended
		mayHaveChanged = !db.isRechecked && (c.Follow || s == c.source)
	}
	if len(s.streams) > 0 || !mayHaveChanged || db.stage < done || c.status.Found[Differs] > 0 {
		return
	}

	switch {
	case !db.isRechecked:
		db.isRechecked = true
		c.setBack(db, toCheck)
		if counts != "" {
			c.Observer.Repeating(fmt.Sprintf("database %d of the %s has had evictions, or writes by other clients", s.number(db.number), s.role))
		}
	case len(c.Patterns) == 0: // otherwise, the writes of the applications that use the other keys never end
		c.status.Unproven = fmt.Sprintf("database %d of the %s keeps changing; stop its clients, and copy again with --overwrite",
			s.number(db.number), s.role)
	}
}

// countChanges returns a text that changes with each eviction, and each write of another client to a database. Only a node
// has one, which covers its whole cluster.
func (s *side) countChanges(database int) string {
	if writes := s.shards[0].Info[fmt.Sprint("headroom_writes_db", s.number(database))]; writes != "" {
		return fmt.Sprint(writes, " ", s.shards.evictions().Value)
	}
	return ""
}

// nameWriters records that the source still changes, with the clients that were active since the last round before that.
func (c *copier) nameWriters(sinceChange time.Duration) {
	const idleResolution = time.Second

	c.status.StillWritten = true
	clients, _ := c.listClients()
	for _, client := range clients {
		if client.idle <= sinceChange+idleResolution {
			c.status.Writers = append(c.status.Writers, client.description)
		}
	}
}

// client is a connection of an application to the source.
type client struct {
	description string
	idle        time.Duration
}

// listClients returns the clients that use a database in the scope. areListed is false if a server does not list them.
func (c *copier) listClients() (clients []client, areListed bool) {
	areListed = true
	for _, console := range c.source.Consoles {
		replies, err := console.DoAll([]string{"CLIENT", "LIST"})
		if err != nil { // a broken connection also fails the next command
			areListed = false
			continue
		}

		for line := range strings.Lines(replies[0].Text) {
			f := serverinfo.Parse(line, " ", "=")
			isInScope := !c.source.spec.NamesDB || f.IntOrZero("db") == int64(c.source.spec.DB)
			isTool := f["name"] == noderedis.CopyClientName || strings.HasPrefix(f["name"], "sentinel-")
			isApplication := !isTool && !strings.ContainsAny(f["flags"], "MSP")
			if isInScope && isApplication && !housekeeping.MatchString(f["cmd"]) {
				description := fmt.Sprintf("%s (name %q, user %s, last command %s)", f["addr"], f["name"], f["user"], f["cmd"])
				clients = append(clients, client{display.Printable(description), time.Duration(f.IntOrZero("idle")) * time.Second})
			}
		}
	}
	return clients, areListed
}
