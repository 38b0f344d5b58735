package serverstats

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/workloads/expect"
)

// The file holds responses of Aerospike Community Edition 8.1, one COMMAND<tab>RESPONSE per line.
func TestAerospikeResponsesAreInterpreted(t *testing.T) {
	text, err := os.ReadFile("testdata/aerospike-8.1.txt")
	if err != nil {
		t.Fatal(err)
	}
	responses := serverinfo.Parse(string(text), "\n", "\t")
	read := func(limits Limits) *Reading { return readAerospike(responses, "test", limits) }
	before, r := read(Limits{Cores: 2}), read(Limits{Cores: 2})
	s := r.Sample(before, 2*time.Second, Limits{Cores: 2, LinkBitsPerSec: 1e9})
	expect.Equal(t, "CPUBusyPct", *s.CPUBusyPct, 1.5)
	expect.Equal(t, "CPUPct", s.CPUPct, 3)
	expect.Equal(t, "Members", s.Members, 3)
	expect.Equal(t, "ViewKey", s.ViewKey, "EE6867DC5AE5")
	expect.Equal(t, "UsedBytes", s.UsedBytes, 2163968+14841920)
	expect.Equal(t, "Evicted", s.Evicted, 0)
	expect.Equal(t, "PartitionsLeft", s.PartitionsLeft, 0)
	expect.Equal(t, "NetSentBytes", s.NetSentBytes, 2*17548)
	expect.Equal(t, "RSSBytes", s.RSSBytes, -1)
	expect.Equal(t, "NetBusyPct", s.NetBusyPct, -1)
	expect.Equal(t, "version", r.Server.Version, "8.1.0.1 Aerospike Community Edition")
	expect.Equal(t, "replication-factor", r.Server.Settings["replication-factor"], "2")
	expect.Equal(t, "strong-consistency", r.Server.Settings["strong-consistency"], "false")
	r = read(Limits{})
	if s := r.Sample(nil, 0, Limits{}); s.CPUBusyPct != nil || !strings.Contains(fmt.Sprint(r.Server.NotMeasured), "--target-cores") {
		t.Errorf("without a number of cores: utilization %v, not measured %q", s.CPUBusyPct, r.Server.NotMeasured)
	}
}

func redisInfo(runID string, cpu, mainThread float64, sent int) serverinfo.Table {
	return serverinfo.ParseRedis(fmt.Sprintf("# Server\r\nredis_version:7.0.15\r\nrun_id:%s\r\nrole:master\r\nused_cpu_sys:1\r\nused_cpu_user:%g\r\n"+
		"used_cpu_sys_main_thread:1\r\nused_cpu_user_main_thread:%g\r\ntotal_net_input_bytes:5\r\ntotal_net_output_bytes:%d\r\n", runID, cpu, mainThread, sent))
}

func TestRedisIsLimitedByItsMainThread(t *testing.T) {
	limits := Limits{Cores: 16, LinkBitsPerSec: 8000}
	before := readRedis(redisInfo("a", 10, 5, 100), nil, "", limits)
	s := readRedis(redisInfo("a", 15, 6.8, 1100), nil, "", limits).Sample(before, 2*time.Second, limits)
	expect.Equal(t, "CPUPct", s.CPUPct, 250)
	expect.Equal(t, "NetBusyPct", s.NetBusyPct, 50)
	expect.Equal(t, "Evicted", s.Evicted, -1)
	expect.Equal(t, "PartitionsLeft", s.PartitionsLeft, -1)
	if math.Abs(*s.CPUBusyPct-90) > 1e-6 {
		t.Errorf("CPUBusyPct = %v, want 90", *s.CPUBusyPct)
	}
	restarted := readRedis(redisInfo("b", 20, 20, 2000), nil, "", limits).Sample(before, time.Second, limits)
	expect.Equal(t, "CPUPct after a restart", restarted.CPUPct, -1)
	expect.Equal(t, "CPUBusyPct after a restart", restarted.CPUBusyPct, nil)
	expect.Equal(t, "a restart changes the view", restarted.ViewKey != s.ViewKey, true)
}

func TestAHeadroomNodeIsNotTakenForRedis(t *testing.T) {
	read := func(cpuSec int, limits Limits) *Reading {
		info := fmt.Sprintf("redis_version:7.2.4\r\nheadroom_version:0.9.0\r\nused_cpu_sys:0\r\nused_cpu_user:%d\r\n", cpuSec)
		return readRedis(serverinfo.ParseRedis(info), nil, "", limits)
	}

	limits := Limits{Cores: 8}
	r := read(3, limits)
	expect.Equal(t, "server", r.Server.Title()+" "+r.Server.Version, "Headroom 0.9.0")
	expect.Equal(t, "receive buffer", r.Server.ReportsReceiveBuffer(), false)
	expect.Equal(t, "CPUBusyPct", *r.Sample(read(1, limits), time.Second, limits).CPUBusyPct, 25)
	expect.Equal(t, "CPUBusyPct without cores", read(3, Limits{}).Sample(read(1, Limits{}), time.Second, Limits{}).CPUBusyPct, nil)
}

func TestRedisClusterNodesGivePeersAndTopology(t *testing.T) {
	const nodes = "a :7000@17000 myself,master - 0 0 1 connected 0-8000\nb 10.0.0.2:7000@17000,host %s - 0 0 2 connected\nc ::1:7001@17001 slave b 0 0 2 connected\n"
	read := func(flags string) *Reading {
		return readRedis(redisInfo("a", 1, 1, 1), nil, fmt.Sprintf(nodes, flags), Limits{})
	}
	healthy, suspected, failed := read("master"), read("master,fail?"), read("master,fail")
	if want := []string{"10.0.0.2:7000", "[::1]:7001"}; !slices.Equal(healthy.Peers, want) {
		t.Errorf("peers %q, want %q", healthy.Peers, want)
	}
	expect.Equal(t, "healthy members", healthy.Gauges.Members, 3)
	expect.Equal(t, "view with a suspected node", suspected.Gauges.ViewKey, healthy.Gauges.ViewKey)
	expect.Equal(t, "members after a failure", failed.Gauges.Members, 2)
	expect.Equal(t, "a failure changes the view", failed.Gauges.ViewKey != healthy.Gauges.ViewKey, true)
}

func TestMissingStatisticsAreNeverZero(t *testing.T) {
	junk := serverinfo.Table{"evicted_keys": "NaN", "evictions": "-3", "used_memory": "1e300", "rusage_user": ""}
	for _, r := range []*Reading{readRedis(junk, nil, "", Limits{}), readMemcached("a:1", junk, nil, Limits{}),
		readAerospike(nil, "test", Limits{})} {
		s := r.Sample(r, time.Second, Limits{})
		if s.CPUPct >= 0 || s.CPUBusyPct != nil || s.RSSBytes >= 0 || s.UsedBytes >= 0 || s.Evicted >= 0 ||
			s.PartitionsLeft >= 0 || s.NetBusyPct >= 0 {
			t.Errorf("%s: sample %+v", r.Server.Product, s)
		}
		if missing := fmt.Sprint(r.Server.NotMeasured); !strings.Contains(missing, "CPU") || !strings.Contains(missing, "evictions") {
			t.Errorf("%s: not measured: %s", r.Server.Product, missing)
		}
	}
}

func TestAnEmptyAerospikeNamespaceUsesZeroBytes(t *testing.T) {
	for _, stats := range []string{"index_used_bytes=0;data_used_bytes=0", "memory_used_bytes=0"} {
		r := readAerospike(map[string]string{"namespace/test": stats}, "test", Limits{})
		expect.Equal(t, "used bytes with "+stats, r.Gauges.UsedBytes, 0)
	}
}

// readRedis interprets the fields of INFO, the settings and the reply to CLUSTER NODES.
func readRedis(info, config serverinfo.Table, nodes string, limits Limits) *Reading {
	text := ""
	for name, value := range info {
		text += name + ":" + value + "\n"
	}
	s := probe.ParseRedisServer("a:1", text)
	s.Config = config
	s.Cluster = &probe.ClusterView{Nodes: probe.ParseClusterNodes(nodes)}
	return RedisReading(s, limits)
}

// recorded is a node of Aerospike or a memcached server that repeats its responses.
type recorded struct {
	probe.AerospikeCluster
	io.Closer
	tables map[string]serverinfo.Table
}

func (r recorded) Stats(table string) (serverinfo.Table, error) { return r.tables[table], nil }

func (r recorded) ServerInfo(context.Context, string, ...string) (map[string]string, error) {
	return r.tables[""], nil
}

func readAerospike(responses map[string]string, namespace string, limits Limits) *Reading {
	node, _ := probe.ReadAerospike(context.Background(), recorded{tables: map[string]serverinfo.Table{"": responses}}, "a:1", namespace)
	return aerospikeReading(node, limits)
}

func readMemcached(addr string, stats, settings serverinfo.Table, limits Limits) *Reading {
	server, _ := probe.ReadMemcached(recorded{tables: map[string]serverinfo.Table{"": stats, "settings": settings}})
	return memcachedReading(addr, server, limits)
}
