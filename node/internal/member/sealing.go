package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/seal"
	"headroom/node/wire"
)

// sealing connects package seal with the node. It belongs to the control plane. The votes are stored in
// the background, so that AP namespaces do not wait for a slow disk.
type sealing struct {
	core seal.Core

	await   func()         // blocks until the votes are stored; nil if no write is in flight
	storing wire.SealStage // the stage that the write completes
	stored  chan bool      // receives whether the write succeeded
}

// beginSealing starts to open a View that was just committed.
func (n *Node) beginSealing(k cluster.ViewKey) {
	var others []cluster.NodeID
	for _, s := range n.opening() {
		for _, o := range s.votes.current.View.Members {
			if o.Node != n.id && !slices.Contains(others, o.Node) {
				others = append(others, o.Node)
			}
		}
	}
	n.ctl.sealing.core.Begin(k, others)
	if len(n.opening()) > 0 {
		n.storeAllVotes(wire.SealCommitted)
	}
}

// opening returns the strong namespaces that the current View may serve.
func (n *Node) opening() (list []*Space) {
	for _, s := range n.spaces {
		if s.votes != nil && s.votes.current != nil && s.votes.current.Decision.Open {
			list = append(list, s)
		}
	}
	return list
}

// storeAllVotes starts to write the votes files in the background. When they are written,
// votesStored advances this node to the given stage.
func (n *Node) storeAllVotes(stage wire.SealStage) {
	x, list := &n.ctl.sealing, n.opening()
	if x.await != nil {
		x.await() // the previous write uses the same files
	}
	files := make([][]byte, len(list))
	stored := make(chan bool, 1)
	for i, s := range list {
		files[i] = s.encodeVotes()
	}
	x.storing = stage
	x.stored = stored
	x.await = n.host.Aside(func() {
		ok := true
		for i, s := range list {
			if err := s.storeVotes(files[i]); err != nil {
				n.log.Error("cannot store the votes, so strong-consistency namespaces stay unavailable",
					"namespace", s.cfg.Name, "err", err)
				ok = false
			}
		}
		stored <- ok
		n.host.Post(func(cluster.Instant) {}) // triggers a Turn; if the queue is full, one follows anyway
	})
}

// votesStored advances the sealing if the background write has finished. If the write failed, the
// View stays closed, and the next View tries again.
func (n *Node) votesStored() {
	x := &n.ctl.sealing
	if x.await == nil {
		return
	}
	select {
	case ok := <-x.stored:
		x.await = nil
		if !ok {
			x.core.Abort()
			return
		}
		n.sendSeals(x.core.Stored(n.host.Now(), x.storing))
		n.advanceSeal()
	default:
	}
}

func (n *Node) sendSeals(sends []seal.Send) {
	for i := range sends {
		n.host.Send(sends[i].To, framing.Control, wire.Header{Kind: wire.KindSeal}, &sends[i].Msg)
	}
}

// advanceSeal stores the next stage, or opens the View, if all members have reached this node's stage.
func (n *Node) advanceSeal() {
	x := &n.ctl.sealing
	if x.await != nil || n.ctl.ms.Frozen() {
		return
	}
	switch x.core.Next() {
	case seal.StoreSealed:
		for _, s := range n.opening() {
			s.migrate((*migrate.Core).Seal)
			s.votes.standing.Seal(x.core.View())
		}
		n.storeAllVotes(wire.SealSealed)
	case seal.Open:
		n.openStrong()
	}
}

// openStrong lets the strong namespaces serve requests.
func (n *Node) openStrong() {
	for _, s := range n.opening() {
		v, c := s.votes, s.votes.current
		for _, m := range c.Voting {
			if m.Node != n.id {
				v.standing.Opened(roster.Voter{Node: m.Node, Life: m.Standing.Life}, c.View.Key)
			}
		}
		v.opened = c.View.Key
		v.barrier.open(c.View.Key, c.Decision.InForce(), c.Decision.Voters(c.Voting))
		s.openSpace()
		s.decided()
		if v.wish != nil {
			n.ctl.ms.Want(n.host.Now())
		}
		s.show(true, v.refused)
	}
}

// openSpace lets a strong namespace serve the View that was committed last.
func (s *Space) openSpace() {
	c := s.Committed()
	s.mig.mu.Lock()
	s.mig.core.Open(s.n.host.Now())
	s.installViewLocked(c, uint16(c.View.Index(s.n.id)))
	s.unlockMigration()
	s.n.host.Wake(s)
}

// closeStrong stops the strong namespaces from serving, because this node is accepting a ballot.
// Its report must contain nothing that a crash could undo, so it first waits for the votes that are
// being written. The acceptance has to wait for the same disk anyway.
func (n *Node) closeStrong() {
	x := &n.ctl.sealing
	x.core.Abort()
	if x.await != nil {
		x.await()
		x.await = nil
	}
	for _, s := range n.spaces {
		if s.votes == nil {
			continue
		}
		s.votes.barrier.close()
		if s.votes.serving() {
			_, wall := n.host.Clocks()
			s.votes.standing.ServedMS = wall / 1e6
			s.show(false, whyChanging)
		}
	}
}

// repeatSeal polls the members that are behind, and returns when to do so next.
func (n *Node) repeatSeal(now cluster.Instant) cluster.Instant {
	core := &n.ctl.sealing.core
	if now >= core.Deadline() {
		n.sendSeals(core.Poll(n.host.Now()))
	}
	return core.Deadline()
}

// receiveSeal handles another member's stage.
func (n *Node) receiveSeal(c framing.Conn, from cluster.NodeID, payload []byte) {
	var m wire.Seal
	if err := m.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	n.host.Post(func(cluster.Instant) {
		n.sendSeals(n.ctl.sealing.core.Receive(from, m))
		n.advanceSeal()
	})
}
