package testbed

import (
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/procfs"

	"headroom/loadgen/result"
	"headroom/node/linux"
)

func TestCPUsAreSplitWithinAffinityAndQuota(t *testing.T) {
	f := func(allowed []int, quota float64, physical int, nodes, generator []int) {
		t.Helper()
		got := splitCPUs(allowed, quota, func(cpu int) int { return cpu % physical })
		if diff := cmp.Diff(CPUSplit{nodes, generator}, got); diff != "" {
			t.Errorf("CPUs %v with a quota of %g:\n%s", allowed, quota, diff)
		}
	}
	eight := []int{0, 1, 2, 3, 4, 5, 6, 7}
	f(nil, 0, 8, nil, nil) // no CPU affinity
	f([]int{3}, 0, 8, nil, nil)
	f(eight, 1.9, 8, nil, nil)
	f([]int{2, 5}, 0, 8, []int{2}, []int{5})
	f([]int{1, 2, 3}, 16, 8, []int{1}, []int{2, 3})
	f(eight, 2.5, 8, []int{0}, []int{7})
	f(eight, 0, 4, []int{0, 4}, []int{1, 5, 2, 6, 3, 7})
	f(eight[:6], 0, 3, []int{0, 3}, []int{1, 4, 2, 5})
}

func TestOtherProcessesGetTheUnexplainedTime(t *testing.T) {
	start := CPUReading{at: time.Unix(100, 0), cpus: 2, valid: true, idleSec: 50, stealSec: 1, ownCPU: time.Second}
	end := CPUReading{at: time.Unix(105, 0), cpus: 2, valid: true, idleSec: 52, stealSec: 2, ownCPU: 5 * time.Second}
	if diff := cmp.Diff(result.CPUShares{CPUs: 2, Own: 0.4, Others: 0.3, Steal: 0.1}, end.Since(start),
		cmpopts.EquateApprox(0, 1e-9)); diff != "" {
		t.Error(diff)
	}
}

// wantAffinity checks the affinity that the kernel reports for every thread of a process.
func wantAffinity(t *testing.T, pid int, want []int) {
	t.Helper()
	threads, err := procfs.AllThreads(pid)
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		status, err := thread.NewStatus()
		if err != nil {
			continue // it has ended
		}
		same := func(a uint64, b int) bool { return int(a) == b }
		if !slices.EqualFunc(status.CpusAllowedList, slices.Sorted(slices.Values(want)), same) {
			t.Errorf("thread %d of process %d runs on CPUs %v, want %v", thread.PID, pid, status.CpusAllowedList, want)
		}
	}
}

func TestNodesAndGeneratorRunOnTheirOwnCPUs(t *testing.T) {
	split, all, procs := SplitCPUs(), linux.Affinity(), runtime.GOMAXPROCS(0)
	if !split.Disjoint() {
		t.Skip("needs two CPUs")
	}
	first, err := PinProcess(split.Generator)
	if err != nil {
		t.Fatal(err)
	}
	defer first()
	second, _ := PinProcess(split.Generator)
	defer second()
	if diff := cmp.Diff(split, SplitCPUs()); diff != "" {
		t.Errorf("the split changed while the process is pinned:\n%s", diff)
	}
	self, _ := os.Executable()
	c, err := Start(t.Context(), Config{Nodes: 2, Binary: self, CPUs: split.Nodes})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i, n := range c.nodes {
		wantAffinity(t, n.pid(), nodeCPUs(split.Nodes, i, 2))
	}
	before := c.CPUTime()
	c.Close()
	if after := c.CPUTime(); before <= 0 || after < before/2 {
		t.Errorf("the nodes used %v, and %v after they exited", before, after)
	}
	first()
	wantAffinity(t, os.Getpid(), split.Generator)
	second()
	wantAffinity(t, os.Getpid(), all)
	if got := runtime.GOMAXPROCS(0); got != procs {
		t.Errorf("GOMAXPROCS = %d, want %d", got, procs)
	}
}
