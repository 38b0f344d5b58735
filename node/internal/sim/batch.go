package sim

import (
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// chunk is what one frame of a batch or scan carries. done gets the answer, or nil if
// none will come.
type chunk struct{ done func(r *wire.Reply) }

// submitTo sends a raw payload to one node, once; false: it is not connected.
func (c *Client) submitTo(r *remote, kind wire.Kind, payload []byte, deadline cluster.Instant, done func(r *wire.Reply)) bool {
	l := r.link
	if !l.carries(int(payload[0])) {
		return false
	}
	x := &call{Op: route.NewOp(route.Nature{Kind: kind, Strong: c.d.cfg.Spaces[payload[0]].Strong}, deadline), kind: kind, chunk: &chunk{done}, start: c.d.W.now}
	x.Once = true
	c.expireAt(deadline, x)
	l.carry(x, payload)
	return true
}

// batch is a batch call: package route's, sent in rounds.
type batch struct {
	route.Batch
	c        *Client
	kind     wire.Kind
	keys     []*key
	acts     []*act
	bodies   [][]byte
	out      int // chunks under way
	pauses   uint8
	deadline cluster.Instant
	done     func()
}

// Batch reads or writes many records of one namespace; done is called when the
// fate of each is known.
func (c *Client) Batch(kind wire.Kind, keys []*key, done func()) {
	b := &batch{Batch: route.NewBatch(kind, len(keys)), c: c, kind: kind, keys: keys, deadline: c.d.W.now.Add(opTimeout), done: done}
	verb := verbGet
	if kind == wire.KindBatchPut {
		verb = verbPut
	}
	for i, k := range keys {
		a := c.d.newAct(k, verb)
		b.acts, b.bodies = append(b.acts, a), append(b.bodies, a.body(c.pad()))
		b.Add(i)
	}
	c.running++
	b.run()
}

// run sends a round, or ends.
func (b *batch) run() {
	w := b.c.d.W
	if len(b.Left()) == 0 || w.now >= b.deadline {
		for _, i := range b.Left() {
			outcome, _ := b.GivenUp(i)
			b.settle(i, outcome, &wire.Reply{})
		}
		if len(b.Left()) == 0 {
			b.c.d.Stats.Batches++
		}
		b.c.running--
		b.done()
		return
	}
	chunks := b.Split(func(i int) cluster.NodeID { return b.c.master(b.keys[i]) }, func(i int) int { return len(b.bodies[i]) })
	b.out = len(chunks) + 1
	for _, c := range chunks {
		if !b.c.submitTo(b.c.nodes[c.To], b.kind, b.encode(c.Items), b.deadline, func(r *wire.Reply) { b.absorb(c, r) }) {
			b.Unanswered(c, wire.StatusUnavailable, false)
			b.back()
		}
	}
	b.back()
}

func (b *batch) encode(items []int) []byte {
	now := b.c.d.W.now
	q := wire.Batch{Namespace: uint8(b.keys[0].space), View: b.c.atlas.Map().View.Tag(), SentMS: uint32(time.Duration(now).Milliseconds()),
		DeadlineMS: wire.Patience(b.deadline.Sub(now)), TTL: wire.TTLNever}
	for _, i := range items {
		q.Items = append(q.Items, wire.BatchItem{Digest: b.keys[i].digest, Body: b.bodies[i]})
	}
	return q.Append(nil, b.kind == wire.KindBatchPut)
}

// absorb takes in the answer to a chunk; nil: none will come.
func (b *batch) absorb(c *route.Chunk, r *wire.Reply) {
	strong := b.c.d.strong(b.keys[0])
	if r == nil && strong && b.kind == wire.KindBatchPut {
		b.Ended(c, wire.StatusInDoubt, b.settle)
		b.back()
		return
	}
	if r == nil {
		for _, i := range c.Items {
			b.acts[i].unsure++
		}
		b.Unanswered(c, wire.StatusUnavailable, true)
		b.back()
		return
	}
	if r.Status.Retryable() { // the node does not have the namespace
		b.Unanswered(c, r.Status, false)
		b.back()
		return
	}
	before := len(b.Left())
	b.Answered(c, r.Bins, b.settle)
	for _, i := range b.Left()[before:] {
		if _, last := b.GivenUp(i); last == wire.StatusNotMaster && !strong {
			b.acts[i].unsure++
		}
	}
	b.back()
}

// back notes that a chunk is back. The next round begins when all are.
func (b *batch) back() {
	if b.out--; b.out > 0 {
		return
	}
	if len(b.Left()) == 0 {
		b.run()
		return
	}
	b.c.d.W.After(route.Backoff(b.pauses), b.run)
	b.pauses++
}

// settle gives an item its fate.
func (b *batch) settle(i int, outcome wire.Status, r *wire.Reply) {
	if b.c.d.acted(b.acts[i], outcome, r) {
		b.c.Failed++
	}
}
