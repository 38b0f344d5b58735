package testbed

import (
	"cmp"
	"maps"
	"slices"

	"headroom/loadgen/result"
)

// conflictKey is the key of one node's counter of discarded versions.
type conflictKey struct{ node, namespace, cause string }

// processID identifies a node's process. A different PID or a lower uptime means a restart.
type processID struct {
	pid     int
	uptimeS float64
}

// conflictCounter sums the versions that the nodes report to have discarded after network partitions.
// A restart resets a node's counters, so the last counts of each earlier process are kept. A counter
// can also decrease: if two nodes counted the same version, one of them retracts it.
type conflictCounter struct {
	currentCounts map[conflictKey]int64 // the counts of each node's current process
	earlierCounts map[conflictKey]int64 // the summed counts of its earlier processes
	processes     map[string]processID  // the process that sent each node's last status
}

// record records a node's status. It returns the newly discarded versions.
func (c *conflictCounter) record(node string, s *Status) (news []result.Conflict) {
	if c.currentCounts == nil {
		c.currentCounts = map[conflictKey]int64{}
		c.earlierCounts = map[conflictKey]int64{}
		c.processes = map[string]processID{}
	}

	is := processID{s.Process.PID, s.Process.UptimeS}
	was, seen := c.processes[node]
	restarted := seen && (was.pid != is.pid || is.uptimeS < was.uptimeS)
	c.processes[node] = is

	for _, ns := range s.Namespaces {
		counts := map[string]uint64{"access": ns.Conflicts.Access, "merge": ns.Conflicts.Merge}
		for _, cause := range slices.Sorted(maps.Keys(counts)) {
			k := conflictKey{node, ns.Name, cause}
			n := int64(counts[cause])
			before := c.currentCounts[k]
			if restarted {
				c.earlierCounts[k] += before
				before = 0
			}
			if n > before {
				news = append(news, result.Conflict{Namespace: ns.Name, Cause: cause, Discarded: n - before})
			}
			c.currentCounts[k] = n
		}
	}
	return news
}

// sum returns the totals of all nodes, sorted by namespace and cause.
func (c *conflictCounter) sum() []result.Conflict {
	sums := map[result.Conflict]int64{}
	for _, m := range []map[conflictKey]int64{c.currentCounts, c.earlierCounts} {
		for k, n := range m {
			sums[result.Conflict{Namespace: k.namespace, Cause: k.cause}] += n
		}
	}
	list := []result.Conflict{}
	for k, n := range sums {
		k.Discarded = n
		list = append(list, k)
	}
	slices.SortFunc(list, func(a, b result.Conflict) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Cause, b.Cause))
	})
	return list
}

// Conflicts returns how many acknowledged versions the nodes discarded after network partitions,
// by namespace and cause, as of their last status.
func (w *Watcher) Conflicts() []result.Conflict {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.conflicts.sum()
}
