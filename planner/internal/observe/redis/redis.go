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
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/loadgen/serverstats"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/planner/internal/observe"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store/valkey"
	"headroom/workloads/display"
)

const (
	// redialTimeout bounds connecting to a replica, and to a server that was lost during the watch.
	redialTimeout = 2 * time.Second
	// maxReplicas bounds the replicas that are observed.
	maxReplicas = 1000
)

// redisSystem is a server or all primaries of a cluster, with the replicas that respond.
type redisSystem struct {
	cfg                 *observe.Config
	observation         *observe.Observation
	primaries, replicas []*redisServer
	startedAt           time.Time
	keyspace
}

// Observe observes a single server or a cluster.
func Observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	own := *cfg
	own.Target.AcceptFailing = true
	r := &redisSystem{cfg: &own, startedAt: time.Now(),
		observation: &observe.Observation{Name: "redis " + cfg.Target.Addrs[0], Namespaces: []observe.Namespace{{Name: "redis"}}}}
	defer func() {
		for _, s := range r.servers() {
			s.Close()
		}
	}()

	if err := r.connectPrimaries(ctx); err != nil {
		return nil, err
	}
	if err := r.checkCluster(); err != nil {
		return nil, err
	}
	r.connectReplicas(ctx)
	if cfg.Target.Sentinel != "" {
		r.checkSentinels(ctx)
	} else if r.primaries[0].info.Sum("cluster_enabled") > 0 {
		for _, s := range r.replicas {
			r.checkWritesAfterPromotion(s)
		}
	}

	seen := r.observation
	ns := &seen.Namespaces[0]
	if err := recordRedisServers(seen, r.primaries, r.replicas, ns); err != nil {
		return nil, err
	}
	if err := r.sampleKeys(ctx); err != nil {
		return nil, err
	}

	if len(r.primaries[0].info) == 0 {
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

	denied := map[string]error{}
	for _, s := range r.primaries {
		maps.Copy(denied, s.deniedCommands)
	}
	if len(denied) > 0 {
		seen.Note("The server rejects %s. Other commands were used where possible.", strings.Join(slices.Sorted(maps.Keys(denied)), ", "))
	}
	return seen, nil
}

var errNoKeys = errors.New("there are no keys: nothing to plan for")

func (r *redisSystem) servers() []*redisServer { return slices.Concat(r.primaries, r.replicas) }

// connectPrimaries connects to the servers of the target and reads the sizes of their databases.
func (r *redisSystem) connectPrimaries(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, observe.ConnectTimeout)
	defer cancel()
	consoles, failures, err := redis.OpenRespondingConsoles(ctx, &r.cfg.Target)
	for _, addr := range slices.Sorted(maps.Keys(failures)) {
		if len(consoles) == 0 || target.IsPermanent(failures[addr]) { // a rejected login is no fault of the server
			err = failures[addr]
		}
		r.observation.AddFault(requirements.ServerDown, addr)
		r.observation.ReportMissingData(failures[addr])
	}

	slices.SortFunc(consoles, func(a, b *redis.Console) int { return strings.Compare(a.Addr, b.Addr) })
	instances := map[string]string{}
	for _, c := range consoles {
		s, failure := newRedisServer(c, r.cfg.Target.DB)
		r.primaries = append(r.primaries, s)
		switch id := s.info["run_id"]; {
		case failure != nil:
		case s.info["server_name"] == model.DefaultStore:
			failure = s.nodeError()
		case s.info["role"] == "slave" && !s.isOrphaned():
			failure = fmt.Errorf("this is a replica: observe its master, %s", s.primaryAddr())
		case s.info["redis_mode"] == "sentinel" || s.info["server_mode"] == "sentinel":
			failure = errors.New("this is a Sentinel: add ?sentinel=NAME to the address to observe its primary")
		case id != "" && instances[id] != "":
			failure = fmt.Errorf("this is the same server as %s: list it once", instances[id])
		default:
			instances[id], failure = c.Addr, r.addServer(s)
		}
		if s.isOrphaned() { // it is observed in place of its primary
			r.observation.AddFault(requirements.PrimaryDown, c.Addr)
			r.observation.ReportMissingData(fmt.Errorf("%s has no link to its primary, %s", c.Addr, s.primaryAddr()))
		}
		if s.info.Sum("loading") > 0 {
			r.observation.AddFault(requirements.Loading, c.Addr)
			r.observation.ReportMissingData(fmt.Errorf("%s is still loading", c.Addr))
		}
		if failure != nil && err == nil {
			err = fmt.Errorf("%s: %w", c.Addr, failure)
		}
	}
	return err
}

// connectReplicas connects to the replicas that the primaries list, because they may serve reads.
func (r *redisSystem) connectReplicas(ctx context.Context) {
	var addrs []string
	for _, p := range r.primaries {
		for _, replica := range redisReplicas(p.info) {
			addrs = append(addrs, net.JoinHostPort(replica["ip"], replica["port"]))
		}
	}

	servers := make([]*redisServer, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs[:min(len(addrs), maxReplicas)] {
		wg.Go(func() {
			c, err := r.dial(ctx, addr)
			if err != nil {
				return
			}
			// Behind address translation, the listed address may be that of another server.
			if s, err := newRedisServer(c, r.cfg.Target.DB); err == nil && s.info["role"] == "slave" &&
				slices.ContainsFunc(r.primaries, func(p *redisServer) bool { return p.info["master_replid"] == s.info["master_replid"] }) {
				servers[i] = s
			} else {
				c.Close()
			}
		})
	}
	wg.Wait()

	r.replicas = slices.DeleteFunc(servers, func(s *redisServer) bool { return s == nil })
	if missing := len(addrs) - len(r.replicas); missing > 0 {
		r.observation.MarkUnknown(requirements.UnknownReplicas)
		r.observation.Warn("%d of %s could not be observed at the address that the primary lists. The reads that they serve are not counted.",
			missing, display.Plural(len(addrs), "replica"))
	}
}

func (r *redisSystem) dial(ctx context.Context, addr string) (*redis.Console, error) {
	ctx, cancel := context.WithTimeout(ctx, redialTimeout)
	defer cancel()
	return redis.Connect(ctx, &r.cfg.Target, addr)
}

// checkCluster records whether a cluster has unserved slots or lost nodes. It returns an error if the
// server rejects CLUSTER SLOTS, without which the other primaries cannot be found.
func (r *redisSystem) checkCluster() error {
	first := r.primaries[0]
	if first.info.Sum("cluster_enabled") == 0 {
		return nil
	}

	replies, err := first.Do([]string{"CLUSTER", "SLOTS"}, []string{"CLUSTER", "INFO"}, []string{"CLUSTER", "NODES"})
	if err != nil {
		return err
	}
	if err := replies[0].Err; err != nil {
		return fmt.Errorf("this is a node of a cluster, and observe needs CLUSTER SLOTS (ACL rule +cluster|slots) to find the others: %w", err)
	}

	seen := r.observation
	info := serverstats.ParseRedisInfo(replies[1].Text)
	if err := cmp.Or(replies[1].Err, replies[2].Err); err != nil {
		seen.MarkUnknown(requirements.UnknownAvailability)
		seen.Warn("A node of the cluster may be down, because its state could not be read: %v.", err)
	}
	if len(info) == 0 {
		return nil
	}
	if hasUnservedSlots(info) {
		seen.AddFault(requirements.Unavailable)
	}

	// Every node that the cluster knows should be a primary, a connected replica, or marked as failed.
	listed := len(r.primaries)
	for _, p := range r.primaries {
		listed += len(redisReplicas(p.info))
	}
	for _, node := range serverstats.ParseClusterNodes(replies[2].Text) {
		if !node.HasFlag("fail", "fail?") {
			continue
		}
		fault := requirements.ServerDown
		if node.HasFlag("slave") {
			fault = requirements.ReplicaDown
		}
		seen.AddFault(fault, node.Addr)
		listed++
	}
	if known := info.Sum("cluster_known_nodes"); known > float64(listed) {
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
			ns.BoundTTL(redisDatabases(db.server.info)[db.number].Sum("avg_ttl") / 1000) // avg_ttl is in milliseconds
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
	for name := range commandStats(s.info) {
		if u, _ := Classify(name); u.Class.IsPlanned() {
			return true
		}
	}
	hasSubscribers := s.info.Sum("pubsub_channels", "pubsub_patterns", "pubsubshard_channels") > 0
	return hasSubscribers || s.info[goodReplicasField] != "" || len(redisGauges(s.info).Faults) > 0
}

// abandonSample prepares to watch the servers after their sample failed. It returns cause if a server is gone.
func (r *redisSystem) abandonSample(ctx context.Context, cause error) error {
	for _, s := range r.primaries {
		if r.reconnect(ctx, s) != nil { // replies may still arrive on the old connection
			return cause
		}
	}
	r.databases = nil
	r.observation.ReportMissingData(cause)
	return nil
}

// reconnect replaces the connection to a server.
func (r *redisSystem) reconnect(ctx context.Context, s *redisServer) error {
	c, err := r.dial(ctx, s.Addr)
	if err != nil {
		return err
	}
	s.Close()
	s.Console, s.selectedDB = c, r.cfg.Target.DB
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
		id, err := s.readStalls(&requirements.Saturation{}, 0)
		lastLogged[s.Addr] = id
		s.connectionLost = err != nil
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
		if s := servers[p.Addr]; !s.connectionLost {
			_, err := s.readStalls(&p.Saturation, lastLogged[p.Addr])
			p.Saturation.StallShare /= seen.CurrentCluster.WatchedSeconds // readStalls has stored seconds there
			s.connectionLost = err != nil || s.checkSlots(seen) != nil || s.checkWriteless(seen, p) != nil
			if s.connectionLost {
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
	if len(commandStats(r.primaries[0].info)) == 0 {
		seen.Warn("Writes, updates, deletes and the commands in use are not measured, because INFO has no commandstats. Add them by hand.")
		MarkCommandsUnknown(seen)
	}
	if len(r.primaries) == 1 && r.primaries[0].info.Sum("cluster_enabled") == 0 {
		RecordCrossSlotCommands(seen, used, rates, r.usesHashTags)
	}

	AddUnsampledCollections(ns, rates)
	SetCosts(ns, processes, r.primaries[0].infoBytes)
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
		err = r.reportOwnEvictions(processes, time.Since(r.startedAt))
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

// readSnapshot takes a snapshot of a server, and reconnects first if the connection was lost.
func (r *redisSystem) readSnapshot(ctx context.Context, s *redisServer, known map[string]CommandClass) (observe.Snapshot, error) {
	if s.connectionLost {
		if err := r.reconnect(ctx, s); err != nil {
			return observe.Snapshot{}, err
		}
	}
	got, err := s.snapshot(known)
	s.connectionLost = err != nil
	s.highestUsedBytes = max(s.highestUsedBytes, got.UsedBytes)
	got.PeakCausedByBuffers = !s.mayHaveShrunk()

	if err == nil && got.IsReplica != (s.info["role"] == "slave") {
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
	for name, stats := range commandStats(s.info) {
		if QueueCommands.MatchString(name) {
			calls += stats.Sum("calls")
		}
	}
	hasWaitingWorkers := calls > 0 && s.info.Sum("blocked_clients") > 0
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
func StoreIDFromInfo(info serverstats.Table) model.StoreID {
	if info["valkey_version"] != "" {
		return observe.StoreID(valkey.Name, info["valkey_version"])
	}
	return observe.StoreID(valkey.RedisName, info["redis_version"])
}
