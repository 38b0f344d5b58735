package plan

import (
	"math"
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

// A sharded store runs one process for each replica of a shard. The search gives
// each number of machines as many shards as they have vCPUs for, because more shards never
// increase the load on one. reduceShards then removes the shards that the result does not need.

// ShardRule determines the shards of a layout. It is zero for a partitioned store.
type ShardRule struct {
	VCPUs int // of one machine, divided by the threads of a process
	Slots int // that the shards divide among themselves
	// Count fixes the number of shards for a cluster of forNodes machines, or for every size if
	// forNodes is zero.
	Count, forNodes int
	managed         bool // every process is a node of its own
}

// Sharded reports whether the layout has shards instead of partitions.
func (l Layout) Sharded() bool { return l.Shards.VCPUs > 0 }

// Resharded returns the layout with the most shards again, unless the requirements fix them.
func (l Layout) Resharded() Layout {
	if l.Shards.forNodes > 0 {
		l.Shards.Count, l.Shards.forNodes = 0, 0
	}
	return l
}

// LayoutOn completes a layout for the store on a machine type.
func (in *Inputs) LayoutOn(t *catalog.Type, l Layout) Layout {
	if s, ok := in.Store.(store.Sharder); ok {
		l.Shards = ShardRule{VCPUs: max(int(t.VCPU)/s.Process(&in.Req.Store).Threads, 1), Slots: in.Store.Traits().Limits.Slots, Count: store.Shards(in.Req)}
		if l.Shards.managed = t.Managed(); t.Managed() {
			l.Shards.VCPUs = 1
		}
	}
	return l
}

// place returns the placement of the layout's shards: the fixed number, or else the most that
// have a vCPU for each process and survive the failures. One shard needs no quorum of primaries.
func (l Layout) place() store.Placement {
	if r := l.Shards; r.Count > 0 && (r.forNodes == 0 || r.forNodes == l.Nodes) {
		return store.Place(l.Nodes, l.Racks, r.Count, l.Copies)
	}
	most := min(l.Nodes*l.Shards.VCPUs, store.MaxProcesses) / l.Copies
	if most > l.Nodes && most-most%l.Nodes >= store.MinClusterShards {
		most -= most % l.Nodes // the same number of primaries on each machine
	}
	for shards := most; shards >= store.MinClusterShards && l.Nodes > 2*l.FailNodes; shards-- {
		p := store.Place(l.Nodes, l.Racks, shards, l.Copies)
		nodes, zones := p.After(store.Failure{Count: l.FailNodes}), p.After(store.Failure{Count: l.FailRacks, Zones: true})
		if nodes.Processes <= l.Shards.VCPUs && nodes.Survives() && zones.Survives() {
			return p
		}
	}
	return store.Place(l.Nodes, l.Racks, 1, l.Copies)
}

// shardedShape computes the states of a sharded cluster. A failover promotes replicas and
// copies nothing. Data moves only when a replacement machine synchronizes.
func shardedShape(l Layout) *Shape {
	p := l.place()
	s := &Shape{Layout: l, Placement: p, ShardShare: float64(store.ShardSlots(l.Shards.Slots, len(p.Shards))) / float64(l.Shards.Slots)}
	s.Survives = sync.OnceValue(func() []float64 { return model.RandomSurvival(l.Nodes, min(l.Copies, l.Nodes), p.Groups()) })
	spread := func(f store.Failure, alive int, syncing bool) Spread {
		o := p.After(f)
		held := float64(o.Processes) * s.ShardShare
		sp := Spread{Used: true, Alive: alive, Masters: float64(o.Primaries) * s.ShardShare, Writes: held, Stored: held, Unavailable: o.Lost}
		if o.NoQuorum {
			sp.Unavailable = len(p.Shards)
		}
		if syncing {
			sp.Fill, sp.Send = held, float64(o.Syncs)*s.ShardShare
		}
		return sp
	}
	s.States[planfile.Healthy] = spread(store.Failure{}, l.Nodes, false)
	if f := (store.Failure{Count: l.FailNodes}); f.Count > 0 {
		s.States[planfile.NodesLost], s.States[planfile.NodesLostMigrating] = spread(f, l.Nodes-f.Count, false), spread(f, l.Nodes-f.Count, true)
	}
	if l.FailRacks > 0 {
		s.States[planfile.RackLost] = spread(store.Failure{Count: l.FailRacks, Zones: true}, l.Nodes-l.FailRacks*(l.Nodes/l.Racks), true)
	}
	if l.Copies > 1 && l.Nodes > 1 {
		s.States[planfile.RollingRestart] = spread(store.Failure{Count: 1}, l.Nodes-1, true)
		s.States[planfile.RollingRestart].Unavailable = 0 // a manual failover precedes the restart
	}
	return s
}

// ShardLoad is the load on one process of the largest shard. Sizes are in bytes.
type shardLoad struct {
	Keys, Data      float64
	excess          float64 // bytes that the shard with the largest key holds beyond Data
	Backlog, buffer float64 // for replication
	ForkShare       float64
	syncTime        float64  // seconds of a full synchronization
	PrimaryCPU      float64  // cores that the primaries of all shards use together
	ReplicaCPU      float64  // the same for one replica of each shard
	Busiest         float64  // the share of operations on the shard with the hottest key
	busiest         shardCPU // of that shard
}

// syncDelay is the default repl-diskless-sync-delay in seconds.
const syncDelay = 5

// ShardLoad returns the load on one process of the largest shard.
func (d *Demand) ShardLoad(s *Shape, k *Machine) shardLoad {
	share := s.ShardShare
	p := shardLoad{Keys: d.Records * share, Busiest: share*(1-d.hottest) + d.hottest}
	p.Data = d.Memory*share + d.shardTables(len(s.Placement.Shards), share)
	p.excess = d.Memory * d.largestKey * (1 - share)
	transfer := s.States[planfile.Healthy].Stored * d.Body / (k.Network * d.Limits.Network) // to one new machine
	p.syncTime = max(d.Body*share/k.migrateBytes, p.Keys/k.migrateHz, transfer)
	p.ForkShare = store.ForkShare(p.Data, d.Writes*share*p.syncTime, d.WriteBytes/max(d.Writes, 1e-9))
	if s.Copies > 1 {
		// The backlog covers a disconnection that is too short for a failover. The buffer grows
		// while the replica receives the snapshot, and as long again while it loads it.
		stream := (d.WriteBytes + d.Writes*commandBytes) * p.Busiest
		p.Backlog, p.buffer = max(d.sharder.MinBacklog(), stream*d.Req.Store.NodeTimeout), stream*2*p.syncTime
	}
	p.busiest = d.shardCPU(s.Copies, share, k)
	p.PrimaryCPU, p.ReplicaCPU = p.busiest.primary/share, p.busiest.replica/share
	if d.hottest > 0 {
		p.busiest = d.shardCPU(s.Copies, p.Busiest, k)
	}
	return p
}

// Largest returns the bytes of data in the shard that holds the largest key.
func (p *shardLoad) Largest() float64 { return p.Data + p.excess }

// addLargestKey accounts for the data that cannot be divided among shards, which has grown by the
// given factor. It is assumed to receive at least its share of the operations.
func (d *Demand) addLargestKey(growth float64) {
	if size := d.Req.Application.LargestKey * growth; size > 0 && d.sharder != nil {
		d.largestKey = min(size/d.Memory, 1)
		d.hottest = max(d.hottest, d.largestKey)
	}
}

// CPU returns the utilization of the busiest thread in a state, and the mean utilization of the
// busiest machine's vCPUs.
func (p *shardLoad) CPU(sp *Spread, d *Demand, k *Machine) (thread, mean float64) {
	serve, take := sp.Work(d)
	mean = (serve*p.PrimaryCPU + max(take-serve, 0)*p.ReplicaCPU) / k.VCPU
	f := k.sharing(mean)
	return k.Batch.busy(f*p.busiest.thread, f*p.busiest.wake, 1), mean
}

// commandBytes is the size of a replicated command without its key and value.
const commandBytes = 50

// shardTables returns the bytes of a shard's hash tables and of its other costs of cluster mode.
func (d *Demand) shardTables(shards int, share float64) float64 {
	if shards > 1 && d.sharder.TablePerSlot() {
		return d.Index * share
	}
	bytes := d.sharder.TableBytes(d.tableKeys*share, 0) + d.sharder.TableBytes(d.expiringKeys*share, 0)
	if shards > 1 {
		bytes += d.tableKeys * share * d.sharder.ClusterKeyBytes()
	}
	return bytes * d.tableScale
}

// MachineMemory returns the memory of the fullest machine in a state, by purpose.
func (p *shardLoad) MachineMemory(s *Shape, sp *Spread, d *Demand, k *Machine) (resident, fork, buffers float64) {
	processes, syncs := sp.Stored/s.ShardShare, sp.Send/s.ShardShare
	forks := syncs
	if d.Req.Store.Forks() {
		forks = processes
	}
	return processes*(k.Empty+p.Data+p.Backlog) + p.excess, p.ForkShare * (forks*p.Data + min(forks, 1)*p.excess), syncs * p.buffer
}

// evaluateShards is EvaluateStates for a sharded store.
func evaluateShards(s *Shape, d *Demand, k *Machine, l *Loads) {
	p := d.ShardLoad(s, k)
	for i := range planfile.NumStates {
		sp, use := &s.States[i], &l.Use[i]
		if !sp.Used {
			continue
		}
		resident, fork, buffers := p.MachineMemory(s, sp, d, k)
		use[planfile.Memory] = utilization(resident+max(fork+buffers-k.Reserved, 0), d.Usable(k)*d.Limits.Memory)
		thread, mean := p.CPU(sp, d, k)
		use[planfile.CPU] = max(thread, mean) / d.Limits.CPU
		serve, _ := sp.Work(d)
		in, out := d.networkLoad(s, sp, k)
		use[planfile.Network] = utilization(max(in, out), k.Network*d.Limits.Network)
		// The replication stream fills its packets, so only the clients' requests count.
		use[planfile.Packets] = utilization(serve*(d.Reads+d.Writes)/d.clients.Pipeline, k.Packets*d.Limits.Network)
		if sp.Unavailable > 0 {
			use[planfile.Redundant] = 1 + float64(sp.Unavailable)
		}
		if sp.Send > 0 {
			l.Rebuild[i] = syncDelay + p.syncTime
			use[planfile.Migration] = against(l.Rebuild[i], d.Req.Targets.Rebuild)
		}
	}
	l.Use[planfile.Healthy][planfile.ShardSize] = against(p.Largest(), d.Req.Store.MaxShardSize)
	l.stored = s.States[planfile.Healthy].Stored / s.ShardShare * p.Data
	l.hold = l.stored
}

// reduceShards gives a feasible candidate the fewest shards with which it is about as likely to
// meet the requirements as with the most.
func (pl *Planner) reduceShards(c *Candidate) {
	const negligible = 0.01
	if !c.Layout.Sharded() || c.Layout.Shards.Count > 0 {
		return
	}
	k, n := pl.MedianMachine(c.Kind), c.Layout.Nodes
	for shards := n; shards < len(pl.Shapes.Of(c.Layout).Placement.Shards); shards += n {
		if shards == 2 {
			continue
		}
		fewer := c.Choice
		fewer.Layout.Shards.Count, fewer.Layout.Shards.forNodes = shards, n
		if pl.attempt(&fewer, &k, c.Machines, newTrial()).short <= 0 && fewer.Probability >= c.Probability-negligible {
			c.Choice = fewer
			return
		}
	}
}

// Sharding describes the shards of a choice. It returns nil for stores without shards.
func (pl *Planner) Sharding(c *Choice) *planfile.Sharding {
	if !c.Layout.Sharded() || !c.Feasible {
		return nil
	}
	s, k, d := pl.Shapes.Of(c.Layout), pl.MedianMachine(c.Kind), &pl.Base
	p := d.ShardLoad(s, &k)
	out := &planfile.Sharding{Shards: len(s.Placement.Shards), Replicas: s.Copies - 1, Processes: int(math.Round(s.States[planfile.Healthy].Stored / s.ShardShare)),
		Keys: p.Keys, BytesPerKey: p.Data / max(p.Keys, 1), DataBytes: p.Largest(), BacklogBytes: p.Backlog, BufferBytes: p.buffer, ForkShare: p.ForkShare}
	if n := d.threads(&k); n > 1 {
		out.Threads = n
	}
	// At maxmemory, all processes with their fork reserve and buffers fill the machine, except
	// for a margin for fragmentation.
	const fragmentation = 1.1
	peak := 0.0
	for i := range planfile.NumStates {
		resident, fork, buffers := p.MachineMemory(s, &s.States[i], d, &k)
		peak = max(peak, resident+fork+buffers)
	}
	out.MaxMemory = math.Ceil((k.Empty+p.Largest()+p.Backlog)*max((k.RAM-d.Limits.Reserve)/fragmentation/peak, 1)/(1<<20)) * (1 << 20)
	if k.Managed {
		out.MaxMemory = d.Usable(&k)
	}
	return out
}
