package keycopy

import (
	"errors"
	"maps"
	"slices"
	"strconv"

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
	maxHashMemory = 16 * record.MaxSize
	// assumedHashBytes is the size of a hash on a server without MEMORY USAGE. It keeps a batch to 128 such hashes.
	assumedHashBytes = maxBatchBytes / 128

	tooLarge       = "it is larger than 1 MiB"
	expiringFields = "its fields have TTLs"
)

// kind is the type of a key, as TYPE names it.
type kind string

const (
	absent     kind = "none"
	stringKind kind = "string"
	hashKind   kind = "hash"
)

// entry is the state of a key on one side. It is read in steps, with one pipeline for each: readKinds, readSizes and
// readValues. The steps use no transaction, which a full server would reject. A key that changes between them is copied
// again, or fails the check.
type entry struct {
	Key
	kind           kind
	estimatedBytes int64
	obstacle       string // why the key cannot be copied; empty if it can
	doubt          string // see copier.readIdleTimes

	text      string            // the value of a string
	fields    map[string]string // the value of a hash
	bytes     int               // the size of the value
	expiresMS int64             // Unix time; zero without a TTL
}

func (e *entry) isCopyable() bool { return e.kind != absent && e.obstacle == "" }

func (e *entry) hasOtherType() bool {
	return e.kind != absent && e.kind != stringKind && e.kind != hashKind
}

func (e *entry) markAbsent() { *e = entry{Key: e.Key, kind: absent} }

// exchange sends the commands for each entry, if there are any, and passes their replies to handle.
func (s *side) exchange(entries []*entry, commands func(*entry) [][]string, handle func(*entry, []redis.Reply) error) error {
	requests := make([]redis.Request, len(entries))
	for i, e := range entries {
		requests[i] = redis.Request{Database: s.number(e.Database), Key: e.Name, Commands: commands(e)}
	}
	replies, err := s.Do(requests, redis.ReplyLimits{Items: 2 * resp.MaxArguments, TextBytes: record.MaxSize})
	if err != nil {
		return s.blame(err)
	}

	for i, e := range entries {
		if len(replies[i]) == 0 {
			continue
		}
		if err := handle(e, replies[i]); errors.Is(err, target.ErrWrongType) { // the key has just been replaced
			e.markAbsent()
		} else if err != nil {
			return s.blame(err)
		}
	}
	return nil
}

// readKinds returns an entry for each key.
func (s *side) readKinds(keys []Key) ([]*entry, error) {
	entries := make([]*entry, len(keys))
	for i, k := range keys {
		entries[i] = &entry{Key: k, kind: absent}
	}

	commands := func(e *entry) [][]string {
		if !s.hasDatabase[e.Database] {
			return nil
		}
		return [][]string{{"TYPE", e.Name}}
	}
	return entries, s.exchange(entries, commands, func(e *entry, replies []redis.Reply) error {
		e.kind = kind(replies[0].Text)
		if e.hasOtherType() {
			e.obstacle = "its type is " + string(e.kind)
		}
		return replies[0].Err
	})
}

func (s *side) readSizes(entries []*entry) error {
	commands := func(e *entry) [][]string {
		switch {
		case !e.isCopyable():
			return nil
		case e.kind == stringKind:
			return [][]string{{"STRLEN", e.Name}}
		case s.isHeadroom:
			return [][]string{{"HLEN", e.Name}}
		}
		return [][]string{{"HLEN", e.Name}, {"MEMORY", "USAGE", e.Name, "SAMPLES", "10000"}}
	}

	return s.exchange(entries, commands, func(e *entry, replies []redis.Reply) error {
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

func (s *side) readValues(entries []*entry) error {
	commands := func(e *entry) [][]string {
		if !e.isCopyable() {
			return nil
		}
		read := []string{"GET", e.Name}
		if e.kind == hashKind {
			read[0] = "HGETALL"
		}
		if s.hasExpireTime {
			return [][]string{read, {"PEXPIRETIME", e.Name}}
		}
		return [][]string{read, {"PTTL", e.Name}, {"TIME"}}
	}

	if err := s.exchange(entries, commands, (*entry).setValue); err != nil || !s.hasFieldTTLs {
		return err
	}
	return s.readFieldTTLs(entries)
}

// setValue takes the replies to the commands of readValues.
func (e *entry) setValue(replies []redis.Reply) error {
	const noKey, noTTL = -2, -1 // the special replies of PTTL and PEXPIRETIME
	if err := redis.FirstError(replies); err != nil {
		return err
	}

	value := replies[0]
	words := value.Words()
	expiry := parseInt(replies[1].Text)
	hasValue := value.Size() >= 0 || len(words) > 0
	if !hasValue || expiry == noKey {
		e.markAbsent()
		return nil
	}

	e.bytes = max(value.Size(), 0)
	for _, size := range value.Sizes() {
		e.bytes += 1 + size // a record also holds the length
	}
	if len(e.Name)+e.bytes > record.MaxSize { // a part of the reply may have been discarded
		e.obstacle = tooLarge
		return nil
	}

	e.text = value.Text
	e.fields = make(map[string]string, len(words)/2)
	for i := 0; i+1 < len(words); i += 2 {
		e.fields[words[i]] = words[i+1]
	}

	if expiry != noTTL {
		e.expiresMS = expiry
		if isRelative := len(replies) > 2; isRelative {
			e.expiresMS += parseTime(replies[2]).UnixMilli()
		}
	}
	return nil
}

// readFieldTTLs gives an obstacle to each hash whose fields have TTLs, because those fields would never expire in a
// copy.
func (s *side) readFieldTTLs(entries []*entry) error {
	commands := func(e *entry) [][]string {
		if len(e.fields) == 0 {
			return nil
		}
		return [][]string{slices.AppendSeq([]string{"HPTTL", e.Name, "FIELDS", strconv.Itoa(len(e.fields))}, maps.Keys(e.fields))}
	}

	return s.exchange(entries, commands, func(e *entry, replies []redis.Reply) error {
		if slices.ContainsFunc(replies[0].Words(), func(ttl string) bool { return parseInt(ttl) >= 0 }) {
			e.obstacle = expiringFields
		}
		return replies[0].Err
	})
}

// write replaces each key in one step, or deletes it if its entry is not copyable. An entry that the server rejects gets
// an obstacle, and its key is deleted too, so that no old value remains. entries must not be empty.
func (s *side) write(entries []*entry) error {
	// See Primaries.Do. A single database is selected first, because a full server accepts a DEL only outside a transaction.
	first := entries[0].Database
	spansDatabases := slices.ContainsFunc(entries, func(e *entry) bool { return e.Database != first })
	if !spansDatabases {
		if err := s.Select(s.number(first)); err != nil {
			return s.blame(err)
		}
	}

	commands := func(e *entry) [][]string {
		s.hasHadKeys[s.number(e.Database)] = true // a flush may precede the next refresh
		list := e.writeCommands()
		if spansDatabases {
			list = slices.Insert(list, 0, redis.SelectCommand(s.number(e.Database)))
		}
		if len(list) == 1 {
			return list
		}
		return slices.Concat([][]string{{"MULTI"}}, list, [][]string{{"EXEC"}})
	}

	var rejected []*entry
	err := s.exchange(entries, commands, func(e *entry, replies []redis.Reply) error {
		err := redis.FirstError(replies)
		if e.isCopyable() && redis.IsRejection(err) && !target.IsPermanent(err) {
			e.obstacle = "the target rejects it: " + err.Error()
			rejected = append(rejected, e)
			return nil
		}
		return err
	})

	if err != nil || len(rejected) == 0 {
		return err
	}
	return s.write(rejected)
}

func (e *entry) writeCommands() [][]string {
	if !e.isCopyable() {
		return [][]string{{"DEL", e.Name}}
	}

	commands := [][]string{{"SET", e.Name, e.text}}
	if e.kind == hashKind {
		set := []string{"HSET", e.Name}
		for name, value := range e.fields {
			set = append(set, name, value)
		}
		commands = [][]string{{"DEL", e.Name}, set}
	}

	if e.expiresMS != 0 {
		commands = append(commands, []string{"PEXPIREAT", e.Name, strconv.FormatInt(e.expiresMS, 10)})
	}
	return commands
}
