package plan

import (
	"math"
	"testing"

	"headroom/node/cluster"
	"headroom/node/partition"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

// realTable returns the partition table of a layout, and the view that it is for.
func realTable(l Layout) (*partition.Table, *cluster.View) {
	v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: cluster.NodeID(l.Nodes), Inc: 1}}
	for i := l.Nodes; i >= 1; i-- {
		v.Members = append(v.Members, cluster.Member{Node: cluster.NodeID(i), Inc: 1, Rack: cluster.RackID(i%l.Racks + 1)})
	}
	return partition.NewTable(v, l.Copies), v
}

// The share of replicas in another zone than the master's agrees with the node's placement.
func TestCrossZoneReplicaCountMatchesThePartitionTable(t *testing.T) {
	for _, l := range []Layout{
		{Nodes: 12, Copies: 2, Racks: 3},
		{Nodes: 12, Copies: 3, Racks: 3},
		{Nodes: 24, Copies: 3, Racks: 2},
		{Nodes: 24, Copies: 4, Racks: 3},
		{Nodes: 24, Copies: 4, Racks: 2},
		{Nodes: 24, Copies: 5, Racks: 3},
		{Nodes: 24, Copies: 5, Racks: 2},
		{Nodes: 6, Copies: 4, Racks: 3},
	} {
		table, view := realTable(l)
		remote := 0.0
		for p := range cluster.Partitions {
			row := table.Replicas(p)
			for _, m := range row[1:] {
				if view.Members[m].Rack != view.Members[row[0]].Rack {
					remote += 1.0 / cluster.Partitions
				}
			}
		}
		d := Demand{traits: new(store.Traits), trafficFactor: 1, siteDemand: siteDemand{Sites: 1}}
		got := d.BilledTraffic(&trafficLoad{writeBytes: GiB / (planfile.HoursPerMonth * 3600.0)}, l, &Machine{}).Replication
		if math.Abs(got/remote-1) > 0.05 {
			t.Errorf("%+v: %.3f remote replicas, the table has %.3f", l, got, remote)
		}
	}
}

// The saving is that of the node's placement: a read stays in its zone if any replica is there.
func TestBilledCrossZoneReadsMatchThePartitionTable(t *testing.T) {
	for _, l := range []Layout{
		{Nodes: 12, Copies: 1, Racks: 3},
		{Nodes: 12, Copies: 2, Racks: 3},
		{Nodes: 12, Copies: 3, Racks: 3},
		{Nodes: 12, Copies: 3, Racks: 2},
	} {
		table, view := realTable(l)
		want := 1.0
		for p := range cluster.Partitions {
			zones := map[cluster.RackID]bool{}
			for _, m := range table.Replicas(p) {
				zones[view.Members[m].Rack] = true
			}
			want -= float64(len(zones)) / float64(l.Racks) / cluster.Partitions
		}
		const one = GiB / (planfile.HoursPerMonth * 3600.0)
		d := Demand{traits: new(store.Traits), trafficFactor: 1, siteDemand: siteDemand{Sites: 1, ZoneReads: true}}
		if got := d.BilledTraffic(&trafficLoad{opBytes: one, readBytes: one, zoneReadBytes: one}, l, &Machine{}).Clients; math.Abs(got-want) > 0.01 {
			t.Errorf("%+v: %.3f of the reads leave their zone, the table has %.3f", l, got, want)
		}
	}
}

// gibPerMonth converts bytes per second to GiB in a month of 730 hours.
const gibPerMonth = 730 * 3600.0 / (1 << 30)

// checkBill checks each item of the bill of so many nodes, and the totals by which candidates are ranked.
func checkBill(t *testing.T, f *fixture, nodes int, want planfile.Bill) {
	t.Helper()
	pl, c := f.candidate(nodes)
	got := pl.Bill(c)
	equal(t, "Machines", got.Machines, want.Machines)
	equal(t, "Disks", got.Disks, want.Disks)
	equal(t, "Replication", got.Replication, want.Replication)
	equal(t, "Clients", got.Clients, want.Clients)
	equal(t, "XDR", got.XDR, want.XDR)
	equal(t, "Licenses", got.Licenses, want.Licenses)
	total := want.Machines + want.Disks + want.Replication + want.Clients + want.XDR + want.Licenses
	equal(t, "USDPerMonth", got.USDPerMonth, total)
	equal(t, "Total", c.TotalUSDPerHour(), total/730)
	bounded := *c
	bounded.searchProgress = searchProgress{NodesLowerBound: nodes, minDiskPrice: want.Disks / 730 / float64(nodes)}
	least := bounded.billWithNodes(bounded.NodesLowerBound, bounded.minDiskPrice)
	equal(t, "LeastCost", least, total/730)
}

func TestTheBillItemizesMachinesAndTrafficAtAverageLoad(t *testing.T) {
	// The bill is for the average rates without growth. A delete is a message without a record.
	const (
		write   = (40e3*2000 + 45e3*60) * gibPerMonth
		read    = 160e3 * (2000 + 2*60) * gibPerMonth
		clients = read + (40e3*2000+45e3*2*60)*gibPerMonth
	)
	shipped := (40e3*model.XDRCostOf(2000).Bytes + 5e3*model.XDRCostOf(0).Bytes) * gibPerMonth
	on := func(provider string, sets ...string) *fixture {
		f := aerospikeFixture(t, "deletes=5k/s", "peak-factor=3", "growth-per-month=0.1", "horizon-months=2").set(sets...)
		f.machineType().Provider = provider
		return f
	}
	const machines, zones = 6 * 730 * 0.5, "redundancy.racks=3"
	checkBill(t, on("aws"), 6, planfile.Bill{Machines: machines})
	checkBill(t, on("", zones), 6, planfile.Bill{Machines: machines})
	checkBill(t, on("gcp", zones, "xdr.targets=3"), 6,
		planfile.Bill{Machines: machines, Replication: 0.01 * write, Clients: 0.01 * clients * 2 / 3, XDR: 0.02 * 3 * shipped})
	checkBill(t, on("aws", zones, "traffic.read-from=zone"), 6,
		planfile.Bill{Machines: machines, Replication: 0.02 * write, Clients: 0.02 * (clients*2/3 - read/3)})
	checkBill(t, on("aws", "redundancy.racks=2", "redundancy.replication-factor=4"), 6,
		planfile.Bill{Machines: machines, Replication: 0.02 * 2 * write, Clients: 0.02 * clients / 2})

	// Three sites in a chain. The license per TB is for one replica at the horizon: 0.121 TB.
	f := on("aws", zones, "redundancy.replication-factor=3", "redundancy.sites=3", "xdr.targets=1",
		"traffic.cross-zone-usd-per-gb=0.03",
		"traffic.xdr-usd-per-gb=0.07", "license.usd-per-node-month=200", "license.usd-per-tb-month=1000")
	want := planfile.Bill{Machines: 3 * machines, Replication: 0.03 * 3 * 2 * write, Clients: 0.03 * clients * 2 / 3,
		XDR:      0.07 * 2 * shipped,
		Licenses: 18*200 + 121}
	checkBill(t, f, 6, want)
	f.set("license.store=redis").Requirements.Traffic.RacksAreRegions = true
	want.Licenses, want.Replication, want.Clients = 0, 0.07*3*2*write, 0.07*clients*2/3
	checkBill(t, f, 6, want)
}

func TestBudgetLimitsTheWholeBill(t *testing.T) {
	f := aerospikeFixture(t, "budget-usd-per-hour=8", "license.usd-per-node-month=730")
	equal(t, "share of the budget", f.use(4, planfile.Healthy, planfile.Cost), 4*(0.5+1)/8)
	f.machineType().USDPerHour = math.NaN()
	if pl, c := f.candidate(4); pl.Bill(c) != nil {
		t.Error("a machine without a price has a bill")
	}
}
