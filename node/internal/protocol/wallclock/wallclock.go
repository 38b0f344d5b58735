// Package wallclock keeps the time by which a node stamps and expires records, and decides whether
// that time can be trusted. It reads no clock: the caller supplies the machine's clock and the
// clocks that other nodes report in their heartbeats.
//
// A node has three times. The machine time is the operating system's wall clock. The node time stamps records and
// hides expired ones. It advances with the monotonic clock, follows the machine time's drift, and ignores its steps
// (sudden jumps) until they are accepted. The safe time is a lower bound of the true time. It advances with the
// monotonic clock too. After a restart or a step, it lags behind the node time until there is evidence that the node
// time is correct. The node time is then called proven.
//
// The node time is proven when a peer with a proven time agrees with it, or when no clock has disputed it for
// ProbationPeriod. A majority of the clocks decides which nodes serve, but proves nothing, because machines that boot
// together often have the same wrong time. For example, all nodes stop at 12:00, and boot at 12:05 with clocks that
// are a year ahead:
//
//	true time  node time       safe time
//	12:05      12:05 + 1 year  12:00      the safe time starts from the time that the last process stored
//	12:08      12:08 + 1 year  12:03      records with a TTL of a day look expired, but are not removed
//	12:09      12:09           12:04      the clocks have been corrected, and the records are visible again
//
// If only one node had booted with that clock, the others would have outvoted it. It would be withdrawn: it would
// hold no lease and join no view.
//
// Invariant: only the safe time decides whether a record is old enough to be removed, and a node whose node
// time disagrees with the other nodes is withdrawn from service. So one wrong clock never removes a record,
// and neither does any number of wrong clocks that are corrected within ProbationPeriod.
//
// Start reading at Core.Check, then step.go, vote.go and safe.go.
package wallclock

import (
	"cmp"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

const (
	// DefaultTolerance is the largest offset at which two clocks count as agreeing. It is also the most by
	// which another node's stamp may advance the hybrid logical clock.
	DefaultTolerance = 10 * time.Second
	// rejoinMargin narrows the tolerance for a node that lost a vote, so that a clock at the limit
	// does not cause one view change after another.
	rejoinMargin = 2 * time.Second
	// driftLimit is the largest change of the machine clock that counts as drift rather than a step. NTP
	// slews far less between two checks.
	driftLimit = 2 * time.Second
	// ProbationPeriod is how long the node time must stay stable before it is trusted without other evidence. NTP
	// or an operator corrects a wrong clock sooner.
	ProbationPeriod = 10 * time.Minute
	// maxSuspension is the largest forward step that is attributed to a suspension of the machines.
	maxSuspension = 7 * 24 * time.Hour
	// peerClockWait is how long a node waits for the clocks of all other nodes before a majority is enough.
	peerClockWait = 2 * time.Second
	// CheckEvery is the longest pause between two calls of Core.Check.
	CheckEvery = time.Second
)

// Verdict is the result of comparing the node time with other clocks.
type Verdict uint8

// These are the values of Verdict. A node serves only with Unconfirmed or Confirmed.
const (
	Unconfirmed Verdict = iota // too few nodes are running to confirm or reject the time
	Confirmed                  // a majority has agreed with the time
	Comparing                  // the node is starting, and waits for a usable reading of a peer's clock
	Disputed                   // as many nodes disagree as agree
	Outvoted                   // a majority disagrees
	Rewound                    // the time is earlier than the safe time of an earlier process
)

// String returns the name of the verdict in status and logs.
func (v Verdict) String() string {
	return [...]string{"unconfirmed", "confirmed", "comparing", "disputed", "outvoted", "rewound"}[v]
}

// AllowsServing reports whether a node with this verdict may be a member of a view.
func (v Verdict) AllowsServing() bool { return v <= Confirmed }

// Config holds the settings and the stored state with which a Core starts.
type Config struct {
	// StoredFloorMS is the lower bound of the true time that an earlier process stored, or zero; see FloorMS.
	StoredFloorMS int64
	// LastClusterSize is the size of the cluster before the node stopped, or zero.
	LastClusterSize int
	// StartsEmpty means that the node starts without records, so a wrong clock cannot make it remove older
	// records.
	StartsEmpty bool
	// Tolerance is the largest offset at which two clocks count as agreeing; zero means DefaultTolerance.
	Tolerance time.Duration
}

// Input holds the clock readings that one call of Check evaluates.
type Input struct {
	MachineMS        int64  // the machine time, in milliseconds since the Unix epoch
	HasCommittedView bool   // this process has committed a view
	Peers            []Peer // all nodes whose heartbeats arrive
}

// Peer is the clock of another node at the moment of a Check.
type Peer struct {
	// Clock is the zero value if the peer's heartbeats have no clock.
	wire.Clock
	// HasCommittedView means that the peer has committed a view.
	HasCommittedView bool
	// ReadingPending means that the peer's clock seemed behind in all its heartbeats so far, but these
	// may have been delayed.
	ReadingPending bool
}

// Times converts the monotonic clock to the node time and the safe time. A copy is valid until the
// next Check, so the caller can publish it to other goroutines.
type Times struct {
	// nodeTimeOffsetMS is the node time at the monotonic clock's zero.
	nodeTimeOffsetMS int64
	// safeTimeOffsetMS is a lower bound of the true time at the monotonic clock's zero. It equals nodeTimeOffsetMS
	// while the node time is proven.
	safeTimeOffsetMS int64
	// tolerance is Config.Tolerance, or zero before Start.
	tolerance time.Duration
}

// Core maintains the node time and the safe time of one node. It is not safe for concurrent use.
type Core struct {
	Times

	cfg         Config
	verdict     Verdict
	tally       nodeTimeTally // the votes of the last Check
	startedAt   cluster.Instant
	stableSince cluster.Instant // when the node time last stepped or the node returned to service
	// contradictedAt is the last time at which a clock suggested that the node time is ahead.
	contradictedAt cluster.Instant
	// startedEmpty means that the node started without records, and has not met a peer with an unproven
	// time since. Every record that the node can receive was therefore stamped by a proven time or by the
	// node's own time.
	startedEmpty bool
	// provenFrom is the start of the interval for which the safe time is proven. It is less than
	// ProbationPeriod ago only in a cluster that has just started without records: see provenSpan.
	provenFrom cluster.Instant

	pendingStep      time.Duration   // machine time minus node time, if that is a step; else zero
	pendingStepSince cluster.Instant // when the machine clock made the pending step
	peerDisputedStep bool            // a peer's machine clock has disagreed with the pending step
	stepVoters       int             // the most peers that have voted on the pending step at once
}

// New returns a Core whose node time is the machine time. Its safe time is zero until Start.
func New(now cluster.Instant, machineMS int64) *Core {
	c := &Core{startedAt: now, stableSince: now, provenFrom: now.Add(-ProbationPeriod)}
	c.nodeTimeOffsetMS = machineMS - instantToMS(now)
	return c
}

// Start supplies the settings, and the state that an earlier process has stored. Call it once, before Check.
func (c *Core) Start(cfg Config) {
	cfg.Tolerance = cmp.Or(cfg.Tolerance, DefaultTolerance)
	if cfg.StartsEmpty {
		cfg.StoredFloorMS = 0
	}
	c.cfg = cfg
	c.tolerance = cfg.Tolerance
	c.startedEmpty = cfg.StartsEmpty
	c.safeTimeOffsetMS = cfg.StoredFloorMS
}

func instantToMS(t cluster.Instant) int64 { return time.Duration(t).Milliseconds() }

func durationFromMS(ms int64) time.Duration {
	const limit = 1 << 43 // 278 years, which a Duration can hold
	return time.Duration(min(max(ms, -limit), limit)) * time.Millisecond
}

// NowMS returns the node time in milliseconds since the Unix epoch.
func (t *Times) NowMS(now cluster.Instant) int64 { return t.nodeTimeOffsetMS + instantToMS(now) }

// SafeMS returns the safe time. It is never later than NowMS.
func (t *Times) SafeMS(now cluster.Instant) int64 {
	if planted.Is(planted.ClockNotCompared) {
		return t.NowMS(now)
	}
	return min(t.NowMS(now), t.FloorMS(now))
}

// FloorMS returns a lower bound of the true time, to be stored for the next process. It never depends on a clock
// reading that may be wrong.
func (t *Times) FloorMS(now cluster.Instant) int64 { return t.safeTimeOffsetMS + instantToMS(now) }

// AgreesWith reports whether another node's time is within the tolerance of the node time.
func (t *Times) AgreesWith(now cluster.Instant, otherMS int64) bool {
	return durationFromMS(otherMS-t.NowMS(now)).Abs() <= t.tolerance
}

// Check follows the machine clock and compares the node time with the peers' clocks. Call it every
// CheckEvery, and whenever a peer's clock or the set of peers changes.
func (c *Core) Check(now cluster.Instant, in Input) {
	c.followMachineClock(now, &in)
	before := c.verdict
	c.tally = c.tallyNodeTimeVotes(c.NowMS(now), in.Peers)
	c.verdict = c.decideVerdict(now, &in)
	if planted.Is(planted.ClockNotCompared) {
		c.verdict = Unconfirmed
	}
	if c.verdict.AllowsServing() && !before.AllowsServing() {
		c.stableSince = now
	}
	c.advanceSafeTime(now, &in)
}

// Report returns the clock that heartbeats carry at the given moment.
func (c *Core) Report(now cluster.Instant) wire.Clock {
	r := wire.Clock{Status: wire.ClockWithdrawn, NodeMS: c.NowMS(now)}
	r.MachineMS = r.NodeMS + c.pendingStep.Milliseconds()
	switch {
	case c.startedEmpty:
	case c.leadOverSafeTime() > 0:
		r.SafeTimeLagMS = c.leadOverSafeTime().Milliseconds()
	case c.provenSpan(now) != unlimitedSpan:
		r.SinceEmptyStartMS = max(c.provenSpan(now).Milliseconds(), 1) // peers would read zero as an unlimited span
	}

	switch c.verdict {
	case Unconfirmed:
		r.Status = wire.ClockUnconfirmed
	case Confirmed:
		r.Status = wire.ClockConfirmed
	case Rewound:
		r.Status = wire.ClockKnownWrong
	}
	return r
}

// State describes a node's clock after a Check.
type State struct {
	Verdict Verdict
	// Offset is the node time minus the median of the peers' node times; zero without peers.
	Offset time.Duration
	// Agree and Disagree count the peers whose clocks were compared.
	Agree, Disagree int
	// IgnoredStep is the machine time minus the node time while a step is ignored; else zero.
	IgnoredStep time.Duration
	// LeadOverSafeTime is the node time minus the lower bound of the true time. If it is positive, the removal
	// of expired records lags by that much. It is negative if the verdict is Rewound.
	LeadOverSafeTime time.Duration
}

// State returns the result of the last Check.
func (c *Core) State() State {
	return State{Verdict: c.verdict, Offset: c.tally.medianOffset, Agree: c.tally.agree, Disagree: c.tally.disagree,
		IgnoredStep: c.pendingStep, LeadOverSafeTime: c.leadOverSafeTime()}
}
