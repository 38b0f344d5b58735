package sim

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// Mix is the shares of the acts that workers do; the rest are gets.
type Mix struct {
	Header, Put, Delete, Touch, Add float64
	Batch, Scan                     float64
	Check                           float64 // of the writes that ask for the generation seen last
	Mortal                          float64 // of the puts and touches that give the record a time to live
	TTL                             uint32  // which is this many seconds at most
}

// batchMost bounds the records of one batch of the load.
const batchMost = 12

// doubtMost is how many writes of a record may be in doubt before it is only read. Each
// may have had its effect at any time since, and doubles the time of the search for an
// order: a dozen take minutes.
const doubtMost = 8

// mixed does one operation of the client's mix; done is called when it ended.
func (c *Client) mixed(k *key, done func()) {
	m := c.Load.Mix
	if k.doubts() >= doubtMost {
		c.Act(k, c.d.newAct(k, verbGet), done)
		return
	}
	x := c.rand.Float64()
	pick := func(share float64) bool {
		x -= share
		return x < 0
	}
	switch {
	case pick(m.Header):
		c.Act(k, c.d.newAct(k, verbHeader), done)
	case pick(m.Put):
		c.write(k, verbPut, done)
	case pick(m.Delete):
		c.write(k, verbDelete, done)
	case pick(m.Touch):
		c.write(k, verbTouch, done)
	case pick(m.Add):
		c.write(k, verbAdd, done)
	case pick(m.Batch):
		c.batch(k, done)
	case pick(m.Scan):
		c.Scan(k.space, k.slot, 1+c.rand.IntN(16), done)
	default:
		c.Act(k, c.d.newAct(k, verbGet), done)
	}
}

// doubts counts the acts on a key that ended in doubt.
func (k *key) doubts() int {
	for ; k.counted < len(k.acts) && k.acts[k.counted].end != cluster.Never; k.counted++ {
		if k.acts[k.counted].fate == fateDoubt {
			k.inDoubt++
		}
	}
	n := k.inDoubt
	for _, a := range k.acts[k.counted:] { // behind one that has not ended
		if a.fate == fateDoubt && a.end != cluster.Never {
			n++
		}
	}
	return n
}

// write does a single write of the mix.
func (c *Client) write(k *key, v verb, done func()) {
	m := c.Load.Mix
	a := c.d.newAct(k, v)
	a.delta = 1 + c.rand.Int64N(1000)
	if v == verbAdd {
		a.ttl = wire.TTLKeep
	}
	if v != verbTouch && c.rand.Float64() < m.Check {
		a.check, a.gen = true, k.gen
	}
	if v != verbDelete && c.rand.Float64() < m.Mortal {
		a.ttl = 1 + c.rand.Uint32N(m.TTL)
	}
	c.Act(k, a, func() {
		if a.fate != fateDoubt {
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
	for range c.rand.IntN(batchMost) {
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

// FillActs puts every key once, and waits until all are acknowledged.
func (d *Data) FillActs(c *Client) error { return d.doAll(c, verbPut, d.keys) }

// doAll does the same with each key once, and waits until all of it is
// acknowledged.
func (d *Data) doAll(c *Client, v verb, keys []*key) error {
	return d.each(keys, 40*opTimeout, func(k *key, ended func(ok bool)) {
		a := d.newAct(k, v)
		c.Act(k, a, func() { ended(a.fate == fateDone || a.fate == fateAbsent) })
	})
}

// ReadActs is ReadAll by acts.
func (d *Data) ReadActs(c *Client) error {
	return d.readAll(c, func(k *key, done func()) { c.Act(k, d.newAct(k, verbGet), done) })
}
