package drive

import (
	"context"
	"errors"
	"testing"
	"time"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// cache is a store that says how many records it evicted.
type cache struct {
	*targettest.Fake
	evicted int64
	err     error
}

func (c *cache) EvictionCount(context.Context) (int64, error) { return c.evicted, c.err }

// The audit excuses only as many missing records as the target reports evicted.
func TestEvictedRecordsAreNotLost(t *testing.T) {
	f := func(name string, before, after int64, err error, evicted, lost int64) {
		t.Helper()
		c := &cache{Fake: targettest.NewFake(), evicted: before}
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: c, ClosedLoopClients: 4, Duration: time.Second})
		if err := d.Load(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		for k := range uint64(50) {
			c.Drop(k)
		}
		c.evicted, c.err = after, err
		if err := d.ReadBack(t.Context(), time.Minute, nil); err != nil {
			t.Fatal(err)
		}
		a := d.Audit()
		if isKnown := evicted+lost == 50; (a.EvictedWhy == "") != isKnown || a.LossChecked() != isKnown {
			t.Errorf("%s: no answer because of %q", name, a.EvictedWhy)
		}
		if a.Evicted != evicted || a.Lost != lost || a.ReadBack != 1000 {
			t.Errorf("%s: %d evicted and %d lost of %d, want %d and %d of 1000", name, a.Evicted, a.Lost, a.ReadBack, evicted, lost)
		}
	}
	f("all evicted", 7, 57, nil, 50, 0)
	f("more evicted than are missing", 7, 1000, nil, 50, 0)
	f("some evicted", 7, 17, nil, 10, 40)
	f("evicted before the run only", 7, 7, nil, 0, 50)
	f("started anew and empty", 7, 0, nil, 0, 50)
	f("evicting since a reset", 70, 10, nil, 10, 0)
	f("not told", 7, 100, errors.New("gone"), 0, 0)
}

func TestReadsOfEvictedRecordsAreCacheMisses(t *testing.T) {
	c := &cache{Fake: targettest.NewFake()}
	d := start(t, Config{Workload: mixOf(t, "get:100"), Target: c, ClosedLoopClients: 4, Duration: time.Minute})
	if err := d.Load(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	for k := range uint64(500) {
		c.Drop(k)
	}
	c.evicted = 500
	r, err := d.Run(stopAfter(t, c.Fake, 2000), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	var s result.Summary
	d.Summarize(r, &s)
	if s.Audit.FalseNotFound != 0 || s.Audit.EvictedReads == 0 || s.Audit.Linear != nil {
		t.Errorf("audit %+v, want misses that are no fault and no judged histories", s.Audit)
	}
	for _, v := range Verdicts(&s, nil) {
		if v.Level == result.Fail && v.Rule == "AUDIT" {
			t.Errorf("%s: %s", v.Rule, v.Text)
		}
	}
}

// distantCache reports its evictions only to a caller that waits for a second.
type distantCache struct{ cache }

func (c *distantCache) EvictionCount(ctx context.Context) (int64, error) {
	if deadline, _ := ctx.Deadline(); time.Until(deadline) < time.Second {
		return 0, context.DeadlineExceeded
	}
	return c.cache.EvictionCount(ctx)
}

func TestMissesAreClassifiedOnlyAfterTheEvictionCountArrives(t *testing.T) {
	type counts struct {
		evictedReads, evicted, falseNotFound, lost int64
		findings                                   int
		why                                        string
	}
	f := func(name string, initialErr error, after int64, want counts) {
		t.Helper()
		c := &distantCache{cache{err: initialErr}}
		a := &audit{table: &auditTable{fieldsPerRecord: 1}, evictions: evictionTracker{evicter: c}}
		count := func(final bool) counts {
			s := a.summary(final)
			return counts{s.EvictedReads, s.Evicted, s.FalseNotFound, s.Lost, len(a.takeFindings()), s.EvictedWhy}
		}
		a.evictions.recordInitialCount()
		c.evicted, c.err = after, nil
		a.countMisses(missedRead, 1, Finding{})
		a.countMisses(missedRecord, 1, Finding{})
		expect.Equal(t, name+", during the run", count(false), counts{})
		expect.Equal(t, name, count(true), want)
	}
	denied := errors.New("denied")
	f("evicted", nil, 5, counts{evictedReads: 1, evicted: 1})
	f("evicted at an unknown time", denied, 5, counts{why: "denied"})
	f("never evicted", denied, 0, counts{falseNotFound: 1, lost: 1, findings: 2})
}
