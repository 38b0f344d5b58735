package analysis

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store/registry"
	"headroom/workloads/units"
)

// NewSizingOption describes the recommendation of p, whose device type has the measured latency curve c.
// The caller sets Measured and Plan.
func NewSizingOption(p *planfile.Plan, c *result.Curve) planfile.SizingOption {
	o := planfile.SizingOption{Device: c.Name, Copies: p.Requirements.Redundancy.Copies[0], Origin: model.Measured}
	isUndecided := slices.ContainsFunc(p.UnevaluatedTargets, func(u planfile.UnevaluatedTarget) bool { return u.Undecided })
	o.Inconclusive = c.Best() == nil && (c.Inconclusive() || isUndecided)
	if p.Model.UsesDefaultCPU {
		o.Origin = model.Default
	} else if c.Device != nil && c.Device.Profile != "" {
		o.Origin = model.Emulated
	}

	if p.Best() == nil {
		if len(p.Candidates) > 0 {
			o.Type, o.Reason = p.Candidates[0].Type, p.Candidates[0].Reason
		}
		return o
	}

	best := p.Best()
	o.PlanOption, o.Device = p.Options[0], c.Name
	o.Extrapolated = best.CPUCostsScaled
	o.Latency, o.LatencyReason = p.PlannedLoad.LatencyVerdict(c, &p.Requirements.Targets)

	if d := best.Device; d != nil && o.Origin == model.Measured {
		o.Origin = d.Origin // the catalog's origin, if the catalog lists lower rates than the profile
	}
	if d := best.Device; d != nil && p.VerificationBasis != nil {
		_, profile := p.VerificationBasis.Model.PlanDevice()
		hasOtherDrives := best.Volume == nil && profile.Origin == model.Measured && !p.VerificationBasis.Model.HasPlanDevice(best.Type)
		provisionsDisks := best.Volume != nil && best.CPUCostsScaled
		o.LowerBound, o.CatalogLimits = d.LowerBound, hasOtherDrives || provisionsDisks
	}
	return o
}

// LoadOfBest returns the load of the best option of the inputs. It is zero if no cluster is feasible.
func LoadOfBest(ctx context.Context, inputs ...plan.Input) planfile.PlannedLoad {
	g := groupOf(inputs...)
	if len(inputs) == 0 || evaluate(ctx, g) != nil || g.best().RuledOut {
		return planfile.PlannedLoad{}
	}
	return g.best().planner.PlannedLoad(&g.best().candidate)
}

// SetCapacity sets o.CapacityAfterFailure, the load that each server can carry after a failure, from the option's plan p. in is the
// input from which p was made.
func SetCapacity(ctx context.Context, o *planfile.SizingOption, in plan.Input, p *planfile.Plan) error {
	best := p.Best()
	if best == nil {
		return nil
	}
	e, err := plan.NewEvaluator(p, nil)
	if err != nil {
		return err
	}

	c := &planfile.CapacityAfterFailure{Servers: best.Nodes, VCPU: e.Demand.VCPU,
		LoadOpsPerSec: math.Round(e.Demand.Reads + e.Demand.Writes)}
	for _, s := range best.States {
		c.Servers = max(min(c.Servers, s.Nodes), 1)
	}

	factor := 1.0 // a network disk is provisioned for exactly the planned load
	if best.Volume == nil {
		pl, err := plan.New(in)
		if err != nil {
			return err
		}
		g, err := newGivenType(pl, best.Type)
		l := pl.NewLayout(best.Copies, best.Racks)
		if err != nil || g.check(l, best.Nodes) != nil {
			return ctx.Err() // today's cluster may have a type or a layout that a new one cannot have
		}
		factor = g.maxFactor(l.WithNodes(best.Nodes), onlyRates)
	}
	if math.IsInf(factor, 1) || c.LoadOpsPerSec == 0 {
		return nil
	}

	// The plan has shown that the planned load fits, so the rounded capacity must not fall below that load.
	needed := c.LoadOpsPerSec / float64(c.Servers)
	c.OpsPerSecPerServer = max(float64(units.RoundDownRate(factor*needed)), math.Ceil(needed))
	o.CapacityAfterFailure = c
	return nil
}

// NewStoreResult summarizes a plan for a comparison of stores. The caller sets KillTest and Plan.
func NewStoreResult(p *planfile.Plan) planfile.StoreResult {
	s := p.RecommendedStore()
	r := planfile.StoreResult{
		Store:               s.Name,
		Version:             s.Version,
		Origin:              model.Measured,
		Outcome:             planfile.NotChecked,
		OutcomeText:         "The plan was not verified.",
		Guarantees:          fact.Texts(p.Guarantees),
		UnsupportedFeatures: p.UnsupportedFeatures,
		Settings:            map[string]string{},
	}
	for _, text := range explain.UnevaluatedTargetTexts(p.UnevaluatedTargets) {
		r.Notes = append(r.Notes, "Not evaluated: "+text)
	}
	if p.Model.IsDefaultEstimate || p.Model.UsesDefaultCPU {
		r.Origin = model.Default
	}
	if v := p.Verification; v != nil {
		r.Outcome = v.Outcome
		r.OutcomeText = v.Text
		r.UnconfirmedReasons = v.UnconfirmedReasons
	}

	if p.Best() == nil {
		r.Reason = explain.WhyNoPlan(p)
		return r
	}

	best := p.Best()
	r.PlanOption, r.Servers, r.Bottleneck = p.Summarize(), best.Nodes, best.Bottleneck()
	if own, err := registry.Open(s); err == nil && own.Traits().Storage.Flash && p.Requirements != nil && p.Requirements.OnFlash() {
		r.DeviceFill = p.Requirements.Limits.Device.P50
	}
	for _, note := range p.UntestedNotes {
		r.Notes = append(r.Notes, "Not verified: "+note.String()+".")
	}

	if best.Sharding == nil {
		r.Settings["replication-factor"] = strconv.Itoa(best.Copies)
		return r
	}
	for _, setting := range best.Sharding.Settings {
		r.Settings[setting.Name] = strings.TrimSpace(r.Settings[setting.Name] + " " + setting.Value) // a directive may repeat
	}
	return r
}
