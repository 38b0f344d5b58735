// Package redis observes Redis and Valkey: one server, a primary under Sentinel, or a cluster. It reads their
// statistics and a sample of their keys, within the memory that a full server has left.
//
// The list of commands in use omits administrative ones. On a server that was sampled before, it also omits earlier
// calls of the sampling commands, such as HRANDFIELD. The growth of keys with a TTL is taken to end when they start to
// expire.
//
// Start reading at Observe, then keys.go and info.go.
package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/planner/internal/observe"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store/valkey"
	"headroom/workloads/display"
)

// redisSystem is a server or all primaries of a cluster, with the replicas that respond.
type redisSystem struct {
	cfg                 *observe.Config
	observation         *observe.Observation
	probe               *probe.RedisProbe
	deployment          *probe.Redis // as read before sampling
	primaries, replicas []*redisServer
	startedAt           time.Time
	keyspace
}

// Observe observes a single server or a cluster.
func Observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	p, err := observe.Connect(ctx, cfg, func(ctx context.Context, spec *target.Spec) (*probe.RedisProbe, error) {
		return probe.OpenRedis(ctx, spec, probeOptions)
	})
	if err != nil {
		return nil, err
	}
	defer p.Close()

	seen := &observe.Observation{Name: "redis " + cfg.Target.Addrs[0], Namespaces: []observe.Namespace{{Name: "redis"}}}
	r := &redisSystem{cfg: cfg, observation: seen, probe: p, startedAt: time.Now(), deployment: p.Read(ctx)}
	if err := r.addPrimaries(); err != nil {
		return nil, err
	}
	if err := r.checkCluster(); err != nil {
		return nil, err
	}
	r.addReplicas()
	r.checkFailover()

	ns := &seen.Namespaces[0]
	recordRedisServers(seen, r.primaries, r.replicas, ns)
	if err := r.sampleKeys(ctx); err != nil {
		return nil, err
	}

	if len(r.primaries[0].Info) == 0 {
		ns.Records.Source = "DBSIZE"
		seen.Warn("Rates, commands, memory, replicas and other databases are not measured, because the server rejects INFO. Add reads and writes by hand.")
		seen.MarkUnknown(requirements.UnknownTopology)
		MarkCommandsUnknown(seen)
		r.recordPatterns(false)
		seen.AddRecordDependencies()
	} else if err := r.watch(ctx); err != nil {
		return nil, err
	}

	// A server without keys is still worth a report if it has a load, a fault or subscribers.
	l := ns.Load
	isInUse := l.Reads+l.Writes+l.Updates+l.Deletes > 0 || len(seen.CurrentCluster.Faults) > 0 || seen.Application.Uses(requirements.PubSub)
	if r.numKeys == 0 && !cfg.SkipSample && !isInUse {
		return nil, errNoKeys
	}

	var denied []string
	for _, s := range r.primaries {
		denied = append(denied, s.Denied()...)
	}
	if slices.Sort(denied); len(denied) > 0 {
		seen.Note("The server rejects %s. Other commands were used where possible.", strings.Join(slices.Compact(denied), ", "))
	}
	return seen, nil
}

var errNoKeys = errors.New("there are no keys: nothing to plan for")

func (r *redisSystem) servers() []*redisServer { return slices.Concat(r.primaries, r.replicas) }

func (r *redisSystem) newServer(s *probe.RedisServer) *redisServer {
	return &redisServer{RedisServer: s, RedisConn: r.probe.Conn(s.Addr), addressDB: r.cfg.Target.DB}
}

// addPrimaries adds the servers that take the application's writes, with the sizes of their databases.
func (r *redisSystem) addPrimaries() error {
	seen := r.observation
	serving := r.deployment.Serving()
	slices.SortFunc(serving, func(a, b *probe.RedisServer) int { return strings.Compare(a.Addr, b.Addr) })

	for _, s := range serving {
		if s.Err == nil {
			if err := r.addPrimary(r.newServer(s)); err != nil {
				return fmt.Errorf("%s: %w", s.Addr, err)
			}
			continue
		}

		err := fmt.Errorf("%s: %w", s.Addr, s.Err)
		if target.IsPermanent(err) { // a rejected login is no fault of the server
			return err
		}
		seen.AddFault(requirements.ServerDown, s.Addr)
		seen.ReportMissingData(err)
	}
	if len(r.primaries) == 0 {
		return cmp.Or(seen.MissingData, errors.New("no server has slots"))
	}
	return nil
}

func (r *redisSystem) addPrimary(s *redisServer) error {
	same := slices.IndexFunc(r.primaries, func(p *redisServer) bool { return s.RunID != "" && p.RunID == s.RunID })
	switch {
	case s.Product == probe.ProductHeadroom:
		return s.nodeError()
	case s.Role == probe.RoleSentinel:
		return errors.New("this is a Sentinel: add ?sentinel=NAME to the address to observe its primary")
	case s.IsLinkUp:
		return fmt.Errorf("this is a replica: observe its master, %s", display.Printable(s.Primary))
	case same >= 0:
		return fmt.Errorf("this is the same server as %s: list it once", r.primaries[same].Addr)
	}

	// A replica without a link is observed in place of its primary. A synchronization does not count as a link, because
	// a replica with a wrong password reports one again and again.
	if s.Primary != "" {
		r.observation.AddFault(requirements.PrimaryDown, s.Addr)
		r.observation.ReportMissingData(fmt.Errorf("%s has no link to its primary, %s", s.Addr, display.Printable(s.Primary)))
	}
	if s.IsLoading {
		r.observation.AddFault(requirements.Loading, s.Addr)
		r.observation.ReportMissingData(fmt.Errorf("%s is still loading", s.Addr))
	}
	r.primaries = append(r.primaries, s)
	return r.addServer(s)
}

// addReplicas adds the replicas that the primaries list, because they may serve reads.
func (r *redisSystem) addReplicas() {
	listed := 0
	for _, p := range r.primaries {
		listed += len(p.Replicas)
		for _, s := range r.deployment.ReplicasOf(p.RedisServer) {
			// Behind address translation, the listed address may be that of another primary's replica.
			if s.IsLinkUp && s.ReplicationID == p.ReplicationID {
				r.replicas = append(r.replicas, r.newServer(s))
			}
		}
	}

	if missing := listed - len(r.replicas); missing > 0 {
		r.observation.MarkUnknown(requirements.UnknownReplicas)
		r.observation.Warn("%d of %s could not be observed at the address that the primary lists. The reads that they serve are not counted.",
			missing, display.Plural(listed, "replica"))
	}
}

// checkCluster records whether a cluster has unserved slots or lost nodes. It returns an error if the
// server rejects CLUSTER SLOTS, without which the other primaries cannot be found.
func (r *redisSystem) checkCluster() error {
	seen, view := r.observation, r.primaries[0].Cluster
	if view == nil {
		return nil
	}
	if r.deployment.Topology != probe.TopologyCluster {
		return errors.New("this is a node of a cluster, and observe needs CLUSTER SLOTS (ACL rule +cluster|slots) to find the others")
	}

	if view.Err != nil {
		seen.MarkUnknown(requirements.UnknownAvailability)
		seen.Warn("A node of the cluster may be down, because its state could not be read: %v.", view.Err)
	}
	if view.HasUnservedSlots() {
		seen.AddFault(requirements.Unavailable)
	}

	// Every node that the cluster knows should be a primary, a connected replica, or marked as failed.
	listed := len(r.primaries)
	for _, p := range r.primaries {
		listed += len(p.Replicas)
	}
	for _, node := range view.Nodes {
		if !node.HasFailed && !node.IsSuspected {
			continue
		}
		fault := requirements.ServerDown
		if node.IsReplica {
			fault = requirements.ReplicaDown
		}
		seen.AddFault(fault, node.Addr)
		listed++
	}
	if known := view.Info.Sum("cluster_known_nodes"); known > float64(listed) {
		seen.MarkUnknown(requirements.UnknownTopology)
		seen.Warn("The cluster knows %.0f nodes, but only %d serve slots or replicate. The others are down or empty, and are not counted.",
			known, listed)
	}
	return nil
}

// sampleKeys sets the number, sizes and TTLs of the records from a sample of the keys. A server without keys, such as
// a queue that has just been drained, is described as one record if it has ever been written to or has a fault.
func (r *redisSystem) sampleKeys(ctx context.Context) error {
	ns := &r.observation.Namespaces[0]
	ns.Records = observe.SourcedValue{Value: max(r.numKeys, 1), Source: "INFO keyspace of " + display.Plural(len(r.primaries), "master")}
	switch {
	case r.cfg.SkipSample:
		for _, db := range r.databases {
			ns.BoundTTL(db.server.Info.Databases()[db.number].Sum("avg_ttl") / 1000) // avg_ttl is in milliseconds
		}
		return nil
	case slices.Contains(r.observation.CurrentCluster.Faults, requirements.Loading):
		return nil
	case r.numKeys > 0:
		if err := r.sample(ctx, ns, r.observation); err != nil {
			return r.abandonSample(ctx, err)
		}
		return nil
	}
	if len(r.observation.CurrentCluster.Faults) == 0 && !slices.ContainsFunc(r.servers(), (*redisServer).isWorthWatching) {
		return errNoKeys
	}
	ns.Records.Source, ns.MemoryBytes = "a placeholder", 200 // the bytes of a key with the default sizes
	ns.Warn("There are no keys now, so their number and sizes are not measured.")
	return nil
}

// isWorthWatching reports whether a server without keys has had clients, or has a fault.
func (s *redisServer) isWorthWatching() bool {
	for name := range s.Info.CommandStats() {
		if u, _ := Classify(name); u.Class.IsPlanned() {
			return true
		}
	}
	hasSubscribers := s.Info.Sum("pubsub_channels", "pubsub_patterns", "pubsubshard_channels") > 0
	return hasSubscribers || s.Info[goodReplicasField] != "" || len(redisGauges(s.Info).Faults) > 0
}

// abandonSample prepares to watch the servers after their sample failed. It returns cause if a server is gone.
func (r *redisSystem) abandonSample(ctx context.Context, cause error) error {
	for _, s := range r.primaries {
		if s.readCounters(ctx).Err != nil {
			return cause
		}
	}
	r.databases = nil
	r.observation.ReportMissingData(cause)
	return nil
}

// watch measures the rates, the processes and the commands that the application depends on.
func (r *redisSystem) watch(ctx context.Context) error {
	seen := r.observation
	ns := &seen.Namespaces[0]
	known := map[string]CommandClass{}
	if err := r.recordSubscribers(known); err != nil {
		return err
	}

	// The newest entry of each slow log separates earlier stalls from those during the watch.
	servers, lastLogged := map[string]*redisServer{}, map[string]float64{}
	for _, s := range r.servers() {
		servers[s.Addr] = s
		lastLogged[s.Addr], _ = s.readStalls(&requirements.Saturation{}, 0) // the watch reconnects after an error
	}

	addrs := slices.Sorted(maps.Keys(servers))
	w := observe.Watcher{
		ListServers: func() []string { return addrs },
		ReadServer:  func(addr string) (observe.Snapshot, error) { return r.readSnapshot(ctx, servers[addr], known) },
	}
	if err := w.Watch(ctx, r.cfg.WatchDuration, seen); err != nil {
		return err
	}

	rates, totals := w.MeanRates(), w.Totals()
	processes := w.Processes()
	for i := range processes {
		p := &processes[i]
		if s := servers[p.Addr]; s.IsOpen() {
			_, err := s.readStalls(&p.Saturation, lastLogged[p.Addr])
			p.Saturation.StallShare /= seen.CurrentCluster.WatchedSeconds // readStalls has stored seconds there
			if err != nil || s.checkSlots(seen) != nil || s.checkWriteless(seen, p) != nil {
				seen.MarkUnknown(requirements.UnknownAvailability)
			}
			if s.slowLogHasGap {
				seen.MarkUnknown(requirements.UnknownSlowLog)
			}
		}
	}
	RecordRequestErrors(seen, rates, seen.CurrentCluster.WatchedSeconds)

	ExcludeFailoverCommands(rates)
	ExcludeFailoverCommands(totals)
	ExcludeSamplingCommands(totals, r.callsBeforeSampling())
	used := seen.CountersInUse(rates, totals)
	seen.AddDependencies(used)
	r.recordClients()
	RecordCommands(seen, used, totals)
	if len(r.primaries[0].Info.CommandStats()) == 0 {
		seen.Warn("Writes, updates, deletes and the commands in use are not measured, because INFO has no commandstats. Add them by hand.")
		MarkCommandsUnknown(seen)
	}
	if len(r.primaries) == 1 && r.primaries[0].Info.Sum("cluster_enabled") == 0 {
		RecordCrossSlotCommands(seen, used, rates, r.usesHashTags)
	}

	AddUnsampledCollections(ns, rates)
	SetCosts(ns, processes, float64(r.primaries[0].InfoBytes))
	setRedisClients(seen, r.primaries, rates)
	seen.CurrentCluster.MemoryBreakdown.ServesQueue = slices.ContainsFunc(r.primaries, (*redisServer).servesQueue)
	if err := r.addKeySamples(ctx, processes); err != nil {
		return err
	}
	seen.RecordProcesses(processes, ns)
	return nil
}

// addKeySamples rescans the keys, unless nothing was written, and groups them by pattern and by process. A server that
// fails meanwhile causes only a warning, because all other measurements are complete.
func (r *redisSystem) addKeySamples(ctx context.Context, processes []observe.Process) error {
	l := r.observation.Namespaces[0].Load
	idle := l.Writes+l.Updates+l.Deletes == 0 && !r.observation.CurrentCluster.IsUnknown(requirements.UnknownRates)
	var err error
	if !idle {
		err = r.rescan(ctx)
	}
	if err == nil {
		err = r.reportOwnEvictions(ctx, processes, time.Since(r.startedAt))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		r.observation.Warn("The growth of the key patterns and the evictions by observe may not be measured: %v.", err)
	}

	samples := r.recordPatterns(idle)
	for i := range processes {
		processes[i].Sample = samples[processes[i].Addr]
	}
	return nil
}

// readSnapshot takes a snapshot of a server during the watch.
func (r *redisSystem) readSnapshot(ctx context.Context, s *redisServer, known map[string]CommandClass) (observe.Snapshot, error) {
	got, err := s.snapshot(ctx, known)
	s.highestUsedBytes = max(s.highestUsedBytes, got.UsedBytes)
	got.PeakCausedByBuffers = !s.mayHaveShrunk()

	if err == nil && got.IsReplica != (s.Role == probe.RoleReplica) {
		r.observation.AddFault(requirements.RoleChanged, s.Addr)
	}
	// The same server represents a shard's data throughout the watch. A member of r.primaries therefore counts as a
	// primary, even if the server is or becomes a replica.
	got.IsReplica = !slices.Contains(r.primaries, s)
	if !got.IsReplica {
		got.Faults = slices.DeleteFunc(got.Faults, func(f requirements.Fault) bool { return f == requirements.ReplicaDown })
	}
	return got, err
}

// servesQueue reports whether clients take jobs from the server, or wait for them.
func (s *redisServer) servesQueue() bool {
	calls := 0.0
	for name, stats := range s.Info.CommandStats() {
		if QueueCommands.MatchString(name) {
			calls += stats.Sum("calls")
		}
	}
	hasWaitingWorkers := calls > 0 && s.Info.Sum("blocked_clients") > 0
	return calls >= observe.MinCommandCalls || hasWaitingWorkers
}

// MarkCommandsUnknown records that the application may use any command.
func MarkCommandsUnknown(s *observe.Observation) {
	s.MarkUnknown(requirements.UnknownCommands)
	s.MarkUnknown(requirements.UnknownRates)
	s.MarkUnknown(requirements.UnknownKeySlots)
	s.AddDependency(requirements.OtherCommands)
}

// StoreIDFromInfo returns the store that INFO, or the labels of its exporter, describe.
func StoreIDFromInfo(info serverinfo.Table) model.StoreID {
	product, version := probe.ProductOf(info)
	if product == probe.ProductValkey {
		return observe.StoreID(valkey.Name, version)
	}
	return observe.StoreID(valkey.RedisName, info["redis_version"])
}
