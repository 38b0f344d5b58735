package size

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/internal/verify"
	"headroom/planner/model"
	"headroom/planner/planfile"
)

// maxReplans is the maximum number of times that a job plans again after verification measured a higher cost. A limit
// is needed because each new cluster has a different load per core, at which a cost may be higher still.
const maxReplans = 2

// verifier is the part of verify.PlanSeries that a job uses.
type verifier interface {
	Run(context.Context, verify.Config) (*planfile.Verification, error)
	RaiseCosts(*model.Model) (*model.Model, []planfile.CostComparison)
}

// recommendAndVerify plans every option and verifies the recommended one. If the verification measures a
// higher cost than planned, it plans again with that cost, and v tests again if the cluster changes. It sets
// j.recommended, and returns the model of the last plan.
func (j *job) recommendAndVerify(ctx context.Context, m *model.Model, v verifier) (*model.Model, error) {
	notes := slices.Clone(j.notes)

	var raised []planfile.CostComparison
	for replans := 0; ; replans++ {
		j.notes = slices.Clone(notes) // drop the notes about the previous plan
		if len(raised) > 0 {
			j.notes.Add("sizing:replanned", explain.CostsText(raised))
		}

		best, err := j.compareOptions(ctx, m)
		if err == nil && best.isLastResort() && j.isLatencyUnreliable(m) {
			m = withoutLatency(m)
			notes = append(notes, ignoredLatencyNote)
			j.notes = append(j.notes, ignoredLatencyNote)
			best, err = j.compareOptions(ctx, m)
		}
		if err != nil {
			return nil, err
		}

		// The results are written first, so that an interrupted verification leaves a plan.
		j.recommended = best
		m.Device = best.device.modelName()
		if err := j.writeResults(best.plan, m); err != nil || best.plan.Best() == nil {
			return m, err
		}
		if err := j.verify(ctx, best, v); err != nil || best.plan.Verification == nil {
			return m, err
		}
		best.plan.Verification.ReplannedWith = raised

		next, rows := v.RaiseCosts(m)
		if next == nil || replans == maxReplans || next.Validate() != nil {
			return m, nil // the verification names the costs that remain higher
		}

		j.progress.reportLastStep("planning again with "+explain.CostsText(rows), j.effort.planningTime)
		m = next
		raised = append(raised, rows...)
		if err := os.RemoveAll(filepath.Join(j.Dir, plansDir)); err != nil { // the options may change
			return nil, err
		}
	}
}

// isLastResort reports that the best option is no cluster, or the measured machine for lack of any with a price.
func (p *devicePlan) isLastResort() bool {
	return p.plan.RecommendedIndex == nil || p.row.Type == planfile.MeasuredType && p.row.USDPerMonth == nil
}

// ignoredLatencyNote explains why a plan ignores the latency targets.
var ignoredLatencyNote = fact.New("sizing:ignored_latency")

// isLatencyUnreliable reports whether the requirements have a latency target and the idle latency in m may come from a
// disturbed run. A disturbance only adds latency, so m cannot prove that the target is out of reach. If it leaves only
// a last resort, the caller then plans without latency. Even so, a device type that missed the target in undisturbed rounds
// is reported as too slow.
func (j *job) isLatencyUnreliable(m *model.Model) bool {
	return len(j.disturbances) > 0 && m.HasLatency() && j.Requirements.Targets.HasLatencyTarget()
}

// withoutLatency returns a copy of m that predicts no latency.
func withoutLatency(m *model.Model) *model.Model {
	c := *m
	c.IdleReadLatency, c.IdleWriteLatency = model.Dist{}, model.Dist{}
	c.Curves = nil

	c.UnmeasuredFields = slices.Clone(m.UnmeasuredFields)
	for _, name := range []string{"read_us", "write_us"} {
		if !slices.Contains(c.UnmeasuredFields, name) {
			c.UnmeasuredFields = append(c.UnmeasuredFields, name)
		}
	}
	return &c
}
