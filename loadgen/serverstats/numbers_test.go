package serverstats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/result"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/node/status"
	"headroom/workloads/expect"
)

// gaps returns the subjects of the statistics that are not measured.
func gaps(s result.Server) (subjects []string) {
	for _, text := range s.NotMeasured {
		subject, _, _ := strings.Cut(text, ":")
		subjects = append(subjects, subject)
	}
	return subjects
}

func TestMemcachedContainersAreDifferentInstances(t *testing.T) {
	instance := func(addr, now, uptime string) string {
		return readMemcached(addr, serverinfo.Table{"pid": "1", "time": now, "uptime": uptime}, nil, Limits{}).Instance
	}
	first := instance("a:1", "100", "10")
	expect.Equal(t, "a later reading is of the same instance", instance("a:1", "104", "14") == first, true)
	expect.Equal(t, "another container is the same instance", instance("b:1", "100", "10") == first, false)
	expect.Equal(t, "a restarted container is the same instance", instance("a:1", "104", "1") == first, false)
}

func TestMemcachedCountersBecomeRates(t *testing.T) {
	limits := Limits{Cores: 2, LinkBitsPerSec: 16_000}
	read := func(text string) *Reading {
		return readMemcached("a:1", serverinfo.ParseAerospike("pid=1;version=1.6;threads=4;bytes=700;evictions=9;"+text), serverinfo.Table{"maxconns": "50"}, limits)
	}
	before := read("time=100;uptime=10;rusage_user=0;rusage_system=0;bytes_read=0;bytes_written=300")
	r := read("time=104;uptime=14;rusage_user=2;rusage_system=1;bytes_read=2000;bytes_written=900")
	want := result.UnknownSample()
	want.Members, want.ViewKey, want.UsedBytes, want.Evicted = 1, before.Gauges.ViewKey, 700, 9
	want.CPUSec, want.NetReceivedBytes, want.NetSentBytes = 3, 2000, 900
	expect.DeepEqual(t, "without elapsed time", r.Sample(before, 0, limits), want)
	// In 4 s: 3 s of CPU on 2 cores, and 16,000 bits received.
	want.CPUPct, want.CPUBusyPct, want.NetBusyPct = 75, new(37.5), 25
	expect.DeepEqual(t, "sample", r.Sample(before, 4*time.Second, limits), want)
	expect.DeepEqual(t, "a saturated link", r.Sample(before, time.Second/2, limits).NetBusyPct, 100.0)
	expect.DeepEqual(t, "an unknown link", r.Sample(before, time.Second, Limits{}).NetBusyPct, -1.0)
	idle, backwards := r.Sample(r, time.Second, limits), before.Sample(r, time.Second, limits)
	expect.DeepEqual(t, "idle", []any{idle.CPUPct, idle.CPUBusyPct, idle.NetBusyPct}, []any{0.0, new(0.0), 0.0})
	expect.DeepEqual(t, "counters that fell", []float64{backwards.CPUPct, backwards.NetBusyPct}, []float64{-1, -1})
	expect.DeepEqual(t, "a restart changes the view", read("time=104;uptime=1").Gauges.ViewKey != want.ViewKey, true)
	expect.DeepEqual(t, "server", []any{r.Server.Version, r.Server.Settings, gaps(r.Server), gaps(before.Server)}, []any{"1.6",
		map[string]string{"threads": "4", "maxconns": "50", "replication": "none"}, []string{"resident memory"},
		[]string{"resident memory"}})
	for limit, want := range map[float64]float64{0: 4, 0.5: 0.5, 8: 4} {
		expect.DeepEqual(t, "cores", readMemcached("a:1", serverinfo.Table{"threads": "4"}, nil, Limits{Cores: limit}).Server.Cores, want)
	}
	unknown := readMemcached("a:1", nil, nil, Limits{})
	expect.DeepEqual(t, "nothing reported", []any{unknown.Server.Cores, gaps(unknown.Server)},
		[]any{0.0, []string{"resident memory", "CPU", "evictions", "network utilization"}})
}

func TestRedisInfoIsInterpreted(t *testing.T) {
	info := serverinfo.ParseAerospike("redis_version=7.2;valkey_version=8.1;role=master;used_cpu_sys=2;used_cpu_user=3;used_memory=600;" +
		"used_memory_rss=800;evicted_keys=0;total_net_input_bytes=10;total_net_output_bytes=20")
	r := readRedis(info, serverinfo.Table{"save": "60 1"}, "", Limits{Cores: 0.5, LinkBitsPerSec: 1})
	expect.DeepEqual(t, "server", r.Server, result.Server{Product: "valkey", Version: "8.1", Cores: 0.5,
		Settings: map[string]string{"role": "master", "save": "60 1"}})
	s := r.Sample(nil, 0, Limits{})
	expect.DeepEqual(t, "sample", []int64{s.UsedBytes, s.RSSBytes, s.Evicted, s.NetReceivedBytes, s.NetSentBytes, int64(s.Members)},
		[]int64{600, 800, 0, 10, 20, 1})
	expect.DeepEqual(t, "CPU time without that of the main thread", []float64{r.CPUSec, r.BusySec}, []float64{5, 5})
	for text, want := range map[string]bool{"600 noeviction": true, "601 noeviction": false, "0 noeviction": false,
		"500 allkeys-lru": false} {
		info["maxmemory"], info["maxmemory_policy"], _ = strings.Cut(text, " ")
		expect.DeepEqual(t, "writes stop at "+text, readRedis(info, nil, "", Limits{}).Gauges.StopWrites, want)
	}
	info["role"], info["valkey_version"] = "slave", ""
	replica := readRedis(info, nil, "", Limits{})
	expect.DeepEqual(t, "replica", []any{replica.Server.Product, replica.Server.Version, replica.Server.Cores, gaps(replica.Server),
		replica.Gauges.ViewKey != s.ViewKey},
		[]any{"redis", "7.2", 1.0, []string{"persistence settings", "network utilization"}, true})

	cluster := func(nodes string) result.NodeSample {
		return readRedis(info, nil, strings.ReplaceAll(nodes, "\n", " - 0 0 1 connected\n"), Limits{}).Gauges
	}
	view := cluster("a h:1@2 master\nb h:3@4 slave\nc h:5@6 handshake\nd :0@0 noaddr\nshort line\n")
	expect.DeepEqual(t, "members", view.Members, 2)
	expect.DeepEqual(t, "another order keeps the view", cluster("b h:3@4 slave\na h:1@2 master\n").ViewKey, view.ViewKey)
	expect.DeepEqual(t, "a failover changes the view", cluster("a h:1@2 slave\nb h:3@4 master\n").ViewKey != view.ViewKey, true)
}

func TestAerospikeRatesAreIntegrated(t *testing.T) {
	read := func() *Reading {
		return readAerospike(map[string]string{"node": "A", "get-config:context=network": "heartbeat.timeout=10",
			"namespace/n": "memory_used_bytes=70;evicted_objects=5;stop_writes=true;migrate_tx_partitions_remaining=6;" +
				"unavailable_partitions=3;dead_partitions=4",
			"statistics": "process_cpu_pct=30;" +
				"fabric_bulk_recv_rate=1;fabric_ctrl_recv_rate=2;fabric_meta_recv_rate=4;fabric_rw_recv_rate=8;" +
				"fabric_bulk_send_rate=10;fabric_ctrl_send_rate=20;fabric_meta_send_rate=40;fabric_rw_send_rate=80"}, "n", Limits{Cores: 4})
	}
	first, second := read(), read()
	second.Sample(first, 2*time.Second, Limits{})
	want := result.UnknownSample()
	want.UsedBytes, want.Evicted, want.StopWrites, want.PartitionsLeft, want.Unavailable = 70, 5, true, 6, 7
	want.CPUPct, want.CPUBusyPct, want.NetReceivedBytes, want.NetSentBytes = 30, new(7.5), 5*15, 5*150
	expect.DeepEqual(t, "after 5 s", read().Sample(second, 3*time.Second, Limits{LinkBitsPerSec: 1000}), want)
	expect.DeepEqual(t, "server", []any{first.Instance, first.Raw["namespace.dead_partitions"], first.Server.Settings, gaps(first.Server)},
		[]any{"A", "4", map[string]string{"heartbeat.timeout": "10"},
			[]string{"CPU in the first 10 to 20 s of a run", "resident memory", "client traffic and network utilization"}})
}

func TestAHeadroomStatusDescribesOneNamespace(t *testing.T) {
	f := func(text, namespace string, limits Limits) result.Server {
		t.Helper()
		var s status.Status
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		return HeadroomServer(&s, namespace, limits)
	}
	const node = `{"node":"n1","addr":"h:1","network":{"bits_per_s":1000},
		"process":{"version":"0.4","cpu_model":"m","cpu_id":"i","gomaxprocs":4,"cores":1.5,"cpu_s":0},
		"namespaces":[{"name":"a","mode":"ap","commit":"all","rf":2},{"name":"b","mode":"strong","commit":"master","rf":3}],
		"devices":[{"path":"memory:a"},{"path":"/d1","class":"nvme"},{"path":"/d2","class":"hdd"}]}`
	want := result.Server{Name: "n1", Addr: "h:1", Product: "headroom", Version: "0.4", Cores: 1.5, CPUModel: "m", CPUID: "i",
		Settings: map[string]string{"replication-factor": "2", "commit": "all", "consistency": "available", "device": "dram"}}
	expect.DeepEqual(t, "in memory", f(node, "a", Limits{}), want)
	want.Settings = map[string]string{"replication-factor": "3", "commit": "master", "consistency": "strong", "device": "file, class nvme"}
	expect.DeepEqual(t, "on a device", f(node, "b", Limits{}), want)
	expect.DeepEqual(t, "an empty status", gaps(f("{}", "a", Limits{})), []string{"network utilization"})
	expect.DeepEqual(t, "a given link speed", len(gaps(f("{}", "a", Limits{LinkBitsPerSec: 1}))), 0)
	expect.DeepEqual(t, "loopback", len(gaps(f(`{"network":{"interface":"lo"}}`, "a", Limits{}))), 0)
}

// scripted is a source whose n-th response, counted from 1, is respond(n).
type scripted struct {
	n       int
	respond func(n int) (*Reading, error)
}

func (s *scripted) read(context.Context) (*Reading, error) {
	s.n++
	return s.respond(s.n)
}

func TestAMonitorSamplesEachServerOnceASecond(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		sources := map[string]*scripted{
			"a:1": {respond: func(n int) (*Reading, error) {
				if n == 3 {
					return nil, errors.New("timeout")
				}
				r := readRedis(serverinfo.Table{"run_id": "a", "used_cpu_sys": "0", "used_cpu_user": fmt.Sprint(float64(n*n) / 16)}, nil, "", Limits{})
				r.Peers = []string{"alias:1", "denied:1", "silent:1"}
				return r, nil
			}},
			"alias:1": {respond: func(int) (*Reading, error) {
				synctest.Wait() // until the first address has been recorded
				return &Reading{Instance: "a"}, nil
			}},
			"denied:1": {respond: func(int) (*Reading, error) { return nil, errInfoRejected }},
			"silent:1": {respond: func(int) (*Reading, error) { return nil, errors.New("timeout") }},
		}
		var samples []string
		start := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		m := &Monitor{servers: map[string]*serverState{}, cancel: cancel,
			openSource: func(addr string) source { return source{read: sources[addr].read, close: func() {}} },
			cfg: Config{Spec: &target.Spec{Scheme: "redis"}, OnSample: func(at, _ time.Time, name string, s result.NodeSample) {
				samples = append(samples, fmt.Sprint(at.Sub(start), " ", name, " ", s.Up, s.CPUPct))
			}}}
		m.startPolling(ctx, []string{"a:1"})
		time.Sleep(3500 * time.Millisecond)
		m.Close()
		// The CPU time rises by 3/16 s in the first second, and by 12/16 s in the two that follow.
		expect.DeepEqual(t, "samples", samples, []string{"0s a_1 true -1", "1s a_1 true 18.75", "2s a_1 false 0", "3s a_1 true 37.5"})
		expect.DeepEqual(t, "polls", []int{sources["alias:1"].n, sources["denied:1"].n, sources["silent:1"].n}, []int{1, 1, 4})
		servers := m.Servers()
		expect.DeepEqual(t, "servers", []any{len(servers), servers[0].Cores, len(m.RawStats())}, []any{3, 1.0, 1})
		expect.DeepEqual(t, "a silent server", servers[2],
			result.Server{Name: "silent_1", Addr: "silent:1", Product: "redis", NotMeasured: []string{"all statistics: timeout"}})
	})
}
