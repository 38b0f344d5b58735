package plan

import (
	"fmt"
	"math"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store/valkey"
)

// The expected values follow the formulas of package valkey. These describe one of eight shards of
// valkeyFixture, which has 10 million keys and serves 20,000 reads and 5,000 writes a second.
const (
	shardData    = 100e9 / 8
	shardSync    = 10e9 / 50e6           // seconds to copy 10 GB
	shardStream  = 5000 * (1000 + 50)    // bytes per second, with 50 for each command
	shardBacklog = shardStream * 15      // the default node timeout
	shardBuffer  = shardStream * 2 * 200 // twice shardSync
	shardEmpty   = 30e6 + 500*41_800     // a process with 500 connections
	shardProcess = shardEmpty + shardData + shardBacklog
	primaryCores = 20e3*2e-6 + 5e3*3e-6 + 25e6*1e-9 // 0.08
	replicaCores = 5e3*5e-6 + 5e6*(1e-9+2e-9)       // 0.04
)

// shardFork is the share of a shard that a million writes during shardSync duplicate.
var shardFork = 1 - math.Exp(-2*1e6/(shardData/4096))

func TestValkeyUtilizationIsComputedForEachFailureState(t *testing.T) {
	// Each machine has 2 primaries and 2 replicas. A failure promotes one replica, and a replacement
	// synchronizes with at most two primaries of one machine.
	_, c := valkeyFixture(t, "store.shards=8", "targets.rebuild=500s").candidate(4)
	const sent = 160e6 + 200e3*60 + 40e6 + 40e3*60 // responses and the replication stream of all shards
	wantUtilizations(t, &c.Loads, planfile.Healthy, utilizations{planfile.Memory: 4 * shardProcess / 96e9, planfile.CPU: primaryCores / 0.5,
		planfile.Network: 2.0 / 8 * sent / 400e6, planfile.Packets: 2.0 / 8 * 200e3 / 400e3, planfile.ShardSize: shardData / 25e9})
	wantUtilizations(t, &c.Loads, planfile.NodesLost, utilizations{planfile.Memory: 4 * shardProcess / 96e9,
		planfile.CPU:     primaryCores / 0.5,
		planfile.Network: 3.0 / 8 * sent / 400e6, planfile.Packets: 3.0 / 8 * 200e3 / 400e3})
	for _, state := range []planfile.State{planfile.NodesLostMigrating, planfile.RollingRestart} {
		use := &c.Loads.Utilization[state]
		equal(t, "memory", use[planfile.Memory], (4*shardProcess+2*shardFork*shardData+2*shardBuffer)/96e9)
		equal(t, "rebuild time", c.Loads.RebuildSec[state], 5+shardSync)
		equal(t, "share of targets.rebuild", use[planfile.Migration], (5+shardSync)/500)
	}
	wantUtilizations(t, &c.Loads, planfile.RedundancyRestored, utilizations{})
	wantUtilizations(t, &c.Loads, planfile.RackLost, utilizations{})
	equal(t, "bytes per node", c.Loads.storedBytes, 4*shardData)
}

func TestValkeyEvaluatesEveryToleratedFailure(t *testing.T) {
	type counts struct{ alive, primaries, processes, syncs, unavailable int }
	f := func(nodes, shards int, sets []string, state planfile.State, want counts) {
		t.Helper()
		pl, c := valkeyFixture(t, fmt.Sprint("store.shards=", shards)).set(sets...).candidate(nodes)
		slots := math.Ceil(16384 / float64(shards))
		count := func(share float64) int { return int(math.Round(share * 16384 / slots)) }
		s := pl.Shapes.Of(c.Layout)
		sp := s.States[state]
		if got := (counts{sp.LiveNodes, count(sp.MasterShare), count(sp.StoredShare), count(sp.RebuildSendShare),
			sp.Unavailable}); got != want {
			t.Errorf("%d shards on %d nodes, %v, %s: %+v, want %+v", shards, nodes, sets, state.Key(), got, want)
		}
		equal(t, "share of the largest shard", s.ShardShare, slots/16384)
		if want.unavailable > 0 {
			equal(t, "redundancy", c.Loads.Utilization[state][planfile.Redundancy], float64(1+want.unavailable))
		}
	}
	// A machine's replicas belong to the four machines before it, and those of its primaries are on
	// the four after it. The opposite machine is in both groups.
	one := []string{"redundancy.replication-factor=3"}
	two := []string{"redundancy.replication-factor=3", "redundancy.fail-nodes=2"}
	f(8, 16, one, planfile.Healthy, counts{8, 2, 6, 0, 0})
	f(8, 16, one, planfile.NodesLost, counts{7, 3, 6, 0, 0})
	f(8, 16, one, planfile.NodesLostMigrating, counts{7, 3, 6, 2, 0})
	f(8, 16, two, planfile.NodesLost, counts{6, 4, 6, 0, 0})
	f(8, 16, two, planfile.NodesLostMigrating, counts{6, 4, 6, 3, 0})
	f(8, 16, two, planfile.RollingRestart, counts{7, 3, 6, 2, 0})
	f(4, 8, two, planfile.NodesLost, counts{2, 5, 6, 0, 8}) // half of the primaries cannot promote

	f(8, 8, []string{"redundancy.fail-nodes=2"}, planfile.NodesLost, counts{6, 2, 2, 0, 1}) // neighbors share a shard
	f(8, 8, []string{"redundancy.fail-nodes=0"}, planfile.NodesLost, counts{})
	f(8, 8, []string{"redundancy.fail-nodes=0", "redundancy.replication-factor=1"}, planfile.RollingRestart, counts{})
	f(2, 4, []string{"redundancy.fail-nodes=0"}, planfile.RollingRestart, counts{1, 4, 4, 4, 0}) // a manual failover needs no quorum

	// Both replicas on a machine have their primaries in the previous zone, on different machines.
	zone := []string{"redundancy.racks=3", "redundancy.fail-racks=1"}
	f(6, 12, zone, planfile.NodesLostMigrating, counts{5, 3, 4, 1, 0})
	f(6, 12, zone, planfile.RackLost, counts{4, 4, 4, 2, 0})
	f(10, 10, []string{"redundancy.racks=5", "redundancy.fail-racks=2", "redundancy.replication-factor=3"},
		planfile.RackLost, counts{6, 3, 3, 2, 0})
}

func TestValkeyMemoryOfAMachine(t *testing.T) {
	memory := func(f *fixture, nodes int, state planfile.State) float64 {
		return f.set("store.shards=8").use(nodes, state, planfile.Memory)
	}
	const healthy, syncing = planfile.Healthy, planfile.NodesLostMigrating
	fork := shardFork * shardData
	equal(t, "with snapshots", memory(valkeyFixture(t, "store.snapshots=true"), 4, healthy), 4*(shardProcess+fork)/96e9)
	equal(t, "with snapshots, synchronizing", memory(valkeyFixture(t, "store.snapshots=true"), 4, syncing),
		(4*(shardProcess+fork)+2*shardBuffer)/96e9)
	equal(t, "without replicas", memory(valkeyFixture(t, "redundancy.replication-factor=1", "redundancy.fail-nodes=0"), 4, healthy),
		2*(shardEmpty+shardData)/96e9)

	// A managed node runs one process. The service's reserve covers forks and buffers first.
	managed := func(ram float64) *fixture {
		f := valkeyFixture(t)
		k := f.machineType()
		k.Service, k.ReservedMemoryShare, k.RAMBytes = "Cache", 0.25, ram
		return f
	}
	equal(t, "within a reserve of 10 GB", memory(managed(40e9), 16, syncing), shardProcess/(30e9*0.8))
	equal(t, "beyond a reserve of 5 GB", memory(managed(20e9), 16, syncing), (shardProcess+fork+shardBuffer-5e9)/(15e9*0.8))
	pl, c := managed(40e9).set("store.shards=8").candidate(16)
	equal(t, "maxmemory of a managed node", pl.Sharding(c).MaxMemory, 30e9)
}

func TestALargeKeyRaisesTheSizeAndLoadOfItsValkeyShard(t *testing.T) {
	// A key of 4 GB has 4% of the data and of the operations. The other 96% are spread evenly.
	pl, c := valkeyFixture(t, "store.shards=8", "application.largest-key=4GB").candidate(4)
	const excess, busiest = 4e9 * 7 / 8, 0.04 + 0.96/8
	const stream = 40e3 * 1050 * busiest
	use := &c.Loads.Utilization
	equal(t, "shard size", use[planfile.Healthy][planfile.ShardSize], (4e9+96e9/8)/25e9)
	equal(t, "CPU", use[planfile.Healthy][planfile.CPU], 8*primaryCores*busiest/0.5)
	equal(t, "memory", use[planfile.NodesLostMigrating][planfile.Memory],
		(4*(shardEmpty+shardData+15*stream)+excess+shardFork*(2*shardData+excess)+2*400*stream)/96e9)
	equal(t, "data of the largest shard", pl.Sharding(c).DataBytes, 16e9)

	d, _ := valkeyFixture(t, "application.largest-key=4GB", "growth-per-month=0.1", "horizon-months=2").medians()
	equal(t, "share of a key that grows with the data", d.largestKeyShare, 0.04)
}

func TestValkeyPlanReportsItsShardCountsAndMemorySizes(t *testing.T) {
	pl, c := valkeyFixture(t, "store.shards=8").candidate(4)
	s := pl.Sharding(c)
	if s.Shards != 8 || s.Replicas != 1 || s.Processes != 4 || s.Threads != 0 {
		t.Errorf("%+v, want 8 shards with 1 replica, and 4 processes of one thread on a machine", s)
	}
	equal(t, "Keys", s.Keys, 10e6)
	equal(t, "BytesPerKey", s.BytesPerKey, 1250)
	equal(t, "DataBytes", s.DataBytes, shardData)
	equal(t, "BacklogBytes", s.BacklogBytes, shardBacklog)
	equal(t, "BufferBytes", s.BufferBytes, shardBuffer)
	equal(t, "ForkShare", s.CopyOnWriteShare, shardFork)
	// At maxmemory, the peak and 10% of fragmentation fill the 120 GB that the system leaves.
	peak := 4*shardProcess + 2*shardFork*shardData + 2*shardBuffer
	equal(t, "MaxMemory", s.MaxMemory, math.Ceil(shardProcess*120e9/(1.1*peak)/(1<<20))*(1<<20))

	f := valkeyFixture(t, "store.shards=8", "store.io-threads=12", "writes=1k/s")
	f.machineType().RAMBytes = 60e9
	pl, c = f.candidate(4)
	s = pl.Sharding(c)
	equal(t, "Threads, limited by the vCPUs", float64(s.Threads), 8)
	equal(t, "BacklogBytes, at least the server's default", s.BacklogBytes, 10<<20)
	equal(t, "MaxMemory, at least the planned use", s.MaxMemory, math.Ceil((shardEmpty+shardData+10<<20)/(1<<20))*(1<<20))
	c.Feasible = false
	if pl.Sharding(c) != nil {
		t.Error("an infeasible candidate has shards")
	}
}

func TestValkeySynchronizesAtTheSlowestRate(t *testing.T) {
	rebuild := func(change func(*fixture)) float64 {
		f := valkeyFixture(t, "store.shards=8")
		change(f)
		_, c := f.candidate(4)
		return c.Loads.RebuildSec[planfile.NodesLostMigrating]
	}
	equal(t, "10 million keys at 25,000 a second", rebuild(func(f *fixture) { f.Model.MigrateRecordsPerSec = model.Exact(25e3) }), 5+400)
	equal(t, "a machine's 40 GB at 40% of 125 MB/s", rebuild(func(f *fixture) { f.machineType().BaselineBandwidth = 125e6 }), 5+800)
}

func TestRedisMemoryOfAShard(t *testing.T) {
	perKey := func(version string, nodes int, sets ...string) float64 {
		f := newFixture(t, "redis", "key-bytes=20", "value-size=980").set(sets...)
		f.Model.StoreVersion = version
		pl, c := f.candidate(nodes)
		return pl.Sharding(c).BytesPerKey
	}
	// A(24) + A(22) + 16 + A(986). A TTL adds A(24).
	const key = 32 + 32 + 16 + 1024
	equal(t, "one shard", perKey("7.0", 2, "records=10M", "store.shards=1"), key+8*(1<<24)/10e6)
	equal(t, "a cluster, which links the keys", perKey("7.0", 4, "records=80M", "store.shards=8"), key+16+8*(1<<24)/10e6)
	equal(t, "a quarter with a TTL", perKey("7.0", 4, "records=80M", "store.shards=8", "expiring-share=0.25"),
		key+16+32/4+8*(1<<24+1<<22)/10e6)
	// Each slot has about 1,500 keys in a table of 2,048, and 375 in one of 512.
	equal(t, "tables for each slot", perKey("7.4", 4, "records=24576000", "store.shards=8", "expiring-share=0.25"),
		key+32/4+(96+8*2048+96+8*512)/1500.0)
	equal(t, "one shard of that version", perKey("7.4", 2, "records=10M", "store.shards=1"), key+8*(1<<24)/10e6)
	equal(t, "a measurement of this version", perKey("7.0", 2, "store.shards=1", "today.store=redis",
		"observed-memory-per-key=1500"), 1500)
	// Valkey 8.0 has the key in the entry: A(17 + 22) instead of A(24) + A(22).
	equal(t, "a measurement of another store", perKey("7.0", 2, "store.shards=1", "today.store=valkey@8.0",
		"observed-memory-per-key=1500"), 1500+64-40)
	equal(t, "a measurement of collections", perKey("7.0", 2, "store.shards=1", "collection-share=0.5",
		"observed-memory-per-key=1500"), 1500)

	f := newFixture(t, "redis", "key-bytes=20", "value-size=980", "records=10M", "store.shards=1")
	f.Model.MemoryFactor = 1.5
	pl, c := f.candidate(2)
	equal(t, "with a measured factor", pl.Sharding(c).BytesPerKey, 1.5*(key+8*(1<<24)/10e6))
}

func TestValkeyCPUIsThatOfTheBusiestThreadOrTheMean(t *testing.T) {
	cpu := func(vcpus, cores float64, state planfile.State, sets ...string) float64 {
		f := valkeyFixture(t, "store.shards=8").set(sets...)
		f.machineType().VCPU, f.machineType().Cores = vcpus, cores
		return 0.5 * f.use(4, state, planfile.CPU)
	}
	equal(t, "two vCPUs", cpu(2, 2, planfile.Healthy), (2*primaryCores+2*replicaCores)/2)
	equal(t, "two vCPUs after a failover", cpu(2, 2, planfile.NodesLost), (3*primaryCores+replicaCores)/2)
	equal(t, "a hot key", cpu(8, 8, planfile.Healthy, "hot-key-share=0.2"), 8*primaryCores*(0.2+0.8/8))
	slow := []string{"observed-read-cpu=4us", "observed-write-cpu=9us"} // of which 1 us is in the model
	equal(t, "slow commands", cpu(8, 8, planfile.Healthy, slow...), primaryCores+20e3*3e-6+5e3*8e-6)
	equal(t, "slow commands on two vCPUs", cpu(2, 2, planfile.Healthy, slow...), primaryCores+replicaCores+20e3*3e-6+2*5e3*8e-6)

	// A hyperthread does 66% of the work of a core. It has the core to itself up to a mean
	// utilization of 0.5 / 0.66. The load of 29 times the rates gives a mean of 0.87.
	equal(t, "an idle sibling", cpu(8, 4, planfile.Healthy), 0.66*primaryCores)
	shared := (0.87 - 0.5/0.66) / (1 - 0.5/0.66)
	equal(t, "a busy sibling", cpu(8, 4, planfile.Healthy, "reads=4640k/s", "writes=1160k/s"), 29*primaryCores*(0.66+0.34*shared))
}

func TestValkeyCPUOfBatchesThreadsAndTLS(t *testing.T) {
	// The shard has two replicas. Sender and receiver each pay half of a replica batch.
	traffic := model.Traffic{Clients: model.Clients{Connections: 500, PipelineDepth: 4, ExclusiveConnections: true},
		Reads: 20e3, Writes: 5e3, Replicas: 2,
		Peers: 2, Threads: 1}
	n := traffic.BatchRates()
	const commands, bytes, replicated, idle = 20e3*2e-6 + 5e3*3e-6, 25e6 * 1e-9, 5e6 * 1e-9, 0.003
	stream := n.Replica * 12e-6 / 2
	batches := n.Client*11e-6 + stream
	plain := commands + batches + bytes
	encrypted := commands + 1.9*batches + 3*bytes + 2*2*replicated
	busy := func(work, wake, cores float64) float64 { return (work + idle + wake) / (1 + wake/cores) }

	f := func(version string, threads int, tls bool, all, thread, replica float64) {
		t.Helper()
		fx := valkeyFixture(t, "store.shards=8", "redundancy.replication-factor=3", "pipeline=4",
			"store.io-threads="+fmt.Sprint(threads))
		m := fx.set(fmt.Sprint("store.tls=", tls)).Model
		m.StoreVersion, m.BatchCPU, m.ReplicaBatchCPU = version, model.Exact(11), model.Exact(12)
		m.WakeCPU, m.ReplicaWakeCPU, m.IdleCPU = model.Exact(13), model.Exact(17), 3000
		pl, c := fx.candidate(8)
		p, name := pl.MedianDemand.ShardLoad(pl.Shapes.Of(c.Layout), new(pl.MedianMachine(c.MachineType))),
			fmt.Sprint(version, " ", threads, " ", tls)
		equal(t, name+": primaries", p.PrimaryCPU, 8*busy(all, n.Wakes*13e-6, float64(threads)))
		equal(t, name+": replicas", p.ReplicaCPU, 8*busy(replica, n.ReplicaWakes*17e-6/2, 1))
		equal(t, name+": CPU", c.Loads.Utilization[planfile.Healthy][planfile.CPU], busy(thread, n.Wakes*13e-6, 1)/0.5)
		equal(t, name+": packets", c.Loads.Utilization[planfile.Healthy][planfile.Packets], 25e3/4/400e3)
	}
	f("9.1", 1, false, plain, plain, replicaCores+stream/2)
	f("9.1", 1, true, encrypted, encrypted, replicaCores+2*replicated+1.9*stream/2)
	main := 0.4*commands + 0.07*batches
	f("9.1", 3, false, plain, (plain-main)/2, replicaCores+stream/2)
	f("9.1", 8, false, plain, main, replicaCores+stream/2)
	main = commands + 0.2*batches
	f("7.2", 4, false, plain, main+(plain-main)/4, replicaCores+stream/2)
}

func TestValkeyStartsWithAShardForEachVCPU(t *testing.T) {
	f := func(nodes int, vcpus float64, want int, sets ...string) {
		t.Helper()
		fx := valkeyFixture(t, sets...)
		fx.machineType().VCPU = vcpus
		pl, c := fx.candidate(nodes)
		if got := pl.Sharding(c).Shards; got != want {
			t.Errorf("%d nodes of %g vCPUs, %v: %d shards, want %d", nodes, vcpus, sets, got, want)
		}
	}
	f(4, 8, 16)
	f(4, 8, 4, "store.io-threads=4")
	f(4, 3, 4)     // six would not divide evenly
	f(200, 8, 400) // at most 1,000 processes
	f(3, 2, 3)
	f(5, 1, 1) // two shards have no majority after a failure
	f(2, 8, 1)
	f(2, 8, 8, "redundancy.fail-nodes=0")
	f(4, 8, 1, "redundancy.racks=2", "redundancy.fail-racks=1")
	f(5, 2, 3, "redundancy.replication-factor=3")
	f(5, 2, 1, "redundancy.replication-factor=3", "redundancy.fail-nodes=2")
	f(5, 3, 5, "redundancy.replication-factor=3", "redundancy.fail-nodes=2")
	f(4, 8, 5, "store.shards=5")
	f(4, 8, 1, "application.cross-slot=databases")
}

func TestValkeySearchFindsTheFewestMachinesAndShards(t *testing.T) {
	f := func(fx *fixture, nodes, shards int) *Candidate {
		t.Helper()
		pl, candidates := fx.search()
		c := &candidates[0]
		if s := pl.Sharding(c); s == nil || c.Layout.Nodes != nodes || s.Shards != shards {
			t.Errorf("%d nodes with %+v, want %d with %d shards", c.Layout.Nodes, s, nodes, shards)
		}
		return c
	}
	// Three shards would exceed 25 GB. Three machines hold 67 GB each. Forks and buffers add 27 GB
	// with six shards, and 20 GB with nine.
	c := f(valkeyFixture(t), 3, 6)
	if got := len(testCache.For(valkey.New("")).Of(c.Layout.WithoutFixedShards()).Placement); got != 12 {
		t.Errorf("%d shards in the scalable layout, want 12", got)
	}
	smaller := valkeyFixture(t)
	smaller.machineType().RAMBytes = 120e9 // 89.6 GB within the limit
	f(smaller, 3, 9)

	f(valkeyFixture(t, "records=10M", "reads=80k/s"), 2, 1) // one thread needs 0.4 cores
	f(valkeyFixture(t, "records=10M"), 3, 3)                // it would need 0.64
	f(valkeyFixture(t, "records=40M", "redundancy.replication-factor=3"), 3, 3)
	f(valkeyFixture(t, "records=40M", "redundancy.replication-factor=3", "redundancy.fail-nodes=2"), 5, 5) // a majority of five

	managed := valkeyFixture(t, "records=70M") // 87.5 GB need four shards
	managed.machineType().Service = "Cache"
	f(managed, 8, 4)
}

func TestValkeyDurabilityDependsOnTheReplacementOfAMachine(t *testing.T) {
	// Each of 16 machines has one partner. Data is lost if that fails during the 600 s of downtime or
	// the synchronization. The plan treats the pairs as random, which adds 3%.
	_, c := valkeyFixture(t, "store.shards=8", "redundancy.node-mttf=1000h", "redundancy.node-downtime=10m").candidate(16)
	within(t, "MTTDL", c.Loads.MTTDL, 3.6e6*3.6e6/(16*(600+5+shardSync)), 0.04)
}

func TestValkeyBillCoversMachinesTrafficAndLicenses(t *testing.T) {
	f := valkeyFixture(t, "redundancy.racks=3", "peak-factor=2", "license.usd-per-node-month=100")
	f.machineType().Provider = "aws"
	const replicated, clients = (40e6 + 40e3*60) * gibPerMonth, (200e6 + 2*200e3*60) * 2 / 3 * gibPerMonth
	checkBill(t, f, 6, planfile.Bill{Machines: 6 * 730 * 0.5, Replication: 0.02 * replicated, Clients: 0.02 * clients, Licenses: 600})

	f.machineType().Service, f.machineType().Engines = "Cache", "redis valkey=0.8"
	checkBill(t, f, 6, planfile.Bill{Machines: 6 * 730 * 0.4, Clients: 0.01 * clients})
}
