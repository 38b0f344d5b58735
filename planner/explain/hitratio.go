package explain

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// FormatHitRatio formats a hit ratio, such as "93.4%".
func FormatHitRatio(share float64) string { return fmt.Sprintf("%.1f%%", 100*share) }

// FormatHitRatioRange formats the hit ratio of a point, as a range if the trace is too short to determine it.
func FormatHitRatioRange(p model.HitPoint) string {
	if p.IsConclusive() {
		return FormatHitRatio(p.Low)
	}
	return FormatHitRatio(p.Low) + " to " + FormatHitRatio(p.High)
}

// HitRatioText describes a hit ratio curve in a few sentences.
func HitRatioText(h *planfile.HitRatio) string {
	if len(h.Points) == 0 {
		return ""
	}

	var text sentences
	if h.Target != nil {
		text.addf("%s", hitTargetText(h))
	}
	if h.AtCurrentSize != nil {
		measured := ""
		if h.Measured != nil {
			measured = " (measured: " + FormatHitRatio(*h.Measured) + ")"
		}
		text.addf("Today's %s give %s%s.", display.Bytes(h.AtCurrentSize.Bytes), FormatHitRatioRange(*h.AtCurrentSize), measured)
	}

	last := h.Points[len(h.Points)-1]
	_, enough := h.MemoryFor(last.Low - 0.005) // within half a percentage point of the largest cache
	switch {
	case h.Reads < model.MinCurveReads:
		text.addf("The trace is too short to tell: it has %d reads after the warm-up, and needs %s.",
			h.Reads, display.Thousands(model.MinCurveReads))
	case !last.IsConclusive():
		text.addf("The trace is too short to tell the hit ratio %s; record a longer one.", undecidedSizesText(h))
	default:
		text.addf("The hit ratio levels off at %s with %s.", FormatHitRatio(last.Low), display.Bytes(enough))
	}
	return joinSentences(text...)
}

// undecidedSizesText names the cache sizes for which the trace is too short to determine the hit ratio.
func undecidedSizesText(h *planfile.HitRatio) string {
	for _, p := range slices.Backward(h.Points) {
		if p.IsConclusive() {
			return "above " + display.Bytes(p.Bytes)
		}
	}
	return "at any size"
}

func hitTargetText(h *planfile.HitRatio) string {
	const muchMore = 1.25
	t := h.Target
	ratio := FormatHitRatio(t.Ratio)
	switch {
	case t.PossibleBytes == 0:
		return fmt.Sprintf("No amount of memory gives a hit ratio of %s.", ratio)
	case t.CertainBytes == 0:
		return fmt.Sprintf("The trace does not show how much memory a hit ratio of %s needs. The plan is sized for %s, which may be too little.",
			ratio, display.Bytes(t.PlannedBytes))
	}
	text := fmt.Sprintf("A hit ratio of %s needs %s; the plan is sized for %s, because servers only approximate LRU.",
		ratio, display.Bytes(t.CertainBytes), display.Bytes(t.PlannedBytes))
	if t.CertainBytes > muchMore*t.PossibleBytes {
		text += fmt.Sprintf(" A longer trace may show that as little as %s suffice.", display.Bytes(t.PossibleBytes))
	}
	return text
}

// unevaluatedHitRatio lists targets.hit-ratio as unevaluated if the trace cannot confirm the target at any cache size.
// Otherwise it returns nil.
func unevaluatedHitRatio(r *requirements.Requirements) []planfile.UnevaluatedTarget {
	if c := r.Cache.Curve; c != nil && r.Targets.HitRatio > 0 {
		if _, certain := c.MemoryFor(r.Targets.HitRatio); certain == 0 {
			return []planfile.UnevaluatedTarget{{Target: "targets.hit-ratio", Value: FormatHitRatio(r.Targets.HitRatio),
				Reason: fact.New("unevaluated:short_trace")}}
		}
	}
	return nil
}

// HitRatioNotes lists the reasons why the curve may not describe the real cache.
func HitRatioNotes(h *planfile.HitRatio, r *requirements.Requirements) []string {
	var notes sentences
	// negligible is a share of the data, the requests or the keys. maxError is a difference between two hit ratios.
	const negligible, maxError = 0.02, 0.03
	trace := &h.Trace
	if predicted, measured := h.AtCurrentSize, h.Measured; predicted != nil && measured != nil {
		notes.addIf(*measured < predicted.Low-maxError || *measured > predicted.High+maxError,
			"The curve does not explain the measured hit ratio: the trace may not be typical, or may lack some of the keys.")
	}
	pinned := r.PinnedBytes()
	notes.addIf(pinned > negligible*r.CurrentCluster.DataUsed, "Every size includes %s of keys without a TTL, which cannot be evicted. "+
		"If they may be, set store.maxmemory-policy=%s.", display.Bytes(pinned), requirements.LRUPolicy)
	notes.addIf(r.Store.EvictionPolicy != "" && r.Store.EvictionPolicy != requirements.LRUPolicy, "The curve is for %s, but the policy is %s.",
		requirements.LRUPolicy, r.Store.EvictionPolicy)
	notes.addIf(float64(trace.Skipped) > negligible*float64(trace.Requests),
		"The curve leaves out %s commands that are not on strings or hashes, and the memory of their keys.",
		display.Thousands(float64(trace.Skipped)))
	notes.addIf(float64(trace.AssumedSizes) > negligible*float64(trace.Keys), "The trace does not show the size of %s keys, so their sizes are assumed.",
		display.Thousands(float64(trace.AssumedSizes)))
	notes.addIf(trace.Truncated > 0, "%s values above 8 MiB are counted as 8 MiB, so the memory is too low.", display.Thousands(float64(trace.Truncated)))
	notes.addIf(trace.Seconds == 0, "The trace has no timestamps, so no key expires.")
	notes.addIf(trace.Incomplete, "The capture ended early, so it may lack requests.")
	return notes
}

// HitRatioSource describes the data from which a hit ratio curve was computed.
func HitRatioSource(h *planfile.HitRatio) string {
	t := &h.Trace
	text := fmt.Sprintf("Simulated LRU in the memory of %s, from %s for %s",
		h.Store.Title(), CountWithNoun(display.LargeCount(float64(t.Requests)), "requests"), CountWithNoun(display.LargeCount(float64(t.Keys)), "keys"))
	if t.Seconds > 0 {
		text += " in " + display.Seconds(t.Seconds)
	}
	if h.SampledShare < 1 {
		text += fmt.Sprintf(", with a sample of %s of the keys", display.Percent(h.SampledShare))
	}
	return text + "."
}

// HitRatioRow is one cache size in the hit ratio table. Mark is "today", "planned" or empty.
type HitRatioRow struct {
	model.HitPoint
	Mark string
}

// HitRatioRows selects the points of a curve for a table: today's size, the planned size, and the
// largest powers of two.
func HitRatioRows(h *planfile.HitRatio) (rows []HitRatioRow) {
	const doublings = 6
	if len(h.Points) == 0 {
		return nil
	}
	if h.AtCurrentSize != nil {
		rows = append(rows, HitRatioRow{*h.AtCurrentSize, "today"})
	}
	if h.Target != nil && h.Target.PlannedBytes > 0 {
		rows = append(rows, HitRatioRow{h.At(h.Target.PlannedBytes), "planned"})
	}
	largest := h.Points[len(h.Points)-1].Bytes
	size := math.Exp2(math.Ceil(math.Log2(largest)))
	for i := 0; i < doublings && size > h.Points[0].Bytes; i, size = i+1, size/2 {
		if !slices.ContainsFunc(rows, func(r HitRatioRow) bool { return r.Bytes == size }) {
			rows = append(rows, HitRatioRow{HitPoint: h.At(size)})
		}
	}
	slices.SortStableFunc(rows, func(a, b HitRatioRow) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return rows
}
