package keycopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	noderedis "headroom/node/redis"
)

// Role distinguishes the two sides of a copy.
type Role int

// The roles.
const (
	Source Role = iota
	Target
)

func (r Role) String() string { return [...]string{Source: "source", Target: "target"}[r] }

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
	id               serverID // zero before the first connection
	numDatabases     int
	hasHadKeys       map[int]bool // the databases that have had keys during the copy, by this side's numbers
	scripts          []string     // the name of writeScript on each primary, or "" if it is not allowed; nil before the first write

	streams map[string]*changeStream // by the address of the primary; empty if the servers do not report changes
	changed map[string]bool          // the names in the scope that have been reported, and not handled yet

	// The state of each primary and the slot map, at the last call of copier.refresh.
	shards          shards
	knownSlots      *stream.SlotMap
	unmeasuredBytes int64     // the copy's writes that a node's usage may not include yet
	lastWriteAt     time.Time // when a refresh last found that a client had written

	namespace      string // the part of a Kvrocks that the login selects
	lacksFieldTTLs bool   // the servers have rejected HPTTL since the last connection
	hasExpireTime  bool   // the servers have PEXPIRETIME, which came with Redis 7
}

// changeStream is the notifications of one primary, without a gap.
type changeStream struct {
	*redis.Tracker
	taken int64 // the number of names that were taken from it, in any database
}

const connectTimeout = 30 * time.Second

func newSide(role Role, spec, other *target.Spec) *side {
	s := &side{role: role, spec: *spec, hasHadKeys: map[int]bool{}, changed: map[string]bool{}}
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

func (s *side) hasDatabase(database int) bool { return s.number(database) < s.numDatabases }

func (s *side) isNode() bool { return s.shards[0].isNode() }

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

	s.scripts = nil
	s.lacksFieldTTLs = false

	// NO-TOUCH keeps the eviction order. A server may reject any of these commands.
	err = s.ForEach(func(i int, c *redis.Console) error {
		replies, err := c.Do([]string{"CLIENT", "SETNAME", noderedis.CopyClientName}, []string{"CLIENT", "NO-TOUCH", "ON"},
			[]string{"CLIENT", "INFO"})
		if err == nil && i == 0 {
			s.namespace = serverinfo.Parse(replies[2].Text, " ", "=")["namespace"]
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := s.findDatabases(); err != nil {
		return err
	}
	return s.track(ctx)
}

// track gives each primary a stream of changes, if the servers have them.
func (s *side) track(ctx context.Context) error {
	for addr, changes := range s.streams {
		if !slices.Contains(s.Slots.Nodes, addr) || changes.Sync() != nil {
			changes.Close()
			delete(s.streams, addr)
		}
	}
	for _, addr := range s.Slots.Nodes {
		if s.streams[addr] == nil {
			tracker, err := s.Track(ctx, addr)
			if errors.Is(err, redis.ErrNoTracking) && len(s.streams) == 0 {
				return nil
			}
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

// collectChanges adds to changed the names in the scope of all keys that have changed before the call.
func (s *side) collectChanges(isInScope func(name string) bool) error {
	err := s.ForEach(func(i int, _ *redis.Console) error {
		if changes := s.streams[s.Slots.Nodes[i]]; changes != nil {
			return changes.Sync()
		}
		return nil
	})

	for _, changes := range s.streams {
		for _, name := range changes.Take() {
			changes.taken++
			if isInScope(name) {
				s.changed[name] = true
			}
		}
	}
	return s.blame(err)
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
