package redis

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/gateway"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
	"headroom/node/timer"
	"headroom/node/wire"
)

const (
	// maxScanRounds limits the rounds of queries in one SCAN. They suffice to cross all partitions if those are small.
	maxScanRounds = 64
	// truncationsAtOnce is the number of sets that a flush truncates concurrently, so that they can share a View
	// change. It is half of the truncations that a node accepts at a time.
	truncationsAtOnce = 4

	errManyKeys   resp.Error = "UNSUPPORTED Headroom limits KEYS to databases of a million keys; use SCAN"
	errCannotList resp.Error = "UNAVAILABLE a partition is unavailable or is being resynchronized; repeat the command"
)

// cursor is a position among all keys. The low 32 bits are a Digest.Place, and the bits above are the partition.
type cursor uint64

const endCursor = cursor(cluster.Partitions) << 32

func (c cursor) partition() int { return int(c >> 32) }

// after returns the position at which a page that began at c ends.
func (c cursor) after(page *wire.KeyPage) cursor {
	if page.Next == 0 { // the partition has ended, so the next one begins
		return (c>>32 + 1) << 32
	}
	return c>>32<<32 | cursor(page.Next)
}

// cursorsFrom returns one position in each of the next n partitions of the scope, or fewer at the end. In the
// partition of c, the position is c. In any later partition, it is the start.
func (s scope) cursorsFrom(c cursor, n int) (list []cursor) {
	for ; c < endCursor && len(list) < n; c = c.after(&wire.KeyPage{}) {
		if s(c.partition()) {
			list = append(list, c)
		}
	}
	return list
}

// queryKeys returns a page of the index for each position. digests is the approximate number of digests in a page.
// If it is zero, the pages only count the keys.
func (w *worker) queryKeys(positions []cursor, digests int) ([]wire.KeyPage, resp.Error) {
	pages := make([]wire.KeyPage, len(positions))
	for retry := (retryTimer{}); !w.Conn.HasHungUp(); time.Sleep(w.RetryPause(retry.pause())) {
		w.beginRound(len(positions))
		for i, c := range positions {
			timer.Yield()
			w.submitKeyQuery(i, c.partition(), wire.KeyQuery{Cursor: uint32(c), Digests: uint16(digests), Database: w.session.database})
		}
		if w.awaitReplies(len(positions)) != nil {
			return nil, errCannotList
		}

		var failure *wire.Reply
		for i := range pages {
			if r := w.Inbox.Reply(i); r.Status != wire.StatusOK || pages[i].Parse(r.Bins) != nil {
				failure = r
			}
		}
		if failure == nil {
			return pages, ""
		}
		if !w.mayRetry(&retry, failure) {
			return nil, errorOf(failure, errCannotList)
		}
	}
	return nil, errHungUp
}

// submitKeyQuery submits request i of the inbox's round to the master of a partition.
func (w *worker) submitKeyQuery(i, partition int, q wire.KeyQuery) {
	// The digest only routes the query. Its first two bytes select the partition.
	w.submit(i, wire.KindRedisKeys, &record.Digest{byte(partition), byte(partition >> 8)}, q.Append(nil))
}

// countKeys walks the index to count the keys of the selected database, but stops soon after limit.
func (w *worker) countKeys(limit int64) (n int64, _ resp.Error) {
	const atOnce = 32 // more would delay the replication, whose connections the queries share

	for todo := w.gateway.ownScope().cursorsFrom(0, cluster.Partitions); len(todo) > 0 && n <= limit; {
		pages, err := w.queryKeys(todo[:min(atOnce, len(todo))], 0)
		if err != "" {
			return 0, err
		}

		for i := range pages {
			n += int64(pages[i].Count)
			if pages[i].Next != 0 {
				todo = append(todo, todo[i].after(&pages[i]))
			}
		}
		todo = todo[len(pages):]
	}
	return n, ""
}

// sumCounters asks each master for its count of the keys of the selected database. ok is false unless all can tell.
func (w *worker) sumCounters() (n int64, ok bool) {
	shares := w.gateway.topology.Load().sharesOf(w.gateway.ownScope())
	w.beginRound(len(shares))
	for i, s := range shares {
		w.submitKeyQuery(i, s.first, wire.KeyQuery{Database: w.session.database, Partitions: s.partitions})
	}
	if w.awaitReplies(len(shares)) != nil {
		return 0, false
	}

	for i := range shares {
		reply := w.Inbox.Reply(i)
		r := wire.NewReader(reply.Bins)
		n += int64(r.U64())
		if reply.Status != wire.StatusOK || r.Done() != nil {
			return 0, false
		}
	}
	return n, true
}

// A masterShare is some partitions that have the same master.
type masterShare struct {
	first      int
	partitions *wire.PartitionSet
}

// sharesOf groups the partitions of a scope by master.
func (t *topology) sharesOf(in scope) (shares []masterShare) {
	for p, master := range &t.Masters {
		if !in(p) {
			continue
		}
		i := slices.IndexFunc(shares, func(s masterShare) bool { return t.Masters[s.first] == master })
		if i < 0 {
			i = len(shares)
			shares = append(shares, masterShare{p, new(wire.PartitionSet)})
		}
		shares[i].partitions.Add(p)
	}
	return shares
}

// databaseSize implements DBSIZE. It walks the index only if the counters cannot tell, even with the latest masters, or
// for a copy, which compares the result with a scan and so must not get expired keys.
func (w *worker) databaseSize(out *resp.Writer, _ [][]byte) resp.Error {
	const attempts = 2
	for i := 0; i < attempts && w.session.name != redis.CopyClientName; i++ {
		if n, ok := w.sumCounters(); ok {
			out.Int(n)
			return ""
		}
		w.gateway.Refresh()
	}

	n, err := w.countKeys(math.MaxInt64)
	out.Int(n)
	return err
}

// listDigests returns about count digests from c on, and the position after them.
func (w *worker) listDigests(s scope, c cursor, count int) (digests []record.Digest, next cursor, _ resp.Error) {
	width := 1 // the number of partitions that the next round queries
	queried := 0
	for round := 0; round < maxScanRounds && len(digests) < count; round++ {
		positions := s.cursorsFrom(c, width)
		if len(positions) == 0 {
			return digests, endCursor, ""
		}
		pages, err := w.queryKeys(positions, count-len(digests))
		if err != "" {
			return nil, 0, err
		}

		isCut := false
		for i := range pages {
			digests = append(digests, pages[i].Digests...)
			c = positions[i].after(&pages[i])
			queried++
			isCut = pages[i].Next != 0
			if isCut || len(digests) >= count {
				break
			}
		}

		// While each partition fits into one page, the next round queries as many as probably have the missing keys.
		width = min(1+(count-len(digests))*queried/max(len(digests), 1), 8*width, maxWaveSteps)
		if isCut {
			width = 1
		}
	}
	return digests, c, ""
}

// keyList collects the keys of a reply.
type keyList struct {
	encoded []byte
	count   int
}

func (l *keyList) appendTo(out *resp.Writer) {
	out.Array(l.count)
	out.Buf = append(out.Buf, l.encoded...)
}

func scanCommand() *redis.Command {
	i, _ := redis.Find([]byte("scan"))
	return redis.Commands[i]
}

// scanOnce adds the next keys that o selects to l, and advances o.Cursor. The cursor wraps to zero at the end of the
// scan. The index has only digests, so scanOnce reads each record to get its key.
func (w *worker) scanOnce(l *keyList, in scope, o *redis.ScanOptions) resp.Error {
	digests, next, failure := w.listDigests(in, cursor(o.Cursor)%endCursor, int(min(o.Count, wire.MaxScan)))
	o.Cursor = uint64(next % endCursor)

	c := scanCommand()
	for _, d := range digests {
		w.addStep(c, w.addQueue(d, nil), [][]byte{o.Pattern, o.Type})
	}
	err := w.drainTo(func(s *step) error {
		timer.Yield()
		switch {
		case len(s.reply) == 0:
		case s.reply[0] == '-':
			failure = resp.Error(bytes.TrimSpace(s.reply[1:]))
		case len(l.encoded) > redis.MaxReplyBytes:
			failure = redis.ErrLongReply
		default:
			l.encoded = append(l.encoded, s.reply...)
			l.count++
		}
		return nil
	})

	if err != nil { // the node is stopping
		w.resetPipeline()
		return errCannotList
	}
	return failure
}

func (w *worker) scan(out *resp.Writer, args [][]byte) resp.Error {
	o, err := scanCommand().ParseScanOptions(args)
	if err != "" {
		return err
	}

	s, upperBits, err := w.scanScope(o.Cursor)
	if err != "" {
		return err
	}

	var l keyList
	err = w.scanOnce(&l, s, &o)
	if o.Cursor != 0 {
		o.Cursor |= upperBits
	}
	out.Array(2)
	out.Value(strconv.FormatUint(o.Cursor, 10))
	l.appendTo(out)
	return err
}

func (w *worker) keys(out *resp.Writer, args [][]byte) resp.Error {
	if len(args[0]) > redis.MaxPatternBytes {
		return redis.ErrLongPattern
	}
	if n, err := w.countKeys(redis.MaxListedKeys); err != "" || n > redis.MaxListedKeys {
		return cmp.Or(err, errManyKeys)
	}

	var l keyList
	o := redis.ScanOptions{Count: wire.MaxScan, Pattern: args[0]}
	s := w.gateway.ownScope()
	for more := true; more; more = o.Cursor != 0 {
		if err := w.scanOnce(&l, s, &o); err != "" {
			return err
		}
	}
	l.appendTo(out)
	return ""
}

func (w *worker) flushDatabase(out *resp.Writer, args [][]byte) resp.Error {
	return w.truncate(out, args, []string{record.RedisSet(w.session.database)})
}

// flushAll truncates the sets of all databases. The namespace may hold the records of other clients too.
func (w *worker) flushAll(out *resp.Writer, args [][]byte) resp.Error {
	var sets []string
	for database := range uint8(record.RedisDatabases) {
		sets = append(sets, record.RedisSet(database))
	}
	return w.truncate(out, args, sets)
}

func (w *worker) truncate(out *resp.Writer, args [][]byte, sets []string) resp.Error {
	hasMode := len(args) == 1 && (isWord(args[0], "sync") || isWord(args[0], "async"))
	if len(args) > 0 && !hasMode {
		return redis.ErrSyntax
	}

	untouched := true // every truncation so far has failed without an effect
	for some := range slices.Chunk(sets, truncationsAtOnce) {
		var wg sync.WaitGroup
		errs := make([]error, len(some))
		for i, set := range some {
			wg.Go(func() { errs[i] = w.gateway.truncateSet(set) })
		}
		wg.Wait()

		untouched = untouched && !slices.ContainsFunc(errs, func(err error) bool { return !errors.Is(err, gateway.ErrUnavailable) })
		if untouched {
			return errorf("UNAVAILABLE %v", errs[0])
		}
		if err := cmp.Or(errs...); err != nil {
			return errorf("INDOUBT the flush may be incomplete: %v", err)
		}
	}
	out.OK()
	return ""
}

// truncateSet repeats a truncation while it fails without an effect.
func (g *Gateway) truncateSet(set string) error {
	for retry := (retryTimer{}); ; time.Sleep(retry.pause()) {
		err := g.node.Truncate(set)
		if !errors.Is(err, gateway.ErrUnavailable) || g.IsClosing() || !retry.allows() {
			return err
		}
	}
}
