package trace

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/workloads"
)

const (
	// lookupBatchKeys bounds the keys that are looked up at once. A hash counts as at least hashLookupCost
	// keys, because the response holds its values.
	lookupBatchKeys, hashLookupCost = 1000, 20
	// seenKeysCacheSize is the number of entries in the cache of keys that need no lookup. They take 32 MiB.
	seenKeysCacheSize = 1 << 22
	// maxPendingLookups bounds the lookups that MONITOR has not shown yet. Each hash field in their results counts
	// as one more.
	maxPendingLookups = 1 << 20
)

// lookup is a query for the state of a key. It is needed because MONITOR does not show responses.
type lookup struct {
	db   int64
	key  string
	hash uint64
	op   eventKind // opLookupSize or opLookupFields
	// lengthCommand replaces STRLEN if the key is a list, set, sorted set or stream.
	lengthCommand string
}

// pendingKey identifies a lookup in the output of MONITOR.
type pendingKey struct {
	hash uint64
	op   eventKind
}

// lookupCommands maps each kind of lookup to the last command that it sends.
var lookupCommands = map[eventKind]string{opLookupSize: "STRLEN", opLookupFields: "HSCAN"}

// maybeQueueLookup queues a lookup if e is the first request for its key and depends on the key's state.
func (r *recorder) maybeQueueLookup(db int64, e *event, hash uint64) {
	// A touch does not reveal the key's type, so the cache marks the key as only touched. A later hash
	// command can then queue a second lookup. The mark is the key's hash with its lowest bit flipped.
	cacheEntry := &r.seenKeys[hash%seenKeysCacheSize]
	touchedMark := hash ^ 1
	old := cacheEntry.Load()
	l := lookup{db: db, hash: hash, op: opLookupSize}
	switch {
	case old == hash:
		return
	case e.op == opTouch:
		cacheEntry.Store(touchedMark)
	default:
		cacheEntry.Store(hash)
	}

	discardsState := e.op == opDelete || (e.op == opPut && !e.options.has(keepTTL))
	if e.op.isHashOp() {
		l.op = opLookupFields
		r.queuedCost += r.hashCost()
	} else if old == touchedMark || discardsState {
		return
	}

	if r.canLookUp(lookupCommands[l.op]) && r.pendingSize < maxPendingLookups {
		l.key = string(e.key)
		r.queuedLookups = append(r.queuedLookups, l)
		r.queuedCost++
	}
}

// canLookUp reports whether lookups are enabled, and the server has not rejected a command that this one needs.
func (r *recorder) canLookUp(command string) bool {
	return r.opts.LookUpKeys && !r.deniedCommands[command] && !r.deniedCommands["SELECT"]
}

// sendLookups sends the queued lookups. After an error, the capture continues without them.
func (r *recorder) sendLookups() {
	if len(r.queuedLookups) == 0 {
		r.queuedCost = 0
		return
	}
	list := r.queuedLookups
	withTTL := !r.deniedCommands["PTTL"]
	r.queuedLookups = r.queuedLookups[:0]
	r.queuedCost = 0

	var commands [][]string
	ends := make([]int, len(list)) // index in commands at which each lookup's commands end
	for i, l := range list {
		if l.db != r.lookupDB {
			commands = append(commands, []string{"SELECT", strconv.FormatInt(l.db, 10)})
			r.lookupDB = l.db
		}
		if withTTL {
			commands = append(commands, []string{"PTTL", l.key})
		}
		if l.op == opLookupSize {
			commands = append(commands, []string{cmp.Or(l.lengthCommand, "STRLEN"), l.key})
		} else {
			commands = append(commands, []string{"HSCAN", l.key, "0", "COUNT", strconv.Itoa(workloads.MaxFields)})
		}
		ends[i] = len(commands)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	replies, err := r.queryLocked(commands...)
	if err != nil {
		r.opts.LookUpKeys = false
		r.warnings = append(r.warnings, fmt.Sprintf("%s: the sizes and TTLs of further keys are not recorded: %v", r.Name, err))
		return
	}

	for i, reply := range replies {
		if name := commands[i][0]; reply.Rejected && !r.deniedCommands[name] {
			r.deniedCommands[name] = true
			r.warnings = append(r.warnings, fmt.Sprintf("%s: the server rejects %s, so the capture knows less about existing keys; "+
				"permit it, or give --look-up-sizes=false", r.Name, name))
		}
	}

	// A result waits until MONITOR shows its command; see writeLookupResult. Only a length is written at once.
	for i, l := range list {
		ttl := Reply{Failed: true}
		if withTTL {
			ttl = replies[ends[i]-2]
		}
		e, executed := r.lookupResultLocked(l, ttl, replies[ends[i]-1])
		switch {
		case !executed || r.deniedCommands["SELECT"]: // without SELECT, the reply may be about another database
		case l.lengthCommand != "":
			r.writeLength(l, e.size)
		default:
			r.pendingLookups[pendingKey{l.hash, l.op}] = e
			r.pendingSize += 1 + len(e.fields)
		}
	}
}

// lookupResultLocked converts the replies to a lookup into an event, and counts the lookup's own
// hits and misses. It returns false if the server did not execute the lookup.
func (r *recorder) lookupResultLocked(l lookup, ttl, content Reply) (e event, ok bool) {
	e = event{op: l.op, keySize: int64(len(l.key)), size: unknownSize}
	switch words := content.Words; {
	case content.Failed:
	case l.op == opLookupSize:
		e.size, _ = strconv.ParseInt(content.Text, 10, 64)
	case len(words) >= 2: // the cursor, the list, and the names and values in the list
		// A cursor other than 0 means that the scan has further fields.
		if words[0] != "0" || len(words) > 2+2*workloads.MaxFields {
			e.options |= partialFields
		}
		for i := 2; i+1 < len(words) && len(e.fields) < workloads.MaxFields; i += 2 {
			e.fields = append(e.fields, eventField{id: r.fieldID(l.hash, []byte(words[i])), size: int32(len(words[i+1]))})
		}
		e.size = int64(len(e.fields))
	}

	// PTTL returns -1 for a key that does not expire, and -2 for a missing key.
	if ms, err := strconv.ParseInt(ttl.Text, 10, 64); err == nil && !ttl.Failed && ms >= -1 {
		if ms == -1 {
			e.options |= noTTL
		} else {
			e.ttl = time.Duration(min(max(ms, 1), maxSeconds*1000)) * time.Millisecond
		}
		if e.size == 0 { // the key exists and holds an empty string, but a size of zero stands for a missing key
			e.size = 1
		}
	}

	// The server counts both commands as reads. sendMarker subtracts them from its statistics.
	for _, reply := range []Reply{ttl, content} {
		executed := !reply.Failed || reply.WrongType
		if executed && e.size == 0 {
			r.lookupReads.misses++
		} else if executed {
			r.lookupReads.hits++
		}
	}
	return e, !content.Failed || content.WrongType
}

// writeLookupResult writes the result of a lookup when its command appears in the output of MONITOR, so that the
// result is ordered correctly relative to the writes to its key.
func (r *recorder) writeLookupResult(row *row) {
	for op, command := range lookupCommands {
		if args := r.parser.args; row.command == command && len(args) > 1 {
			key := pendingKey{r.hashKey(row.db, args[1]), op}
			if e, ok := r.pendingLookups[key]; ok {
				r.dropPending(key)
				r.writeEvent(&e, key.hash, "")
			}
		}
	}
}

func (r *recorder) dropPending(key pendingKey) {
	if e, ok := r.pendingLookups[key]; ok {
		delete(r.pendingLookups, key)
		r.pendingSize -= 1 + len(e.fields)
	}
}

// readCounts holds a server's counts of the reads that found a key and of those that did not.
type readCounts struct {
	hits, misses int64
	known        bool
}

// parseReadCounts reads the reply to INFO stats.
func parseReadCounts(info Reply) readCounts {
	fields := serverinfo.ParseRedis(info.Text)
	hits, hasHits := fields.Int("keyspace_hits")
	misses, hasMisses := fields.Int("keyspace_misses")
	return readCounts{hits: hits, misses: misses, known: hasHits && hasMisses}
}
