package drive

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

// TestOverlappingWritesGiveNoFalseFinding plays random histories of one key against a register
// that applies each write at a random moment between its start and its end.
func TestOverlappingWritesGiveNoFalseFinding(t *testing.T) {
	type flight struct {
		pendingWrite
		applied bool
	}
	for seed := range uint64(300) {
		r, tab := rand.New(rand.NewPCG(seed, 1)), newAuditTable(1)
		var open []flight
		var current pendingWrite
		apply := func(f *flight) {
			if !f.applied {
				f.applied, current = true, f.pendingWrite
			}
		}
		for range 400 {
			switch i := r.IntN(max(1, len(open))); {
			case len(open) == 0 || r.IntN(5) < 2 && len(open) < 8:
				open = append(open, flight{pendingWrite: tab.beginWrite(0, r.IntN(4) == 0)})
			case r.IntN(3) == 0:
				apply(&open[i])
			default:
				out := []target.Outcome{target.OK, target.OK, target.OK, target.InDoubt, target.Failed}[r.IntN(5)]
				if out == target.OK || out == target.Failed && open[i].applied {
					apply(&open[i])
					out = target.OK
				}
				tab.endWrite(0, open[i].pendingWrite, out, 0)
				open = slices.Delete(open, i, i+1)
			}
			e, _ := tab.load(0)
			f := classifyRead(e, e, current.seq > 0 && !current.isDelete, current.seq, true)
			if f != noViolation || e.has(writeInFlightBit) != (len(open) > 0) {
				t.Fatalf("seed %d: finding %d for %+v with entry %#x and %d writes in flight", seed, f, current, e, len(open))
			}
		}
	}
}

func TestAKeyThatIsNeverIdleIsStillAudited(t *testing.T) {
	tab := newAuditTable(1)
	var open []pendingWrite
	for range 1000 {
		if open = append(open, tab.beginWrite(0, false)); len(open) > 10 {
			tab.endWrite(0, open[0], target.OK, 0)
			open = open[1:]
		}
	}
	if e, _ := tab.load(0); classifyRead(e, e, true, 950, false) != staleRead || classifyRead(e, e, false, 0, false) != falseNotFound {
		t.Errorf("after 990 acknowledged writes, 10 at a time, a read may return write %d", e.ackedSeq())
	}
}

// delayed is a store that executes operations in groups, in reverse order of submission.
type delayed struct{ *targettest.Fake }

type delayedLane struct {
	target.Lane
	ops []target.Op
}

func (d delayed) NewLane(n int, complete func(*target.Result)) (target.Lane, error) {
	l, err := d.Fake.NewLane(n, complete)
	return &delayedLane{Lane: l}, err
}

func (l *delayedLane) Submit(op *target.Op) error {
	if len(op.Keys) > 0 {
		return l.Lane.Submit(op)
	}
	l.ops = append(l.ops, *op)
	l.ops[len(l.ops)-1].Value = slices.Clone(op.Value)
	return nil
}

func (l *delayedLane) Flush() {
	for _, op := range slices.Backward(l.ops) {
		_ = l.Lane.Submit(&op)
	}
	l.ops = nil
}

// runOps runs a closed loop until the store has executed n operations and returns the summary.
// judge sees each of them with its number.
func runOps(t *testing.T, d *Driver, f *targettest.Fake, n int, judge func(int, *target.Op) targettest.Fault) *result.Summary {
	t.Helper()
	ctx, enough := context.WithCancel(t.Context())
	seen := 0
	f.ChooseFault = func(op *target.Op) targettest.Fault {
		if seen++; seen == n {
			enough()
		}
		if judge == nil {
			return targettest.NoFault
		}
		return judge(seen, op)
	}
	r, err := d.Run(ctx, nil, nil)
	f.ChooseFault = nil
	if err == nil {
		err = d.ReadBack(t.Context(), time.Minute, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	s := &result.Summary{}
	d.Summarize(r, s)
	s.Verdicts = Verdicts(s, nil)
	return s
}

func verdictText(s *result.Summary, rule string) (text string) {
	for _, v := range s.Verdicts {
		if v.Rule == result.Rule(rule) && (rule != "DELIVERED" || v.Level == result.Warn) {
			text += v.Text + "\n"
		}
	}
	return text
}

func TestAHotKeyReceivesItsShare(t *testing.T) {
	testmark.Slow(t)
	for _, mix := range []string{"update:100", "read-modify-write:100", "batch-put:100", "get:40,put:40,delete:10,operate:10"} {
		for _, noAudit := range []bool{false, true} {
			w, f := mixOf(t, mix), targettest.NewFake()
			w.Keys.Distribution, w.Keys.HotFraction, w.Keys.HotShare = "hotspot", 0.001, 0.9
			d := start(t, Config{Workload: w, Target: delayed{f}, ClosedLoopClients: 64, Duration: time.Hour, NoAudit: noAudit})
			counts, hottest, all := map[uint64]int{}, 0, 0
			s := runOps(t, d, f, 10_000, func(_ int, op *target.Op) targettest.Fault {
				counts[op.Key]++
				hottest, all = max(hottest, counts[op.Key]), all+1
				return targettest.NoFault
			})
			if share := float64(hottest) / float64(all); share < 0.87 || share > 0.93 {
				t.Errorf("%s: the hot key received %.3f of the operations, want 0.9", mix, share)
			}
			if a := s.Audit; a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound != 0 ||
				a.Linear != nil && a.Linear.Violations > 0 || verdictText(s, "DELIVERED") != "" {
				t.Errorf("%s: findings on a correct store: %v", mix, s.Verdicts)
			}
		}
	}
}

func TestLostIncrementsAreCounted(t *testing.T) {
	f := func(mix string, lose func(n int) bool, want int64) {
		t.Helper()
		w, fake := mixOf(t, mix), targettest.NewFake()
		w.Records = 10
		d := start(t, Config{Workload: w, Target: fake, ClosedLoopClients: 1, Duration: time.Hour})
		s := runOps(t, d, fake, 2000, func(n int, op *target.Op) targettest.Fault {
			switch {
			case op.Kind == target.Operate && lose(n):
				return targettest.LoseWrite
			case want == 0 && n%7 == 0:
				return []targettest.Fault{targettest.InDoubtApplied, targettest.InDoubtUnapplied, targettest.FailUnapplied}[n%3]
			}
			return targettest.NoFault
		})
		if a := s.Audit; a.Lost != want || a.LostIncrements != want || want > 0 && !strings.Contains(verdictText(s, "AUDIT"), "increments") {
			t.Errorf("%s: %+v, want %d lost increments", mix, a, want)
		}
	}
	f("operate:100", func(n int) bool { return n > 1000 && n <= 1025 }, 25)
	f("operate:100", func(n int) bool { return n == 2000 }, 1) // only the final read-back can see it
	f("operate:70,put:15,delete:15", func(int) bool { return false }, 0)
}

// expiring is a store with a default TTL whose clock is a day ahead.
type expiring struct {
	*targettest.Fake
	defaultTTL time.Duration
	mu         sync.Mutex
	last       time.Duration // TTL of the last write
}

func (e *expiring) Expiry(context.Context, uint64) (time.Time, bool, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.last == 0 {
		return time.Time{}, true, nil
	}
	return time.Unix(86400, 0).Add(e.last), true, nil
}

func TestExpiryByTheServersDefaultTTLIsNotLoss(t *testing.T) {
	for ttl, lost := range map[time.Duration]int64{time.Second: 0, time.Hour: 500, 0: 500} {
		e := &expiring{Fake: targettest.NewFake(), defaultTTL: ttl}
		e.ChooseFault = func(op *target.Op) targettest.Fault {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.last = op.TTL
			if op.TTL == 0 {
				e.last = e.defaultTTL
			}
			return targettest.NoFault
		}
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: e, ClosedLoopClients: 1, Duration: time.Hour})
		for k := range uint64(500) {
			e.Drop(k)
		}
		s := runOps(t, d, e.Fake, 1000, nil)
		if said := strings.Contains(verdictText(s, "NOT-AUDITED"), "server's default TTL of 1s"); s.Audit.Lost != lost || said != (lost == 0) {
			t.Errorf("default TTL %v: %+v, want %d lost", ttl, s.Audit, lost)
		}
		if !strings.Contains(verdictText(s, "DELIVERED"), "hit ratio") {
			t.Errorf("default TTL %v: no warning that half of the reads missed: %v", ttl, s.Delivered)
		}
	}
}

func TestDifferencesFromTheWorkloadAreReported(t *testing.T) {
	f := func(want string, judge func(int, *target.Op) targettest.Fault) {
		t.Helper()
		w, fake := mixOf(t, "get:50,put:45,delete:5"), targettest.NewFake()
		w.Keys.Distribution = "zoned"
		for key, value := range map[string]string{"keys.zones": "60:10,40:90", "value-size": "histogram(100B:1,1000B:1)"} {
			if err := w.Set(key, value); err != nil {
				t.Fatal(err)
			}
		}
		s := runOps(t, start(t, Config{Workload: w, Target: fake, ClosedLoopClients: 1, Duration: time.Hour}), fake, 8000, judge)
		if got := verdictText(s, "DELIVERED"); !strings.Contains(got, want) || (got == "") != (want == "") || len(s.Delivered) != 8 {
			t.Errorf("warnings %q, want %q; %v", got, want, s.Delivered)
		}
	}
	failing := func(when func(*target.Op) bool) func(int, *target.Op) targettest.Fault {
		return func(_ int, op *target.Op) targettest.Fault {
			if when(op) {
				return targettest.FailUnapplied
			}
			return targettest.NoFault
		}
	}
	f("", nil)
	f("mix differs from the workload: delete: 0.0 %, intended 5.0 %", failing(func(op *target.Op) bool { return op.Kind == target.Delete }))
	f("skew differs from the workload: writes to the first zone", failing(func(op *target.Op) bool { return op.Kind == target.Write && op.Key < 100 }))
	f("mean value written: 100 bytes, intended 550 bytes", failing(func(op *target.Op) bool { return len(op.Value) > 100 }))
}

// TestAuditTableMemoryIsBoundedForTheLargestDataSet touches every chunk that the keys and inserts of the
// largest workload can reach.
func TestAuditTableMemoryIsBoundedForTheLargestDataSet(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	tab := newAuditTable(workloads.MaxRecords)
	for key := uint64(0); key < 4*workloads.MaxRecords; key += 1000 * tab.stride {
		tab.endWrite(key, tab.beginWrite(key, false), target.OK, 0)
	}
	runtime.ReadMemStats(&after)
	if got := (after.TotalAlloc - before.TotalAlloc) >> 20; got > 256 {
		t.Errorf("the table takes %d MiB, want at most 256", got)
	}
}

func TestASampledAuditFindsLossAndSaysThatItSampled(t *testing.T) {
	fake := targettest.NewFake()
	d, err := New(Config{Workload: mixOf(t, "get:50,put:40,insert:10"), Target: fake, ClosedLoopClients: 1, Duration: time.Hour, Deadline: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	d.table.stride = 10
	if err := d.Load(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	s := runOps(t, d, fake, 3000, nil)
	if a := s.Audit; a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound != 0 ||
		uint64(a.ReadBack) != (d.NumKeys()+9)/10 || !strings.Contains(a.NotChecked, "1 key in 10") {
		t.Errorf("%d keys: %+v", d.NumKeys(), a)
	}
	for k := range uint64(100) {
		fake.Drop(k)
	}
	if err := d.ReadBack(t.Context(), time.Minute, nil); err != nil || d.Audit().Lost != 10 {
		t.Errorf("%d of 100 dropped records are lost (%v), want the 10 sampled ones", d.Audit().Lost, err)
	}
}

func TestAWriteInDoubtMayBeAppliedLate(t *testing.T) {
	d := start(t, Config{Workload: mixOf(t, "put:100"), Target: targettest.NewFake(), ClosedLoopClients: 1})
	values := map[target.Outcome][]byte{}
	for _, out := range []target.Outcome{target.InDoubt, target.Failed, target.OK} {
		w := d.table.beginWrite(7, false)
		values[out] = d.valueGen.writeValue(make([]byte, 100), valueHeader{writerID: d.audit.writerID, seq: w.seq, key: 7})
		d.audit.endWrite(7, w, out, 0)
	}
	before, _ := d.table.load(7)
	for out, want := range map[target.Outcome]violation{target.InDoubt: noViolation, target.Failed: staleRead, target.OK: noViolation} {
		if got := d.audit.checkRead(7, before, 0, &target.Result{Outcome: target.OK, Value: values[out]}); got != want {
			t.Errorf("read of the write with outcome %d: finding %d, want %d", out, got, want)
		}
	}
	if got := d.audit.checkRead(7, before, 0, &target.Result{Outcome: target.NotFound}); got != falseNotFound {
		t.Errorf("no record: finding %d, want a false not-found", got)
	}
	if got := d.Audit().NotChecked; !strings.Contains(got, "1 reads that found an older write") {
		t.Errorf("not checked: %q", got)
	}
}
