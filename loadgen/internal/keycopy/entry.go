package keycopy

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/node/record"
	"headroom/node/redis/resp"
)

const (
	// maxFields is the most fields that a node accepts in one HSET. Each field takes two arguments, and the command and
	// the key take two more.
	maxFields = resp.MaxArguments/2 - 1
	// maxHashMemory exceeds the memory of any hash that fits into a record. A larger hash is not read, because that would
	// block its server.
	maxHashMemory = 2*record.MaxSize + 128*maxFields
	// assumedHashBytes is the size of a hash on a server without MEMORY USAGE. It keeps a batch to 128 such hashes.
	assumedHashBytes = maxBatchBytes / 128

	noKey, noTTL = -2, -1 // the special replies of PTTL and PEXPIRETIME

	tooLarge = "it is larger than 8 MiB"
)

var replyLimits = redis.ReplyLimits{Items: 2 * resp.MaxArguments, TextBytes: record.MaxSize}

// kind is the type of a key, as TYPE names it.
type kind string

const (
	absent     kind = "none"
	stringKind kind = "string"
	hashKind   kind = "hash"
)

// entry is the state of a key on one side. It is read in steps, with one pipeline for each: readKinds, readSizes and
// readValues. The steps use no transaction, which a full server would reject. A key that changes between them is read
// again.
type entry struct {
	Key
	kind           kind
	estimatedBytes int64
	obstacle       string // why the key cannot be copied; empty if it can
	isTorn         bool   // the key has changed between the steps, so the entry describes no version of it

	value     []string // a string, or the names and values of a hash's fields in the order of the names
	bytes     int      // the size of the value
	expiresMS int64    // Unix time; zero without a TTL
}

func (e *entry) isCopyable() bool { return e.kind != absent && e.obstacle == "" }

// read sends the commands for this side's entry of each pair, if there are any, and passes their replies to handle. On a
// full server, it uses many small pipelines.
func (s *side) read(pairs []*pair, commands func(*entry) [][]string, handle func(*entry, []redis.Reply) error) error {
	for len(pairs) > 0 {
		var entries []*entry
		var requests []redis.Request
		for space := s.replyBytes(); len(pairs) > 0 && space > 0; pairs = pairs[1:] {
			e := [...]*entry{Source: pairs[0].source, Target: pairs[0].target}[s.role]
			if list := commands(e); list != nil {
				entries = append(entries, e)
				requests = append(requests, redis.Request{Database: s.number(e.Database), Key: e.Name, Commands: list})
				space -= keyReplyBytes + e.estimatedBytes
			}
		}
		replies, err := s.Do(requests, replyLimits)
		if err != nil {
			return s.blame(err)
		}

		for i, e := range entries {
			if err := handle(e, replies[i]); errors.Is(err, target.ErrWrongType) {
				e.isTorn = true
			} else if err != nil {
				return s.blame(err)
			}
		}
	}
	return nil
}

func (s *side) readKinds(pairs []*pair) error {
	commands := func(e *entry) [][]string {
		if !s.hasDatabase(e.Database) {
			return nil
		}
		return [][]string{{"TYPE", e.Name}}
	}
	return s.read(pairs, commands, func(e *entry, replies []redis.Reply) error {
		e.kind = kind(replies[0].Text)
		if e.kind != absent && e.kind != stringKind && e.kind != hashKind {
			e.obstacle = "its type is " + string(e.kind)
		}
		return replies[0].Err
	})
}

func (s *side) readSizes(pairs []*pair) error {
	commands := func(e *entry) [][]string {
		switch {
		case !e.isCopyable():
			return nil
		case e.kind == stringKind:
			return [][]string{{"STRLEN", e.Name}}
		case s.isNode():
			return [][]string{{"HLEN", e.Name}}
		}
		return [][]string{{"HLEN", e.Name}, {"MEMORY", "USAGE", e.Name, "SAMPLES", "10000"}}
	}

	return s.read(pairs, commands, func(e *entry, replies []redis.Reply) error {
		length := parseInt(replies[0].Text)
		switch {
		case e.kind == stringKind:
			e.estimatedBytes = length
		case len(replies) > 1 && replies[1].Err == nil:
			e.estimatedBytes = parseInt(replies[1].Text)
		default:
			e.estimatedBytes = assumedHashBytes + 16*length
		}

		if length > record.MaxSize || e.estimatedBytes > maxHashMemory {
			e.obstacle = tooLarge
		} else if e.kind == hashKind && length > maxFields {
			e.obstacle = "it has too many fields"
		}
		return replies[0].Err
	})
}

func (s *side) readValues(pairs []*pair) error {
	commands := func(e *entry) [][]string {
		if !e.isCopyable() {
			return nil
		}
		read := []string{"GET", e.Name}
		if e.kind == hashKind {
			read[0] = "HGETALL"
		}

		// The value comes last, because a full server would evict keys for its reply before the next command.
		if s.hasExpireTime {
			return [][]string{{"PEXPIRETIME", e.Name}, read}
		}
		return [][]string{{"PTTL", e.Name}, {"TIME"}, read}
	}

	if err := s.read(pairs, commands, (*entry).setValue); err != nil || s.lacksFieldTTLs || s.isNode() {
		return err
	}
	return s.readFieldTTLs(pairs)
}

// setValue takes the replies to the commands of readValues.
func (e *entry) setValue(replies []redis.Reply) error {
	if err := redis.FirstError(replies); err != nil {
		return err
	}

	value := replies[len(replies)-1]
	words := value.Words()
	expiry := parseInt(replies[0].Text)
	if hasValue := value.Size() >= 0 || len(words) > 0; !hasValue {
		*e = entry{Key: e.Key, kind: absent}
		return nil
	}
	e.isTorn = expiry == noKey

	e.bytes = max(value.Size(), 0)
	for _, size := range value.Sizes() {
		e.bytes += 1 + size // a record also holds the length
	}
	if len(e.Name)+e.bytes > record.MaxSize { // a part of the reply may have been discarded
		e.obstacle = tooLarge
		return nil
	}

	e.value = []string{value.Text}
	if e.kind == hashKind {
		byName := func(a, b []string) int { return strings.Compare(a[0], b[0]) }
		e.value = slices.Concat(slices.SortedFunc(slices.Chunk(words, 2), byName)...)
	}

	if expiry != noTTL {
		e.expiresMS = expiry
		if isRelative := len(replies) > 2; isRelative {
			e.expiresMS += parseTime(replies[1]).UnixMilli()
		}
	}
	return nil
}

// readFieldTTLs gives an obstacle to each hash whose fields have TTLs, because those fields would never expire in a
// copy.
func (s *side) readFieldTTLs(pairs []*pair) error {
	commands := func(e *entry) [][]string {
		if e.kind != hashKind || !e.isCopyable() {
			return nil
		}
		command := []string{"HPTTL", e.Name, "FIELDS", strconv.Itoa(len(e.value) / 2)}
		for field := range slices.Chunk(e.value, 2) {
			command = append(command, field[0])
		}
		return [][]string{command}
	}

	return s.read(pairs, commands, func(e *entry, replies []redis.Reply) error {
		if slices.ContainsFunc(replies[0].Words(), func(ttl string) bool { return parseInt(ttl) >= 0 }) {
			e.obstacle = "its fields have TTLs"
		}
		if redis.IsRejection(replies[0].Err) {
			s.lacksFieldTTLs = true
			return nil
		}
		return replies[0].Err
	})
}
