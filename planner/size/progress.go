package size

import "time"

// Progress describes the step that a job begins.
type Progress struct {
	Store       string // empty unless stores are compared
	Step, Steps int    // Step counts from 1
	Text        string
	Remaining   time.Duration // an estimate for the whole job, this step included
}

// progressTracker estimates the remaining time from the steps' nominal lengths, corrected by how long
// the completed steps took.
type progressTracker struct {
	report     func(Progress)
	durations  []time.Duration // the nominal length of each step; zero for a step that is reused
	stepsBegun int             // the steps begun so far
	startedAt  time.Time
	// estimatedEnd is the estimated end of the job when the current step began. timeAfterStep is
	// the part of that time that follows the step.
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
	// The first steps say little about the pace, so half a minute at the nominal pace is added.
	const prior = 30 * time.Second
	pace := float64(time.Since(t.startedAt)+prior) / float64(done+prior)
	t.estimatedEnd, t.timeAfterStep = time.Now().Add(time.Duration(pace*float64(left))), 0
	if t.stepsBegun < len(t.durations) {
		t.timeAfterStep = time.Duration(pace * float64(left-t.durations[t.stepsBegun]))
	}
	t.stepsBegun++
	t.reportSubstep(text)
}

// reportSubstep reports a part of the current step.
func (t *progressTracker) reportSubstep(text string) {
	t.send(t.stepsBegun, text, max(time.Until(t.estimatedEnd), t.timeAfterStep))
}

// reportLastStep reports a part of the last step, which estimates its own time.
func (t *progressTracker) reportLastStep(text string, left time.Duration) {
	t.send(len(t.durations), text, left)
}

func (t *progressTracker) send(step int, text string, left time.Duration) {
	if t.report != nil {
		t.report(Progress{Step: step, Steps: len(t.durations), Text: text, Remaining: left.Round(time.Second)})
	}
}
