package e2e

import (
	"slices"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
)

// throttleTrials is the number of rebuilds whose median is compared with a target.
const throttleTrials = 3

// loadedNodes starts three nodes that hold 200 MB of records with two replicas. An empty rate
// selects the adaptive throttle.
func loadedNodes(t *testing.T, migrateRate string) *rig.Rig {
	t.Helper()
	flags := map[string]string{"replication-factor": "2"}
	if migrateRate != "" {
		flags["migrate-rate"] = migrateRate
	}
	r, err := rig.Start(t.Context(), rig.Config{Binary: program("node"), Nodes: 3, Flags: flags, Rate: 1000, NoAudit: true,
		WorkloadOverrides: []string{"records", "200k", "value-size", "1000B"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	if err := r.LoadRecords(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

// measureRebuild kills a node, and returns the times of the next view and of full redundancy.
func measureRebuild(t *testing.T, r *rig.Rig) (from, to time.Time) {
	t.Helper()
	kill := injectFault(t, r, testbed.Kill, "node3")
	awaitRedundancy(t, r)
	seen := r.RecoveryTimes(kill)
	return kill.WallTime.Add(seen.ViewAgreedAfter), kill.WallTime.Add(seen.RestoredAfter)
}

// medianOfTrials runs each trial as a subtest, so that its nodes are stopped before the next.
func medianOfTrials(t *testing.T, name string, trial func(t *testing.T) float64) float64 {
	t.Helper()
	var results []float64
	for range throttleTrials {
		t.Run(name, func(t *testing.T) { results = append(results, trial(t)) })
	}
	if len(results) < throttleTrials {
		t.FailNow()
	}
	slices.Sort(results)
	return results[throttleTrials/2]
}

func TestAccuracyOfTheThrottleOnAnIdleCluster(t *testing.T) {
	testmark.Exhaustive(t)
	seconds := func(migrateRate string) func(t *testing.T) float64 {
		return func(t *testing.T) float64 {
			r := loadedNodes(t, migrateRate)
			wait(t, 3*time.Second)
			from, to := measureRebuild(t, r)
			t.Logf("rebuild in %v", to.Sub(from))
			return to.Sub(from).Seconds()
		}
	}
	unthrottled, adaptive := medianOfTrials(t, "unthrottled", seconds("1GiB")), medianOfTrials(t, "default", seconds(""))
	t.Logf("the default reaches %.0f %% of the unthrottled rate", 100*unthrottled/adaptive)
	if unthrottled/adaptive < 0.7 {
		t.Errorf("an idle cluster rebuilds in %.2f s, and unthrottled in %.2f s; want at least 70 %% of that rate", adaptive, unthrottled)
	}
}

func TestAccuracyOfTheThrottleUnderLoad(t *testing.T) {
	testmark.Exhaustive(t)
	ratio := medianOfTrials(t, "default", func(t *testing.T) float64 {
		r := loadedNodes(t, "")
		p, err := r.StartProbe(t.Context(), 2000, 1000)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Stop()
		wait(t, 5*time.Second) // let the bulk load age out of the nodes' latency statistics
		began := time.Now()
		wait(t, 5*time.Second)
		before, _ := p.P99(began, time.Now())
		from, to := measureRebuild(t, r)
		during, count := p.P99(from, to)
		if count < 1000 || p.NumFailed() > 0 {
			t.Fatalf("%d operations during the rebuild, and %d failed; want at least 1,000 and none", count, p.NumFailed())
		}
		t.Logf("rebuild in %v; p99 %v before and %v during it", to.Sub(from), before, during)
		return float64(during) / float64(before)
	})
	if ratio > 2 {
		t.Errorf("p99 during a rebuild is %.2f times the earlier value, want at most 2", ratio)
	}
}
