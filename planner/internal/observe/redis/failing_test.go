package redis

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/testbed"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

func (r *realRedis) awaitReply(text string, command ...string) {
	r.Helper()
	observetest.Await(r.T, text, func() bool {
		replies, err := r.admin.Do(command)
		return err == nil && strings.Contains(replies[0].Text, text)
	})
}

func TestAServerThatCannotSaveIsObserved(t *testing.T) {
	for _, program := range []string{"redis-server", "valkey-server"} {
		dir := t.TempDir()
		r := startRedis(t, program, "--dir", dir, "--save", "3600 1")
		r.fill(100, 200, "'set','k'..i,v")
		os.Remove(dir)
		r.do("BGSAVE")
		r.awaitReply("rdb_last_bgsave_status:err", "INFO")
		r.admin.Do([]string{"SET", "a", "1"})

		got, _ := r.observe("redis://" + r.addr)
		expect.DeepEqual(t, "faults", got.CurrentCluster.Faults, []requirements.Fault{requirements.PersistenceFailing})
		expect.Equal(t, "rejected writes without PING", got.CurrentCluster.Saturation.RejectedWrites.Count.Value, 1)
		expect.Equal(t, "value size", got.Namespaces[0].ValueBytes.P50, 200)
	}
}

func TestAServerThatIsLoadingIsObserved(t *testing.T) {
	dir := t.TempDir()
	r := startRedis(t, "redis-server", "--dir", dir, "--rdbcompression", "no")
	r.fill(20_000, 600, "'set','k'..i,v")
	r.do("SAVE")
	addr := observetest.StartServer(t, "redis-server", "--bind", "127.0.0.1", "--port", "PORT", "--dir", dir,
		"--key-load-delay", "10000", "--loading-process-events-interval-bytes", "1024")
	got, text := r.observe("redis://" + addr)
	if !slices.Contains(got.CurrentCluster.Faults, requirements.Loading) || !got.CurrentCluster.IsUnknown(requirements.UnknownTopology) {
		t.Errorf("want a loading server with incomplete data:\n%s", text)
	}
}

func TestPausedWritesAreAFault(t *testing.T) {
	expect.Equal(t, "paused", fmt.Sprint(redisGauges(observetest.ParseTable("paused_actions:write")).Faults), "[paused]")
	expect.Equal(t, "not paused", fmt.Sprint(redisGauges(observetest.ParseTable("paused_actions:none")).Faults), "[]")
}

func TestRejectedWritesAreCountedOrUnknown(t *testing.T) {
	f := func(want, errors string) {
		t.Helper()
		count, known := redisCostCounts(observetest.ParseTable("total_error_replies:99 " + errors))[observe.InvalidWrites]
		expect.Equal(t, errors, fmt.Sprint(count, known), want)
	}
	f("7 true", "errorstat_READONLY:count=7 errorstat_WRONGTYPE:count=1")
	f("0 false", "errorstat_ERRORSTATS_DISABLED:count=1")
}

// startClusterNode starts a primary with the given slots. If peer is set, the cluster has another node with those flags,
// state and slots, which does not run.
func startClusterNode(t *testing.T, slots, peer string) (r *realRedis, peerAddr string) {
	addrs, free, err := testbed.FreeAddrs(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	_, bus, _ := net.SplitHostPort(addrs[0])
	_, peerPort, _ := net.SplitHostPort(addrs[1])

	nodes := fmt.Sprintf("%040d 127.0.0.1:0@0 myself,master - 0 0 1 connected %s\n", 1, slots)
	if peer != "" {
		nodes += fmt.Sprintf("%040d %s@%s %s\n", 2, addrs[1], peerPort, peer)
	}
	file := filepath.Join(t.TempDir(), "nodes.conf")
	if err := os.WriteFile(file, []byte(nodes), 0o600); err != nil {
		t.Fatal(err)
	}
	r = startRedis(t, "valkey-server", "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-config-file", file,
		"--cluster-node-timeout", "600000", "--cluster-replica-no-failover", "yes")
	r.awaitReply("cluster_state:ok", "CLUSTER", "INFO")
	return r, addrs[1]
}

func TestTheOtherPrimariesAreObservedWhileOneIsDown(t *testing.T) {
	t.Parallel()
	r, down := startClusterNode(t, "1-16383", "master - 0 0 2 connected 0")
	r.do("SET", "a", "1")
	seen, err := Observe(t.Context(), &observe.Config{Target: observetest.SpecOf(t, "redis://"+r.addr), WatchDuration: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	// The node that runs has the flag nofailover.
	expect.DeepEqual(t, "servers that are down", seen.CurrentCluster.ServersAffectedBy(string(requirements.ServerDown)), []string{down})
	observetest.WantText(t, fmt.Sprint(seen.MissingData), down)
}

func TestAnUnfinishedScanOfAClusterHasEveryHashTag(t *testing.T) {
	t.Parallel()
	r, _ := startClusterNode(t, "0-16383", "")
	sample := func(formats ...string) *database {
		r.do("FLUSHALL")
		for _, format := range formats {
			var commands [][]string
			for i := range 2000 {
				commands = append(commands, []string{"SET", fmt.Sprintf(format, i), "v"})
			}
			r.admin.Do(commands...)
		}

		var k keyspace
		err := k.addServer(r.server())
		if err != nil {
			t.Fatal("cannot read the server", err)
		}
		for db := k.databases[0]; len(db.measuredKeys) < 500 && err == nil; {
			_, err = db.measurePage()
		}
		virtualtime.Test(t, func(t *testing.T) { // in virtual time, the sample has the same size on any machine
			err = cmp.Or(err, k.replaceBiasedScans(t.Context(), new(observe.Namespace)))
		})
		if err != nil {
			t.Fatal(err)
		}
		return k.databases[0]
	}

	db, keys := sample("bull:{mail}:%d", "bull:{video}:%d"), map[string]float64{}
	for _, key := range db.measuredKeys {
		keys[hashTag(key.name)] += db.keyWeight()
	}
	observetest.WantNear(t, "keys of mail", keys["mail"], 2000, 0.1)
	observetest.WantNear(t, "keys of video", keys["video"], 2000, 0.1)
	expect.Equal(t, "a scan of small hash tags is replaced", sample("user:{%d}", "page:%d").drawsRandomKeys, false)
}

func TestASlowLogThatMissesAPartOfTheWatchHasAGap(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		f := func(want bool, length string, commands int) {
			r.Helper()
			r.do("CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", length)
			s := r.server()
			var x requirements.Saturation
			since, _ := s.readStalls(&x, 0)
			r.admin.Do(slices.Repeat([][]string{{"PING"}}, commands-1)...) // SLOWLOG GET was the first
			if _, err := s.readStalls(&x, since); err != nil || s.slowLogHasGap != want || x.Stalls.Known == want {
				r.Errorf("%d commands in a log of %s: gap %v, stalls %v, %v", commands, length, s.slowLogHasGap, x.Stalls, err)
			}
		}
		f(false, "10", 10)
		f(true, "10", 11)
		f(true, "1000", 129)
		f(true, "0", 2)
	})
}
