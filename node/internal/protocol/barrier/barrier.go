// Package barrier delays the responses of a strong-consistency namespace until a majority confirms the View. It is a
// read barrier, like ReadIndex in Raft.
//
// A response that reveals a record or its absence waits until a majority confirms that it is still in
// this node's View. An acknowledged write needs no confirmation: every replica that a later View
// could treat as complete has stored the write under this View.
//
// Invariant: the round that releases a response starts after the request arrived. A later View would
// need one of the same voters, so it cannot have served any request before then. The argument does
// not depend on clocks.
//
// A Core is not safe for concurrent use. Start reading at Core.Hold.
package barrier

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/roster"
)

const (
	// A round without a majority after resendAfter is resent to all voters. The delay then doubles up to maxResendAfter,
	// because repeats at a fixed rate would keep a congested link congested.
	resendAfter    = 20 * time.Millisecond
	maxResendAfter = 32 * resendAfter

	maxWaitingResponses = 1 << 16 // the most responses that may be held; further ones are rejected
	maxRoundsInFlight   = 4       // the most confirmation rounds that may await their votes
	// A round costs as much CPU time as tens of reads. So it overlaps the last one only if that began roundSpacing ago, as with
	// distant voters. Otherwise it starts when the last one ends, and covers all reads that have arrived meanwhile.
	roundSpacing = 2 * time.Millisecond
	// One round in roundsPerBroadcast goes to all voters. The following rounds go to those that responded
	// first.
	roundsPerBroadcast = 64
)

// Config configures a Core.
type Config struct {
	Self cluster.NodeID
	// HasLease, if not nil, lets reads rely on the node's lease instead of a majority's confirmation. No response waits
	// while it returns true.
	HasLease func() bool
	// Seq is the initial value of the round counter. It is random, so that replies to an earlier process
	// match no round.
	Seq uint64
	// Clock times the rounds.
	Clock interface{ Now() cluster.Instant }
}

// RespondFunc sends a response that was held, or a rejection if ok is false. The Core never calls it.
type RespondFunc func(ok bool)

// Query asks voters whether they are still in a View. If To is empty, there is nothing to send.
type Query struct {
	To   []cluster.NodeID
	Seq  uint64
	View cluster.ViewKey
}

// Stats counts the confirmation rounds that responses waited for.
type Stats struct {
	Rounds uint64        // rounds that a majority confirmed
	Time   time.Duration // total duration of those rounds
}

// Core is the read barrier of one namespace on one node. Each round covers all responses that were
// held before it started.
type Core struct {
	cfg                Config
	view               cluster.ViewKey // zero while the namespace is closed
	roster             roster.Roster
	otherVoters        []cluster.NodeID // the other voters in the View, fastest first
	isVoter            bool             // this node's vote counts
	lastRoundSeq       uint64           // the number of the last round
	rounds             []round          // in flight, oldest first
	nextRoundResponses []RespondFunc    // the responses that wait for the next round to start
	waitingCount       int              // the total number of held responses, in rounds and nextRoundResponses
	lastVotes          []cluster.NodeID // the voters that confirmed the last round
	stats              Stats
}

// round is a confirmation round in flight.
type round struct {
	seq               uint64
	startedAt, sentAt cluster.Instant  // the times of the first and the latest transmission
	votes             []cluster.NodeID // the voters that have confirmed the View
	responses         []RespondFunc
}

// New returns a Core that rejects all responses until Open is called.
func New(c Config) *Core { return &Core{cfg: c, lastRoundSeq: c.Seq} }

// Stats returns the counters.
func (c *Core) Stats() Stats { return c.stats }

// Open starts confirming responses in View v. voters are the members of v that vote in r.
func (c *Core) Open(v cluster.ViewKey, r *roster.Roster, voters []cluster.NodeID) {
	c.view = v
	c.roster = *r
	c.isVoter = slices.Contains(voters, c.cfg.Self)
	c.otherVoters = slices.DeleteFunc(slices.Clone(voters), func(n cluster.NodeID) bool { return n == c.cfg.Self })
}

// IsOwnMajority reports whether this node's vote is enough to confirm the open View.
func (c *Core) IsOwnMajority() bool { return c.isMajority(nil) }

// Close stops confirming, because the View may end. The caller rejects the returned responses.
func (c *Core) Close() []RespondFunc {
	c.view = cluster.ViewKey{}
	list := append(c.removeRounds(len(c.rounds)), c.nextRoundResponses...)
	c.nextRoundResponses, c.waitingCount = nil, 0
	return list
}

// HoldResult says whether Hold has rejected, confirmed or queued a response.
type HoldResult uint8

// These are the values of HoldResult. After Rejected and Confirmed, the caller calls the RespondFunc itself.
const (
	Rejected  HoldResult = iota // the Core is closed or full
	Confirmed                   // no other node has to confirm the View
	Held                        // Receive or Close will return the RespondFunc
)

// Hold delays a response until a majority confirms the open View, in which its record was read. The caller sends the
// returned Query.
func (c *Core) Hold(r RespondFunc) (HoldResult, Query) {
	switch {
	case c.view.IsZero() || c.waitingCount >= maxWaitingResponses:
		return Rejected, Query{}
	case c.IsOwnMajority(), c.cfg.HasLease != nil && c.cfg.HasLease():
		return Confirmed, Query{}
	case planted.Is(planted.StaleConfirmationUsed) && len(c.rounds) == 0 && c.isMajority(c.lastVotes):
		return Confirmed, Query{}
	}

	// The response cannot join a round in flight. A voter may have confirmed that round and then entered a later
	// View, whose master has overwritten the record before this request arrived.
	c.nextRoundResponses = append(c.nextRoundResponses, r)
	c.waitingCount++
	return Held, c.startRound()
}

// Receive handles a voter's reply to the round seq. The caller sends the Query, and then calls each RespondFunc with ok.
// ok is false if the voter has left the View. The View is then about to end, so all rounds in flight fail.
func (c *Core) Receive(from cluster.NodeID, seq uint64, ok bool) (ready []RespondFunc, q Query) {
	i := slices.IndexFunc(c.rounds, func(r round) bool { return r.seq == seq })
	if i < 0 || slices.Contains(c.rounds[i].votes, from) {
		return nil, Query{} // the round has ended, or the vote is a repeat
	}
	if !ok {
		ready = c.removeRounds(len(c.rounds))
		return ready, c.startRound()
	}

	r := &c.rounds[i]
	r.votes = append(r.votes, from)
	if c.isMajority(r.votes) {
		c.stats.Rounds++
		c.stats.Time += c.cfg.Clock.Now().Sub(r.startedAt)
		c.lastVotes = r.votes
		c.moveVotersToFront(r.votes)
		ready = c.removeRounds(i + 1) // a later round also covers the requests of earlier ones
	}

	// Responses may have been waiting for a round to end; see startRound.
	return ready, c.startRound()
}

// Tick returns the overdue rounds, and a new one if that is due. The caller sends them on a reliable connection. busy is set
// if any round is in flight.
func (c *Core) Tick() (resend []Query, busy bool) {
	for i := range c.rounds {
		r, now := &c.rounds[i], c.cfg.Clock.Now()
		delay := min(resendAfter+r.sentAt.Sub(r.startedAt), maxResendAfter)
		if now.Sub(r.sentAt) >= delay {
			r.sentAt = now
			resend = append(resend, Query{To: slices.Clone(c.otherVoters), Seq: r.seq, View: c.view})
		}
	}

	if q := c.startRound(); len(q.To) > 0 {
		resend = append(resend, q)
	}
	return resend, len(c.rounds) > 0
}

// Quorum returns the View and the fastest voters that form a majority with this node. The list is
// empty if the Core is closed, if no confirmation is needed, or if there is no majority.
func (c *Core) Quorum() (cluster.ViewKey, []cluster.NodeID) {
	if c.view.IsZero() || c.cfg.HasLease != nil {
		return cluster.ViewKey{}, nil
	}
	for n := range len(c.otherVoters) + 1 {
		if c.isMajority(c.otherVoters[:n]) {
			return c.view, slices.Clone(c.otherVoters[:n])
		}
	}
	return cluster.ViewKey{}, nil
}

// startRound starts a round for the responses in c.nextRoundResponses, unless they have to wait for the rounds in flight.
func (c *Core) startRound() Query {
	if len(c.nextRoundResponses) == 0 || len(c.rounds) >= maxRoundsInFlight {
		return Query{}
	}

	now := c.cfg.Clock.Now()
	if n := len(c.rounds); n > 0 && now.Sub(c.rounds[n-1].startedAt) < roundSpacing {
		return Query{}
	}

	c.lastRoundSeq++
	c.rounds = append(c.rounds, round{seq: c.lastRoundSeq, startedAt: now, sentAt: now, responses: c.nextRoundResponses})
	c.nextRoundResponses = nil

	// Query only the fastest voters that form a majority. If one of them is silent, Tick queries all voters.
	to := c.otherVoters
	isBroadcast := c.lastRoundSeq%roundsPerBroadcast == 1
	for i := range to {
		if !isBroadcast && c.isMajority(to[:i]) {
			to = to[:i]
			break
		}
	}
	return Query{To: slices.Clone(to), Seq: c.lastRoundSeq, View: c.view}
}

// removeRounds removes the n oldest rounds, and returns the responses that waited for them.
func (c *Core) removeRounds(n int) (list []RespondFunc) {
	for i := range c.rounds[:n] {
		list = append(list, c.rounds[i].responses...)
	}
	c.rounds = slices.Delete(c.rounds, 0, n)
	c.waitingCount -= len(list)
	return list
}

// isMajority reports whether the given voters form a majority with this node.
func (c *Core) isMajority(votes []cluster.NodeID) bool {
	return c.roster.HasMajority(func(v roster.Voter) bool {
		isOwnVote := v.Node == c.cfg.Self && c.isVoter
		return isOwnVote || slices.Contains(votes, v.Node)
	})
}

// moveVotersToFront moves the fastest voters to the front of c.otherVoters.
func (c *Core) moveVotersToFront(fastest []cluster.NodeID) {
	for i, n := range fastest {
		if at := slices.Index(c.otherVoters, n); at > i {
			copy(c.otherVoters[i+1:at+1], c.otherVoters[i:at])
			c.otherVoters[i] = n
		}
	}
}
