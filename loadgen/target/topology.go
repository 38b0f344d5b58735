package target

import (
	"bufio"
	"cmp"
	"context"
	"slices"
	"time"
)

// slotsEvery is the shortest interval between requests for the slot map.
const slotsEvery = 100 * time.Millisecond

// refresh updates the slot map of a cluster in the background. It queries the node at addr first,
// if there is one, and repeats for as long as requests wait for a node, because another node may
// take over. Behind Sentinels, which are polled anyway, it only resends the waiting requests.
func (c *redisCluster) refresh(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wanted = true; c.shards != nil || c.asking || c.life.Err() != nil {
		return
	}
	c.asking, c.wanted = true, false
	c.wg.Go(func() {
		for again := true; again; {
			if c.cfg.Sentinel == "" {
				c.learnFromAny(addr)
			}
			c.recall()
			open := c.pause(slotsEvery)
			waiting := c.recall()
			c.mu.Lock()
			again = open && (waiting || c.wanted)
			c.asking, c.wanted = again, false
			c.mu.Unlock()
		}
	})
}

// pause waits for d, and reports false if the target is closed first.
func (c *redisCluster) pause(d time.Duration) bool {
	select {
	case <-c.life.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// watchStalls refreshes the slot map while a node leaves requests unanswered. A node that hangs
// causes no error before the deadline of its requests, which may be long after its failover.
func (c *redisCluster) watchStalls() {
	for c.pause(slotsEvery) {
		var stalled []string
		for _, l := range c.openLanes() {
			stalled = l.appendStalled(stalled)
		}
		c.mu.Lock()
		c.stalled = stalled
		c.mu.Unlock()
		if len(stalled) > 0 {
			c.refresh("")
		}
	}
}

// appendStalled appends the nodes that have not responded to a request since the previous call.
func (l *clusterLane) appendStalled(addrs []string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, d := range l.doors {
		for _, p := range d.pipes {
			if p.stalled() {
				addrs = append(addrs, addr)
			}
		}
	}
	return addrs
}

func (c *redisCluster) openLanes() []*clusterLane {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.lanes)
}

// recall makes all lanes resend the requests that wait for former primaries. It reports whether
// any request still waits.
func (c *redisCluster) recall() (waiting bool) {
	for _, l := range c.openLanes() {
		waiting = l.recall(c.slots.Load()) || waiting
	}
	return waiting
}

// learnFromAny takes the slot map from the first node that responds. Stalled nodes come last,
// because each costs a timeout.
func (c *redisCluster) learnFromAny(first string) {
	c.mu.Lock()
	stalled := c.stalled
	c.mu.Unlock()
	m := c.slots.Load()
	sources := slices.Concat([]string{first, c.source}, m.nodes, m.replicas, c.cfg.Addrs)
	sources = slices.DeleteFunc(sources, func(a string) bool { return slices.Contains(stalled, a) })
	tried := map[string]bool{"": true}
	for _, addr := range append(sources, stalled...) {
		if !tried[addr] && c.learn(addr) == nil {
			c.source = addr
			return
		}
		tried[addr] = true
	}
}

// learn takes the slot map from one node.
func (c *redisCluster) learn(addr string) error {
	ctx, cancel := context.WithTimeout(c.life, openTimeout)
	defer cancel()
	s := c.node(addr)
	return s.ask(ctx, func(rw *bufio.ReadWriter) error {
		if err := s.codec().hello(rw); err != nil {
			return err
		}
		r, err := redisAsk(rw, "CLUSTER", "SLOTS")
		if err = cmp.Or(err, r.err); err != nil {
			return err
		}
		m, err := parseSlots(r, addr)
		if err == nil {
			c.slots.Store(m)
		}
		return err
	})
}
