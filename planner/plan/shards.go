package plan

import (
	"math"
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/store"
)

// Valkey and Redis run one single-threaded process for each replica of a shard. The search gives
// each number of machines as many shards as they have vCPUs for, because more shards never
// increase the load on one. reduceShards then removes the shards that the result does not need.

// shardRule determines the shards of a Valkey or Redis layout. It is zero for other stores.
type shardRule struct {
	vcpus int // of one machine
	// count fixes the number of shards for a cluster of forNodes machines, or for every size if
	// forNodes is zero.
	count, forNodes int
}

func (l Layout) sharded() bool { return l.shards.vcpus > 0 }

// resharded returns the layout with the most shards again, unless the requirements fix them.
func (l Layout) resharded() Layout {
	if l.shards.forNodes > 0 {
		l.shards.count, l.shards.forNodes = 0, 0
	}
	return l
}

// layoutOn completes a layout for the store on a machine type.
func (in *inputs) layoutOn(t *catalog.Type, l Layout) Layout {
	if in.store.Sharded() {
		l.shards = shardRule{vcpus: max(int(t.VCPU), 1), count: in.req.Store.Shards}
	}
	return l
}

// place returns the placement of the layout's shards: the fixed number, or else the most that
// have a vCPU for each process and survive the failures. One shard needs no quorum of primaries.
func (l Layout) place() store.Placement {
	if r := l.shards; r.count > 0 && (r.forNodes == 0 || r.forNodes == l.Nodes) {
		return store.Place(l.Nodes, l.Racks, r.count, l.Copies)
	}
	most := min(l.Nodes*l.shards.vcpus, store.MaxProcesses) / l.Copies
	if most > l.Nodes && most-most%l.Nodes >= store.MinClusterShards {
		most -= most % l.Nodes // the same number of primaries on each machine
	}
	for shards := most; shards >= store.MinClusterShards && l.Nodes > 2*l.FailNodes; shards-- {
		p := store.Place(l.Nodes, l.Racks, shards, l.Copies)
		nodes, zones := p.After(store.Failure{Count: l.FailNodes}), p.After(store.Failure{Count: l.FailRacks, Zones: true})
		if nodes.Processes <= l.shards.vcpus && nodes.Survives() && zones.Survives() {
			return p
		}
	}
	return store.Place(l.Nodes, l.Racks, 1, l.Copies)
}

// shardedShape computes the states of a Valkey or Redis cluster. A failover promotes replicas and
// copies nothing. Data moves only when a replacement machine synchronizes.
func shardedShape(l Layout) *Shape {
	p := l.place()
	s := &Shape{Layout: l, placement: p, shardShare: float64(store.ShardSlots(len(p.Shards))) / store.Slots}
	s.Survives = sync.OnceValue(func() []float64 { return model.RandomSurvival(l.Nodes, min(l.Copies, l.Nodes), p.Groups()) })
	spread := func(f store.Failure, alive int, syncing bool) Spread {
		o := p.After(f)
		held := float64(o.Processes) * s.shardShare
		sp := Spread{Used: true, Alive: alive, Masters: float64(o.Primaries) * s.shardShare, Writes: held, Stored: held, Unavailable: o.Lost}
		if o.NoQuorum {
			sp.Unavailable = len(p.Shards)
		}
		if syncing {
			sp.Fill, sp.Send = held, float64(o.Syncs)*s.shardShare
		}
		return sp
	}
	s.States[Healthy] = spread(store.Failure{}, l.Nodes, false)
	if f := (store.Failure{Count: l.FailNodes}); f.Count > 0 {
		s.States[NodesLost], s.States[NodesLostMigrating] = spread(f, l.Nodes-f.Count, false), spread(f, l.Nodes-f.Count, true)
	}
	if l.FailRacks > 0 {
		s.States[RackLost] = spread(store.Failure{Count: l.FailRacks, Zones: true}, l.Nodes-l.FailRacks*(l.Nodes/l.Racks), true)
	}
	if l.Copies > 1 && l.Nodes > 1 {
		s.States[RollingRestart] = spread(store.Failure{Count: 1}, l.Nodes-1, true)
		s.States[RollingRestart].Unavailable = 0 // a manual failover precedes the restart
	}
	return s
}

// shardLoad is the load on one process of the largest shard. Sizes are in bytes.
type shardLoad struct {
	keys, data      float64
	backlog, buffer float64 // for replication
	forkShare       float64
	syncTime        float64 // seconds of a full synchronization
	primaryCPU      float64 // cores that the primaries of all shards use together
	replicaCPU      float64 // the same for one replica of each shard
	busiest         float64 // the share of operations on the shard with the hottest key
	busiestCPU      float64 // cores that the primary of that shard uses
}

// syncDelay is the default repl-diskless-sync-delay in seconds.
const syncDelay = 5

func (d *demand) shardLoad(s *Shape, k *machine) shardLoad {
	share := s.shardShare
	p := shardLoad{keys: d.records * share, busiest: share*(1-d.hottest) + d.hottest}
	p.data = d.memory*share + d.shardTables(len(s.placement.Shards), share)
	transfer := s.States[Healthy].Stored * d.body / (k.network * d.limits.network) // to one new machine
	p.syncTime = max(d.body*share/k.migrateBytes, p.keys/k.migrateHz, transfer)
	p.forkShare = store.ForkShare(p.data, d.writes*share*p.syncTime, d.writeBytes/max(d.writes, 1e-9))
	if s.Copies > 1 {
		// The backlog covers a disconnection that is too short for a failover. The buffer grows
		// while the replica receives the snapshot, and as long again while it loads it.
		stream := (d.writeBytes + d.writes*commandBytes) * p.busiest
		p.backlog, p.buffer = max(d.store.MinBacklog(), stream*d.targets.Store.NodeTimeout), stream*2*p.syncTime
	}
	primary, replica := d.shardCPU(s.Copies, share, k)
	p.primaryCPU, p.replicaCPU, p.busiestCPU = primary/share, replica/share, primary
	if d.hottest > 0 {
		p.busiestCPU, _ = d.shardCPU(s.Copies, p.busiest, k)
	}
	return p
}

// commandBytes is the size of a replicated command without its key and value.
const commandBytes = 50

// shardTables returns the bytes of a shard's hash tables and of its other costs of cluster mode.
func (d *demand) shardTables(shards int, share float64) float64 {
	if shards > 1 && d.store.TablePerSlot() {
		return d.index * share
	}
	bytes := d.store.TableBytes(d.tableKeys*share, 0) + d.store.TableBytes(d.expiringKeys*share, 0)
	if shards > 1 {
		bytes += d.tableKeys * share * float64(d.store.ClusterKeyBytes())
	}
	return bytes * d.tableScale
}

// machineMemory returns the memory of the fullest machine in a state, by purpose.
func (p *shardLoad) machineMemory(s *Shape, sp *Spread, d *demand, k *machine) (resident, fork, buffers float64) {
	processes, syncs := sp.Stored/s.shardShare, sp.Send/s.shardShare
	forks := syncs
	if d.targets.Store.Snapshots {
		forks = processes
	}
	return processes * (k.empty + p.data + p.backlog), forks * p.forkShare * p.data, syncs * p.buffer
}

// judgeShards is judgeStates for Valkey and Redis.
func judgeShards(s *Shape, d *demand, k *machine, l *loads) {
	p := d.shardLoad(s, k)
	for i := range s.States {
		sp, use := &s.States[i], &l.use[i]
		if !sp.Used {
			continue
		}
		resident, fork, buffers := p.machineMemory(s, sp, d, k)
		use[Memory] = over(resident+fork+buffers, max(k.ram-d.limits.reserve, 0)*d.limits.memory)
		serve, take := sp.work(d)
		use[CPU] = max(p.busiestCPU, (serve*p.primaryCPU+max(take-serve, 0)*p.replicaCPU)/k.vcpu) / d.limits.cpu
		in, out := d.networkLoad(s, sp, k)
		use[Network] = over(max(in, out), k.network*d.limits.network)
		if sp.Unavailable > 0 {
			use[Redundant] = 1 + float64(sp.Unavailable)
		}
		if sp.Send > 0 {
			l.rebuild[i] = syncDelay + p.syncTime
			use[Migration] = against(l.rebuild[i], d.targets.Targets.Rebuild)
		}
	}
	l.use[Healthy][ShardSize] = against(p.data, d.targets.Store.MaxShardSize)
	l.stored = s.States[Healthy].Stored / s.shardShare * p.data
	l.hold = l.stored
}

// reduceShards gives a feasible candidate the fewest shards with which it is about as likely to
// meet the requirements as with the most.
func (m *maker) reduceShards(c *candidate) {
	const negligible = 0.01
	if !c.layout.sharded() || c.layout.shards.count > 0 {
		return
	}
	k, n := m.in.machine(c.kind, m.in.median()), c.layout.Nodes
	for shards := n; shards < len(m.shapes.Of(c.layout).placement.Shards); shards += n {
		if shards == 2 {
			continue
		}
		fewer, missed := c.choice, firstMiss
		fewer.layout.shards.count, fewer.layout.shards.forNodes = shards, n
		if m.attempt(&fewer, &k, c.kinds, &missed).short <= 0 && fewer.p >= c.p-negligible {
			c.choice = fewer
			return
		}
	}
}

// sharding describes the shards of a choice. It returns nil for stores without shards.
func (m *maker) sharding(c *choice) *Sharding {
	if !c.layout.sharded() || !c.feasible {
		return nil
	}
	s, k, d := m.shapes.Of(c.layout), m.in.machine(c.kind, m.in.median()), &m.base
	p := d.shardLoad(s, &k)
	out := &Sharding{Shards: len(s.placement.Shards), Replicas: s.Copies - 1, Processes: int(math.Round(s.States[Healthy].Stored / s.shardShare)),
		Keys: p.keys, BytesPerKey: p.data / max(p.keys, 1), DataBytes: p.data, BacklogBytes: p.backlog, BufferBytes: p.buffer, ForkShare: p.forkShare}
	// At maxmemory, all processes with their fork reserve and buffers fill the machine, except
	// for a margin for fragmentation.
	const fragmentation = 1.1
	peak := 0.0
	for i := range s.States {
		resident, fork, buffers := p.machineMemory(s, &s.States[i], d, &k)
		peak = max(peak, resident+fork+buffers)
	}
	out.MaxMemory = math.Ceil((k.empty+p.data+p.backlog)*max((k.ram-d.limits.reserve)/fragmentation/peak, 1)/(1<<20)) * (1 << 20)
	return out
}
