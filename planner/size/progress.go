package size

import (
	"time"

	"headroom/planner/internal/verify"
)

// Progress describes the step that a job begins, or a part of it.
type Progress = verify.Progress

// progressTracker estimates the remaining time from the steps' nominal lengths, corrected by how long
// the completed steps took.
type progressTracker struct {
	report     func(Progress)
	durations  []time.Duration // the nominal length of each step; zero for a step that is reused
	stepsBegun int             // the steps begun so far
	startedAt  time.Time
	// estimatedEnd is the time at which the job is expected to end, as estimated at the start of the current step.
	// timeAfterStep is the estimated duration of all later steps.
	estimatedEnd  time.Time
	timeAfterStep time.Duration
}

// beginStep reports the next step.
func (t *progressTracker) beginStep(text string) {
	var done, left time.Duration
	for i, d := range t.durations {
		if i < t.stepsBegun {
			done += d
		} else {
			left += d
		}
	}

	// Add half a minute at the nominal speed, so that the first few steps do not dominate the estimate.
	const prior = 30 * time.Second
	slowdown := float64(time.Since(t.startedAt)+prior) / float64(done+prior)
	t.estimatedEnd = time.Now().Add(time.Duration(slowdown * float64(left)))
	t.timeAfterStep = 0
	if t.stepsBegun < len(t.durations) {
		t.timeAfterStep = time.Duration(slowdown * float64(left-t.durations[t.stepsBegun]))
	}
	t.stepsBegun++
	t.reportSubstep(text)
}

// reportSubstep reports a part of the current step.
func (t *progressTracker) reportSubstep(text string) {
	t.send(t.stepsBegun, text, max(time.Until(t.estimatedEnd), t.timeAfterStep))
}

// reportLastStep reports progress within the last step. left is that step's own estimate of the remaining time.
func (t *progressTracker) reportLastStep(text string, left time.Duration) {
	t.send(len(t.durations), text, left)
}

func (t *progressTracker) send(step int, text string, left time.Duration) {
	if t.report != nil {
		t.report(Progress{Step: step, Steps: len(t.durations), Text: text, Remaining: left.Round(time.Second)})
	}
}
