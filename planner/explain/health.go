package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
)

// goodHitRatio is the hit ratio above which more memory brings a cache little benefit.
const goodHitRatio = 0.95

// Health sets the findings and the advice of an observed cluster. On entry, h.Text must describe the cluster's
// spare capacity. On return, it holds all findings. memory may be nil.
func Health(h *planfile.Headroom, r *requirements.Requirements, memory *planfile.MemoryBudget) {
	x := h.Health
	Checks(x, r)
	var findings, remedies []string
	for _, c := range x.WithOutcome(planfile.CheckAtRisk) {
		findings = append(findings, riskText(&c))
		remedies = append(remedies, c.Remedy)
	}
	findings = append(findings, checkCountText(x))
	if c := x.Check(planfile.CheckMemory); c.Outcome == planfile.CheckOK && (!r.Today.Evicting || c.SecondsLeft != nil) {
		findings = append(findings, display.Capitalize(c.Evidence)+".")
		remedies = append(remedies, c.Remedy)
	}
	x.Findings = withoutEmpty(append(findings, h.Text, describeCache(x)))
	x.Advice = withoutEmpty(slices.Concat(remedies, capacityAdvice(h, r), memoryAdvice(memory), cacheAdvice(x, r)))
	if len(x.Advice) == 0 && x.Status == planfile.Sound {
		x.Advice = []string{"Nothing needs to change now."}
	}
	h.Text = strings.Join(x.Findings, " ")
	if unknown := r.Today.Unknown; len(unknown) > 0 {
		h.Notes = append(h.Notes, planfile.Notef(planfile.CodeNotEvaluated, "Not measured: %s.", requirements.Join(unknown)))
	}
}

func withoutEmpty(texts []string) []string {
	return slices.DeleteFunc(texts, func(text string) bool { return text == "" })
}

// growingParts names each part of the memory that can grow, and says how to stop its growth.
var growingParts = map[requirements.MemoryPart]struct{ name, remedy string }{
	"":                          {"the data", "Stop the growth with TTLs or faster consumers, or add memory."},
	requirements.PersistentKeys: {"the data without a TTL", "Stop the growth with TTLs or faster consumers, or add memory."},
	requirements.ExpiringKeys:   {"the data with a TTL", "Shorten the TTLs, enable eviction, or add memory."},
	requirements.ClientBuffers:  {"the memory of client buffers", "Find the slow client (CLIENT LIST), and set client-output-buffer-limit."},
}

func (w *checkWriter) memory() (evidence, remedy string) {
	const month, full = 30 * 24 * 3600, "Writes fail at that limit: raise the limit or delete data."
	t, x, u := w.today, w.health, w.req.Unevictable()
	part := growingParts[u.Growing]
	if planfile.OrInf(w.SecondsLeft) < month || w.Cause == planfile.Grows {
		remedy = part.remedy
	}
	switch {
	case w.Outcome == planfile.CheckNotRun && t.DataLimit+t.Memory == 0:
		return "neither a data limit nor the machines' memory is known", "Set today.type or today.memory."
	case w.Outcome == planfile.CheckNotRun:
		return "the growth of the data was not measured", ""
	case w.Cause == planfile.NearLimit && w.Utilization != nil && u.Bytes < t.DataBase():
		return fmt.Sprintf("memory that cannot be evicted takes %s of the data limit", display.Percent(*w.Utilization)), full
	case w.Cause == planfile.NearLimit && w.Utilization != nil && (x.Fills == nil || planfile.OrInf(x.Fills.LatestSec) > 0):
		return fmt.Sprintf("the data takes %s of its limit", display.Percent(*w.Utilization)), full
	case w.Cause == planfile.NearLimit:
		remedy = full
	case x.Cache && w.SecondsLeft != nil:
		return fmt.Sprintf("%s grows by %s an hour, cannot be evicted, and may fill the cache in %s", part.name,
			display.Bytes(u.Growth.P50), display.Seconds(*w.SecondsLeft)), remedy
	case x.Cache && (x.Fills == nil || t.Evicting):
		return "the data is a cache, which evicts keys at its limit", ""
	case x.Cache:
		return forecastText(x, t, "the data", t.DataGrowth.P50), ""
	}
	return forecastText(x, t, part.name, u.Growth.P50), remedy
}

func (w *checkWriter) evictions() (evidence, remedy string) {
	switch policy := w.req.Store.Policy; {
	case w.Outcome == planfile.CheckNotRun:
		return "it is unknown whether the server holds a queue", ""
	case w.Outcome == planfile.CheckAtRisk:
		return policy + " evicts keys without a TTL beside a queue, so waiting jobs can be lost",
			"Give the queue a server with noeviction. A volatile-* policy keeps the jobs, but can evict their locks."
	case w.today.Account.Queue && w.req.Store.EvictsAnyKey():
		return policy + " can evict the jobs of a queue, but does not yet", ""
	case w.today.Account.Queue:
		return policy + " keeps jobs without a TTL, but can evict locks that have one", ""
	case w.req.Store.EvictsAnyKey():
		return policy + " evicts any key, and no queue was seen", ""
	default:
		return policy + " evicts only keys with a TTL", ""
	}
}

// forecastText returns a clause that says when the subject, which grows by perHour bytes, reaches the limit. x.Fills
// must be set.
func forecastText(x *planfile.Health, t *requirements.Today, subject string, perHour float64) string {
	f := x.Fills
	growth, window := display.Bytes(perHour)+" an hour", display.Seconds(f.WatchedSec)
	reaches := "reaches " + f.Name
	if x.Cache {
		reaches += " and starts to evict"
	}
	switch {
	case f.LatestSec != nil && *f.LatestSec == 0 && t.DataUsed < t.DataBase():
		return fmt.Sprintf("the data reaches %s at its peaks", f.Name)
	case f.LatestSec != nil && *f.LatestSec == 0:
		return "the data has reached " + f.Name
	case f.EarliestSec == nil && t.DataCeiling > 0:
		return fmt.Sprintf("the data grows by %s, but levels off below %s, at up to %s, because the new keys expire",
			growth, f.Name, display.Bytes(t.DataCeiling))
	case f.LatestSec == nil && t.DataGrowth.P10 > 0:
		return "only data that can be evicted showed a steady growth in " + window
	case f.LatestSec == nil && f.Short:
		return fmt.Sprintf("the data showed no steady growth in %s, which is too short to tell when it reaches %s", window, f.Name)
	case f.LatestSec == nil:
		return "the data showed no steady growth in " + window
	}
	text := fmt.Sprintf("%s grows by %s and %s in %s to %s",
		subject, growth, reaches, display.Seconds(*f.EarliestSec), display.Seconds(*f.LatestSec))
	if f.Short {
		text += ", if the growth of " + window + " lasts"
	}
	return text
}

func describeCache(x *planfile.Health) string {
	switch {
	case x.HitRatio != nil && x.Cache:
		return fmt.Sprintf("The hit ratio is %s, with %s evictions a second.",
			display.Percent(*x.HitRatio), display.Number(x.EvictionsPerSec))
	case x.HitRatio != nil:
		return fmt.Sprintf("The hit ratio is %s.", display.Percent(*x.HitRatio))
	case x.EvictionsPerSec > 0:
		return fmt.Sprintf("There are %s evictions a second; the hit ratio was not measured.", display.Number(x.EvictionsPerSec))
	}
	return ""
}

// capacityAdvice returns the advice that no check gives: about wasted memory, and about the capacity after a failure.
func capacityAdvice(h *planfile.Headroom, r *requirements.Requirements) (list []string) {
	const noticeable = 64 << 20
	x, t := h.Health, &r.Today
	switch {
	case t.Fragmentation <= noticeable || t.Fragmentation <= t.Resident/3:
	case t.HeldByScripts():
		list = append(list, fmt.Sprintf("Cached scripts take %s of %s resident: pass changing values as arguments instead of generating scripts, then run SCRIPT FLUSH.",
			display.Bytes(t.ScriptMemory), display.Bytes(t.Resident)))
	default:
		list = append(list, fmt.Sprintf("Fragmentation takes %s of %s resident: enable activedefrag, or restart the process after a failover.",
			display.Bytes(t.Fragmentation), display.Bytes(t.Resident)))
	}
	for i := range h.Resources {
		res := &h.Resources[i]
		onlyAfterFailure := planfile.OrInf(res.Spare) <= 0 && planfile.OrInf(res.Healthy) <= 1+plan.Tolerance
		if onlyAfterFailure && (res.Resource != planfile.DataLimit || !x.Cache) {
			list = append(list, fmt.Sprintf("Add capacity for %s, as in the recommended cluster.", res.Name))
		}
	}
	if !h.Survives && r.Redundancy.FailNodes > 0 && !x.Cache {
		list = append(list, "Keep a replica of all data on another server, to tolerate the loss of one.")
	}
	return list
}

// canCaptureTraffic reports whether the plan may advise capturing the traffic of today's servers.
func canCaptureTraffic(r *requirements.Requirements) bool {
	if r.Today.Store.Name == "" {
		return r.Today.System == ""
	}
	s, err := registry.Open(r.Today.Store)
	return err != nil || !s.Caveats(r).NoCapture
}

// cacheAdvice says whether more memory would help a full cache.
func cacheAdvice(x *planfile.Health, r *requirements.Requirements) []string {
	switch {
	case !r.Today.Evicting || r.Targets.HitRatio > 0:
		return nil
	case r.Cache.Curve != nil:
		return []string{"Choose the size of the cache from its hit ratio against memory, or set targets.hit-ratio."}
	case x.HitRatio != nil && *x.HitRatio >= goodHitRatio:
		return []string{"The cache needs no more memory: nearly all lookups are hits."}
	case x.EvictionsPerSec == 0:
		return []string{"The cache evicted nothing during the observation, so more memory is unlikely to help."}
	case !canCaptureTraffic(r):
		return []string{"More memory may raise the hit ratio. To see by how much, log the requests in the application as a CSV trace " +
			"and plan with --set cache.trace=FILE."}
	}
	return []string{"More memory may raise the hit ratio. To see by how much, capture the traffic (headroom-loadgen capture) and plan with --set cache.trace=FILE."}
}

// cacheMayBeTooSmall reports whether today's cache is full and may be too small for its load.
func cacheMayBeTooSmall(t *requirements.Today) bool {
	ratio, _ := t.HitRatio()
	return t.Evicting && (t.Watched == 0 || t.Evictions > 0 && ratio < goodHitRatio)
}
