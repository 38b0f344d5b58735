package member

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/roster"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// votes is the additional state of a strong namespace. It belongs to the control plane, except for
// shown, barrier and seen.
type votes struct {
	standing roster.Standing
	wish     *roster.Wish // an operator's roster change, until a View decides it
	refused  string       // why the last roster change was rejected
	current  *Committed
	opened   cluster.ViewKey // the last View that was opened on this node
	shown    atomic.Pointer[shown]
	barrier  readBarrier
	seen     [cluster.Partitions]seenBy // only the reaper uses it
}

// votesName is the name of the votes file.
func (s *Space) votesName() string { return s.cfg.Name + ".votes" }

// loadVotes reads the votes file. If there is none, it creates one with a new roster.Standing.Life.
func (s *Space) loadVotes() error {
	if s.cfg.Votes == nil {
		return nil
	}
	b, err := disk.ReadFile(s.cfg.Votes, s.votesName(), roster.FileMost)
	if errors.Is(err, fs.ErrNotExist) {
		s.votes.standing.Life = s.newLife()
		s.mig.core.Distrust()
		return s.storeVotes(s.encodeVotes())
	}
	if err != nil {
		return err
	}
	st, copies, err := roster.Decode(b)
	if err != nil {
		return fmt.Errorf("%s: %w; if you remove the file, this node cannot vote until the other voters readmit it", s.votesName(), err)
	}
	m, err := partition.ParseMemberReport(copies)
	if err != nil || len(m.Namespaces) != 1 {
		return fmt.Errorf("%s: %w", s.votesName(), errors.Join(roster.ErrDamaged, err))
	}
	s.votes.standing = *st
	s.mig.core.LoadEstablished(m.Namespaces[0].Report)
	if s.crashed {
		s.votes.standing.ServedMS = max(st.ServedMS, s.newestMS())
	}
	return nil
}

// newestMS returns the write time of this node's newest record, in Unix milliseconds.
func (s *Space) newestMS() (ms int64) {
	for pid := range cluster.Partitions {
		var at storage.Cursor
		for done := false; !done; {
			at, done = s.store.Each(pid, at, reapVisit, func(_ *record.Digest, m *record.Meta) { ms = max(ms, m.Version.Stamp.Millis()) })
		}
	}
	return ms
}

func (s *Space) newLife() uint64 { return s.n.cfg.Rand().Uint64() | 1 }

// encodeVotes returns the contents of the votes file for the current state.
func (s *Space) encodeVotes() []byte {
	r := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: s.cfg.Name, RF: s.cfg.RF}}}
	var copies []byte
	s.Copies(func(now *partition.Report) {
		r.Namespaces[0].Report = &partition.Report{Established: now.Established}
		copies = r.Append(nil)
	})
	return roster.Encode(&s.votes.standing, copies)
}

// storeVotes replaces the votes file. It is on the device when storeVotes returns.
func (s *Space) storeVotes(file []byte) error { return disk.Rewrite(s.cfg.Votes, s.votesName(), file) }

// report adds this node's votes to its report. v is nil if the namespace is not strong.
func (v *votes) report(r *partition.NamespaceReport) {
	if v != nil {
		st := v.standing
		st.Served = v.opened
		r.Standing, r.Wish = &st, v.wish
	}
}

// serving reports whether the current View was opened on this node.
func (v *votes) serving() bool { return v.current != nil && v.opened == v.current.View.Key }

// planStrong computes the ruling and the plan of a strong namespace.
func (c *Committed) planStrong(members []*partition.MemberReport, reports []*partition.Report, name string) {
	v := c.View
	list, served := make([]roster.Member, len(members)), make([]int64, len(members))
	for i, m := range members {
		list[i].Node = v.Members[i].Node
		list[i].Witness = v.Members[i].Rack.Witness()
		if r := m.Namespace(name); r != nil {
			list[i].Standing, list[i].Wish = r.Standing, r.Wish
			if r.Standing != nil {
				served[i] = r.Standing.ServedMS
			}
		}
	}
	ruling := roster.Judge(list)
	for i := range reports {
		if ruling.IsOld(v.Members[i].Node) && reports[i] != nil {
			reports[i].Distrust()
		}
	}
	c.Table = c.Table.MastersAt(ruling.InForce().MastersAt)
	c.Ruling = ruling
	c.Voting = list
	c.Plan = partition.NewStrongPlan(v, c.Table, reports, partition.Strong{Open: ruling.Open, Revive: c.Policy.Revive, ServedMS: served})
}

// committedStrong applies a View that was just committed to the votes.
func (s *Space) committedStrong(c *Committed) {
	if s.votes == nil {
		return
	}
	v, r := s.votes, c.Ruling
	v.current = c
	v.standing.Commit(c.View.Key, c.Voting, r)
	if r.Next.Exists() && len(r.Next.Former) > len(r.Roster.Former) || c.Plan.Loss.Revived {
		_, wall := s.n.host.Clocks()
		v.standing.LossMS = wall / 1e6
		s.n.log.Warn("partitions revived with data loss", "namespace", s.cfg.Name,
			"partitions", c.Plan.Loss.Partitions, "forced_roster", r.Next.Exists())
	}
	switch {
	case slices.Contains(r.Foreign, s.n.id):
		s.leaveOthers()
	case r.Open && r.IsOld(s.n.id):
		v.standing.Life = s.newLife()
		s.n.log.Warn("the data directory is an outdated copy, or predates a forced roster: "+
			"this node cannot vote until the other voters readmit it", "namespace", s.cfg.Name)
		s.n.ctl.ms.Want(s.n.host.Now())
	}
	s.decided()
	if r.Open {
		s.show(false, whySealing)
		return
	}
	s.n.log.Warn("strong-consistency namespace is unavailable", "namespace", s.cfg.Name, "why", r.Why)
	s.show(false, r.Why)
	s.openSpace() // so that requests are rejected as unavailable
}

// leaveOthers stops this node because its history has diverged from the other members'. It hands
// over its partitions first, because it may hold the only replicas of records in available
// namespaces.
func (s *Space) leaveOthers() {
	if s.n.leaving.Load() {
		return
	}
	why := "namespace " + s.cfg.Name + ": " + s.votes.current.Ruling.Rift +
		"; to join the others and discard the writes that only this node has, remove " + s.votesName() + " from its data directory"
	s.n.log.Error("this node is handing its partitions over and stopping", "why", why)
	s.n.BeginLeaving()
	s.n.host.Leave(why)
}

// decided checks whether the View has applied or rejected the operator's roster change. A change
// that arrived after this node's report waits for the next View.
func (s *Space) decided() {
	v, r := s.votes, s.votes.current.Ruling
	switch {
	case v.wish == nil:
	case r.Decided != v.wish.ID:
		if !r.Open { // otherwise openStrong requests the View, so that a change in flight completes first
			s.n.ctl.ms.Want(s.n.host.Now())
		}
	case r.Next.By != v.wish.ID || v.standing.Roster.By == v.wish.ID:
		v.wish, v.refused = nil, r.Refused
	}
}

// sealing is this node's progress in opening its View for strong namespaces. In the first stage,
// every member persists that it has committed the View. In the second, every member persists that
// all have. Every later View thus learns of each View that may have served requests, and of no
// other.
type sealing struct {
	view   cluster.ViewKey
	stage  wire.SealStage   // this node's stage; zero if there is nothing to open
	going  bool             // the View is not open yet, but may still be opened
	others []cluster.NodeID // members that have one of the namespaces to be opened
	heard  map[cluster.NodeID]wire.Seal
	next   cluster.Instant // when to poll the other members again

	// The votes are stored in the background, so that available namespaces do not wait for a slow
	// disk.
	await  func()         // blocks until the votes are stored; nil if no write is in flight
	then   wire.SealStage // the stage that the write completes
	stored chan bool      // receives whether the write succeeded
}

// sealRetry is the interval at which members are polled for their stage.
const sealRetry = 50 * time.Millisecond

// beginSealing starts to open a View that was just committed.
func (n *Node) beginSealing(k cluster.ViewKey) {
	x := &n.ctl.sealing
	x.view = k
	x.stage = 0
	x.going = false
	x.others = nil
	for _, s := range n.opening() {
		for _, o := range s.votes.current.View.Members {
			if o.Node != n.id && !slices.Contains(x.others, o.Node) {
				x.others = append(x.others, o.Node)
			}
		}
	}
	if len(n.opening()) > 0 {
		n.storeAllVotes(wire.SealCommitted)
	}
}

// opening returns the strong namespaces that the current View may serve.
func (n *Node) opening() (list []*Space) {
	for _, s := range n.spaces {
		if s.votes != nil && s.votes.current != nil && s.votes.current.Ruling.Open {
			list = append(list, s)
		}
	}
	return list
}

// storeAllVotes starts to write the votes files in the background. When they are written,
// votesStored advances this node to the stage then.
func (n *Node) storeAllVotes(then wire.SealStage) {
	x, list := &n.ctl.sealing, n.opening()
	if x.await != nil {
		x.await() // the previous write uses the same files
	}
	files, stored := make([][]byte, len(list)), make(chan bool, 1)
	for i, s := range list {
		files[i] = s.encodeVotes()
	}
	x.then, x.stored = then, stored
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
		x.going = ok
		if ok {
			x.stage = x.then
			n.tellSeal(false)
			n.seal()
		}
	default:
	}
}

// tellSeal sends this node's stage to the other members. With ask, it sends only to those that are
// not known to have reached the stage, and requests a reply.
func (n *Node) tellSeal(ask bool) {
	x := &n.ctl.sealing
	x.next = n.host.Now().Add(sealRetry)
	for _, o := range x.others {
		if !ask || !n.reached(o, x.stage) {
			n.tellStage(o, ask)
		}
	}
}

func (n *Node) tellStage(to cluster.NodeID, ask bool) {
	x := &n.ctl.sealing
	n.host.Send(to, Control, wire.Header{Kind: wire.KindSeal}, &wire.Seal{View: x.view, Stage: x.stage, Ask: ask})
}

func (n *Node) reached(o cluster.NodeID, stage wire.SealStage) bool {
	h := n.ctl.sealing.heard[o]
	return h.View == n.ctl.sealing.view && h.Stage >= stage
}

// seal moves to the next stage, or opens the View, if all members have reached this node's stage.
func (n *Node) seal() {
	x := &n.ctl.sealing
	if !x.going || x.await != nil || n.ctl.ms.Frozen() || !n.allReached(x.stage) {
		return
	}
	if x.stage == wire.SealSealed {
		x.going = false
		n.openStrong()
		return
	}
	for _, s := range n.opening() {
		s.migrate((*migrate.Core).Seal)
		s.votes.standing.Seal(x.view)
	}
	n.storeAllVotes(wire.SealSealed)
}

func (n *Node) allReached(stage wire.SealStage) bool {
	if planted.Is(planted.OpenBeforeSealed) {
		return true
	}
	for _, o := range n.ctl.sealing.others {
		if !n.reached(o, stage) {
			return false
		}
	}
	return true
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
		v.barrier.open(c.View.Key, c.Ruling.InForce(), c.Ruling.Voters(c.Voting))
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
	s.takeOnLocked(c, uint16(c.View.Index(s.n.id)))
	s.unlockMigration()
	s.n.host.Wake(s)
}

// closeStrong stops the strong namespaces from serving, because this node is accepting a ballot.
// Its report must contain nothing that a crash could undo, so it first waits for the votes that are
// being written. The acceptance has to wait for the same disk anyway.
func (n *Node) closeStrong() {
	x := &n.ctl.sealing
	x.going = false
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
	x := &n.ctl.sealing
	if !x.going {
		return cluster.Never
	}
	if now >= x.next {
		n.tellSeal(true)
	}
	return x.next
}

// heardSeal handles another member's stage.
func (n *Node) heardSeal(c Conn, from cluster.NodeID, payload []byte) {
	var m wire.Seal
	if err := m.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	n.host.Post(func(cluster.Instant) {
		x := &n.ctl.sealing
		if x.heard == nil || len(x.heard) > 2*cluster.MaxMembers {
			x.heard = map[cluster.NodeID]wire.Seal{}
		}
		if old := x.heard[from]; old.View != m.View || old.Stage < m.Stage {
			x.heard[from] = m
		}
		if m.Ask && m.View == x.view && x.stage != 0 {
			n.tellStage(from, false)
		}
		n.seal()
	})
}
