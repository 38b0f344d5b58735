package drift

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/health"
	"headroom/node/status"
	"headroom/planner/analysis"
	"headroom/planner/internal/observe"
	"headroom/planner/planfile"
	"headroom/workloads/exit"
	"headroom/workloads/expect"
)

// responseAt returns the status of a node with the namespaces a and b, and a replica of half of their partitions. Each value is
// a multiple of size, and ten times as large in b. The node has served ops reads and a third as many writes of a.
func responseAt(node string, seconds, members, size, ops int) health.Response {
	s := &status.Status{Node: node, State: "serving", Members: make([]status.Member, members),
		Devices: []status.Device{{Class: "ssd", UsedBytes: int64(3 * size)}, {Class: "nvme", UsedBytes: int64(4 * size)},
			{Class: "dram", Path: "memory:a", UsedBytes: int64(5000 * size)}}}
	for name, factor := range map[string]int{"a": 1, "b": 10} {
		n := uint64(factor * size)
		s.Namespaces = append(s.Namespaces, status.Namespace{
			Name: name, Copies: map[string]int{node: cluster.Partitions / 2}, Records: 130 * n, DeadRecords: 30 * n, Tombstones: 20 * n,
			Reads: uint64(factor * ops), Writes: uint64(factor * ops / 3), ReplicaWrites: uint64(ops), Unavailable: int(2 * n),
			MemoryBytes: int64(5000 * size * factor),
			Migrations:  status.Migrations{PartitionsLeft: int(3 * n)},
		})
	}
	return health.Response{Node: node, At: time.Unix(int64(seconds), 0), Status: s}
}

func roundOf(responses ...health.Response) health.PollRound {
	return health.PollRound{Responses: responses}
}

func TestTotalsAndMaximaOfUnequalNodes(t *testing.T) {
	first := roundOf(responseAt("x", 0, 9, 9, 300), responseAt("y", 1, 9, 9, 600), responseAt("z", 2, 9, 9, 900))
	second := roundOf(health.Response{Node: "dead"}, // the others have 30, 60 and 0 reads/s
		responseAt("x", 10, 3, 1, 600), responseAt("y", 21, 2, 4, 1800), responseAt("z", 7, 3, 2, 900))
	second.Responses[1].Status.Quiesced = true
	got, err := sumStatuses(first, second)
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "the first finding", got.Findings[0].Cause, "silent-node")

	got.Findings = nil
	const copies = 1.5
	expect.Equal(t, "totals", fmt.Sprint(got), fmt.Sprint(analysis.ObservedCluster{Nodes: 3, Members: 2, Quiesced: 1, DeviceBytes: 28,
		Namespaces: map[string]analysis.ObservedNamespace{
			"a": {Records: 7 * 120 / copies, ReadsPerSec: 90, WritesPerSec: 30, MaxNodeBytes: 20e3,
				UnavailablePartitions: 8, MigratingPartitions: 21},
			"b": {Records: 7 * 1200 / copies, ReadsPerSec: 900, WritesPerSec: 300, MaxNodeBytes: 200e3,
				UnavailablePartitions: 80, MigratingPartitions: 210},
		}}))
}

func TestNodesThatRejectWritesAreCounted(t *testing.T) {
	f := func(name string, want int, change func(*status.Status, *status.Namespace)) {
		t.Helper()
		second := responseAt("x", 1, 1, 1, 0)
		ns := &second.Status.Namespaces[0]
		change(second.Status, ns)
		got, _ := sumRounds(roundOf(responseAt("x", 0, 1, 1, 0)), roundOf(second))
		expect.Equal(t, name, got.Namespaces[ns.Name].RejectingNodes, want)
	}
	f("serving", 0, func(*status.Status, *status.Namespace) {})
	f("without a lease", 1, func(s *status.Status, _ *status.Namespace) { s.State = "waiting" })
	f("full", 1, func(_ *status.Status, ns *status.Namespace) { ns.StopWrites = true })
	f("another namespace is full", 0, func(s *status.Status, _ *status.Namespace) { s.Namespaces[1].StopWrites = true })
	f("without a quorum", 1, func(_ *status.Status, ns *status.Namespace) { ns.Strong = &status.Strong{} })
}

func TestTheSourceMustSuitThePlannedStore(t *testing.T) {
	urls, system := []string{"not a URL"}, &observe.Config{}
	for _, c := range []struct {
		store string
		cfg   Config
		says  string
	}{
		{"headroom", Config{}, "give --metrics"},
		{"headroom", Config{MetricsURLs: urls, System: system}, "give --metrics"},
		{"headroom", Config{MetricsURLs: urls}, "want a URL"},
		{"headroom", Config{MetricsURLs: make([]string, 1000)}, "want a URL"},
		{"headroom", Config{MetricsURLs: make([]string, 1001)}, "at most 1000"},
		{"valkey", Config{}, "give a TARGET"},
		{"valkey", Config{MetricsURLs: urls, System: system}, "give a TARGET"},
		{"aerospike", Config{System: system}, "does not support"},
	} {
		p := &planfile.Plan{RecommendedIndex: new(0), Candidates: make([]planfile.Candidate, 1)}
		p.Store.Name = c.store
		if _, err := Check(t.Context(), p, c.cfg); exit.Code(err) != exit.BadUsage || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want a usage error with %q", c.store, err, c.says)
		}
	}
}

func TestTheSmallestLimitsAreThoseOfNodesWithPartitions(t *testing.T) {
	var round health.PollRound
	for node, limit := range map[string]int64{"large": 9, "small": 5, "unlimited": 0, "witness": 1} {
		r := responseAt(node, 0, 4, 1, 0)
		r.Status.Devices[0].SizeBytes = 10 * limit
		ns := &r.Status.Namespaces[0]
		ns.Name = "limited"
		ns.Limits.MemoryLimitBytes = limit
		if node != "witness" {
			ns.Masters = map[string]int{node: 1}
		}
		round.Responses = append(round.Responses, r)
	}
	got, _ := sumRounds(round, round)
	expect.Equal(t, "memory-limit", got.Namespaces["limited"].MinMemoryLimit, 5)
	expect.Equal(t, "device size", got.MinDeviceSize, 50)
}

func TestAWitnessIsCountedOnce(t *testing.T) {
	r := responseAt("w", 0, 3, 0, 0)
	r.Status.Members[0] = status.Member{Node: "w", Witness: true}
	r.Status.Quiesced = true
	round := health.PollRound{Responses: []health.Response{r}}

	got, _ := sumRounds(round, round)
	expect.Equal(t, "witnesses", got.Witnesses, 1)
	expect.Equal(t, "quiesced nodes", got.Quiesced, 0)
}
