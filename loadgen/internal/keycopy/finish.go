package keycopy

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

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

	// spotCheckPages is the number of pages that spotCheck scans on each side. The rate limit allows ten in a second.
	spotCheckPages = 5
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

	if err := c.spotCheck(ctx); err != nil {
		return err
	}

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
			return nil
		}

		if !isLast {
			if !timer.Sleep(ctx, changeInterval) {
				return ErrInterrupted
			}
		} else if err := c.checkServers(); err != nil || c.leastAdvanced() == nil {
			c.sumChecks()
			return err
		}
	}
}

// spotCheck compares a sample of the keys again, if the target does not report its changes and the check may be old.
// That reveals the losses that no generation covers: deletions by other clients, and evictions on other nodes. The
// order of a scan is unrelated to the other side's placement. A node without generations needs a sample of all keys.
func (c *copier) spotCheck(ctx context.Context) error {
	if len(c.target.streams) > 0 || !c.Follow {
		return nil
	}

	var used []*database
	for _, db := range c.sortedDatabases() {
		if c.isOnSource(db.number) {
			used = append(used, db)
		}
	}

	for _, db := range used {
		for _, s := range c.sides() {
			for primary := range s.Consoles {
				pages := spotCheckPages / len(used) / len(s.Consoles)
				if c.target.isHeadroom && len(c.target.identities()) == 0 {
					pages = math.MaxInt
				}

				err := c.scanPrimary(ctx, s, primary, db, func(keys []Key) (more bool, _ error) {
					pages--
					return pages > 0, c.readPairs(keys, s == c.target, c.recheckBatch)
				})
				if err != nil {
					return err
				}
			}
		}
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
			isApplication := f["name"] != clientName && !strings.ContainsAny(f["flags"], "MSP") && !housekeeping.MatchString(f["cmd"])
			if isInScope && isApplication {
				description := fmt.Sprintf("%s (name %q, user %s, last command %s)", f["addr"], f["name"], f["user"], f["cmd"])
				clients = append(clients, client{display.Printable(description), time.Duration(parseInt(f["idle"])) * time.Second})
			}
		}
	}
	return clients
}
