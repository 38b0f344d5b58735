package sim

import (
	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// requestChunk is one frame of a batch or scan. onReply receives the reply, or nil if none will arrive.
type requestChunk struct{ onReply func(r *wire.Reply) }

// submitTo sends a raw payload to one node, without retries. The first byte of payload is an index in
// DataConfig.Namespaces. It returns false if the node is not connected.
func (c *Client) submitTo(r *remoteNode, kind wire.Kind, payload []byte, deadline cluster.Instant, done func(r *wire.Reply)) bool {
	l := r.link
	if !l.servesNamespace(int(payload[0])) {
		return false
	}
	nature := route.OpTraits{Kind: kind, Strong: !c.d.cfg.Namespaces[payload[0]].Available}
	x := &call{Op: route.NewOp(nature, deadline), kind: kind, chunk: &requestChunk{done}, body: payload, start: c.d.World.now}
	x.CallerRetries = true
	c.scheduleTimeout(deadline, x)
	l.admit(x)
	return true
}

// batch sends a route.Batch in rounds. Each round retries the items that are still unresolved.
type batch struct {
	route.Batch
	c            *Client
	kind         wire.Kind
	keys         []*testKey
	operations   []*operation
	bodies       [][]byte
	inFlight     int // the number of chunks in flight
	backoffCount uint8
	deadline     cluster.Instant
	done         func()
}

// Batch reads or writes many records of one namespace, and calls done when all outcomes are known.
func (c *Client) Batch(kind wire.Kind, keys []*testKey, done func()) {
	b := &batch{
		Batch:    route.NewBatch(kind, len(keys)),
		c:        c,
		kind:     kind,
		keys:     keys,
		deadline: c.d.World.now.Add(opTimeout),
		done:     done,
	}
	op := opGet
	if kind == wire.KindBatchPut {
		op = opPut
	}
	for i, k := range keys {
		a := c.d.newOperation(k, op)
		b.operations, b.bodies = append(b.operations, a), append(b.bodies, a.body(c.randomPadding()))
		b.Add(i)
	}
	c.unfinishedOps++
	b.sendRound()
}

// sendRound sends the next round, or finishes the batch.
func (b *batch) sendRound() {
	w := b.c.d.World
	if len(b.Remaining()) == 0 || w.now >= b.deadline {
		for _, i := range b.Remaining() {
			outcome, _ := b.UnfinishedOutcome(i)
			b.recordItem(i, outcome, &wire.Reply{})
		}
		if len(b.Remaining()) == 0 {
			b.c.d.Stats.Batches++
		}
		b.c.unfinishedOps--
		b.done()
		return
	}

	masterOf := func(i int) cluster.NodeID { return b.c.masterOfKey(b.keys[i]) }
	chunks := b.Split(masterOf, func(i int) int { return len(b.bodies[i]) })

	// The extra count keeps the round from ending inside the loop. The finishChunk after the loop removes it.
	b.inFlight = len(chunks) + 1
	for _, c := range chunks {
		onReply := func(r *wire.Reply) { b.handleReply(c, r) }
		if !b.c.submitTo(b.c.nodes[c.To], b.kind, b.encode(c.Items), b.deadline, onReply) {
			b.RequeueChunk(c, wire.StatusUnavailable, false)
			b.finishChunk()
		}
	}
	b.finishChunk()
}

func (b *batch) encode(items []int) []byte {
	q := wire.Batch{Namespace: uint8(b.keys[0].namespaceIndex), TTL: wire.TTLNever} // Client.encode sets the other fields
	for _, i := range items {
		q.Items = append(q.Items, wire.BatchItem{Digest: b.keys[i].digest, Body: b.bodies[i]})
	}
	return q.Append(nil, b.kind == wire.KindBatchPut)
}

// handleReply handles the reply to a chunk. r is nil if no reply will arrive.
func (b *batch) handleReply(c *route.Chunk, r *wire.Reply) {
	strong := b.c.d.isStrong(b.keys[0])
	switch {
	case r == nil && strong && b.kind == wire.KindBatchPut: // a repeated write could be applied twice
		b.FinishChunk(c, wire.StatusInDoubt, b.recordItem)
	case r == nil:
		for _, i := range c.Items {
			b.operations[i].inDoubtAttempts++
		}
		b.RequeueChunk(c, wire.StatusUnavailable, true)
	case r.Status == wire.StatusStrong && b.c.d.converts:
		b.c.d.cfg.Namespaces[b.keys[0].namespaceIndex].Available = false
		b.RequeueChunk(c, r.Status, false)
	case r.Status == wire.StatusBusy:
		b.FinishChunk(c, r.Status, b.recordItem)
	case isRetryableOrTimeout(r.Status): // the node does not have the namespace, or the chunk was not sent
		b.RequeueChunk(c, r.Status, false)
	default:
		before := len(b.Remaining())
		retry := func(r *wire.Reply) route.Step {
			if l := b.c.nodes[c.To].link; l != nil {
				return l.window.Retry(b.c.d.World.now, new(route.Op), r)
			}
			return route.Park
		}
		b.HandleResponse(c, r.Bins, retry, b.recordItem)

		// In an AP namespace, StatusNotMaster is also the reply to a write that was applied and then superseded.
		for _, i := range b.Remaining()[before:] {
			if _, last := b.UnfinishedOutcome(i); last == wire.StatusNotMaster && !strong {
				b.operations[i].inDoubtAttempts++
			}
		}
	}

	b.finishChunk()
}

// finishChunk records that a chunk has finished. After the last chunk of a round, it starts the next round.
func (b *batch) finishChunk() {
	b.inFlight--
	if b.inFlight > 0 {
		return
	}
	if len(b.Remaining()) == 0 {
		b.sendRound()
		return
	}
	b.c.d.World.After(route.Backoff(b.backoffCount), b.sendRound)
	b.backoffCount++
}

func (b *batch) recordItem(i int, outcome wire.Status, r *wire.Reply) {
	if b.c.d.recordOutcome(b.operations[i], outcome, r) {
		b.c.countFailure(b.operations[i].start, outcome)
	}
}
