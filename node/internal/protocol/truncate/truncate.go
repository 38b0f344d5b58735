// Package truncate deletes all records of a set or a namespace at one point in time. Package member
// supplies the View changes, the store and the file.
//
// A truncation takes effect with a View change, when all members are frozen. The node that takes the command puts it
// into its Report, and every member derives the same [Mark] from the commit. A mark records the set, the View and the
// time of one truncation. From then on the records that it covers count as deleted. Reports carry the marks, so a node
// that joins or returns has them before it serves. A Sweep deletes the records themselves in the background.
//
// A mark's time is later than all members' clocks, and than the last known clock of a failed node, which may hold
// unreplicated writes. Every node gets the marks, so the covered records need no tombstones.
//
// Invariant: a truncate command succeeds only when every member has stored the command's mark.
//
// Marks is immutable, and no other type is safe for concurrent use. Start reading at Mark, then
// Requests, Decide and Sweep.
package truncate

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/partition"
	"headroom/node/record"
)

const (
	// requestTimeout is how long a truncation may wait for its View and for all members.
	requestTimeout = 5 * time.Second
	// maxPendingRequests bounds the truncations of a namespace that wait on one node.
	maxPendingRequests = 8
)

var (
	// ErrBusy is the error of a truncation that the node has no capacity for. Nothing was truncated.
	ErrBusy = errors.New("too many truncations are waiting on this node: try again")
	// ErrClosed is the error of a truncation on a node that may not serve the namespace.
	ErrClosed = errors.New("this node has no quorum, has not found its cluster or lacks partitions of a cache, so nothing was truncated")

	errInDoubt = errors.New("the cluster did not confirm the truncation in time; it may or may not take effect: truncate again")
)

// Requests holds the truncate commands of one namespace that are pending on one node. The zero
// value is empty.
type Requests struct {
	pending []*request
	lastID  uint64
}

// request is a pending truncate command.
type request struct {
	Mark
	id       uint64
	deadline cluster.Instant
	applied  bool // this node has applied the truncation, and the other members have yet to confirm it
	done     func(error)
}

// Len returns the number of pending commands.
func (r *Requests) Len() int { return len(r.pending) }

// Full reports whether another command must be rejected with ErrBusy.
func (r *Requests) Full() bool { return len(r.pending) >= maxPendingRequests }

// WantsView reports whether a command waits for a View change.
func (r *Requests) WantsView() bool {
	return slices.ContainsFunc(r.pending, func(q *request) bool { return !q.applied })
}

// Retention determines for how long a node reports a truncation Mark, and how many marks fit into its report.
type Retention struct {
	Horizon    time.Duration // how long a mark is kept, which is as long as a tombstone
	Namespaces int           // the number of namespaces that share the space in a report
}

// Unexpired returns a copy of marks without those that are older than r.Horizon. nowMS is the node time,
// and safeMS a time that has certainly passed.
func (r Retention) Unexpired(marks []Mark, nowMS, safeMS int64) []Mark {
	list := slices.Clone(marks)
	for i := range list {
		if list[i].truncatedAtMS > nowMS+hlc.MaxAheadMS { // truncatedAtMS came from a clock that was ahead, directly or through a stamp
			list[i].truncatedAtMS = nowMS
		}
	}
	oldest := safeMS - r.Horizon.Milliseconds()
	return slices.DeleteFunc(list, func(m Mark) bool { return m.truncatedAtMS < oldest })
}

// marksThatFit returns the newest marks that fit into a report that also has the given number of
// requests.
func (r Retention) marksThatFit(list []Mark, requests int) []Mark {
	const head = 32 // the bytes of the clock, the ID and the counts
	free := partition.MaxTruncationBytes/r.Namespaces - head - requests*(fixedMarkBytes+record.MaxSet)
	for i := range list {
		free -= fixedMarkBytes + len(list[i].set)
		if free < 0 {
			return list[:i]
		}
	}
	return list
}

// CheckSpace returns an error if the members' reports cannot hold a truncation mark for set in addition to the marks
// that are still needed.
func (r *Requests) CheckSpace(set string, needed []Mark, k Retention) error {
	others := slices.DeleteFunc(slices.Clone(needed), func(m Mark) bool { return set == "" || m.set == set })
	if len(k.marksThatFit(others, len(r.pending)+1)) < len(others) {
		return fmt.Errorf("%d sets were truncated in the last %v, which is the limit: wait, or truncate the whole namespace",
			len(others), k.Horizon)
	}
	return nil
}

// Add queues a command to truncate the records of a set that were written before beforeMS. An empty set means
// the whole namespace, and a zero beforeMS means now. The caller then requests a View change. Commit or Tick
// calls done once.
func (r *Requests) Add(now cluster.Instant, set string, beforeMS int64, done func(error)) {
	r.lastID++
	r.pending = append(r.pending, &request{
		Mark:     Mark{set: set, Before: hlc.FromMillis(beforeMS)},
		id:       r.lastID,
		deadline: now.Add(requestTimeout),
		done:     done,
	})
}

// Report returns this node's Report without its Clock. needed lists the truncations that the cluster must still
// remember.
func (r *Requests) Report(needed []Mark, k Retention) Report {
	var x Report
	for _, q := range r.pending {
		if !q.applied {
			x.requests = append(x.requests, q.Mark)
			x.lastRequestID = q.id
		}
	}
	if !planted.Is(planted.TruncationNotPassedOn) {
		x.Marks = k.marksThatFit(needed, len(x.requests))
	}
	return x
}

// Commit applies a View's outcome to the commands that the node self has reported for it. storeErr is
// the result of storing the marks. Commit returns the sets that these commands have truncated.
func (r *Requests) Commit(o *Outcome, self cluster.NodeID, storeErr error) (sets []string) {
	r.finishRequests(func(q *request) (bool, error) {
		switch {
		case q.applied || q.id > o.lastRequestIDs[self]: // an earlier View applied the command, or the report did not include it
			return false, nil
		case o.closed:
			return true, fmt.Errorf("namespace %s: %w", o.namespace, ErrClosed)
		}
		q.applied = true
		sets = append(sets, q.set)

		// The command ends here only if storing has failed. Otherwise the error is ignored, and Tick ends the
		// command.
		return storeErr != nil, fmt.Errorf("the truncation is in force, but may not survive a restart: %w", storeErr)
	})
	return sets
}

// Tick acknowledges the applied commands if all members have committed this node's View, and fails
// the commands that are overdue.
func (r *Requests) Tick(now cluster.Instant, allCommitted bool) {
	r.finishRequests(func(q *request) (bool, error) {
		if q.applied && allCommitted {
			return true, nil
		}
		return now >= q.deadline, errInDoubt
	})
}

// finishRequests calls the function "ends" for each pending request. If it returns true, the request completes with
// the returned error.
func (r *Requests) finishRequests(ends func(q *request) (bool, error)) {
	r.pending = slices.DeleteFunc(r.pending, func(q *request) bool {
		ended, err := ends(q)
		if ended {
			q.done(err)
		}
		return ended
	})
}
