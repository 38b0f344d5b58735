package trace

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// A capture is a CSV file of format "headroom-capture/2". A replay does not require its last three columns.
//
//   - "time": seconds since the start.
//   - "op": "get", "put", "delete", "operate" or "touch"; on a hash, "get-all", "get-fields", "put-fields",
//     "delete-fields" or "operate-field"; "collection" on another collection; "size", "fields" or "length" for a
//     lookup; "skip" for another command; "total" for a statistic.
//   - "key_hash": 63 bits of an HMAC-SHA256 of the database and key; in a "skip" row, the command; in a "total" row,
//     "hits", "misses" or "incomplete".
//   - "key_size": the size of the key in bytes.
//   - "size": the size of the value, the number of fields or elements, or the statistic. In a lookup, 0 means that
//     the key is absent, and an empty cell that it has another type.
//   - "ttl": the TTL in seconds; a "touch" without one removes the TTL.
//   - "command": the name of the Redis command.
//   - "options": the conditions "if-absent", "if-present", "if-no-ttl", "if-ttl", "if-longer" and "if-shorter";
//     "keep-ttl"; "no-ttl" if a lookup found none; "partial" if not all fields are listed; "similar" if the operation
//     only resembles the command; "continued" for a further row of one command.
//   - "fields": 32 bits of an HMAC for each field, and for a write or lookup a colon and its size; in a "collection"
//     row, the indexes, counts and options, "s" for a score, and "m" or "v" with the size of a member or value.
//
// MONITOR shows no responses, so the capture looks up a key whose first request depends on its state. If the
// application writes the key before that lookup, the capture cannot show whether an earlier read missed. The replay
// turns enough of these reads into misses to match the server's own count, starting with the keys whose first change
// is a write.

const (
	// captureHeader starts a capture.
	captureHeader = "# headroom-capture/2\ntime,op,key_hash,key_size,size,ttl,command,options,fields\n"
	// skippedRowOp marks the row of a command that is not replayed, and statRowOp that of a statistic of the whole
	// capture. In both, the key_hash column holds the name of the command or statistic.
	skippedRowOp, statRowOp = "skip", "total"
	// Names of the statistics: the servers' counts of hits and misses, and whether the capture ended early.
	statHits, statMisses, statIncomplete = "hits", "misses", "incomplete"
	// MaxCapture bounds the duration of a capture.
	MaxCapture = time.Hour
	// maxCaptureLag is how far a capture may fall behind a server. The server buffers the backlog
	// without limit, so the capture must end before that exhausts the server's memory.
	maxCaptureLag = 5 * time.Second
	// drainTimeout bounds the wait for the backlog at the end of a capture.
	drainTimeout = 2 * maxCaptureLag
	// checkInterval is the interval between calls of CaptureOptions.CheckSources.
	checkInterval = 500 * time.Millisecond
)

// Source is one server to capture.
type Source struct {
	Name string
	// Monitor delivers the output of MONITOR. Closing it must interrupt a read.
	Monitor io.ReadCloser
	// Query sends commands over a second connection and returns the reply to each. The connection must start
	// in database 0.
	Query func(commands ...[]string) ([]Reply, error)
}

// Reply is a server's reply to one command.
type Reply struct {
	Text  string   // the value of a string or a number
	Words []string // the elements of an array; a nested array is an empty word followed by its elements
	// Failed is set for any error. In addition, Rejected is set if the command is unknown or not permitted,
	// and WrongType if the key has another type.
	Failed, Rejected, WrongType bool
}

// CaptureOptions control a capture.
type CaptureOptions struct {
	Duration   time.Duration
	LookUpKeys bool // query the size, TTL and fields of keys that existed before the capture
	// OnStarted is called when all servers are being recorded, with the risks of the capture for them.
	OnStarted func(warnings []string)
	// CheckSources returns an error if the sources may have stopped receiving all traffic, as after a
	// failover. It is called periodically, and once more after the last request is recorded.
	CheckSources func() error
}

// CaptureResult describes a finished capture.
type CaptureResult struct {
	Requests, Skipped int64
	Duration          time.Duration
	// Incomplete, if not nil, is the reason why the capture ended early or may lack requests.
	Incomplete error
	Warnings   []string
}

// Capture records the sources until the duration has passed or ctx ends, closes them, and writes the requests
// to out in chronological order. Keys and field names are replaced by their HMAC under a random secret that
// is not stored, so a guessed key cannot be checked against the file.
func Capture(ctx context.Context, sources []Source, opts CaptureOptions, out io.Writer) (c CaptureResult, err error) {
	secret := []byte(rand.Text())
	seen := make([]atomic.Uint64, seenKeysCacheSize)
	start := time.Now()
	var recorders []*recorder
	var risks []string
	for _, s := range sources {
		defer s.Monitor.Close()
	}

	for _, s := range sources {
		r := &recorder{Source: s, opts: opts, start: start, keyHasher: hmac.New(sha256.New, secret),
			seenKeys: seen, markerPrefix: rand.Text(),
			pendingLookups: map[pendingKey]event{}, deniedCommands: map[string]bool{}}
		if r.rowSpool, err = newSpool(); err != nil {
			return c, err
		}
		defer r.rowSpool.close()

		risk, err := r.checkFreeMemory()
		if err == nil {
			r.readsBefore, err = r.sendMarker(phaseRecording)
		}
		if err != nil {
			return c, fmt.Errorf("%s: %w", r.Name, err)
		}
		if risk != "" {
			risks = append(risks, risk)
		}
		recorders = append(recorders, r)
	}
	opts.OnStarted(risks)

	// The first recorder or check that fails ends the capture for all servers.
	ctx, cancel := context.WithTimeout(ctx, opts.Duration)
	defer cancel()
	var wg sync.WaitGroup
	for _, r := range recorders {
		wg.Go(func() { r.run(ctx, cancel) })
	}
	var changed error
	wg.Go(func() {
		defer cancel()
		changed = checkUntilDone(ctx, opts.CheckSources)
	})

	<-ctx.Done()
	c.Duration = min(opts.Duration, time.Since(start))
	wg.Wait()

	// A failover may have happened since the last periodic check.
	if changed == nil {
		changed = opts.CheckSources()
	}
	err = c.finish(recorders, changed, out)
	return c, err
}

// finish adds up the results of the recorders, and writes their rows and the totals. changed is the result of
// CaptureOptions.CheckSources.
func (c *CaptureResult) finish(recorders []*recorder, changed error, out io.Writer) error {
	reads := readCounts{known: true}
	for _, r := range recorders {
		c.Requests += r.requests
		c.Skipped += r.skipped
		c.Incomplete = cmp.Or(c.Incomplete, r.err)
		c.Warnings = append(c.Warnings, r.warnings...)

		hits := r.readsAfter.hits - r.readsBefore.hits
		misses := r.readsAfter.misses - r.readsBefore.misses
		reads.hits += hits
		reads.misses += misses
		wasReset := min(hits, misses) < 0 // by CONFIG RESETSTAT
		if wasReset || !r.readsBefore.known || !r.readsAfter.known {
			reads.known = false
		}
	}

	// The servers' counts describe the trace only if it is complete.
	totals := [][2]any{{statHits, reads.hits}, {statMisses, reads.misses}}
	c.Incomplete = cmp.Or(c.Incomplete, changed)
	if c.Incomplete != nil {
		totals = [][2]any{{statIncomplete, 1}}
	} else if !reads.known {
		totals = nil
		c.Warnings = append(c.Warnings, "INFO stats gave no count of the hits and misses, so a replay cannot check its hit ratio")
	}

	if err := mergeRecorders(recorders, out); err != nil {
		return err
	}
	for _, total := range totals {
		if _, err := fmt.Fprintf(out, "%.6f,%s,%s,,%d,,,,\n", c.Duration.Seconds(), statRowOp, total[0], total[1]); err != nil {
			return err
		}
	}
	return nil
}

// checkUntilDone calls check periodically until it fails or ctx ends.
func checkUntilDone(ctx context.Context, check func() error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(checkInterval):
			if err := check(); err != nil {
				return err
			}
		}
	}
}

// capturePhase is a recorder's progress through the output of MONITOR. The recorder marks the start of each phase
// with a PING, which MONITOR shows in order with all other commands.
type capturePhase int

const (
	phaseStarting  capturePhase = iota
	phaseRecording              // the requests of other clients are recorded
	phaseClosing                // the recorder only waits for the last lookups
	phaseClosed
)

// recorder captures one server.
type recorder struct {
	Source
	opts         CaptureOptions
	start        time.Time
	keyHasher    hash.Hash
	seenKeys     []atomic.Uint64 // cache of key hashes that need no lookup; shared by all recorders
	rowSpool     *spool          // each row is an 8-byte time, followed by the other columns as a line
	parser       monitorParser
	markerPrefix string // prefix of the argument of each marker PING
	queryAddr    string // the address of the Query connection, as the server sees it
	phase        capturePhase

	serverStart time.Duration // the server's time at the start; the clocks of servers differ
	lastTime    time.Duration // the time of the latest command since the start; it never decreases

	queuedLookups  []lookup
	queuedCost     int                  // the size of the queued batch in keys; a hash counts as several (see hashCost)
	lookupDB       int64                // the database selected on the Query connection
	pendingLookups map[pendingKey]event // results of lookups that MONITOR has not shown yet
	pendingSize    int                  // the entries of pendingLookups plus their fields; see maxPendingLookups
	deniedCommands map[string]bool      // commands that the server does not permit

	requests, skipped       int64
	readsBefore, readsAfter readCounts // the other clients' reads, at the start and at the end
	memoryBefore            serverMemory
	warnings                []string
	err                     error

	mu          sync.Mutex // guards all below, and calls of Query
	lookupReads readCounts // the hits and misses of the recorder's own lookups
	queryErr    error
}

// run records until ctx ends and the backlog is read. After an error it calls stopAll, because a
// trace without one of the servers would be misleading.
func (r *recorder) run(ctx context.Context, stopAll func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	var stopErr, backlogErr error
	wg.Go(func() {
		if backlogErr = r.watchBacklog(done); backlogErr != nil {
			r.Monitor.Close() // the server frees the backlog
		}
	})
	wg.Go(func() {
		defer r.Monitor.Close()
		<-ctx.Done()
		if r.readsAfter, stopErr = r.sendMarker(phaseClosing); stopErr != nil {
			return
		}
		select {
		case <-done:
		case <-time.After(drainTimeout):
			stopErr = fmt.Errorf("the server did not deliver the last commands within %v", drainTimeout)
		}
	})

	err := r.record()
	stopped := ctx.Err() != nil
	r.Monitor.Close()
	close(done)
	stopAll()
	wg.Wait()

	// If one of the goroutines closed the connection, its reason explains more than the read error that followed.
	if stopped && err != nil {
		err = cmp.Or(stopErr, err)
	}
	if err != nil && r.phase < phaseClosing { // after phaseClosing begins, an error loses only some lookups
		r.err = fmt.Errorf("%s: %w", r.Name, cmp.Or(backlogErr, err))
	}
	r.warnOfSideEffects()
}

// sendMarker sends the PING that starts phase p. It returns the server's hit and miss counts so far, excluding the
// recorder's own lookups.
func (r *recorder) sendMarker(p capturePhase) (readCounts, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	replies, err := r.queryLocked([]string{"PING", r.markerPrefix + strconv.Itoa(int(p))}, []string{"INFO", "stats"})
	if err != nil {
		return readCounts{}, err
	} else if replies[0].Failed {
		return readCounts{}, errors.New("the server rejects PING, which marks the start and the end of a capture; permit it")
	}
	c := parseReadCounts(replies[1])
	return readCounts{c.hits - r.lookupReads.hits, c.misses - r.lookupReads.misses, c.known}, nil
}

// queryLocked calls Query. The connection is unusable after an error, so later calls return the same error.
func (r *recorder) queryLocked(commands ...[]string) (replies []Reply, _ error) {
	if r.queryErr == nil {
		replies, r.queryErr = r.Query(commands...)
	}
	return replies, r.queryErr
}

// record runs until the capture is closed or an error occurs.
func (r *recorder) record() error {
	in := bufio.NewReaderSize(r.Monitor, 256<<10)
	var line []byte
	var row row
	for r.phase < phaseClosed {
		var err error
		if line, err = readLine(in, line[:0]); err == io.EOF {
			return errors.New("the server closed the connection")
		} else if err != nil {
			return err
		}

		row.events = row.events[:0]
		row.collection = nil
		if len(line) > maxMonitorLineBytes {
			row.command = otherCommand
			r.parser.client = nil
		} else if err := r.parser.parse(bytes.TrimSpace(line), &row); err != nil {
			return fmt.Errorf("unexpected output of MONITOR: %w", err)
		}

		// The first command aligns the server's clock with the capture's.
		now := time.Since(r.start)
		if r.serverStart == 0 {
			r.serverStart = row.at - now
		}
		r.lastTime = max(r.lastTime, row.at-r.serverStart)
		if now-r.lastTime > maxCaptureLag {
			return fmt.Errorf("the capture fell %v behind and stopped, because the server buffers the backlog in memory; capture from a machine closer to the server", maxCaptureLag)
		}

		if err := r.handleCommand(&row); err != nil {
			return err
		}

		// A partial batch of lookups is sent before the next read can block.
		isCaughtUp := in.Buffered() == 0
		if r.queuedCost >= lookupBatchKeys || (isCaughtUp && len(r.queuedLookups) > 0) {
			r.sendLookups()
		}
	}
	return nil
}

// handleCommand processes one command from the output of MONITOR.
func (r *recorder) handleCommand(row *row) (err error) {
	args := r.parser.args
	isMarker := row.command == "PING" && len(args) == 2 && bytes.HasPrefix(args[1], []byte(r.markerPrefix))

	switch {
	case isMarker:
		r.queryAddr = string(r.parser.client)
		r.phase++
		if r.phase == phaseClosing {
			r.sendLookups()
			_, err = r.sendMarker(phaseClosed)
		}
	case r.phase == phaseStarting: // the command precedes the capture
	case string(r.parser.client) == r.queryAddr: // the recorder's own command
		r.writeLookupResult(row)
	case r.phase == phaseRecording:
		r.writeCommand(row)
	default: // this command is not recorded, so drop any lookup that would reflect its write
		for _, e := range row.events {
			if !e.op.isRead() {
				h := r.hashKey(row.db, e.key)
				r.dropPending(pendingKey{h, opLookupSize})
				r.dropPending(pendingKey{h, opLookupFields})
			}
		}
	}
	return err
}

// readLine appends the next line to b. It truncates a longer line shortly after maxMonitorLineBytes bytes.
func readLine(in *bufio.Reader, b []byte) ([]byte, error) {
	for {
		part, err := in.ReadSlice('\n')
		if len(b) <= maxMonitorLineBytes {
			b = append(b, part...)
		}
		if err != bufio.ErrBufferFull {
			return b, err
		}
	}
}

// writeCommand writes the rows for a command of another client.
func (r *recorder) writeCommand(row *row) {
	if row.collection != nil {
		r.writeCollection(row)
	} else if len(row.events) == 0 {
		r.skipped++
		r.rowSpool.write(fmt.Appendf(r.startRow(), "%s,%s,,,,,,\n", skippedRowOp, row.command))
	}

	for i := range row.events {
		e := &row.events[i]
		h := r.hashKey(row.db, e.key)
		for j := range e.fields {
			e.fields[j].id = r.fieldID(h, e.fields[j].name)
		}
		r.requests++
		r.writeEvent(e, h, row.command)
		r.maybeQueueLookup(row.db, e, h)
	}
}

func (r *recorder) startRow() []byte {
	return littleEndian.AppendUint64(r.rowSpool.scratch(), uint64(r.lastTime))
}

// writeEvent writes the row for e, with the columns of captureHeader.
func (r *recorder) writeEvent(e *event, hash uint64, command string) {
	b := fmt.Appendf(r.startRow(), "%s,%016x,%d,", eventNames[e.op], hash, e.keySize)
	hasSize := e.op == opPut || (e.op.isLookup() && e.size != unknownSize)
	if hasSize {
		b = strconv.AppendInt(b, e.size, 10)
	}
	b = append(b, ',')
	if e.ttl > 0 {
		b = strconv.AppendFloat(b, e.ttl.Seconds(), 'f', -1, 64)
	}

	b = append(append(append(b, ','), command...), ',')
	for i, name := range optionNames {
		if e.options.has(1 << i) {
			b = append(append(b, name...), ' ')
		}
	}

	b = append(bytes.TrimSuffix(b, []byte(" ")), ',')
	for _, f := range e.fields {
		b = strconv.AppendUint(b, uint64(f.id), 16)
		if e.op == opPutFields || e.op == opLookupFields {
			b = strconv.AppendInt(append(b, ':'), int64(f.size), 10)
		}
		b = append(b, ' ')
	}
	r.rowSpool.write(append(bytes.TrimSuffix(b, []byte(" ")), '\n'))
}

func (r *recorder) hashKey(db int64, key []byte) uint64 {
	var b [sha256.Size]byte
	r.keyHasher.Reset()
	r.keyHasher.Write(littleEndian.AppendUint64(b[:0], uint64(db)))
	r.keyHasher.Write(key)
	return littleEndian.Uint64(r.keyHasher.Sum(b[:0])) | 1<<63 // the top bit keeps it distinct from zero and from database numbers
}

// fieldID returns the hash of a field's name. The same name hashes differently in different keys.
func (r *recorder) fieldID(key uint64, name []byte) uint32 {
	return uint32(r.hashKey(int64(key), name))
}

// mergeRecorders writes the rows of all recorders in chronological order.
func mergeRecorders(recorders []*recorder, to io.Writer) error {
	out := bufio.NewWriter(to)
	_, _ = out.WriteString(captureHeader) // Flush reports the error
	var inputs []*bufio.Reader
	for _, r := range recorders {
		if err := r.rowSpool.flush(); err != nil {
			return err
		}
		inputs = append(inputs, r.rowSpool.reader(0, r.rowSpool.size))
	}

	// Each input is in order, so the next row is the earliest of their first rows.
	for {
		var earliest *bufio.Reader
		var at time.Duration
		for _, in := range inputs {
			b, err := in.Peek(8)
			if err == io.EOF {
				continue
			} else if err != nil {
				return spoolError(err)
			}
			if next := time.Duration(littleEndian.Uint64(b)); earliest == nil || next < at {
				earliest, at = in, next
			}
		}
		if earliest == nil {
			return out.Flush()
		}

		_, _ = earliest.Discard(8) // cannot fail after Peek
		rest, err := earliest.ReadBytes('\n')
		if err != nil {
			return spoolError(err)
		}
		fmt.Fprintf(out, "%.6f,%s", at.Seconds(), rest)
	}
}
