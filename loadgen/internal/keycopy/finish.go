package keycopy

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	noderedis "headroom/node/redis"
	"headroom/node/timer"
	"headroom/workloads/display"
)

const (
	// At the end, the source must remain unchanged for twice the longest gap between its changes, within these limits.
	minQuietPeriod = 250 * time.Millisecond
	maxQuietPeriod = 30 * time.Second
	// connectedQuietPeriod is the least time that a client must have been idle if it is still connected. The writes of
	// busier clients may have hidden its gaps.
	connectedQuietPeriod = 10 * time.Second
)

// housekeeping matches the last command of a client that monitors or replicates a server, or has not used it.
var housekeeping = regexp.MustCompile(`^(NULL|auth|client|cluster|command|config|dbsize|hello|info|latency|memory|monitor|` +
	`p?subscribe|psync|publish|replconf|role|select|slowlog|time)\b`)

// finish copies all that the source has acknowledged, and then watches whether a client still writes.
func (c *copier) finish(ctx context.Context) error {
	if err := c.copyChanges(); err != nil {
		return err
	}
	stoppedAt := time.Now()
	lastChangeAt := c.lastChangeAt

	quiet := max(minQuietPeriod, time.Until(c.lastChangeAt.Add(min(2*c.longestGap, maxQuietPeriod))))
	for _, client := range c.listClients() {
		quiet = max(quiet, connectedQuietPeriod-client.idle)
	}
	if len(c.source.streams) == 0 { // waiting would reveal nothing
		quiet = 0
	}
	c.Observer.Waiting(quiet)

	// The last round begins after the quiet period, and is followed by no new generation.
	for {
		if err := c.runPasses(ctx); err != nil {
			return err
		}
		isLast := time.Since(stoppedAt) >= quiet
		if err := c.copyChanges(); err != nil {
			return err
		}
		if c.lastChangeAt.After(lastChangeAt) {
			c.nameWriters(time.Since(c.lastChangeAt))
			return c.leaveFinalReceipts()
		}

		if !isLast {
			if !timer.Sleep(ctx, changeInterval) {
				return ErrInterrupted
			}
			continue
		}

		c.sumChecks()
		if err := c.checkServers(); err != nil {
			return err
		}
		for _, db := range c.databases {
			if err := cmp.Or(c.recheckUnreported(c.source, db), c.recheckUnreported(c.target, db)); err != nil {
				return err
			}
		}
		if c.leastAdvanced() == nil {
			return c.leaveFinalReceipts()
		}
	}
}

// recheckUnreported repeats the check of a database if its keys may have changed on a side that does not name them.
func (c *copier) recheckUnreported(s *side, db *database) error {
	counts := s.countChanges(db.number)
	mayHaveChanged := counts != db.changeCounts[s.role]
	if !counts.isKnown() { // without Follow, the check has just ended
		mayHaveChanged = c.Follow && !db.isRechecked
	}
	if len(s.streams) > 0 || !mayHaveChanged || db.stage < done || c.status.Differing > 0 {
		return nil
	}

	if db.isRechecked {
		// The writes of the applications that use the other keys never end. An eviction may have removed any key.
		hasEvicted := counts.evictions != db.changeCounts[s.role].evictions
		if hasEvicted && s == c.target {
			c.status.Evicted = max(c.status.Evicted, 1)
			return nil
		}
		if !hasEvicted && c.Pattern != AllKeys {
			return nil
		}
		return s.blame(refuse("database %d keeps changing; stop its clients, and copy again with --overwrite", s.number(db.number)))
	}

	db.isRechecked = true
	for _, s := range c.sides() {
		db.changeCounts[s.role] = s.countChanges(db.number)
	}
	c.setBack(db, toCheck, allSlots)
	if counts.isKnown() {
		c.Observer.Repeating(s.blame(fmt.Errorf("database %d has had evictions, or writes by other clients", s.number(db.number))).Error())
	}
	return nil
}

// nameWriters records that the source still changes, with the clients that were active since the last round before that.
func (c *copier) nameWriters(sinceChange time.Duration) {
	const idleResolution = time.Second

	c.status.StillWritten = true
	for _, client := range c.listClients() {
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

// listClients returns the clients that use a database in the scope. It skips a server that does not list them.
func (c *copier) listClients() (clients []client) {
	for _, console := range c.source.Consoles {
		replies, err := console.DoAll([]string{"CLIENT", "LIST"})
		if err != nil { // a broken connection also fails the next command
			continue
		}

		for line := range strings.Lines(replies[0].Text) {
			f := map[string]string{}
			for field := range strings.FieldsSeq(line) {
				name, value, _ := strings.Cut(field, "=")
				f[name] = value
			}

			isInScope := !c.source.spec.NamesDB || f["db"] == strconv.Itoa(c.source.spec.DB)
			isTool := f["name"] == noderedis.CopyClientName || strings.HasPrefix(f["name"], "sentinel-")
			isApplication := !isTool && !strings.ContainsAny(f["flags"], "MSP")
			if isInScope && isApplication && !housekeeping.MatchString(f["cmd"]) {
				description := fmt.Sprintf("%s (name %q, user %s, last command %s)", f["addr"], f["name"], f["user"], f["cmd"])
				clients = append(clients, client{display.Printable(description), time.Duration(parseInt(f["idle"])) * time.Second})
			}
		}
	}
	return clients
}
