package daemon

import (
	"cmp"
	"os"
	"runtime"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/emulate"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/linux"
	"headroom/node/status"
	"headroom/node/storage"
	"headroom/workloads/cpuinfo"
	"headroom/workloads/version"
)

func statusHistogram(l *stats.Latency) status.Histogram {
	h := l.Histogram()
	return status.Histogram{Counts: h.Counts[:], SumS: h.Sum.Seconds()}
}

// deviceLoad returns the I/O counters of the device in a slot, or nil if it could not be opened.
func (ns *namespace) deviceLoad(slot int) *status.DeviceLoad {
	g := ns.guards[slot]
	if g == nil {
		return nil
	}
	l := g.IOStats()
	us := func(d time.Duration) uint64 { return uint64(d.Microseconds()) }
	s := &status.DeviceLoad{Reads: l.Reads, Writes: l.Writes, Syncs: l.Syncs, ReadBytes: l.ReadBytes, WriteBytes: l.WriteBytes,
		ReadUS: us(l.ReadTime), WriteUS: us(l.WriteTime), SyncUS: us(l.SyncTime)}
	if e, ok := ns.devices[slot].(*emulate.Device); ok {
		s.BusyUS = e.BusyUS()
	} else {
		// The times are summed over concurrent requests. Dividing by the possible concurrency gives the time of full
		// use.
		s.BusyUS = map[string]uint64{"readers": s.ReadUS / numRequestReaders, "writer": s.WriteUS / storage.MaxConcurrentWrites}
	}
	return s
}

// configuredDevices is like storage.Engine.Devices, but leaves out the log, whose size is no limit.
func (ns *namespace) configuredDevices() []storage.DeviceStats {
	if ns.cfg.hasLog {
		return nil
	}
	return ns.store.Devices()
}

// statusVolumes describes a namespace's devices or its log.
func (ns *namespace) statusVolumes() []status.Device {
	var list []status.Device
	for _, d := range ns.store.Devices() {
		s := status.Device{
			Path:         ns.paths[d.Slot],
			Namespace:    ns.cfg.Name,
			Class:        "unknown",
			ClassWhy:     "not measured yet",
			State:        "ok",
			UsedBytes:    d.UsedBytes,
			SizeBytes:    d.SizeBytes,
			Corrupt:      d.Corrupt,
			WrittenBytes: d.WrittenBytes,
			UserBytes:    d.UserBytes,
			MovedBytes:   d.MovedBytes,
			Queued:       d.QueuedBlocks,
			Overloads:    d.Overloads,
			FreeBlocks:   d.FreeBlocks,
			Blocks:       d.Blocks,
			CannotGrow:   d.CannotGrow,
			UnflushedMS:  d.Unflushed.Milliseconds(),
		}

		if g := ns.guards[d.Slot]; g != nil {
			hangs := g.Hangs()
			s.Hangs, s.RecentHangs = hangs.Total, hangs.Recent
		}
		if c := ns.deviceClasses[d.Slot].Load(); c != nil {
			s.Class, s.ClassWhy = c.class, c.reason
		}
		if e, ok := ns.devices[d.Slot].(*emulate.Device); ok {
			r := e.Report()
			s.Emulation = &r
		}
		if dev := ns.devices[d.Slot]; dev != nil {
			s.Threads = dev.Info().Threads
		}
		s.Load = ns.deviceLoad(d.Slot)

		switch {
		case d.Err != nil:
			s.State, s.Error = "failed", d.Err.Error()
		case d.StopWrites:
			s.State = "stop-writes"
		}
		list = append(list, s)
	}
	return list
}

// statusDevices describes a namespace's devices. An in-memory namespace has one device of class dram, which also
// reports the faults of its log.
func (ns *namespace) statusDevices() []status.Device {
	volumes := ns.statusVolumes()
	if len(ns.cfg.Devices) > 0 {
		return volumes
	}

	st := ns.store.Stats()
	limit := ns.currentConfig().MemoryLimit
	memory := status.Device{
		Path:        "memory:" + ns.cfg.Name,
		Namespace:   ns.cfg.Name,
		Class:       "dram",
		State:       "ok",
		UsedBytes:   st.IndexBytes + st.DataBytes,
		SizeBytes:   limit,
		SizeDerived: limit > 0 && ns.memoryLimit.Load() == 0,
	}
	for _, log := range volumes {
		memory.State, memory.Error = log.State, log.Error
		memory.Hangs, memory.RecentHangs = log.Hangs, log.RecentHangs
		memory.Corrupt = log.Corrupt
	}
	return []status.Device{memory}
}

// Status returns the state of the cluster as this node sees it. It holds locks only briefly, to
// copy values.
func (n *Node) Status() *status.Status {
	s := &status.Status{
		Format:      "headroom-status/1",
		Node:        n.id.String(),
		Incarnation: uint64(n.incarnation),
		Addr:        n.addr,
		ClusterName: n.cfg.ClusterName,
		ClusterID:   n.certs.clusterID(),
		Insecure:    n.cfg.Insecure,
		State:       n.ready.state(),
		Quiesced:    n.core.IsQuiesced(),
		BrokenLinks: []string{},
		LinkFaults:  []status.LinkFault{},
		Members:     []status.Member{},
		Namespaces:  []status.Namespace{},
		Devices:     []status.Device{},
	}
	n.certs.addStatus(s)
	if set := n.overrides.Load(); set != nil {
		s.Set = *set
	}

	s.Clock = statusClock(n.core)
	n.addProblems(s)
	s.AwaitsSeeds = n.core.WhyAwaitingCluster() != ""
	if n.cfg.PendingRestart != nil {
		s.PendingRestart = n.cfg.PendingRestart()
	}
	if n.cfg.DroppedLogLines != nil {
		s.DroppedLogLines = n.cfg.DroppedLogLines()
	}
	if p := n.revocations.failure.Load(); p != nil {
		s.RevocationError = *p
	}

	s.PlannedFailures = n.cfg.PlannedFailures
	s.Excluded = n.core.Peers.Conflicts()
	s.Rejected = rejectedNodeReasons(n.core, n.monotonicNow())
	s.Hangs = n.net.statusHangs(n.links.all)
	s.BlockedPeers = nodeNames(n.core.Peers.BlockedPeers())
	s.SlowMembers = statusSlowMembers(n.core)
	s.Load = n.tasks.load.statusAt(n.monotonicNow())
	s.Foreign = statusForeignNodes(n.core)
	s.AbsentS = absentNodeSeconds(n.core)

	v := n.View()
	if v != nil {
		s.ClusterKey, s.ViewKey = v.Key.String(), v.Key.String()
		s.CommittedMS = n.core.ViewCommittedAtMS()
		s.Principal = v.Principal().String()
		n.statusMembers(s, v)
	}
	addMemberRecords(n.core, s, v)
	s.IsOwnOnlySeed = n.cfg.Multicast == "" && !slices.ContainsFunc(n.cfg.Seeds, func(seed string) bool { return seed != s.Addr })
	s.Stopping = n.core.IsLeaving() || int64(n.monotonicNow()) < n.stopAnnouncedUntil.Load()
	for _, ns := range n.namespaces {
		described := ns.status()
		if n.cfg.Witness {
			described.RestartLoses = ""
		}
		s.Namespaces = append(s.Namespaces, described)
		s.Devices = append(s.Devices, ns.statusDevices()...)
	}
	n.addCopies(s)
	s.Links = n.links.status()
	s.Network = n.net.status()
	s.InFlight = n.statusInFlight()
	n.gateways.addStatus(s)
	s.Process = n.statusProcess()
	s.LatencyBoundsUS = slices.Clone(stats.LatencyBoundsUS[:])
	s.Health = s.Judge()
	return s
}

// addProblems fills in Problem, which names the most serious one, and DataDirError.
func (n *Node) addProblems(s *status.Status) {
	if p := n.dir.storeFailure.Load(); p != nil {
		s.Problem = *p
	}

	s.DataDirError = n.dir.problem()
	s.Problem = cmp.Or(n.core.FatalProblem(), n.core.RejectionReason(), n.revocations.revokedProblem(), clockProblem(n.core),
		s.DataDirError, s.Problem, slownessProblem(n.core), n.certs.expiryProblem(time.Now()), n.core.WhyAwaitingCluster())
	if n.core.IsRemoved() {
		s.Problem = n.core.RemovedReason()
	}
}

// addCopies fills in the fields that say where the copies of the records are.
func (n *Node) addCopies(s *status.Status) {
	a := n.core.Copies()
	s.Away = nodeNames(a.Away)
	s.PartsLeft, s.BytesLeft = a.Progress.Partitions, a.Progress.Bytes
	s.Waiting = waitingReason(&a.Progress)

	s.Shortfall = cmp.Or(string(a.Shortfall), string(status.FindLackOfMembers(s).Lack))
	s.Redundant = s.Shortfall == ""
}

func (n *Node) statusProcess() status.Process {
	return status.Process{
		PID:         os.Getpid(),
		UptimeS:     time.Duration(n.monotonicNow()).Seconds(),
		GOMAXPROCS:  runtime.GOMAXPROCS(0),
		Cores:       n.usableResources.Cores,
		MemoryBytes: n.usableResources.Memory,
		Goroutines:  runtime.NumGoroutine(),
		HeapBytes:   heapBytes(),
		RSSBytes:    residentBytes(),
		CPUS:        linux.OwnCPUTime().Seconds(),
		Version:     version.String(),
		CPUModel:    cpuinfo.Local().Name,
		CPUID:       cpuinfo.Local().ID,
	}
}

func (n *Node) statusMembers(s *status.Status, v *cluster.View) {
	var heard []heartbeat.Peer
	if p := n.core.PeerSnapshot(); p != nil {
		heard = p.Peers
		for _, l := range p.Broken {
			s.BrokenLinks = append(s.BrokenLinks, l.From.String()+" does not hear "+l.To.String())
			s.LinkFaults = append(s.LinkFaults, status.LinkFault{From: l.From.String(), To: l.To.String()})
		}
	}
	up := map[cluster.NodeID]bool{n.id: true}
	for _, p := range heard {
		up[p.Member.Node] = true
	}
	for _, m := range v.Members {
		sm := status.MemberOf(m)
		sm.Up = up[m.Node]
		sm.Replication, sm.ReplicationConns = string(n.net.replicationProtocol(m.Node)), n.net.replicationConns(m.Node)
		sm.TCPError = n.net.replicationTCPError(m.Node)
		s.Members = append(s.Members, sm)
	}
}

func (ns *namespace) status() status.Namespace {
	st := ns.store.Stats()
	live, dead := ns.Reaper.CountRecords()
	s := status.Namespace{
		Name:        ns.cfg.Name,
		RF:          ns.cfg.ReplicationFactor,
		Mode:        "ap",
		Commit:      "all",
		Masters:     map[string]int{},
		Copies:      map[string]int{},
		Records:     uint64(live + dead),
		LiveRecords: uint64(live),
		DeadRecords: uint64(dead),
		Tombstones:  uint64(st.Tombstones),
		Damaged:     uint64(st.Corrupt),
		StopWrites:  st.StopWrites,
		Evicted:     ns.Eviction.EvictedRecords(),
		MemoryBytes: st.IndexBytes + st.DataBytes,
	}

	s.RestartLoses = ns.restartLoss()
	s.OnTmpfs = slices.ContainsFunc(ns.devices, func(d disk.Device) bool { return d != nil && d.Info().IsVolatile })
	if ns.cfg.hasLog {
		s.Log = &ns.statusVolumes()[0]
		s.Log.ClassWhy = "the class of a log is not detected"
	}

	devices := ns.configuredDevices()
	fullest := fullestResource(st, ns.store.Usages())
	level := ns.fullnessAt(st, fullest)
	s.Capacity, s.TombstoneCause = level.String(), ns.tombstoneSpaceMessage(level)
	s.UsedPct = usedPct(ns.currentConfig(), st, devices)
	s.RecordBytes = recordBytes(st, devices)
	s.FilledPct = 100 * fullest.Share()
	s.Limits = status.Limits{
		MemoryUsedBytes:   st.IndexBytes + st.DataBytes,
		MemoryLimitBytes:  ns.currentConfig().MemoryLimit,
		DataInMemory:      len(devices) == 0 || ns.cfg.InMemory,
		StopWritesUsedPct: cmp.Or(ns.currentConfig().StopWritesUsed, storage.DefaultStopWritesPct),
		EvictUsedPct:      ns.currentConfig().EvictUsed,
		EvictPolicy:       ns.evictionPolicy(),
		DefaultTTLS:       int64(ns.cfg.DefaultTTL),
	}

	if cache := ns.store.ReadCache(); cache.SizeBytes > 0 {
		s.ReadCache = new(status.ReadCache(cache))
	}

	ns.addCompressionStats(&s)
	s.Eviction = ns.evictionState(s.UsedPct).String()
	s.EvictionHeldBack = ns.Eviction.IsSuspended()
	s.Overruled = ns.OverruledSettings()
	s.Renewals = ns.Eviction.Renewals()
	if ns.cfg.CommitMaster {
		s.Commit = "master"
	}
	if s.Strong = ns.statusStrong(); s.Strong != nil {
		s.Mode = "strong"
	}

	if committed := ns.CommittedPlan(); committed != nil {
		ns.countOwners(committed, &s)
		s.IncompleteReplicas, s.SurplusReplicas = ns.CountMovingReplicas(committed)
		if committed.Policy.RF != s.RF {
			s.EffectiveRF = committed.Policy.RF
		}
		s.AwaitsStrong = committed.WhyNotStrong
		s.Balance = balanceOf(committed.View, committed.Table)
		s.Awaited, s.Lacking = nodeNames(ns.AwaitedNodes()), nodeNames(committed.MembersWithoutNamespace)
		s.OfflineReplicas = ns.MigrationProgress().Offline
		s.WithoutDevice = nodeNames(committed.MembersWithoutDevice)
		s.SetAside, s.RolledBack = ns.statusSetAside(committed), nodeNames(committed.RolledBackNodes())
	}
	p := ns.MigrationProgress()
	s.Migrations, s.Unavailable = ns.statusMigrations(&p), p.Unavailable
	ns.addOperationStats(&s)
	return s
}

// addOperationStats fills in the counts, latencies and conflicts of a namespace's operations.
func (ns *namespace) addOperationStats(s *status.Namespace) {
	ns.EachShardStats(func(t txn.Stats) {
		s.Reads += t.Reads
		s.Writes += t.Writes
		s.Updates += t.Updates
		s.Deletes += t.Deletes
		s.ReplicaWrites += t.ReplicaWrites
		s.InDoubt += t.InDoubt
		s.Parked += t.Parked
	})
	s.Reads += ns.Stats.FastReads.Load()
	s.Forwarded = ns.Stats.Forwards.Load()
	s.ZoneReads = ns.Stats.ZoneReads.Load()
	now := ns.monotonicNow()
	reads, writes := ns.Stats.Reads, ns.Stats.Writes
	s.ReadLatency, s.WriteLatency = status.Latency(reads.Recent(now)), status.Latency(writes.Recent(now))
	s.ReadHistogram, s.WriteHistogram = statusHistogram(reads), statusHistogram(writes)
	s.Conflicts = status.Conflicts{Merge: ns.DiscardedVersions(lineage.CauseMerge), Access: ns.DiscardedVersions(lineage.CauseAccess)}
	s.ConflictsDiscarded = s.Conflicts.Merge + s.Conflicts.Access
}

func nodeNames(ids []cluster.NodeID) (names []string) {
	for _, id := range ids {
		names = append(names, id.String())
	}
	return names
}

// recordBytes returns the bytes that the records of a namespace take on its devices, or else in memory.
func recordBytes(st storage.Stats, devices []storage.DeviceStats) int64 {
	if len(devices) == 0 {
		return st.DataBytes
	}

	// The usage of the devices includes the tombstones, which do not count as records.
	const tombstoneBytes = 64 // a record header
	bytes := -st.Tombstones * tombstoneBytes
	for _, d := range devices {
		bytes += d.UsedBytes
	}
	return max(bytes, 0)
}

// countOwners counts, for each member, the partitions that it masters and the replicas that the
// plan assigns to it.
func (ns *namespace) countOwners(committed *viewplan.Namespace, s *status.Namespace) {
	masters, copies := make([]int, len(committed.View.Members)), make([]int, len(committed.View.Members))
	for pid := range cluster.Partitions {
		if m, ok := ns.Routes.Master(pid); ok && int(m) < len(masters) {
			masters[m]++
		}
		for _, r := range committed.Plan.Partitions[pid].Replicas {
			copies[r]++
		}
	}
	for i, m := range committed.View.Members {
		s.Masters[m.Node.String()], s.Copies[m.Node.String()] = masters[i], copies[i]
	}
}

func (n *Node) statusInFlight() status.InFlight {
	s := n.inFlightBudget.Stats()
	return status.InFlight{LimitBytes: s.Limit, Bytes: s.Used, PeakBytes: s.Peak, Delayed: s.Delayed, Rejected: s.Rejected}
}
