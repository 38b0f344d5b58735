package observe

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

func TestGrowthFollowsTheKeysIfTheMemoryIsTooNoisy(t *testing.T) {
	f := func(bytesPerSec, keysPerSec, bytesPerKey float64, want model.Estimate) {
		t.Helper()
		var series []timedSnapshot
		for s := -8.0; s <= 0; s++ {
			g := Gauges{UsedBytes: 9e9, DataBytes: 1e4*bytesPerKey + bytesPerSec*s, Keys: 1e4 + keysPerSec*s, ExpiringKeys: 500 + 2*s}
			series = append(series, timedSnapshot{at: time.Unix(int64(s), 0), Snapshot: Snapshot{Gauges: g}})
		}
		g := growthOf(series, 0)
		expect.EqualSixDigits(t, "bytes", g.Bytes, want)
		expect.EqualSixDigits(t, "keys", []float64{g.keys, g.expiringKeys}, []float64{math.Floor(keysPerSec), 2})
	}
	const noise = 65536 / 8
	f(10e3, 4, 100, model.NewEstimate(7500, 10e3, 13500))
	f(0, 4, 100, model.NewEstimate(0.75*400/2, 400, noise))
	f(0, 4, 2000, model.NewEstimate(0.75*8000/2, 8000, 1.35*8000))
	f(0, 4, 2100, model.NewEstimate(0, 0, noise))    // keys of the mean size would show in the memory
	f(0, 0.625, 100, model.NewEstimate(0, 0, noise)) // five keys are no trend
}

func TestRatesAndGaugesOfEachProcess(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		reads, seen, began := Counter{"a", ClassRead, ""}, &Observation{Namespaces: []Namespace{{Name: "a"}}}, time.Now()
		w := Watcher{ListServers: func() []string { return []string{"1", "22"} }, ReadServer: func(name string) (Snapshot, error) {
			s, n := time.Since(began).Seconds(), float64(len(name))
			return Snapshot{Counts{reads: n * s * s, {"a", ClassUpdate, ""}: 3 * s, {"a", ClassRemove, ""}: 5 * s},
				Gauges{UsedBytes: 100 - math.Abs(s-4), BufferBytes: 50 - s, UsedCores: s, BusyWaits: s == 2}}, nil
		}}
		if err := w.Watch(t.Context(), 10*time.Second, seen); err != nil {
			t.Fatal(err)
		}
		// The last five seconds have 3 * (100 - 25) / 5 reads/s.
		l, p := seen.Namespaces[0].Load, w.Processes()[1]
		expect.EqualSixDigits(t, "load", []float64{l.Reads, l.Writes, l.Updates, l.Deletes, l.PeakFactor,
			seen.CurrentCluster.WatchedSeconds, w.Totals()[reads]},
			[]float64{30, 0, 6, 10, (45 + 16.0) / (30 + 16), 10, 300})
		expect.EqualSixDigits(t, "process", []float64{p.Rates[reads], p.UsedBytes, p.PeakBytes, p.BufferBytes, p.UsedCores},
			[]float64{20, 94, 100, 50, 5})
		expect.Equal(t, "spins", p.BusyWaits, true)
	})
}

func TestTodayDescribesTheWorstProcess(t *testing.T) {
	list := []Process{
		{Gauges: Gauges{Host: "a", UsedBytes: 900, LimitBytes: 2000, ResidentBytes: 50e6,
			FragmentationBytes: 1, BufferBytes: 70, ForkSeconds: 3},
			Rates: Counts{CPUTime: 0.9, ActiveCPUTime: 0.1, BytesReceived: 800, BytesSent: 10, Hits: 30, Misses: 4, Evictions: 1}},
		{Gauges: Gauges{Host: "a", UsedBytes: 600, LimitBytes: 1000, PeakBytes: 1500, ResidentBytes: 90e6,
			FragmentationBytes: 7e6, ScriptBytes: 1 << 20,
			ForkCopiedBytes: 40, BusyWaits: true},
			Rates: Counts{CPUTime: 1, ActiveCPUTime: 0.5, BytesSent: 700, Hits: 50, Misses: 2, Rejections: 6, RefusedConns: 0.1}},
		{Gauges: Gauges{Host: "b", UsedBytes: 990, LimitBytes: 1000, IsReplica: true, ResidentBytes: 60e6, UsedCores: 0.2},
			Rates: Counts{BytesSent: 0}},
	}
	s := &Observation{}
	s.RecordProcesses(list, &Namespace{})
	d := &s.CurrentCluster
	expect.EqualSixDigits(t, "memory", []float64{d.DataUsed, d.DataLimit, d.DataPeak, d.Resident, d.Fragmentation, d.ScriptMemory,
		d.Buffers, d.ForkCopiedBytes, d.ForkTime},
		[]float64{600, 1000, 1000, 90e6, 7e6, 1 << 20, 70, 40, 3})
	expect.EqualSixDigits(t, "activity", []float64{d.CPUUsed, d.NetworkUsed, d.Hits, d.Misses, d.Evictions, d.RejectedWrites,
		float64(d.Processes)},
		[]float64{0.9, 800, 80, 6, 1, 6, 2})
	expect.Equal(t, "unknown", fmt.Sprint(d.UnknownAspects), fmt.Sprint([]requirements.UnknownAspect{requirements.UnknownGrowth}))
	expect.Equal(t, "faults", slices.Contains(d.Faults, requirements.WritesStopped) && slices.Contains(d.Faults,
		requirements.ConnectionsRejected), true)

	for _, c := range [][3]float64{{150 << 20, 64 << 20, 0}, {150 << 20, 65 << 20, 1}, {300 << 20, 100 << 20, 0},
		{300 << 20, 101 << 20, 1}} {
		s := &Observation{}
		s.recordResidentMemory([]Process{{Gauges: Gauges{ResidentBytes: c[0], FragmentationBytes: c[1]}}})
		expect.Equal(t, fmt.Sprint("warnings of fragmentation at ", c), len(s.Warnings), int(c[2]))
	}
}

func TestACacheIsFullFromNineTenthsOfItsLimit(t *testing.T) {
	for _, c := range []struct {
		policy               string
		used, expiring       float64
		evictions, rejection float64
		want                 bool
	}{
		{"allkeys-lru", 900, 0, 0, 0, true}, {"allkeys-lru", 899, 0, 0, 0, false}, {"allkeys-lru", 10, 0, 1, 0, true},
		{"allkeys-lru", 900, 0, 1, 1, false}, {"volatile-lru", 900, 0.1, 0, 0, true}, {"volatile-lru", 900, 0, 0, 0, false},
		{"", 900, 1, 1, 0, false},
	} {
		s := &Observation{Settings: requirements.Store{EvictionPolicy: c.policy}}
		p := Process{Gauges: Gauges{UsedBytes: c.used, LimitBytes: 1000, HasEvicted: true},
			Rates: Counts{Evictions: c.evictions, Rejections: c.rejection}}
		s.RecordProcesses([]Process{p}, &Namespace{ExpiringShare: c.expiring})
		expect.Equal(t, fmt.Sprintf("evicting with %+v", c), s.CurrentCluster.Evicting, c.want)
	}
}

// growingProcess returns a process that gains 10 keys with a TTL a second.
func growingProcess(used, limit, bytesPerSec float64) Process {
	return Process{Gauges: Gauges{UsedBytes: used, LimitBytes: limit, Keys: 9000, ExpiringKeys: 1100}, Rates: Counts{},
		Growth: growthRates{Known: true, Bytes: model.NewEstimate(0.5, 1, 1.5).Times(bytesPerSec), keys: 10, expiringKeys: 10}}
}

func TestGrowthIsThatOfTheProcessThatFillsFirst(t *testing.T) {
	// The second process has four times the free memory, so its 2,000 bytes/s count as 500.
	s := &Observation{}
	s.RecordProcesses([]Process{growingProcess(9e6, 10e6, 400), growingProcess(6e6, 10e6, 2000)}, &Namespace{longestTTL: 100})
	expect.EqualSixDigits(t, "growth per hour", s.CurrentCluster.DataGrowth, model.NewEstimate(250, 500, 750).Times(3600))
	expect.EqualSixDigits(t, "ceiling", s.CurrentCluster.GrowthCeilingBytes, 9e6+750*100)

	f := func(expiringPerSec, expiredPerSec, want float64) {
		t.Helper()
		p := growingProcess(1, 0, 2000)
		p.Growth.expiringKeys, p.Rates[Expirations] = expiringPerSec, expiredPerSec
		bytes, ends := p.growthUntilExpiry(100, &Namespace{})
		expect.Equal(t, "bytes until the growth ends", fmt.Sprint(bytes, ends), fmt.Sprint(want, want > 0))
	}
	f(9, 0, 1000*200)
	f(8.9, 0, 0)
	f(10, 5, (1500-1100)*200) // 15 new keys a second live for 100 s
	f(10, 1, 1000*200)
	f(10, 50, 1000*200)
}

func TestAPeakIsPlannedForFromATenthAndSixteenMiB(t *testing.T) {
	const mib = 1 << 20
	f := func(policy string, p Process, memory, want float64) {
		t.Helper()
		s, ns := &Observation{Settings: requirements.Store{EvictionPolicy: policy}}, &Namespace{MemoryBytes: memory, typicalTTL: 100}
		s.recordDataPeak([]Process{p, p}, ns)
		expect.EqualSixDigits(t, "peak factor", ns.DataPeakFactor.Value, want)
	}
	past := func(used, peak float64) Process {
		return Process{Gauges: Gauges{UsedBytes: used * mib, PeakBytes: peak * mib}}
	}
	f("", past(32, 40), 0, 1.25)
	f("", past(32, 39.9), 0, 0)
	f("", past(200, 220.5), 82*mib, 1.5)
	f("", past(200, 219.5), 0, 0)
	f("", growingProcess(100*mib, 125*mib, mib), 0, 2)
	f("allkeys-lru", growingProcess(100*mib, 125*mib, mib), 0, 1.25) // a cache stops at its limit
}

func TestShapeAndTTLOfAWeightedSample(t *testing.T) {
	s := Sample{{Weight: 30, ValueBytes: 100, NumBins: 2, BinNameBytes: 8, SetNameBytes: 4, KeyBytes: 10, TTL: 50, Kind: "a"},
		{Weight: 10, ValueBytes: 1000, NumBins: 10, BinNameBytes: 56, SetNameBytes: 12, KeyBytes: 30, TTL: 700, Kind: "b"},
		{Weight: 10, TTL: NeverExpires, SizeUnknown: true},
		{Weight: 50, TTL: UnknownTTL, SizeUnknown: true}}
	ns := &Namespace{Records: SourcedValue{Value: 400}}
	s.SetSizesAndTTL(ns, "sample")
	expect.EqualSixDigits(t, "shape", []float64{ns.Bins.Value, ns.BinNameBytes.Value, ns.SetBytes.Value,
		ns.KeyBytes.Value}, []float64{4, 5, 6, 15})
	expect.EqualSixDigits(t, "TTL", []float64{ns.ExpiringShare, ns.longestTTL, ns.typicalTTL, ns.TTL.Value},
		[]float64{0.8, 700, 100, 0})
	expect.EqualSixDigits(t, "sizes", ns.Sizes, []requirements.SizeShare{{Bytes: 100, Share: 0.75}, {Bytes: 1000, Share: 0.25}})
	observetest.WantText(t, ns.SizesSource+strings.Join(ns.Notes, ""), "325 bytes on average",
		"80 % of the records expire: half of them within 50s", "a 30 %, b 10 %")
	for lasting, ttl := range map[float64]float64{1: 90, 1.1: 0} { // 99 % count as all
		ns := &Namespace{}
		Sample{{Weight: 49.5, TTL: 90}, {Weight: 49.5, TTL: 30}, {Weight: lasting}}.setTTL(ns)
		expect.EqualSixDigits(t, "TTL and typical TTL", []float64{ns.TTL.Value, ns.typicalTTL}, []float64{ttl, 60})
	}
}

func TestSizeClassesAndLargeValues(t *testing.T) {
	// Twelve classes from 1 to 4,096 bytes each span a factor of two. No class is narrower than 2 %.
	expect.EqualSixDigits(t, "wide", Sample{{Weight: 1, ValueBytes: 4096}, {Weight: 3, ValueBytes: 100}, {Weight: 1, ValueBytes: 200},
		{Weight: 2, ValueBytes: 201}, {Weight: 1}}.sizeClasses(),
		[]requirements.SizeShare{{Bytes: 1, Share: 0.125}, {Bytes: 125, Share: 0.5},
			{Bytes: 201, Share: 0.25}, {Bytes: 4096, Share: 0.125}})
	expect.EqualSixDigits(t, "narrow", Sample{{Weight: 1, ValueBytes: 1000}, {Weight: 1, ValueBytes: 1020},
		{Weight: 2, ValueBytes: 1021}}.sizeClasses(),
		[]requirements.SizeShare{{Bytes: 1010, Share: 0.5}, {Bytes: 1021, Share: 0.5}})

	const limit = 8<<20 + 64<<10 - 1024 - 3*(5+4) - 20 - 7
	ns := &Namespace{Records: SourcedValue{Value: 100}, Bins: SourcedValue{Value: 3}, BinNameBytes: SourcedValue{Value: 5},
		KeyBytes: SourcedValue{Value: 20}, SetBytes: SourcedValue{Value: 7}}
	s := Sample{{Weight: 94, ValueBytes: limit}, {Weight: 2, ValueBytes: limit + 2}, {Weight: 4, ValueBytes: 10e6}}
	s.splitLargeValues(ns) // into pieces of at most 512 KiB
	expect.EqualSixDigits(t, "records and pieces", []float64{ns.Records.Value, s[0].Weight, s[1].Weight, s[2].Weight, s[2].ValueBytes},
		[]float64{208, 94, 2 * 17, 4 * 20, 500e3})
}

func TestASampleIsFittedToTheServersTotal(t *testing.T) {
	f := func(s Sample, t0 ServerTotal, complete bool, warnings int, want ...float64) {
		t.Helper()
		var r Remarks
		var got []float64
		for _, it := range slices.Clone(s).Reconcile(t0, complete, &r) {
			got = append(got, it.Weight, it.ValueBytes)
		}
		expect.EqualSixDigits(t, fmt.Sprintf("weights and values for %+v", t0), got, want)
		expect.Equal(t, "warnings", len(r.Warnings), warnings)
	}
	even := Sample{{Weight: 9000, ValueBytes: 80, StoredBytes: 100}} // 900,000 bytes
	f(even, ServerTotal{}, false, 1, 9000, 80)
	f(even, ServerTotal{Bytes: 1e6}, false, 0, 9000, 80+100.0/9)
	f(even, ServerTotal{Bytes: 1e6, SlackBytes: 1}, false, 0, 9000, 80)
	f(even, ServerTotal{Bytes: 1.8e6, SlackBytes: 0.9e6}, false, 0, 9000, 80)
	f(even, ServerTotal{Bytes: 1.001e6, SlackBytes: 1}, true, 1, 9000, 80)
	f(even, ServerTotal{Bytes: 1.8e6}, true, 1, 9000, 180)
	f(even, ServerTotal{Bytes: 450e3}, false, 1, 9000, 30)
	f(even, ServerTotal{Bytes: 450e3, SlackBytes: 1}, true, 1, 9000, 40)
	f(even, ServerTotal{Bytes: 90e3}, false, 1, 9000, 8) // less than the overhead alone
	f(even, ServerTotal{Bytes: 900e3 + 1<<20}, false, 1, 8996, 80, 4, 80+1<<18)
	f(even, ServerTotal{Bytes: 900e3 + 90e6}, false, 1, 8910, 80, 90, 80+1e6) // at most 1 % of the records
	// Each record that moves from the small to the large ones adds 9,900 bytes. A weight changes at most fivefold.
	skewed := Sample{{Weight: 990, ValueBytes: 100, StoredBytes: 100}, {Weight: 10, ValueBytes: 10e3, StoredBytes: 10e3}} // 199,000 bytes
	f(skewed, ServerTotal{Bytes: 199e3 + 9900}, false, 0, 989, 100, 11, 10e3)
	f(skewed, ServerTotal{Bytes: 199e3 + 39*9900}, true, 1, 951, 100, 49, 10e3)
	f(skewed, ServerTotal{Bytes: 4 * 199e3}, true, 1, 990, 400, 10, 40e3)
	f(skewed, ServerTotal{Bytes: 199e3 - 7*9900}, true, 1, 997, 100, 3, 10e3)
	f(skewed, ServerTotal{Bytes: 0.55 * 199e3}, true, 1, 990, 55, 10, 5500)
	f(Sample{{Weight: 10, ValueBytes: 80, StoredBytes: 100}, {Weight: 4, StoredBytes: 50, SizeUnknown: true}},
		ServerTotal{Bytes: 2000}, false, 1,
		10, 80, 4, 200)
}

func TestRequirementsCarryEveryNumber(t *testing.T) {
	ns := Namespace{Name: "a", Records: SourcedValue{5000, "x"},
		Sizes:       []requirements.SizeShare{{Bytes: 100, Share: 0.75}, {Bytes: 900, Share: 0.25}},
		SizesSource: "x", Bins: SourcedValue{3, "x"},
		BinNameBytes: SourcedValue{6, "x"}, SetBytes: SourcedValue{7, "x"}, KeyBytes: SourcedValue{22, "x"}, TTL: SourcedValue{59.1, "x"},
		DataPeakFactor: SourcedValue{1.25, "x"},
		Load:           Load{Reads: 1234.4, Writes: 99.456, Updates: 0.001, Deletes: 8, PeakFactor: 1.5, Source: "x", PeakSource: "x"},
		Costs: Costs{CollectionShare: 0.4, HashShare: 0.3, MemoryPerKey: SourcedValue{333, "x"}, ReadCPU: 2.5, WriteCPU: 12.34,
			ReadBytes: 140, WriteBytes: 250, HotShardShare: 0.2}}
	today := requirements.CurrentCluster{Store: model.StoreID{Name: "valkey"}, Shards: 2, VCPU: 4, Memory: 8e9, Processes: 3,
		DataUsed: 2e9, DataLimit: 5e9,
		DataPeak: 3e9, DataGrowth: model.NewEstimate(9.1, 20, 30), GrowthCeilingBytes: 4e9, Resident: 2.5e9, Fragmentation: 5e8,
		ScriptMemory: 2e6, Buffers: 7e6,
		ForkCopiedBytes: 9e7, ForkTime: 11, WatchedSeconds: 30, CPUUsed: 0.25, NetworkUsed: 6e6, RejectedWrites: 13, Hits: 900, Misses: 100,
		Evictions: 17}
	r := observetest.ParsedRequirements(t,
		&Observation{Name: "n", Namespaces: []Namespace{ns}, CurrentCluster: today, Servers: SourcedValue{6, "x"},
			Copies:  SourcedValue{3, "x"},
			Clients: Clients{SourcedValue{40, "x"}, SourcedValue{2.54, "x"}}, Settings: requirements.Store{NodeTimeout: 1.5}})
	n, o, d := &r.Namespaces[0], &r.Namespaces[0].Observed, &r.CurrentCluster
	expect.EqualSixDigits(t, "namespace", []float64{n.Records.P50, observetest.MeanValueBytes(n), n.Bins.P50,
		n.BinNameBytes.P50, n.TTL.P50, n.Reads.P50, n.Writes.P50,
		n.Updates.P50, n.Deletes.P50, n.PeakFactor.P50}, []float64{5000, 300, 3, 6, 60, 1234, 99.46, 0.01, 8, 1.5})
	expect.EqualSixDigits(t, "costs", []float64{o.CollectionShare, o.HashShare, o.MemoryPerKey, o.ReadBytes, o.WriteBytes},
		[]float64{0.4, 0.3, 333, 140, 250})
	expect.EqualSixDigits(t, "clients and timeout", []float64{r.Connections.P50, r.PipelineDepth.P50, r.Store.NodeTimeout}, []float64{40, 2.5, 1.5})
	describe := func(d *requirements.CurrentCluster) []float64 {
		return []float64{float64(d.Shards), d.VCPU, d.Memory, float64(d.Processes), d.DataUsed, d.DataLimit, d.DataPeak,
			math.Ceil(d.DataGrowth.P10),
			d.DataGrowth.P50, d.DataGrowth.P90, d.GrowthCeilingBytes, d.Resident, d.Fragmentation, d.ScriptMemory, d.Buffers,
			d.ForkCopiedBytes, d.ForkTime, d.WatchedSeconds,
			d.CPUUsed, d.NetworkUsed, d.RejectedWrites, d.Hits, d.Misses, d.Evictions}
	}
	expect.EqualSixDigits(t, "today", describe(d), describe(&today))
	observetest.WantText(t, string((&Observation{Namespaces: []Namespace{ns}, CurrentCluster: today}).Requirements(time.Time{})), "read-cpu: 2.5us",
		"write-cpu: 12.3us",
		"hot-share: 20%", "data-peak-factor: 1.25", "set-bytes: 7", "key-bytes: 22")
}
