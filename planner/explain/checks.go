package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// CheckTitle names a check in a sentence or table.
func CheckTitle(name planfile.CheckName) string {
	if name == planfile.CheckCPU {
		return "CPU"
	}
	return strings.ReplaceAll(string(name), "_", " ")
}

// CheckOutcome names an outcome in a sentence or table.
func CheckOutcome(o planfile.CheckOutcome) string { return strings.ReplaceAll(string(o), "_", " ") }

// CheckSummary returns the verdict, followed by each risk and each note with its remedy. health may be nil.
func CheckSummary(health *planfile.Health) (lines []string) {
	if health == nil {
		return nil
	}
	lines = []string{checkCountText(health)}
	for _, c := range findings(health) {
		lines = append(lines, strings.TrimSpace(findingText(&c)+" "+c.Remedy))
	}
	return lines
}

// findings returns the checks that are at risk, the most urgent first. Those with growth or a note follow, and then the
// inconclusive ones.
func findings(health *planfile.Health) []planfile.HealthCheck {
	all := slices.Concat(health.WithOutcome(planfile.CheckAtRisk), health.WithOutcome(planfile.CheckOK),
		health.WithOutcome(planfile.CheckNotRun))
	return slices.DeleteFunc(all, func(c planfile.HealthCheck) bool {
		if c.Outcome == planfile.CheckNotRun {
			return !c.Inconclusive
		}
		return c.Remedy == "" && !c.IsGrowing()
	})
}

// FirstLimit names the limit that is reached first, such as "connections, in 14 s". It is empty if no limit is known.
func FirstLimit(health *planfile.Health) string {
	switch c := health.Check(health.FirstLimit); {
	case c == nil:
		return ""
	case c.SecondsLeft == nil:
		return fmt.Sprintf("%s, at %s of its limit", CheckTitle(c.Name), display.Percent(*c.Utilization))
	case *c.SecondsLeft == 0:
		return CheckTitle(c.Name) + ", now"
	default:
		return CheckTitle(c.Name) + ", in " + display.Seconds(*c.SecondsLeft)
	}
}

// findingText describes a finding without its remedy.
func findingText(c *planfile.HealthCheck) string {
	switch {
	case c.SecondsToWatch > 0:
		return "Undecided (" + CheckTitle(c.Name) + "): " + c.Evidence + "."
	case c.Inconclusive:
		return "Not checked (" + CheckTitle(c.Name) + "): " + c.Evidence + "."
	case c.IsGrowing():
		return "Growth: " + c.Evidence + "."
	case c.Cause == "":
		return "Note: " + c.Evidence + "."
	case c.Cause == planfile.CauseFailsNow:
		return "Not healthy: " + c.Evidence + "."
	}
	return "At risk: " + c.Evidence + "."
}

// checkCountText gives the verdict in one line. It counts the checks by outcome, and names those that could not run.
func checkCountText(health *planfile.Health) string {
	text := fmt.Sprintf("%d of %d checks are ok", health.Count(planfile.CheckOK), len(health.Checks))
	switch health.Status {
	case planfile.StatusHealthy:
		verdict := "Healthy: "
		if health.NotChecked > 0 {
			verdict = "No risk found: "
		}
		text = verdict + text
	case planfile.StatusIncomplete:
		text = "Health unknown (incomplete): " + text
	case planfile.StatusGrowing:
		text = "Growing toward a limit: " + text
	case planfile.StatusFailing:
		text = fmt.Sprintf("Failing: %s, %d at risk", text, health.Count(planfile.CheckAtRisk))
	default:
		text = fmt.Sprintf("Needs attention: %s, %d at risk", text, health.Count(planfile.CheckAtRisk))
	}
	if health.NotChecked == 0 {
		return text + "; all could run."
	}
	text += fmt.Sprintf("; %d could not run", health.NotChecked)
	if named := text + " (" + CheckTitles(health.WithOutcome(planfile.CheckNotRun)) + ")."; len(named) <= display.TerminalWidth {
		return named
	}
	return text + "."
}

// CheckTitles names several checks, with commas between them.
func CheckTitles(list []planfile.HealthCheck) string {
	var titles []string
	for _, c := range list {
		titles = append(titles, CheckTitle(c.Name))
	}
	return strings.Join(titles, ", ")
}
