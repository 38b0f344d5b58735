package size

import "time"

// Progress describes the step that a job begins.
type Progress struct {
	Store       string // empty unless stores are compared
	Step, Steps int    // Step counts from 1
	Text        string
	Remaining   time.Duration // an estimate for the whole job, this step included
}

// tracker estimates the remaining time from the steps' nominal lengths, corrected by how long
// the completed steps took.
type tracker struct {
	report  func(Progress)
	lengths []time.Duration // the nominal length of each step; zero for a step that is reused
	step    int             // the steps begun so far
	began   time.Time
	// ends is the estimated end of the job when the current step began, and later the part of that
	// time that follows the step.
	ends  time.Time
	later time.Duration
}

// begin reports the next step.
func (t *tracker) begin(text string) {
	var done, left time.Duration
	for i, d := range t.lengths {
		if i < t.step {
			done += d
		} else {
			left += d
		}
	}
	// The first steps say little about the pace, so half a minute at the nominal pace is added.
	const prior = 30 * time.Second
	pace := float64(time.Since(t.began)+prior) / float64(done+prior)
	t.ends, t.later = time.Now().Add(time.Duration(pace*float64(left))), 0
	if t.step < len(t.lengths) {
		t.later = time.Duration(pace * float64(left-t.lengths[t.step]))
	}
	t.step++
	t.within(text)
}

// within reports a part of the current step.
func (t *tracker) within(text string) { t.send(t.step, text, max(time.Until(t.ends), t.later)) }

// last reports a part of the last step, which estimates its own time.
func (t *tracker) last(text string, left time.Duration) { t.send(len(t.lengths), text, left) }

func (t *tracker) send(step int, text string, left time.Duration) {
	if t.report != nil {
		t.report(Progress{Step: step, Steps: len(t.lengths), Text: text, Remaining: left.Round(time.Second)})
	}
}
