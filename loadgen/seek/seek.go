// Package seek implements the rate search for the knee: it chooses the rate and duration of
// each probe, and derives the result from their outcomes. It is a pure state machine that
// generates no load and uses no clock or randomness.
//
// The resulting rate is the one that passed the confirmation, or else the highest that passed a
// statistically decided probe. An undecided probe steers the search, but is never its result.
//
// Start reading at Search.Next.
package seek

import (
	"cmp"
	"math"
	"time"

	"headroom/loadgen/result"
)

// Limits of a search.
const (
	// growth of the rate while it holds, and shrink while nothing held: a wrong
	// start costs more downwards, because each failure has to drain.
	growth = 2.0
	shrink = 4.0
	// floor ends the way down: a target that cannot do one operation a second has
	// no knee.
	floor = 1.0
	// stepsMax bounds a search whose outcomes contradict each other.
	stepsMax = 64
	// retreat is the next rate to confirm when one was not confirmed, taken once
	// more after each further failure: what took seconds to hold may be far above
	// what holds for a minute.
	retreat     = 0.92
	confirmsMax = 6
	// upShare and downShare are the overload and the return of the hysteresis
	// check, of the lowest rate that failed and of the answer.
	upShare   = 1.2
	downShare = 0.8
)

// Config says how to search. All fields must be set but Max.
type Config struct {
	Start      float64       // first rate, operations per second
	Max        float64       // no rate above it; 0 means none
	Resolution float64       // end of the bisection: high/low - 1
	Budget     time.Duration // of everything
	Probe      time.Duration // of one try, at most
	Confirm    time.Duration // 0: no confirmation
	Overhead   time.Duration // of a try beside its length: warm-up, drain
	Hysteresis bool
	// Elastic says that tries end by themselves, usually long before their
	// Length: then the budget is planned with what the longest so far took, and
	// before the first with Guess.
	Elastic bool
	Guess   time.Duration
}

// Step is a try.
type Step struct {
	Phase  string // result.PhaseProbe, …
	Rate   float64
	Length time.Duration
}

// Search is a search under way.
type Search struct {
	cfg      Config
	phase    string
	rate     float64
	lo, hi   float64       // the bounds that steer the search, from undecided probes too; 0 means none
	high     float64       // the lowest rate that was decided to fail
	held     []float64     // the rates that passed or leaned towards passing
	passed   []float64     // the rates that were decided to pass
	longest  time.Duration // so far, before the first the guess
	took     bool          // longest was measured
	steps    int
	confirms int
	ceiling  bool // the generator or Max ended the way up
	// Confirmed and Short tell how the search ended: the answer was confirmed; the
	// budget did not allow what was left.
	Confirmed, Short bool
}

// New begins a search.
func New(cfg Config) *Search {
	if cfg.Max > 0 {
		cfg.Start = min(cfg.Start, cfg.Max)
	}
	return &Search{cfg: cfg, phase: result.PhaseProbe, rate: cfg.Start, longest: cfg.Guess}
}

// Next returns the next try when spent of the budget is gone, false at the end.
func (s *Search) Next(spent time.Duration) (Step, bool) {
	if s.steps++; s.steps > stepsMax {
		return Step{}, false
	}
	left := s.cfg.Budget - spent
	try := s.expected(s.cfg.Probe) + s.cfg.Overhead
	reserve := time.Duration(0)
	if s.cfg.Confirm > 0 {
		reserve = s.expected(s.cfg.Confirm) + s.cfg.Overhead
	}
	if (s.phase == result.PhaseProbe || s.phase == result.PhaseBisect) && s.lo > 0 && left < try+reserve {
		s.Short = true
		s.confirmNext()
	}
	switch s.phase {
	case result.PhaseProbe, result.PhaseBisect:
		if left < try {
			s.Short = true
			return Step{}, false
		}
		return Step{s.phase, s.rate, s.cfg.Probe}, true
	case result.PhaseConfirm:
		if left < reserve {
			// A shorter confirmation is none: its length is what was promised.
			s.Short = true
			return Step{}, false
		}
		return Step{s.phase, s.rate, s.cfg.Confirm}, true
	case result.PhaseUp, result.PhaseDown:
		if left < try {
			s.Short = true
			return Step{}, false
		}
		return Step{s.phase, s.rate, s.cfg.Probe}, true
	}
	return Step{}, false
}

// Took tells how long the last try was.
func (s *Search) Took(d time.Duration) {
	if !s.took {
		s.longest, s.took = 0, true
	}
	s.longest = max(s.longest, d)
}

// expected is what a try of at most d takes, as far as is known.
func (s *Search) expected(d time.Duration) time.Duration {
	if s.cfg.Elastic && s.longest > 0 {
		return min(d, s.longest+s.longest/4)
	}
	return d
}

// Done tells the outcome of the try that Next returned last; lean is the side
// on which an undecided one stands.
func (s *Search) Done(outcome, lean result.Outcome) {
	if outcome == result.GeneratorLimited {
		s.ceiling = true
		outcome, lean = result.Undecided, result.Fails
	}
	held := outcome == result.Holds || outcome == result.Undecided && lean == result.Holds
	rate := s.rate
	if s.phase == result.PhaseUp || s.phase == result.PhaseDown {
		s.after()
		return
	}
	switch {
	case outcome == result.Holds:
		s.passed = append(s.passed, rate)
	case outcome == result.Fails && (s.high == 0 || rate < s.high):
		s.high = rate
	}
	if held {
		s.held = append(s.held, rate)
		s.lo = max(s.lo, rate)
	} else {
		s.hi, s.lo = rate, highestBelow(s.held, rate)
	}
	if s.phase == result.PhaseConfirm {
		s.confirmed(held)
		return
	}
	s.choose()
}

// choose picks the rate after a probe or a bisection.
func (s *Search) choose() {
	switch {
	case s.lo == 0: // nothing holds yet
		s.phase, s.rate = result.PhaseProbe, s.hi/shrink
		if s.rate < floor {
			s.phase = ""
		}
	case s.hi == 0:
		s.phase, s.rate = result.PhaseProbe, s.lo*growth
		if s.cfg.Max > 0 && s.rate >= s.cfg.Max {
			s.rate = s.cfg.Max
			if s.lo >= s.cfg.Max {
				s.ceiling = true
				s.confirmNext()
			}
		}
	case s.hi/s.lo <= 1+s.cfg.Resolution:
		s.confirmNext()
	default:
		s.phase, s.rate = result.PhaseBisect, math.Sqrt(s.lo*s.hi)
	}
}

func (s *Search) confirmNext() {
	s.rate, s.phase = s.lo, result.PhaseConfirm
	if s.cfg.Confirm == 0 {
		s.phase = ""
		s.overload()
	}
}

// confirmed follows a confirmation.
func (s *Search) confirmed(held bool) {
	if held {
		s.Confirmed, s.lo = true, s.rate // a higher rate may have passed a short probe
		s.overload()
		return
	}
	s.confirms++
	s.rate *= math.Pow(retreat, float64(s.confirms))
	if s.confirms == confirmsMax || s.rate < floor {
		s.phase = ""
	}
}

// overload goes on with the hysteresis check where there is a rate to exceed.
func (s *Search) overload() {
	s.phase = ""
	if s.cfg.Hysteresis && s.hi > 0 && s.Answer() > 0 && !s.ceiling {
		s.phase, s.rate = result.PhaseUp, s.hi*upShare
	}
}

func (s *Search) after() {
	if s.phase == result.PhaseUp {
		s.phase, s.rate = result.PhaseDown, s.Answer()*downShare
		return
	}
	s.phase = ""
}

// Answer returns the rate that passed the confirmation. Without one, it returns the highest rate
// that was decided to pass and is below every rate that failed, or 0.
func (s *Search) Answer() float64 {
	if s.Confirmed {
		return s.lo
	}
	return highestBelow(s.passed, cmp.Or(s.hi, math.Inf(1)))
}

// Interval returns the answer and the lowest rate that was decided to fail. Each is 0 if there
// is none.
func (s *Search) Interval() (low, high float64) { return s.Answer(), s.high }

// highestBelow returns the highest rate that is less than limit, or 0.
func highestBelow(rates []float64, limit float64) (highest float64) {
	for _, r := range rates {
		if r < limit {
			highest = max(highest, r)
		}
	}
	return highest
}

// Ceiling reports that the way up ended without the target failing.
func (s *Search) Ceiling() bool { return s.ceiling }
