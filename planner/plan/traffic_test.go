package plan

import (
	"fmt"
	"slices"
	"testing"

	"headroom/planner/planfile"
)

// trafficFixture has 160,000 reads and 40,000 writes a second in three zones on AWS. A message has an overhead of 60 bytes, and
// Headroom encodes a value of 3,994 bytes in 4,000.
func trafficFixture(t *testing.T, store string, sets ...string) *fixture {
	t.Helper()
	f := newFixture(t, store, "records=10M", "value-size=3994", "redundancy.racks=3").set(sets...)
	f.machineType().Provider = "aws"
	return f
}

// crossZone returns the bytes per second between the zones.
func (f *fixture) crossZone() (replication, clients float64) {
	f.t.Helper()
	d, k := f.medians()
	return d.crossZoneBytes(&d.StatedLoad, &Layout{Nodes: 6, Copies: d.Req.Redundancy.Copies[0], Racks: 3}, k)
}

const strong, inZone = "redundancy.mode=sc", "traffic.read-from=zone"

func TestTheBytesOfAReadBetweenZones(t *testing.T) {
	// remote and checked are the shares of the reads whose value, and whose version check, cross zones.
	f := func(remote, checked float64, store string, sets ...string) {
		t.Helper()
		fix := trafficFixture(t, store, append(sets, "writes=0")...)
		d, _ := fix.medians()
		_, got := fix.crossZone()
		equal(t, fmt.Sprint(store, sets), got, remote*(d.StatedLoad.readBytes+160e3*120)+checked*160e3*(77+60))
	}
	f(2/3., 0, "headroom", strong)
	f(1/3., 1/3., "headroom", strong, inZone)
	f(0, 2/3., "headroom", strong, inZone, "redundancy.replication-factor=3")
	f(2/3., 0, "headroom", strong, inZone, "value-size=200")
	f(1/3., 0, "headroom", inZone, "value-size=200")

	// A gateway checks versions in both modes, but only for whole values. Cluster clients go to the master.
	const redis = "application.protocol=redis-standalone"
	f(1/3., 1/3., "headroom", redis)
	f(1/3., 1/3., "headroom", redis, strong)
	f(2/3., 0, "headroom", redis, "collection-share=1", "observed-read-size=500")
	f(2/3., 0, "headroom", "application.protocol=redis-cluster", strong, inZone)

	// Other stores read in the zone only without strong consistency.
	f(1/3., 0, "aerospike", inZone)
	f(2/3., 0, "aerospike", inZone, strong)
}

func TestTheBytesOfAWriteBetweenZones(t *testing.T) {
	f := func(request, replicated float64, store string, sets ...string) {
		t.Helper()
		replication, clients := trafficFixture(t, store, append([]string{"reads=0"}, sets...)...).crossZone()
		within(t, fmt.Sprint(store, sets, " request"), clients/40e3*3/2-120, request, 0.03)
		within(t, fmt.Sprint(store, sets, " replicated"), replication/40e3-60, replicated, 0.03)
	}
	updates := func(sets ...string) []string { return append(sets, "writes=0", "updates=40k/s") }
	f(4000, 4000, "headroom")
	f(4000, 1000, "headroom", "compression=dictionary", "dictionary-ratio=4")
	f(4000, 4000, "headroom", updates()...) // an update of the only bin
	f(410, 410+48, "headroom", updates("bins=10")...)
	f(30, 30+48, "headroom", updates("observed-write-size=30")...)
	f(30, 906, "headroom", updates("value-size=900", "observed-write-size=30")...)
	f(2030, (4000+60+48)/2, "headroom", "writes=20k/s", "updates=20k/s", "observed-write-size=2030")
	f(1500+120, 1500+48+60, "headroom", updates("deletes=40k/s", "observed-write-size=750")...) // the mean includes the deletes

	f(30, 4042, "aerospike", updates("observed-write-size=30")...)
	f(4042, 4042, "aerospike", "compression=lz4", "compression-ratio=0.25")
}

func TestAVersionCheckCostsAHopOnlyWhereItSavesMoney(t *testing.T) {
	f := func(provider string, isStated bool, wantChecks float64) {
		t.Helper()
		fix := trafficFixture(t, "headroom", strong, inZone)
		fix.machineType().Provider = provider
		d, k := fix.medians()
		d.mayReadFromMasters = !isStated
		l := Layout{Nodes: 6, Copies: 2, Racks: 3}
		equal(t, provider+" cores", d.NodeCPU(l, 1, 2, k).Forwarding, wantChecks*ForwardCPU.P50*k.ReadCPU)

		pl, c := fix.candidate(6)
		s := pl.Shapes.Of(c.Layout)
		opShare, _ := d.BusiestNodeShares(&s.States[planfile.Healthy])
		equal(t, provider+" bytes", d.networkTraffic(s, &s.States[planfile.Healthy], k).forwarded, opShare*wantChecks*(77+60))
	}
	f("aws", false, 160e3/3)
	f("azure", true, 160e3/3)
	f("azure", false, 0)
}

func TestAReplicaReadsItsDeviceToApplyAChange(t *testing.T) {
	f := func(bins string, want float64) {
		t.Helper()
		fix := trafficFixture(t, "headroom", "storage=flash", "reads=0", "writes=0", "updates=1000/s", bins)
		fix.machineType().Devices, fix.machineType().DeviceBytes = 1, 1e12
		d, k := fix.medians()
		equal(t, bins, d.clientDeviceWork(1, 3, k, 0.5).reads, want)
	}
	f("bins=1", 1000)
	f("bins=10", 3000)
}

func TestAnOpenReplicationFactorIncludesAReplicaInEachZone(t *testing.T) {
	f := func(store string, want []int, sets ...string) {
		t.Helper()
		fix := trafficFixture(t, store)
		fix.Requirements = smallRequirements(t)
		fix.set("redundancy.racks=3").set(sets...)
		if got := fix.planner().Req.Redundancy.Copies; !slices.Equal(got, want) {
			t.Errorf("%s with %v tries the replication factors %v, want %v", store, sets, got, want)
		}
	}
	f("headroom", []int{2, 3})
	f("headroom", []int{2}, "redundancy.replication-factor=2")
	f("headroom", []int{2}, "traffic.read-from=master")
	f("headroom", []int{2}, "redundancy.mode=ap")
	f("aerospike", []int{2})
	f("aerospike", []int{2, 3}, inZone)
}
