package drive

import (
	"slices"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
)

// summary runs cfg and summarises it.
func summaryOf(t *testing.T, cfg Config) *result.Summary {
	t.Helper()
	d := start(t, cfg)
	r, err := d.Run(t.Context(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	var s result.Summary
	d.Summarize(r, &s)
	s.Verdicts = Verdicts(&s, d.ErrorCounts())
	return &s
}

func TestAHealthyTargetIsLinearizable(t *testing.T) {
	f := func(cfg Config, minOperations int) {
		t.Helper()
		cfg.Workload = mixOf(t, "get:50,put:20,read-modify-write:10,delete:5,insert:5,batch-get:5,batch-put:5")
		cfg.Workload.Records = 100
		cfg.Target = targettest.NewFake()
		cfg.MaxRequests = 10_000
		cfg.Duration = 5 * time.Minute // only a limit
		cfg.Seed = 1

		a := summaryOf(t, cfg).Audit
		l := a.Linear
		if l == nil || l.Violations+l.Undecided != 0 || l.Keys != numHistoryKeys || l.Operations < minOperations || !l.Promised {
			t.Errorf("%+v, want %d keys, at least %d operations and no violation", l, numHistoryKeys, minOperations)
		}
		if read, write := start(t, cfg).measureAuditCost(); read <= 0 || write <= 0 {
			t.Errorf("cost of the audit: %v for reads, %v for writes", read, write)
		}
	}

	// Overlapping writes end a key's window, so scheduling decides how much of a concurrent run is checked.
	// With one operation in flight, the seed decides it.
	f(Config{Rate: 20_000}, numHistoryKeys)
	f(Config{Rate: 20_000, Lanes: 1, MaxInFlight: 1}, 2000)
}

// An in-doubt write becomes visible and then disappears. Comparing reads with acknowledged writes cannot detect that.
func TestAReadThatRevertsToAnOlderValueIsNotLinearizable(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		fake, reads := newVirtualFake(), map[uint64]int{}
		fake.ChooseFault = func(op *target.Op) targettest.Fault {
			if op.Kind == target.Write {
				if op.Key == 3 && len(reads) == 0 {
					reads[3] = 0
					return targettest.InDoubtApplied
				}
				delete(reads, op.Key) // a further write ends the game
				return targettest.NoFault
			}
			if n, ok := reads[op.Key]; ok {
				reads[op.Key]++
				if n%2 == 1 {
					return targettest.StaleRead
				}
			}
			return targettest.NoFault
		}
		w := mixOf(t, "get:98,put:2")
		w.Records = 50
		// With one lane, the seed decides the order of the operations.
		d := start(t, Config{Workload: w, Target: fake, Rate: 5000, Duration: time.Second, Lanes: 1, Seed: 1})
		clear(reads)
		r, err := d.Run(t.Context(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		var s result.Summary
		d.Summarize(r, &s)
		if s.Audit.StaleReads != 0 || s.Audit.Linear.Violations == 0 {
			t.Errorf("%d stale reads, %+v, want none and a violation", s.Audit.StaleReads, s.Audit.Linear)
		}
		failed := slices.ContainsFunc(Verdicts(&s, nil), func(v result.Verdict) bool { return v.Rule == "LINEARIZABLE" && v.Level == result.Fail })
		if !failed {
			t.Errorf("the run does not fail: %+v", s.Verdicts)
		}
	})
}

func TestRecordsWithATTLAreAuditedUntilTheyMayHaveExpired(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := func(ttl time.Duration, fate targettest.Fault, found func(result.Audit) int64, want bool) {
			t.Helper()
			w := mixOf(t, "get:90,put:10")
			w.TTL, w.Records = ttl, 100 // with few records, reads are certain to follow writes
			fake := newVirtualFake()
			fake.ChooseFault = func(op *target.Op) targettest.Fault {
				if op.Kind == target.Read && op.Key%10 == 0 {
					return fate
				}
				return targettest.NoFault
			}
			a := summaryOf(t, Config{Workload: w, Target: fake, Rate: 5000, Duration: 200 * time.Millisecond, Seed: 1}).Audit
			if !a.Enabled || (found(a) > 0) != want || a.Linear != nil {
				t.Errorf("ttl %v: %+v, found %d, want any: %v", ttl, a, found(a), want)
			}
		}
		hidden := func(a result.Audit) int64 { return a.FalseNotFound }
		f(time.Hour, targettest.HideRecord, hidden, true)
		f(time.Second, targettest.HideRecord, hidden, false)
		f(time.Second, targettest.FlipByte, func(a result.Audit) int64 { return a.Corrupt }, true)
		f(time.Second, targettest.StaleRead, func(a result.Audit) int64 { return a.StaleReads }, true)
	})
}
