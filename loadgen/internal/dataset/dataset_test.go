package dataset

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"headroom/loadgen/drive"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
	"headroom/node/wire"
	"headroom/workloads"
)

// store is a fake target with a memory limit, on which each record takes its value's size.
type store struct {
	*targettest.Fake
	records, limit int64 // as reported by Inspect; each of the records has 100 bytes
	reserve        int64
	effect         string
	inspectErr     error
	writes         atomic.Int64
}

func newStore() *store {
	s := &store{Fake: targettest.NewFake(), limit: 1 << 30, effect: target.Evicts}
	s.ChooseFault = func(op *target.Op) targettest.Fault {
		if op.Kind == target.Write && op.Key != target.ManifestKey {
			s.writes.Add(1)
		}
		return targettest.NoFault
	}
	return s
}

func (s *store) Inspect(context.Context) (target.Inspection, error) {
	return target.Inspection{
		Records: s.records,
		Limits: []target.Limit{{Server: "fake", Name: "limit", Effect: s.effect, Used: 100 * s.records, Max: s.limit, Reserve: s.reserve,
			BytesNeeded: func(d target.DataToAdd) int64 { return int64(d.Records) * int64(d.Sizes[0]) }}},
	}, s.inspectErr
}

// open returns the data set of so many records of 100 bytes, and a driver for it.
func open(t *testing.T, to *store, records int64, change func(*Config)) (*Set, *drive.Driver) {
	t.Helper()
	w, err := workloads.Load("ycsb-a")
	if err != nil {
		t.Fatal(err)
	}
	w.Records, w.ValueSize = records, workloads.FixedSize(100)
	cfg := Config{Spec: &target.Spec{Scheme: "redis", KeyPrefix: true}, Target: to, Workload: w, Logf: t.Logf,
		Progress: func(string) func(drive.BulkProgress) { return func(drive.BulkProgress) {} }}
	if change != nil {
		change(&cfg)
	}
	s, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	d, err := drive.New(drive.Config{Workload: w, Target: to, ClosedLoopClients: 2})
	if err != nil {
		t.Fatal(err)
	}
	return s, d
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("error %v, want %q", err, want)
	}
}

func TestAnInterruptedLoadResumes(t *testing.T) {
	to := newStore()
	ctx, interrupt := context.WithCancel(t.Context())
	count := to.ChooseFault
	to.ChooseFault = func(op *target.Op) targettest.Fault {
		if to.writes.Load() == 25_000 {
			interrupt()
		}
		return count(op)
	}
	s, d := open(t, to, 40_000, nil)
	_, err := s.Load(ctx, d, true)
	wantError(t, err, "canceled")
	s, d = open(t, to, 40_000, nil)
	wantError(t, s.Reuse(t.Context(), d), "stopped after 20000 of 40000 records")
	for _, want := range []int64{20_000, 0} {
		to.writes.Store(0)
		s, d = open(t, to, 40_000, nil)
		if n, err := s.Load(t.Context(), d, true); err != nil || n != want || to.writes.Load() != want {
			t.Errorf("Load = %d, %v with %d writes, want %d", n, err, to.writes.Load(), want)
		}
	}
	wantError(t, s.Reuse(t.Context(), d), "")
	s, d = open(t, to, 30_000, nil)
	wantError(t, s.Reuse(t.Context(), d), "records is 40000, the workload has 30000")
	for key := range uint64(4000) {
		to.Drop(key)
	}
	s, d = open(t, to, 40_000, nil)
	wantError(t, s.Reuse(t.Context(), d), "were deleted, evicted or have expired")
	if n, err := s.Load(t.Context(), d, true); err != nil || n != 40_000 {
		t.Errorf("Load of a damaged data set = %d, %v, want all records", n, err)
	}
}

// The limits of such a member are unknown, so the load could fill it.
func TestNothingIsLoadedIfAMemberIsTooOld(t *testing.T) {
	to := newStore()
	to.inspectErr = wire.ErrTooOld
	s, d := open(t, to, 100, nil)

	_, err := s.Load(t.Context(), d, true)
	wantError(t, err, "too old")
	wantError(t, s.findOtherData(t.Context(), 0, 0), "too old")
	if n := to.writes.Load(); n > 0 {
		t.Errorf("%d records were written", n)
	}
}

func TestCapacityProtectsOtherDataOnly(t *testing.T) {
	f := func(to *store, change func(*Config), want string) {
		t.Helper()
		to.writes.Store(0)
		s, d := open(t, to, 1000, change)
		_, err := s.Load(t.Context(), d, false)
		wantError(t, err, want)
		if (to.writes.Load() == 0) != (want != "") {
			t.Errorf("%d writes", to.writes.Load())
		}
	}
	with := func(records, limit int64) *store {
		to := newStore()
		to.records, to.limit = records, limit
		return to
	}
	f(with(500, 160_000), nil, "")
	f(with(500, 140_000), nil, "holds 500 other records, and fake would evict records: the workload needs about 101 KiB there, but 48.8 KiB of 137 KiB")
	f(with(500, 140_000), func(c *Config) { c.IgnoreCapacity = true }, "")
	f(with(0, 1000), nil, "") // an empty cache may be overfilled
	unlimited := with(0, 1000)
	unlimited.effect = target.ExhaustsMemory
	f(unlimited, nil, "refusing to write: fake would run out of memory")
	f(unlimited, func(c *Config) { c.IgnoreCapacity = true }, "")
	f(with(500, 160_000), func(c *Config) {
		c.Workload.Mix, c.ExpectedOps = [workloads.NumOps]float64{workloads.Insert: 100}, 200
	}, "--ignore-capacity")
	again := with(500, 160_000)
	f(again, nil, "")
	again.records += 1001
	f(again, nil, "") // the records replace their earlier versions
}

func TestWitnessesMustNotEvictOtherData(t *testing.T) {
	f := func(otherRecords, limit int64, change func(*Config), want string) {
		t.Helper()
		to := newStore()
		to.records, to.limit = otherRecords, limit
		s, _ := open(t, to, 10, change)
		wantError(t, s.CheckWitnessSpace(t.Context(), 1000), want)
	}
	const refusal = "fake holds other data, and 15.6 KiB of witness keys would make it evict records"

	f(500, 70_000, nil, "")
	f(500, 60_000, nil, refusal)
	f(500, 60_000, func(c *Config) { c.Workload.Mix = [workloads.NumOps]float64{workloads.Get: 100} }, refusal)
	f(500, 60_000, func(c *Config) { c.IgnoreCapacity = true }, "")
	f(0, 1000, nil, "") // an empty cache may be overfilled
}

func TestCleanFindsRecordsBeyondTheManifest(t *testing.T) {
	for _, manifest := range []bool{true, false} {
		to := newStore()
		s, d := open(t, to, 100, nil)
		_, err := s.Load(t.Context(), d, false)
		wantError(t, err, "")
		_, d = open(t, to, 25_000, nil) // as inserts of a generator that was killed
		wantError(t, d.Load(t.Context(), nil), "")
		write := target.Op{Kind: target.Write, Value: []byte("mine")}
		wantError(t, d.RunPass(t.Context(), drive.Pass{Op: write, Count: 1, Key: consecutiveKeysFrom(7)}), "")
		if !manifest {
			to.Drop(target.ManifestKey)
		}
		for _, want := range []Removed{{Records: 24_999, ForeignKeysKept: 1, ManifestDeleted: manifest}, {ForeignKeysKept: 1}} {
			s, _ = open(t, to, 100, nil)
			got, err := s.Clean(t.Context())
			got.KeysChecked = 0
			if err != nil || got != want {
				t.Errorf("Clean = %+v, %v, want %+v", got, err, want)
			}
		}
	}
}

// A number beyond the generator's keys is a user's counter, even after a workload with increments.
func TestCountersBeyondTheDataSetAreKept(t *testing.T) {
	increments := func(c *Config) { c.Workload.Mix = [workloads.NumOps]float64{workloads.Operate: 100} }
	for _, manifest := range []bool{true, false} {
		to := newStore()
		s, d := open(t, to, 100, increments)
		increment := func(key uint64) {
			wantError(t, d.RunPass(t.Context(),
				drive.Pass{Op: target.Op{Kind: target.Operate}, Count: 1, Key: consecutiveKeysFrom(key)}), "")
		}
		increment(3000)
		to.records = 1
		_, err := s.Load(t.Context(), d, false)
		wantError(t, err, "")
		to.Drop(7)
		increment(7) // the generator's counter, without a record
		if !manifest {
			to.Drop(target.ManifestKey)
		}
		s, larger := open(t, to, 5000, increments)
		_, err = s.Load(t.Context(), larger, false)
		wantError(t, err, "holds other data under at least 1 of the generator's keys")
		s, _ = open(t, to, 100, nil)
		got, err := s.Clean(t.Context())
		want := Removed{Records: 99, Counters: 1, ForeignKeysKept: 1, KeysChecked: got.KeysChecked, ManifestDeleted: manifest}
		if err != nil || got != want {
			t.Errorf("Clean = %+v, %v, want %+v", got, err, want)
		}
	}
}

func TestCleanFindsSparseRecordsAfterTheTargetLostItsData(t *testing.T) {
	const records = 3 * cleanGapKeys
	to := newStore()
	s, d := open(t, to, records, nil)
	_, err := s.Load(t.Context(), d, false)
	wantError(t, err, "")
	to.Drop(target.ManifestKey)
	for key := range uint64(records - 1) {
		to.Drop(key)
	}
	wantError(t, s.RestoreManifest(t.Context(), nil), "")
	s, d = open(t, to, records, nil)
	wantError(t, s.Reuse(t.Context(), d), "were deleted, evicted or have expired")
	s, _ = open(t, to, 100, nil)
	if got, err := s.Clean(t.Context()); err != nil || got.Records != 1 {
		t.Errorf("Clean = %+v, %v, want the last record", got, err)
	}
}

// Reads can make a full cache evict, so a refusal must not need any.
func TestALoadThatCannotFitReadsOnlyTheManifest(t *testing.T) {
	for _, manifest := range []bool{false, true} {
		to := newStore()
		if manifest {
			s, d := open(t, to, 100, nil)
			_, err := s.Load(t.Context(), d, false)
			wantError(t, err, "")
		}
		var requests atomic.Int64
		to.ChooseFault = func(*target.Op) targettest.Fault { requests.Add(1); return targettest.NoFault }
		to.records, to.limit, to.reserve = 10_240, 950<<10, 50<<10
		s, d := open(t, to, 50_000, nil)
		_, err := s.Load(t.Context(), d, false)
		wantError(t, err, "a reserve of 50 KiB")
		if requests.Load() != 1 || s.pipelineDepth != shallowPipelineDepth {
			t.Errorf("manifest %v: %d requests, pipeline depth %d", manifest, requests.Load(), s.pipelineDepth)
		}
	}
}

func TestAnEmptyTargetMayFillItsOwnLimitButNotItsMachine(t *testing.T) {
	for effect, wantStop := range map[string]bool{target.Evicts: false, target.ExhaustsMemory: true} {
		to := newStore()
		to.effect = effect
		s, d := open(t, to, 10, nil)
		if _, err := s.Load(t.Context(), d, false); err != nil {
			t.Fatal(err)
		}
		to.limit, to.records = 1000, 11
		watched, stop := s.guardCommandUsage(t.Context(), d, false)
		if wantStop {
			<-watched.Done()
		}
		if commands, inserts := stop(), s.checkGrowth(t.Context(), 1); (commands != nil) != wantStop || (inserts != nil) != wantStop {
			t.Errorf("%s: commands stop with %v, and inserts with %v", effect, commands, inserts)
		}
	}
}
