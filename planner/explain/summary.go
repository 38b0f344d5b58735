package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
	"headroom/workloads/display"
)

// summaryBuilder collects the sections of a summary.
type summaryBuilder []planfile.Section

func (s *summaryBuilder) beginSection(topic planfile.NoteCode, title string) {
	*s = append(*s, planfile.Section{Topic: topic, Title: title})
}

// add adds the sentences that are not empty to the last section.
func (s *summaryBuilder) add(texts ...string) {
	last := &(*s)[len(*s)-1]
	last.Lines = append(last.Lines, planfile.Notes("", withoutEmpty(texts)...)...)
}

func (s *summaryBuilder) addf(format string, args ...any) { s.add(fmt.Sprintf(format, args...)) }

// Summarize sets the summary of a plan from its other fields. candidates are sorted best first.
func Summarize(pl *plan.Planner, p *planfile.Plan, candidates []plan.Candidate) {
	s := &summaryBuilder{}
	s.beginSection(planfile.TopicRecommendation, "Recommendation")
	switch {
	case p.RecommendedIndex != nil:
		writeFeasiblePlan(pl, s, p, candidates)
	case len(p.UnsupportedFeatures) > 0:
		s.add(explainRuledOutStore(pl))
	default:
		s.add(strings.Join(append(pl.Store.Topology().ScalingObstacles(pl.Req), whyNoRecommendation(p, candidates)), " "))
		if len(candidates) > 0 {
			s.beginSection(planfile.TopicRemedies, "Changes that would allow a plan")
			s.add(remedyText(p.Remedies), otherStoreText(p))
		}
	}
	p.SummarySections = *s
}

// writeFeasiblePlan writes the sections of a plan that has a recommendation.
func writeFeasiblePlan(pl *plan.Planner, s *summaryBuilder, p *planfile.Plan, candidates []plan.Candidate) {
	c := &candidates[0]
	writeRecommendation(pl, s, p, c)
	s.add(pl.Store.Topology().ScalingObstacles(pl.Req)...)
	s.beginSection(planfile.TopicOrigins, "Origin of the inputs")
	writeOrigins(pl, s, p)
	s.beginSection(planfile.TopicCost, "Cost")
	writeCost(pl, s, p, candidates)
	s.beginSection(planfile.TopicTolerance, "Failure tolerance")
	writeFailureTolerance(pl, s, c)
	if c.Layout.Copies > 1 {
		s.add(strings.Join(p.Guarantees, " "))
	}
	s.beginSection(planfile.TopicAssumptions, "Assumptions")
	writeCostlyAssumptions(p, s)
	if changes := sensitivitySentences(p); len(changes) > 0 {
		s.beginSection(planfile.TopicSensitivity, "Sensitivity")
		s.add(changes...)
	}
}

// writeRecommendation names the cluster, the targets that were not evaluated, and why fewer servers do not suffice.
func writeRecommendation(pl *plan.Planner, s *summaryBuilder, p *planfile.Plan, c *plan.Candidate) {
	best, meets := p.Best(), "the requirements in every failure scenario"
	if len(p.UnevaluatedTargets) > 0 {
		meets = "the requirements that could be evaluated"
	}
	if p.Options[0].Obstacle.Outcome == planfile.BelowMargin {
		s.addf("Recommended: %s. %s The limits in this plan omit the default margin.", describeCluster(c), CurrentSufficiencyText(p))
		if !best.WhyNotFewer.LacksRedundancy() { // its figures would omit that margin too
			best.WhyNotFewer.Text = "today's servers already lack the default margin"
		}
	} else {
		s.addf("Recommended: %s. It meets %s.", describeCluster(c), meets)
	}
	s.add(p.ProbabilityConditions)
	if best.Sharding != nil {
		s.addf("Store: %s, %s.", p.RecommendedStore().Title(), DescribeSharding(best.Sharding))
	} else if about := pl.Store.Traits().Description; about != "" {
		s.addf("Store: %s, %s. --store selects another.", p.Store.Title(), about)
	} else {
		s.addf("Store: %s.", p.Store.Title())
	}
	for _, text := range unverifiableParts(pl) {
		s.addf("Not verified: %s.", text)
	}
	for _, text := range UnevaluatedTargetTexts(p.UnevaluatedTargets) {
		s.addf("Not evaluated: %s", text)
	}
	s.add(calibrationText(pl))
	s.addf("Why not fewer servers: %s.", best.WhyNotFewer.Text)
}

// writeCostlyAssumptions lists the assumptions that increase the number of servers.
func writeCostlyAssumptions(p *planfile.Plan, s *summaryBuilder) {
	withoutEffect := 0
	for _, a := range p.Assumptions {
		if a.NodesSaved == 0 {
			withoutEffect++
			continue
		}
		price := ""
		if a.SavedUSD > 0 {
			price = ", " + MarkDerived(fmt.Sprintf("$%.2f an hour", a.SavedUSD), p.Best().DerivedPrice)
			if p.Requirements.Redundancy.Sites > 1 {
				price += " for all sites"
			}
		}
		s.addf("%s%s.", display.Capitalize(a.Text), price)
	}
	if withoutEffect > 0 {
		s.addf("Of the plan's %s, %d do not affect the server count.", display.Plural(len(p.Assumptions), "assumption"), withoutEffect)
	}
}

// sensitivitySentences lists the inputs that would change the recommendation.
func sensitivitySentences(p *planfile.Plan) []string {
	var list, additions sentences
	for _, s := range p.ShadowPrices {
		additions = append(additions, fmt.Sprintf("%s more %s (%s)", display.Percent(s.ExtraShare), planfile.ResourceName(s.Resource), s.Amount))
	}
	if len(additions) > 0 {
		first, subject := p.ShadowPrices[0], strings.Join(additions, ", or ")
		if first.NeededJointly {
			subject = strings.Join(additions, " and ") + ", together,"
		}
		list.addf("%s would save %s.", subject, FormatServers(first.NodesSaved))
	}
	if len(p.Sensitivities) > 0 {
		t := p.Sensitivities[0]
		list.addf("The result is most sensitive to %s: %s at its p10 and %s at its p90, with all other inputs at their medians.",
			requirements.DisplayedKey(t.Input), formatNodesOrNone(t.NodesAtP10), formatNodesOrNone(t.NodesAtP90))
	}
	if i := slices.IndexFunc(p.Growth, func(q planfile.GrowthQuarter) bool { return q.Step != "" }); i >= 0 {
		q := &p.Growth[i]
		list.addf("The cheapest step that lasts until month %.0f: %s, for %s in total.", q.Months, q.Step,
			monthlyBill(q.USDPerMonth, q.DerivedPrice))
	}
	return list
}

// writeFailureTolerance describes the failures that the cluster tolerates, and the effects of a node failure.
func writeFailureTolerance(pl *plan.Planner, s *summaryBuilder, c *plan.Candidate) {
	words, redundancy := pl.Store.Topology().Phrases(), &pl.Req.Redundancy
	var lost []string
	if redundancy.FailNodes > 0 {
		lost = append(lost, FormatServers(redundancy.FailNodes))
	}
	if redundancy.FailRacks > 0 {
		lost = append(lost, formatZones(redundancy.FailRacks))
	}
	if len(lost) > 0 {
		s.addf("The cluster tolerates the simultaneous loss of %s: %s.", strings.Join(lost, ", or of "), words.ToleratedFailure)
	}
	switch {
	case c.Layout.Nodes == 1:
		s.addf("There is only one server. When it stops, no requests are served and records in memory are lost.")
	case c.Layout.Copies == 1:
		s.add(words.Unreplicated)
	default:
		writeRecovery(pl, s, c, words)
	}
}

// writeRecovery describes the failover and the rebuild of a cluster with replicas, and its risk of data loss.
func writeRecovery(pl *plan.Planner, s *summaryBuilder, c *plan.Candidate, words topology.Phrases) {
	copies, rebuildOrigin := c.Layout.Copies, defaultEstimateSuffix(pl.Model.UsesDefaultRebuildRate())
	hasSpareNode, delay := c.Layout.Nodes > copies, 0.0
	if hasSpareNode {
		delay = pl.MedianDemand.MigrationDelay(copies)
	}
	if words.Recovery != nil && pl.Req.KnowsData() {
		failover := store.MachineFailoverTime(pl.Store, pl.Model.Failover.P50)
		s.add(words.Recovery(topology.RecoveryTexts{
			Nodes:         c.Layout.Nodes,
			Copies:        copies,
			Failover:      display.Seconds(failover) + defaultEstimateSuffix(pl.Model.UsesDefault("failover_s")),
			Downtime:      display.Seconds(pl.MedianDemand.Downtime),
			Rebuild:       display.Seconds(c.Loads.RebuildSec[planfile.RollingRestart] + delay),
			RebuildOrigin: rebuildOrigin,
		}))
	}
	if hasSpareNode {
		s.add(fillDelayText(&pl.MedianDemand, copies))
	}
	if slowest := pl.ThrottledRebuild(c, planfile.RollingRestart); slowest > 0 {
		s.addf("Latency can exceed its target meanwhile. If you remove migrate-rate from the configuration, "+
			"the rebuild yields to clients and takes up to %s.", display.Seconds(slowest+delay))
	}
	s.add(deploymentOf(pl, c).FailoverNotes...)
	if c.Loads.MTTDL > 0 {
		s.addf("With independent failures only, a %s is lost permanently %s%s.",
			words.Unit, FormatFrequency(c.Loads.MTTDL/plan.SecondsPerYear), rebuildOrigin)
	}
}

// fillDelayText describes the effect of migrate-fill-delay. It is empty without a delay.
func fillDelayText(d *plan.Demand, copies int) string {
	wait := d.MigrationDelay(copies)
	switch {
	case wait == 0:
		return ""
	case d.ReturnsWithinFillDelay(copies):
		return fmt.Sprintf("That includes %s until the server returns, which is within migrate-fill-delay. The plan has no space for the data of a server "+
			"that stays away longer: its partitions may then remain under-replicated.", display.Seconds(wait))
	}
	return fmt.Sprintf("That includes the migrate-fill-delay of %s.", display.Seconds(wait))
}

func defaultEstimateSuffix(isDefault bool) string {
	if isDefault {
		return " (default estimate)"
	}
	return ""
}

func formatNodesOrNone(n int) string {
	if n == 0 {
		return "no feasible cluster"
	}
	return FormatServers(n)
}

// FormatServers formats a number of servers.
func FormatServers(n int) string { return display.Plural(n, "server") }

func formatZones(n int) string { return display.Plural(n, "zone") }

// CountWithNoun joins a formatted number and a phrase whose first word is a plural in s. That word becomes
// singular after 1: "1 read a second", "1.5 reads a second".
func CountWithNoun(number, phrase string) string {
	if noun, _, _ := strings.Cut(phrase, " "); number == "1" {
		phrase = strings.TrimSuffix(noun, "s") + phrase[len(noun):]
	}
	return number + " " + phrase
}
