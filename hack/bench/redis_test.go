package main

import "testing"

func TestARedisRoundNeedsEveryRequestAndEveryHit(t *testing.T) {
	before := redisCounts{calls: 10, hits: 7}
	f := func(command string, after redisCounts, want float64) {
		t.Helper()
		got, err := redisLoad{command: command, requests: 100}.countServed(before, after)
		if got != want || (err != nil) != (want == 0) {
			t.Errorf("%s with %+v = %v, %v; want %v", command, after, got, err, want)
		}
	}

	f("get", redisCounts{calls: 122, hits: 119}, 112)
	f("set", redisCounts{calls: 110}, 100)

	f("get", redisCounts{calls: 122, hits: 118}, 0)
	f("get", redisCounts{calls: 110}, 0)
	f("set", redisCounts{calls: 109}, 0)
	f("set", redisCounts{}, 0)
}

func TestP99IsReadFromItsColumn(t *testing.T) {
	const out = "Cluster has 3 primary nodes:\n\n\"test\",\"p95_latency_ms\",\"p99_latency_ms\"\n\"GET\",\"1.5\",\"2.25\"\n"
	if got, err := parseP99([]byte(out)); got != 2.25 || err != nil {
		t.Errorf("parseP99 = %v, %v; want 2.25", got, err)
	}
	if _, err := parseP99([]byte("Cluster has 3 primary nodes:\n")); err == nil {
		t.Error("parseP99 accepts an output without a table")
	}
}
