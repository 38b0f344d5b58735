package daemon

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"headroom/node/cgroup"
	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/linux"
	"headroom/node/status"
	"headroom/node/wire"
)

const (
	usageInterval = time.Second
	// bottleneckMemory is how long the status shows a bottleneck that has ended.
	bottleneckMemory = 5 * time.Minute
	// overloadEndLogDelay is the time without overload after which its end is logged. It limits the rate of both log lines.
	overloadEndLogDelay = 30 * time.Second
	// The CPU is the bottleneck from saturatedCPUShare of the cores, and is ruled out below spareCPUShare.
	saturatedCPUShare, spareCPUShare = 0.85, 0.5
	// Below idleCores, a node that is not overloaded saves the cost of runQueueTime.
	idleCores = 0.02
)

// usage describes a node during one usageInterval. Its counts are those of that interval.
type usage struct {
	member.Load
	rejected            uint64  // the sum of Load.Rejections
	cores, used, waited float64 // the cores that the process may use, has used, and has waited for
	isCPUMeasured       bool
	hotKey              string // describes the most requested record; it is only set during an overload
	hotKeyShare         float64
}

func (u *usage) isShedding() bool { return u.rejected+u.Refusing > 0 }

func (u *usage) isLong(q wire.Queue) bool {
	return u.Rejections[q] > 0 || u.IsDelayed(q)
}

// bottleneck returns the resource that limits the node if it is overloaded, and whether it is the node's own.
func (u *usage) bottleneck() (resource string, isOwn bool) {
	switch {
	case u.hotKeyShare > 0.5 || u.Rejections[wire.QueueRecord] > u.rejected/2:
		return status.ResourceHotKey, true
	case u.used >= saturatedCPUShare*u.cores: // this precedes the devices, because their queues need CPU time too
		return status.ResourceCPU, true
	case u.isLong(wire.QueueDeviceWrites):
		return status.ResourceDeviceWrites, true
	case u.isLong(wire.QueueDeviceReads):
		return status.ResourceDeviceReads, true
	case u.used+u.waited >= saturatedCPUShare*u.cores || u.waited > max(u.used, 0.5): // throttled, or short of cores
		return status.ResourceCPU, true
	case !u.isCPUMeasured || u.used+u.waited >= spareCPUShare*u.cores:
		return status.ResourceUnknown, false
	case u.isLong(wire.QueueReplica) || u.isLong(wire.QueueMaster):
		return status.ResourcePeer, false
	}
	return status.ResourceNetwork, false
}

// evidence returns the measurements that point to a resource.
func (u *usage) evidence(resource string) string {
	switch {
	case resource == status.ResourceHotKey:
		return u.hotKey
	case resource == status.ResourceDeviceWrites || resource == status.ResourceDeviceReads:
		delay := max(u.Delays[wire.QueueDeviceWrites], u.Delays[wire.QueueDeviceReads])
		return fmt.Sprintf("requests queue for a device for %d ms, and %d a second are rejected", delay.Milliseconds(), u.rejected)
	case !u.isCPUMeasured:
		return fmt.Sprintf("the process uses %.2f of %.3g cores, but its wait for a core cannot be measured", u.used, u.cores)
	}
	return fmt.Sprintf("the process uses %.2f of %.3g cores, and waits for %.2f more", u.used, u.cores, u.waited)
}

// observation is a bottleneck, and when it was last seen.
type observation struct {
	resource, evidence string
	at                 cluster.Instant
}

// statusAt returns nil if o is nil or too old.
func (o *observation) statusAt(now cluster.Instant) *status.Bottleneck {
	if o == nil || now.Sub(o.at) > bottleneckMemory {
		return nil
	}
	return &status.Bottleneck{Resource: o.resource, Evidence: o.evidence, AgoS: max(now.Sub(o.at), 0).Seconds()}
}

// loadMonitor decides whether the node is overloaded, and by which resource.
type loadMonitor struct {
	overload, saturation atomic.Pointer[observation] // the sources of status.Load

	// Only the periodic tasks use the remaining fields, under their lock.
	measuredAt        cluster.Instant
	totals            member.Load   // this and the two times are the counters at measuredAt
	cpuTime, waitTime time.Duration // zero if unknown
	wasShedding       bool          // in the last interval
	isLogged          bool          // the log has the beginning of an overload, but not its end
}

// measure returns the usage since the last call.
func (m *loadMonitor) measure(env *environment, now cluster.Instant) *usage {
	totals, cpuTime, seconds := env.core.Load(), linux.OwnCPUTime(), now.Sub(m.measuredAt).Seconds()
	totals.Rejections[wire.QueueInput] += env.core.OverdueRequests() // they have waited in that queue for their whole timeout
	u := &usage{Load: totals, cores: env.usableResources.Cores, used: (cpuTime - m.cpuTime).Seconds() / seconds}
	u.Refusing -= m.totals.Refusing
	for q := range u.Rejections {
		u.Rejections[q] -= m.totals.Rejections[q]
		u.rejected += u.Rejections[q]
	}

	var waitTime time.Duration
	if u.isShedding() || u.used > idleCores {
		waitTime = runQueueTime() // includes the time for which a CPU quota has throttled the threads
		u.cores = cgroup.Usable().Cores
	}
	u.isCPUMeasured = cpuTime > 0 && waitTime > 0 && m.waitTime > 0
	if u.isCPUMeasured {
		u.waited = max(waitTime-m.waitTime, 0).Seconds() / seconds
	}
	if u.isShedding() {
		u.hotKey, u.hotKeyShare = env.namespaces.hottestKey()
	}

	m.measuredAt, m.totals, m.cpuTime, m.waitTime = now, totals, cpuTime, waitTime
	return u
}

// hottestKey describes the record with the most sampled requests, and returns its share of the samples of all namespaces.
func (l namespaceList) hottestKey() (text string, share float64) {
	most, total := 0, 0
	for _, ns := range l {
		digest, requests, samples := ns.Stats.HotKeys.Hottest()
		total += samples
		if requests > most {
			most = requests
			text = fmt.Sprintf("%d of %d sampled requests are for digest:%x in namespace %s", requests, samples, digest[:], ns.cfg.Name)
		}
	}
	const minSamples = 100 // fewer can point to one record by chance
	return cmp.Or(text, "its clients' requests arrive through other nodes"), float64(most) / float64(max(total, minSamples))
}

// update records the usage of an interval.
func (m *loadMonitor) update(log *slog.Logger, now cluster.Instant, u *usage) {
	resource, isOwn := u.bottleneck()
	seen := &observation{resource, u.evidence(resource), now}
	if isOwn {
		m.saturation.Store(seen)
	} else if s := m.saturation.Load(); s.statusAt(now).IsCurrent() {
		// Clients go on refusing calls for a moment after the load has fallen. The idle CPU then says nothing about the cause.
		seen.resource, seen.evidence = s.resource, s.evidence
	}

	// The first interval of an overload is only partly loaded, so it could name the wrong resource.
	isOverloaded := u.isShedding() && m.wasShedding
	m.wasShedding = u.isShedding()
	if isOverloaded {
		m.overload.Store(seen)
	}

	if isOverloaded && !m.isLogged {
		m.isLogged = true
		log.Warn("overloaded; run `headroom-node diagnose` for the remedy", "resource", seen.resource, "evidence", seen.evidence)
	} else if last := m.overload.Load(); m.isLogged && now.Sub(last.at) >= overloadEndLogDelay {
		m.isLogged = false
		log.Info("overload has ended", "resource", last.resource, "ago", now.Sub(last.at).Round(time.Second))
	}
}

func (m *loadMonitor) statusAt(now cluster.Instant) *status.Load {
	return &status.Load{Overload: m.overload.Load().statusAt(now), Saturation: m.saturation.Load().statusAt(now)}
}
