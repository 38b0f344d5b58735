package daemon

import (
	"context"
	"fmt"
	"time"

	"headroom/node/status"
	"headroom/node/storage"
	"headroom/node/timer"
)

// evictionState is how close a namespace is to evicting records.
type evictionState uint8

const (
	evictOff evictionState = iota
	evictIdle
	evictSoon
	evictActive
	evictStalled
)

// String returns the name of the state in status and logs.
func (e evictionState) String() string {
	return [...]string{"off", "idle", "soon", status.Evicting, "stalled"}[e]
}

// usedPct returns the usage, in percent, of the namespace's memory limit or of its fullest working
// device, whichever is higher.
func usedPct(cfg *NamespaceConfig, st storage.Stats, devices []storage.DeviceStats) float64 {
	share := 0.0
	if cfg.MemoryLimit > 0 {
		share = float64(st.IndexBytes+st.DataBytes) / float64(cfg.MemoryLimit)
	}
	for _, d := range devices {
		if d.Err == nil && d.SizeBytes > 0 {
			share = max(share, float64(d.UsedBytes)/float64(d.SizeBytes))
		}
	}
	return 100 * share
}

// evictionStateOf returns the eviction state of a namespace at the given usage.
func evictionStateOf(cfg *NamespaceConfig, pct float64) evictionState {
	switch threshold := float64(cfg.EvictUsed); {
	case threshold == 0:
		return evictOff
	case pct > threshold:
		return evictActive
	case pct > capacityWarnShare*threshold:
		return evictSoon
	}
	return evictIdle
}

// evictionState returns the namespace's eviction state at the given usage. The usage of a full cache stays just below
// the threshold, so the state also takes recent evictions into account.
func (ns *namespace) evictionState(pct float64) evictionState {
	switch {
	case ns.Eviction.Stalled():
		return evictStalled
	case ns.Eviction.Active():
		return evictActive
	}
	return evictionStateOf(ns.currentConfig(), pct)
}

const policyLRU = "lru"

// evictionPolicy returns the value of evict-policy that is in force.
func (ns *namespace) evictionPolicy() string {
	if c := ns.CommittedPlan(); c != nil && c.Eviction.LRU {
		return policyLRU
	}
	return "expiry"
}

// runEviction runs the namespace's eviction and logs changes of its state, until ctx ends.
func (ns *namespace) runEviction(ctx context.Context) {
	var state evictionState
	var checkedAt time.Time
	for timer.Sleep(ctx, ns.Eviction.Step()) {
		if time.Since(checkedAt) < capacityCheckInterval {
			continue
		}
		pct := usedPct(ns.currentConfig(), ns.store.Stats(), ns.configuredDevices())
		was := state
		state = ns.evictionState(pct)
		checkedAt = time.Now()
		if state != was {
			ns.logEviction(was, state, pct)
		}
	}
}

// logEviction logs a change of the eviction state.
func (ns *namespace) logEviction(was, is evictionState, pct float64) {
	log := ns.log.With("namespace", ns.cfg.Name, "used_pct", fmt.Sprintf("%.1f", pct), "evict_used", ns.currentConfig().EvictUsed)
	switch {
	case is == evictStalled && ns.Eviction.IsSuspended():
		log.Error("eviction is held back, because it would remove most records from all nodes: correct this node's limits, or lower them on all nodes")
	case is == evictStalled && ns.evictionPolicy() == policyLRU:
		log.Error("eviction is stalled: a node may be overloaded; run headroom-node diagnose")
	case is == evictStalled:
		log.Error("eviction is stalled: records without a TTL and tombstones keep the usage above evict-used; raise the limit, or add nodes")
	case ns.evictionPolicy() == policyLRU: // such a cache is meant to be full
		log.Info("the eviction state has changed", "level", is.String(), "evict_policy", policyLRU)
	case is == evictSoon && was < is:
		log.Warn("eviction will start soon: delete records, raise the limit, or add nodes")
	case is == evictActive:
		log.Warn("evicting the records closest to expiry")
	case was > evictIdle:
		log.Info("usage is below the eviction threshold again", "level", is.String())
	}
}
