package plan

import (
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/workloads/expect"
)

func TestAUsageHasTheCapacityAndTheLimitOfItsResource(t *testing.T) {
	f := func(fx *fixture, r planfile.Resource, unit Unit, capacity, limit float64) {
		t.Helper()
		u := fx.planner().Usage(fx.machineType(), planfile.Healthy, r, 1.5)
		expect.Equal(t, r.Key()+": unit", u.Unit, unit)
		equal(t, r.Key()+": capacity", u.Capacity, capacity)
		equal(t, r.Key()+": need", u.Need(), 1.5*capacity*limit)
	}
	flash := flashFixture(t, "limits.device=0.4", "budget-usd-per-hour=2")
	f(flash, planfile.Memory, Bytes, 120e9, 0.8)
	f(flash, planfile.DeviceBytes, Bytes, 400e9, 0.4)
	f(flash, planfile.DeviceIOPS, Share, 1, 0.6)
	f(flash, planfile.DeviceBandwidth, Share, 1, 0.7)
	f(flash, planfile.CPU, Share, 1, 0.5)
	f(flash, planfile.Network, BytesPerSec, 1e9, 0.4)
	f(flash, planfile.Packets, Count, 1e6, 0.4)
	f(flash, planfile.Cost, USDPerMonth, 2*730, 1)
	f(valkeyFixture(t, "store.max-shard-size=30GB"), planfile.ShardSize, Bytes, 30e9, 1)

	flash.machineType().Volume = &catalog.Volume{Bytes: 400e9}
	f(flash, planfile.DeviceBytes, Share, 1, 0.4)
}

func TestTheLimitOfMemoryIsAShareOfTheWholeServer(t *testing.T) {
	f := flashFixture(t)
	equal(t, "limit", f.planner().LimitOf(f.machineType(), planfile.Memory), 96.0/128)
}

func TestAScaledPlannerScalesItsMediansAndItsSamples(t *testing.T) {
	pl := aerospikeFixture(t).planner().scaled(2, 3)
	for _, d := range append(allValues(pl.Samples.Demands), pl.MedianDemand) {
		equal(t, "records", d.Records, 100e6)
		equal(t, "reads", d.Reads, 480e3)
	}
}
