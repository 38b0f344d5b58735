package keycopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/node/record"
	noderedis "headroom/node/redis"
	"headroom/node/status"
)

// Role distinguishes the two sides of a copy.
type Role string

// The roles.
const (
	Source Role = "source"
	Target Role = "target"
)

// SideError is a failure of the servers on one side.
type SideError struct {
	Role Role
	Err  error
}

// Error implements error.
func (e *SideError) Error() string { return fmt.Sprintf("the %s: %v", e.Role, e.Err) }

// Unwrap returns Err.
func (e *SideError) Unwrap() error { return e.Err }

// side is the connections to the source or the target, and the state that its servers have reported.
type side struct {
	*redis.Primaries // nil before the first connection
	role             Role
	spec             target.Spec
	hasDatabase      map[int]bool // whether the servers have each of copier.databases
	hasHadKeys       map[int]bool // the databases in which the copy has seen or written keys, by this side's numbers

	streams map[string]*changeStream // by the address of the primary; empty if the servers do not report changes
	changed map[string]bool          // the names in the scope that have been reported, and not handled yet

	// The generation of each primary and the slot map, at the last call of copier.refresh.
	generations []*generation
	knownSlots  *stream.SlotMap

	hasFieldTTLs   bool // some field of a hash has a TTL of its own
	hasExpireTime  bool // the servers have PEXPIRETIME, which came with Redis 7
	isHeadroom     bool
	maxRecordBytes int // the limit of a Headroom node
}

// changeStream is the notifications of one primary, without a gap.
type changeStream struct {
	*redis.Tracker
	taken int64 // the number of names that were taken from it, in any database
}

const connectTimeout = 30 * time.Second

func newSide(role Role, spec, other *target.Spec) *side {
	s := &side{role: role, spec: *spec, hasDatabase: map[int]bool{}, hasHadKeys: map[int]bool{}, changed: map[string]bool{}}
	if !spec.NamesDB {
		s.spec.DB = other.DB
		s.spec.NamesDB = other.NamesDB
	}
	return s
}

// number returns this side's number for a database of the source.
func (s *side) number(database int) int {
	if s.spec.NamesDB {
		return s.spec.DB
	}
	return database
}

// uses reports whether this side may have had keys in a database during the copy. A node's INFO cannot rule that out.
func (s *side) uses(database int) bool { return s.isHeadroom || s.hasHadKeys[s.number(database)] }

// connect connects to the current primaries. It keeps the streams of changes that still work.
func (s *side) connect(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	if s.Primaries == nil {
		s.streams = map[string]*changeStream{}
		s.Primaries, err = redis.OpenPrimaries(ctx, &s.spec)
	} else {
		err = s.Reconnect(ctx)
	}
	if err != nil {
		return err
	}

	// NO-TOUCH keeps the eviction order. A server may reject either command.
	err = s.ForEach(func(_ int, c *redis.Console) error {
		_, err := c.Do([]string{"CLIENT", "SETNAME", noderedis.CopyClientName}, []string{"CLIENT", "NO-TOUCH", "ON"})
		return err
	})
	if err != nil {
		return err
	}

	for addr, changes := range s.streams {
		if !slices.Contains(s.Slots.Nodes, addr) || changes.Sync() != nil {
			changes.Close()
			delete(s.streams, addr)
		}
	}
	for _, addr := range s.Slots.Nodes {
		if s.streams[addr] == nil {
			tracker, err := s.Track(ctx, addr)
			if err != nil {
				return err
			}
			s.streams[addr] = &changeStream{Tracker: tracker}
		}
	}
	return nil
}

func (s *side) close() {
	for _, changes := range s.streams {
		changes.Close()
	}
	if s.Primaries != nil {
		s.Close()
	}
}

// blame attributes err, which may be nil, to this side.
func (s *side) blame(err error) error {
	if err == nil {
		return nil
	}
	if _, moved := errors.AsType[*stream.Redirect](err); moved {
		err = errors.New("a key has moved to another primary")
	}
	return &SideError{s.role, err}
}

// collectChanges adds to changed the names that match pattern, of all keys that have changed before the call.
func (s *side) collectChanges(pattern string) error {
	err := s.ForEach(func(i int, _ *redis.Console) error {
		if changes := s.streams[s.Slots.Nodes[i]]; changes != nil {
			return changes.Sync()
		}
		return nil
	})

	for _, changes := range s.streams {
		for _, name := range changes.Take() {
			changes.taken++
			if noderedis.Match([]byte(pattern), []byte(name)) {
				s.changed[name] = true
			}
		}
	}
	return s.blame(err)
}

// readGenerations returns the current generation of each primary, and updates the features of the servers.
func (s *side) readGenerations() ([]*generation, error) {
	list := make([]*generation, len(s.Consoles))
	err := s.ForEach(func(i int, c *redis.Console) error {
		list[i] = newGeneration(s.streams[s.Slots.Nodes[i]])
		replies, err := c.Do([]string{"INFO"}, []string{"INFO", "commandstats"}, []string{"INFO", "generation"})
		if err != nil {
			return err
		}
		list[i].setInfo(replies[0].Text + replies[1].Text + replies[2].Text)
		return redis.FirstError(replies[:2]) // only a node has the last section
	})
	if err != nil {
		return nil, s.blame(err)
	}

	for _, g := range list {
		for number := range g.keys {
			s.hasHadKeys[number] = true
		}
	}

	s.hasFieldTTLs = slices.ContainsFunc(list, (*generation).hasFieldTTLs)
	s.hasExpireTime = !slices.ContainsFunc(list, (*generation).isBeforeRedis7)
	s.isHeadroom = list[0].fields["headroom_addr"] != ""
	s.maxRecordBytes = cmp.Or(int(list[0].number("headroom_max_record_bytes")), record.MaxSize)
	if s.isHeadroom {
		if err := status.CheckRelease(list[0].fields["headroom_addr"], list[0].fields["headroom_version"]); err != nil {
			return nil, s.blame(refuse("%v", err))
		}
	}
	return list, nil
}

// probeDatabase records whether the servers have a database.
func (s *side) probeDatabase(database int) error {
	err := s.Select(s.number(database))
	s.hasDatabase[database] = err == nil
	if redis.IsRejection(err) && !s.hasHadKeys[s.number(database)] {
		return nil
	}
	return s.blame(err)
}

// scanPage returns about count keys of one primary that match pattern, and the next cursor.
func (s *side) scanPage(primary, database int, cursor, pattern string, count int) (names []string, next string, _ error) {
	if err := s.Select(s.number(database)); err != nil {
		return nil, "", s.blame(err)
	}
	replies, err := s.Consoles[primary].DoAll([]string{"SCAN", cursor, "MATCH", pattern, "COUNT", strconv.Itoa(count)})
	if err != nil {
		return nil, "", s.blame(err)
	}

	page := replies[0].Elements()
	if len(page) != 2 {
		return nil, "", s.blame(refuse("the reply to SCAN is invalid"))
	}
	return page[1].Words(), page[0].Text, nil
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

// parseTime parses the reply to TIME.
func parseTime(r redis.Reply) time.Time {
	words := r.Words()
	if len(words) != 2 {
		return time.Time{}
	}
	return time.Unix(parseInt(words[0]), 1000*parseInt(words[1])) // seconds and microseconds
}

// parseInt returns zero unless text is a number.
func parseInt(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
