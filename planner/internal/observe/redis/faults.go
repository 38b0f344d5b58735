package redis

import (
	"fmt"
	"strings"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// faultsInInfo returns the faults that INFO shows even without traffic. g holds the gauges of the same reading.
func faultsInInfo(info serverinfo.Table, g *observe.Gauges) (faults []requirements.Fault) {
	failed := func(key string) bool { return info[key] == "err" }
	if failed("rdb_last_bgsave_status") || failed("aof_last_write_status") || failed("aof_last_bgrewrite_status") {
		faults = append(faults, requirements.PersistenceFailing)
	}
	if info["master_link_status"] == "down" {
		faults = append(faults, requirements.ReplicaDown)
	}
	if info["slave_read_only"] == "0" {
		faults = append(faults, requirements.WritableReplica)
	}
	if g.IsReplica {
		return faults
	}

	// Only Valkey reports paused_actions. FAILOVER pauses writes until a replica has caught up.
	if info["paused_actions"] == "write" || info["master_failover_state"] == "waiting-for-sync" {
		faults = append(faults, requirements.Paused)
	}

	policy := info["maxmemory_policy"]
	lacksVolatileKeys := strings.HasPrefix(policy, "volatile-") && g.ExpiringKeys == 0
	cannotEvict := policy == "noeviction" || lacksVolatileKeys || g.Keys == 0
	if g.LimitBytes > 0 && g.UsedBytes > g.LimitBytes && cannotEvict {
		faults = append(faults, requirements.WritesStopped)
	}
	return faults
}

// goodReplicasField counts the replicas that are in sync. INFO has it only while min-replicas-to-write applies.
const goodReplicasField = "min_slaves_good_slaves"

// lacksReplicas reports whether min-replicas-to-write stops the writes. If the server hides that setting, it is taken
// to be 1, the lowest value at which INFO has goodReplicasField.
func (s *redisServer) lacksReplicas(info serverinfo.Table) bool {
	good := observe.ReadingOf(info, goodReplicasField)
	return info["role"] == "master" && good.Known && good.Value < max(s.Config.Sum("min-replicas-to-write"), 1)
}

// checkSlots records the faults in a node's view of its cluster. The views differ in a network partition, and only
// the nodes that migrate a slot show it as open.
func (s *redisServer) checkSlots(seen *observe.Observation) error {
	if s.Cluster == nil {
		return nil
	}
	view, err := s.ReadClusterView()
	if err != nil {
		return err
	}
	if view.HasUnservedSlots() {
		seen.AddFault(requirements.Unavailable)
	}
	checkClusterFailover(seen, view.Nodes)
	return nil
}

// blockingCommands matches the writes that wait by design.
var blockingCommands = anchoredPattern(`b[lrz].*|xreadgroup`)

// checkWriteless looks for a cause if the primary p applied no write during the watch. Redis does not report CLIENT PAUSE,
// so only the clients that wait show it.
func (s *redisServer) checkWriteless(seen *observe.Observation, p *observe.Process) error {
	if p.IsReplica || p.Rates[keyWrites] > 0 {
		return nil
	}
	if s.Info.Sum(goodReplicasField) > 0 && s.Config["min-replicas-to-write"] == "" {
		seen.MarkUnknown(requirements.UnknownAvailability)
		seen.Warn("%s may reject writes: it applied none, and it hides its min-replicas-to-write. Allow CONFIG GET.", s.Addr)
	}
	if s.Info.Sum("blocked_clients") == 0 || !canListClients(&p.Gauges) {
		return nil
	}

	r, err := s.Request([]string{"CLIENT", "LIST", "TYPE", "normal"})
	if err != nil {
		return err
	}
	for line := range strings.Lines(r[0].Text) {
		client := serverinfo.Parse(line, " ", "=")
		class, _ := Classify(client["cmd"])
		mayWrite := class.isReplicated() || class.feature == requirements.Scripts

		// The flag b marks a blocked client.
		if strings.Contains(client["flags"], "b") && mayWrite && !blockingCommands.MatchString(client["cmd"]) {
			seen.AddFault(requirements.Paused, s.Addr)
		}
	}
	return nil
}

// RequestErrors are the errors that reject reads as well as writes. They leave out those that working clients cause and
// handle, such as MOVED, NOSCRIPT, or ERR for an unknown command.
var RequestErrors = []string{"BUSY", "CLUSTERDOWN", "CROSSSLOT", "MASTERDOWN", "NOAUTH", "NOPERM", "WRONGPASS"}

// RecordRequestErrors records a fault if RequestErrors are frequent. rates has the observe.CostCounter of each error and the
// operations of all servers, as means over the given seconds.
func RecordRequestErrors(seen *observe.Observation, rates observe.Counts, seconds float64) {
	// Health probes without a password and the denied commands of observe itself stay below these limits for each process.
	const minPerSecond, minCount, minShare = 1, 20, 0.01
	processes := float64(seen.CurrentCluster.Shards) * seen.Copies.Value
	threshold := max(processes*minPerSecond, processes*minCount/seconds, minShare*rates.PlannedOps("redis"))

	var frequent []string
	for _, class := range RequestErrors {
		if rate := rates[observe.CostCounter(class)]; rate > threshold {
			frequent = append(frequent, fmt.Sprintf("%s %s/s", class, display.Number(rate)))
		}
	}
	if len(frequent) > 0 {
		seen.AddFault(requirements.RequestsRejected)
		seen.Warn("Requests that were rejected and are not counted as load: %s.", strings.Join(frequent, ", "))
	}
}
