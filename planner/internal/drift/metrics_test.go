package drift

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/node/health"
	"headroom/planner/analysis"
	"headroom/workloads/expect"
)

const metricsText = `headroom_node_info{node_id="x"} 1
headroom_view_members 2
headroom_removed 0
headroom_quiesced 1
headroom_partitions_mastered{namespace="a"} 2048
headroom_records{kind="live",namespace="a"} 900
headroom_records{kind="dead",namespace="a"} 50
headroom_records{kind="tombstone",namespace="a"} 100
headroom_records{kind="live",namespace="b"} 7
# TYPE headroom_operations_total counter
headroom_operations_total{kind="replica_write",namespace="a"} 500
headroom_operations_total{kind="read",namespace="a"} %d
headroom_operations_total{kind="write",namespace="a"} %d
# TYPE headroom_memory_used_bytes gauge
headroom_memory_used_bytes{namespace="a"} 5e+06
headroom_memory_limit_bytes{namespace="a"} 8e+06
headroom_partitions_unavailable{namespace="a"} 2
headroom_migrate_partitions_left{namespace="a"} 3
headroom_device_used_bytes{class="nvme",path="one"} 3e+06
headroom_device_used_bytes{class="nvme",path="two"} 4e+06
headroom_device_used_bytes{class="dram",path="memory:a"} 5e+06
headroom_device_size_bytes{class="nvme",path="one"} 10e+06
headroom_device_size_bytes{class="nvme",path="two"} 20e+06
headroom_device_size_bytes{class="dram",path="memory:a"} 8e+06
`

// sumMetrics adds up two readings of a node. The second has more operations, and ends with the given line.
func sumMetrics(t *testing.T, line string) analysis.ObservedCluster {
	t.Helper()
	read := func(seconds int64, text string) health.PollRound {
		m, err := parseMetrics(strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		return roundOf(health.Response{Node: "x", At: time.Unix(seconds, 0), Status: m.status()})
	}
	o, err := sumRounds(read(0, fmt.Sprintf(metricsText, 100, 10)), read(10, fmt.Sprintf(metricsText, 300, 60)+line+"\n"))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestEachTotalIsReadFromTheMetrics(t *testing.T) {
	expect.Equal(t, "totals", fmt.Sprintf("%+v", sumMetrics(t, "")), fmt.Sprintf("%+v", analysis.ObservedCluster{
		Nodes: 1, Members: 2, Quiesced: 1, DeviceBytes: 7e6, MinDeviceSize: 30e6,
		Namespaces: map[string]analysis.ObservedNamespace{"a": {Records: 1000, ReadsPerSec: 20, WritesPerSec: 5, MaxNodeBytes: 5e6,
			MinMemoryLimit: 8e6, UnavailablePartitions: 2, MigratingPartitions: 3}},
	}))
}

func TestMetricsShowANodeThatRejectsWrites(t *testing.T) {
	for metric, want := range map[string]int{
		`serving 0`: 1, `capacity{namespace="a"} 2`: 1, `strong_votes_spare{namespace="a"} -1`: 1,
		`serving 1`: 0, `capacity{namespace="a"} 1`: 0, `capacity{namespace="b"} 2`: 0, `strong_votes_spare{namespace="a"} 0`: 0,
	} {
		expect.Equal(t, metric, sumMetrics(t, "headroom_"+metric).Namespaces["a"].RejectingNodes, want)
	}
}
