package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// SummarizeSystem returns a plan as a row of a table of systems. The caller sets its name, source and warnings.
func SummarizeSystem(p *planfile.Plan) planfile.System {
	answer := NewAnswer(p, Terminal)
	s := planfile.System{Status: systemStatus(p), Answer: map[string]string{}, Risks: answer.Risks,
		IsEstimate: p.Model.IsDefaultEstimate, HasUnknowns: len(p.Unknowns) > 0}
	for _, line := range answer.Lines() {
		s.Answer[strings.ToLower(line.Label)] = line.Text
	}

	today := p.Option(planfile.OptionCurrent)
	if len(p.Options) > 0 {
		s.Recommended = new(p.Options[0])
		s.ChangeUSD, _ = BillChange(s.Recommended, today)
	}
	if today != nil {
		s.Today, s.Busiest = new(*today), cmp.Or(knownBusiest(p, today), busiestWhenHealthy(p))
	} else if stated := &p.Requirements.CurrentCluster; stated.Servers > 0 {
		s.Today = &planfile.PlanOption{Servers: stated.Servers, Type: cmp.Or(stated.Type, planfile.UnnamedType)}
	}
	return s
}

// busiestWhenHealthy returns the busiest resource of today's cluster without a failure, or nil. No more is known of a cluster
// that lacks a replica or a known type.
func busiestWhenHealthy(p *planfile.Plan) (b *planfile.Bottleneck) {
	for _, r := range cmp.Or(p.Headroom, &planfile.Headroom{}).Resources {
		if use := r.HealthyUtilization; use != nil && r.Origin != model.Default && (b == nil || *use > *b.Utilisation) {
			b = &planfile.Bottleneck{State: planfile.Healthy.Key(), Resource: r.Resource, Utilisation: use}
		}
	}
	return b
}

// systemStatus returns the verdict of the plan's Today line, or else of its first risk.
func systemStatus(p *planfile.Plan) planfile.SystemStatus {
	var health planfile.Status
	if p.Headroom != nil && p.Headroom.Health != nil {
		health = p.Headroom.Health.Status
	}

	switch today := p.Option(planfile.OptionCurrent); {
	case len(p.Options) == 0:
		return planfile.SystemInfeasible
	case today == nil && p.Requirements.CurrentCluster.Servers == 0:
		return planfile.SystemNew
	case today != nil && today.Obstacle.Outcome == planfile.Insufficient:
		return planfile.SystemInsufficient
	case health == planfile.StatusFailing, health == planfile.StatusAtRisk:
		return planfile.SystemAtRisk
	case today != nil && today.Obstacle.Outcome == planfile.BelowMargin:
		return planfile.SystemBelowMargin
	case today == nil, today.Obstacle.Outcome == planfile.Unchecked, lacksCPUAndData(p), health == planfile.StatusIncomplete:
		return planfile.SystemUnchecked
	}
	return planfile.SystemSufficient
}

// StatusName names the status of a system in a few words.
func StatusName(s planfile.SystemStatus) string {
	return cmp.Or(OutcomeName(planfile.Outcome(s)), strings.ReplaceAll(string(s), "_", " "))
}

// BriefAction names the recommendation for a system in a few words: its servers, and what else changes.
func BriefAction(s *planfile.System) (servers, details string) {
	switch o := s.Recommended; {
	case s.Status == planfile.SystemFailed:
		return "", ""
	case o == nil:
		return "no cluster suffices", ""
	case !s.NeedsChange():
		return "keep", ""
	}

	o, today := s.Recommended, cmp.Or(s.Today, &planfile.PlanOption{})
	var list sentences
	list.addIf(o.Store.Name != today.Store.Name, "%s", storeName(o.Store, o.Store))
	list.addIf(o.IsTiered() && !today.IsTiered(), "data tiering")
	list.addIf(o.Shards > 0 && o.Shards != max(today.Shards, 1), "%s", display.Plural(o.Shards, "shard"))
	list.addIf(today.Copies > 0 && o.Copies != today.Copies, "RF %d", o.Copies)
	return ServersName(o.Servers, cmp.Or(o.Action.BaseType, o.Type)), strings.Join(withoutEmpty(append(list, actionName(o))), ", ")
}

// SystemsAnswer returns the lines that precede a table of systems.
func SystemsAnswer(all *planfile.Systems) Answer {
	t := &all.Totals

	var statuses sentences
	for _, status := range slices.Concat(planfile.SystemRisks, []planfile.SystemStatus{planfile.SystemUnchecked, planfile.SystemSufficient}) {
		n := t.ByStatus[status]
		statuses.addIf(n == 1, "1 is %s", StatusName(status))
		statuses.addIf(n > 1, "%s are %s", display.Count(int64(n)), StatusName(status))
	}

	estimated, incomplete := 0, 0
	for _, s := range all.Rows {
		if s.IsEstimate {
			estimated++
		}
		if s.HasUnknowns {
			incomplete++
		}
	}
	var unsure sentences
	unsure.addIf(estimated > 0, "Estimated, not measured, for %s.", display.Plural(estimated, "system"))
	unsure.addIf(incomplete > 0, "A part of the load is unknown for %s.", display.Plural(incomplete, "system"))

	a := Answer{Do: totalsText(all), Unsure: joinSentences(omittedText(all), joinSentences(unsure...))}
	if len(statuses) > 0 {
		a.Today = display.List(statuses, "and") + "."
	}
	return a
}

// totalsText says how many systems should change, and what that does to the bill.
func totalsText(all *planfile.Systems) string {
	t := &all.Totals
	price := func(usd float64) string { return Price(usd, t.DerivedPrice) }
	switch numNew := t.ByStatus[planfile.SystemNew]; {
	case t.ByStatus[planfile.SystemFailed] == len(all.Rows):
		return "No system could be planned."
	case t.Changed == 0 && t.ByStatus[planfile.SystemInfeasible] > 0:
		return "No cluster meets the requirements of " + display.Plural(t.ByStatus[planfile.SystemInfeasible], "system") + "."
	case t.Changed == 0 && numNew > 0:
		return "Start " + display.Plural(numNew, "new system") + "."
	case t.Changed == 0:
		return "No change of servers is recommended."
	}

	text := fmt.Sprintf("Change %s of your %s", display.Count(int64(t.Changed)), display.Plural(len(all.Rows), "system"))
	switch net := t.SavingUSD - t.ExtraUSD; {
	case net > 0:
		text += fmt.Sprintf(", and save %s of %s a month", price(net), price(t.TodayUSD))
	case net < 0:
		text += fmt.Sprintf(", for %s a month more than today's %s", price(-net), price(t.TodayUSD))
	}
	if t.SavingUSD > 0 && t.ExtraUSD > 0 {
		text += fmt.Sprintf(": some cost %s less, and others %s more", price(t.SavingUSD), price(t.ExtraUSD))
	}
	return text + "."
}

// omittedText names the systems that the amounts leave out, or is empty.
func omittedText(all *planfile.Systems) string {
	count := all.Totals.ByStatus
	failed, infeasible, numNew := count[planfile.SystemFailed], count[planfile.SystemInfeasible], count[planfile.SystemNew]
	unpriced := len(all.Rows) - all.Totals.Compared - failed - infeasible - numNew

	var list sentences
	list.addIf(failed > 0, "%s that could not be planned", display.Plural(failed, "system"))
	list.addIf(infeasible > 0, "%s for which no cluster suffices", display.Plural(infeasible, "system"))
	list.addIf(unpriced > 0, "%s without comparable prices", display.Plural(unpriced, "system"))
	list.addIf(numNew > 0, "%s", display.Plural(numNew, "new system"))
	if len(list) == 0 {
		return ""
	}
	return "The totals leave out " + display.List(list, "and") + "."
}
