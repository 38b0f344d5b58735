package verify

import (
	"fmt"
	"math"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/expect"
)

// killRunOf returns the run for a workload with values of one size and a percentage of reads.
func killRunOf(t *testing.T, v *verifier, valueBytes, reads int) *killRun {
	t.Helper()
	w, err := workloads.Parse("w.yaml", fmt.Appendf(nil,
		"{version: 1, name: own, records: 1M, value-size: %dB, mix: {get: %d, put: %d}}",
		valueBytes, reads, 100-reads))
	if err != nil {
		t.Fatal(err)
	}
	r, err := v.newKillRun(*w)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestKillUsesTheSmallestClusterWithThePlannedReplicas(t *testing.T) {
	f := func(v *verifier, nodes, copies, wantNodes int, wantShards, wantFaults string, seconds time.Duration) {
		t.Helper()
		v.recommended.Nodes, v.recommended.Copies = nodes, copies
		r := killRunOf(t, v, 100, 50)
		flags := r.spec.NodeFlags
		expect.Equal(t, "nodes", [2]int{r.nodes, r.spec.Nodes}, [2]int{wantNodes, wantNodes})
		expect.Equal(t, "replicas and shards", [2]string{flags["replication-factor"], flags["shards"]},
			[2]string{fmt.Sprint(copies), wantShards})
		expect.Equal(t, "faults", fmt.Sprint(r.spec.Faults), wantFaults)
		expect.Equal(t, "duration", r.spec.Duration, seconds*time.Second)
		expect.Equal(t, "the audit reads back",
			r.spec.Audit && r.spec.ReadBack == readBackTimeout && r.spec.Settle == settleTimeout, true)
	}
	// A run lasts one second beyond the recovery, for which Headroom gets 3 s.
	const kill = "[kill node1 @10s]"
	f(roundVerifier(t), 6, 2, 3, "", kill, 10+3+1)
	f(roundVerifier(t), 6, 4, 4, "", kill, 10+3+1)
	f(roundVerifier(t), 2, 2, 2, "", kill, 10+3+1)
	f(roundVerifier(t), 6, 1, 3, "", "[]", 10)
	quick := roundVerifier(t)
	quick.Quick = true
	f(quick, 6, 2, 3, "", "[kill node1 @5s]", 5+3+1)
	// Valkey gets 2 s more than its slow failover, which is 1.5 node timeouts and 2 s.
	f(valkeyVerifier(t, 12), 6, 2, 3, "3", kill, 10+7+1)
	f(valkeyVerifier(t, 1), 6, 2, 2, "1", kill, 10+7+1)
}

func TestKillLimitsTheRateTheDataAndTheReads(t *testing.T) {
	f := func(valueBytes, reads int, rate float64, records int64, wantReads float64) {
		t.Helper()
		r := killRunOf(t, roundVerifier(t), valueBytes, reads)
		w := r.spec.Workload
		wantNear(t, "rate", r.rate, rate)
		expect.Equal(t, "workload", w.Name, "own")
		expect.Equal(t, "records", int64(w.Records), records)
		expect.Equal(t, "mix", [2]float64{w.Mix[workloads.Get], w.Mix[workloads.Put]}, [2]float64{wantReads, 100 - wantReads})
	}
	f(100, 79, 2000, 20_000, 79)
	f(100, 81, 2000, 20_000, 80)
	// Large values are limited to 24 MiB a second and to 16 MiB with their headers.
	f(128<<10, 50, 24*8, 16*8-1, 50)
}

func TestKillReportsTheLatencyBeforeAndTheLossAfterTheFault(t *testing.T) {
	const ms = time.Millisecond
	// The last second before the fault is left out.
	m := withFiles(t, steadyRun(1, 1), nil, samples{"get", result.Response, 0, 1000, 2 * ms},
		samples{"put", result.Response, 3, 1000, 7 * ms},
		samples{"get", result.Response, 4, 1000, 90 * ms})
	s, r := &m.Summary, &killRun{nodes: 3, rate: 500, healthyTime: 5 * time.Second}
	s.All.Failed, s.All.InDoubt, s.Operations["put"] = 30, 4, result.Operation{Count: 900, OK: 800}
	s.Audit = result.Audit{Enabled: true, AcknowledgedWrites: 5000, ReadBack: 100, Lost: 6}
	k := r.summarize(m)
	expect.Equal(t, "nodes, rate, failed and acknowledged",
		fmt.Sprint(k.Nodes, k.OpsPerSec, k.Failed, k.AcknowledgedWrites), "3 500 34 800")
	expect.Equal(t, "run", k.Run, m.Dir)
	expect.Equal(t, "read and write p99 in ms", [2]float64{math.Round(*k.ReadP99US / 1e3), math.Round(*k.WriteP99US / 1e3)},
		[2]float64{2, 7})
	expect.Equal(t, "no failover and no loss without a fault", k.FailoverMS == nil && k.LostWrites == nil, true)

	s.Faults = []result.Fault{{MaxResponseMS: new(310.0)}}
	k = r.summarize(m)
	wantNear(t, "failover", *k.FailoverMS, 310)
	expect.Equal(t, "lost writes", *k.LostWrites, 6)
	s.Audit.Lost = 850
	expect.Equal(t, "acknowledged writes include the lost ones", r.summarize(m).AcknowledgedWrites, 850)
	s.Audit.ReadBackFailed = 1
	expect.Equal(t, "lost writes after a failed read-back", r.summarize(m).LostWrites, nil)
	s.Audit = result.Audit{Enabled: true, AcknowledgedWrites: 5000}
	expect.Equal(t, "lost writes without a read-back", r.summarize(m).LostWrites, nil)
}
