package member

import (
	"fmt"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/absence"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

// clockState connects package wallclock with heartbeat and membership.
type clockState struct {
	// times is core.Times for other goroutines, and vouched the latest one with which another node's
	// stamp has agreed since the last check.
	times, vouched atomic.Pointer[wallclock.Times]
	// shown is the result of the last check, for other goroutines. It is nil before Join.
	shown atomic.Pointer[wallclock.State]

	// These belong to the control plane.
	core      *wallclock.Core
	checkAt   cluster.Instant  // when the next regular check is due
	peers     []wallclock.Peer // scratch space for a check
	withdrawn bool             // Node.withdrawn as of the last check
	// reported holds, for members of older releases, their wall clock at the monotonic clock's
	// zero, as far as their reports reveal it; see admitClock.
	reported map[process]int64
}

// publish makes a change of the core's times visible to other goroutines.
func (k *clockState) publish() { k.times.Store(new(k.core.Times)) }

// noteStamp takes the stamp of a record that another node wrote as evidence for the node time. It
// reads the clock only while that time is unproven, and may be called from any goroutine.
func (n *Node) noteStamp(stampMS int64) {
	if t := n.clock.times.Load(); !t.IsProven() && t.Agrees(n.host.Now(), stampMS) {
		n.clock.vouched.Store(t)
	}
}

// process identifies one run of a node.
type process struct {
	node cluster.NodeID
	inc  cluster.Incarnation
}

// checkClock compares the node's clock with its peers'. A node whose clock is not accepted loses
// its lease and takes no part in view changes, so it neither serves nor holds current replicas.
func (n *Node) checkClock(now cluster.Instant) {
	k := &n.clock
	k.peers = k.peers[:0]
	at, wall := n.host.Clocks()
	n.ctl.hb.Clocks(at, func(m cluster.Member, p wallclock.Peer) {
		if zeroMS, ok := k.reported[process{m.Node, m.Inc}]; ok && p.Standing == wire.ClockUnknown {
			ms := zeroMS + time.Duration(at).Milliseconds()
			p.Clock = wire.Clock{Standing: wire.ClockConfirmed, NodeMS: ms, MachineMS: ms}
		}
		k.peers = append(k.peers, p)
	})
	before := n.Clock()
	if t := k.vouched.Swap(nil); t != nil {
		k.core.NoteAgreement(t)
	}
	k.core.Check(at, wallclock.Input{MachineMS: wall / 1e6, Member: n.view.Load() != nil, Peers: k.peers})
	k.publish()
	state := k.core.State()
	if !state.Verdict.Serves() {
		n.lease.Store(0)
	}
	n.tickAbsences(now)
	k.shown.Store(&state)
	report := k.core.Report(now)
	k.withdrawn = n.withdrawn.Load()
	withdrawn := k.withdrawn || n.Rejection() != ""
	if withdrawn {
		report.Standing = max(report.Standing, wire.ClockWithdrawn)
	}
	n.ctl.hb.SetClock(now, report)
	n.ctl.ms.SetWithdrawn(now, withdrawn || !state.Verdict.Serves())
	n.logClock(&before, &state)
}

func (n *Node) logClock(before, state *wallclock.State) {
	switch why := ClockProblem(state); {
	case state.Verdict == before.Verdict:
	case why != "":
		n.log.Error("out of service because of the clock", "why", why)
	case ClockProblem(before) != "":
		n.log.Info("the clock is accepted", "clock", state.Verdict.String())
	}
	if state.Step != 0 && before.Step == 0 {
		n.log.Warn("the wall clock jumped; the node ignores the jump until the other machines' clocks agree or it has lasted",
			"jump", state.Step, "for", wallclock.Probation)
	}
	if before.Step != 0 && state.Step == 0 {
		n.log.Info("the node's time agrees with the wall clock again")
	}
}

// admitClock reports whether a starting node's clock lets it install its first view. Members of
// older releases send no clock in their heartbeats, but some put a stamp into their reports. A
// stamp can be ahead of its node's clock, so only one that is not in the future is evidence.
func (n *Node) admitClock(m *viewplan.Cluster) bool {
	if n.view.Load() != nil || n.Clock().Verdict == wallclock.Confirmed {
		return true
	}
	now, tolerance := n.host.Now(), n.cfg.ClockTolerance.Milliseconds()
	own := m.Members[m.View.Index(n.id)].StampMS
	n.clock.reported = map[process]int64{}
	n.clock.checkAt = now
	behind := 0
	for i, o := range m.View.Members {
		c := &m.Members[i]
		if c.Absences != nil || !c.Running || own == 0 || c.StampMS == 0 || c.StampMS-own > tolerance {
			continue
		}
		n.clock.reported[process{o.Node, o.Inc}] = n.clock.core.NowMS(0) + c.StampMS - own
		if own-c.StampMS > tolerance {
			behind++
		}
	}
	return 2*behind <= len(n.clock.reported)
}

// Clock returns the state of the node's clock. It may be called from any goroutine.
func (n *Node) Clock() wallclock.State {
	if s := n.clock.shown.Load(); s != nil {
		return *s
	}
	return wallclock.State{}
}

// SafeWallMS returns a time that has certainly passed, in milliseconds since the Unix epoch.
// Anything that is removed because of its age must be removed by this time.
func (n *Node) SafeWallMS() int64 {
	now := n.host.Now()
	return n.clock.times.Load().SafeMS(now)
}

// StoredSafeMS returns the safe time that an earlier process stored in dir, or zero.
func StoredSafeMS(dir disk.Dir) int64 {
	b, err := statefile.Read(dir, TimesFile, timesMagic)
	if err != nil {
		return 0 // loadTimes reports the error
	}
	return absence.DecodeSafeMS(b)
}

// ClockProblem explains why a node with this clock is out of service. It is empty if the clock is
// not known to be wrong.
func ClockProblem(s *wallclock.State) string {
	offset := fmt.Sprint(s.Offset.Abs().Round(time.Second), " ahead of")
	if s.Offset < 0 {
		offset = fmt.Sprint(s.Offset.Abs().Round(time.Second), " behind")
	}
	switch s.Verdict {
	case wallclock.Outvoted:
		if s.Disagree == 0 {
			return "the other nodes rejected this node's clock, and are unreachable now: " +
				"correct the clock, or restart the node if it is right"
		}
		return fmt.Sprintf("this node's clock is %s the other nodes' clocks, and the limit is %v: "+
			"correct the clock, and the node rejoins by itself", offset, wallclock.DefaultTolerance)
	case wallclock.Disputed:
		return fmt.Sprintf("this node's clock disagrees with %d of the %d other nodes by more than %v, "+
			"and no majority shows which is right: correct the wrong clock, or stop that node",
			s.Disagree, s.Agree+s.Disagree, wallclock.DefaultTolerance)
	case wallclock.Rewound:
		return fmt.Sprintf("this node's clock is %v earlier than the time at which the node last ran: correct the clock; "+
			"if it is right, the node accepts it after %v",
			s.Lead.Abs().Round(time.Second), wallclock.Probation)
	}
	return ""
}
