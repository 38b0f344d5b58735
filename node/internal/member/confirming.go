package member

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// In a strong namespace, a response that reveals a record or its absence waits until a majority
// confirms that it is still in this node's View. The confirmation round starts after the request
// arrived. A later View would need one of the same voters, so it cannot have served any request
// before then. The argument does not depend on clocks.
//
// An acknowledged write needs no confirmation. Every replica that a later View could treat as
// complete has stored the write under this View.

const (
	confirmRetry = 20 * time.Millisecond // a round may be lost, so it is then resent to all voters
	maxConfirmed = 1 << 16               // waiting calls of hold; further calls are rejected
	maxHeldBytes = 128 << 20             // bytes of responses that wait for a majority or a device; more are rejected
	maxQuestions = 4                     // rounds in flight
	// One round in compareEvery goes to all voters. The following rounds go to those that responded
	// first.
	compareEvery = 64
)

// confirming delays a namespace's responses until a majority confirms the current View. Each round
// covers all requests received before it started. At most maxQuestions rounds are in flight.
type confirming struct {
	n       *Node
	space   uint8
	leased  bool          // the lease replaces confirmation; see SpaceConfig.Leased
	term    atomic.Uint64 // changes when a View opens and when it closes
	refused atomic.Uint64 // responses rejected
	bytes   atomic.Int64  // size of the responses that whenConfirmed is holding

	mu        sync.Mutex      // guards all below; a leaf lock
	view      cluster.ViewKey // zero: the namespace is closed
	roster    roster.Roster
	others    []cluster.NodeID // the other voters in the View, fastest first
	votes     bool             // this node's vote counts
	seq       uint64           // number of the last round; starts at random so that replies to an earlier process do not match
	questions []question       // in flight, oldest first
	next      []func(ok bool)  // responses that wait for the next round to start
	waiting   int              // number of responses in questions and next
	last      []cluster.NodeID // the voters that confirmed the last round
	counts    ConfirmStats
}

// question is one confirmation round in flight.
type question struct {
	seq         uint64
	asked, sent cluster.Instant // times of the first and the latest transmission
	yes         []cluster.NodeID
	answers     []func(ok bool) // responses that wait for this round
}

func (c *confirming) stats() ConfirmStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.counts
	s.Refused = c.refused.Load()
	return s
}

// open starts confirming responses in View v.
func (c *confirming) open(v cluster.ViewKey, r *roster.Roster, voters []cluster.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term.Add(1)
	c.view = v
	c.roster = *r
	c.votes = slices.Contains(voters, c.n.id)
	c.others = slices.DeleteFunc(slices.Clone(voters), func(n cluster.NodeID) bool { return n == c.n.id })
}

// close rejects all waiting responses, because the View may end.
func (c *confirming) close() {
	c.mu.Lock()
	c.term.Add(1)
	c.view = cluster.ViewKey{}
	list := c.takeLocked(len(c.questions))
	list = append(list, c.next...)
	c.next, c.waiting = nil, 0
	c.mu.Unlock()
	run(list, false)
}

// takeLocked removes the given number of oldest rounds and returns the responses that waited for
// them.
func (c *confirming) takeLocked(questions int) (list []func(bool)) {
	for i := range c.questions[:questions] {
		list = append(list, c.questions[i].answers...)
	}
	c.questions = slices.Delete(c.questions, 0, questions)
	c.waiting -= len(list)
	return list
}

func run(list []func(bool), ok bool) {
	for _, f := range list {
		f(ok)
	}
}

// hold calls send(true) when the View is confirmed, or send(false) if it cannot be. term is the
// value of c.term from before the record was read: a read in one View must not be confirmed by
// another.
func (c *confirming) hold(term uint64, send func(ok bool)) {
	c.mu.Lock()
	switch {
	case c.view.IsZero() || term != c.term.Load() || c.waiting >= maxConfirmed:
		c.mu.Unlock()
		send(false)
		return
	case c.leased || c.majorityLocked(nil), planted.Is(planted.ConfirmedBefore) && len(c.questions) == 0 && c.majorityLocked(c.last):
		c.mu.Unlock()
		send(true)
		return
	}
	c.next = append(c.next, send)
	c.waiting++
	var ask func()
	if len(c.questions) < maxQuestions {
		ask = c.askLocked()
	}
	c.mu.Unlock()
	if ask != nil {
		ask()
	}
}

func (c *confirming) majorityLocked(yes []cluster.NodeID) bool {
	return c.roster.Majority(func(v roster.Voter) bool {
		return v.Node == c.n.id && c.votes || slices.Contains(yes, v.Node)
	})
}

// askLocked starts a round for the responses in c.next. The caller must release the lock and then
// call send.
func (c *confirming) askLocked() (send func()) {
	now := c.n.host.Now()
	c.seq++
	c.questions = append(c.questions, question{seq: c.seq, asked: now, sent: now, answers: c.next})
	c.next = nil
	to := c.others
	for i := range to {
		if c.seq%compareEvery != 1 && c.majorityLocked(to[:i]) {
			to = to[:i]
			break
		}
	}
	to = slices.Clone(to)
	seq := c.seq
	m := encoded(wire.AppendViewKey(nil, c.view))
	return func() { c.send(to, Note, seq, &m) }
}

func (c *confirming) send(to []cluster.NodeID, by Class, seq uint64, m *encoded) {
	for _, o := range to {
		c.n.host.Send(o, by, wire.Header{Kind: wire.KindConfirm, ID: seq<<8 | uint64(c.space)}, m)
	}
}

// repeat resends overdue rounds. It reports whether any round is in flight.
func (c *confirming) repeat() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.questions {
		if q := &c.questions[i]; c.n.host.Now().Sub(q.sent) >= confirmRetry {
			q.sent = c.n.host.Now()
			m := encoded(wire.AppendViewKey(nil, c.view))
			c.send(c.others, Replication, q.seq, &m)
		}
	}
	return len(c.questions) > 0
}

// heard handles a voter's reply. A voter that has left the View declines. The View is then about to
// end, so all rounds in flight fail.
func (c *confirming) heard(from cluster.NodeID, seq uint64, ok bool) {
	c.mu.Lock()
	i := slices.IndexFunc(c.questions, func(q question) bool { return q.seq == seq })
	if i < 0 || slices.Contains(c.questions[i].yes, from) {
		c.mu.Unlock()
		return
	}
	var list []func(bool)
	q := &c.questions[i]
	if !ok {
		list = c.takeLocked(len(c.questions))
	} else if q.yes = append(q.yes, from); c.majorityLocked(q.yes) {
		c.counts.Rounds++
		c.counts.Time += c.n.host.Now().Sub(q.asked)
		c.last = q.yes
		c.preferLocked(q.yes)
		list = c.takeLocked(i + 1) // a later round also covers the requests of earlier ones
	}
	var ask func()
	if len(c.next) > 0 && len(c.questions) < maxQuestions {
		ask = c.askLocked()
	}
	c.mu.Unlock()
	if ask != nil {
		ask()
	}
	run(list, ok)
}

// preferLocked moves the fastest voters to the front of c.others.
func (c *confirming) preferLocked(quickest []cluster.NodeID) {
	for i, n := range quickest {
		if at := slices.Index(c.others, n); at > i {
			copy(c.others[i+1:at+1], c.others[i:at])
			c.others[i] = n
		}
	}
}

// answerConfirm replies whether this node is still in the sender's View.
func (n *Node) answerConfirm(c Conn, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	k := r.ViewKey()
	if err := r.Done(); err != nil {
		c.Close(err)
		return
	}
	v := n.view.Load()
	yes := encoded(wire.AppendBool(nil, v != nil && v.Key == k && !n.frozen.Load() || planted.Is(planted.ConfirmsOldView)))
	c.Answer(wire.Header{Kind: wire.KindConfirmed, ID: h.ID}, &yes)
}

func (n *Node) heardConfirm(c Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	yes, space := r.Bool(), int(uint8(h.ID))
	if err := r.Done(); err != nil || space >= len(n.spaces) || n.spaces[space].votes == nil {
		c.Close(badFrame(err))
		return
	}
	n.spaces[space].votes.confirming.heard(from, h.ID>>8, yes)
}

// whenConfirmed calls send(true) when the View is confirmed and the records read are durable, or
// send(false) if either is impossible. The call covers the given number of responses, of size bytes
// in total.
func (s *Space) whenConfirmed(term uint64, answers, size int, send func(ok bool)) {
	c := &s.votes.confirming
	room := c.bytes.Add(int64(size)) <= maxHeldBytes
	leave := func(ok bool) {
		c.bytes.Add(-int64(size))
		if !ok {
			c.refused.Add(uint64(answers))
		}
		send(ok)
	}
	if !room {
		leave(false)
		return
	}
	c.hold(term, func(ok bool) {
		if ok && s.cfg.CommitToDevice {
			waits, full := s.hold(leave)
			if waits {
				return
			}
			ok = !full
		}
		leave(ok)
	})
}

// replyConfirmed sends a reply once the View is confirmed. The caller holds the shard's lock.
func (s *Space) replyConfirmed(to txn.Origin, r *wire.Reply) {
	kept := *r
	kept.Bins = slices.Clone(r.Bins)
	s.whenConfirmed(s.votes.confirming.term.Load(), 1, len(kept.Bins), func(ok bool) {
		if !ok {
			kept = wire.Reply{Status: wire.StatusUnavailable} // nothing was applied, so the client retries
		}
		s.n.reply(to, &kept)
	})
}

// answerConfirmed sends a page of a scan once the View is confirmed.
func (p *scanner) answerConfirmed(r wire.ScanReply) {
	p.space.whenConfirmed(p.term, 1, p.used, func(ok bool) {
		if !ok {
			r = wire.ScanReply{Status: wire.StatusNotMaster, Next: p.q.Cursor}
		}
		p.answer(r)
	})
}
