package verify

import (
	"context"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/planner/internal/rig"
	"headroom/planner/planfile"
	"headroom/workloads"
)

const (
	// killTestOpsPerSec is a load that every store serves without queueing, and killTestBytesPerSec bounds it for
	// large values.
	killTestOpsPerSec, killTestBytesPerSec = 2000, 24 << 20
	// maxKillReadPercent caps the share of reads, so that there are enough writes for a p99 and for the audit to find
	// lost writes.
	maxKillReadPercent = 80
	// minP99Samples is the minimum number of samples for a p99. With that many, ten samples exceed the p99.
	minP99Samples = 1000
)

// RunKillTest runs a workload on the smallest cluster that has the plan's store, replication factor and
// settings, and kills a node that holds a primary. The load does not depend on the plan, so the
// results of several stores are comparable. Without a replica, no node is killed. Config.Dir
// becomes the run folder.
func RunKillTest(ctx context.Context, cfg Config, w workloads.Workload) (*planfile.KillTest, error) {
	v, err := newVerifier(cfg)
	if err != nil {
		return nil, err
	}
	if err := v.prepare(); err != nil {
		return nil, err
	}
	r, err := v.newKillRun(w)
	if err != nil {
		return nil, err
	}
	m, err := v.runOnce(ctx, "", r.spec, r.rate)
	if err != nil {
		return nil, err
	}
	return r.summarize(m), nil
}

// killRun is the run that RunKillTest measures.
type killRun struct {
	spec        *experiment.Spec
	nodes       int
	rate        float64       // operations per second
	healthyTime time.Duration // the time before the kill
}

// newKillRun chooses the cluster, the load and the fault for a workload.
func (v *verifier) newKillRun(w workloads.Workload) (*killRun, error) {
	set := testSetup{TestCluster: v.rig.FailoverCluster(v.recommended), onDevice: v.onRealDevice()}
	set.data = newDataset(w.ValueSize.Mean(), 20_000, 16<<20)
	spec, err := v.newSpec(set)
	if err != nil {
		return nil, err
	}

	rate := min(killTestOpsPerSec, killTestBytesPerSec/w.ValueSize.Mean())
	w.Records = set.data.records
	if w.Mix[workloads.Get] > maxKillReadPercent {
		w.Mix = [workloads.NumOps]float64{workloads.Get: maxKillReadPercent, workloads.Put: 100 - maxKillReadPercent}
	}
	spec.Workload = &w

	healthy := fullOrQuick(v, 10*time.Second, 5*time.Second)
	spec.Duration = healthy
	spec.Audit = true
	spec.ReadBack = readBackTimeout
	spec.Settle = settleTimeout
	if set.Copies > 1 {
		rig.AddFaults(spec, testbed.Kill, healthy, 1)
		spec.Duration += v.recoveryWindow() + time.Second
		spec.UseWitnesses()
	}
	return &killRun{spec: spec, nodes: set.Nodes, rate: rate, healthyTime: healthy}, nil
}

// summarize returns the results of the run's measurement.
func (r *killRun) summarize(m *rig.Run) *planfile.KillTest {
	s := &m.Summary
	until := r.healthyTime - time.Second/2
	k := &planfile.KillTest{Nodes: r.nodes, OpsPerSec: r.rate, Failed: s.All.Failed + s.All.InDoubt, Run: m.Dir,
		AcknowledgedWrites: max(s.Operations[workloads.Put.String()].OK+s.Audit.WitnessesChecked, s.Audit.Lost), // excludes the load phase
		ReadP99US:          p99MicrosBefore(m, workloads.Get, until), WriteP99US: p99MicrosBefore(m, workloads.Put, until)}
	k.Disturbed = m.Disturbance(0, s.DurationSec) != ""
	if len(s.Faults) > 0 {
		k.FailoverMS = s.FailoverMS(&s.Faults[0])
		if s.Audit.LossChecked() && s.Audit.ReadBackFailed == 0 {
			k.LostWrites = &s.Audit.Lost
		}
	}
	return k
}

// p99MicrosBefore returns the p99 response time in microseconds of the seconds that end before a time.
// It is nil without enough samples.
func p99MicrosBefore(m *rig.Run, op workloads.Op, until time.Duration) *float64 {
	// Subtracting half a second cancels the tolerance that Latency adds to the end.
	h, _ := m.Latency(op.String(), result.Response, 0, until.Seconds()-0.5) // empty if the workload lacks the operation
	if h.TotalCount() < minP99Samples {
		return nil
	}
	return new(float64(h.ValueAtQuantile(99)) / 1e3)
}
