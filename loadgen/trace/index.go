package trace

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/text"
)

const (
	// Keys are numbered one hash partition at a time, so only one partition's keys are in memory at once.
	numPartitions = 256
	// MaxKeys bounds the distinct keys of a trace, and thus the memory for one partition to
	// about 500 MB.
	MaxKeys = 1_000_000_000
	// maxTimeRegression is how far a timestamp may precede those of earlier rows. Traces that were merged from
	// several servers are slightly out of order.
	maxTimeRegression = 10 * time.Minute
	// maxCommands bounds the command names that are counted separately.
	maxCommands = 500
	// maxTTLs bounds the distinct TTLs that are counted exactly. Up to maxTTLs more are counted after
	// rounding up to whole seconds.
	maxTTLs = 1 << 16
	// defaultValueSize is the size of preloaded values in a trace that states no size at all.
	defaultValueSize = 100
	// untimedRequestInterval separates the requests of a trace without timestamps.
	untimedRequestInterval = time.Millisecond
	// rowsPerProgress is the number of rows between progress reports and checks for cancellation.
	rowsPerProgress = 1 << 16
	// orderEntrySize is the size of a request in indexer.orderSpool: its time and its key's partition.
	orderEntrySize = 9
)

// Options control how a trace is read.
type Options struct {
	SkipOps           []workloads.Op   // operations that the target does not support
	SkipHashes        bool             // the target has no hashes
	ReplayCollections bool             // the target executes commands on lists, sets, sorted sets and streams
	Progress          func(rows int64) // may be nil
}

func (o *Options) skips(k eventKind) bool {
	return o.SkipHashes && k.isHashOp() || !k.isLookup() && slices.Contains(o.SkipOps, replayOpByKind[k])
}

// indexer builds a Trace in three passes. scan distributes the accesses over partitions by key. numberKeys converts
// each partition's accesses into requests. writeRequests puts the requests back in trace order.
type indexer struct {
	*Trace
	opts                          Options
	partitions                    [numPartitions]*spool
	orderSpool                    *spool // one entry of orderEntrySize per request, in trace order
	firstTime, lastTime           time.Duration
	hasSubsecondTimes             bool // some timestamp is not a whole second
	hasHashes                     bool // some request addresses a hash
	commandCounts, skippedCounts  map[string]int64
	valueSize, fieldSize, keySize average
	reads, hits, knownReads       int64
	serverReads                   readCounts // the servers' hits and misses during a capture
	numNotPreloaded               uint32     // number of keys that are not preloaded
}

// average is the mean of the sizes that a trace states.
type average struct{ sum, n int64 }

func (a *average) add(size int64) {
	if size > 0 {
		a.sum, a.n = a.sum+size, a.n+1
	}
}

func (a *average) mean() int32 { return int32(a.sum / max(a.n, 1)) }

// Open reads and indexes the trace at path, or standard input for "-". It validates every line
// before it returns; an error about a line is a *text.Error. The caller must Close the Trace.
func Open(ctx context.Context, path string, opts Options) (*Trace, error) {
	if path == text.Stdin {
		return Read(ctx, text.DisplayName(path), os.Stdin, opts)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no file %s", path)
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(ctx, path, f, opts)
}

// Read is like Open, but reads the trace from in. The name is used in errors.
func Read(ctx context.Context, name string, in io.Reader, opts Options) (_ *Trace, err error) {
	r, err := newReader(name, in)
	if err != nil {
		return nil, err
	}
	defer r.close()
	t := &Trace{
		Info:        result.Trace{File: name, Format: r.format},
		Timed:       r.hasTimestamps,
		ttlCounts:   map[time.Duration]int64{},
		keys:        newKeyStats(),
		collections: collectionIndex{keyIndex: map[collectionID]int32{}, shapeIndex: map[string]int{}},
	}
	x := &indexer{Trace: t, opts: opts, commandCounts: map[string]int64{}, skippedCounts: map[string]int64{}}
	defer func() {
		for _, p := range x.partitions {
			p.close()
		}
		x.orderSpool.close()
		if err != nil {
			t.Close()
		}
	}()
	for _, s := range []**spool{&t.requests, &t.preloads, &t.preloadEnds, &t.collections.requests, &x.orderSpool} {
		if *s, err = newSpool(); err != nil {
			return nil, err
		}
	}
	t.preloadEnds.write(make([]byte, 8))
	if err := x.scan(ctx, r); err != nil {
		return nil, err
	}
	x.fillInfo()
	if t.Info.Requests == 0 {
		return nil, fmt.Errorf("%s has no request that can be replayed (skipped commands: %s)", name, cmp.Or(t.Info.Skipped.String(), "none"))
	}
	requests, err := x.numberKeys(ctx)
	if err != nil {
		return nil, err
	}
	x.finishCollections()
	return t, x.writeRequests(ctx, requests)
}

func (x *indexer) scan(ctx context.Context, r *reader) error {
	var row row
	for {
		if err := r.next(&row); err == io.EOF {
			return x.orderSpool.flush()
		} else if err != nil {
			return err
		}
		if row.statName != "" {
			x.addStat(&row)
			continue
		}
		if x.Info.Rows == 0 {
			x.firstTime, x.lastTime = row.at, row.at
		}
		if row.at < x.lastTime-maxTimeRegression {
			return r.errorAtLine(fmt.Errorf("the time goes back by %v; sort the trace by time", x.lastTime-row.at))
		}
		x.lastTime, x.hasSubsecondTimes = max(x.lastTime, row.at), x.hasSubsecondTimes || row.at%time.Second != 0
		if err := x.addRow(&row); err != nil {
			return err
		}
		if x.Info.Rows++; x.Info.Rows%rowsPerProgress == 0 || len(row.events) > 0 && row.events[0].repeats > rowsPerProgress {
			if err := cmp.Or(context.Cause(ctx), x.orderSpool.flush()); err != nil {
				return err
			}
			if x.opts.Progress != nil {
				x.opts.Progress(x.Info.Rows)
			}
		}
	}
}

// addStat records a statistic of the whole capture. It ignores unknown statistics.
func (x *indexer) addStat(r *row) {
	switch r.statName {
	case statHits:
		x.serverReads.hits, x.serverReads.known = x.serverReads.hits+r.statValue, true
	case statMisses:
		x.serverReads.misses += r.statValue
	case statIncomplete:
		x.Info.Incomplete = true
	}
}

// addRow counts a row and spools its accesses.
func (x *indexer) addRow(r *row) (err error) {
	if r.collection != nil {
		x.addCollection(r)
	} else if len(r.events) == 0 {
		countCommand(x.skippedCounts, r.command, 1)
	}
	for i := range r.events {
		a := keyAccess{event: r.events[i], at: x.lastTime - x.firstTime, hash: hashKey(r.db, r.events[i].key)}
		n := 1 + a.repeats
		if x.opts.skips(a.op) {
			if !a.op.isLookup() {
				countCommand(x.skippedCounts, r.command, n)
			}
			continue
		}
		x.recordSizes(&a.event, n)
		if !a.op.isLookup() {
			x.countRequest(r, &a.event, n)
		}
		p := &x.partitions[a.hash%numPartitions]
		if *p == nil {
			if *p, err = newSpool(); err != nil {
				return err
			}
		}
		for range n {
			(*p).writeRecord(a.append((*p).scratch()))
			if !a.op.isLookup() {
				x.orderSpool.write(append(littleEndian.AppendUint64(x.orderSpool.scratch(), uint64(a.at)), byte(a.hash%numPartitions)))
			}
		}
	}
	return nil
}

// recordSizes clamps the sizes of an event that occurs n times to the generator's range, and adds them to the
// statistics.
func (x *indexer) recordSizes(e *event, n int64) {
	if e.size > workloads.MaxValueSize {
		e.size = workloads.MaxValueSize + 1
		if e.op != opPut { // for a put, the simulator counts the truncation
			x.Info.TruncatedValues += n
		}
	}
	empty := e.op == opPut && e.size == 0 // replayed as 1 byte: the clean command cannot recognize an empty value
	switch e.op {
	case opPut:
		e.size = max(e.size, 1)
		x.valueSize.add(e.size)
	case opGet, opLookupSize:
		x.valueSize.add(e.size)
	case opPutFields, opLookupFields:
		for i := range e.fields {
			f := &e.fields[i]
			empty, f.size = empty || f.size == 0 && e.op == opPutFields, max(f.size, 1)
			x.fieldSize.add(int64(f.size))
		}
	case opGetAll, opGetFields:
		e.size = unknownSize
	default:
		e.size = 0
	}
	x.Info.Deviations.EmptyValues += n * boolToInt(empty)
	x.Info.Deviations.PartialHashes += boolToInt(e.op == opLookupFields && e.options.has(partialFields))
	x.hasHashes = x.hasHashes || e.op.isHashOp()
}

// countRequest updates the statistics for a request that occurs n times.
func (x *indexer) countRequest(r *row, e *event, n int64) {
	d := &x.Info.Deviations
	if e.options.has(sameCommand) {
		d.SplitRequests += n
	} else {
		countCommand(x.commandCounts, r.command, n)
	}
	d.ApproximatedRequests += n * boolToInt(e.options.has(approximate))
	d.DelayedRequests += n * boolToInt(r.at < x.lastTime)
	x.Info.Requests += n
	x.reads += n * boolToInt(e.op.isRead())
	x.keySize.add(e.keySize)
	if e.op == opGet && e.size != unknownSize {
		x.knownReads, x.hits = x.knownReads+n, x.hits+n*min(e.size, 1)
	}
	if ttl := e.ttl.Truncate(time.Millisecond); e.op == opPut && !e.options.has(keepTTL) || e.op == opTouch {
		if len(x.ttlCounts) >= maxTTLs && x.ttlCounts[ttl] == 0 {
			ttl = roundUpToSeconds(ttl)
		}
		if len(x.ttlCounts) < 2*maxTTLs || x.ttlCounts[ttl] > 0 {
			x.ttlCounts[ttl] += n
		}
	}
}

func countCommand(counts map[string]int64, name string, n int64) {
	if len(counts) >= maxCommands && counts[name] == 0 {
		name = otherCommand
	}
	counts[name] += n
}

// fillInfo fills in the trace's length and the parts of Info that are known after the scan.
func (x *indexer) fillInfo() {
	sorted := func(counts map[string]int64) (list result.Commands) {
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			list = append(list, result.Command{Name: name, Count: counts[name]})
		}
		slices.SortStableFunc(list, func(a, b result.Command) int { return cmp.Compare(b.Count, a.Count) })
		return list
	}
	x.Info.Commands, x.Info.Skipped = sorted(x.commandCounts), sorted(x.skippedCounts)
	x.Info.MeanKeyBytes, x.Info.HasServerHitCounts = int64(x.keySize.mean()), x.serverReads.known
	if x.knownReads > 0 {
		x.Info.HitRatio = new(float64(x.hits) / float64(x.knownReads))
	}
	switch span := x.lastTime - x.firstTime; {
	case !x.Timed:
		x.length = time.Duration(x.Info.Requests) * untimedRequestInterval
	case !x.hasSubsecondTimes:
		x.length = span + time.Second
	default:
		x.length = span + max(span/time.Duration(max(x.Info.Requests-1, 1)), time.Microsecond)
	}
	if x.Timed {
		x.Info.DurationSec = x.length.Seconds()
	}
}

// writeRequests writes the requests of all partitions in order, with their final key numbers and times.
func (x *indexer) writeRequests(ctx context.Context, requests *[numPartitions]*bufio.Reader) error {
	if err := x.collections.requests.flush(); err != nil {
		return err
	}
	collections := x.collections.requests.reader(0, x.collections.requests.size)
	order := x.orderSpool.reader(0, x.orderSpool.size)
	seconds := subsecondSpreader{lookahead: x.orderSpool.reader(0, x.orderSpool.size)}
	var r Request
	for i := range x.Info.Requests {
		b, err := readBytes(order, orderEntrySize)
		if err != nil {
			return err
		}
		at, in := orderTime(b), requests[b[8]]
		if littleEndian.Uint64(b)&collectionBit != 0 {
			in = collections
		}
		if b, err = nextRecord(in); err != nil {
			return err
		}
		if in == collections {
			r = x.collections.request(b)
		} else {
			r.decode(b)
			r.Key = x.finalKey(r.Key)
		}

		r.At = at
		if !x.Timed {
			r.At = time.Duration(i) * untimedRequestInterval
		} else if !x.hasSubsecondTimes {
			r.At += seconds.offset(at)
			x.Info.Deviations.SpreadRequests += boolToInt(r.At != at)
		}
		x.requests.writeRecord(r.append(x.requests.scratch()))
		if i%rowsPerProgress == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return x.requests.flush()
}

// finalKey returns the number of a key in the index, in which the preloaded keys come before the others.
func (x *indexer) finalKey(key uint32) uint32 {
	if key&preloadedBit != 0 {
		return key &^ preloadedBit
	}
	return key + uint32(x.Info.PreloadedKeys)
}

// orderTime returns the time of an entry of indexer.orderSpool.
func orderTime(entry []byte) time.Duration {
	return time.Duration(littleEndian.Uint64(entry) &^ collectionBit)
}

// subsecondSpreader spaces the requests that share a whole-second timestamp evenly over that second.
// Sending them all at once would measure bursts that the source did not have.
type subsecondSpreader struct {
	lookahead        *bufio.Reader // positioned at the first request of the next second
	numPlaced, total int64         // requests placed so far, and in total, in the current second
}

// offset returns the position of the next request within its second.
func (s *subsecondSpreader) offset(second time.Duration) time.Duration {
	if s.numPlaced == s.total {
		for s.numPlaced, s.total = 0, 0; ; s.total++ {
			if b, err := s.lookahead.Peek(orderEntrySize); err != nil || orderTime(b) != second {
				break
			}
			_, _ = s.lookahead.Discard(orderEntrySize) // cannot fail after Peek
		}
	}
	s.numPlaced++
	return time.Duration(float64(time.Second) * float64(s.numPlaced-1) / float64(max(s.total, s.numPlaced)))
}
