package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// ErrOption is returned for an option that is not valid for the call.
var ErrOption = errors.New("client: option is not valid for this call")

// Result is the outcome of one record of a batch.
type Result struct {
	Record Record // set by BatchGet
	Err    error  // nil, or one of the package's Err variables
}

// KeyBins is a record to write with BatchPut.
type KeyBins struct {
	Key  Key
	Bins []record.Bin
}

// BatchGet reads many records, with one request per node. The results are in the order of keys,
// and each has its own error. The returned error is non-nil only if no request was attempted.
func (c *Client) BatchGet(ctx context.Context, keys []Key, opts ...Option) ([]Result, error) {
	b, err := c.newBatch(ctx, wire.KindBatchGet, len(keys), opts)
	if err != nil {
		return nil, &OpError{Op: "batch get", Status: wire.StatusBadRequest, Err: err}
	}
	defer b.free()

	for i := range keys {
		k := &keys[i]
		r := &b.results[i].Record
		b.add(i, k.digestInto(&b.digests[i]))
		r.Digest = b.digests[i]
		r.Set = k.Set
		r.Key = k.Value
	}
	b.run(ctx)

	for i := range b.results {
		if r := &b.results[i]; r.Err == ErrTooBig { // too big for the reply to a batch
			r.Record, r.Err = c.Get(ctx, keys[i], opts...)
			r.Record.Digest = b.digests[i]
			r.Record.Set = keys[i].Set
			r.Record.Key = keys[i].Value
		}
	}
	return b.results, nil
}

// BatchPut writes many records as Put does, with one request per node. The batch is not atomic.
// The results are as for BatchGet. WithGeneration is not valid for a batch.
func (c *Client) BatchPut(ctx context.Context, records []KeyBins, opts ...Option) ([]Result, error) {
	b, err := c.newBatch(ctx, wire.KindBatchPut, len(records), opts)
	if err != nil {
		return nil, &OpError{Op: "batch put", Status: wire.StatusBadRequest, Err: err}
	}
	defer b.free()
	for i := range records {
		k := &records[i].Key
		err := k.digestInto(&b.digests[i])
		if err == nil {
			b.bodies, err = record.AppendBody(b.bodies, k.Set, storedKey(k, &b.options), records[i].Bins)
		}
		b.offsets = append(b.offsets, len(b.bodies))
		b.add(i, translateLimitError(err))
	}
	b.run(ctx)
	return b.results, nil
}

// batchBuffers holds the scratch buffers of a batch, which can be reused after the call returns.
type batchBuffers struct {
	digests []record.Digest
	bodies  []byte // the encoded records of a BatchPut, back to back
	offsets []int  // record i is bodies[offsets[i]:offsets[i+1]]
	payload []byte // the chunk being sent; the link copies it, and a chunk is never sent twice
}

// maxPooledBatch limits the bytes that a pooled batchBuffers keeps.
const maxPooledBatch = 1 << 20

// free returns the batch's buffers to the client's pool.
func (b *batch) free() {
	if cap(b.bodies)+cap(b.payload)+cap(b.digests)*len(record.Digest{}) <= maxPooledBatch {
		b.client.batchPool.Put(b.batchBuffers)
	}
}

// body returns the encoded record of item i, or nil in a BatchGet.
func (b *batch) body(i int) []byte {
	if b.kind != wire.KindBatchPut {
		return nil
	}
	return b.bodies[b.offsets[i]:b.offsets[i+1]]
}

// batch is the state of one BatchGet or BatchPut.
type batch struct {
	*batchBuffers
	client      *Client
	kind        wire.Kind
	options     callOptions
	namespace   uint8
	deadline    cluster.Instant
	results     []Result
	route       route.Batch
	stages      stageTotals
	readsNearby bool // this round reads from replicas in Config.ReadZone; later rounds go to masters
}

// chunk is the part of a batch that one frame carries.
type chunk struct {
	*route.Chunk
	node      *node
	call      Call
	reply     []byte
	completed bool
}

func (c *Client) newBatch(ctx context.Context, kind wire.Kind, n int, opts []Option) (*batch, error) {
	b := &batch{client: c, kind: kind, options: c.resolveOptions(opts)}
	var err error
	if b.namespace, err = c.NamespaceIndex(b.options.namespace); err != nil {
		return nil, err
	}
	if b.options.checkGen {
		return nil, ErrOption
	}
	if err := checkTTL(kind, b.options.ttl); err != nil {
		return nil, err
	}
	timeout, err := c.callTimeout(ctx)
	if err != nil {
		return nil, err
	}
	now := c.Now()
	b.deadline = now.Add(timeout)
	b.stages.begin(b.options.stages, now)
	b.batchBuffers = c.batchPool.Get().(*batchBuffers)
	b.digests = append(b.digests[:0], make([]record.Digest, n)...)
	b.bodies = b.bodies[:0]
	b.offsets = append(b.offsets[:0], 0)
	b.results = make([]Result, n)
	b.route = route.NewBatch(kind, n)
	b.readsNearby = kind == wire.KindBatchGet && !c.cfg.ReadZone.IsZero()
	return b, nil
}

// add queues item i for sending, or records its error.
func (b *batch) add(i int, err error) {
	if err != nil {
		b.results[i].Err = err
		return
	}
	b.route.Add(i)
}

// run sends the items that have no result yet, in rounds, until every item has one.
func (b *batch) run(ctx context.Context) {
	pause := backoff{}
	defer b.stages.report(b.options.stages)
	for len(b.route.Remaining()) > 0 {
		if b.client.closing.Load() || ctx.Err() != nil || b.client.Now() >= b.deadline {
			b.failRemaining(causeOf(ctx))
			return
		}
		r := b.client.routes.Load()
		b.send(ctx, b.splitIntoChunks(r))
		if b.readsNearby {
			b.readsNearby = false
		} else if len(b.route.Remaining()) > 0 {
			pause.wait(ctx, b.client, r, b.deadline)
		}
	}
}

// splitIntoChunks groups the items that have a connected master into chunks.
func (b *batch) splitIntoChunks(r *routes) []*chunk {
	var replicas []*node // the nodes that get an item as a replica
	master := func(i int) *node {
		if b.readsNearby {
			if n := b.client.nearbyReplica(r, b.kind, b.namespace, b.digests[i].Partition()); n != nil {
				if !slices.Contains(replicas, n) {
					replicas = append(replicas, n)
				}
				return n
			}
		}
		return r.master(b.namespace, b.digests[i].Partition())
	}

	// The ID zero leaves an item for the next round.
	connectedMaster := func(i int) cluster.NodeID {
		if n := master(i); n != nil && n.conn.Load() != nil {
			return n.id
		}
		return 0
	}
	parts := b.route.Split(connectedMaster, func(i int) int { return len(b.body(i)) })

	all := make([]*chunk, len(parts))
	for i, c := range parts {
		at := slices.IndexFunc(r.nodes, func(n *node) bool { return n.id == c.To })
		all[i] = &chunk{Chunk: c, node: r.nodes[at]}
		if slices.Contains(replicas, r.nodes[at]) {
			all[i].call.flags = wire.FlagReplica
		}
	}
	return all
}

// send sends the chunks and processes their replies.
func (b *batch) send(ctx context.Context, chunks []*chunk) {
	done := make(chan *chunk, len(chunks)) // buffered for all chunks, so that Done never blocks
	waiting := 0
	for _, ch := range chunks {
		ch.call.Kind = b.kind
		ch.call.Namespace = b.namespace
		ch.call.rawPayload = b.encode(ch)
		b.stages.attach(&ch.call)
		ch.call.Done = func(call *Call) {
			ch.reply = bytes.Clone(call.Bins)
			done <- ch
		}

		err := b.client.submitTo(ch.node, &ch.call, b.deadline)
		ch.completed = err != nil // abandon must skip a chunk that is not in flight
		switch err {
		case nil:
			waiting++
		case ErrBusy, ErrTooBig:
			b.route.FinishChunk(ch.Chunk, statusOf(err), b.setResult)
		default:
			b.route.RequeueChunk(ch.Chunk, statusOf(err), false)
		}
	}

	var last *chunk
	for ; waiting > 0; waiting-- {
		select {
		case last = <-done:
			last.completed = true
			b.handleChunkResult(last)
		case <-ctx.Done():
			if ctx.Err() == context.DeadlineExceeded {
				last = <-done // the calls have the same deadline as ctx, so they are about to end
				b.handleChunkResult(last)
				continue
			}
			b.abandon(chunks)
			return
		}
	}

	// The chunks run in parallel, so the stages of the last one stand for the batch.
	if last != nil && last.call.Err == nil {
		b.stages.add(&last.call)
	}
}

// encode builds the payload of a chunk. The result is valid until the next call.
func (b *batch) encode(ch *chunk) []byte {
	q := wire.Batch{Namespace: b.namespace, TTL: b.options.ttl} // conn.appendFrame sets the other fields
	p := q.AppendHead(b.payload[:0], len(ch.Items))
	for _, i := range ch.Items {
		p = append(p, b.digests[i][:]...)
		if b.kind == wire.KindBatchPut {
			p = wire.AppendBytes(p, b.body(i))
		}
	}
	b.payload = p
	return p
}

// handleChunkResult processes the results of a chunk.
func (b *batch) handleChunkResult(ch *chunk) {
	switch st := ch.call.Status; {
	case ch.call.Err == nil:
		retry := func(r *wire.Reply) route.Step {
			if cn := ch.node.conn.Load(); cn != nil {
				return cn.retry(&ch.call, r, b.client.Now())
			}
			return route.Park
		}
		b.route.HandleResponse(ch.Chunk, ch.reply, retry, b.setResult)
	case st == wire.StatusStrong && !ch.call.op.Strong: // the next round uses the strong-consistency protocol
		b.route.RequeueChunk(ch.Chunk, st, false)
	case ch.call.op.Strong && ch.call.op.InDoubt: // the write may have been applied, so it must not be resent
		b.route.FinishChunk(ch.Chunk, wire.StatusInDoubt, b.setResult)
	case st.Retryable() && st != wire.StatusBusy:
		b.route.ReduceFrameSize()
		b.route.RequeueChunk(ch.Chunk, st, ch.call.op.InDoubt)
	default:
		b.route.FinishChunk(ch.Chunk, st, b.setResult)
	}
}

// abandon stops waiting for the chunks in flight, because the caller's context was cancelled. A node may
// still apply their writes, so those are in doubt.
func (b *batch) abandon(chunks []*chunk) {
	for _, ch := range chunks {
		if !ch.completed {
			b.route.RequeueChunk(ch.Chunk, wire.StatusOK, true)
		}
	}
}

// setResult sets the result of item i.
func (b *batch) setResult(i int, outcome wire.Status, r *wire.Reply) {
	if b.kind == wire.KindBatchGet {
		b.client.recordValueSize(b.namespace, r)
	}
	if outcome != wire.StatusOK {
		b.results[i].Err = errorOfStatus(outcome)
	}
	if r.Status == wire.StatusOK {
		rec := &b.results[i].Record
		rec.Generation = r.Generation
		rec.Expiry = r.Expiry
		rec.Bins = r.Bins
	}
}

// failRemaining fails the items that have no result yet, with an error derived from cause.
func (b *batch) failRemaining(cause error) {
	for _, i := range b.route.Remaining() {
		outcome, last := b.route.UnfinishedOutcome(i)
		switch {
		case outcome == wire.StatusInDoubt:
			b.results[i].Err = ErrInDoubt
		case b.client.closing.Load():
			b.results[i].Err = ErrClosed
		default:
			err := ErrTimeout
			if cause != nil {
				err = &contextError{cause, err}
			}
			b.results[i].Err = &OpError{Op: "batch", Status: outcome, Last: last, Err: err}
		}
	}
}

// submitTo sends an encoded batch or scan request to one node. On an error, nothing was sent.
func (c *Client) submitTo(n *node, call *Call, deadline cluster.Instant) error {
	cn := n.conn.Load()
	if cn == nil {
		return errNotConnected
	}
	now := c.Now()
	call.Deadline = max(deadline.Sub(now), time.Millisecond)
	c.resetCall(call)
	r := c.routes.Load()
	err := cn.send(call, now, false)

	// The timer may have rerouted the calls of n just before this one was added, so it must check again.
	if err == nil && (c.routes.Load() != r || n.leftAt.Load() != 0) {
		c.routesChanged.Store(true)
		c.wakeTimer()
	}
	return err
}

// backoff is the pause between the rounds of a batch or scan.
type backoff struct{ attempts uint8 }

// wait sleeps for an increasing time. It returns early if new routes replace r.
func (b *backoff) wait(ctx context.Context, c *Client, r *routes, deadline cluster.Instant) {
	d := route.Backoff(b.attempts)
	b.attempts++
	t := time.NewTimer(min(d, max(0, deadline.Sub(c.Now()))))
	defer t.Stop()
	select {
	case <-t.C:
	case <-r.replaced:
	case <-ctx.Done():
	case <-c.ctx.Done():
	}
}
