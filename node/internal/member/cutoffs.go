package member

import (
	"errors"
	"slices"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Any member may propose an eviction cutoff. It sends the cutoffs that it knows to the other
// members, which merge them with their own and send the result to all members in turn. Reports
// carry the cutoffs as well, so a returning node learns them before it serves or is merged.
//
// Invariant: a node puts a cutoff in force only when every member of its View knows it, or will
// learn it by committing the View. The loss of that node therefore cannot undo an eviction.

// cutoffRetry is how long a node waits for a member's reply before it sends its cutoffs again.
const cutoffRetry = 250 * time.Millisecond

// reportedCutoffs is what the reports of a View say about a namespace's eviction.
type reportedCutoffs struct {
	all storage.Cutoffs // the union over all members
	// unsupported is set if a member runs a release that does not know cutoffs.
	unsupported bool
}

func reportedCutoffsOf(members []*partition.MemberReport, name string) (r reportedCutoffs) {
	for _, m := range members {
		var encoded []byte
		if ns := m.Namespace(name); ns != nil {
			encoded = ns.Cutoffs
		}
		c, err := storage.ParseCutoffs(encoded)
		r.all = r.all.Union(c...)
		r.unsupported = r.unsupported || err != nil
	}
	return r
}

// cutoffExchange is a node's part in spreading the cutoffs of one namespace.
type cutoffExchange struct {
	mu sync.Mutex // guards all below
	// known includes the cutoffs in force in the store, and those that wait for the other members.
	known storage.Cutoffs
	peers []cutoffPeer // the other members of the View, unless one of them does not know cutoffs
}

// cutoffPeer tracks the exchange with one other member.
type cutoffPeer struct {
	node       cluster.NodeID
	knows      storage.Cutoffs // the member knows at least these
	sent       storage.Cutoffs // the contents of the last message to the member
	sentAt     cluster.Instant // when that message was sent
	wantsReply bool            // the member waits for a message
}

// propose adds to the known cutoffs, and returns all of them.
func (e *Eviction) propose(c storage.Cutoffs) storage.Cutoffs {
	x := &e.exchange
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.known.Includes(c) {
		x.known = x.known.Union(c...)
	}
	return x.known
}

// knownCutoffs returns the cutoffs that are in force or proposed.
func (e *Eviction) knownCutoffs() storage.Cutoffs { return e.propose(e.s.store.Cutoffs()) }

// report returns partition.NamespaceReport.Cutoffs.
func (e *Eviction) report() []byte {
	if planted.Is(planted.CutoffsNotReported) {
		return storage.Cutoffs(nil).Append(nil)
	}
	return e.knownCutoffs().Append(nil)
}

// commit puts the cutoffs of all members in force. Call it before the namespace serves in the View.
func (e *Eviction) commit(c *Committed) {
	if e.s.votes != nil {
		return
	}
	all := c.eviction.all
	e.propose(all)
	e.s.store.Evict(all)
	x := &e.exchange
	x.mu.Lock()
	defer x.mu.Unlock()
	x.peers = nil
	for _, m := range c.View.Members {
		if m.Node != e.s.n.id && !c.eviction.unsupported {
			x.peers = append(x.peers, cutoffPeer{node: m.Node, knows: all, sent: all})
		}
	}
}

// spread sends the messages that are due, and puts the cutoffs that all members know in force. It
// reports whether some cutoffs still wait for a member.
func (e *Eviction) spread(now cluster.Instant) (waiting bool) {
	x := &e.exchange
	x.mu.Lock()
	known, agreed := x.known, x.known
	var due []cutoffPeer
	for i := range x.peers {
		p := &x.peers[i]
		lacks := !p.knows.Includes(known)
		if lacks {
			agreed = agreed.Intersect(p.knows)
			waiting = true
		}
		if p.wantsReply || !slices.Equal(p.sent, known) || lacks && now.Sub(p.sentAt) >= cutoffRetry {
			p.sent, p.sentAt = known, now
			p.wantsReply = false
			due = append(due, *p)
		}
	}
	x.mu.Unlock()
	for _, p := range due {
		m := &wire.Cutoffs{Namespace: e.s.cfg.Name, WantReply: !p.knows.Includes(known), Cutoffs: known.Append(nil)}
		e.s.n.host.Send(p.node, Control, wire.Header{Kind: wire.KindCutoffs}, m) // a lost message is repeated
	}
	e.s.store.Evict(agreed)
	return waiting
}

// heardCutoffs handles a member's KindCutoffs message.
func (n *Node) heardCutoffs(c Conn, from cluster.NodeID, payload []byte) {
	var m wire.Cutoffs
	err := m.Parse(payload)
	theirs, bad := storage.ParseCutoffs(m.Cutoffs)
	if err = errors.Join(err, bad); err != nil {
		c.Close(err)
		return
	}
	at := slices.IndexFunc(n.spaces, func(s *Space) bool { return s.cfg.Name == m.Namespace })
	if at < 0 {
		return
	}
	x := &n.spaces[at].Eviction.exchange
	x.mu.Lock()
	defer x.mu.Unlock()
	if i := slices.IndexFunc(x.peers, func(p cutoffPeer) bool { return p.node == from }); i >= 0 {
		p := &x.peers[i]
		x.known = x.known.Union(theirs...)
		p.knows = theirs
		p.wantsReply = p.wantsReply || m.WantReply
	}
}
