package plan

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/planner/requirements"
)

// plan builds the plan from the evaluated choices, which are sorted best first.
func (m *maker) plan(ctx context.Context, choices []choice) *Plan {
	p := &Plan{Format: Format, Requirements: m.in.req, Store: m.in.store, Guarantees: m.guarantees(),
		Model: ModelRef{m.in.model.Name, m.in.model.Prior, m.in.model.Runs, m.in.model.RestsCPU(), m.in.model.RestsPace()}}
	p.Warnings, p.Conditions = m.warnings(), m.conditions()
	for i := range choices {
		p.Candidates = append(p.Candidates, m.candidate(&choices[i]))
	}
	if len(choices) > 0 && choices[0].feasible {
		p.Answer, p.Unevaluated = new(int), m.unevaluated()
		m.aboutAnswer(ctx, p, choices, m.in.machines(choices[0].kind, m.draws))
	} else {
		p.Page, p.Assumptions = []Section{{titleRecommendation, []string{noAnswer(choices)}}}, m.assumptions(choices, nil)
		p.Summary = summary(p.Page)
	}
	p.OnPaper = m.onPaper(choices)
	return p
}

// warnings collects the warnings about the requirements and the catalogs.
func (m *maker) warnings() []string {
	list := slices.Clone(m.in.req.Warnings)
	if p := m.in.req.Probability; p < 0.5 {
		list = append(list, fmt.Sprintf("probability is %s, but a cluster must also meet the requirements with every input at its median, so a smaller one that reaches this probability may be rejected", Odds(p)))
	}
	if !m.in.model.Batching() {
		list = append(list, "the model has no cost per batch, so connections and pipeline have no effect; clients without pipelining may need several times the planned CPU; run size or fit again")
	}
	if m.in.req.Seed != requirements.Defaults().Seed {
		list = append(list, "seed has no effect: every plan uses the same Monte Carlo samples; raise draws for a more precise probability")
	}
	if m.today.Evicting {
		list = append(list, "today's cache is full and evicts keys: the plan is sized for the keys that were present, not for all that clients request; raise records to evict less")
	}
	for i := range m.offered {
		if w := m.offered[i].Warning; w != "" && !slices.Contains(list, w) {
			list = append(list, w)
		}
	}
	return list
}

// aboutAnswer adds the results that are computed only for the recommended choice.
func (m *maker) aboutAnswer(ctx context.Context, p *Plan, choices []choice, kinds []machine) {
	c := &choices[0]
	c.p, _ = probability(m.shapes.Of(c.layout), 1, m.draws, kinds, 0)
	c.fewer.level = m.decisive(c, kinds)
	p.Candidates[0] = m.candidate(c)
	var later sync.WaitGroup // growth takes as long as all the rest, which only reads the choices, too
	later.Go(func() { p.Growth = m.growth(ctx, choices) })
	later.Go(func() { p.TradeOffs = m.tradeOffs(ctx, c) })
	p.CostItems, p.CostExcluded = m.billItems(c), m.exclusions(c)
	p.Assumptions = m.assumptions(choices, kinds)
	p.Shadow = m.shadow(c, kinds)
	p.Curve, p.LeastRegret = m.curve(c, kinds)
	p.Tornado, p.Full = m.tornado(c), m.timeToFull(c, kinds)
	later.Wait()
	switch s := p.Candidates[0].Sharding; {
	case s != nil:
		s.Placement, s.Settings = m.shapes.Of(c.layout).placement.Shards, shardSettings(s, m.in.req)
		p.NodeConfig = m.shardConfig(c, s)
	case m.in.store.IsHeadroom():
		p.NodeConfig = m.nodeConfig(c)
	default:
		p.NodeConfig = m.aerospikeConfig(c)
	}
	p.Warnings = slices.Concat(p.Warnings, m.storeWarnings(c), m.stallWarning(c))
	p.Origins, p.Basis = m.origins(c), m.basis(c.kind)
	p.Instead = m.instead(&p.Candidates[0])
	p.Page = m.page(p, choices)
	p.Summary = summary(p.Page)
	p.Working = m.explain(c)
}

func (m *maker) candidate(c *choice) Candidate {
	out := Candidate{
		Type: c.kind.Name, Nodes: c.layout.Nodes, Copies: c.layout.Copies, Racks: c.layout.Racks, USDPerHour: finite(c.cost()),
		Feasible: c.feasible, Reason: c.reason, TooDear: c.tooDear, PFeasible: c.p, Confidence: string(c.kind.Confidence), Source: c.kind.Source,
		Date: c.kind.Date, Note: c.kind.Note, Provider: c.kind.Provider, Transferred: c.kind.Machine() != m.in.model.Host.Type, Device: m.deviceLimits(c.kind),
	}
	if c.layout.Nodes == 0 {
		return out // ruled out before anything was computed
	}
	state, resource, use := c.loads.worst()
	out.Binding = &Binding{stateNames[state], resourceNames[resource], finite(use)}
	out.BytesPerNode, out.DeviceBytesPerNode, out.DriveWrites = c.loads.stored, c.loads.onDevice, c.loads.wear
	if !c.feasible {
		return out
	}
	out.Cost, out.Volume, out.Sharding = m.bill(c), c.kind.Volume, m.sharding(c)
	f := c.fewer
	out.WhyNotFewer = &Fewer{Nodes: f.nodes, State: f.state, Resource: f.resource, Utilisation: finite(f.use), Failing: f.failing, Text: f.text}
	if l := f.level; l.at > 0 {
		out.WhyNotFewer.Level, out.WhyNotFewer.EnoughAt, out.WhyNotFewer.FewerAt = l.at, finite(l.enough), finite(l.fewer)
	}
	rebuild := c.loads.rebuild[NodesLostMigrating]
	if c.layout.FailNodes == 0 {
		rebuild = c.loads.rebuild[RollingRestart]
	}
	out.RebuildSec, out.MTTDLYears = finite(rebuild), finite(c.loads.mttdl/secondsPerYear)
	out.Unavailable = finite(c.loads.down)
	if m.base.flash > 0 {
		out.LowWaterMark = finite(math.Ceil(c.loads.mark*100) / 100)
	}
	s := m.shapes.Of(c.layout)
	for i := range s.States {
		if s.States[i].Used {
			out.States = append(out.States, m.state(c, s, i))
		}
	}
	return out
}

func (m *maker) state(c *choice, s *Shape, i int) State {
	out := State{State: stateNames[i], Nodes: s.States[i].Alive, Resources: map[string]*float64{}, Unavailable: s.States[i].Unavailable}
	for r, v := range c.loads.use[i] {
		if v == 0 {
			continue
		}
		if out.Resources[resourceNames[r]] = finite(v); math.IsInf(v, 0) {
			out.Infinite = append(out.Infinite, resourceNames[r])
		}
	}
	if v := c.loads.rebuild[i]; v > 0 {
		out.RebuildSec = finite(v)
	}
	m.setLatency(&out, s, i, m.in.machine(c.kind, m.in.median()), &c.loads)
	return out
}

// onPaper lists the parts of the plan that verify does not test.
func (m *maker) onPaper(choices []choice) []string {
	list := m.storeLimits()
	red := &m.in.req.Redundancy
	if red.Sites > 1 {
		list = append(list, fmt.Sprintf("each of the %d sites runs the planned cluster with all data, replicated by XDR; verify does not test this", red.Sites))
	}
	if linked(m.in.req) {
		list = append(list, m.shipping())
	}
	if len(choices) > 0 && choices[0].feasible && choices[0].layout.Nodes > cluster.MaxMembers && m.in.store.IsHeadroom() {
		list = append(list, fmt.Sprintf("%d nodes exceed Headroom's limit of %d per cluster, and not every smaller node count was evaluated; verify does not test this", choices[0].layout.Nodes, cluster.MaxMembers))
	}
	return list
}

// shipped returns the peak bytes per second that XDR ships, and the capacity of the link, which is
// 0 if unknown.
func (m *maker) shipped() (need, link float64) {
	return m.base.linked.Bytes * m.base.ships, m.in.pick(m.in.median())(&m.in.req.XDR.Link)
}

// shipping is the arithmetic of shipping to other clusters, over a link that
// carries it.
func (m *maker) shipping() string {
	need, link := m.shipped()
	text := fmt.Sprintf("XDR to %s ships %.3g MB/s at the peak", plural(xdrTargets(m.in.req), "cluster"), need/1e6)
	if link > need {
		text += fmt.Sprintf(", %s of the link", percent(need/link))
		if outage := m.in.pick(m.in.median())(&m.in.req.XDR.Outage); outage > 0 {
			text += fmt.Sprintf("; after an outage of %s it catches up in %s", span(outage), span(outage*need/(link-need)))
		}
	}
	cores := func(us float64) float64 { return us * 1e-6 * m.in.model.Transfer.P50 }
	return text + fmt.Sprintf("; it needs %.2g cores in this cluster, which are included, and %.2g in each target cluster before replication (measured by hack/figures.sh links); verify does not test XDR",
		cores(m.base.ships*m.base.linked.Ship), cores(m.base.linked.Take))
}
