package plan

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/catalog"
)

// Section is one part of a plan's summary: a title and its statements.
type Section struct {
	About string   `json:"about"`
	Lines []string `json:"lines"`
}

// pageBuilder collects the page.
type pageBuilder []Section

func (s *pageBuilder) about(title string) { *s = append(*s, Section{About: title}) }

// say adds a sentence to the last section; an empty one is left out.
func (s *pageBuilder) say(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); text != "" {
		last := &(*s)[len(*s)-1]
		last.Lines = append(last.Lines, text)
	}
}

// Section titles. The one-paragraph summary omits the assumptions.
const (
	titleRecommendation = "Recommendation"
	titleCost           = "Cost"
	titleTolerance      = "Failure tolerance"
	titleAssumed        = "Assumptions"
)

// page returns the summary of a plan that has an answer, section by section.
func (m *maker) page(p *Plan, choices []choice) []Section {
	c, s := &choices[0], pageBuilder{}
	s.about(titleRecommendation)
	m.sayRecommendation(s.say, p, c)
	s.about("Origin of the inputs")
	m.sayOrigins(s.say, p)

	s.about(titleCost)
	m.sayCost(s.say, p, choices)

	s.about(titleTolerance)
	m.sayLoss(s.say, c)
	if c.layout.Copies > 1 {
		s.say("%s", strings.Join(p.Guarantees, " "))
	}
	s.about(titleAssumed)
	p.sayAssumed(s.say)
	if changes := p.changes(); len(changes) > 0 {
		s.about("Sensitivity")
		for _, text := range changes {
			s.say("%s.", text)
		}
	}
	return s
}

// sayRecommendation names the cluster, the targets that were not evaluated, and the bottleneck.
func (m *maker) sayRecommendation(say func(string, ...any), p *Plan, c *choice) {
	best, meets := p.Best(), "the requirements in every failure scenario"
	if len(p.Unevaluated) > 0 {
		meets = "the requirements that could be evaluated"
	}
	say("Recommended: %d x %s%s, replication factor %d. This is the cheapest option that meets %s (%s probability).",
		best.Nodes, best.Type, c.placement(), best.Copies, meets, Odds(best.PFeasible))
	say("%s", p.Conditions)
	if s := best.Sharding; s != nil {
		say("Store: %s, %s.", p.Store.Title(), s.Text())
	} else if !p.Store.IsHeadroom() {
		say("Store: %s.", p.Store.Title())
	}
	for _, text := range m.storeLimits() {
		say("Not verified: %s.", text)
	}
	for _, line := range append(UnevaluatedText(p.Unevaluated), m.calibrationText()) {
		say("%s", line)
	}
	state, resource, use := c.loads.worst()
	text := "Bottleneck, with every input at its median: %s."
	if best.WhyNotFewer.State == structure {
		text = "Redundancy sets the node count. Busiest resource, with every input at its median: %s."
	}
	say(text, m.in.useWords(state, resource, use))
	say("Why not fewer nodes: %s.", best.WhyNotFewer.Text)
}

// Brief returns the sections of the summary that fit on one screen: the recommendation, its cost
// and its failure tolerance, without the alternatives.
func (p *Plan) Brief() []Section {
	if p.Answer == nil {
		return p.Page
	}
	var list []Section
	for _, s := range p.Page {
		if s.About == titleRecommendation || s.About == titleCost || s.About == titleTolerance {
			s.Lines = slices.DeleteFunc(slices.Clone(s.Lines), func(line string) bool {
				return strings.HasPrefix(line, excludedPrefix) || strings.HasPrefix(line, largerPrefix) || strings.HasPrefix(line, providersPrefix)
			})
			list = append(list, s)
		}
	}
	if text := p.GrowthText(); text != "" {
		list = append(list, Section{"Growth", []string{text + "."}})
	}
	return list
}

// summary is the page in one paragraph, without the list of assumptions.
func summary(page []Section) string {
	var lines []string
	for _, s := range page {
		if s.About != titleAssumed {
			lines = append(lines, s.Lines...)
		}
	}
	return strings.Join(lines, " ")
}

// sayAssumed lists the assumptions that cost servers.
func (p *Plan) sayAssumed(say func(string, ...any)) {
	free := 0
	for _, a := range p.Assumptions {
		if a.Saves == 0 {
			free++
			continue
		}
		price := ""
		if a.USD > 0 {
			price = fmt.Sprintf(", $%.2f an hour", a.USD)
		}
		say("%s%s.", upper(a.Text), price)
	}
	if free > 0 {
		say("Of the plan's %s, %d do not affect the node count.", plural(len(p.Assumptions), "assumption"), free)
	}
}

// upper begins a sentence.
func upper(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// changes lists the inputs that would change the recommendation.
func (p *Plan) changes() []string {
	var list, more []string
	for _, s := range p.Shadow {
		more = append(more, fmt.Sprintf("%s more %s (%s)", percent(s.More), resourceWords(slices.Index(resourceNames[:], s.Resource)), s.Amount))
	}
	switch {
	case len(more) == 0:
	case p.Shadow[0].Together:
		list = append(list, fmt.Sprintf("%s, together, would save %s", strings.Join(more, " and "), counted(p.Shadow[0].Saves)))
	default:
		list = append(list, fmt.Sprintf("%s would save %s", strings.Join(more, ", or "), counted(p.Shadow[0].Saves)))
	}
	if len(p.Tornado) > 0 {
		t := p.Tornado[0]
		list = append(list, fmt.Sprintf("The result is most sensitive to %s: %s at its p10 and %s at its p90, with all other inputs at their medians", t.Input, nodes(t.P10), nodes(t.P90)))
	}
	if text := p.GrowthText(); text != "" {
		list = append(list, text)
	}
	return list
}

// sayLoss describes the effects of a node failure.
func (m *maker) sayLoss(say func(string, ...any), c *choice) {
	mark, red := prior(m.in.model.RestsPace()), &m.in.req.Redundancy
	var lost []string
	if red.FailNodes > 0 {
		lost = append(lost, counted(red.FailNodes))
	}
	if red.FailRacks > 0 {
		lost = append(lost, plural(red.FailRacks, rackWord(c.kind)))
	}
	if len(lost) > 0 {
		say("The cluster tolerates the simultaneous loss of %s: every record keeps a replica, and the remaining nodes carry the load.", strings.Join(lost, ", or of "))
	}
	if m.in.req.Price == catalog.Spot {
		say("The provider may reclaim several spot machines at once, which can exceed this tolerance.")
	}
	if c.layout.Nodes == 1 {
		say("There is only one node. When it stops, no requests are served and records in memory are lost.")
		return
	}
	if c.layout.Copies == 1 {
		say("There is only one replica. When a node fails, its records are unavailable until it returns, and records in memory are lost.")
		return
	}
	if c.layout.sharded() {
		m.sayShardLoss(say, c)
		say("A shard is lost permanently %s%s.", Years(c.loads.mttdl/secondsPerYear), mark)
		return
	}
	say("When a node fails, failover takes about %s%s, and every record has %d replicas again after about %s%s.",
		span(m.in.model.Failover.P50), prior(m.in.model.Rests("failover_s")), c.layout.Copies, span(c.loads.rebuild[RollingRestart]+m.base.fillWait(c.layout.Copies)), mark)
	if text := m.base.fillDelayText(c.layout.Copies); text != "" {
		say("%s", text)
	}
	if c.loads.mttdl > 0 {
		say("A partition is lost permanently %s%s.", Years(c.loads.mttdl/secondsPerYear), mark)
	}
}
