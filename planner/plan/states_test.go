package plan

import (
	"fmt"
	"math"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// skewedShape returns five nodes with three replicas, healthy and during a rebuild. Its shares all
// differ, so that a test notices the use of the wrong one.
func skewedShape() *Shape {
	s := &Shape{Layout: Layout{Nodes: 5, Copies: 3, Racks: 1, FailNodes: 1}}
	s.States[planfile.Healthy] = Spread{IsRequiredState: true, LiveNodes: 5, MasterShare: 0.22, WriteShare: 0.62, StoredShare: 0.63}
	s.States[rebuilding] = Spread{IsRequiredState: true, LiveNodes: 4, MasterShare: 0.3, WriteShare: 0.8,
		StoredShare: 0.78, RebuildReceiveShare: 0.18, RebuildSendShare: 0.16}
	return s
}

const rebuilding = planfile.NodesLostMigrating

// nodeCores returns the cores of a node of aerospikeFixture that is the master for one share of the
// operations and applies another share of the writes.
func nodeCores(serve, take float64) float64 {
	return serve*(160e3*2e-6+40e3*3e-6+400e6*1e-9) + (take-serve)*(40e3*5e-6+80e6*3e-9)
}

const (
	// sentBytes is the responses of aerospikeFixture and its writes to two replicas, per second.
	sentBytes = 320e6 + 200e3*60 + 2*(80e6+40e3*60)
	// migratedByteCPU is the CPU time per byte of a migrated record of 2,000 bytes.
	migratedByteCPU = 7e-6/2000 + 1e-9
)

func TestInMemoryUtilizationIsComputedForEachFailureState(t *testing.T) {
	packets := func(serve float64) float64 {
		traffic := model.Traffic{Reads: serve * 160e3, Writes: serve * 40e3, Replicas: 2, Peers: 4}
		return (serve*200e3 + 2*traffic.BatchRates().Replica) / 400e3
	}
	// Aerospike fills memory to 70%. The target leaves 1,000 s after the failover, in which a node
	// receives 18 GB and another sends 16 GB.
	const memory, rate = 0.7 * 120e9, 18e6
	l := aerospikeFixture(t, "targets.rebuild=1004s").loads(skewedShape())
	wantUtilizations(t, l, planfile.Healthy, utilizations{planfile.IndexMemory: (30e6 + 0.63*3.2e9) / memory,
		planfile.Memory: (30e6 + 0.63*103.2e9) / memory,
		planfile.CPU:    nodeCores(0.22, 0.62) / 4, planfile.Network: 0.22 * sentBytes / 400e6, planfile.Packets: packets(0.22)})
	wantUtilizations(t, l, rebuilding, utilizations{planfile.IndexMemory: (30e6 + 0.78*3.2e9) / memory,
		planfile.Memory: (30e6 + 0.78*103.2e9) / memory,
		planfile.CPU:    (nodeCores(0.3, 0.8) + rate*migratedByteCPU) / 4, planfile.Network: (0.3*sentBytes + rate) / 400e6,
		planfile.Packets: packets(0.3), planfile.Migration: 16e6 / 50e6})
	wantUtilizations(t, l, planfile.NodesLost, utilizations{})
	equal(t, "rebuild time", l.RebuildSec[rebuilding], 4+16e9/50e6)
	equal(t, "migration rate", l.MigrationBytesPerSec[rebuilding], rate)
	equal(t, "bytes when healthy", l.storedBytes, 0.63*103.2e9)
}

func TestUtilizationReflectsHotKeysMissingResourcesAndImperfectScaling(t *testing.T) {
	healthy := func(f *fixture, s *Shape, r planfile.Resource) float64 {
		return f.loads(s).Utilization[planfile.Healthy][r]
	}
	s := skewedShape()
	equal(t, "CPU with a hot key", healthy(aerospikeFixture(t, "hot-key-share=0.1"), s, planfile.CPU),
		nodeCores(0.1+0.9*0.22, 0.1+0.9*0.62)/4)
	equal(t, "memory below the reserve", healthy(aerospikeFixture(t, "limits.memory-reserve=200GB"), s, planfile.Memory), math.Inf(1))
	equal(t, "flash without a device", healthy(aerospikeFixture(t, "storage=flash"), s, planfile.DeviceBytes), math.Inf(1))

	f := aerospikeFixture(t)
	f.Model.Scalability.Alpha = 0.05
	equal(t, "CPU with imperfect scaling", healthy(f, s, planfile.CPU), nodeCores(0.22, 0.62)*(1+0.05*4)/4)

	s.States[planfile.Healthy].MasterShare, s.States[planfile.Healthy].Unavailable = 0.05, 7
	equal(t, "network of a node that mostly receives", healthy(aerospikeFixture(t), s, planfile.Network),
		(0.05*200e3*60+0.62*82.4e6)/400e6)
	equal(t, "seven unavailable partitions", healthy(aerospikeFixture(t), s, planfile.Redundancy), 8)
	s.States[planfile.Healthy] = Spread{IsRequiredState: true, LiveNodes: 2, MasterShare: 0.5, WriteShare: 1}
	equal(t, "network with one replica left", healthy(aerospikeFixture(t), s, planfile.Network), 0.5*(332e6+82.4e6)/400e6)
}

// deviceShares returns the shares of the read and write rates of flashFixture that so many reads,
// writes and flushes a second need. At a low-water mark of 50%, each byte is written twice, and as
// many are read, in blocks of 128 KiB. A read touches 2,000 + 4,080 bytes.
func deviceShares(reads, writes, flushes float64) (iops, bandwidth [2]float64) {
	written := 2 * 2000 * writes
	blocks := written / (128 << 10)
	return [2]float64{(reads + blocks) / 400e3, (blocks + flushes) / 200e3},
		[2]float64{(reads*6080 + written) / 2e9, (written + flushes*4096) / 1e9}
}

func TestFlashUtilizationIsComputedForEachFailureState(t *testing.T) {
	check := func(l *Loads, state planfile.State, reads, writes, flushes, interference float64) {
		t.Helper()
		mixed := func(v [2]float64) float64 { return v[0] + v[1] + interference*math.Sqrt(v[0]*v[1]) }
		iops, bandwidth := deviceShares(reads, writes, flushes)
		equal(t, "IOPS", l.Utilization[state][planfile.DeviceIOPS], mixed(iops)/0.6)
		equal(t, "bandwidth", l.Utilization[state][planfile.DeviceBandwidth], mixed(bandwidth)/0.7)
	}
	l := flashFixture(t, "targets.rebuild=1004s").loads(skewedShape())
	check(l, planfile.Healthy, 0.22*160e3, 0.62*40e3, 0, 0)
	check(l, rebuilding, 0.3*160e3+9000, 0.8*40e3+9000, 0, 0) // 18 MB/s are 9,000 records
	equal(t, "capacity", l.Utilization[rebuilding][planfile.DeviceBytes], 78e9/(0.5*400e9))
	equal(t, "index", l.Utilization[rebuilding][planfile.IndexMemory], (30e6+0.78*3.2e9)/96e9)
	equal(t, "memory", l.Utilization[rebuilding][planfile.Memory], 0)
	equal(t, "bytes of a node", l.storedBytes, 0.63*103.2e9)
	equal(t, "bytes on its devices", l.onDeviceBytes, 63e9)

	f := flashFixture(t, "commit-to-device=true")
	f.machineType().ReadWriteContention = 1.5
	check(f.loads(skewedShape()), planfile.Healthy, 0.22*160e3, 0.62*40e3, 0.62*40e3, 1.5)

	// Without a known bandwidth, a block counts as requests of 4 KiB.
	f = flashFixture(t)
	f.machineType().WriteBytesPerSec = math.NaN()
	const pages = 0.62 * 40e3 * 4000 / 4096
	equal(t, "IOPS without a bandwidth", f.loads(skewedShape()).Utilization[planfile.Healthy][planfile.DeviceIOPS],
		((0.22*160e3+pages)/400e3+pages/200e3)/0.6)

	// A mark of m keeps up with a fill of 0.9 (1 - m) / ln(1 / m).
	f = flashFixture(t, "limits.device=0.75")
	fill := 0.9 * 0.4 / math.Log(1/0.6)
	f.machineType().DeviceBytes = 78e9 / fill / 2
	l = f.loads(skewedShape())
	within(t, "low-water mark", l.LowWaterMark, 0.6, 1e-6)
	equal(t, "capacity within limits.device", l.Utilization[rebuilding][planfile.DeviceBytes], fill/0.75)
	equal(t, "capacity up to a mark of 70%", deviceFill(0.5, &Demand{flashDemand: flashDemand{FlashStoredBytes: 100}},
		&Machine{deviceCapacity: deviceCapacity{DeviceBytes: 400}}),
		0.125/(0.9*0.3/math.Log(1/0.7)))
}

func TestWearIsThatOfTheAverageRate(t *testing.T) {
	const wear = 0.62 * 80e6 * 2 * 86400 / 400e9
	f := func(owned bool, rating float64, limit string, want float64) {
		t.Helper()
		fx := flashFixture(t, "peak-factor=3", "limits.drive-writes-per-day="+limit)
		fx.machineType().OwnsDevices, fx.machineType().DWPD = owned, rating
		l := fx.loads(skewedShape())
		equal(t, "drive writes per day", l.DriveWritesPerDay, wear)
		equal(t, "endurance", l.Utilization[planfile.Healthy][planfile.Endurance], want)
	}
	f(false, 3, "0", 0)
	f(false, 3, "5", wear/3)
	f(false, math.NaN(), "5", wear/5)
	f(true, 3, "0", wear/3)
	f(true, math.NaN(), "0", wear)
}

func TestRebuildRunsAtTheSlowestResource(t *testing.T) {
	check := func(limit string, f *fixture, want float64) {
		t.Helper()
		equal(t, "rebuild time limited by "+limit, f.set("targets.rebuild=10h").loads(skewedShape()).RebuildSec[rebuilding], 4+want)
	}
	f := aerospikeFixture(t)
	f.Model.MigrateRecordsPerSec = model.Exact(10e3)
	check("records", f, 0.16*50e6/10e3)
	f = aerospikeFixture(t)
	f.machineType().BaselineBandwidth = 400e6
	check("the network", f, 18e9/(160e6-0.3*sentBytes))
	f.machineType().BaselineBandwidth = 100e6
	check("the throttle's minimum", f, 18e9/(0.02*50e6))
	check("the CPU", aerospikeFixture(t, "limits.cpu=0.07"), 18e9*migratedByteCPU/(0.56-nodeCores(0.3, 0.8)))

	_, clients := deviceShares(0.3*160e3, 0.8*40e3, 0)
	_, record := deviceShares(1, 1, 0)
	check("the devices", flashFixture(t, "limits.device-bandwidth=0.4"), 9e6*(record[0]+record[1])/(0.4-clients[0]-clients[1]))

	// Only a quarter of the records is read from the device.
	k := Machine{migrateRecordsPerSec: 100e3, deviceMigrateRecordsPerSec: 10e3}
	equal(t, "records per second", k.migrateRate(&Demand{Records: 8e6, flashDemand: flashDemand{flashRecords: 2e6}}), 40e3)
	equal(t, "records per second, mostly from memory", k.migrateRate(&Demand{Records: 8e6, flashDemand: flashDemand{flashRecords: 2e5}}), 100e3)
}

func TestTheFillDelayAffectsTheRequiredMigrationRateAndSpace(t *testing.T) {
	f := func(delay, downtime string, wait, stored float64) {
		t.Helper()
		fx := aerospikeFixture(t, "targets.rebuild=1004s", "redundancy.migrate-fill-delay="+delay, "redundancy.node-downtime="+downtime)
		l := fx.loads(skewedShape())
		equal(t, "share of the migration rate", l.Utilization[rebuilding][planfile.Migration], 16e9/(1000-wait)/50e6)
		equal(t, "rebuild time", l.RebuildSec[rebuilding], 324)
		d, _ := fx.medians()
		equal(t, "share of the fullest node", d.MaxFullestNodeShare(skewedShape()), stored)
		if d.MigrationDelay(1) != 0 || d.ReturnsWithinFillDelay(1) || d.MigrationDelay(2) != wait ||
			d.ReturnsWithinFillDelay(2) != (stored < 0.78) {
			t.Errorf("a delay of %s must apply from two replicas on", delay)
		}
	}
	// During an outage of 250 s, 10 million writes reach a fifth of the records.
	f("200s", "250s", 200, 0.78)
	f("250s", "250s", 250, 0.63+0.15/5)
	f("400s", "250s", 250, 0.63+0.15/5)
	d, _ := aerospikeFixture(t, "redundancy.migrate-fill-delay=2h").medians()
	equal(t, "share stored once every record was written", d.FullestNodeShare(skewedShape(), rebuilding), 0.78)
	d, _ = valkeyFixture(t, "redundancy.migrate-fill-delay=2h").medians()
	equal(t, "wait of a store without a fill delay", d.MigrationDelay(2), 0)
}

func TestDurabilityAndAvailabilityMatchTheirFormulas(t *testing.T) {
	const year, mttf = 8766 * 3600, 3.6e6
	f := aerospikeFixture(t, "redundancy.node-mttf=1000h", "redundancy.node-downtime=1h", "redundancy.migrate-fill-delay=300s",
		"targets.durability-nines=2", "targets.unavailable-per-year=100s")
	// Any two of five nodes share a partition, so a second failure during a repair loses data. The
	// mean time to that is ((2n - 1) / MTTF + 1 / MTTR) MTTF^2 / (n (n - 1)).
	_, c := f.candidate(5)
	repair := 300 + c.Loads.RebuildSec[planfile.RollingRestart]
	mttdl := (9/mttf + 1/repair) * mttf * mttf / 20
	const allNodesFail = 1e-8 // the relative risk that all five fail within the downtime
	within(t, "MTTDL", c.Loads.MTTDL, mttdl, allNodesFail)
	within(t, "durability", c.Loads.Utilization[planfile.Healthy][planfile.Durability], (1-math.Exp(-year/mttdl))/0.01, allNodesFail)
	const failovers, away = year / mttf * 4, 1.0 / 1001
	// A record is unavailable if its second replica fails before the record is copied, until the first node is back.
	bothFail := func() float64 {
		exposed := 300 + c.Loads.RebuildSec[planfile.RollingRestart]/2
		exposed /= exposed + mttf
		return 2 * exposed * (away - exposed/2)
	}
	equal(t, "seconds unavailable", c.Loads.DowntimeSecPerYear, failovers+year*bothFail())
	equal(t, "availability", c.Loads.Utilization[planfile.Healthy][planfile.Availability], (failovers+year*bothFail())/100)

	// Four voters lack a quorum without three, or without two that include the casting vote.
	_, c = f.set("redundancy.mode=sc").candidate(4)
	const up = 1 - away
	const noQuorum = 6*away*away*up*up/2 + 4*away*away*away*up + away*away*away*away
	within(t, "seconds unavailable with strong consistency", c.Loads.DowntimeSecPerYear, failovers+year*(bothFail()+noQuorum), allNodesFail)
}

func TestNodeCPUIsBrokenDownByKindOfWork(t *testing.T) {
	f := flashFixture(t, "pipeline=4", "xdr.targets=3")
	m := f.Model
	m.BatchCPU, m.ReplicaBatchCPU, m.WakeCPU, m.ReplicaWakeCPU = model.Exact(11), model.Exact(12), model.Exact(13), model.Exact(17)
	m.IdleCPU, m.Devices = 3000, map[string]model.Device{"nvme": roundDevice(t)}
	f.machineType().StatedVCPUSpeed = 0.5 // doubles every cost
	d, k := f.medians()
	got := d.NodeCPU(Layout{Nodes: 5, Copies: 3}, 0.25, 0.75, k)

	traffic := model.Traffic{Clients: model.Clients{PipelineDepth: 4}, Reads: 40e3, DeviceReads: 40e3, Writes: 10e3, Replicas: 2,
		Peers: 4, Threads: 8}
	n := traffic.BatchRates()
	want := CPUUse{Reads: 40e3 * (4e-6 + 12e-6), Writes: 10e3 * 6e-6, Replicas: 20e3 * 10e-6,
		Data: 140e6*2e-9 + 40e6*4e-9 + 30e3*16e-6, XDR: 3 * 10e3 * model.XDRCostOf(2000).SendCPU * 2e-6,
		Batches: (40e3+10e3/4)*22e-6 + n.Replica*24e-6}
	equal(t, "Reads", got.Reads, want.Reads)
	equal(t, "Writes", got.Writes, want.Writes)
	equal(t, "Replicas", got.Replicas, want.Replicas)
	equal(t, "Data", got.Data, want.Data)
	equal(t, "Shipping", got.XDR, want.XDR)
	equal(t, "Batches", got.Batches, want.Batches)
	work := want.Reads + want.Writes + want.Replicas + want.Data + want.XDR + want.Batches
	wake := n.Wakes*26e-6 + n.ReplicaWakes*34e-6 + n.DeviceWakes*18e-6
	equal(t, "Total", got.Total(), (work+0.006+wake)/(1+wake/8))

	Correction{CPU: 1.5}.Apply(d, k)
	corrected := d.NodeCPU(Layout{Nodes: 5, Copies: 3}, 0.25, 0.75, k)
	equal(t, "corrected costs", corrected.Reads+corrected.Data+corrected.Batches, 1.5*(want.Reads+want.Data+want.Batches))
}

func TestABusySerialSectionLimitsANode(t *testing.T) {
	fx := flashFixture(t, "hot-key-share=0.1")
	fx.machineType().Provider, fx.machineType().StatedVCPUSpeed, fx.machineType().Cores = "aws", 0.5, 4
	fx.Model.FlashReadCPU = 5
	d, k := fx.medians()
	s, cpu := skewedShape(), &CPUUse{Reads: 0.7, Writes: 0.3, Replicas: 0.5, WakeAndIdle: 0.9}
	instances := func(n store.Node) float64 { return 100*n.VCPUs + 10*n.Peers + n.Devices } // 832
	f := func(path store.RequestPath, perPeer bool, pair, need, limit float64) {
		t.Helper()
		small := store.SerialSection{Path: store.AllRequests, Cost: 1e-6, Instances: instances}
		d.traits = &store.Traits{Limits: store.Limits{SerialSections: []store.SerialSection{small,
			{Path: path, PerPeer: perPeer, Cost: 3, Instances: instances}, small}}}
		s.States[rebuilding].PeerWriteShare = pair
		got := d.BusiestSerialSection(s, &s.States[rebuilding], cpu, k)
		equal(t, "Need", got.Need, 3*need)
		equal(t, "Count", got.Count, 832)
		equal(t, "Capacity", got.Capacity, 832*limit)
		equal(t, "Use", got.Utilization, 3*need/(832*limit))
	}
	// The node serves 37% of the operations and applies 82% of the writes. It replicates 0.6 of all
	// writes, or 0.2 to each of three peers if the placement is even.
	const replicated = 0.3 + 0.5 + 80e6*(0.82*2e-9+0.45*4e-9)
	f(store.AllRequests, false, 0, 1.5, 0.5)
	f(store.ReplicatedWrites, false, 0, replicated, 0.5)
	f(store.ReplicatedWrites, true, 0, replicated/3, 0.5)
	f(store.ReplicatedWrites, true, 0.24, replicated*0.24/0.6, 0.5)
	f(store.DeviceReads, false, 0, 0.37*160e3*5*2e-6*0.66, 0.5)
	f(store.DeviceWrites, false, 0, 0.82*40e3*2e-6*0.66, 0.5)
	f(store.ReplicaBytes, false, 0.24, (0.1+0.9*0.24)*82.4e6, 0.4*5e9/8)

	var l Loads
	EvaluateStates(s, d, k, &l)
	equal(t, "utilization in the state", l.Utilization[rebuilding][planfile.SerialSection], 3*(0.1+0.9*0.24)*82.4e6/(832*0.4*5e9/8))
}

func TestLoadsAreFeasibleUpToTheLimit(t *testing.T) {
	var l Loads
	l.Utilization[planfile.Healthy][planfile.CPU], l.Utilization[planfile.RollingRestart][planfile.SerialSection] = 0.9, 1
	if state, r, use := l.Worst(); !l.Feasible() || state != planfile.RollingRestart || r != planfile.SerialSection || use != 1 {
		t.Errorf("feasible: %v, worst: %s of %s at %g; want a feasible serial section at 1", l.Feasible(), r.Key(), state.Key(), use)
	}
	l.Utilization[planfile.RackLost][planfile.CPU] = 1.000001
	if l.Feasible() || l.Highest(planfile.CPU) != 1.000001 {
		t.Errorf("feasible: %v with a CPU utilization of %g", l.Feasible(), l.Highest(planfile.CPU))
	}
}

func TestEvenPlacementRoundsUpToWholePartitionsPerNode(t *testing.T) {
	s := testShapes.Even(Layout{Nodes: 12, Copies: 3, Racks: 3, FailNodes: 2, FailRacks: 1})
	f := func(state planfile.State, alive int, masters, writes, stored, moved float64) {
		t.Helper()
		want := Spread{IsRequiredState: true, LiveNodes: alive, MasterShare: masters / 4096,
			WriteShare: writes / 4096, StoredShare: stored / 4096,
			RebuildReceiveShare: moved / 4096, RebuildSendShare: moved / 4096}
		if got := s.States[state]; got != want {
			t.Errorf("%s: %+v, want %+v", state.Key(), got, want)
		}
	}
	// 4,096 masters, 12,288 replicas and 1,024 for each lost node, divided by the live nodes and rounded up.
	f(planfile.Healthy, 12, 342, 1024, 1024, 0)
	f(planfile.NodesLost, 10, 410, 1229, 0, 0)
	f(rebuilding, 10, 410, 1229, 1229, 205)
	f(planfile.RedundancyRestored, 10, 410, 1229, 1229, 0)
	f(planfile.RackLost, 8, 512, 1536, 1536, 512)
	f(planfile.RollingRestart, 11, 373, 1118, 1118, 94)
}

// Hashing skews a share of a quarter or more by a few percent, and a smaller one by a little more.
func TestHashedPlacementIsCloseToAnEvenDistribution(t *testing.T) {
	f := func(l Layout, state planfile.State, want Spread) {
		t.Helper()
		got := testShapes.Of(l).States[state]
		means := [][2]float64{{got.MasterShare, want.MasterShare}, {got.WriteShare, want.WriteShare},
			{got.StoredShare, want.StoredShare}, {got.PeerWriteShare, want.PeerWriteShare},
			{got.RebuildReceiveShare, want.RebuildReceiveShare}, {got.RebuildSendShare, want.RebuildSendShare}}
		for i, v := range means {
			if got.LiveNodes != want.LiveNodes || got.Unavailable != 0 || v[0] < 0.97*v[1] || v[0] > 1.12*v[1]+0.005 {
				t.Errorf("%+v, %s: %+v, want a little above %+v (share %d)", l, state.Key(), got, want, i)
			}
		}
	}
	l := Layout{Nodes: 5, Copies: 3, Racks: 1, FailNodes: 2}
	f(l, planfile.Healthy, Spread{LiveNodes: 5, MasterShare: 0.2, WriteShare: 0.6, StoredShare: 0.6, PeerWriteShare: 0.1})
	f(l, planfile.NodesLost, Spread{LiveNodes: 3, MasterShare: 1.0 / 3, WriteShare: 1, StoredShare: 0.6, PeerWriteShare: 1.0 / 3})
	f(l, rebuilding, Spread{LiveNodes: 3, MasterShare: 1.0 / 3, WriteShare: 1, StoredShare: 1,
		PeerWriteShare: 1.0 / 3, RebuildReceiveShare: 0.4, RebuildSendShare: 0.4})
	f(l, planfile.RedundancyRestored, Spread{LiveNodes: 3, MasterShare: 1.0 / 3, WriteShare: 1, StoredShare: 1, PeerWriteShare: 1.0 / 3})
	f(l, planfile.RollingRestart, Spread{LiveNodes: 4, MasterShare: 0.25, WriteShare: 0.75,
		StoredShare: 0.75, PeerWriteShare: 1.0 / 6, RebuildReceiveShare: 0.15, RebuildSendShare: 0.15})
	f(l, planfile.RackLost, Spread{})
	f(Layout{Nodes: 6, Copies: 2, Racks: 3, FailRacks: 1}, planfile.RackLost,
		Spread{LiveNodes: 4, MasterShare: 0.25, WriteShare: 0.5, StoredShare: 0.5, PeerWriteShare: 0.125,
			RebuildReceiveShare: 1.0 / 6, RebuildSendShare: 1.0 / 6})
	// A node with the only replicas sends all of them before it stops.
	f(Layout{Nodes: 3, Copies: 1, Racks: 1}, planfile.RollingRestart,
		Spread{LiveNodes: 2, MasterShare: 0.5, WriteShare: 0.5, StoredShare: 0.5, RebuildReceiveShare: 1.0 / 6, RebuildSendShare: 1.0 / 3})

	lost := testShapes.Of(Layout{Nodes: 4, Copies: 2, Racks: 1, FailNodes: 2}).States[planfile.NodesLost].Unavailable
	within(t, "partitions on one of six pairs", float64(lost), 4096.0/6, 0.1)
}

// TestARebuildLastsUntilTheBusiestSenderIsDone: with eight nodes the one that
// receives most receives a sixth more than any sends, which costs no time
// unless it is short of something.
func TestARebuildLastsUntilTheBusiestSenderIsDone(t *testing.T) {
	sp := testShapes.Of(Layout{Nodes: 8, Copies: 2, Racks: 1, FailNodes: 1}).States[planfile.NodesLostMigrating]
	if sp.RebuildReceiveShare < 1.1*sp.RebuildSendShare {
		t.Fatalf("%+v: nobody receives more than is sent; the test says nothing", sp)
	}
	d := Demand{Records: 1e6, BodyBytes: 1e9, Req: &requirements.Requirements{}}
	k := Machine{migrateBytesPerSec: 1e6, migrateRecordsPerSec: 1e9, failoverTime: 2}
	plenty := spareCapacity{network: math.Inf(1), device: math.Inf(1)}
	f := func(what string, left spareCapacity, target, wantTime, wantUse, wantRate float64) {
		t.Helper()
		d.Req.Targets.Rebuild = target
		var time, use float64
		rate := migrationRate(&sp, &d, &k, left, 0, &time, &use)
		if math.Abs(time-wantTime) > 1e-6 || math.Abs(use-wantUse) > 1e-9 || math.Abs(rate-wantRate) > 1e-3 {
			t.Errorf("%s: %g s, %g of its pace, %g bytes/s; want %g, %g, %g", what, time, use, rate, wantTime, wantUse, wantRate)
		}
	}
	sends, fills := sp.RebuildSendShare*d.BodyBytes, sp.RebuildReceiveShare*d.BodyBytes
	f("by its sender", plenty, 0, sends/1e6+2, 0, 0)
	f("by the network of the receiver", spareCapacity{network: 1e5, device: math.Inf(1)}, 0, fills/1e5+2, 0, 0)
	f("within a target", plenty, 102, sends/1e6+2, sends/100/1e6, fills/100)
	f("within too short a one", plenty, 3, sends/1e6+2, sends/1e6, fills/(sends/1e6))
}

func TestAPipelineIsSplitOnlyIfClientsMultiplexAndWritesWait(t *testing.T) {
	f := func(name string, wantBatches float64, sets ...string) {
		t.Helper()
		fx := newFixture(t, name, "records=50M", "value-size=1952", "pipeline=2", "connections=1M", "multiplexing=true").set(sets...)
		e := fx.evaluator(4)
		use := e.demand.NodeCPU(Layout{Nodes: 4, Copies: 2}, 0.25, 0.5, &e.machine)
		within(t, fmt.Sprint("batches of ", name, sets), use.BatchRates.Client, wantBatches, 0.001)
	}
	// A node serves 40,000 reads and 10,000 writes. A pipeline of two has one of each with a chance of 32 %.
	f("headroom", 25e3*1.32)
	f("headroom", 25e3, "multiplexing=false")
	f("headroom", 25e3, "commit=master")
	f("aerospike", 25e3)
}
