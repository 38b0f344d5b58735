package pace

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"headroom/workloads/units"
)

const (
	// sineSegments is the number of linear segments that approximate one period of a sine. With 256, the error
	// is at most 0.008 % of the amplitude.
	sineSegments = 256
	// maxSteps bounds the steps of a profile.
	maxSteps = 1000
	// stepsPerRamp is the number of steps into which Steps divides a ramp.
	stepsPerRamp = 10
	// minSinePeriod is the shortest period of a sine. The lanes cannot follow faster changes.
	minSinePeriod = 100 * time.Millisecond
)

// Profile is a piecewise linear rate over time. After the last segment, either the final rate continues or
// the whole profile repeats. A Profile is immutable.
type Profile struct {
	segments []segment
	repeats  bool
	// lengthSeconds is the total duration of the segments in seconds, and totalArrivals is their expected number of
	// arrivals.
	lengthSeconds, totalArrivals float64
	// warmupSeconds is the number of seconds before the first segment, during which the initial rate applies.
	warmupSeconds float64
	description   string
}

// segment is a part of a profile in which the rate changes linearly. Times are in seconds.
type segment struct {
	start, startRate, slope float64 // start time, initial rate, and change of the rate per second
	arrivalsBefore          float64 // expected arrivals before the segment
}

// ConstantProfile returns a profile with a constant rate, which must be positive.
func ConstantProfile(rate units.Rate) *Profile {
	return &Profile{description: rate.String(), segments: []segment{{startRate: float64(rate)}}}
}

// Piece is a segment of a profile. Over Length, the rate changes linearly from From to To, in operations per
// second.
type Piece struct {
	Length   time.Duration
	From, To float64
}

// PiecewiseProfile returns a profile of consecutive pieces, each of which must have a positive length. The final rate
// continues after the last piece. text is the description that String returns.
func PiecewiseProfile(text string, pieces []Piece) *Profile {
	p := repeatingProfile(text, pieces)

	// An endless segment at the final rate takes the place of the repetition.
	p.repeats = false
	finalRate := pieces[len(pieces)-1].To
	p.segments = append(p.segments, segment{start: p.lengthSeconds, startRate: finalRate, arrivalsBefore: p.totalArrivals})
	return p
}

// repeatingProfile returns a profile that starts over after its last piece.
func repeatingProfile(text string, pieces []Piece) *Profile {
	p := &Profile{description: text, repeats: true}
	for _, s := range pieces {
		length := s.Length.Seconds()
		p.segments = append(p.segments, segment{
			start:          p.lengthSeconds,
			startRate:      s.From,
			slope:          (s.To - s.From) / length,
			arrivalsBefore: p.totalArrivals,
		})
		p.lengthSeconds += length
		p.totalArrivals += (s.From + s.To) / 2 * length
	}
	return p
}

// profileSyntax describes the syntax of ParseProfile for error messages.
const profileSyntax = "a rate such as 20k/s, 'ramp 1k/s 20k/s 60s' (from, to, in), 'steps 1k/s,5k/s,2k/s 10s' (each so long) or " +
	"'sine 10k/s 5k/s 30s' (mean, swing, period)"

// ParseProfile reads "20k/s", "ramp 1k/s 20k/s 60s", "steps 1k/s,5k/s 10s" or
// "sine 10k/s 5k/s 30s".
func ParseProfile(s string) (*Profile, error) {
	words := joinUnits(strings.Fields(s))
	if len(words) < 2 {
		rate, err := units.ParseRate(s)
		if err != nil {
			return nil, fmt.Errorf("%w; or %s", err, profileSyntax)
		}
		return ConstantProfile(rate), nil
	}
	var p *Profile
	err := errors.New("unknown form")
	switch {
	case len(words) == 4 && words[0] == "ramp":
		p, err = parseRamp(words[1:])
	case len(words) == 3 && words[0] == "steps":
		p, err = parseSteps(words[1:])
	case len(words) == 4 && words[0] == "sine":
		p, err = parseSine(words[1:])
	}
	if err != nil {
		return nil, fmt.Errorf("schedule %q: %w: want %s", s, err, profileSyntax)
	}
	return p, nil
}

// joinUnits joins each number with the unit that follows it, so that "20 k/s" becomes one word.
func joinUnits(words []string) []string {
	var out []string
	for _, w := range words {
		last := len(out) - 1
		if last >= 0 && startsWithDigit(out[last]) && !startsWithDigit(w) {
			out[last] += " " + w
		} else {
			out = append(out, w)
		}
	}
	return out
}

func startsWithDigit(word string) bool { return '0' <= word[0] && word[0] <= '9' }

// parseRatesAndDuration parses a list of rates, which may be zero, followed by a positive duration.
func parseRatesAndDuration(words []string) (rates []float64, length time.Duration, err error) {
	for _, w := range words[:len(words)-1] {
		rate := units.Rate(0)
		if w != "0/s" && w != "0" {
			if rate, err = units.ParseRate(w); err != nil {
				return nil, 0, err
			}
		}
		rates = append(rates, float64(rate))
	}
	if length, err = units.ParseDuration(words[len(words)-1]); err != nil {
		return nil, 0, err
	}
	if length <= 0 {
		return nil, 0, errors.New("a length of zero")
	}
	return rates, length, nil
}

func parseRamp(words []string) (*Profile, error) {
	r, length, err := parseRatesAndDuration(words)
	if err != nil {
		return nil, err
	}
	if r[0]+r[1] == 0 {
		return nil, errors.New("the rate is always zero")
	}
	text := fmt.Sprintf("ramp %v to %v in %v", units.Rate(r[0]), units.Rate(r[1]), length)
	return PiecewiseProfile(text, []Piece{{length, r[0], r[1]}}), nil
}

func parseSteps(words []string) (*Profile, error) {
	list := strings.Split(words[0], ",")
	if len(list) > maxSteps {
		return nil, fmt.Errorf("%d steps, at most %d", len(list), maxSteps)
	}
	r, length, err := parseRatesAndDuration(append(list, words[1]))
	if err != nil {
		return nil, err
	}
	var pieces []Piece
	sum := 0.0
	for _, rate := range r {
		sum += rate
		pieces = append(pieces, Piece{length, rate, rate})
	}
	if sum == 0 {
		return nil, errors.New("the rate is always zero")
	}
	return PiecewiseProfile(fmt.Sprintf("steps of %v: %s", length, strings.Join(list, ", ")), pieces), nil
}

func parseSine(words []string) (*Profile, error) {
	r, period, err := parseRatesAndDuration(words)
	if err != nil {
		return nil, err
	}
	mean, swing := r[0], r[1]
	if swing > mean || mean == 0 {
		return nil, fmt.Errorf("an amplitude of %v around a mean of %v gives a negative rate", units.Rate(swing), units.Rate(mean))
	}
	if period < minSinePeriod {
		return nil, fmt.Errorf("the period is %v, want at least %v", period, minSinePeriod)
	}
	var pieces []Piece
	rate := func(i int) float64 { return max(0, mean+swing*math.Sin(2*math.Pi*float64(i)/sineSegments)) }
	for i := range sineSegments {
		pieces = append(pieces, Piece{period / sineSegments, rate(i), rate(i + 1)})
	}
	return repeatingProfile(fmt.Sprintf("sine of %v +- %v every %v", units.Rate(mean), units.Rate(swing), period), pieces), nil
}

// DividedBy returns p with its rates divided by n, which is the load that each of n generators offers.
func (p *Profile) DividedBy(n int) *Profile {
	out := *p
	out.segments = append([]segment(nil), p.segments...)
	f := 1 / float64(n)
	for i := range out.segments {
		out.segments[i].startRate *= f
		out.segments[i].slope *= f
		out.segments[i].arrivalsBefore *= f
	}
	out.totalArrivals *= f
	out.description = fmt.Sprintf("1/%d of %s", n, p.description)
	return &out
}

// WithWarmup returns p delayed by a warm-up of length lead, during which the initial rate applies.
func (p *Profile) WithWarmup(lead time.Duration) *Profile {
	out := *p
	out.warmupSeconds += lead.Seconds()
	return &out
}

// String returns a description of p.
func (p *Profile) String() string { return p.description }

// Peak returns the highest rate.
func (p *Profile) Peak() units.Rate {
	peak := 0.0
	for i, seg := range p.segments {
		end := p.lengthSeconds
		if i+1 < len(p.segments) {
			end = p.segments[i+1].start
		}
		peak = max(peak, seg.startRate, seg.startRate+seg.slope*(end-seg.start))
	}
	return units.Rate(peak)
}

// IsConstant reports whether the rate never changes.
func (p *Profile) IsConstant() bool {
	for _, seg := range p.segments {
		if seg.slope != 0 || seg.startRate != p.segments[0].startRate {
			return false
		}
	}
	return true
}

// Length returns the time in which p goes through all its rates, and whether it then starts over. The length of a
// ConstantProfile is zero.
func (p *Profile) Length() (_ time.Duration, repeats bool) {
	return fromSeconds(p.lengthSeconds).Round(time.Microsecond), p.repeats
}

// Step is a part of a profile.
type Step struct {
	Start     time.Duration
	IsPlateau bool // the rate is constant and not zero
}

// Steps returns the steps of a changing rate. A ramp is divided into up to stepsPerRamp steps of whole seconds. A
// constant or repeating profile has no steps.
func (p *Profile) Steps() (list []Step) {
	last := len(p.segments) - 1
	if p.repeats || last == 0 {
		return nil
	}

	// The last segment is endless. It continues a constant step, and is a step of its own after a ramp.
	for i, seg := range p.segments[:last] {
		length, steps := p.segments[i+1].start-seg.start, 1.0
		if seg.slope != 0 {
			steps = max(1, min(stepsPerRamp, math.Floor(length)))
		}
		for k := 0.0; k < steps; k++ {
			list = append(list, Step{fromSeconds(seg.start + math.Round(k*length/steps)), seg.slope == 0 && seg.startRate > 0})
		}
	}
	if p.segments[last-1].slope != 0 {
		list = append(list, Step{Start: fromSeconds(p.lengthSeconds)})
	}
	return list
}

func fromSeconds(s float64) time.Duration { return time.Duration(math.Round(s * 1e9)) }

// profileCursor maps cumulative arrival counts of a profile to times. The counts must be passed in ascending order.
type profileCursor struct {
	profile *Profile
	segment int
	// baseTime and baseCount are the time and the cumulative count at the start of the current cycle.
	baseTime, baseCount float64
}

// timeOfArrival returns the time at which the expected number of arrivals reaches n. The cursor moves only
// forwards, so n must not decrease between calls.
func (c *profileCursor) timeOfArrival(n float64) time.Duration {
	p := c.profile

	// Subtract the arrivals of the warm-up, of whole cycles and of earlier segments, until n lies within one
	// segment. No rounded gaps are added up, so the schedule does not drift.
	warmupRate := p.segments[0].startRate
	if p.warmupSeconds > 0 {
		if n < p.warmupSeconds*warmupRate {
			return time.Duration(n / warmupRate * 1e9)
		}
		n -= p.warmupSeconds * warmupRate
	}

	for p.repeats && n-c.baseCount >= p.totalArrivals {
		c.baseCount += p.totalArrivals
		c.baseTime += p.lengthSeconds
		c.segment = 0
	}
	n -= c.baseCount

	for c.segment+1 < len(p.segments) && n >= p.segments[c.segment+1].arrivalsBefore {
		c.segment++
	}
	seg := &p.segments[c.segment]
	n -= seg.arrivalsBefore

	// Solve n = startRate*t + slope*t^2/2 for t in a form that avoids catastrophic cancellation. At the
	// end of a falling segment, rounding can make the discriminant negative, so it is clamped to zero.
	t := 0.0
	if n > 0 {
		discriminant := max(0, seg.startRate*seg.startRate+2*seg.slope*n)
		t = 2 * n / (seg.startRate + math.Sqrt(discriminant))
	}

	at := (p.warmupSeconds + c.baseTime + seg.start + t) * 1e9
	if !(at < math.MaxInt64) { // the rate stays at zero forever
		return Never
	}
	return time.Duration(at)
}
