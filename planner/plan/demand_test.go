package plan

import (
	"math"
	"slices"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/aerospike"
	"headroom/planner/store/valkey"
)

// duplicateNamespace adds a copy of the namespace, which doubles every sum.
func (f *fixture) duplicateNamespace() *fixture {
	n := *f.namespace()
	n.Name = "b"
	f.Requirements.Namespaces = append(f.Requirements.Namespaces, n)
	return f
}

func TestDemandOfTwoNamespacesOnFlash(t *testing.T) {
	// With a TTL, the two sizes take 1,200 and 4,400 bytes, or 2,000 on average.
	f := flashFixture(t, "records=10M", "ttl=100000s", "reads=3000/s", "writes=500/s", "updates=200/s", "deletes=70/s", "peak-factor=3",
		"growth-per-month=0.1", "horizon-months=2", "commit-to-device=true", "redundancy.mode=sc", "hot-key-share=0.04")
	f.namespace().ValueSizes = []requirements.SizeShare{{Bytes: 1148, Share: 0.75}, {Bytes: 4348, Share: 0.25}}
	f.duplicateNamespace()
	const (
		grown      = 2 * 1.1 * 1.1
		peak       = 3 * grown
		stored     = grown * (10e6 + 100*60) // 100 records expire each second and stay for a minute
		tombstones = grown * 70 * 1.5 * 86400
	)
	check := func(d Demand, data, rates float64) {
		t.Helper()
		equal(t, "Records", d.Records, data*(stored+tombstones))
		equal(t, "Index", d.IndexBytes, data*64*(stored+tombstones))
		equal(t, "Memory", d.MemoryBytes, 0)
		equal(t, "Flash", d.FlashStoredBytes, data*(2000*stored+64*tombstones))
		equal(t, "Body", d.BodyBytes, data*2000*stored)
		equal(t, "flashRecords", d.flashRecords, data*stored)
		equal(t, "flashPages", d.flashPages, data*stored*6080/4096)
		equal(t, "Reads", d.Reads, rates*peak*3200) // an update reads and writes
		equal(t, "Writes", d.Writes, rates*peak*770)
		equal(t, "ReadBytes", d.ReadBytes, rates*peak*3200*2000)
		equal(t, "WriteBytes", d.WriteBytes, rates*peak*700*2000)
		equal(t, "FlashReads", d.FlashReads, rates*peak*3200)
		equal(t, "flashWrites", d.flashWrites, rates*peak*770)
		equal(t, "SyncWrites", d.SyncWrites, rates*peak*770)
		equal(t, "FlashTouched", d.FlashReadPagesPerSec, rates*peak*3200*6080/4096)
		equal(t, "FlashBytes", d.FlashWriteBytesPerSec, rates*peak*(700*2000+70*64))
		equal(t, "flashAverage", d.averageFlashWrites, rates*grown*(700*2000+70*64))
		equal(t, "hottest", d.hottestKeyShare, 0.02)
		small, large, deleted := model.XDRCostOf(1200), model.XDRCostOf(4400), model.XDRCostOf(0)
		shipped := 525*small.Bytes + 175*large.Bytes + 70*deleted.Bytes
		equal(t, "Linked.Ship", d.XDRCost.SendCPU, rates*peak*(525*small.SendCPU+175*large.SendCPU+70*deleted.SendCPU))
		equal(t, "Linked.Take", d.XDRCost.ReceiveCPU, rates*peak*(525*small.ReceiveCPU+175*large.ReceiveCPU+70*deleted.ReceiveCPU))
		equal(t, "Linked.Bytes", d.XDRCost.Bytes, rates*peak*shipped)
		for f, factor := range map[*trafficLoad]float64{&d.StatedLoad: 2 * rates, &d.LoadAfterGrowth: grown} {
			want := []float64{3770, 3700 * 2000, 770, 700 * 2000, 3000 * 2000, shipped}
			for i, got := range []float64{f.ops, f.opBytes, f.writes, f.writeBytes, f.readBytes, f.shippedBytes} {
				equal(t, "average flow", got, factor*want[i])
			}
		}
	}
	d, _ := f.medians()
	check(*d, 1, 1)
	check(d.Scaled(5, 7), 5, 7)
	equal(t, "Flash of one namespace", NamespaceDemand(f.Requirements, aerospike.New(""), f.namespace()).FlashStoredBytes,
		(2000*stored+64*tombstones)/2)
}

func TestDemandOfRecordsInMemory(t *testing.T) {
	// 300 inserts a second live for 1,000 s, twice as many at the peak of the data. Expired records
	// stay for a minute.
	d, _ := aerospikeFixture(t, "records=0", "insert-rate=300/s", "ttl=1000s", "writes=500/s", "value-size=1948", "data-peak-factor=2",
		"observed-read-size=3000", "observed-write-size=2500").duplicateNamespace().medians()
	const records = 2 * (600e3 + 600*60)
	equal(t, "Records", d.Records, records)
	equal(t, "Memory", d.MemoryBytes, records*2000)
	equal(t, "Writes", d.Writes, 2*800)
	equal(t, "ReadBytes", d.ReadBytes, 2*160e3*3000)
	equal(t, "WriteBytes", d.WriteBytes, 2*800*2500)
	equal(t, "largestOp", d.largestOpBytes, 3000)
	equal(t, "scaled Memory", d.Scaled(5, 7).MemoryBytes, 5*records*2000)

	d, _ = aerospikeFixture(t, "observed-read-size=3000", "collection-share=0.5").medians()
	equal(t, "ReadBytes with sizes that were observed on collections", d.ReadBytes, 160e3*2000)

	// Valkey changes a value in place, so an update is one write, and the observed sizes apply.
	d, _ = valkeyFixture(t, "updates=7k/s", "deletes=3k/s", "peak-factor=2", "observed-read-size=300", "observed-write-size=70",
		"observed-read-cpu=4us", "observed-write-cpu=6us").duplicateNamespace().medians()
	equal(t, "Reads", d.Reads, 4*160e3)
	equal(t, "Writes", d.Writes, 4*50e3)
	equal(t, "ReadBytes", d.ReadBytes, 4*160e3*300)
	equal(t, "WriteBytes", d.WriteBytes, 4*47e3*70)
	scaled := d.Scaled(5, 7)
	equal(t, "cores for reads of collections", scaled.commandReadCores, 7*4*160e3*3e-6)
	equal(t, "cores for writes of collections", scaled.commandWriteCores, 7*4*50e3*5e-6)

	d, _ = newFixture(t, "redis", "expiring-share=0.25").duplicateNamespace().medians()
	scaled = d.Scaled(5, 7)
	equal(t, "keys in the main table", scaled.tableKeys, 5*2e6)
	equal(t, "keys in the table of expiry times", scaled.expiringKeys, 5*0.5e6)
}

func TestHottestKeyShareMatchesTheExactZipfSum(t *testing.T) {
	for _, exponent := range []float64{0.5, 1, 1.3} {
		sum := 0.0
		for n := 1.0; n <= 2000; n++ {
			sum += math.Pow(n, -exponent)
			if n <= 40 || n == 2000 {
				within(t, "share of the hottest record", hottestKeyOpsShare(exponent, n), 1/sum, 1e-4)
			}
		}
	}
	d, _ := aerospikeFixture(t, "records=3", "zipf=1", "hot-key-share=0.1").medians()
	equal(t, "the hottest of three records", d.hottestKeyShare, 1/(1+1.0/2+1.0/3))
	d, _ = valkeyFixture(t, "observed-hot-share=0.3", "hot-key-share=0.1").medians()
	equal(t, "an observed share", d.hottestKeyShare, 0.3)
}

func TestDeadRecordsWaitForAScanOfTheDevice(t *testing.T) {
	// A scan of 100,000 blocks takes 10,000 s, and starts every 13,600 s. A dead record waits until
	// its older version is overwritten, then for half a period and for the rest of the scan.
	const device, scan, period = 1e5 * (1 << 20), 1e4, 13600
	s := &Shape{}
	s.States[planfile.Healthy] = Spread{IsRequiredState: true, WriteShare: 0.5, StoredShare: 0.4}
	f := func(bytesPerSecond, horizon, tombstoneWait float64) {
		t.Helper()
		d := newDemand(&requirements.Requirements{HorizonMonths: horizon}, aerospike.New(""))
		d.traits = &store.Traits{} // with the lowest low-water mark
		d.scan = store.DeviceScan{BlockBytes: 1 << 20, StepSeconds: 0.1, PauseSeconds: 3600}
		d.Records, d.IndexBytes, d.BodyBytes, d.FlashStoredBytes, d.averageFlashWrites = 1e6, 64e6, 9e8, 1e9, bytesPerSecond
		d.deadRecords = []deadRecords{{store.DelayedRemoval{Rate: 10, OlderVersionAge: 1e5, Tombstone: true}, 64},
			{store.DelayedRemoval{Rate: 30, OlderVersionAge: math.Inf(1), OnlyIfDefragmented: true}, 1000}}
		d = d.Scaled(2, 1)
		on := d.WithDeadRecordsOn(s, &Machine{deviceCapacity: deviceCapacity{DeviceBytes: device}})
		tombstones, expired := 2*10*tombstoneWait, 2*30*0.2*(scan+period/2) // defragmentation moves 20%
		equal(t, "Waiting", on.PendingDeadRecords, tombstones+expired)
		equal(t, "Records", on.Records, 2e6+tombstones+expired)
		equal(t, "Index", on.IndexBytes, 64*(2e6+tombstones+expired))
		equal(t, "Flash", on.FlashStoredBytes, 2e9+64*tombstones+1000*expired)
		equal(t, "Body", on.BodyBytes, 900*(2e6+expired))

		var l Loads
		EvaluateStates(s, &d, &Machine{deviceCapacity: deviceCapacity{DeviceBytes: device}, RAM: 1}, &l)
		equal(t, "bytes on a node's device", l.onDeviceBytes, 0.4*(2e9+64*tombstones+1000*expired))
		if d.WithDeadRecordsOn(s, &Machine{}) != &d || d.PendingDeadRecords != 0 {
			t.Error("records wait on a machine without devices")
		}
	}
	f(1e5, 0, device/(0.5*1e5*1.25)-1e5+scan/2+period/2)
	f(1e7, 0, scan+period/2) // overwritten before keep-deletes ends
	f(100, 6, 12*730*3600)
	f(100, 18, 18*730*3600)
}

func TestVolumeSizeIncludesDeadRecordsAwaitingADeviceScan(t *testing.T) {
	// A scan takes 1 s for each MB, and a record waits for one and a half scans. Each byte of the volume
	// therefore keeps 0.15 bytes of dead records. A node has 40% of the data, on half of its volume.
	d := Demand{
		Req: &requirements.Requirements{}, Limits: Limits{Device: 0.5}, traits: &store.Traits{},
		flashDemand: flashDemand{FlashStoredBytes: 1e9, averageFlashWrites: 1, deadRecordScale: 1,
			scan:        store.DeviceScan{BlockBytes: 1e6, StepSeconds: 1},
			deadRecords: []deadRecords{{store.DelayedRemoval{Rate: 100, OlderVersionAge: math.Inf(1)}, 1000}}},
	}
	s := &Shape{}
	s.States[planfile.Healthy] = Spread{WriteShare: 0.3, StoredShare: 0.3}
	s.States[planfile.RedundancyRestored].StoredShare = 0.4
	within(t, "bytes", d.volumeBytes(s, 0.5), 0.8e9/(1-0.8*0.15), 1e-6)
	equal(t, "fill at a mark of 20%", volumeFill(&d, 0.2), 0.9*0.8/math.Log(5))
}

func TestStatedDataSizeIncludesRecordOverheadButNotGrowth(t *testing.T) {
	f := aerospikeFixture(t, "records=0", "insert-rate=300/s", "ttl=1000s", "growth-per-month=0.1", "horizon-months=2")
	f.namespace().ValueSizes = []requirements.SizeShare{{Bytes: 1100, Share: 0.75}, {Bytes: 4300, Share: 0.25}}
	// The store keeps no key unless one is stated, so the records take 1,152 and 4,352.
	equal(t, "Aerospike", StatedBytes(aerospike.New(""), f.duplicateNamespace().Requirements), 2*300e3*(1952+64))
	equal(t, "observed keys", StatedBytes(valkey.New(""), valkeyFixture(t).duplicateNamespace().Requirements), 200e9)
}

func TestMonteCarloSamplesAreStratifiedByPercentile(t *testing.T) {
	f := aerospikeFixture(t, "records=[40M, 50M, 62.5M]")
	f.Model.ReadCPU = model.NewEstimate(1, 2, 4)
	f.Model.Errors = model.RelativeErrors{Throughput: 0.25, Bytes: 0.5, Rebuild: 0.1}
	pl := f.planner()
	var records, writeCPU, bytes, migration []float64
	machines := pl.Machines(&pl.Types[0])
	for i := range pl.Req.NumSamples {
		var k Machine
		machines(i, &k)
		d := pl.Samples.Demands.At(i)
		records, bytes = append(records, d.Records), append(bytes, (d.MemoryBytes+d.IndexBytes)/d.Records)
		writeCPU, migration = append(writeCPU, k.WriteCPU), append(migration, k.migrateBytesPerSec)
	}
	// The 100 samples are at the percentiles 0.5, 1.5, ..., 99.5, so ten are beyond each end of a range.
	for _, v := range []struct {
		list        []float64
		p50, spread float64
	}{{records, 50e6, 1.25}, {writeCPU, 3e-6, 1.25}, {bytes, 2064, 1.5}, {migration, 50e6, 1.1}} {
		slices.Sort(v.list)
		for below, edge := range map[int]float64{10: v.p50 / v.spread, 50: v.p50, 90: v.p50 * v.spread} {
			if got, _ := slices.BinarySearch(v.list, edge); got != below {
				t.Errorf("%d samples below %g, want %d", got, edge, below)
			}
		}
	}

	known := pl.Variant(func(r *requirements.Requirements) { r.Namespaces[0].Reads = model.Exact(7) }, "a.records")
	for _, d := range append(allValues(known.Samples.Demands), known.MedianDemand) {
		equal(t, "known records", d.Records, 50e6)
		equal(t, "changed reads", d.Reads, 7)
	}
	equal(t, "reads of the original", pl.Req.Namespaces[0].Reads.P50, 160e3)
}

func TestSamplingStopsEarlyWhenTheProbabilityIsFarFromTheTarget(t *testing.T) {
	// The standard deviation of 900 samples at 90% is one percentage point.
	for share, want := range map[float64]bool{0.869: true, 0.871: false, 0.9: false, 0.939: false, 0.941: true} {
		if got := canStopSampling(share, 900, 0.9); got != want {
			t.Errorf("decided(%g, 900, 0.9) = %v, want %v", share, got, want)
		}
	}
}
