// Package nodetime keeps a node's own time, and uses it to measure how long other nodes have been absent. It runs
// the state machines of packages wallclock and absence, publishes their results to other goroutines, and stores
// them across restarts. Package member decides what a wrong clock or a long absence means for serving.
//
// The node time is the wall time that stamps records. It ignores jumps of the machine's clock until they are
// accepted. The safe time is a time that has certainly passed, even if the node time is ahead.
//
// Start reading at Clock.Check, then Absences.
package nodetime

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

// Host provides the machine's clocks, and runs writes in the background. It is part of member.Host.
type Host interface {
	Now() cluster.Instant
	Clocks() (now cluster.Instant, wall int64)
	RunInBackground(f func())
}

// Clock keeps the node time and the safe time, and compares the node time with the clocks in other nodes'
// heartbeats. Only the control plane may call its methods, unless documented otherwise.
type Clock struct {
	host      Host
	log       *slog.Logger
	tolerance time.Duration // the largest offset at which two clocks count as agreeing

	// times is a copy of core.Times for other goroutines.
	times atomic.Pointer[wallclock.Times]
	// publishedState is the result of the last check, for other goroutines. It is nil before the first.
	publishedState atomic.Pointer[wallclock.State]

	core  *wallclock.Core
	peers []wallclock.Peer // scratch space for a check
	// checkedLatestMS is the result of LatestMS at the last check. peerLeadMS is how far the fastest peer's clock
	// was ahead of the node time at that check.
	checkedLatestMS, peerLeadMS int64
}

// NewClock returns a Clock that starts at the machine's wall time.
func NewClock(host Host, log *slog.Logger, tolerance time.Duration) *Clock {
	now, wall := host.Clocks()
	k := &Clock{host: host, log: log, tolerance: tolerance, core: wallclock.New(now, wall/1e6)}
	k.publishTimes()
	return k
}

// Start begins to check the clock. storedMS is the time that the previous process stored, and nodes is the size of
// the cluster when the node last ran. empty is wallclock.Config.StartsEmpty.
func (cl *Clock) Start(storedMS int64, nodes int, empty bool) {
	cl.core.Start(wallclock.Config{StoredFloorMS: storedMS, LastClusterSize: nodes, StartsEmpty: empty, Tolerance: cl.tolerance})
	cl.publishTimes()
}

// NowMS returns the node time at now, in milliseconds since the Unix epoch. It may be called from any
// goroutine.
func (cl *Clock) NowMS(now cluster.Instant) int64 { return cl.times.Load().NowMS(now) }

// SafeMS returns the safe time: a time that has passed even if the clock is ahead, in milliseconds since the
// Unix epoch. Code that removes data because of its age must measure that age against this time. SafeMS may
// be called from any goroutine.
func (cl *Clock) SafeMS() int64 {
	now := cl.host.Now()
	return cl.times.Load().SafeMS(now)
}

// LatestMS returns the latest time that this node or a peer with an acceptable clock can have reached while they were in
// contact, in milliseconds since the Unix epoch. It bounds the stamps of the writes that a failed peer did not replicate.
func (cl *Clock) LatestMS(now cluster.Instant) int64 {
	nowMS := cl.NowMS(now)
	latestMS := max(cl.checkedLatestMS, nowMS+cl.peerLeadMS)
	return min(latestMS, nowMS+cl.tolerance.Milliseconds())
}

// State returns the state of the node's clock. It may be called from any goroutine.
func (cl *Clock) State() wallclock.State {
	if s := cl.publishedState.Load(); s != nil {
		return *s
	}
	return wallclock.State{}
}

// publishTimes makes a change of the core's times visible to other goroutines.
func (cl *Clock) publishTimes() { cl.times.Store(new(cl.core.Times)) }

// Check compares the node's clock with those of the peers that hb knows, and returns the new state. isMember is
// true if the node has installed a view. The caller first acts on the state, and then calls Publish.
func (cl *Clock) Check(hb *heartbeat.Core, isMember bool) wallclock.State {
	cl.peers = cl.peers[:0]
	at, wall := cl.host.Clocks()
	cl.checkedLatestMS, cl.peerLeadMS = cl.LatestMS(at), 0
	hb.EachPeerClock(at, func(_ cluster.Member, p wallclock.Peer) {
		if cl.core.AgreesWith(at, p.NodeMS) {
			cl.peerLeadMS = max(cl.peerLeadMS, p.NodeMS-cl.NowMS(at))
		}
		cl.peers = append(cl.peers, p)
	})
	cl.core.Check(at, wallclock.Input{MachineMS: wall / 1e6, HasCommittedView: isMember, Peers: cl.peers})
	cl.publishTimes()
	return cl.core.State()
}

// Publish publishes the result of Check to other goroutines, and returns the clock for this node's
// heartbeats.
func (cl *Clock) Publish(now cluster.Instant, state *wallclock.State) wire.Clock {
	cl.publishedState.Store(state)
	return cl.core.Report(now)
}

// LogChange logs the differences between two states.
func (cl *Clock) LogChange(before, state *wallclock.State) {
	switch why := DescribeClockProblem(state); {
	case state.Verdict == before.Verdict:
	case why != "":
		cl.log.Error("out of service because of the clock", "why", why)
	case DescribeClockProblem(before) != "":
		cl.log.Info("the clock is accepted", "clock", state.Verdict.String())
	}
	if state.IgnoredStep != 0 && before.IgnoredStep == 0 {
		cl.log.Warn("the wall clock jumped; the node ignores the jump until the other machines' clocks agree or it has lasted",
			"jump", state.IgnoredStep, "for", wallclock.ProbationPeriod)
	}
	if before.IgnoredStep != 0 && state.IgnoredStep == 0 {
		cl.log.Info("the node's time agrees with the wall clock again")
	}
}

// DescribeClockProblem explains why a node with this clock is out of service. It is empty if the clock is
// not known to be wrong.
func DescribeClockProblem(s *wallclock.State) string {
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
			s.LeadOverSafeTime.Abs().Round(time.Second), wallclock.ProbationPeriod)
	}
	return ""
}
