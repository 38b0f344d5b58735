package drive

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
)

var errOverloaded = errors.New("overloaded")

// overloaded is a target whose Submit refuses all operations until a time, as the SDK does in an overload.
type overloaded struct {
	virtualFake
	until    time.Time
	refusals atomic.Int64
}

type overloadedLane struct {
	target.Lane
	of *overloaded
}

func (r *overloaded) NewLane(inFlight int, complete func(*target.Result)) (target.Lane, error) {
	l, err := r.virtualFake.NewLane(inFlight, complete)
	return overloadedLane{l, r}, err
}

func (overloadedLane) AfterBurst(func()) {}

func (l overloadedLane) Submit(op *target.Op) error {
	// The limit ends a loop that spins, in which virtual time would stand still.
	if time.Now().Before(l.of.until) && l.of.refusals.Add(1) < 100_000 {
		return errOverloaded
	}
	return l.Lane.Submit(op)
}

func TestRefusedOperationsFailWithoutLoweringTheRate(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		to := &overloaded{virtualFake: newVirtualFake()}
		d := start(t, Config{Workload: mixOf(t, "get:50,put:50"), Target: to, Rate: 1000, Duration: 4 * time.Second})
		to.until = time.Now().Add(2 * time.Second)
		r, _ := finishRun(t.Context(), t, d)

		if r.Offered < 3800 || r.TimesHeldBack > 0 {
			t.Errorf("%d operations were offered and %d held back, want about 4000 and none", r.Offered, r.TimesHeldBack)
		}
		if r.All.Failed != to.refusals.Load() {
			t.Errorf("%d operations failed, want the %d refusals", r.All.Failed, to.refusals.Load())
		}

		s := result.Summary{Target: "quic://elsewhere:4300", Generator: result.Generator{GOMAXPROCS: 2}}
		d.Summarize(r, &s)
		namesCause := false
		for _, v := range Verdicts(&s, d.ErrorCounts()) {
			namesCause = namesCause || strings.Contains(v.Text, "overloaded")
			if v.Level == result.Fail || v.Rule == result.RuleGeneratorLimited {
				t.Errorf("verdict %s: %s", v.Rule, v.Text)
			}
		}
		if !namesCause {
			t.Error("no verdict names the overload")
		}
	})
}

func TestAClosedLoopDoesNotSpinOnRefusals(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		to := &overloaded{virtualFake: newVirtualFake()}
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: to, ClosedLoopClients: 8, Duration: time.Second})
		to.until = time.Now().Add(time.Hour)
		ctx := stopAfter(t, to.Fake, 1)
		r, err := d.Run(ctx, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if n := to.refusals.Load(); r.All.Failed == 0 || n > 10_000 {
			t.Errorf("%d refusals in a second, of which %d count as failed", n, r.All.Failed)
		}
	})
}

func TestALoadWaitsForATargetThatRefusesIt(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		to := &overloaded{virtualFake: newVirtualFake(), until: time.Now().Add(time.Second)}
		start(t, Config{Workload: mixOf(t, "get:100"), Target: to, Rate: 1000, Duration: time.Second, Lanes: 1})
		if n, want := to.refusals.Load(), int64(time.Second/retryDelay)+1; n > want {
			t.Errorf("%d refusals, want at most %d", n, want)
		}
	})
}
