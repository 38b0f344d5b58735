package analysis

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/numeric"
)

// driftLine returns a line in which NaN stands for a missing value.
func driftLine(what string, planned, found float64, over bool, text string) planfile.DriftLine {
	return planfile.DriftLine{Subject: what, Planned: numeric.FiniteOrNil(planned),
		Measured: numeric.FiniteOrNil(found), ExceedsPlan: over, Text: text}
}

// exceededLines returns the names of the lines that exceed the plan.
func exceededLines(lines []planfile.DriftLine) string {
	var names []string
	for _, l := range lines {
		if l.ExceedsPlan {
			names = append(names, l.Subject)
		}
	}
	return strings.Join(names, ", ")
}

// wantLine checks the first line that has the name of want.
func wantLine(t *testing.T, lines []planfile.DriftLine, want planfile.DriftLine) {
	t.Helper()
	i := slices.IndexFunc(lines, func(l planfile.DriftLine) bool { return l.Subject == want.Subject })
	if i < 0 {
		t.Fatalf("%q is missing from %+v", want.Subject, lines)
	}
	wantSame(t, want.Subject, lines[i], want)
}

func TestDriftFromMetricsAloneSaysWhatItHasNotChecked(t *testing.T) {
	p := planRecommending(parse(t, `{version: 1, namespaces: [{name: a, records: 1M}]}`), planfile.Candidate{Nodes: 3, Copies: 2})
	lines, _ := Drift(p, ObservedCluster{Nodes: 3, Members: 3, StatusError: errors.New("404"),
		Namespaces: map[string]ObservedNamespace{"a": {Records: 1.6e6}}})

	wantLine(t, lines, driftLine("a records", 1e6, 0.8e6, false, "800,000 records, 80% of the 1,000,000 planned"))
	wantLine(t, lines, driftLine("findings", math.NaN(), math.NaN(), false,
		"not checked, so a weaker mode, a failed device or a nearly full node may be missed: 404"))
}

func TestDriftFindsALimitThatThePlannedDataWouldNotFit(t *testing.T) {
	// After a failure, the planned data takes half of the memory and a quarter of the devices.
	p := planRecommending(parse(t, `{version: 1, namespaces: [{name: a, records: 1M}, {name: b, records: 1M}]}`),
		planfile.Candidate{Nodes: 4, Copies: 2, States: []planfile.StateLoad{
			{Resources: map[string]*float64{"index_memory": new(0.5), "device_bytes": new(0.25), "cpu": new(1.0)}},
			{Resources: map[string]*float64{"memory": new(0.3), "device_bytes": nil}}}})
	p.MemoryLimits = []float64{800 << 20, 200 << 20}
	p.VerificationBasis = &planfile.VerificationBasis{DeviceBytes: 4000 * mib}

	drift := func(nodes int, a, b, devices float64) []planfile.DriftLine {
		lines, _ := Drift(p, ObservedCluster{Nodes: nodes, Members: nodes, MinDeviceSize: devices * mib,
			Namespaces: map[string]ObservedNamespace{"a": {MinMemoryLimit: a * mib}, "b": {MinMemoryLimit: b * mib}}})
		return lines
	}
	wantSame(t, "unknown limits", exceededLines(drift(4, 0, 0, 0)), "")
	wantSame(t, "sufficient limits", exceededLines(drift(4, 385, 100, 1000)), "")
	wantSame(t, "twice the servers", exceededLines(drift(8, 200, 50, 500)), "")
	wantSame(t, "low limits", exceededLines(drift(4, 375, 100, 900)), "a memory-limit, device size")
	wantLine(t, drift(4, 800, 50, 0), driftLine("b memory-limit", 200*mib, 50*mib, true,
		"50 MiB on the smallest server; the planned data needs 100 MiB, and the plan has 200 MiB"))
}

func TestDriftComparesEachMeasurementWithThePlan(t *testing.T) {
	nan := math.NaN()
	p := planRecommending(parse(t, `{version: 1, namespaces: [{name: a, records: 1M, reads: 10k/s, writes: 2k/s, peak-factor: 2},
		{name: b, records: 3M, reads: 500/s}]}`),
		planfile.Candidate{Nodes: 6, Copies: 2, BytesPerNode: 4000, States: []planfile.StateLoad{
			{State: planfile.NodesLost.Key(), Resources: map[string]*float64{"memory": new(0.9)}},
			{State: planfile.Healthy.Key(), Resources: map[string]*float64{"memory": new(0.8), planfile.IndexMemory.Key(): new(0.1)}}}})
	drift := func(change func(o *ObservedCluster, a *ObservedNamespace)) []planfile.DriftLine {
		t.Helper()
		a := ObservedNamespace{Records: 1.6e6 / 2, ReadsPerSec: 5e3, WritesPerSec: 3e3, MaxNodeBytes: 500}
		o := ObservedCluster{Nodes: 6, Members: 6, DeviceBytes: 1800,
			Namespaces: map[string]ObservedNamespace{"b": {Records: 2.4e6 / 2, MaxNodeBytes: 700}, "empty": {}}}
		change(&o, &a)
		o.Namespaces["a"] = a
		lines, err := Drift(p, o)
		if err != nil {
			t.Fatal(err)
		}
		return lines
	}
	// Half of the planned records take three quarters of the planned bytes.
	const bytes = "3,000 bytes at the fullest server, 75% of the 4,000 planned; the plan has memory at 80% of its limit, this is 60%"
	wantSame(t, "lines", drift(func(*ObservedCluster, *ObservedNamespace) {}), []planfile.DriftLine{
		driftLine("nodes", 6, 6, false, "6 planned, 6 in the cluster"),
		driftLine("a records", 1e6, 1.6e6/2, false, "800,000 records, 80% of the 1,000,000 planned"),
		driftLine("a reads", 2*10e3, 5e3, false, "5,000 reads a second at the peak, 25% of the 20,000 planned"),
		driftLine("a writes", 2*2e3, 3e3, false, "3,000 writes a second at the peak, 75% of the 4,000 planned"),
		driftLine("b records", 3e6, 2.4e6/2, false, "1,200,000 records, 40% of the 3,000,000 planned"),
		driftLine("b reads", 500, 0, false, "0 reads a second at the peak, 0% of the 500 planned"),
		driftLine("b writes", 0, 0, false, "0 writes a second at the peak, none planned"),
		driftLine("bytes per node", 4000, 500+700+1800, false, bytes+"; a record takes 1.5 times the planned bytes")})

	for factor, want := range map[float64]string{1.049: "", 1.051: "a records, a reads, a writes, bytes per node"} {
		wantSame(t, "lines over the plan", exceededLines(drift(func(o *ObservedCluster, a *ObservedNamespace) {
			*a, o.DeviceBytes = ObservedNamespace{Records: factor * 1e6, ReadsPerSec: factor * 20e3, WritesPerSec: factor * 4e3},
				factor*4000-700
		})), want)
	}
	for factor, want := range map[float64]bool{0.94: true, 0.96: false, 1.04: false, 1.06: true} {
		lines := drift(func(o *ObservedCluster, _ *ObservedNamespace) { o.DeviceBytes = factor*2000 - 1200 })
		wantSame(t, "a remark on the size of a record", strings.Contains(lines[len(lines)-1].Text, "a record takes"), want)
	}

	lines := drift(func(o *ObservedCluster, a *ObservedNamespace) {
		o.Nodes, a.UnavailablePartitions, a.MigratingPartitions, o.Namespaces = 7, 1, 1, map[string]ObservedNamespace{"c": {Records: 1}}
		a.RejectingNodes = 1
	})
	wantLine(t, lines, driftLine("nodes", 6, 6, true,
		"6 planned, 6 in the cluster, but 7 nodes run: some have not joined, or the network is partitioned"))
	wantLine(t, lines, driftLine("a unavailable", 0, 1, true, "1 partitions have no complete replica"))
	wantLine(t, lines, driftLine("a migrating", 0, 1, false,
		"1 partitions are being migrated, so the results per server are temporary"))
	wantLine(t, lines, driftLine("b", nan, nan, true, `the cluster has no namespace "b"`))
	wantLine(t, lines, driftLine("c", nan, 1, true, `namespace "c" is not in the plan and holds records`))
	wantSame(t, "lines over the plan", exceededLines(lines), "nodes, a unavailable, a rejected writes, b, c")
	wantLine(t, drift(func(o *ObservedCluster, _ *ObservedNamespace) { o.Nodes, o.Members = 5, 5 }),
		driftLine("nodes", 6, 5, true, "6 planned, 5 in the cluster"))
	wantLine(t, drift(func(o *ObservedCluster, _ *ObservedNamespace) { o.Quiesced = 1 }),
		driftLine("nodes", 6, 5, true, "6 planned, 6 in the cluster, 1 of them quiesced"))
	wantLine(t, drift(func(o *ObservedCluster, _ *ObservedNamespace) {
		o.Findings = []requirements.Finding{{Cause: "nearly-full", Text: "writes will stop", Remedy: "add a node"}}
	}), driftLine("nearly-full", nan, nan, true, "writes will stop; next: add a node"))
	if _, err := Drift(&planfile.Plan{}, ObservedCluster{}); err == nil {
		t.Error("a plan without a recommendation was compared")
	}
}

func TestTotalsAddUpNamespacesAtTheHorizon(t *testing.T) {
	p := model.Exact
	r := &requirements.Requirements{HorizonMonths: 2, Namespaces: []requirements.Namespace{
		{Records: p(1000), Reads: p(70), Writes: p(11), Updates: p(13), Deletes: p(17), Growth: p(0.5)},
		{InsertRate: p(5), TTL: p(60), Reads: p(19)}}}
	records, reads, writes := totalDemand(r, func(*requirements.Namespace) float64 { return 3 })
	wantSame(t, "records, reads and writes", []float64{records, reads, writes},
		[]float64{2.25*1000 + 5*60, 3 * (2.25*70 + 19), 3 * (2.25*(11+13+17) + 5)})
}

type today = requirements.CurrentCluster

const hour = 3600

// threeShards returns a plan, the observed requirements of a cluster within it, and a function that
// compares the two after a change to the measurements.
func threeShards(t *testing.T) (p *planfile.Plan, seen *requirements.Requirements, drift func(func(*today)) []planfile.DriftLine) {
	// A process is planned with 189 MiB of keys, a backlog of 10 MiB and 1 MiB of its own.
	p = planRecommending(smallWith(t, "peak-factor=2", "limits.cpu=0.6"), planfile.Candidate{Nodes: 6,
		Sharding: &planfile.Sharding{Shards: 3, Replicas: 1, Keys: 400e3, DataBytes: 189 * mib, BacklogBytes: 10 * mib,
			MaxMemory: 250 * mib}})
	p.Requirements.Targets.HitRatio = 0.8
	seen = smallWith(t, "records=900k", "reads=15k/s", "writes=500/s", "peak-factor=7")
	drift = func(change func(*today)) []planfile.DriftLine {
		seen.CurrentCluster = today{Servers: 7, Shards: 4, Copies: 3, Processes: 2, Memory: 1000 * mib, Resident: 180 * mib, CPUUsed: 0.3,
			DataUsed: 150 * mib, DataLimit: 300 * mib, DataGrowth: model.Estimate{P10: 5 * mib, P50: 6 * mib, P90: 10 * mib},
			WatchedSeconds: 16, Hits: 90, Misses: 10}
		change(&seen.CurrentCluster)
		return ShardDrift(openStore(t, "valkey"), p, seen, 2*hour).Lines
	}
	return p, seen, drift
}

func TestShardDriftComparesEachMeasurementWithThePlan(t *testing.T) {
	nan := math.NaN()
	_, _, drift := threeShards(t)
	wantSame(t, "lines", drift(func(*today) {}), []planfile.DriftLine{
		driftLine("nodes", 6, 7, false, "6 planned, 7 in the cluster"),
		driftLine("shards", 3, 4, false, "3 planned, 4 in the cluster"),
		driftLine("replicas per shard", 1, 2, false, "1 planned, 2 in the cluster"),
		driftLine("keys", 3*400e3, 900e3, false, "900,000 keys, 75% of the 1,200,000 planned"),
		driftLine("reads", 2*10e3, 15e3, false, "15,000 reads a second, 75% of the 20,000 planned"),
		driftLine("writes", 2*1e3, 500, false, "500 writes a second, 25% of the 2,000 planned"),
		driftLine("CPU", 0.6, 0.3, false, "the busiest process uses 30% of a core; the limit is 60%"),
		driftLine("hit ratio", 0.8, 0.9, false, "90.0%; the target is 80.0%"),
		driftLine("bytes per shard", 200*mib, 150*mib, false, "150 MiB in the fullest process, 75% of the 200 MiB planned"),
		driftLine("maxmemory", 250*mib, 300*mib, false, "300 MiB, of which 50% is used"),
		driftLine("resident memory", 1000*mib/2, 180*mib, false, "180 MiB of the 500 MiB that a process has"),
		driftLine("time until full", 2*hour, 15*hour, false, "15 h to 30 h, if the growth of the last 16 s continues")})

	line := func(want planfile.DriftLine, change func(*today)) {
		t.Helper()
		wantLine(t, drift(change), want)
	}
	line(driftLine("shards", 3, 1, true, "3 planned, 1 in the cluster"), func(d *today) { d.Shards = 0 })
	line(driftLine("replicas per shard", 1, 0, true, "1 planned, 0 in the cluster"), func(d *today) { d.Copies = 0 })
	line(driftLine("rejected writes", 0, 0.5, true, "0.5 a second"), func(d *today) { d.RejectedWrites = 0.5 })
	line(driftLine("fault", nan, nan, true, "server-down"), func(d *today) { d.Faults = append(d.Faults, requirements.ServerDown) })
	line(driftLine("hit ratio", 0.8, nan, false, "not measured"), func(d *today) { d.Hits, d.Misses = 0, 0 })
	line(driftLine("bytes per shard", 189*mib, nan, false, "not measured"), func(d *today) { d.DataUsed = 0 })
	line(driftLine("bytes per shard", 190*mib, 150*mib, false, "150 MiB in the fullest process, 79% of the 190 MiB planned"),
		func(d *today) { d.Copies = 1 })
	line(driftLine("maxmemory", 250*mib, nan, false, "not set; the plan has 250 MiB"), func(d *today) { d.DataLimit = 0 })
	line(driftLine("maxmemory", 250*mib, 190*mib, true, "190 MiB, less than the planned data and its replication backlog of 10 MiB"),
		func(d *today) { d.DataLimit = 190 * mib })
	line(driftLine("resident memory", 1000*mib, 180*mib, false, "180 MiB of the 1000 MiB that a process has"),
		func(d *today) { d.Processes = 0 })
	line(driftLine("time until full", 2*hour, 150/10*hour, false, "15 h to 30 h, if the growth of the last 10 min continues"),
		func(d *today) { d.WatchedSeconds = 600 })
	line(driftLine("time until full", 2*hour, 0, true, "full now"), func(d *today) { d.DataUsed = d.DataLimit })
	line(driftLine("time until full", 2*hour, nan, false, "no lasting growth was seen in 16 s"),
		func(d *today) { d.DataGrowth.P10 = 0 })
	line(driftLine("time until full", 2*hour, nan, false, "not measured"), func(d *today) { d.DataLimit, d.Memory = 0, 0 })
	for what, aspect := range map[string]requirements.UnknownAspect{"rejected writes": requirements.UnknownRejections,
		"rates": requirements.UnknownRates, "CPU": requirements.UnknownCPU} {
		line(driftLine(what, nan, nan, false, "not measured"), func(d *today) { d.UnknownAspects = append(d.UnknownAspects, aspect) })
	}
}

func TestShardDriftAtEachThreshold(t *testing.T) {
	p, seen, drift := threeShards(t)
	over := func(want string, change func(*today)) {
		t.Helper()
		wantSame(t, "lines over the plan", exceededLines(drift(change)), want)
	}
	over("", func(d *today) { d.Servers, d.Shards, d.Copies, d.CPUUsed = 6, 3, 2, 0.6 })
	over("nodes, shards, replicas per shard, CPU", func(d *today) { d.Servers, d.Shards, d.Copies, d.CPUUsed = 5, 2, 1, 0.61 })
	// 1,600 lookups have a standard error of 0.4 / 40, and three of them are tolerated.
	over("", func(d *today) { d.Hits, d.Misses = 77.1, 22.9 })
	over("hit ratio", func(d *today) { d.Hits, d.Misses = 76.9, 23.1 })
	// The limit is 5% above the plan, plus the buffers and 4 MiB.
	over("", func(d *today) { d.DataUsed, d.Buffers = (210+20+3.9)*mib, 20*mib })
	over("bytes per shard", func(d *today) { d.DataUsed, d.Buffers = (210+20+4.1)*mib, 20*mib })
	over("", func(d *today) { d.DataUsed, d.Buffers, d.Resident = 269*mib, 99*mib, 449*mib })
	over("maxmemory, resident memory", func(d *today) { d.DataUsed, d.Buffers, d.Resident = 271*mib, 99*mib, 451*mib })
	over("", func(d *today) { d.DataLimit = 191 * mib }) // 200 / 1.05 is 190.5
	over("", func(d *today) { d.DataGrowth.P90, d.WatchedSeconds = 75*mib, 600 })
	over("time until full", func(d *today) { d.DataGrowth.P90, d.WatchedSeconds = 76*mib, 600 })
	over("time until full", func(d *today) { d.DataGrowth.P90 = 76 * mib }) // however short the interval

	// A full server exceeds the plan, unless it is planned and configured to evict any key.
	*seen = *smallWith(t, "records=2M", "reads=22k/s", "writes=2200/s")
	const load, all = "reads, writes", "keys, reads, writes, bytes per shard, maxmemory, time until full"
	full := func(d *today) { d.DataUsed = d.DataLimit }
	seen.Store.EvictionPolicy = "allkeys-lru"
	over(all, full)
	p.Requirements.Store.EvictionPolicy = "allkeys-lru"
	over(load, full)
	over("rejected writes, "+all, func(d *today) { d.DataUsed, d.RejectedWrites = d.DataLimit, 1 })
	over("keys, "+load, func(d *today) { d.DataLimit = 0 })
	seen.Store.EvictionPolicy = ""
	over(all, full)
}

func TestDriftCountsAWitnessApartFromTheServers(t *testing.T) {
	p := planRecommending(parse(t, `{version: 1, namespaces: [{name: a, records: 1M}]}`), planfile.Candidate{Nodes: 2, Copies: 2, Witnesses: 1})
	f := func(want string, o ObservedCluster) {
		t.Helper()
		o.Members, o.Namespaces = o.Nodes, map[string]ObservedNamespace{"a": {}}
		lines, _ := Drift(p, o)
		wantSame(t, "the exceeded lines", exceededLines(lines), want)
	}
	f("", ObservedCluster{Nodes: 3, Witnesses: 1})
	f("nodes", ObservedCluster{Nodes: 2, Witnesses: 1})
	f("witnesses", ObservedCluster{Nodes: 2})
	f("", ObservedCluster{Nodes: 3, StatusError: errors.New("404")})
	f("nodes", ObservedCluster{Nodes: 2, StatusError: errors.New("404")})
}
