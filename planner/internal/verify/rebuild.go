package verify

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"headroom/planner/internal/rig"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

const (
	// killAfter is the healthy part of a run with a failure.
	killAfter = 2 * time.Second
	// rebuildTolerance covers the polling interval of a rebuild that lasts about a second.
	rebuildTolerance = 1.5
	// eventTolerance applies to costs of which a test has a single sample.
	eventTolerance = 2

	rebuildRate = "rebuild rate per node"
)

// rebuildTests kill a node of the smallest cluster that can rebuild, so that the survivors compete
// as little as possible for this machine's cores.
func (v *verifier) rebuildTests() []test {
	if !v.rig.Expect().Rebuilds || v.best.Copies < 2 || v.best.Nodes <= v.best.Copies {
		return nil
	}
	length := scaled(v, 14*time.Second, 10*time.Second)
	t := test{"measuring failover time and rebuild rate", []string{rebuild, failover}, length, v.runRebuildTest}
	if v.Plan.Requirements.Targets.Rebuild > 0 { // only then does the plan reserve CPU for it
		t.resources = append(t.resources, cpu)
	}
	return []test{t}
}

func (v *verifier) runRebuildTest(ctx context.Context) ([]finding, error) {
	set := setup{TestCluster: v.rig.Group(v.best.Copies+1, v.best.Copies), readShare: v.readShare()}
	set.onDevice = v.onRealDevice() && !v.eval.Demand.SyncWrites
	bytes := scaled[int64](v, 384<<20, 256<<20)
	if set.onDevice {
		bytes = v.maxDeviceData()
	}
	set.data = newDataset(v.eval.Demand.RecordBytes, scaled[int64](v, 800_000, 400_000), bytes)
	spec, err := v.spec(set)
	if err != nil {
		return nil, err
	}
	spec.Duration = killAfter + 3*time.Second
	rig.Kill(spec, killAfter, 1)
	m, err := v.runOnce(ctx, "rebuild", spec, v.OpsPerSec)
	if err != nil {
		return nil, err
	}
	return append(v.rebuildFindings(m, set), v.failoverFinding(m)), nil
}

func (v *verifier) rebuildFindings(m *rig.Run, set setup) []finding {
	k := &v.eval.Costs
	t := m.LargestTransfer(killAfter.Seconds())
	body := float64(set.data.body)
	sent := body + float64(v.store.Footprint(set.data.body).MigrationOverhead)
	records := t.Bytes / sent
	capacity := min(k.MigrateBytes/body, k.MigrateRecords)
	planned, limit := capacity, v.Plan.MigrateRate()
	if limit > 0 { // the plan may rely on less than the capacity, and the test cannot show more
		planned = min(capacity, limit/planfile.MigrateRateMargin/sent)
	}
	c := cost{resource: rebuild, name: rebuildRate, unit: "records/s", rate: true, tolerance: rebuildTolerance, run: m.Dir,
		load: m.Summary.OfferedOpsPerSec, planned: planned, measured: records / (t.To - t.From),
		set: func(c *plan.Correction, ratio float64) {
			c.Rebuild = ratio
			if ratio > 1 { // the node did not reach the limit, so this is its capacity
				c.Rebuild *= capacity / planned
			}
		}}
	adaptive := limit == 0
	if adaptive {
		c.name += " with the adaptive throttle"
	}
	if v.onFlash() && !set.onDevice {
		c.gap, c.how = withoutDevices, " with memory in place of the devices"
	}
	// On a busy machine the result counts only if a whole core would have been too slow as well.
	withWholeCore := plan.Correction{Rebuild: c.planned * t.CPUSec / records}
	if c.planned <= rebuildTolerance*records/t.CPUSec || v.eval.Use(withWholeCore, limitsOf(rebuild)...) <= 1 {
		c.doubt = m.Contention(t.From, t.To)
	}
	c.how += fmt.Sprintf(" under %.0f operations/s", c.load)
	c.disturbance = m.Disturbance(t.From, t.To)
	list := []finding{v.evaluate(c)}
	if adaptive { // not a measurement of the capacity
		list[0].raise = nil
	}
	if v.Plan.Requirements.Targets.Rebuild > 0 {
		list = append(list, v.evaluate(cost{resource: cpu, name: "CPU time per migrated record", unit: "us", tolerance: eventTolerance,
			run: m.Dir, gap: c.gap, perCore: true, disturbance: c.disturbance,
			planned: 1e6 * (k.MigrateCPU + body*k.PerByteCPU), measured: 1e6 * t.CPUSec / records,
			set: func(c *plan.Correction, ratio float64) { c.MigrateCPU = ratio }}))
	}
	return list
}

func (v *verifier) failoverFinding(m *rig.Run) finding {
	c := cost{resource: failover, name: "failover time", unit: "ms", how: " after a process is killed", tolerance: eventTolerance,
		run: m.Dir, load: m.Summary.OfferedOpsPerSec, planned: 1e3 * v.eval.Costs.Failover, measured: math.NaN(),
		set: func(c *plan.Correction, ratio float64) { c.Failover = ratio }}
	c.how += fmt.Sprintf(" under %.0f operations/s", c.load)
	if len(m.Summary.Faults) > 0 {
		f := &m.Summary.Faults[0]
		c.measured = *cmp.Or(v.rig.FailoverMS(&m.Summary, f), new(math.NaN()))
		if f.GapMS != nil {
			c.doubt = m.Disturbance(f.AtSec-1, f.AtSec+1)
		}
	}
	return v.evaluate(c)
}
