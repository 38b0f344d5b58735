package plan

import (
	"math"
	"testing"

	"headroom/planner/planfile"
	"headroom/planner/store"
)

// cloudValkey is valkeyFixture with four shards, on machines that need a network disk.
func cloudValkey(t *testing.T, sets ...string) *fixture {
	t.Helper()
	f := valkeyFixture(t, "store.shards=4", "store.max-shard-size=0").set(sets...)
	f.machineType().Provider, f.machineType().DiskBytesPerSec = "aws", 500e6
	return f
}

func TestAnAppendOnlyFileCostsTime(t *testing.T) {
	cpu := func(sets ...string) float64 { return cloudValkey(t, sets...).use(4, planfile.Healthy, planfile.CPU) }
	off, everysec, always := cpu(), cpu("store.aof=everysec"), cpu("store.aof=always")
	if !(1.1*off < everysec && 1.1*everysec < always) {
		t.Errorf("CPU = %v without a file, %v with everysec, %v with always", off, everysec, always)
	}
	// A shard serves 50,000 requests a second in groups of 250, and may use half of its thread.
	equal(t, "one more millisecond of fsync", cpu("store.aof=always", "store.fsync-time=2.4ms")-always, 200*1e-3/0.5)

	d, k := cloudValkey(t, "store.aof=always", "connections=1").medians()
	equal(t, "a single client", d.FsyncUtilization(1, k), 40e3*1.4e-3)
	read, write := d.fsyncDelays(&Shape{ShardShare: 1}, k)
	equal(t, "the delays of a busy shard", read+write, 4*1.4e-3)
}

func TestTheDiskLimitsAnAppendOnlyFile(t *testing.T) {
	got := cloudValkey(t, "store.aof=everysec").use(4, planfile.Healthy, planfile.DeviceBandwidth)
	equal(t, "bandwidth", got, 20e3*1050*2/(500e6*0.7))
}

func TestPersistenceDisksCostTheSameInCurrentAndPlannedClusters(t *testing.T) {
	for setting, space := range map[string]float64{"store.aof=off": 0, "store.snapshots=true": 2, "store.aof=everysec": 3} {
		f := cloudValkey(t, setting, "today.servers=4", "today.type=box", "today.shards=4")
		pl, c := f.candidate(4)
		disks := 4 * math.Ceil(40e9*space/0.8/GiB) * 0.08
		for _, c := range []*Candidate{c, &pl.EvaluateExistingCluster().Candidate} {
			equal(t, setting+": disks", pl.Bill(c).Disks, disks)
			equal(t, setting+": total", c.TotalUSDPerHour(), 4*0.5+disks/planfile.HoursPerMonth)
		}
		f.machineType().Devices, f.machineType().DeviceBytes = 1, 1e12
		pl, c = f.candidate(4)
		equal(t, setting+": with a local device", pl.Bill(c).Disks, 0)
	}
}

func TestTheBilledDiskCarriesHighAndSkewedWrites(t *testing.T) {
	f := func(writesPerNode float64, sets ...string) {
		t.Helper()
		_, c := cloudValkey(t, "store.aof=everysec").set(sets...).candidate(4)
		v, _ := c.FileVolume()
		within(t, sets[0], v.BytesPerSec, writesPerNode*1050*2/0.7, 0.05)
	}
	f(100e3, "writes=[10k/s,20k/s,200k/s]")
	f(90e3, "writes=100k/s", "hot-key-share=80%")
}

func TestAForkLastsUntilTheDiskHasTheSnapshot(t *testing.T) {
	f := cloudValkey(t, "store.snapshots=true")
	f.machineType().DiskBytesPerSec = 50e6
	pl, c := f.candidate(4)
	p := pl.MedianDemand.ShardLoad(pl.Shapes.Of(c.Layout), new(pl.MedianMachine(c.MachineType)))
	equal(t, "copy-on-write", p.ForkShare, store.CopyOnWriteShare(p.DataBytes, 10e3*40e9/50e6, 1000))
}
