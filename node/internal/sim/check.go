package sim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// checker holds the state of the invariant checks.
type checker struct {
	commits map[cluster.ViewKey]*wire.Commit
	// twinNotifiableSince holds the time from which a member has been able to notify a twin (a second process
	// with a node's ID) that the original process exists. The key is the host indexes of the twin and the
	// member. See twin.go.
	twinNotifiableSince map[[2]int]cluster.Instant
}

func newChecker() checker {
	return checker{commits: map[cluster.ViewKey]*wire.Commit{}, twinNotifiableSince: map[[2]int]cluster.Instant{}}
}

// fail ends the run with an invariant violation. Only the first violation is kept.
func (w *World) fail(format string, args ...any) {
	if w.Err == nil {
		w.Err = fmt.Errorf("at %v: %s", w.now, fmt.Sprintf(format, args...))
		w.logf("VIOLATION %v", w.Err)
	}
}

// checkCommit runs when a node adopts a View. It asserts that
//   - a View key always stands for the same members, in the same order, with the same reports;
//   - the node adopts the ballot that it accepted last;
//   - the counters of a node's View keys increase across all its incarnations, because its
//     writes use the counter as their regime.
func (w *World) checkCommit(n *Node, m *wire.Commit) {
	if first := w.checker.commits[m.View.Key]; first == nil {
		w.checker.commits[m.View.Key] = m
	} else if !cluster.SameMembers(first.View.Members, m.View.Members) ||
		!slices.EqualFunc(first.Payloads, m.Payloads, bytes.Equal) {
		w.fail("view key %v was committed with two different member lists or reports: %v and %v", m.View.Key, &first.View, &m.View)
	}
	if n.acceptedBallot != m.View.Key {
		w.fail("node%d last accepted ballot %v, but committed view %v", n.ID, n.acceptedBallot, m.View.Key)
	}
	if !m.View.Has(n.ID, n.Inc) {
		w.fail("node%d.%d committed view %v, of which it is not a member", n.ID, n.Inc, &m.View)
	}
	if n.newestCommitted.Counter >= m.View.Key.Counter {
		w.fail("node%d: view counter did not increase: committed %v, then %v", n.ID, n.newestCommitted, m.View.Key)
	}
	n.newestCommitted = m.View.Key
}

// checkAll asserts the ballot, lease and twin invariants after each event that ran a control plane.
func (w *World) checkAll() {
	for _, m := range w.Nodes {
		if m.Serves() {
			if v := m.View(); v.Key.Less(m.acceptedBallot) {
				w.fail("node%d serves in view %v after accepting the later ballot %v", m.ID, v.Key, m.acceptedBallot)
			}
			w.checkLease(m)
		}
	}
	w.checkTwins()
}

// checkLease asserts that no member of m's View has committed a later View while m serves reads. If the later
// View includes m, m must have accepted its ballot and stopped serving. Otherwise m's lease must have expired.
func (w *World) checkLease(m *Node) {
	// A node gives up its lease with its goodbye, of which the heartbeat core keeps no record.
	if m.leaving && m.proc != nil && m.proc.core.Now().LeaseExpiry <= m.Now() {
		return
	}

	v := m.View()
	for _, q := range v.Members {
		o := w.Node(q.Node)
		if o == m || !o.Up || o.Inc != q.Inc || o.View() == nil {
			continue
		}
		if ov := o.View(); v.Key.Less(ov.Key) {
			w.fail("lease outlived its view: node%d can serve in %v for another %v, but node%d has committed %v", m.ID, v,
				m.Heartbeat.LeaseExpiry(v).Sub(m.Now()), o.ID, ov)
		}
	}
}

// checkHeartbeat asserts that a node stops granting leases in its View once it has accepted a later ballot. The
// check tolerates one microsecond, because heartbeats sent at the same instant have SentAt times that differ by
// nanoseconds.
func (w *World) checkHeartbeat(n *Node, p *wire.Heartbeat) {
	if v := n.View(); v != nil && v.Key.Less(n.acceptedBallot) && p.SentAt > n.acceptedAt.Add(time.Microsecond) && !p.Frozen {
		w.fail("node%d granted a lease in view %v after accepting the later ballot %v", n.ID, p.View, n.acceptedBallot)
	}
}

// AllServeOneView reports whether all nodes that are up have committed the same View, are its only
// members, and may serve reads.
func (w *World) AllServeOneView() bool {
	var first *cluster.View
	up := 0
	for n := range w.liveNodes() {
		up++
		v := n.View()
		if v == nil || !v.Has(n.ID, n.Inc) || !n.Serves() {
			return false
		}
		if first == nil {
			first = v
		}
		if v.Key != first.Key {
			return false
		}
	}
	return up == 0 || len(first.Members) == up
}

// describeNodes returns the state of every node, for failure messages.
func (w *World) describeNodes() string {
	var b bytes.Buffer
	for _, n := range w.Nodes {
		if !n.Up {
			fmt.Fprintf(&b, "node%d down; ", n.ID)
			continue
		}
		p := n.proc.core.OwnProgress()
		fmt.Fprintf(&b, "node%d.%d %v frozen=%v serves=%v paused=%v partitions left %d unavailable %d; ",
			n.ID, n.Inc, n.View(), n.Membership.Frozen(), n.Serves(), n.Paused, p.Partitions, p.Unavailable)
	}
	return b.String()
}
