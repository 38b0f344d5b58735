package analysis

import (
	"cmp"
	"math"
	"slices"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

const (
	// nearConnectionLimit is the share of the connection limit above which a deployment or a burst of reconnections may
	// reach it.
	nearConnectionLimit = 0.8
	// nearBufferLimit is the share of its own limit, and largeBufferShare that of the data limit, above which a buffer
	// is at risk.
	nearBufferLimit, largeBufferShare = 0.5, 0.25
	// smallBufferBytes is the size below which a buffer or a lag is harmless under any usual limit.
	smallBufferBytes = 1 << 20
	// maxReplicaDelay is the age in seconds of unacknowledged writes from which a replica lags. A healthy replica
	// acknowledges once a second.
	maxReplicaDelay = 5
	// maxEventsPerDay tolerates a daily backup, which counts as a full synchronization, and the odd lost client.
	maxEventsPerDay = 2
	// recentSeconds is the time within which a single event counts as a risk.
	recentSeconds = 3600
)

// checker evaluates the checks of an observed cluster. It produces no sentences.
type checker struct {
	cluster   *currentCluster
	today     *requirements.Today              // the measurements, not scaled
	resources []planfile.ResourceHeadroom      // the utilizations that were evaluated; may be empty
	isSoon    func(requirements.Forecast) bool // reports whether a forecast is a risk
	health    *planfile.Health
}

// run returns the health of the cluster, with every check that applies to its store.
func (k *checker) run() *planfile.Health {
	c, t := k.cluster, k.today
	x := &planfile.Health{
		Faults:          t.Faults,
		RejectedPerSec:  t.RejectedWrites,
		Cache:           c.isCache(),
		EvictionsPerSec: t.Evictions,
		Fills:           c.forecastFull(*t),
	}
	if ratio, ok := t.HitRatio(); ok {
		x.HitRatio = &ratio
	}
	k.health = x
	x.Checks = []planfile.HealthCheck{k.checkAvailability(), k.checkRejectedWrites(), k.checkMemory()}
	if k.isRedis() && c.Req.Store.Policy != "" && t.DataLimit > 0 {
		x.Checks = append(x.Checks, k.checkEvictions())
	}
	x.Checks = append(x.Checks, k.checkResident())
	devices := k.checkResources(planfile.CheckDevices, planfile.DeviceBytes, planfile.DeviceIOPS)
	if devices.Outcome != planfile.CheckNotRun {
		x.Checks = append(x.Checks, devices)
	}
	x.Checks = append(x.Checks, k.checkCPU(), k.checkNetwork(), k.checkConnections())
	if k.isRedis() {
		x.Checks = append(x.Checks, k.checkClientBuffers())
	}
	for _, check := range []planfile.HealthCheck{k.checkReplicaLag(), k.checkFullSyncs(), k.checkReplicaLimits()} {
		if k.isRedis() && t.Copies != 1 || check.Outcome == planfile.CheckAtRisk {
			x.Checks = append(x.Checks, check)
		}
	}
	x.Status, x.NotChecked, x.FirstLimit = statusOf(x), x.Count(planfile.CheckNotRun), firstLimit(x)
	return x
}

// isRedis reports whether the servers are like Redis: they execute commands in one thread, and buffer for their clients
// and replicas.
func (k *checker) isRedis() bool {
	return k.cluster.isModeled && k.cluster.Store.Traits().Monitoring == store.InfoCommand
}

// newCheck returns a check that is ok if it could run. It fails now if one of the given faults was observed.
func (k *checker) newCheck(name planfile.CheckName, ran bool, faults ...requirements.Fault) planfile.HealthCheck {
	c := planfile.HealthCheck{Name: name, Outcome: planfile.CheckNotRun}
	if ran {
		c.Outcome = planfile.CheckOK
	}
	for _, f := range faults {
		if slices.Contains(k.today.Faults, f) {
			c.Faults = append(c.Faults, f)
		}
	}
	flagIf(&c, len(c.Faults) > 0, planfile.FailsNow)
	return c
}

// flagIf marks a check as at risk if the condition holds. A check keeps its first cause.
func flagIf(c *planfile.HealthCheck, condition bool, cause planfile.Cause) {
	if condition {
		c.Outcome, c.Cause = planfile.CheckAtRisk, cmp.Or(c.Cause, cause)
	}
}

// measured reports whether an aspect of the cluster was measured during a watch.
func (k *checker) measured(aspect requirements.Unknown) bool {
	return k.today.Watched > 0 && !k.today.IsUnknown(aspect)
}

// isRecurring reports whether there were more than maxEventsPerDay events a day, or one within recentSeconds.
func (k *checker) isRecurring(e requirements.Events) bool {
	const secondsPerDay = 24 * 3600
	return isRecent(e) || e.Count.Value > maxEventsPerDay*k.today.Saturation.History/secondsPerDay
}

// isRecent reports whether an event is known to have happened within recentSeconds.
func isRecent(e requirements.Events) bool {
	return e.Count.Value > 0 && e.Ago > 0 && e.Ago <= recentSeconds
}

// applyUtilization raises the utilization of a check, which then has run. Above 1, the limit is reached.
func applyUtilization(c *planfile.HealthCheck, use float64) {
	if c.Outcome == planfile.CheckNotRun {
		c.Outcome = planfile.CheckOK
	}
	if c.Utilization == nil || use > *c.Utilization {
		c.Utilization = planfile.Finite(use)
	}
	if use > 1+plan.Tolerance {
		c.SecondsLeft = new(0.0)
		flagIf(c, true, planfile.NearLimit)
	}
}

// applyForecast sets the time that is left, unless the growth is not steady, or is no risk and was seen too briefly.
func (k *checker) applyForecast(c *planfile.HealthCheck, f requirements.Forecast) {
	if math.IsInf(f.Latest, 1) || f.Short && !k.isSoon(f) {
		return
	}
	c.SecondsLeft = &f.Earliest
	flagIf(c, f.Latest == 0, planfile.NearLimit)
	flagIf(c, k.isSoon(f), planfile.Grows)
}

// applyLevel compares a level with a limit, of which it may use the share near.
func (k *checker) applyLevel(c *planfile.HealthCheck, l requirements.Level, limit, near float64) {
	if limit == 0 {
		return
	}
	seconds := l.TimeUntil(limit)
	c.Utilization = new(l.Used.Value / limit)
	k.applyForecast(c, requirements.Forecast{Earliest: seconds, Latest: seconds, Short: k.today.IsTooShortFor(seconds)})
	flagIf(c, l.Used.Value > near*limit, planfile.NearLimit)
}

// checkResources returns a check of the highest utilization among the given resources.
func (k *checker) checkResources(name planfile.CheckName, resources ...planfile.Resource) planfile.HealthCheck {
	c := k.newCheck(name, false)
	for _, r := range k.resources {
		if slices.ContainsFunc(resources, func(want planfile.Resource) bool { return want.Key() == r.Resource }) {
			applyUtilization(&c, planfile.OrInf(r.Healthy))
		}
	}
	return c
}

func (k *checker) checkAvailability() planfile.HealthCheck {
	return k.newCheck(planfile.CheckAvailability, k.measured(requirements.UnknownTopology) && k.measured(requirements.UnknownRates),
		requirements.Unavailable, requirements.ServerDown, requirements.Restarted, requirements.PersistenceFailing)
}

func (k *checker) checkRejectedWrites() planfile.HealthCheck {
	c := k.newCheck(planfile.CheckRejectedWrites, k.measured(requirements.UnknownRejections), requirements.WritesStopped)
	flagIf(&c, k.today.RejectedWrites > 0, planfile.FailsNow)
	flagIf(&c, k.today.Saturation.RejectedWrites.Count.Value > 0, planfile.FailedBefore)
	return c
}

// unevictableShare returns the share of the data limit that eviction cannot free, and whether that is all of the data.
func (k *checker) unevictableShare() (share float64, all bool) {
	t := k.today
	if t.DataLimit == 0 {
		return 0, true
	}
	if u := k.cluster.withToday(*t).Unevictable(); u.Bytes < t.DataBase() {
		return u.Bytes / t.DataLimit, false
	}
	return k.cluster.peakDataBytes() / t.DataLimit, true
}

// checkMemory checks the memory that cannot be evicted against the data limit.
func (k *checker) checkMemory() planfile.HealthCheck {
	x := k.health
	c := k.newCheck(planfile.CheckMemory, x.Fills != nil || x.Cache)
	if f, ok := k.cluster.withToday(*k.today).TimeUntilExhausted(); ok && (f.Latest > 0 || !x.Cache) {
		k.applyForecast(&c, f)
	}
	if x.Cache {
		return c
	}
	share, all := k.unevictableShare()
	if share > 0 {
		c.Utilization = &share
		flagIf(&c, share > planfile.NearlyFull, planfile.NearLimit)
	}
	for _, r := range k.resources { // the requirements may have more data than was measured
		if use := planfile.OrInf(r.Healthy); all && r.Resource == planfile.DataLimit && use > 1+plan.Tolerance {
			applyUtilization(&c, use)
		}
	}
	return c
}

// checkEvictions checks that the eviction policy cannot drop the jobs of a queue.
func (k *checker) checkEvictions() planfile.HealthCheck {
	r := k.cluster.withToday(*k.today)
	c := k.newCheck(planfile.CheckEvictions, !r.Store.EvictsAnyKey() || r.Today.Account.Known() && k.measured(requirements.UnknownCommands))
	flagIf(&c, r.EvictsQueue(), planfile.Misconfigured)
	return c
}

// checkResident checks the memory of the processes against that of their machines.
func (k *checker) checkResident() planfile.HealthCheck {
	t, c := k.today, k.checkResources(planfile.CheckResident, planfile.Memory, planfile.IndexMemory)
	if c.Outcome == planfile.CheckNotRun && t.Memory > 0 && t.Resident > 0 {
		applyUtilization(&c, t.Resident*float64(max(t.Processes, 1))/t.Memory/planfile.NearlyFull)
	}
	return c
}

// checkCPU checks the busiest process. The time in its top command counts as use, because a process that is throttled or
// waits for its processor is busy without using CPU time.
func (k *checker) checkCPU() planfile.HealthCheck {
	t, c := k.today, k.checkResources(planfile.CheckCPU, planfile.CPU)
	cores := k.cluster.Kind.VCPU
	if k.isRedis() {
		cores = 1
	}
	if measured := k.measured(requirements.UnknownCPU); measured && cores > 0 {
		applyUtilization(&c, max(t.CPUUsed, t.Saturation.PeakCPU, t.Saturation.TopCommandTime)/cores/k.cluster.Req.Limits.CPU.P50)
	} else if !measured && c.Outcome == planfile.CheckOK { // an estimate can show a risk, but not its absence
		return k.newCheck(planfile.CheckCPU, false)
	}
	return c
}

func (k *checker) checkNetwork() planfile.HealthCheck {
	c := k.checkResources(planfile.CheckNetwork, planfile.Network)
	if !k.measured(requirements.UnknownNetwork) && c.Outcome == planfile.CheckOK {
		return k.newCheck(planfile.CheckNetwork, false)
	}
	return c
}

func (k *checker) checkConnections() planfile.HealthCheck {
	s := &k.today.Saturation
	c := k.newCheck(planfile.CheckConnections, s.Connections.Used.Known && s.Connections.Limit.Known, requirements.ConnectionsRejected)
	if s.Connections.Used.Known {
		k.applyLevel(&c, s.Connections, s.Connections.Limit.Value, nearConnectionLimit)
	}
	if c.Cause == planfile.FailsNow {
		c.SecondsLeft = new(0.0)
	}
	flagIf(&c, k.isRecurring(s.RejectedConnections), planfile.FailedBefore)
	return c
}

// checkClientBuffers checks the largest buffer against its own limit, and all buffers against the memory that they share
// with the data.
func (k *checker) checkClientBuffers() planfile.HealthCheck {
	t, b := k.today, k.today.Saturation.ClientBuffer
	c := k.newCheck(planfile.CheckClientBuffers, b.Used.Known && (b.Limit.Known || b.Used.Value < smallBufferBytes))
	memory := cmp.Or(t.DataLimit, t.Memory, math.Inf(1))
	switch {
	case b.Used.Value < smallBufferBytes && b.Growth == 0: // every client has such a buffer, so it is no limit to report
	case b.Limit.Value > 0 && nearBufferLimit*b.Limit.Value < largeBufferShare*memory:
		k.applyLevel(&c, b, b.Limit.Value, nearBufferLimit)
	default:
		k.applyLevel(&c, b, min(memory, cmp.Or(b.Limit.Value, memory)), largeBufferShare)
	}
	if all := t.Saturation.ClientMemory; all > max(largeBufferShare*memory, smallBufferBytes) && c.Outcome != planfile.CheckAtRisk {
		c.Utilization = new(all / memory)
		flagIf(&c, true, planfile.Crowded)
	}
	flagIf(&c, k.isRecurring(t.Saturation.Disconnects), planfile.FailedBefore)
	return c
}

func (k *checker) checkReplicaLag() planfile.HealthCheck {
	s, lag := &k.today.Saturation, k.today.Saturation.ReplicaLag
	conclusive := lag.Used.Value < smallBufferBytes || k.today.Watched >= maxReplicaDelay
	c := k.newCheck(planfile.CheckReplicaLag, lag.Used.Known && conclusive, requirements.ReplicaDown)
	if lag.Used.Value >= smallBufferBytes || lag.Growth > 0 {
		k.applyLevel(&c, lag, lag.Limit.Value, nearBufferLimit)
	}
	flagIf(&c, lag.Growth > 0, planfile.Grows)
	flagIf(&c, s.ReplicaDelay >= maxReplicaDelay, planfile.NearLimit)
	return c
}

// checkFullSyncs tolerates one repeated synchronization of each replica, as after a restart.
func (k *checker) checkFullSyncs() planfile.HealthCheck {
	syncs, replicas := k.today.Saturation.FullSyncs, float64(max(k.today.Copies-1, 1))
	c := k.newCheck(planfile.CheckFullSyncs, syncs.Count.Known)
	flagIf(&c, syncs.Count.Value > replicas && k.isRecurring(syncs), planfile.FailedBefore)
	return c
}

func (k *checker) checkReplicaLimits() planfile.HealthCheck {
	s := &k.today.Saturation
	c := k.newCheck(planfile.CheckReplicaLimits, s.ReplicaDataLimit.Known && !k.today.IsUnknown(requirements.UnknownReplicas))
	flagIf(&c, s.ReplicaDataLimit.Value > 0 || s.ReplicaConnectionLimit.Value > 0, planfile.Misconfigured)
	return c
}
