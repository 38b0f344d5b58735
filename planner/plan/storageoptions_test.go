package plan

import (
	"math"
	"slices"
	"strings"
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

func TestCompressionSavesSpaceAndCostsCPU(t *testing.T) {
	sets := []string{"compression=lz4", "compression-ratio=0.25"}
	plain, k := flashFixture(t).medians()
	d, _ := flashFixture(t, sets...).medians()
	equal(t, "bytes on devices", d.FlashStoredBytes, 25e9)
	equal(t, "bytes written", d.FlashWriteBytesPerSec, 40e3*500)
	equal(t, "bytes sent", d.ReadBytes, plain.ReadBytes)
	l := Layout{Nodes: 4, Copies: 2}
	equal(t, "cores", d.NodeCPU(l, 0.25, 0.5, k).Data-plain.NodeCPU(l, 0.25, 0.5, k).Data, 40e3*2000/2000e6+20e3*2000/350e6)
	d, _ = aerospikeFixture(t, sets...).medians()
	equal(t, "bytes in memory", d.MemoryBytes, 25e9)
	d, _ = aerospikeFixture(t, sets...).set("compression-ratio=0.001").medians()
	equal(t, "bytes of empty records", d.MemoryBytes, 50e6*48)
}

func TestADictionaryShrinksOnlyTheStoredBodies(t *testing.T) {
	for _, storage := range []string{"storage=dram", "storage=flash"} {
		medians := func(sets ...string) (*Demand, *Machine) {
			return newFixture(t, "headroom", append(sets, storage, "records=1M", "value-size=1017B", "bins=1", "bin-name-bytes=2",
				"key-bytes=0", "reads=8k/s", "writes=2k/s")...).medians() // the body has 1,024 bytes
		}
		plain, k := medians()
		d, _ := medians("compression=dictionary", "dictionary-ratio=4")
		equal(t, "index", d.IndexBytes, plain.IndexBytes)
		equal(t, "bytes sent", d.ReadBytes+d.BodyBytes, plain.ReadBytes+plain.BodyBytes)
		if want := map[bool]float64{false: 256e6,
			true: 320e6}[d.FlashStoredBytes > 0]; math.Abs((d.MemoryBytes+d.FlashStoredBytes)/want-1) > 0.001 {
			t.Errorf("%s: %.0f bytes are stored, want %.0f", storage, d.MemoryBytes+d.FlashStoredBytes, want)
		}
		cost, l := d.Store.(store.Compressor).CompressionCPU(requirements.DictionaryCompression), Layout{Nodes: 4, Copies: 2}
		// The node expands 2,000 reads and 500 replica writes, which arrive with a quarter of their bytes.
		equal(t, "cores", d.NodeCPU(l, 0.25, 0.5, k).Data-plain.NodeCPU(l, 0.25, 0.5, k).Data,
			1024*(2500*cost.Read+1000*cost.Write)-500*768*k.replicaByteCPU)
		equal(t, "ns per migrated byte", 1e9*(CPUPerMigratedByte(d, k)-CPUPerMigratedByte(plain, k)), 1e9*(cost.Read+cost.Write))
		unused, _ := medians("dictionary-ratio=4")
		equal(t, "bytes with only a ratio", unused.MemoryBytes+unused.FlashStoredBytes, plain.MemoryBytes+plain.FlashStoredBytes)
	}
}

func TestOtherStoresGainNothingFromADictionary(t *testing.T) {
	for _, name := range []string{"aerospike", "valkey"} {
		planner := func(sets ...string) *Planner {
			f := newFixture(t, name, sets...)
			f.Store, f.Requirements.PlannerChoices.DictionaryCompression = model.StoreID{Name: name}, true
			return f.planner()
		}
		plain, observed, stated := planner(), planner("dictionary-ratio=4"), planner("dictionary-ratio=4", "compression=dictionary")
		equal(t, name+" with a ratio", observed.MedianDemand.MemoryBytes, plain.MedianDemand.MemoryBytes)
		equal(t, name+" with compression", stated.MedianDemand.MemoryBytes, plain.MedianDemand.MemoryBytes)
		if n := len(plain.Req.Warnings); len(observed.Req.Warnings) != n || len(stated.Req.Warnings) != n+1 {
			t.Errorf("%s: want a warning for the setting only, got %q and %q", name, observed.Req.Warnings, stated.Req.Warnings)
		}
	}
}

func TestFlashIndexTradesMemoryForDevices(t *testing.T) {
	const sprigs = 512 * 4096 // 50 million records need 382 in each partition
	const space = sprigs * 4096 / 0.8 * 1.02
	plain, k := flashFixture(t).medians()
	f := flashFixture(t, "index=flash")
	d, _ := f.medians()
	equal(t, "memory", d.IndexBytes, sprigs*13)
	equal(t, "device space", deviceFill(0.5, d, k), (50e9/0.5+space/2)/400e9)
	equal(t, "fill", d.recordFill(0.5, k), 50e9/(400e9-space/2))
	// The node serves 40,000 reads and applies 20,000 writes, which defragmentation doubles.
	before := plain.ClientDeviceUse(0.25, 0.5, k, 0.5)[0]
	after := d.ClientDeviceUse(0.25, 0.5, k, 0.5)[0]
	equal(t, "IOPS", after-before, ((40e3+3*20e3)/400e3+2*20e3/200e3)/0.6)
	scaled := d.Scaled(2, 3)
	tripled := scaled.ClientDeviceUse(0.25, 0.5, k, 0.5)[0]
	equal(t, "scaled IOPS", tripled, 3*after)
	equal(t, "scaled space", scaled.FlashIndex, 2*space)

	pl, c := f.candidate(4)
	remote := *c.MachineType
	remote.Volume = &catalog.Volume{}
	if got := pl.RejectionReason(&remote, c.Layout).Rule; got != planfile.RuleNoDevice {
		t.Errorf("the rule for a network disk is %q", got)
	}
}

func TestOtherStoresWarnOfStorageOptions(t *testing.T) {
	for _, name := range []string{"headroom", "valkey"} {
		plain := newFixture(t, name, "storage=flash").planner().MedianDemand
		f := newFixture(t, name, "storage=flash", "index=flash", "compression=zstd", "compression-ratio=0.5")
		f.Store = model.StoreID{Name: name}
		pl := f.planner()
		equal(t, name, pl.MedianDemand.IndexBytes+pl.MedianDemand.MemoryBytes+pl.MedianDemand.FlashStoredBytes,
			plain.IndexBytes+plain.MemoryBytes+plain.FlashStoredBytes)
		const want = "setting index=flash, compression=zstd, compression-ratio=0.5 has no effect"
		if !slices.ContainsFunc(pl.Req.Warnings, func(w string) bool { return strings.Contains(w, want) }) {
			t.Errorf("%s warns only of %q", name, pl.Req.Warnings)
		}
	}
}
