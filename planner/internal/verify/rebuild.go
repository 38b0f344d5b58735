package verify

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"headroom/loadgen/testbed"
	"headroom/planner/internal/rig"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

const (
	// timeBeforeKill is how long the measured phase runs before nodes are killed.
	timeBeforeKill = 2 * time.Second
	// rebuildTolerance is the factor by which the polling interval can distort the rate of a rebuild of about a second.
	rebuildTolerance = 1.5
	// singleSampleTolerance is the factor by which a cost may be off if a test has only one sample of it.
	singleSampleTolerance = 2

	rebuildFindingName = "rebuild rate per node"
)

// rebuildTests kill a node of the smallest cluster that can rebuild, so that the survivors compete
// as little as possible for this machine's cores.
func (v *verifier) rebuildTests() []test {
	if !v.rig.ExpectedRecovery().Rebuilds || v.recommended.Copies < 2 || v.recommended.Nodes <= v.recommended.Copies {
		return nil
	}
	length := fullOrQuick(v, 14*time.Second, 10*time.Second)
	t := test{"measuring failover time and rebuild rate", []string{resourceRebuild, resourceFailover}, length, v.runRebuildTest}
	if v.Plan.Requirements.Targets.Rebuild > 0 { // only then does the plan reserve CPU for the rebuild
		t.resources = append(t.resources, resourceCPU)
	}
	return []test{t}
}

func (v *verifier) runRebuildTest(ctx context.Context) ([]finding, error) {
	set := testSetup{TestCluster: v.rig.ReplicationGroup(v.recommended.Copies+1, v.recommended.Copies), readShare: v.readShare()}
	set.onDevice = v.onRealDevice()
	bytes := fullOrQuick[int64](v, 384<<20, 256<<20)
	if set.onDevice {
		bytes = v.maxDeviceDataBytes()
	} else if v.pinnedCores == 1 { // the survivors share that core, so half the data takes as long
		bytes /= 2
	}
	set.data = newDataset(v.evaluator.Demand.RecordBytes, fullOrQuick[int64](v, 800_000, 400_000), bytes)

	spec, err := v.newSpec(set)
	if err != nil {
		return nil, err
	}
	spec.Duration = timeBeforeKill + 3*time.Second
	rig.AddFaults(spec, testbed.Kill, timeBeforeKill, 1)
	m, err := v.runOnce(ctx, "rebuild", spec, v.OpsPerSec)
	if err != nil {
		return nil, err
	}
	return append(v.rebuildFindings(m, set), v.failoverFinding(m, "a process is killed")), nil
}

func (v *verifier) rebuildFindings(run *rig.Run, set testSetup) []finding {
	costs := &v.evaluator.Costs
	transfer := run.LargestTransfer(timeBeforeKill.Seconds())
	body := float64(set.data.bodyBytes)
	sentPerRecord := body + float64(v.store.Footprint(set.data.bodyBytes).MigrationOverhead)
	records := transfer.Bytes / sentPerRecord

	// capacity and planned are in records per second. limit is in bytes per second, and zero selects the adaptive
	// throttle.
	capacity := min(costs.MigrateBytesPerSec/body, costs.MigrateRecordsPerSec)
	planned := capacity
	limit := v.Plan.MigrateRate
	if limit > 0 { // migrate-rate caps both the rate that the plan relies on and the rate that the test can reach
		planned = min(capacity, limit/planfile.MigrateRateMargin/sentPerRecord)
	}

	c := measuredCost{
		resource:       resourceRebuild,
		name:           rebuildFindingName,
		unit:           "records/s",
		higherIsBetter: true,
		tolerance:      rebuildTolerance,
		runDir:         run.Dir,
		opsPerSec:      run.Summary.OfferedOpsPerSec,
		planned:        planned,
		measured:       records / (transfer.To - transfer.From),
		setCorrection: func(c *plan.Correction, ratio float64) {
			c.Rebuild = ratio
			if ratio > 1 { // the node did not reach the limit, so this is its capacity
				c.Rebuild *= capacity / planned
			}
		},
	}
	adaptive := limit == 0
	if adaptive {
		c.name += " with the adaptive throttle"
	}
	if v.onFlash() && !set.onDevice {
		c.whyUnconfirmed = withoutDevicesText
		c.conditions = " with memory in place of the devices"
	}

	// On a busy machine, a slow rebuild is reliable evidence only if it would also be too slow with a whole core per node.
	withWholeCore := plan.Correction{Rebuild: c.planned * transfer.CPUSec / records}
	wholeCoreReachesPlan := c.planned <= rebuildTolerance*records/transfer.CPUSec
	if wholeCoreReachesPlan || v.evaluator.Utilization(withWholeCore, planResourcesOf(resourceRebuild)...) <= 1 {
		c.whyUnreliable = run.Contention(transfer.From, transfer.To)
	}
	c.conditions += fmt.Sprintf(" under %.0f operations/s", c.opsPerSec)
	c.disturbance = run.Disturbance(transfer.From, transfer.To)

	list := []finding{v.evaluateCost(c)}
	if adaptive { // a rate under the adaptive throttle is not the node's capacity
		list[0].raiseModelCost = nil
	}
	if v.Plan.Requirements.Targets.Rebuild > 0 {
		list = append(list, v.evaluateCost(measuredCost{
			resource:           resourceCPU,
			name:               "CPU time per migrated record",
			unit:               "us",
			tolerance:          singleSampleTolerance,
			runDir:             run.Dir,
			whyUnconfirmed:     c.whyUnconfirmed,
			dependsOnProcessor: true,
			disturbance:        c.disturbance,
			planned:            1e6 * (costs.MigrateCPU + body*costs.PerByteCPU),
			measured:           1e6 * transfer.CPUSec / records,
			setCorrection:      func(c *plan.Correction, ratio float64) { c.MigrateCPU = ratio },
		}))
	}
	return list
}

// failoverFinding compares the planned failover time with that of the first fault of a run. cause describes that fault.
func (v *verifier) failoverFinding(m *rig.Run, cause string) finding {
	c := measuredCost{
		resource:      resourceFailover,
		name:          "failover time",
		unit:          "ms",
		conditions:    " after " + cause,
		tolerance:     singleSampleTolerance,
		runDir:        m.Dir,
		opsPerSec:     m.Summary.OfferedOpsPerSec,
		planned:       1e3 * v.evaluator.Costs.Failover,
		measured:      math.NaN(),
		setCorrection: func(c *plan.Correction, ratio float64) { c.Failover = ratio },
	}
	c.conditions += fmt.Sprintf(" under %.0f operations/s", c.opsPerSec)
	c.whyUnconfirmed = v.whyTooLight(c.opsPerSec, m)
	if len(m.Summary.Faults) > 0 {
		f := &m.Summary.Faults[0]
		c.measured = *cmp.Or(v.rig.FailoverMS(&m.Summary, f), new(math.NaN()))
		if f.MaxResponseMS != nil {
			c.whyUnreliable = m.Disturbance(f.AtSec-1, f.AtSec+1)
		}
	}
	return v.evaluateCost(c)
}
