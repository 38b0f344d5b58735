package plan

import (
	"testing"

	"headroom/planner/planfile"
)

func TestOnlyAStatedHotKeyGetsCreditForTheReadCache(t *testing.T) {
	// iops returns the device load of a node that masters a quarter of the partitions.
	iops := func(store string, sets ...string) float64 {
		fx := newFixture(t, store, "records=50M", "value-size=1952", "storage=flash", "writes=0/s").set(sets...)
		m := fx.machineType()
		m.Devices, m.DeviceBytes, m.ReadIOPS, m.WriteIOPS, m.ReadBytesPerSec, m.WriteBytesPerSec = 2, 200e9, 400e3, 200e3, 2e9, 1e9
		d, k := fx.medians()
		opShare, _ := d.BusiestNodeShares(&Spread{MasterShare: 0.25})
		return d.clientDeviceWork(opShare, 0, k, 0.5).reads / d.FlashReads
	}

	equal(t, "a stated hot key", iops("headroom", "hot-key-share=0.2"), 0.25)
	equal(t, "nothing but a hot key", iops("headroom", "hot-key-share=1"), 0)
	equal(t, "a store without a cache", iops("aerospike", "hot-key-share=0.2"), 0.2+0.8*0.25)
	equal(t, "a skewed load", iops("headroom", "records=3", "zipf=1"), iops("aerospike", "records=3", "zipf=1"))
}

func TestAPlanPaysForTheMemoryOfTheReadCache(t *testing.T) {
	overhead := func(storage string) float64 {
		d, k := newFixture(t, "headroom", "records=50M", "value-size=1952", "storage="+storage).medians()
		d.IndexBytes = 0
		var l Loads
		EvaluateStates(skewedShape(), d, k, &l)
		return l.Utilization[planfile.Healthy][planfile.IndexMemory] * d.UsableMemory(k) * d.Limits.Memory
	}
	equal(t, "additional memory on flash", overhead("flash")-overhead("dram"), 64<<20)
}
