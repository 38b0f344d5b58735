package plan

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"headroom/planner/requirements"
	"headroom/planner/store"
)

// guarantees describes replication, failover and durability of the planned cluster.
func (m *maker) guarantees() []string {
	r, s := m.in.req, m.in.store
	commitAll, inMemory := true, false
	for i := range r.Namespaces {
		commitAll, inMemory = commitAll && r.Namespaces[i].CommitAll, inMemory || !r.Namespaces[i].Flash
	}
	list := s.Guarantees(r.Redundancy.Strong, commitAll)
	switch {
	case s.Sharded() && r.Store.Snapshots:
		return append(list, "If all replicas of a shard stop at once, the writes since the last snapshot are lost.")
	case inMemory:
		return append(list, "Records in memory are lost if all their replicas stop at once.")
	}
	return list
}

// unfitStore reports requirements that the store cannot meet with any number of nodes.
func (m *maker) unfitStore(l Layout) error {
	switch s := m.in.store; {
	case s.IsHeadroom() && m.in.req.Redundancy.Strong && linked(m.in.req):
		return errors.New("XDR cannot ship a strong-consistency namespace: set redundancy.mode=ap, or remove xdr.targets and redundancy.sites")
	case !s.Sharded():
	case m.in.req.Redundancy.Strong:
		return fmt.Errorf("%s replicates asynchronously and cannot provide redundancy.mode=sc", s.Title())
	case l.FailRacks > 0 && l.Racks <= 2*l.FailRacks:
		return fmt.Errorf("failover in %s needs a majority, so tolerating the loss of %s needs at least %d zones", s.Title(), plural(l.FailRacks, "zone"), 2*l.FailRacks+1)
	}
	return nil
}

// Text describes the shards, such as "6 shards, each with a primary and 1 replica".
func (s *Sharding) Text() string {
	switch {
	case s.Shards == 1 && s.Replicas == 0:
		return "a single primary"
	case s.Shards == 1:
		return fmt.Sprintf("one primary with %s and Sentinel", plural(s.Replicas, "replica"))
	case s.Replicas == 0:
		return fmt.Sprintf("%d shards without replicas", s.Shards)
	}
	return fmt.Sprintf("%d shards, each with a primary and %s", s.Shards, plural(s.Replicas, "replica"))
}

// storeLimits lists the parts of a plan for another store that verify cannot check.
func (m *maker) storeLimits() []string {
	var list []string
	s, r := m.in.store, m.in.req
	if s.Name == store.Aerospike {
		list = append(list, "Aerospike is sized from its published formulas, with Headroom's partition placement; verify does not start Aerospike")
	}
	if !s.Checked() {
		list = append(list, fmt.Sprintf("the memory formula was checked against %s, not against version %s", store.Store{Name: s.Name}.Title(), s.Version))
	}
	if !s.IsHeadroom() && linked(r) {
		list = append(list, "replication between sites is sized with the costs of Headroom's XDR")
	}
	for i := range r.Namespaces {
		switch n := &r.Namespaces[i]; {
		case !s.Sharded():
		case n.Observed.Collections > 0 && usesObservedMemory(r, n, s):
			list = append(list, fmt.Sprintf("%s: %s of the keys are collections, so the plan uses the observed memory per key and CPU time per command",
				n.Name, percent(n.Observed.Collections)))
		case n.Observed.Collections > 0 || n.Bins.P90 > 1:
			list = append(list, n.Name+": the memory of hashes and other collections is an estimate; observe measures it on a running server")
		}
	}
	return list
}

// storeWarnings reports a recommendation that exceeds the limits of Aerospike's free edition.
func (m *maker) storeWarnings(c *choice) []string {
	if m.in.store.Name != store.Aerospike {
		return nil
	}
	r, data := m.in.req, (m.base.memory+m.base.flash)*float64(c.layout.Copies)
	if c.layout.Nodes <= store.AerospikeCommunityNodes && data <= store.AerospikeCommunityBytes && c.layout.Racks == 1 && !r.Redundancy.Strong && !linked(r) {
		return nil
	}
	return []string{"this plan needs Aerospike Enterprise Edition, whose license is not in the cost: the Community Edition is limited to 8 nodes and 5 TB, " +
		"without rack awareness, strong consistency or XDR"}
}

// storeExclusions lists the costs of the store that the bill does not include.
func (m *maker) storeExclusions(c *choice) []string {
	if s := m.sharding(c); s != nil && s.Shards == 1 && s.Replicas > 0 && sentinels(c.layout) > c.layout.Nodes {
		return []string{fmt.Sprintf("a host for %d of the %d Sentinels, such as a client machine", sentinels(c.layout)-c.layout.Nodes, sentinels(c.layout))}
	}
	if m.in.store.Name == store.Aerospike {
		return []string{"Aerospike licenses"}
	}
	return nil
}

// sentinels returns the number of Sentinels of which a majority survives the layout's failures.
func sentinels(l Layout) int { return 2*max(l.FailNodes, l.FailRacks*l.Nodes/l.Racks, 1) + 1 }

// assumeShards states the assumptions of a Valkey or Redis plan.
func (m *maker) assumeShards(c *choice, add func(bool, string, ...any)) {
	s := m.sharding(c)
	if s == nil {
		return
	}
	add(false, "a key takes %.0f bytes on average, and a shard holds %s; limits.memory must cover allocator fragmentation", s.BytesPerKey, bytes(s.DataBytes))
	when := "a primary sends a full synchronization"
	if m.in.req.Store.Snapshots {
		when = "a process writes a snapshot, which all processes may do at once"
	}
	add(m.in.model.RestsPace(), "fork reserve: copy-on-write duplicates %s of a shard while %s", percent(s.ForkShare), when)
	if s.Replicas > 0 {
		add(false, "each process has a replication backlog of %s, and a full synchronization buffers %s of writes", bytes(s.BacklogBytes), bytes(s.BufferBytes))
	}
	add(false, "each process runs its commands on one vCPU, primaries serve all reads, and keys are spread evenly over the hash slots")
	if m.in.req.Grows() && m.in.req.Store.Shards == 0 {
		add(false, "shards are added as the load grows, up to one process per vCPU")
	}
}

// sayShardLoss describes the failover of a Valkey or Redis cluster with replicas.
func (m *maker) sayShardLoss(say func(string, ...any), c *choice) {
	mo := m.in.model
	say("When a node fails, replicas are promoted after about %s%s. Full redundancy returns when the node is replaced (%s, redundancy.node-downtime) and has synchronized (about %s).",
		span(mo.Failover.P50), prior(mo.Rests("failover_s")), span(m.base.downtime), span(c.loads.rebuild[RollingRestart]))
	if n := sentinels(c.layout); m.sharding(c).Shards == 1 && n > c.layout.Nodes {
		say("Automatic failover needs %d Sentinels on different machines, so run %d of them on other hosts, such as clients.", n, n-c.layout.Nodes)
	}
}

// shardSettings returns the configuration of each Valkey or Redis process.
func shardSettings(s *Sharding, r *requirements.Requirements) []Setting {
	mb := func(v float64) string { return fmt.Sprintf("%.0fmb", math.Ceil(v/(1<<20))) }
	list := []Setting{{"maxmemory", mb(s.MaxMemory)}, {"maxmemory-policy", r.Store.MaxMemoryPolicy()}, {"save", `""`}}
	if r.Store.Snapshots {
		list[2].Value = "3600 1 300 100 60 10000"
	}
	if s.Shards > 1 {
		list = append(list, Setting{"cluster-enabled", "yes"}, Setting{"cluster-node-timeout", fmt.Sprintf("%.0f", r.Store.NodeTimeout*1000)},
			Setting{"cluster-require-full-coverage", "no"}, Setting{"cluster-allow-replica-migration", "no"})
	}
	if s.Replicas > 0 {
		const defaultBufferLimit = 256 << 20
		list = append(list, Setting{"repl-diskless-sync", "yes"}, Setting{"repl-backlog-size", mb(s.BacklogBytes)},
			Setting{"client-output-buffer-limit", "replica " + mb(max(defaultBufferLimit, 2*s.BufferBytes, s.BacklogBytes)) + " 0 0"})
	}
	return list
}

// shardConfig returns the configuration file of each process, with the placement as comments.
func (m *maker) shardConfig(c *choice, s *Sharding) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s.conf for each process; give each its own port and dir\n", m.in.store.Name)
	for _, setting := range s.Settings {
		fmt.Fprintf(&b, "%s %s\n", setting.Name, setting.Value)
	}
	if n := sentinels(c.layout); s.Shards == 1 && s.Replicas > 0 {
		fmt.Fprintf(&b, "# On each replica: replicaof PRIMARY PORT\n# Run %d Sentinels on different machines, spread over the zones, with:\n", n)
		fmt.Fprintf(&b, "#   sentinel monitor main PRIMARY PORT %d\n#   sentinel down-after-milliseconds main %.0f\n", n/2+1, m.in.req.Store.NodeTimeout*1000)
	}
	if s.Replicas > 0 && !m.in.req.Store.Snapshots {
		b.WriteString("# Do not restart a failed primary before its replica is promoted: it would replicate its empty data set.\n")
	}
	primaries, replicas := make([][]string, c.layout.Nodes), make([][]string, c.layout.Nodes)
	for shard, machines := range s.Placement {
		primaries[machines[0]] = append(primaries[machines[0]], fmt.Sprint(shard+1))
		for _, machine := range machines[1:] {
			replicas[machine] = append(replicas[machine], fmt.Sprint(shard+1))
		}
	}
	b.WriteString("# Shards on each node:\n")
	for i := range primaries {
		fmt.Fprintf(&b, "#   node %d", i+1)
		if c.layout.Racks > 1 {
			fmt.Fprintf(&b, " (%s %d)", rackWord(c.kind), i%c.layout.Racks+1)
		}
		fmt.Fprintf(&b, ": primaries [%s], replicas [%s]\n", strings.Join(primaries[i], " "), strings.Join(replicas[i], " "))
	}
	return b.String()
}

// aerospikeConfig returns the namespace sections of aerospike.conf, in the syntax of version 7 and later.
func (m *maker) aerospikeConfig(c *choice) string {
	var b strings.Builder
	r, at := m.in.req, m.in.pick(m.in.median())
	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		fmt.Fprintf(&b, "namespace %s {\n    replication-factor %d\n", n.Name, c.layout.Copies)
		if c.layout.Racks > 1 {
			fmt.Fprintf(&b, "    rack-id 1    # 1 to %d\n", c.layout.Racks)
		}
		if r.Redundancy.Strong {
			b.WriteString("    strong-consistency true\n")
		}
		if n.ExpiringShare() > 0 {
			fmt.Fprintf(&b, "    nsup-period %d\n", store.AerospikeExpiryPeriod)
		}
		if n.Flash {
			fmt.Fprintf(&b, "    storage-engine device {\n        device DEVICE    # one line for each of the node's devices\n")
		} else {
			own := demand{targets: r, store: m.in.store}
			own.add(n, at, r.Horizon)
			free := c.kind.RAMBytes - m.base.limits.reserve - m.in.model.EmptyBytes
			const minDataSize = 512 << 20
			fmt.Fprintf(&b, "    storage-engine memory {\n        data-size %.0fM\n", math.Floor(max(free*own.memory/(m.base.memory+m.base.index), minDataSize)/(1<<20)))
		}
		b.WriteString("    }\n}\n")
	}
	return b.String()
}

// shardWork writes out the calculation of a Valkey or Redis resource.
func shardWork(s *Shape, state, resource int, d *demand, k *machine) working {
	p, sp, w := d.shardLoad(s, k), &s.States[state], working{}
	switch resource {
	case Memory:
		resident, fork, buffers := p.machineMemory(s, sp, d, k)
		w.say("one shard: %s keys of %.0f bytes = %s", big(p.keys), p.data/p.keys, bytes(p.data))
		w.say("%.0f processes, each with a shard, a backlog of %s and %s of overhead: %s", sp.Stored/s.shardShare, bytes(p.backlog), bytes(k.empty), bytes(resident))
		w.say("fork reserve, %s of each shard that forks: %s; synchronization buffers: %s", percent(p.forkShare), bytes(fork), bytes(buffers))
		w.say("limit: (%s - %s for the system) x %.3g", bytes(k.ram), bytes(d.limits.reserve), d.limits.memory)
		w.divide(resident+fork+buffers, (k.ram-d.limits.reserve)*d.limits.memory, bytes)
	case CPU:
		serve, take := sp.work(d)
		mean := (serve*p.primaryCPU + max(take-serve, 0)*p.replicaCPU) / k.vcpu
		w.say("all primaries together use %.3g cores, and the busiest of %s serves %.4g of the operations", p.primaryCPU, plural(len(s.placement.Shards), "shard"), p.busiest)
		w.say("the processes of the busiest node use %.3g cores per vCPU; the higher of the two counts", mean)
		w.divide(max(p.busiestCPU, mean), d.limits.cpu, func(v float64) string { return fmt.Sprintf("%.3g cores", v) })
	case Network:
		w.network(s, sp, 0, d, k)
	case ShardSize:
		w.say("one shard: %s keys of %.0f bytes, against store.max-shard-size", big(p.keys), p.data/p.keys)
		w.divide(p.data, d.targets.Store.MaxShardSize, bytes)
	}
	return w
}
