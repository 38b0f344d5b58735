package sim

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// Mix gives the fraction of each kind of operation. The rest are gets.
type Mix struct {
	Header, Put, Delete, Touch, Add float64
	Batch, Scan                     float64
	CheckGeneration                 float64 // the fraction of writes that check the last observed generation
	WithTTL                         float64 // the fraction of puts, touches and adds that set a time to live
	TTL                             uint32  // the longest TTL in seconds
}

// maxBatchKeys is the largest number of keys in a generated batch.
const maxBatchKeys = 12

// maxInDoubtWritesPerKey is the number of in-doubt writes after which clients only read a key. An in-doubt
// write may take effect at any later time, so each such write doubles the cost of the linearizability check.
// With a dozen, the check takes minutes.
const maxInDoubtWritesPerKey = 8

// runMixed runs one operation of the client's mix, and calls done when it has ended.
func (c *Client) runMixed(k *testKey, done func()) {
	m := c.Workload.Mix
	if k.countInDoubt() >= maxInDoubtWritesPerKey {
		c.Execute(k, c.d.newOperation(k, opGet), done)
		return
	}
	x := c.rand.Float64()
	pick := func(share float64) bool {
		x -= share
		return x < 0
	}
	switch {
	case pick(m.Header):
		c.Execute(k, c.d.newOperation(k, opHeader), done)
	case pick(m.Put):
		c.runMixedWrite(k, opPut, done)
	case pick(m.Delete):
		c.runMixedWrite(k, opDelete, done)
	case pick(m.Touch):
		c.runMixedWrite(k, opTouch, done)
	case pick(m.Add):
		c.runMixedWrite(k, opAdd, done)
	case pick(m.Batch):
		c.runMixedBatch(k, done)
	case pick(m.Scan):
		c.Scan(k.namespaceIndex, k.partitionSlot, 1+c.rand.IntN(16), done)
	default:
		c.Execute(k, c.d.newOperation(k, opGet), done)
	}
}

// countInDoubt counts the operations on a key that ended in doubt.
func (k *testKey) countInDoubt() int {
	for ; k.endedPrefixLen < len(k.operations) && k.operations[k.endedPrefixLen].end != cluster.Never; k.endedPrefixLen++ {
		if k.operations[k.endedPrefixLen].outcome == outcomeInDoubt {
			k.inDoubtInPrefix++
		}
	}
	n := k.inDoubtInPrefix
	for _, a := range k.operations[k.endedPrefixLen:] { // not cached, because some of these operations are still running
		if a.outcome == outcomeInDoubt && a.end != cluster.Never {
			n++
		}
	}
	return n
}

// runMixedWrite runs one write of kind v. It adds a generation check and a TTL with the probabilities given in Workload.Mix.
func (c *Client) runMixedWrite(k *testKey, v opKind, done func()) {
	m := c.Workload.Mix
	a := c.d.newOperation(k, v)
	a.delta = 1 + c.rand.Int64N(1000)
	if v == opAdd {
		a.ttl = wire.TTLKeep
	}
	if v != opTouch && c.rand.Float64() < m.CheckGeneration {
		a.checkGen, a.expectedGen = true, k.lastSeenGen
	}
	if v != opDelete && c.rand.Float64() < m.WithTTL {
		a.ttl = 1 + c.rand.Uint32N(m.TTL)
	}
	c.Execute(k, a, func() {
		if a.outcome != outcomeInDoubt {
			k.lastSeenGen = a.observed.gen
		}
		done()
	})
}

// runMixedBatch reads or writes some keys of k's namespace, k among them.
func (c *Client) runMixedBatch(k *testKey, done func()) {
	kind := wire.KindBatchGet
	if c.rand.IntN(3) == 0 {
		kind = wire.KindBatchPut
	}
	keys := []*testKey{k}
	for range c.rand.IntN(maxBatchKeys) {
		o := c.d.keys[c.rand.IntN(len(c.d.keys))]
		if o.namespaceIndex == k.namespaceIndex && !slices.Contains(keys, o) {
			keys = append(keys, o)
		}
	}
	c.Batch(kind, keys, done)
}

// maxRandomPadding bounds the random part of a put's padding, in bytes.
const maxRandomPadding = 64

func (c *Client) randomPadding() int {
	if c.Workload.PaddingBytes > 0 {
		return c.Workload.PaddingBytes - c.rand.IntN(maxRandomPadding)
	}
	return c.d.cfg.MinPaddingBytes + c.rand.IntN(maxRandomPadding)
}

// WriteAllKeysRecorded is like WriteAllKeys, but records the puts for the linearizability check.
func (d *DataPlane) WriteAllKeysRecorded(c *Client) error { return d.runOnAllKeys(c, opPut, d.keys) }

// runOnAllKeys runs one operation on each key, and retries until all have succeeded.
func (d *DataPlane) runOnAllKeys(c *Client, v opKind, keys []*testKey) error {
	return d.retryForEachKey(keys, 40*opTimeout, func(k *testKey, ended func(ok bool)) {
		a := d.newOperation(k, v)
		c.Execute(k, a, func() { ended(a.outcome == outcomeDone || a.outcome == outcomeNotFound) })
	})
}

// ReadAllRecorded is like ReadAll, but records the reads for the linearizability check.
func (d *DataPlane) ReadAllRecorded(c *Client) error {
	return d.readAll(c, func(k *testKey, done func()) { c.Execute(k, d.newOperation(k, opGet), done) })
}
