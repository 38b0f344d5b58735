package pace

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/workloads/expect"
)

// expectedArrivals returns the expected number of arrivals in the first t seconds, including the warm-up (warmupSeconds).
func (p *Profile) expectedArrivals(t float64) float64 {
	before := min(t, p.warmupSeconds) * p.segments[0].startRate
	if t -= p.warmupSeconds; t <= 0 {
		return before
	}
	if p.repeats {
		cycles := math.Floor(t / p.lengthSeconds)
		before += cycles * p.totalArrivals
		t -= cycles * p.lengthSeconds
	}
	seg := p.segments[0]
	for _, next := range p.segments[1:] {
		if next.start > t {
			break
		}
		seg = next
	}
	t -= seg.start
	return before + seg.arrivalsBefore + seg.startRate*t + seg.slope*t*t/2
}

// meanRate returns the mean rate from time zero to d.
func (p *Profile) meanRate(d time.Duration) float64 {
	return p.expectedArrivals(d.Seconds()) / d.Seconds()
}

func TestAProfileHasItsPeakAndMean(t *testing.T) {
	f := func(p *Profile, over time.Duration, peak, mean float64, flat bool) {
		t.Helper()
		expect.DeepEqual(t, p.String(), []any{float64(p.Peak()), p.meanRate(over), p.IsConstant()}, []any{peak, mean, flat})
	}
	ramp, steps := profile(t, "ramp 100/s 500/s 4s"), profile(t, "steps 30/s,90/s,60/s 2s")
	f(ramp, 2*time.Second, 500, 200, false)
	f(ramp, 8*time.Second, 500, (300+500)/2, false)
	f(ramp.DividedBy(4), 8*time.Second, 125, 100, false)
	f(ramp.WithWarmup(time.Second).WithWarmup(3*time.Second), 8*time.Second, 500, (100+300)/2, false)
	f(ramp.WithWarmup(9*time.Second), 3*time.Second, 500, 100, false)
	f(steps, 5*time.Second, 90, (60+180+60)/5, false)
	f(profile(t, "steps 30/s,30/s 2s"), 5*time.Second, 30, 30, true)
	f(PiecewiseProfile("sawtooth", []Piece{{2 * time.Second, 5, 7}, {3 * time.Second, 10, 40}, {time.Second, 3, 3}}), 6*time.Second, 40,
		(12+75+3)/6, false)

	// The first half of a sine has a mean of 2/π, and the periods before it add nothing.
	sine := profile(t, "sine 100/s 50/s 2.56s").DividedBy(2)
	expect.DeepEqual(t, "peak of a sine", float64(sine.Peak()), 75.0)
	if got, want := sine.meanRate(6400*time.Millisecond), 50+25*2/math.Pi/5; math.Abs(got-want) > 0.001 {
		t.Errorf("the mean of 2.5 periods is %v, want %v", got, want)
	}
}

func TestArrivalsAreDueWhenTheIntegralReachesThem(t *testing.T) {
	f := func(s Schedule, wantSec ...float64) {
		t.Helper()
		for i, want := range wantSec {
			if got := s.Next(); math.Abs(got.Seconds()-want) > 1e-8 {
				t.Errorf("arrival %d is due at %v, want %v s", i, got, want)
			}
		}
	}
	// The integral is t² for 2 s, and then rises by 4 a second.
	f(NewConstant(profile(t, "ramp 0/s 4/s 2s"), 0, 1), 0, 1, math.Sqrt2, math.Sqrt(3), 2, 2.25)
	f(NewConstant(profile(t, "ramp 0/s 4/s 2s"), 1, 3), 1, 2, 2.75)
	f(NewConstant(profile(t, "steps 2/s,0/s,4/s 1s").WithWarmup(1500*time.Millisecond), 0, 1), 0, 0.5, 1, 1.5, 2, 3.5, 3.75)
	f(NewConstant(profile(t, "sine 100/s 50/s 2.56s"), 0, 256), 0, 2.56, 5.12)
	draws := rand.New(rand.NewPCG(1, 2))
	first, second := draws.ExpFloat64(), draws.ExpFloat64()
	f(NewPoisson(ConstantProfile(10), 4, rand.New(rand.NewPCG(1, 2))), 0.4*first, 0.4*(first+second))
}

func TestProfilesAreAcceptedUpToTheirLimits(t *testing.T) {
	for text, want := range map[string]bool{"sine 5/s 5/s 100ms": true, "sine 5/s 6/s 1s": false, "sine 5/s 5/s 99ms": false,
		"sine 0 0 1s": false, "ramp 5/s 5/s 1s": true, "ramp 0 0 1s": false, "ramp 1/s 2/s 0s": false, "steps 5/s,0 1s": true,
		"steps 0,0 1s": false} {
		_, err := ParseProfile(text)
		expect.DeepEqual(t, text+" is accepted", err == nil, want)
	}
}
