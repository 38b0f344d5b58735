package size

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/plan"
	"headroom/workloads/exit"
)

func TestPlanningProblemsAreFoundBeforeAnyMeasurement(t *testing.T) {
	f := func(code int, want string, sets ...string) {
		t.Helper()
		cfg := config(t)
		cfg.Progress = func(p Progress) { t.Errorf("%v: step %q began", sets, p.Text) }
		if err := cfg.Requirements.Set(append(sets, "catalog.types=r6g.large")...); err != nil {
			t.Fatal(err)
		}
		if _, err := Run(t.Context(), cfg); exit.Code(err) != code || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: error %v, want exit code %d and %q", sets, err, code, want)
		}
	}
	f(exit.BadUsage, `did you mean "r6g.large"`, "today.servers=1", "today.type=r6g.lage")
	f(exit.TargetMissed, "round trips between zones", "redundancy.zones=3", "redundancy.zone-round-trip=5ms", "targets.read-p99=1ms")
	f(exit.TargetMissed, "even without load", "redundancy.replication-factor=2", "redundancy.fail-nodes=2")
	f(exit.TargetMissed, "even without load", "a.records=100G", "a.value-size=64KiB", "max-nodes=4")
}

func TestALoadIsNotRejectedBeforeItsCostIsMeasured(t *testing.T) {
	testmark.Slow(t)
	for _, device := range []string{"dram", "file"} {
		cfg := config(t, device)
		cfg.Requirements = parse(t, "- {name: a, insert-rate: 1M/s, ttl: 1s, reads: 900M/s}\ntargets: {rebuild: 1s}\nmax-nodes: 4")
		j, err := checkJob(t.Context(), cfg)
		if err == nil {
			err = checkFeasible(t.Context(), j)
		}
		if err != nil {
			t.Errorf("%s: %v", device, err)
		}
	}
}

func TestThePlanForTheMeasuredMachineKnowsTodaysType(t *testing.T) {
	cfg := config(t)
	if err := cfg.Requirements.Set("today.servers=1", "today.type=r6g.large"); err != nil {
		t.Fatal(err)
	}
	j, err := prepareJob(t.Context(), cfg)
	if err == nil {
		err = os.Mkdir(filepath.Join(j.Dir, plansDir), 0o755)
	}
	if err == nil {
		err = j.restrictToMeasured(j.Requirements, j.devices[0])
	}
	if err == nil {
		err = plan.CheckInput(plan.Input{Requirements: j.Requirements})
	}
	if err != nil {
		t.Error(err)
	}
}
