package aerospike

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/loadgen/target/aerospike"
	"headroom/node/cluster"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/plan"
	aerostore "headroom/planner/store/aerospike"
	"headroom/workloads/expect"
)

// recordedCluster replays three nodes of Aerospike Community Edition 8.1 with replication factor 2.
// testdata/aerospike has their responses, shortened, before and after 30 s of 950 reads,
// 220 writes and 20 deletes a second.
type recordedCluster struct {
	began   time.Time
	dead    string        // a node that stops responding
	deadAt  time.Duration // at this time
	noScans bool
}

func bins(n, name, bytes int, kind string) []aerospike.SampledBin {
	return slices.Repeat([]aerospike.SampledBin{{NameBytes: name, ValueBytes: bytes, Type: kind}}, n)
}

// recordedSets are the contents of that cluster.
var recordedSets = []struct {
	records int
	aerospike.SampledRecord
}{
	{20_000, aerospike.SampledRecord{Set: "small", Bins: bins(1, 1, 100, "bytes")}},
	{10_000, aerospike.SampledRecord{Set: "users", TTL: 24 * time.Hour, Bins: bins(10, 6, 100, "string")}},
	{10_000, aerospike.SampledRecord{Set: "profiles", TTL: 720 * time.Hour, Bins: append(bins(1, 1, 253, "list"), bins(1, 1, 303, "map")...)}},
	{10_000, aerospike.SampledRecord{Set: "counters", Bins: bins(1, 1, 8, "int")}},
}

func (r *recordedCluster) Servers() []string { return []string{"node1", "node2", "node3"} }

func readRecorded(node, when string) serverinfo.Table {
	text, _ := os.ReadFile(fmt.Sprintf("testdata/aerospike/%s-%s.txt", node, when))
	return serverinfo.Parse(string(text), "\n", "\t")
}

// ServerInfo lets the counters rise evenly from one recording to the other.
func (r *recordedCluster) ServerInfo(_ context.Context, node string, _ ...string) (map[string]string, error) {
	if node == r.dead && time.Since(r.began) >= r.deadAt {
		return nil, errors.New("connection refused")
	}
	responses := readRecorded(node, "before")
	before, after := serverinfo.ParseAerospike(responses["namespace/test"]), serverinfo.ParseAerospike(readRecorded(node, "after")["namespace/test"])
	var pairs []string
	for key, value := range before {
		if from := before.Number(key); strings.HasPrefix(key, "client_") || strings.HasPrefix(key, "batch_sub_") {
			value = fmt.Sprintf("%.0f", from+(after.Number(key)-from)*time.Since(r.began).Seconds()/30)
		}
		pairs = append(pairs, key+"="+value)
	}
	responses["namespace/test"], responses["namespace/tset"], responses["namespaces"] = strings.Join(pairs, ";"), "type=unknown", "test"
	return responses, nil
}

func (r *recordedCluster) Sample(_ context.Context, q aerospike.SampleRequest) (list []aerospike.SampledRecord, _ error) {
	if r.noScans {
		return nil, errors.New("role violation")
	}
	for _, set := range recordedSets {
		if q.Set == set.Set {
			list = slices.Repeat([]aerospike.SampledRecord{set.SampledRecord}, min(q.Limit, set.records*q.Partitions/cluster.Partitions))
		}
	}
	return list, nil
}

func (r *recordedCluster) observe(t *testing.T, namespace string) (seen *observe.Observation, err error) {
	virtualtime.Test(t, func(t *testing.T) {
		r.began = time.Now()
		seen, err = (&aerospikeNamespace{cluster: r, name: namespace}).observe(t.Context(), &observe.Config{
			Target: target.Spec{Addrs: r.Servers()}, WatchDuration: 20 * time.Second,
		})
	})
	return seen, err
}

func TestARecordedAerospikeCluster(t *testing.T) {
	f := func(r *recordedCluster, bytesOff, ratesOff float64, warned ...string) *observe.Observation {
		t.Helper()
		seen, err := r.observe(t, "test")
		if err != nil {
			t.Fatal(err)
		}
		got := observetest.ParsedRequirements(t, seen)
		n := &got.Namespaces[0]
		observetest.WantNear(t, "records", n.Records.P50, 50_000, bytesOff)
		observetest.WantNear(t, "mean value", observetest.MeanValueBytes(n), 352.8, bytesOff)
		observetest.WantNear(t, "reads", n.Reads.P50, 950, ratesOff)
		observetest.WantNear(t, "writes", n.Writes.P50, 220, ratesOff)
		observetest.WantNear(t, "deletes", n.Deletes.P50, 20, 2*ratesOff)
		if got.CurrentCluster.Servers != 3 || !slices.Equal(got.Redundancy.Copies, []int{2}) || len(warned) == 0 &&
			observetest.Warnings(seen) != "" {
			t.Errorf("%d servers, replication factor %v, warnings %q", got.CurrentCluster.Servers, got.Redundancy.Copies, observetest.Warnings(seen))
		}
		observetest.WantText(t, observetest.Warnings(seen), warned...)
		return seen
	}
	observetest.WantText(t, string(f(&recordedCluster{}, 0.01, 0.01).Requirements(time.Now())), "40 % of the records expire", "bins: 3 ", "list+map 20 %", "set-bytes: 6 ",
		`store: "aerospike"`, "expiring-share: 40%", "data-limit: 751619277B")
	f(&recordedCluster{noScans: true}, 0.15, 0.01, "role violation", "could not be measured", "TTLs are not measured")
	f(&recordedCluster{dead: "node2", deadAt: 19 * time.Second}, 0.01, 0.06, "counters of node2 are incomplete")
	f(&recordedCluster{dead: "node2"}, 0.05, 0.4, "node2 does not respond", "rates may be too low")
	if _, err := (&recordedCluster{}).observe(t, "tset"); err == nil || !strings.Contains(err.Error(), `no namespace "tset"; it has test`) {
		t.Errorf("a misspelt namespace: %v", err)
	}
}

// The sizes are data_used_bytes per record, as that server reported them.
func TestStoredSizesAreThoseOfAnAerospikeServer(t *testing.T) {
	f := func(want float64, r aerospike.SampledRecord) {
		t.Helper()
		r.Set = "four"
		if got := (&aerospikeNamespace{}).toItem(&r, false).StoredBytes; got != want {
			t.Errorf("%+v takes %v bytes, want %v", r, got, want)
		}
	}
	f(64, aerospike.SampledRecord{Bins: bins(1, 1, 8, "int")})
	f(160, aerospike.SampledRecord{Bins: bins(1, 1, 100, "bytes")})
	f(208, aerospike.SampledRecord{Bins: bins(1, 1, 100, "bytes"), TTL: time.Hour, KeyBytes: 36})
	f(1056, aerospike.SampledRecord{Bins: bins(1, 1, 1000, "bytes")})
	f(1168, aerospike.SampledRecord{Bins: bins(10, 6, 100, "string")})
	f(624, aerospike.SampledRecord{Bins: bins(2, 1, 278, "list")})
}

// A real server took 624 bytes for 30 small integers, 45 bytes for two secondary indexes, and 16 for a set index.
type counterCluster struct{}

func (*counterCluster) Servers() []string { return []string{"node1"} }

func (*counterCluster) ServerInfo(context.Context, string, ...string) (map[string]string, error) {
	return map[string]string{"build": "8.1.0.1", "namespace/test": "master_objects=4096;objects=4096;replication-factor=1;default-ttl=600;" +
		fmt.Sprintf("data_used_bytes=%d;sindex_used_bytes=%d;set_index_used_bytes=%d", 624*4096, 45*4096, 16*4096)}, nil
}

func (*counterCluster) Sample(_ context.Context, q aerospike.SampleRequest) ([]aerospike.SampledRecord, error) {
	return slices.Repeat([]aerospike.SampledRecord{{Set: "four", TTL: time.Hour, Bins: bins(30, 12, 8, "int")}}, q.Partitions), nil
}

func TestAPlanReproducesTheReportedBytesAndTheConfiguredTTL(t *testing.T) {
	cfg := &observe.Config{Target: target.Spec{Addrs: []string{"node1"}}, WatchDuration: 10 * time.Millisecond}
	seen, err := (&aerospikeNamespace{cluster: &counterCluster{}, name: "test"}).observe(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	r := observetest.ParsedRequirements(t, seen)
	n := &r.Namespaces[0]
	d := plan.NamespaceDemand(r, aerostore.New(""), n)
	observetest.WantNear(t, "data", d.MemoryBytes, 624*4096, 0.01)
	observetest.WantNear(t, "indexes", d.IndexBytes, (64+45+16)*4096, 0.01)
	observetest.WantNear(t, "bytes of the values, for other stores", observetest.MeanValueBytes(n), 240, 0)
	observetest.WantNear(t, "default TTL", r.DefaultTTL(n), 600, 0)
	n.DefaultTTL = 0
	observetest.WantNear(t, "default TTL if none is configured", r.DefaultTTL(n), 0, 0)
}

func TestUDFsFilteredReadsAndFailedWritesAreLoad(t *testing.T) {
	ns := observe.Namespace{Name: "test"}
	ns.SetRates(aerospikeCounts("test", serverinfo.ParseAerospike("client_read_filtered_out=100;client_write_error=50;batch_sub_write_timeout=5;client_delete_not_found=7;"+
		"client_udf_complete=30;client_lang_read_success=10;client_lang_write_success=20;si_query_short_basic_complete=2;pi_query_long_basic_complete=1")), "a test")
	if l := ns.Load; l.Reads != 110 || l.Writes != 55 || l.Updates != 20 || l.Deletes != 7 {
		t.Errorf("load %+v, want 110 reads, 55 writes, 20 updates and 7 deletes", l)
	}
	observetest.WantText(t, fmt.Sprint(ns.Remarks), "udfs 30.00/s", "expressions", "queries 2.00/s", "not modelled: scans 1.00/s")
}

func TestStorageOptionsBecomeRequirements(t *testing.T) {
	seen, err := (&recordedCluster{}).observe(t, "test")
	if err != nil {
		t.Fatal(err)
	}
	stats := serverinfo.ParseAerospike("index-type=flash;storage-engine.compression=zstd;data_compression_ratio=0.250")
	seen.Namespaces[0].Flash = true
	(&aerospikeNamespace{nodeStats: []serverinfo.Table{stats}}).recordSettings(seen, &seen.Namespaces[0])
	got := observetest.ParsedRequirements(t, seen).Namespaces[0].StorageOptions
	if !got.FlashIndex || got.Compression != "zstd" || got.CompressionRatio.P50 != 0.25 {
		t.Errorf("got %+v", got)
	}
}

func TestStatisticsOfAerospike(t *testing.T) {
	stats := observetest.ParseTable(`client_read_success:100 client_read_not_found:20
		client_read_filtered_out:3 batch_sub_read_success:400 client_write_success:50
		client_write_error:6 from_proxy_write_timeout:1 client_delete_success:9 client_udf_complete:70 client_lang_read_success:30
		read_touch_success:2 evicted_objects:11 expired_objects:12 data_used_bytes:300 data_total_bytes:1000 objects:90
		storage-engine.stop-writes-used-pct:80 fail_record_too_big:1 fail_key_busy:2 fail_generation:3`)
	observetest.WantCounts(t, aerospikeCounts("a", stats),
		observe.Counts{observe.ClassRead.Counter("a"): 553, observe.ClassWrite.Counter("a"): 57, observe.ClassUpdate.Counter("a"): 42,
			observe.ClassRemove.Counter("a"): 9,
			observe.Hits:                     500, observe.Misses: 20, failedWritesCounter: 6, observe.InvalidWrites: 3,
			observe.Evictions: 11, observe.Expirations: 12})
	g := aerospikeGauges(stats, observetest.ParseTable("process_cpu_pct:250"))
	expect.EqualSixDigits(t, "gauges", []float64{g.UsedBytes, g.LimitBytes, g.Keys, g.UsedCores}, []float64{300, 800, 90, 2.5})
	a := &aerospikeNamespace{nodeStats: []serverinfo.Table{stats, stats},
		sets: []serverinfo.Table{observetest.ParseTable("set:x objects:10 data_used_bytes:40"),
			observetest.ParseTable("set:y objects:5 data_used_bytes:200"), observetest.ParseTable("set:x objects:20 data_used_bytes:60"), observetest.ParseTable("set:empty objects:0")}}
	expect.Equal(t, "sets and the rest", fmt.Sprint(a.samplingStrata()), "[{y 5 200} {x 30 100} { 145 300}]")
}
