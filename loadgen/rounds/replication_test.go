package rounds

import (
	"testing"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// summarizeWithReplicas measures one node, whose reads take 100 us and whose writes 150 us, and a probe with replicas. A
// tenth of all operations are writes. The probe has a long tail, because its nodes share a core.
func summarizeWithReplicas(t *testing.T, replicatedWriteUS float64, writes int64) *result.Curve {
	t.Helper()
	series := []Series{{Cores: 1, InMemory: true}, {Cores: 1, Role: RoleProbe, AddsReplication: true}}
	err := Run(Config{LoadShares: []float64{0.1, 0.5}}, series, func(i int, _ Step) (Sample, error) {
		s := Sample{OpsPerSec: 20e3}
		s.Reads.Histogram = Histogram{{100, 900}}
		s.Writes.Histogram = Histogram{}.add(Bin{150, writes})
		if i == 1 {
			s.Writes.Histogram = Histogram{}.add(Bin{replicatedWriteUS, writes}).add(Bin{9000, writes / 5})
		}
		s.All.Histogram = Pool(s.Reads.Histogram, s.Writes.Histogram)
		return s, nil
	})
	if err != nil || series[1].Validate() != nil {
		t.Fatal(err, series[1].Validate())
	}

	Summarize(series, Limits{}, 0) // it must not change the samples
	return &Summarize(series, Limits{}, 0)[0]
}

func TestReplicasDelayTheWritesOfASingleNodeAtEveryLoad(t *testing.T) {
	f := func(replicatedWriteUS, wantDelay float64) {
		t.Helper()
		c := summarizeWithReplicas(t, replicatedWriteUS, 100)
		expect.DeepEqual(t, "delay", c.Summary.ReplicationUS.Value, wantDelay)
		for _, p := range c.Points {
			expect.DeepEqual(t, "p99 of reads, of writes and of both",
				[]float64{p.Reads.P99.Value, p.Writes.P99.Value, p.P99.Value}, []float64{100, 150 + wantDelay, 150 + wantDelay})
		}
	}
	f(400, 250)
	f(140, 0) // asynchronous replicas, and noise

	expect.DeepEqual(t, "delay without writes", summarizeWithReplicas(t, 400, 0).Summary.ReplicationUS, (*result.Estimate)(nil))
}
