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
	Check                           float64 // the fraction of writes that check the last observed generation
	Mortal                          float64 // the fraction of puts, touches and adds that set a time to live
	TTL                             uint32  // the longest such time in seconds
}

// maxBatchKeys bounds the records of one batch of the load.
const maxBatchKeys = 12

// maxInDoubt is the number of in-doubt writes after which a record is only read. Each may have
// taken effect at any later time, and so doubles the time of the linearizability check. A dozen
// take minutes.
const maxInDoubt = 8

// runMixed runs one operation of the client's mix, and calls done when it has ended.
func (c *Client) runMixed(k *key, done func()) {
	m := c.Load.Mix
	if k.countInDoubt() >= maxInDoubt {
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
		c.write(k, opPut, done)
	case pick(m.Delete):
		c.write(k, opDelete, done)
	case pick(m.Touch):
		c.write(k, opTouch, done)
	case pick(m.Add):
		c.write(k, opAdd, done)
	case pick(m.Batch):
		c.batch(k, done)
	case pick(m.Scan):
		c.Scan(k.space, k.slot, 1+c.rand.IntN(16), done)
	default:
		c.Execute(k, c.d.newOperation(k, opGet), done)
	}
}

// countInDoubt counts the operations on a key that ended in doubt.
func (k *key) countInDoubt() int {
	for ; k.counted < len(k.operations) && k.operations[k.counted].end != cluster.Never; k.counted++ {
		if k.operations[k.counted].outcome == outcomeInDoubt {
			k.inDoubt++
		}
	}
	n := k.inDoubt
	for _, a := range k.operations[k.counted:] { // these follow an operation that has not ended
		if a.outcome == outcomeInDoubt && a.end != cluster.Never {
			n++
		}
	}
	return n
}

// write does a single write of the mix.
func (c *Client) write(k *key, v opKind, done func()) {
	m := c.Load.Mix
	a := c.d.newOperation(k, v)
	a.delta = 1 + c.rand.Int64N(1000)
	if v == opAdd {
		a.ttl = wire.TTLKeep
	}
	if v != opTouch && c.rand.Float64() < m.Check {
		a.check, a.gen = true, k.gen
	}
	if v != opDelete && c.rand.Float64() < m.Mortal {
		a.ttl = 1 + c.rand.Uint32N(m.TTL)
	}
	c.Execute(k, a, func() {
		if a.outcome != outcomeInDoubt {
			k.gen = a.saw.gen
		}
		done()
	})
}

// batch reads or writes some keys of k's namespace, k among them.
func (c *Client) batch(k *key, done func()) {
	kind := wire.KindBatchGet
	if c.rand.IntN(3) == 0 {
		kind = wire.KindBatchPut
	}
	keys := []*key{k}
	for range c.rand.IntN(maxBatchKeys) {
		o := c.d.keys[c.rand.IntN(len(c.d.keys))]
		if o.space == k.space && !slices.Contains(keys, o) {
			keys = append(keys, o)
		}
	}
	c.Batch(kind, keys, done)
}

// padDefault is how long a put's padding is at most, in bytes.
const padDefault = 64

func (c *Client) pad() int {
	if c.Load.Pad > 0 {
		return c.Load.Pad - c.rand.IntN(padDefault)
	}
	return c.rand.IntN(padDefault)
}

// FillRecorded puts every key once, and waits until all are acknowledged.
func (d *Data) FillRecorded(c *Client) error { return d.doAll(c, opPut, d.keys) }

// doAll runs one operation on each key, and retries until all have succeeded.
func (d *Data) doAll(c *Client, v opKind, keys []*key) error {
	return d.retryEach(keys, 40*opTimeout, func(k *key, ended func(ok bool)) {
		a := d.newOperation(k, v)
		c.Execute(k, a, func() { ended(a.outcome == outcomeDone || a.outcome == outcomeNotFound) })
	})
}

// ReadAllRecorded is ReadAll with the reads recorded as operations.
func (d *Data) ReadAllRecorded(c *Client) error {
	return d.readAll(c, func(k *key, done func()) { c.Execute(k, d.newOperation(k, opGet), done) })
}
