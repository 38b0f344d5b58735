package plan

import (
	"slices"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

func TestACandidateReportsItsUtilizationAndBottleneck(t *testing.T) {
	pl, c := flashFixture(t).candidate(4)
	c.Loads = Loads{LowWaterMark: 0.512, MTTDL: 7 * 8766 * 3600, DowntimeSecPerYear: 11,
		DriveWritesPerDay: 0.3, storedBytes: 5e9, onDeviceBytes: 4e9}
	c.Loads.Utilization[planfile.Healthy][planfile.CPU], c.Loads.Utilization[planfile.RedundancyRestored][planfile.Network] = 0.4, 0.6
	c.Loads.RebuildSec[rebuilding], c.Loads.RebuildSec[planfile.RollingRestart] = 130, 170
	r := pl.ToPlanCandidate(c)
	if b := r.BusiestResource; b.State != "re_replicated" || b.Resource != "network" || *b.Utilisation != 0.6 || r.Nodes != 4 ||
		r.Copies != 2 || r.Racks != 1 {
		t.Errorf("%+v with the bottleneck %+v, want the network after the rebuild", r, b)
	}
	got := []float64{r.BytesPerNode, r.DeviceBytesPerNode, r.DriveWritesPerDay, *r.RebuildSec,
		*r.MTTDLYears, *r.DowntimeSecPerYear, *r.LowWaterMark,
		r.Cost.USDPerMonth, *r.States[0].Resources["cpu"], *r.States[2].RebuildSec}
	if want := []float64{5e9, 4e9, 0.3, 130, 7, 11, 0.52, 4 * 365, 0.4, 130}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	var nodes []int
	for _, s := range r.States {
		nodes = append(nodes, s.Nodes)
	}
	if !slices.Equal(nodes, []int{4, 3, 3, 3, 3}) {
		t.Errorf("live nodes of the states: %v, want 4 and then four times 3", nodes)
	}
	c.Layout.FailNodes = 0
	equal(t, "rebuild time without tolerated failures", *pl.ToPlanCandidate(c).RebuildSec, 170)
}

func TestStoreClusterDescribesTheDataAndTheRebuild(t *testing.T) {
	f := flashFixture(t, "reads=16k/s", "writes=4k/s").duplicateNamespace()
	f.Requirements.Namespaces[1].Flash, f.Requirements.Namespaces[1].Records = false, model.Exact(10e6)
	pl, c := f.candidate(3)
	got := pl.StoreCluster(c)
	want := []store.Usage{{Index: 3.2e9, Flash: 100e9}, {Index: 0.64e9, Memory: 20e9}}
	if !slices.Equal(got.Namespaces, want) || got.Total != (store.Usage{Index: 3.84e9, Memory: 20e9, Flash: 100e9}) ||
		got.Nodes != 3 || got.Copies != 2 {
		t.Errorf("%+v, want the namespaces %v and their sum", got, want)
	}
	equal(t, "Memory", got.UsableMemory, 120e9)
	equal(t, "DeviceFill", got.DeviceFill, 0.25) // two nodes hold everything
	equal(t, "Mark", got.LowWaterMark, 0.5)
	equal(t, "MigrateRate", got.MigrateRate, 50e6*2051/2000) // the throttle counts 51 more bytes for each record

	// A target of 254 s leaves 200 s after the failover and the fill delay.
	pl, c = f.set("targets.rebuild=254s", "redundancy.migrate-fill-delay=50s").candidate(3)
	sent := pl.Shapes.Of(c.Layout).States[rebuilding].RebuildSendShare * 60e6 * 2051
	equal(t, "MigrateRate for a target", pl.StoreCluster(c).MigrateRate, sent/200)
}

// evaluator returns the evaluator of a plan that recommends so many nodes.
func (f *fixture) evaluator(nodes int) *Evaluator {
	f.t.Helper()
	pl, c := f.candidate(nodes)
	p := &planfile.Plan{Requirements: pl.Req, Candidates: []planfile.Candidate{pl.ToPlanCandidate(c)},
		RecommendedIndex: new(0), VerificationBasis: pl.VerificationBasis(c.MachineType)}
	e, err := NewEvaluator(p, nil)
	if err != nil {
		f.t.Fatal(err)
	}
	return e
}

func TestEvaluatorDescribesThePlan(t *testing.T) {
	f := flashFixture(t, "commit-to-device=true", "pipeline=4", "deletes=50k/s")
	device := roundDevice(t)
	device.WakeCPU, device.Origin = 0, model.Measured
	f.Model.Host.Type, f.Model.Devices = "box", map[string]model.Device{"nvme": device}
	e := f.evaluator(4)
	c, d, k := e.Costs, e.Demand, e.machine
	got := []float64{k.ReadCPU, k.WriteCPU, k.ReplicaCPU, k.DeviceCPU, c.PerByteCPU, k.deviceWriteCPU, k.replicaByteCPU,
		c.MigrateCPU,
		c.MessageOverheadBytes, c.MigrateBytesPerSec, c.MigrateRecordsPerSec, c.Failover, c.BaseMemoryBytes,
		c.ReadIOPS, c.WriteIOPS, c.ReadBytesPerSec,
		c.WriteBytesPerSec, c.BlockBytes,
		d.Records, d.RecordBytes, d.OpBytes, d.Reads, d.Writes, d.FlashReads, d.FlashWrites, d.FlashRecordBytes, d.VCPU,
		d.Devices, d.Clients.PipelineDepth}
	want := []float64{2e-6, 3e-6, 5e-6, 6e-6, 1e-9, 8e-6, 2e-9, 7e-6,
		60, 50e6, 100e3, 4, 30e6, 35e3, 20e3, 900e6, 600e6, 128 << 10,
		50e6, 2000, 400e6 / 250e3, 160e3, 90e3, 160e3, 80e6 + 50e3*64, 2000, 8, 2, 4}
	for i := range want {
		equal(t, "a cost or load", got[i], want[i])
	}
	within(t, "share of the busiest of three nodes", d.BusiestNodeShare, 1.0/3, 0.05)

	load := TestLoad{Nodes: 4, Copies: 3, Reads: 1000, Writes: 300, RecordBytes: 500, OnDevice: true}
	equal(t, "cores of a test cluster", e.PredictedCores(load), 1000*(2+6+0.5)*1e-6+300*(3+8+0.5+2*(5+8+1.5))*1e-6)
	load.Nodes, load.OnDevice, load.Hashes = 6, false, true
	e = valkeyFixture(t, "observed-read-cpu=11us", "observed-write-cpu=21us").evaluator(4)
	equal(t, "cores of a sharded test cluster", e.PredictedCores(load), 1000*(2+10+0.5)*1e-6+300*(3+20+0.5+2*(5+20+1.5))*1e-6)
}

func TestEvaluatorAppliesEachCorrection(t *testing.T) {
	e := flashFixture(t, "redundancy.replication-factor=1", "redundancy.fail-nodes=0").evaluator(1)
	iops, bandwidth := deviceShares(160e3, 40e3, 0)
	equal(t, "CPU", e.Utilization(Correction{CPU: 1.5}, planfile.CPU), 1.5*nodeCores(1, 1)/4)
	equal(t, "network", e.Utilization(Correction{Network: 1.5}, planfile.Network), 1.5*332e6/400e6)
	equal(t, "packets", e.Utilization(Correction{}, planfile.Packets), 0.5)
	equal(t, "memory", e.Utilization(Correction{Memory: 1.5, BaseMemory: 3}, planfile.IndexMemory), (1.5*3.2e9+90e6)/96e9)
	equal(t, "capacity", e.Utilization(Correction{DeviceBytes: 1.5}, planfile.DeviceBytes), 150e9/200e9)
	equal(t, "IOPS", e.Utilization(Correction{DeviceRead: 1.5, DeviceWrite: 3}, planfile.DeviceIOPS), (1.5*iops[0]+3*iops[1])/0.6)
	equal(t, "bandwidth", e.Utilization(Correction{DeviceRead: 1.5, DeviceWrite: 3}, planfile.DeviceBandwidth),
		(1.5*bandwidth[0]+3*bandwidth[1])/0.7)
	equal(t, "the higher of two resources", e.HealthyUtilization(1, planfile.Network, planfile.CPU), 332e6/400e6)

	e = valkeyFixture(t, "store.shards=8").evaluator(4)
	equal(t, "packets after a failure", e.Utilization(Correction{}, planfile.Packets), 3.0/8*0.5)
	equal(t, "healthy packets", e.HealthyUtilization(4, planfile.Packets), 2.0/8*0.5)
	equal(t, "packets of eight nodes after a failure", e.UtilizationWithNodes(8, Correction{}, planfile.Packets), 2.0/8*0.5)
	equal(t, "healthy packets of eight nodes", e.HealthyUtilization(8, planfile.Packets), 1.0/8*0.5)

	d, k := aerospikeFixture(t).medians()
	Correction{CPU: 1.5, MigrateCPU: 3, Rebuild: 4, Failover: 5}.Apply(d, k)
	equal(t, "CPU time per migrated byte", CPUPerMigratedByte(d, k), 3*migratedByteCPU)
	equal(t, "migrated bytes per second", k.migrateBytesPerSec, 50e6/4)
	equal(t, "migrated records per second", k.migrateRecordsPerSec, 100e3/4)
	equal(t, "failover time", k.failoverTime, 20)
}

func TestEvaluatorRecoversCostsFromTheUtilizationsInAPlan(t *testing.T) {
	f := aerospikeFixture(t)
	e := f.evaluator(4)
	f.Model = f.Model.ScaleCPU(1.5)
	f.Model.MigrateBytesPerSec = model.Exact(20e6)
	pl, c := f.candidate(4)
	e.calibrateToPlan(new(pl.ToPlanCandidate(c)))
	equal(t, "CPU time of a read", e.machine.ReadCPU, 3e-6)
	equal(t, "CPU time per migrated byte", CPUPerMigratedByte(&e.demand, &e.machine), 1.5*migratedByteCPU)
	equal(t, "migrated bytes per second", e.machine.migrateBytesPerSec, 20e6)
}

func TestCurrentClusterUsageIsEstimatedAtAverageNotPeakLoad(t *testing.T) {
	f := valkeyFixture(t, "today.servers=16", "today.memory=24GB", "peak-factor=3", "growth-per-month=0.1", "horizon-months=6",
		"observed-read-cpu=3us", "observed-write-cpu=5us")
	c := f.planner().ResolveCurrentCluster(f.Requirements)
	if !c.HasSmallMemory || len(c.Shape.Placement) != 8 {
		t.Errorf("small: %v, %d shards; want 8 on small servers", c.HasSmallMemory, len(c.Shape.Placement))
	}
	a := c.AverageUsage(2)
	const commands = 20e3*2e-6 + 5e3*4e-6
	equal(t, "usable memory", a.Demand.UsableMemory(&c.Machine), 18e9)
	equal(t, "Cores", a.Cores, 2*(primaryCores+commands))
	equal(t, "Commands", a.CommandCores, 2*commands)
	equal(t, "Network", a.Network, 2*214.4e6/8)

	f = aerospikeFixture(t, "today.servers=1", "today.type=box", "today.store=aerospike")
	equal(t, "cores of one node", f.planner().ResolveCurrentCluster(f.Requirements).AverageUsage(2).Cores, 2*nodeCores(1, 1))
}

func TestMeasuredCPURaisesDefaultCosts(t *testing.T) {
	f := func(prior bool, gap, readCPU float64, sets ...string) {
		t.Helper()
		// The model predicts 0.16 cores and 0.08 in commands for one of four shards.
		fx := valkeyFixture(t, "today.servers=8", "today.watched=60s", "observed-read-cpu=3us").set(sets...)
		fx.Model.IsDefaultEstimate = prior
		pl := fx.planner()
		equal(t, "CPUGap", pl.MeasuredCPUFactor, gap)
		equal(t, "CPU time of a read", pl.Model.ReadCPU.P50, readCPU)
	}
	f(true, 2.5, 5, "today.cores-used=0.48")
	f(false, 2.5, 2, "today.cores-used=0.48")
	f(true, 0, 2, "today.cores-used=0.2544")
	f(true, 1.11, 2.22, "today.cores-used=0.2576")
	f(true, 20, 40, "today.cores-used=9")
	f(true, 5.5, 11, "today.cores-used=0.48", "today.measured-data=80GB", "today.measured-rate=100k/s")
	f(true, 0, 2, "today.cores-used=0.099", "today.measured-data=80GB", "today.measured-rate=10k/s")
}

func TestFailoverFollowsTheNodeTimeoutUnlessMeasured(t *testing.T) {
	f := valkeyFixture(t, "store.node-timeout=8s")
	equal(t, "measured", f.planner().Model.Failover.P50, 4)
	f.Model.UnmeasuredFields = []string{"failover_s"}
	equal(t, "default", f.planner().Model.Failover.P50, 1.25*8+1)
}
