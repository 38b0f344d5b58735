package experiment

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/cgroup"
	"headroom/node/linux"
	"headroom/node/timer"
)

// minSpinQuota is the lowest CPU limit, in cores, that leaves time for other threads beside a spinning one.
const minSpinQuota = 2

// isPinned reports whether the session divides this machine's CPUs between the generator and the nodes.
func (sp *Spec) isPinned() bool { return sp.Pin && sp.Nodes > 0 && sp.Clusters < 2 }

// Precision is a value of the flag --precise. The zero value means PreciseAuto.
type Precision string

// The values of Precision.
const (
	PreciseAuto Precision = "auto"
	PreciseOn   Precision = "on"
	PreciseOff  Precision = "off"
)

// WaitMethod returns how the generator waits. By default, the generator spins if it may have a core of its own.
func (sp *Spec) WaitMethod() pace.WaitMethod {
	return sp.waitMethodOn(runtime.NumCPU(), cgroup.Limits().Cores)
}

// waitMethodOn implements WaitMethod. The quota is in cores, and zero means none.
func (sp *Spec) waitMethodOn(cpus int, quota float64) pace.WaitMethod {
	// Local nodes use every core, unless they are pinned. The threads of a device target block in system calls.
	hasOwnCPUs := sp.isPinned() && cpus > 1
	sharesCPUs := (sp.NumLocalNodes() > 0 && !hasOwnCPUs) || sp.Target.Scheme == "device"

	// Spinning would use up a small CPU limit, and the kernel would then pause the process.
	risksThrottling := quota > 0 && quota < float64(min(minSpinQuota, cpus))

	switch {
	case sp.Precise == PreciseOn:
		return pace.Spin
	case sp.Precise == PreciseOff, sharesCPUs, risksThrottling:
		return pace.Sleep
	}
	return pace.SpinIfFree
}

// pinCPUs moves this process to the generator's CPUs until Close, and assigns the others to the nodes.
func (l *localGenerator) pinCPUs(cfg *testbed.Config) (err error) {
	if !l.Spec.isPinned() || l.restoreAffinity != nil {
		return nil
	}

	l.cpus = testbed.SplitCPUs()
	if l.cpus.Disjoint() {
		cfg.CPUs = l.cpus.Nodes
		l.restoreAffinity, err = testbed.PinProcess(l.cpus.Generator)
	}
	return err
}

// meterCPUs measures the use of the CPUs in the measured phase that begins at start. The setup and the evaluation of a
// short run must not count, or busy nodes would seem to have had time to spare. stop returns the result, which is nil if
// the session is not pinned.
func (l *localGenerator) meterCPUs(start time.Duration) (stop func() *result.CPUUse) {
	if !l.Spec.isPinned() {
		return func() *result.CPUUse { return nil }
	}

	clock := l.Driver.Clock()
	end := start + l.Driver.Config().Duration
	ctx, cancel := context.WithCancel(context.Background())
	use := make(chan *result.CPUUse, 1)
	go func() {
		timer.Sleep(ctx, start-pollLeadTime-clock.Now())
		first := l.readCPUs()
		timer.Sleep(ctx, end-clock.Now())
		use <- l.cpuUseSince(first)
	}()

	return func() *result.CPUUse {
		cancel()
		return <-use
	}
}

// cpuReadings are simultaneous readings of both sets of CPUs of a pinned session.
type cpuReadings struct{ nodes, generator testbed.CPUReading }

func (l *localGenerator) readCPUs() cpuReadings {
	cpus := l.cpus
	if !cpus.Disjoint() {
		all := linux.Affinity()
		cpus = testbed.CPUSplit{Nodes: all, Generator: all}
	}
	return cpuReadings{
		nodes:     testbed.ReadCPUs(cpus.Nodes, l.Cluster.CPUTime()),
		generator: testbed.ReadCPUs(cpus.Generator, testbed.ProcessCPU()).WithoutSpinning(),
	}
}

func (l *localGenerator) cpuUseSince(first cpuReadings) *result.CPUUse {
	last := l.readCPUs()
	u := &result.CPUUse{Shared: !l.cpus.Disjoint(), Nodes: last.nodes.Since(first.nodes), Generator: last.generator.Since(first.generator)}
	if u.Shared { // on shared CPUs, the nodes and the generator each counted the other's CPU use in Others
		others := max(u.Nodes.Others-u.Generator.Own, 0)
		u.Nodes.Others, u.Generator.Others = others, others
	}
	return u
}

// Interference returns the part of the test environment that limited the trial, if any. It is valid after Finish.
func (t *Trial) Interference() result.Interference {
	return result.InterferenceOf(&t.Summary, t.CPUUse)
}

// interferenceVerdicts warns if the test environment, and not the target, limited a run with pinned CPUs.
func (t *Trial) interferenceVerdicts() []result.Verdict {
	u, by := t.CPUUse, t.Interference()
	if u == nil || by == "" {
		return nil
	}
	describe := func(s result.CPUShares) string {
		return fmt.Sprintf("%.0f %% own use, %.0f %% other processes, %.0f %% steal time", 100*s.Own, 100*s.Others, 100*s.Steal)
	}
	return []result.Verdict{result.RuleLowerBound.Verdictf(result.Warn,
		"the run was limited by %s, so its throughput is a lower bound and its latency an upper bound (CPUs of the nodes: %s; of the generator: %s)",
		by.Cause(), describe(u.Nodes), describe(u.Generator))}
}
