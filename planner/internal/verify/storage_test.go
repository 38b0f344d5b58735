package verify

import (
	"fmt"
	"math"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/topology"
	"headroom/workloads"
	"headroom/workloads/expect"
)

func TestDatasetHasThePlannedEncodedSize(t *testing.T) {
	// The encoding adds 4 bytes and the length of the value. A device adds 64 and rounds up to 16.
	expect.Equal(t, "limited by count", newDataset(1005.6, 500, 1<<30), dataset{records: 500, valueBytes: 1000, bodyBytes: 1006})
	expect.Equal(t, "limited by bytes", newDataset(105, 500, 17600), dataset{records: 100, valueBytes: 100, bodyBytes: 105})
	expect.Equal(t, "smallest", newDataset(3, 500, 1), dataset{records: 64, valueBytes: 40, bodyBytes: 45})
	expect.Equal(t, "largest body", newDataset(20e6, 500, 1).bodyBytes, 8<<20)
}

func TestMemoryPerRecordAndOfAnEmptyNode(t *testing.T) {
	// 32 MiB hold 31,300 records of 1,072 bytes. Each has a slot of 1,008 bytes.
	// A partition that is not empty adds an index segment of 512 bytes and a row of 24, and another segment above 9 records.
	const records = 31300
	const mean = records / 4096.0
	planned := 1008 + ((1-math.Exp(-mean))*(512+24)+math.Erfc((9.5-mean)/math.Sqrt(2*mean))/2*512)/mean
	v := roundVerifier(t)
	find := func(perRecord, emptyBytes float64) []finding {
		m := steadyRun(200, 0, nodeUse{usedBytes: int64(math.Round(perRecord * records))})
		m.Nodes["node1"][0].RSSBytes, m.Nodes["node1"][0].UsedBytes = int64(emptyBytes), 0
		m.Nodes["loaded"] = []result.NodeSample{{RSSBytes: 1, UsedBytes: 1}}
		supplyRuns(t, v, map[string]*rig.Run{"memory": m})
		return runFindings(t, v.memoryTests()[0])
	}
	list := find(1200, 30e6)
	wantRow(t, list[0], "B", planned, 1200)
	wantRow(t, list[1], "MB", 20, 30)
	wantCorrection(t, plan.Correction{Memory: 1200 / planned, BaseMemory: 1.5}, list...)
	expect.Equal(t, "exact", list[0].deterministic && list[1].deterministic, true)
	wantTolerance(t, 1.05, func(ratio float64) finding { return find(ratio*planned, 1)[0] })
	wantTolerance(t, 2, func(ratio float64) finding { return find(planned, ratio*20e6)[1] })
	expect.Equal(t, "findings without a resident size", len(find(1200, 0)), 1)
	v.evaluator.Model.MemoryFactor = 1.5
	wantRow(t, find(1200, 1)[0], "B", 1.5*planned, 1200)
}

// flashVerifier is roundVerifier with its records on a real device.
func flashVerifier(t *testing.T) *verifier {
	v := roundVerifier(t)
	v.Device, v.storage.Spec, v.storage.Dilation = "file", "file", 1
	d := &v.evaluator.Demand
	d.FlashRecordBytes, d.FlashReads, d.FlashWrites = 64+1006, 90e3, 1
	return v
}

// withDeviceUse gives a run the same device sample for every two seconds.
func withDeviceUse(m *rig.Run, s result.DeviceSample) *rig.Run {
	m.Devices = map[string][]result.DeviceSample{}
	for s.TSec, s.OverSec = 2, 2; s.TSec <= 10; s.TSec += 2 {
		m.Devices["node1"] = append(m.Devices["node1"], s)
	}
	return m
}

// bytesPerRead is the mean traffic of a record of 1,072 bytes that begins at any multiple of 16.
const bytesPerRead = 4096 + 1072 - 16

// deviceReads returns the findings of 10,000 gets/s on the 125,203 records that 128 MiB hold.
func deviceReads(t *testing.T, v *verifier, perRecord float64, s result.DeviceSample) []finding {
	supplyRuns(t, v, map[string]*rig.Run{"device-reads": withDeviceUse(steadyRun(10e3, 0,
		nodeUse{usedBytes: int64(perRecord * 125203)}), s)})
	return runFindings(t, v.deviceTests()[0])
}

func TestDeviceCostsOfARead(t *testing.T) {
	v := flashVerifier(t)
	v.evaluator.Model.DeviceFactor = 1.25
	list := deviceReads(t, v, 1608, result.DeviceSample{ReadsPerS: 20e3, ReadBPerS: 40e6, BusyPct: 90})
	wantRow(t, list[0], "B", 1.25*1072, 1608)
	wantRow(t, list[1], "", 1, 2)
	wantRow(t, list[2], "B", bytesPerRead, 4000)
	wantRow(t, list[3], "IOPS", 50e3, 20e3)
	wantCorrection(t, plan.Correction{DeviceBytes: 1.2, DeviceRead: 2 * 2.5}, list...) // less traffic than planned lowers no cost
	// At 20,000 bytes per request, 500 MB/s allow 25,000 requests/s.
	wantRow(t, deviceReads(t, v, 1, result.DeviceSample{ReadsPerS: 10e3, ReadBPerS: 200e6})[3], "IOPS", 25e3, 10e3)

	v = flashVerifier(t)
	wantTolerance(t, 1.05, func(r float64) finding { return deviceReads(t, v, r*1072, result.DeviceSample{})[0] })
	wantTolerance(t, 1.25, func(r float64) finding { return deviceReads(t, v, 1, result.DeviceSample{ReadsPerS: r * 10e3})[1] })
	wantTolerance(t, 1.25, func(r float64) finding {
		return deviceReads(t, v, 1, result.DeviceSample{ReadBPerS: r * 10e3 * bytesPerRead})[2]
	})
	wantTolerance(t, 1.5, func(r float64) finding { return deviceReads(t, v, 1, result.DeviceSample{ReadsPerS: 50e3 / r})[3] })
	v.evaluator.Demand.FlashReads = 0
	expect.Equal(t, "findings without reads", len(deviceReads(t, v, 1, result.DeviceSample{})), 1)
}

func TestDeviceThroughputCountsOnlyIfTheDeviceWasTheLimit(t *testing.T) {
	nodeCores := 0.0
	f := func(v *verifier, busyPct, hostPct float64) finding {
		m := withHostCPU(withDeviceUse(steadyRun(1, 0, nodeUse{cores: nodeCores}), result.DeviceSample{BusyPct: busyPct}), hostPct)
		m.PinnedCores = 2
		return v.throughputFinding(m, measuredCost{unit: "IOPS", measured: 400, setCorrection: func(*plan.Correction, float64) {}}, 0.01)
	}
	v := flashVerifier(t)
	expect.Equal(t, "raised on the planned machine", f(v, 10, 0).raiseModelCost != nil, true)
	expect.Equal(t, "raised on a busy machine", f(v, 100, 50).raiseModelCost != nil, false)
	v.machineMismatch = "other"
	expect.Equal(t, "raised at 74% on another machine", f(v, 74, 0).raiseModelCost != nil, false)
	expect.Equal(t, "raised at 75% on another machine", f(v, 75, 0).raiseModelCost != nil, true)
	for cores, want := range map[float64]bool{0.9: true, 1.1: false, 1.44: false, 1.6: false} {
		nodeCores = cores
		expect.Equal(t, fmt.Sprint("raised with a node that uses ", cores, " of 2 cores"), f(v, 100, 0).raiseModelCost != nil, want)
	}
	v.storage.Profile, v.storage.Dilation = "nvme", 20
	wantRow(t, f(v, 40, 0), "IOPS", 400/0.01, 400*20/0.4)
	v.Device = ""
	expect.Equal(t, "verdict without a device", f(v, 100, 0).verdict, planfile.NotChecked)
}

func TestEmulatedDeviceIsOfferedThePlannedReadsOfOneDevice(t *testing.T) {
	// The busiest node serves 90,000/s * 0.2 from two devices.
	for dilation, want := range map[float64]float64{20: 450, 5: 0.9 * 1000, 1000: 10} {
		v := flashVerifier(t)
		v.Device, v.storage.Profile, v.storage.Dilation, v.Plan.Requirements.Targets.ReadP99 = "emulated:nvme", "nvme", dilation, 1
		m := timedGets(t, time.Millisecond, time.Millisecond, time.Millisecond)
		requests := supplyRuns(t, v, map[string]*rig.Run{"device-reads": m, "device-latency": m})
		list := runFindings(t, v.deviceTests()[0])
		wantNear(t, "offered rate", requests["device-latency"].rate, want)
		expect.Equal(t, fmt.Sprint("consistent at a dilation of ", dilation), list[4].verdict == planfile.Consistent, dilation > 5)
		wantText(t, requests["device-reads"].setup, "write-block-size:131072", " 16 64 0 11737 ") // 12 MiB of records
	}
}

func TestDeviceCostsOfAWrite(t *testing.T) {
	v := flashVerifier(t)
	find := func(written float64, s result.DeviceSample) []finding {
		m := withFiles(t, withDeviceUse(steadyRun(0, 1000), s), func(w *result.Writer) {
			w.WriteNodeStatus("node1", fmt.Appendf(nil, `{"devices":[{"written_bytes":%.0f,"user_bytes":%d,"queued_blocks":4}]}`,
				written*(8<<20)-4<<20, 8<<20))
		})
		supplyRuns(t, v, map[string]*rig.Run{"device-writes": m})
		return runFindings(t, v.deviceTests()[1])
	}
	// A block of 1 MiB holds 978 records. The test's 128 MiB of them take about 21 % of a device of 607 MiB.
	planned := float64(1<<20) / 978 / (1 - 0.55*128/607)
	use := result.DeviceSample{ReadBPerS: 50e6, WriteBPerS: 80e6, SyncsPerS: 7100}
	list := find(3, use)
	wantRow(t, list[0], "B", planned, 3*1072)
	wantRow(t, list[1], "MB/s", 80/(50.0/500+80.0/200), 80)
	wantCorrection(t, plan.Correction{DeviceWrite: 3 * 1072 / planned * 2}, list...)
	wantCorrection(t, plan.Correction{DeviceWrite: 1}, find(1, use)[0])
	wantTolerance(t, 1.5, func(ratio float64) finding { return find(ratio*planned/1072, use)[0] })

	// A fuller device than the test's defragments more, which the test cannot confirm.
	for mark, want := range map[float64]planfile.Verdict{0.12: planfile.Confirmed, 0.5: planfile.Consistent} {
		v.recommended.LowWaterMark = &mark
		expect.Equal(t, fmt.Sprint("verdict at a mark of ", mark), find(1, use)[0].verdict, want)
	}

	// Each write adds a page. 500 block reads, 800 block writes and the syncs make the requests the limit.
	v.evaluator.Demand.SyncWrites = true
	list = find(3, use)
	const fill = 40_000 * 1072.0 / (259 << 20) // the test has fewer records then
	wantRow(t, list[0], "B", float64(1<<20)/978/(1-0.55*fill)+4096, 3*1072)
	wantRow(t, list[1], "MB/s", 80/(500/50e3+(800+7100)/10e3), 80)
}

func TestCountsNeedEnoughSuccessfulOperations(t *testing.T) {
	for all, doubted := range map[[2]int64]bool{{128, 128}: false, {127, 127}: true, {900, 1000}: false, {899, 1000}: true} {
		m := steadyRun(0, 0)
		m.Summary.All = result.Operation{OK: all[0], Count: all[1]}
		expect.Equal(t, fmt.Sprint("doubt about ", all), whyCountUnreliable(m) != "", doubted)
	}
}

func TestNodesGetThePlannedSettings(t *testing.T) {
	f := func(v *verifier, s testSetup, want string) {
		t.Helper()
		s.Nodes, s.data = 3, dataset{records: 1 << 15, valueBytes: 1000, bodyBytes: 960} // 32 MiB on a device
		spec, err := v.newSpec(s)
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "flags", fmt.Sprint(spec.NodeFlags), "map["+want+"]")
	}
	v := flashVerifier(t)
	f(v, testSetup{TestCluster: topology.TestCluster{Copies: 2}, onDevice: true}, fmt.Sprint("commit-to-device:true consistency:strong device-size:", (4*32+96)<<20,
		" replication-factor:2 write-block-size:1048576"))
	f(v, testSetup{TestCluster: topology.TestCluster{Copies: 1}}, "commit-to-device:true consistency:strong replication-factor:1")

	setNamespaces(t, v, "records: 8M, commit: master, memory-only: true")
	v.Plan.MigrateRate = 5e6
	f(v, testSetup{TestCluster: topology.TestCluster{Copies: 2}},
		"commit:master consistency:available memory-only:true migrate-rate:5000000B replication-factor:2")

	expect.Equal(t, "block for two records of 600 kB", v.blockBytes(dataset{bodyBytes: 600e3}), 2<<20)
	expect.Equal(t, "device in whole blocks, with 64 for the queue", deviceSize(11<<20, 8<<20), (5+64)*8<<20)
}

func TestKeyMemoryOfValkey(t *testing.T) {
	v := valkeyVerifier(t, 1)
	setNamespaces(t, v, "records: 1M, value-size: 100B, key-bytes: 20, reads: 1/s", "records: 1k, value-size: 10KiB, reads: 9/s")
	find := func(perKey float64) finding {
		m := withFiles(t, steadyRun(1, 0, nodeUse{}), func(w *result.Writer) {
			w.WriteNodeStatus("node1", fmt.Appendf(nil, `{"servers":[{"db0":"keys=1000,expires=0,","used_memory":"%f"}]}`, 1000*perKey))
		})
		requests := supplyRuns(t, v, map[string]*rig.Run{"memory": m})
		list := runFindings(t, v.memoryTests()[0])
		wantText(t, requests["memory"].setup, "replication-factor:1", " 100000 ")
		return list[0]
	}
	f := find(250)
	wantText(t, f.text, "memory per record is 250 B for 20-byte keys with 100-byte values")
	// The object with the key is allocated in 40 bytes, and the value in 112. The table of 1,000 keys has
	// 256 buckets of 64 bytes. With a Poisson distribution of their keys, 4.58% need another one.
	const planned = 40 + 112 + 256*64*(1+0.0458065)/1000
	wantRow(t, f, "B", planned, 250)
	wantCorrection(t, plan.Correction{Memory: 250 / planned}, f)
	wantTolerance(t, 1.1, func(ratio float64) finding { return find(ratio * planned) })
	v.evaluator.Model.MemoryFactor = 1.5
	wantRow(t, find(250), "B", 1.5*planned, 250)

	for measured, reproduced := range map[float64]bool{270: false, 275: true, 328: true, 332: false} { // 300 B within a tenth
		c := measuredCost{resource: resourceMemory, measured: measured, tolerance: 1.1, setCorrection: func(*plan.Correction, float64) {}}
		expect.Equal(t, fmt.Sprint("checked at ", measured), v.hashMemoryFinding(c, 200).verdict != planfile.NotChecked, reproduced)
	}
}

func TestBusiestAndLargestNamespace(t *testing.T) {
	v := valkeyVerifier(t, 3)
	const small = "records: 1k, value-size: 100B, reads: 1/s"
	setNamespaces(t, v, small, small, small)
	n := v.Plan.Requirements.Namespaces
	n[1].Reads, n[1].Writes, n[1].Updates, n[1].InsertRate, n[1].Deletes = model.Exact(1), model.Exact(2), model.Exact(4),
		model.Exact(8), model.Exact(16)
	n[1].PeakFactor, n[2].PeakFactor = model.Exact(3), model.Exact(1)
	for reads, want := range map[float64]string{92: "n1", 93: "n1", 94: "n2"} { // n1 peaks at 3 * 31/s
		n[2].Reads = model.Exact(reads)
		expect.Equal(t, "busiest", v.busiestNamespace().Name, want)
	}
	n[2].Records = model.Exact(8000)
	for ttl, want := range map[float64]string{990: "n2", 1100: "n1"} { // n1 inserts 8 keys/s
		n[1].TTL, n[2].TTL = model.Exact(ttl), model.Exact(ttl)
		got, _ := v.dominantKeyShape()
		expect.Equal(t, "largest", got.Name, want)
	}
}

func TestFieldsOfTheTestRecords(t *testing.T) {
	for _, c := range []struct {
		bins, collections, hashes float64
		headroom, valkey          int
		untested                  bool
	}{
		{1.4, 0, 0, 0, 0, false}, {1.5, 0, 0, 2, 2, false}, {1000, 0, 0, 1000, 1000, false}, {1001, 0, 0, 0, 0, true},
		{5, 0.9, 0.9, 5, 5, false}, {5, 0.89, 0.89, 5, 0, false}, {5, 1, 0.95, 5, 0, false}, {1, 1, 1, 0, 1, false},
		{1, 0.5, 0, 0, 0, false},
	} {
		v := valkeyVerifier(t, 3)
		n := &v.Plan.Requirements.Namespaces[0]
		n.Bins, n.Observed.CollectionShare, n.Observed.HashShare = model.Exact(c.bins), c.collections, c.hashes
		got := fmt.Sprint(roundVerifier(t).fieldCount(n), v.fieldCount(n), v.hasUntestedCollections(resourceCPU),
			v.hasUntestedCollections(resourceMemory), v.hasUntestedCollections(resourceNetwork))
		expect.Equal(t, fmt.Sprintf("%+v", c), got, fmt.Sprint(c.headroom, c.valkey, c.untested, c.untested, false))
		row := v.checkResource(resources[0], []finding{{verdict: planfile.Confirmed}}, plan.Correction{})
		expect.Equal(t, "CPU is not checked", row.Verdict == planfile.NotChecked, c.untested)
	}
}

func TestSharesOfSingleFieldOperations(t *testing.T) {
	const hashes = "records: 1k, value-size: 1000B, key-bytes: 20, bins: 10, reads: 9/s, writes: 3/s, updates: 1/s"
	own, v := roundVerifier(t), valkeyVerifier(t, 3)
	setNamespaces(t, own, hashes)
	setNamespaces(t, v, hashes)
	expect.Equal(t, "load of Headroom", own.loadTestShape(), hashShape{10, 0, 0})
	expect.Equal(t, "load of Valkey", v.loadTestShape(), hashShape{10, 0, 0.25})
	expect.Equal(t, "audit of 279 bytes", v.failureTestShape(dataset{valueBytes: 279}), hashShape{4, 0, 0.5}) // 56 bytes for each field
	expect.Equal(t, "audit of 40 bytes", v.failureTestShape(dataset{valueBytes: 40}).numFields, 2)

	n := &v.Plan.Requirements.Namespaces[0]
	n.BinNameBytes = model.Exact(4)
	const whole = 1000 + 10*(4+13) // the protocol adds 13 bytes to the name of each field
	n.Observed.ReadBytes, n.Observed.WriteBytes = 0.4*whole+0.6*whole/10, 20+0.2*whole+0.8*whole/10
	wantNear(t, "observed field reads", v.busiestRecordShape().fieldReadShare, 0.6)
	wantNear(t, "observed field writes", v.busiestRecordShape().fieldWriteShare, 0.8)
	n.Observed.ReadBytes, n.Observed.WriteBytes = 2*whole, 21
	expect.Equal(t, "clamped shares", v.busiestRecordShape(), hashShape{10, 0, 1})

	expect.Equal(t, "mix", hashShape{10, 0.25, 0.125}.operationMix(0.75),
		[workloads.NumOps]float64{workloads.Get: 56.25, workloads.GetField: 18.75, workloads.Put: 21.875, workloads.Update: 3.125})
	expect.Equal(t, "main operations", fmt.Sprint(hashShape{10, 0.5, 0.51}.mostFrequentOps()), "get update")
	expect.Equal(t, "main operations", fmt.Sprint(hashShape{10, 0.51, 0.5}.mostFrequentOps()), "get-field put")

	// Each of ten bins adds a name of 6 bytes and two lengths, and the record adds 2 bytes.
	ten, plain := hashShape{numFields: 10}, dataset{records: 500e3, valueBytes: 1000, bodyBytes: 1006}
	expect.Equal(t, "bins", own.splitIntoFields(plain, ten, 1), dataset{records: 100e3, valueBytes: 1006 - 82, bodyBytes: 1006, hashShape: ten})
	expect.Equal(t, "bins of at least 120 bytes", own.splitIntoFields(plain, ten, 120).bodyBytes, 1200+82)
	const body = 1000 + 10*(6+13)
	expect.Equal(t, "hashes", v.splitIntoFields(plain, ten, 1),
		dataset{records: 64 << 20 / body, valueBytes: 1000, bodyBytes: body, hashShape: ten})
}
