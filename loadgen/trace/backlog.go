package trace

import (
	"fmt"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/workloads/display"
)

const (
	// backlogInterval is the time between two readings of a server's memory. By default, a server updates its count of
	// the clients' memory as often.
	backlogInterval = 100 * time.Millisecond
	// minBacklogBytes is the minimum budget for the backlog, which is the MONITOR output that a server buffers for the
	// capture. The buffers of other clients vary by about this much.
	minBacklogBytes = 1 << 20
	// fullCachePercent is the backlog that is allowed on a cache without free memory, in percent of maxmemory. Most
	// captures are of such a cache, and any backlog makes it evict keys.
	fullCachePercent = 1
)

// serverMemory is a reading of a server's memory. Sizes are in bytes.
type serverMemory struct {
	known                       bool
	limit, free                 int64 // relative to maxmemory or, if that is not set, to the machine's memory
	clientBytes                 int64 // the buffers of all clients, which include the backlog of MONITOR
	evicts                      bool  // the server has a maxmemory and an eviction policy
	evictedKeys, rejectedWrites int64 // since the server started
}

// parseServerMemory reads the reply to INFO.
func parseServerMemory(info Reply) serverMemory {
	fields := serverinfo.ParseRedis(info.Text)
	number := fields.IntOrZero

	m := serverMemory{limit: number("maxmemory"), clientBytes: number("mem_clients_normal"),
		evictedKeys: number("evicted_keys"), rejectedWrites: fields.Subtable("errorstat_OOM").IntOrZero("count")}
	used := number("used_memory") - number("mem_not_counted_for_evict")
	m.evicts = m.limit > 0 && fields["maxmemory_policy"] != "noeviction"
	if m.limit == 0 {
		m.limit = number("total_system_memory")
		used = max(used, number("used_memory_rss"))
	}
	m.free = m.limit - used
	m.known = m.limit > 0 && fields["mem_clients_normal"] != ""
	return m
}

// backlogBudget returns the largest MONITOR backlog that the server may hold, given its current backlog.
// The budget is half of the memory that would be free without any backlog, but at least minBacklogBytes.
// On a server that evicts, it is also at least fullCachePercent of the memory limit.
func (m serverMemory) backlogBudget(backlog int64) int64 {
	budget := max((m.free+backlog)/2, minBacklogBytes)
	if m.evicts {
		return max(budget, m.limit/100*fullCachePercent)
	}
	return budget
}

// readMemory reads the server's memory. The result is unknown after an error, which the other queries report.
func (r *recorder) readMemory() serverMemory {
	r.mu.Lock()
	defer r.mu.Unlock()
	replies, err := r.queryLocked([]string{"INFO", "default"})
	if err != nil {
		return serverMemory{}
	}
	return parseServerMemory(replies[0])
}

// checkFreeMemory takes the first reading. It returns an error if any backlog would make the server reject writes, and
// otherwise a warning, or "".
func (r *recorder) checkFreeMemory() (warning string, _ error) {
	m := r.readMemory()
	r.memoryBefore = m
	switch budget := m.backlogBudget(0); {
	case !m.known:
		return r.Name + ": INFO does not report the free memory, so the backlog of MONITOR may cause evictions or rejected writes", nil
	case m.free >= budget:
		return "", nil
	case m.evicts:
		return fmt.Sprintf("%s is at maxmemory and evicts keys to hold the backlog of MONITOR; the capture stops if that exceeds %s",
			r.Name, display.Bytes(float64(budget))), nil
	}
	return "", fmt.Errorf("only %s of memory are free, so the backlog of MONITOR could make the server reject writes; raise maxmemory first",
		display.Bytes(float64(max(m.free, 0))))
}

// watchBacklog reads the server's memory until done is closed. It returns an error as soon as the backlog exceeds its
// budget. All growth of the clients' buffers counts as backlog.
func (r *recorder) watchBacklog(done <-chan struct{}) error {
	if !r.memoryBefore.known {
		return nil
	}

	base := r.memoryBefore.clientBytes
	for {
		select {
		case <-done:
			return nil
		case <-time.After(backlogInterval):
		}

		m := r.readMemory()
		if !m.known {
			continue
		}
		base = min(base, m.clientBytes)
		backlog := m.clientBytes - base
		budget := min(m.backlogBudget(backlog), r.memoryBefore.backlogBudget(0)) // the memory that evictions free does not count
		if backlog > budget {
			return fmt.Errorf("the server's client buffers, which hold the backlog of MONITOR, grew by %s, and its free memory allows %s; "+
				"capture from a machine closer to the server, or raise maxmemory",
				display.Bytes(float64(backlog)), display.Bytes(float64(budget)))
		}
	}
}

// warnOfSideEffects reads the server's memory one last time, and warns of any evictions and rejected writes during the capture.
func (r *recorder) warnOfSideEffects() {
	before, after := r.memoryBefore, r.readMemory()
	if !before.known {
		return
	}

	warn := func(event string) {
		r.warnings = append(r.warnings,
			r.Name+" "+event+" during the capture; the backlog of MONITOR counts against maxmemory, and may have caused that")
	}
	if !after.known && before.evicts {
		warn("may have evicted keys")
	}
	if n := after.evictedKeys - before.evictedKeys; n > 0 {
		warn("evicted " + display.Plural(n, "key"))
	}
	if n := after.rejectedWrites - before.rejectedWrites; n > 0 {
		warn("rejected " + display.Plural(n, "write"))
	}
}

// hashCost returns how many keys a hash counts as in a batch of lookups. If the backlog budget is small, the cost rises
// so that a batch holds only one hash per MiB of the budget.
func (r *recorder) hashCost() int {
	if !r.memoryBefore.known {
		return hashLookupCost
	}
	return max(hashLookupCost, int(lookupBatchKeys/(r.memoryBefore.backlogBudget(0)>>20)))
}
