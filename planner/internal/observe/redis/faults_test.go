package redis

import (
	"fmt"
	"net"
	"testing"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

func (r *realRedis) wantFaults(url, want string) *requirements.Requirements {
	r.Helper()
	got, text := r.observe(url)
	if requirements.JoinList(got.CurrentCluster.Faults) != want {
		r.Errorf("want the faults [%s]:\n%s", want, text)
	}
	return got
}

// The server is the oracle: after each observation, a write shows whether it accepts any.
func TestAnIdleServerHasAFaultExactlyIfItRejectsWrites(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		f := func(want string, settings ...string) {
			r.Helper()
			r.do(append([]string{"CONFIG", "SET"}, settings...)...)
			r.wantFaults(r.urlWithout("config"), want)
			replies, _ := r.admin.Do([]string{"SET", "a", "1"})
			expect.Equal(r.T, fmt.Sprint("a write is rejected with ", settings), replies[0].Err != nil, want != "")
		}
		f("too-few-replicas", "min-replicas-to-write", "1")
		r.do("CONFIG", "SET", "min-replicas-to-write", "0")
		r.do("SET", "a", "1")
		f("", "min-replicas-to-write", "1", "min-replicas-max-lag", "0")
		f("writes-stopped", "maxmemory", "100kb", "maxmemory-policy", "volatile-lru")
		f("writes-stopped", "maxmemory-policy", "allkeys-lru")
	})
}

func TestAPrimaryAndItsReplicaThroughAnOutage(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.do("SET", "a", "1")
		r.do("CONFIG", "SET", "repl-diskless-sync", "no", "min-replicas-to-write", "1", "min-replicas-max-lag", "600")
		host, port, _ := net.SplitHostPort(r.addr)
		replica := startRedis(r.T, r.program, "--replicaof", host, port, "--min-replicas-to-write", "1", "--min-replicas-max-lag", "600")
		r.awaitReply(goodReplicasField+":1", "INFO")
		replica.awaitReply("master_link_status:up", "INFO")

		connectTo(r.T, replica.addr).do("PSUBSCRIBE", "news.*")
		a := r.wantFaults("redis://"+r.addr, "").Application
		expect.Equal(r.T, "the replica's subscriber", fmt.Sprint(a.Features, a.Commands), "[pub-sub] [PSUBSCRIBE]")

		r.do("CONFIG", "SET", "min-replicas-to-write", "2")
		replica.do("CONFIG", "SET", "min-replicas-to-write", "2")
		r.wantFaults("redis://"+r.addr, "too-few-replicas")
		hidden := r.wantFaults(r.urlWithout("config"), "").CurrentCluster
		expect.Equal(r.T, "unknown without the setting", hidden.IsUnknown(requirements.UnknownAvailability), true)

		r.do("CONFIG", "SET", "requirepass", "changed")
		r.do("CLIENT", "KILL", "TYPE", "replica")
		replica.awaitReply("master_link_status:down", "INFO")
		for _, stale := range []string{"yes", "no"} {
			replica.do("CONFIG", "SET", "replica-serve-stale-data", stale)
			replica.wantFaults("redis://"+replica.addr, "primary-down")
		}
	})
}

func TestAPrimaryThatBecomesAReplicaIsAFault(t *testing.T) {
	r := startRedis(t, "redis-server")
	s := r.server()
	host, port, _ := net.SplitHostPort(r.addr)
	r.do("REPLICAOF", host, port)

	system := redisSystem{primaries: []*redisServer{s}, observation: new(observe.Observation)}
	_, err := system.readSnapshot(t.Context(), s, map[string]CommandClass{})
	expect.Equal(t, "faults", fmt.Sprint(system.observation.CurrentCluster.Faults, err), "[role-changed] <nil>")
}

func TestAWaitingWriterShowsAPauseButAWorkerDoesNot(t *testing.T) {
	r := startRedis(t, "redis-server")
	r.do("SET", "a", "1")
	fmt.Fprint(connectTo(t, r.addr).admin.Conn, "BRPOP jobs 0\r\n")
	r.awaitReply("blocked_clients:1", "INFO")
	r.wantFaults("redis://"+r.addr, "")

	r.do("CLIENT", "PAUSE", "600000", "WRITE")
	fmt.Fprint(connectTo(t, r.addr).admin.Conn, "SET a 2\r\n")
	r.awaitReply("blocked_clients:2", "INFO")
	r.wantFaults("redis://"+r.addr, "paused")
}

func TestOnlyFrequentRequestErrorsAreAFault(t *testing.T) {
	f := func(want bool, class string, errors, reads, seconds float64) {
		t.Helper()
		counts := redisCostCounts(observetest.ParseTable(fmt.Sprintf("total_error_replies:1 errorstat_%s:count=%g", class, errors)))
		counts[observe.ClassRead.Counter("redis")] = reads
		rates := observe.Counts{}
		rates.Add(counts, 1/seconds)

		seen := &observe.Observation{Copies: observe.SourcedValue{Value: 2}, CurrentCluster: requirements.CurrentCluster{Shards: 1}}
		RecordRequestErrors(seen, rates, seconds)
		expect.Equal(t, fmt.Sprint(class, errors, reads, seconds), len(seen.CurrentCluster.Faults) > 0, want)
	}
	f(true, "WRONGPASS", 61, 0, 30)
	f(false, "NOAUTH", 59, 0, 30)
	f(false, "NOPERM", 39, 0, 1)
	f(true, "CROSSSLOT", 1100, 1e5, 30)
	f(false, "CROSSSLOT", 900, 1e5, 30)
	f(false, "NOSCRIPT", 1e4, 0, 30)
}

func TestSubscriptionsAreLoadButNoWrites(t *testing.T) {
	c := observe.Counts{}
	for _, name := range []string{"subscribe", "punsubscribe"} {
		u, _ := Classify(name)
		u.CountCalls(c, "a", name, 5)
	}
	observetest.WantCounts(t, c, observe.Counts{observe.ClassRead.Counter("a"): 10, keyWrites: 0})
}

func TestCountersThatAVersionLacksAreUnknown(t *testing.T) {
	f := func(info serverinfo.Table, wantFsyncs, wantDisconnects requirements.Reading) {
		t.Helper()
		var g observe.Gauges
		s := &redisServer{RedisServer: &probe.RedisServer{Info: info}}
		if err := s.readSaturation(s.RedisServer, &g); err != nil {
			t.Fatal(err)
		}
		if s := g.Saturation; s.DelayedFsyncs.Count != wantFsyncs || s.Disconnects.Count != wantDisconnects {
			t.Errorf("%v: delayed fsyncs %v and disconnects %v", info, s.DelayedFsyncs.Count, s.Disconnects.Count)
		}
	}
	f(serverinfo.Table{"evicted_clients": "0"}, requirements.Reading{}, requirements.Reading{})
	f(serverinfo.Table{"aof_delayed_fsync": "3", "client_output_buffer_limit_disconnections": "0"},
		requirements.KnownReading(3), requirements.KnownReading(0))
}
