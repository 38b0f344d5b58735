package study

import (
	"math"
	"testing"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

// overloaded makes the seconds of an overload run: 10 s before, 10 s over, then
// bad seconds, then good ones.
func overloaded(over float64, bad, good int) *drive.Report {
	r := &drive.Report{}
	add := func(n int, rate, p99 float64) {
		for range n {
			r.Seconds = append(r.Seconds, runstats.SecondStats{Rate: rate, P99US: p99})
		}
	}
	add(10, 800, 2000)
	add(10, 1200, over)
	add(bad, 800, math.Inf(1))
	add(good, 800, 2500)
	return r
}

func TestRecoveryRequiresSustainedGoodSeconds(t *testing.T) {
	v := &OverloadSpec{OverloadShare: 1.2, NormalShare: 0.8, BeforeDuration: 10 * time.Second,
		OverloadDuration: 10 * time.Second, AfterDuration: 20 * time.Second}
	f := func(name string, r *drive.Report, rule result.Rule, want float64) {
		t.Helper()
		doc := result.Overload{RateOpsPerSec: 1000, OverloadShare: 1.2, NormalShare: 0.8, AfterSec: 20}
		measureRecovery(r, v, &doc)
		doc.Verdicts = recoveryVerdicts(&doc, false)
		got := -1.0
		if doc.RecoverSec != nil {
			got = *doc.RecoverSec
		}
		if len(doc.Verdicts) != 1 || doc.Verdicts[0].Rule != rule || got != want {
			t.Errorf("%s: %+v, recovered after %v, want %s after %v", name, doc.Verdicts, got, rule, want)
		}
	}
	f("at once", overloaded(1e6, 0, 20), "RECOVERY", 0)
	f("after 7 s", overloaded(1e6, 7, 13), "RECOVERY", 7)
	f("never", overloaded(1e6, 20, 0), "METASTABLE", -1)
	f("too late to be sure", overloaded(1e6, 18, 2), "METASTABLE", -1)
	f("no overload", overloaded(2100, 0, 20), "NO-OVERLOAD", 0)
	spike := overloaded(2100, 0, 20)
	spike.Seconds[15].P99US = 1e6
	f("one slow second", spike, "NO-OVERLOAD", 0)
	flapping := overloaded(1e6, 0, 0)
	for i := range 20 {
		flapping.Seconds = append(flapping.Seconds,
			runstats.SecondStats{Rate: 800, P99US: map[bool]float64{true: 1e6, false: 2000}[i%3 == 2]})
	}
	f("flapping", flapping, "METASTABLE", -1)
}
