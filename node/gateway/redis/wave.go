package redis

import (
	"net"
	"time"

	"headroom/node/cluster"
	"headroom/node/gateway"
	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
	"headroom/node/wire"
)

// A Redis client sends a pipeline of commands, and expects their effects and replies in order. Running them one at a
// time would cost a round trip to a master or a device for each. Submitting all at once would be wrong, because the
// node may reorder requests. The gateway therefore keeps the order for each key, and runs different keys
// concurrently.
//
// Each command becomes one step for each of its keys, and the steps of one key form a queue. A batch is a prefix of a
// queue that runs as one request, so that the record is read and replicated once. A wave has at most one batch of
// each queue, and the next wave starts when all its replies have arrived. For example, this node has b in memory, and
// the master of c is busy:
//
//	command    steps        queue  steps  wave 1                    wave 2
//	SET a 1    0            a      0 3    one write: OK and 2
//	MGET b c   1 2          b      1 4    one lookup, no request
//	INCR a     3            c      2      a get, which is rejected  the get again
//	GET b      4
//
// After wave 1, the steps 0 and 1 are emitted. The replies of 3 and 4 are held until wave 2 has finished step 2. INCR
// has thus taken effect before MGET has read c: no order holds between keys.
//
// A batch that writes runs on its key's master, as a pure function from the stored record to the new record and the
// replies. Replicas receive the record, never the commands. Commands, transactions and scripts are therefore atomic
// for one key, and for no more.
//
// A batch of reads runs here if this node has the record at hand. Those lookups are done together, and one reading of the
// clock checks the lease for all of them. Otherwise the batch is a get, which carries the commands unless one of them
// returns the whole value. The master then runs them, or responds with the record if it cannot (txn.Reader).
//
// A step stays in its queue until it has a reply, so the next wave repeats it without further bookkeeping. That
// happens in these cases:
//
//   - The request failed temporarily, and was certainly not applied (MayRepeat). A write that is in doubt is never
//     repeated, and its client gets INDOUBT.
//   - The node rejected a merged batch. Its commands then run one at a time, so that only the one at fault fails.
//   - The batch requested only the record's header, as EXISTS does (triesHeader). The header has the expiry in whole
//     seconds, which is not enough for an exact deadline, or for a key that is about to expire.
//   - A read in a strong-consistency namespace found an expired key, which the master must delete.
//   - The memory budget did not admit the request or its reply (mayReplyWith).
//
// After temporary failures, the next wave has only as many requests as the node has accepted, and at least one. A connection
// thus probes a failed or overloaded master with one request at a time. Each wave without a failure may be larger by half.
//
// worker.drainTo is the loop: it finishes a wave, emits the finished steps in order, and starts the next wave.

const (
	// maxWaveSteps limits a connection's requests in flight. It is enough to keep a device busy.
	maxWaveSteps = 128
	// maxWaveScripts limits a connection's scripts in flight.
	// Other clients wait meanwhile, and a script can take thousands of times as long as another command.
	maxWaveScripts = 8
	// maxMergedBytes limits the commands that share a request without being in one transaction.
	maxMergedBytes = 64 << 10
	// stepBytes is about the memory of a step and its queue.
	stepBytes = 200

	// requestTimeout is the deadline of one request to the node, and timeoutGrace the further time that a worker waits
	// for the node to report that itself.
	requestTimeout = 5 * time.Second
	timeoutGrace   = 2 * time.Second
)

// Clients repeat whole pipelines after TRYAGAIN or CLUSTERDOWN, which would apply their other writes twice. These errors
// therefore have codes of their own.
const (
	errInDoubt     resp.Error = "INDOUBT the write may or may not take effect"
	errUnavailable resp.Error = "UNAVAILABLE the key's partition is unavailable; the command was not applied"
	errOverloaded  resp.Error = "UNAVAILABLE the cluster is overloaded; the command was not applied"
	errNoMemory    resp.Error = errOverloaded + ", because the node is at its inflight-limit"
	errHungUp      resp.Error = "UNAVAILABLE the client has hung up; the command was not applied"
	errFull        resp.Error = "OOM command not allowed when the namespace's memory or devices are full"
)

// wave is a set of requests for different keys that are in flight together.
type wave struct {
	batches      []batch
	firstID      uint64 // the Inbox ID of the first request; the others follow consecutively
	retry        retryTimer
	mustPause    bool // the last wave made no progress at the head of the pipeline
	awaitedBytes int  // the size of the replies that the budget must admit first; see mayReplyWith
	isSampled    bool
	sampledAt    cluster.Instant // when the first attempt of a sampled wave began

	deadline cluster.Instant // of the requests in flight
	request  txn.Request
	body     []byte
}

// batch is a prefix of a keyQueue that runs as one request.
type batch struct {
	queue      *keyQueue
	steps      int
	bytes      int
	dependency redis.Dependency
	reads      redis.Part
	writes     bool
	uses       bool // some command counts as a use of the key; see redis.Command.Inspects
	hasScript  bool
	needsValue bool // some command returns the whole value
	merged     bool // it has several commands that need not run together
	isHeader   bool // it was submitted as a wire.KindGetHeader
	deferred   bool // it was not submitted for lack of budget, and runs in a later wave
}

func (b *batch) isGet() bool { return !b.writes && !b.queue.onMaster }

func (w *wave) reset() {
	w.batches = w.batches[:0]
	w.retry = retryTimer{}
	w.mustPause = false
	w.awaitedBytes = 0
	w.isSampled = false
}

// startWave starts a request for each key among the next steps. Reads from memory finish at once.
func (w *worker) startWave() {
	v := &w.wave
	isRetry := v.mustPause
	w.awaitTurn()

	if !isRetry && w.waveSampler.Next() {
		v.isSampled = true
		v.sampledAt = w.gateway.cfg.Requests.Now()
	}
	window := w.steps[w.emitted:min(w.emitted+maxWaveSteps, len(w.steps))]

	scripts := 0
	for i := 0; i < len(window) && scripts < maxWaveScripts && len(v.batches) < w.session.waveSize; i++ {
		// Only the first unfinished step of a key starts a batch.
		if window[i].done || w.queues[window[i].queue].head != w.emitted+i {
			continue
		}
		if i > 0 && w.mustEndWave() {
			break
		}

		b := w.nextBatch(&w.queues[window[i].queue])
		if b.hasScript {
			scripts++
		}
		switch {
		case w.heldReplyBytes > redis.MaxReplyBytes:
			w.fail(&b, redis.ErrLongReply)
		case !b.writes && w.Conn.HasHungUp():
			w.fail(&b, errHungUp)
		case !b.isGet() && b.bytes > record.MaxSize:
			w.fail(&b, redis.ErrTooLarge)
		default:
			v.batches = append(v.batches, b)
		}
	}

	w.readFromMemory()
	w.submitBatches()
}

// mustEndWave reports whether further steps have to wait until the client has read some replies, or the budget has
// admitted them.
func (w *worker) mustEndWave() bool {
	return w.heldReplyBytes >= gateway.FlushThreshold || w.wave.awaitedBytes > 0
}

// awaitTurn waits for the in-flight budget before the first wave and before large replies, and pauses before a retry.
func (w *worker) awaitTurn() {
	v := &w.wave
	size := len(w.calls) + stepBytes*len(w.steps) + v.awaitedBytes
	needsBudget := !w.isRunning || v.awaitedBytes > 0

	if v.mustPause {
		v.mustPause = false
		time.Sleep(w.RetryPause(v.retry.pause()))
	}
	if !needsBudget {
		return
	}
	w.isRunning = true
	if v.awaitedBytes > 0 {
		v.awaitedBytes = 0

		// Free the dropped records.
		w.RecordBuf = buffers.Release(w.RecordBuf)
		w.Inbox.BeginRound(0)
	}

	charge := max(size-w.ChargedBytes, 0)  // AdmitPartial has charged for the copies of a large request
	if size < inflight.LargeRequestBytes { // small pipelines leave the shared counter alone
		charge = 0
	}
	if !w.admit(size, charge) {
		for i := range w.queues {
			for q := &w.queues[i]; q.head != noStep; {
				w.fail(&batch{queue: q, steps: 1}, errNoMemory)
			}
		}
	}
}

// mayReplyWith reports whether the budget allows replies from a record of that size. If not, the record is dropped and
// read again once the pipeline is admitted as a large request. Small requests thus never wait behind large replies.
func (w *worker) mayReplyWith(recordBytes int) bool {
	size := len(w.Out) + w.heldReplyBytes + recordBytes
	switch {
	case size < inflight.LargeRequestBytes || w.ChargedBytes > 0:
		return true
	case !w.MustWait(size):
		w.Charge(size)
		return true
	}

	w.wave.awaitedBytes = size
	return false
}

// nextBatch merges the first steps of a queue, so that the record is read and replicated only once.
func (w *worker) nextBatch(q *keyQueue) batch {
	b := batch{queue: q, bytes: len(q.key), reads: redis.Existence}
	transactionID := 0
	for i := q.head; i != noStep; i = w.steps[i].next {
		s := &w.steps[i]

		// A batch may end between two steps only if they are not in the same transaction.
		if isBound := transactionID != 0 && s.transactionID == transactionID; b.steps > 0 && !isBound {
			if q.unmerged || b.bytes+len(s.call) > maxMergedBytes {
				break
			}
			b.merged = true
		}

		transactionID = s.transactionID
		b.steps++
		b.bytes += len(s.call)
		b.dependency = max(b.dependency, s.dependency)
		b.reads = min(b.reads, s.command.Reads)
		b.writes = b.writes || s.command.Writes
		b.hasScript = b.hasScript || s.command.IsScript()
		b.needsValue = b.needsValue || s.command.ReturnsValue
		b.uses = b.uses || !s.command.Inspects
	}
	return b
}

// readFromMemory runs the batches of reads whose records this node has at hand, and removes them from the wave.
func (w *worker) readFromMemory() {
	v, node := &w.wave, w.gateway.node
	w.lookups.Reset(w.RecordBuf)
	for i := range v.batches {
		if b := &v.batches[i]; b.isGet() {
			node.QueueLookup(&w.lookups, &b.queue.digest, b.uses)
		}
	}

	var nowMS int64
	remaining := v.batches[:0]
	for i := 0; i < len(v.batches) && (i == 0 || !w.mustEndWave()); i++ {
		b := &v.batches[i]
		if b.isGet() {
			if r, ok := node.NextLookup(&w.lookups); ok && isRecordOrMiss(r.Status) {
				w.read(b, &r, &nowMS)
				continue
			}
		}
		remaining = append(remaining, *b)
	}
	v.batches = remaining

	w.RecordBuf = w.lookups.Reset(nil)
}

func isRecordOrMiss(s wire.Status) bool { return s == wire.StatusOK || s == wire.StatusNotFound }

func (w *worker) submitBatches() {
	v := &w.wave
	if len(v.batches) == 0 {
		return
	}

	w.prefetchBatches()
	w.beginRound(len(v.batches))
	for i := range v.batches {
		b := &v.batches[i]
		switch {
		case i > 0 && w.gateway.cfg.Budget.Exceeded(w.Inbox.ChargedBytes()):
			b.deferred = true
			w.Inbox.Replied(v.firstID+uint64(i), &wire.Reply{Status: wire.StatusBusy})
		case b.isGet() && w.triesHeader(b):
			b.isHeader = true
			w.submit(i, wire.KindGetHeader, &b.queue.digest, nil)
		case b.isGet() && (b.needsValue || b.bytes > maxMergedBytes):
			w.submit(i, wire.KindGet, &b.queue.digest, nil)
		case b.isGet():
			w.submit(i, wire.KindGet, &b.queue.digest, w.encode(b))
		default:
			w.submit(i, wire.KindRedis, &b.queue.digest, w.encode(b))
		}
	}
}

// triesHeader reports whether a batch of reads first requests only the header, which the master has in its index. A key with a
// TTL needs a second request for its deadline. That risk pays off only if success saves a device read.
func (w *worker) triesHeader(b *batch) bool {
	isPromising := b.reads == redis.Existence || (b.reads == redis.Deadline && w.gateway.topology.Load().ReadsDevices)
	return isPromising && !b.queue.needsBody
}

// encode returns the redis.Request of a batch. It is valid until the next call.
func (w *worker) encode(b *batch) []byte {
	q := redis.Request{Dependency: b.dependency, Database: b.queue.database, RESP3: w.session.resp3, Key: b.queue.key}
	body := q.AppendHead(w.wave.body[:0])

	i := b.queue.head
	for range b.steps {
		body = buffers.Append(body, w.steps[i].call)
		i = w.steps[i].next
	}
	w.wave.body = body
	return body
}

// beginRound begins a round of n requests in the inbox.
func (w *worker) beginRound(n int) {
	w.wave.firstID = w.Inbox.BeginRound(n)
	w.wave.deadline = w.gateway.cfg.Requests.Now().Add(requestTimeout)
}

// submit sends request i of the inbox's round.
func (w *worker) submit(i int, kind wire.Kind, d *record.Digest, body []byte) {
	v := &w.wave
	q := &v.request
	*q = txn.Request{Kind: kind, FromGateway: true, Deadline: v.deadline}
	q.From = txn.RequestSource{Conn: &w.Inbox, ID: v.firstID + uint64(i)}
	q.Request = wire.Request{Digest: *d, DeadlineMS: uint32(requestTimeout.Milliseconds()), TTL: wire.TTLNever, Body: body}
	if kind == wire.KindGet && !v.batches[i].uses {
		q.TTL = wire.TTLKeep // see wire.Request.IsUse
	}
	if kind == wire.KindGet && body != nil {
		q.Selection = wire.SelectRedis
	}
	w.gateway.node.Submit(q)
}

// awaitReplies waits for the n replies of the inbox's round. A request without a reply is in doubt.
func (w *worker) awaitReplies(n int) error {
	if !w.Inbox.Wait(requestTimeout+timeoutGrace, w.gateway.Done()) {
		for i := range n {
			w.Inbox.Replied(w.wave.firstID+uint64(i), &wire.Reply{Status: wire.StatusInDoubt})
		}
	}

	if w.gateway.IsClosing() {
		return net.ErrClosed
	}
	return nil
}

// finishWave waits for the requests in flight, and finishes their steps unless they must be repeated.
func (w *worker) finishWave() error {
	v := &w.wave
	writes := false
	w.session.waveSize = min(w.session.waveSize*3/2+1, maxWaveSteps)
	if len(v.batches) > 0 {
		if err := w.awaitReplies(len(v.batches)); err != nil {
			return err
		}

		// Replies are sent in order, so only the first batch decides whether the pipeline has made progress.
		if s := w.Inbox.Reply(0).Status; s.HasValue() || s == wire.StatusNotFound {
			v.retry = retryTimer{}
		}
		var nowMS int64
		accepted := len(v.batches)
		for i := range v.batches {
			if retry := w.finishBatch(&v.batches[i], w.Inbox.Reply(i), &nowMS); retry {
				v.mustPause = v.mustPause || i == 0
				accepted--
				w.session.waveSize = max(accepted, 1)
			}
			writes = writes || v.batches[i].writes
		}
		v.batches = v.batches[:0]
	}

	if v.isSampled && !v.mustPause {
		w.gateway.cfg.Requests.RecordLatency(v.sampledAt, writes)
		v.isSampled = false
	}
	return nil
}

// finishBatch handles the node's reply to a batch, and reports whether it was a temporary failure.
func (w *worker) finishBatch(b *batch, r *wire.Reply, nowMS *int64) (retry bool) {
	switch s := r.Status; {
	case b.deferred: // its steps stay queued for a later wave
	case b.isGet() && isRecordOrMiss(s):
		w.read(b, r, nowMS)
	case s == wire.StatusExecuted:
		w.copyReadReplies(b, r.Bins)
	case s == wire.StatusOK:
		w.copyReplies(b, r.Bins)
	case s == wire.StatusInDoubt && b.writes:
		w.fail(b, errInDoubt)
	case MayRepeat(s, b.writes):
		if w.mayRetry(&w.wave.retry, r) {
			return true
		}
		w.fail(b, errorOf(r, errUnavailable))
	case b.merged: // repeat the commands one by one, to find the one that was rejected
		b.queue.unmerged = true
	case s == wire.StatusTooBig:
		w.fail(b, redis.ErrTooLarge)
	case s == wire.StatusStopWrites:
		w.fail(b, errFull)
	default:
		w.fail(b, errorf("ERR the node rejected the command: %v", s))
	}
	return false
}

// errorOf returns errOverloaded if r is such a rejection, and otherwise the other error.
func errorOf(r *wire.Reply, other resp.Error) resp.Error {
	if r.Status == wire.StatusBusy {
		return errOverloaded
	}
	return other
}

// MayRepeat reports whether a request failed temporarily and had no effect, so that the gateway sends it again.
func MayRepeat(s wire.Status, writes bool) bool {
	if s == wire.StatusInDoubt {
		return !writes
	}
	return s.Retryable() || s == wire.StatusTimeout
}

// read runs a batch of reads on the result of a get. It leaves the rest for later once their replies grow large.
// The reads of a wave share *nowMS, which the first that needs the time sets.
func (w *worker) read(b *batch, r *wire.Reply, nowMS *int64) {
	if !w.mayReplyWith(len(r.Bins)) {
		return
	}
	if *nowMS == 0 && r.Expiry != 0 {
		*nowMS = w.gateway.node.NowMS()
	}

	q := b.queue
	found := r.Status == wire.StatusOK
	if b.isHeader && found && !b.reads.IsInHeader(r.Expiry, *nowMS) {
		q.needsBody = true
		return
	}

	expired := w.executor.Load(redis.Stored{Exists: found, Bins: r.Bins}, *nowMS)
	if expired && w.gateway.node.IsStrong() {
		q.onMaster = true // the master must delete the key, or a node with a slower clock could still return it
		return
	}

	lookups := &w.gateway.misses
	if found && !expired {
		lookups = &w.gateway.hits
	}

	for range b.steps {
		s := &w.steps[q.head]
		out := w.replyWriter()
		if len(r.Bins) >= inflight.LargeRequestBytes && s.command.ReturnsValue {
			out.Buf = buffers.Grow(out.Buf, len(r.Bins))
		}
		if w.heldReplyBytes > redis.MaxReplyBytes && s.transactionID != 0 {
			out.Error(redis.ErrLongReply)
		} else {
			w.executor.Run(&out, s.call)
		}
		w.finishHead(q, out)

		if s.command.HasKeys() {
			lookups.Add(w.Conn.Stripe, 1)
		}
		if w.heldReplyBytes >= gateway.FlushThreshold && s.transactionID == 0 {
			return
		}
	}
}

// copyReadReplies finishes a batch of reads that the master has run on an existing key.
func (w *worker) copyReadReplies(b *batch, response []byte) {
	if !w.mayReplyWith(len(response)) {
		return
	}
	for i, n := b.queue.head, 0; n < b.steps; i, n = w.steps[i].next, n+1 {
		if w.steps[i].command.HasKeys() {
			w.gateway.hits.Add(w.Conn.Stripe, 1)
		}
	}
	w.copyReplies(b, response)
}

// copyReplies finishes a batch with the master's response.
func (w *worker) copyReplies(b *batch, response []byte) {
	for range b.steps {
		reply, rest, ok := redis.CutSized(response)
		response = rest

		out := w.replyWriter()
		out.Buf = append(out.Buf, reply...)
		if !ok {
			out.Error(errInDoubt)
		}
		w.finishHead(b.queue, out)
	}
}

func (w *worker) fail(b *batch, err resp.Error) {
	for range b.steps {
		out := w.replyWriter()
		out.Error(err)
		w.finishHead(b.queue, out)
	}
}
