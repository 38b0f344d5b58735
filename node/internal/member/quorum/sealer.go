package quorum

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/seal"
	"headroom/node/wire"
)

// Sealer opens each new View for all strong-consistency namespaces of a node. Every member first stores the View in
// its votes files, and then stores that all members have done so; package seal implements these two stages. Only the
// control plane uses a Sealer. The files are written in the background, so that AP namespaces do not wait for a slow
// disk.
type Sealer struct {
	self       cluster.NodeID
	host       Host
	isFrozen   func() bool // reports whether the node has accepted a ballot since the last commit
	namespaces []*Votes
	core       seal.Core

	writeResult      chan bool       // receives whether the write of the votes succeeded; nil if no write is in flight
	writeBeganAt     cluster.Instant // when that write began
	stageBeingStored wire.SealStage  // the stage that it completes
}

// NewSealer returns a Sealer without namespaces. frozen reports whether the node has accepted a ballot
// since the last commit.
func NewSealer(self cluster.NodeID, host Host, frozen func() bool) *Sealer {
	return &Sealer{self: self, host: host, isFrozen: frozen}
}

// Add adds a strong-consistency namespace.
func (s *Sealer) Add(v *Votes) { s.namespaces = append(s.namespaces, v) }

// Begin starts to open a View that was just committed.
func (s *Sealer) Begin(k cluster.ViewKey) {
	var others []cluster.NodeID
	for _, v := range s.namespacesToOpen() {
		for _, o := range v.currentPlan.View.Members {
			if o.Node != s.self && !slices.Contains(others, o.Node) {
				others = append(others, o.Node)
			}
		}
	}
	s.core.Begin(k, others)
	if len(s.namespacesToOpen()) > 0 {
		s.startStoringVotes(wire.SealCommitted)
	}
}

// namespacesToOpen returns the strong-consistency namespaces that the current View may serve.
func (s *Sealer) namespacesToOpen() (list []*Votes) {
	for _, v := range s.namespaces {
		if v.currentPlan != nil && v.currentPlan.RosterDecision.MayServe {
			list = append(list, v)
		}
	}
	return list
}

// startStoringVotes starts to write the votes files in the background. When they are written,
// CheckStored advances this node to the given stage.
func (s *Sealer) startStoringVotes(stage wire.SealStage) {
	list := s.namespacesToOpen()
	files := make([][]byte, len(list))
	stored := make(chan bool, 1)
	for i, v := range list {
		files[i] = v.encode()
	}
	s.stageBeingStored = stage
	s.writeResult = stored
	s.writeBeganAt = s.host.Now()
	s.host.RunInBackground(func() {
		ok := true
		for i, v := range list {
			if err := v.store(files[i]); err != nil {
				v.cfg.Log.Error("cannot store the votes, so strong-consistency namespaces stay unavailable",
					"namespace", v.cfg.Name, "err", err)
				ok = false
			}
		}
		stored <- ok
		s.host.Post(func(cluster.Instant) {}) // triggers a control plane iteration; if the queue is full, one follows anyway
	})
}

// IsStoring reports whether the votes are being written.
func (s *Sealer) IsStoring() bool { return s.writeResult != nil }

// StoringFor returns how long the write of the votes has taken so far, or zero if there is none.
func (s *Sealer) StoringFor(now cluster.Instant) time.Duration {
	if !s.IsStoring() {
		return 0
	}
	return now.Sub(s.writeBeganAt)
}

// CheckStored advances the sealing if the background write has finished. If the write failed, the
// View stays closed, and the next View tries again.
func (s *Sealer) CheckStored() {
	select {
	case ok := <-s.writeResult:
		s.writeResult = nil
		if !ok {
			s.core.Abort()
			return
		}
		s.send(s.core.HandleStageStored(s.host.Now(), s.stageBeingStored))
		s.advanceStage()
	default:
	}
}

func (s *Sealer) send(sends []seal.Send) {
	for i := range sends {
		s.host.Send(sends[i].To, framing.Control, wire.Header{Kind: wire.KindSeal}, &sends[i].Msg)
	}
}

// advanceStage stores the next stage, or opens the View, if all members have reached this node's stage.
func (s *Sealer) advanceStage() {
	if s.IsStoring() || s.isFrozen() {
		return
	}
	switch s.core.NextAction() {
	case seal.StoreSealed:
		for _, v := range s.namespacesToOpen() {
			v.cfg.Namespace.Seal()
			v.voterState.Seal(s.core.View(), v.currentPlan.RosterDecision)
		}
		s.startStoringVotes(wire.SealSealed)
	case seal.Open:
		for _, v := range s.namespacesToOpen() {
			v.open()
		}
	}
}

// Poll polls the members that are behind, and returns when to do so next.
func (s *Sealer) Poll(now cluster.Instant) cluster.Instant {
	if now >= s.core.Deadline() {
		s.send(s.core.Poll(s.host.Now()))
	}
	return s.core.Deadline()
}

// Receive handles another member's report of the sealing stage that it has reached.
func (s *Sealer) Receive(from cluster.NodeID, m wire.Seal) {
	s.send(s.core.Receive(from, m))
	s.advanceStage()
}

// Close stops the strong-consistency namespaces from serving, because this node is accepting a ballot. The node's
// report must contain nothing that a crash could undo, so the node must not accept a ballot while IsStoring is true.
func (s *Sealer) Close() {
	s.core.Abort()
	for _, v := range s.namespaces {
		v.close()
	}
}
