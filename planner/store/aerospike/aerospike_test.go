package aerospike

import (
	"strings"
	"testing"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// The expected sizes are data_used_bytes per record, as reported by Aerospike 8.1.
func TestRecordBytesMatchServer(t *testing.T) {
	f := func(r model.RecordShape, ttl bool, want int) {
		t.Helper()
		if got := recordBytes(r, ttl); got != want {
			t.Errorf("recordBytes(%+v, %v) = %d, want %d", r, ttl, got, want)
		}
	}
	f(model.RecordShape{ValueBytes: 100, SetNameBytes: 4}, false, 160)
	f(model.RecordShape{ValueBytes: 100, SetNameBytes: 4, KeyBytes: 36}, true, 208)
	f(model.RecordShape{ValueBytes: 1000, SetNameBytes: 4}, false, 1056)
	f(model.RecordShape{ValueBytes: 1000, Bins: 10, BinNameBytes: 6, SetNameBytes: 4}, false, 1168)
	f(model.RecordShape{ValueBytes: 1000, Bins: 10, BinNameBytes: 6, SetNameBytes: 5}, true, 1184)
	f(model.RecordShape{ValueBytes: 556, Bins: 2, SetNameBytes: 8}, true, 624)
	f(model.RecordShape{ValueBytes: 8, SetNameBytes: 8}, false, 64)
}

// Each record fills its last unit by the formula in the package comment, so that one more
// byte needs another 16.
func TestEveryByteOfARecordCounts(t *testing.T) {
	f := func(r model.RecordShape, ttl bool, want int) {
		t.Helper()
		got := recordBytes(r, ttl)
		r.ValueBytes++
		if more := recordBytes(r, ttl); got != want || more != want+16 {
			t.Errorf("%+v, TTL %v: %d bytes, and %d with a byte less; want %d and %d", r, ttl, more, got, want+16, want)
		}
	}
	f(model.RecordShape{ValueBytes: 160 - 40 - 7}, false, 160)
	f(model.RecordShape{ValueBytes: 160 - 40 - 7 - 4}, true, 160)
	f(model.RecordShape{ValueBytes: 160 - 40 - 3*(6+5), Bins: 3, BinNameBytes: 5}, false, 160)
	f(model.RecordShape{ValueBytes: 160 - 47 - (1 + 1) - (2 + 1), SetNameBytes: 1, KeyBytes: 1}, false, 160)
	f(model.RecordShape{ValueBytes: 320 - 47 - (2 + 127), KeyBytes: 127}, false, 320)
	f(model.RecordShape{ValueBytes: 320 - 47 - (3 + 128), KeyBytes: 128}, false, 320) // a longer length
	f(model.RecordShape{ValueBytes: 32000 - 47 - (3 + 16383), KeyBytes: 16383}, false, 32000)
	f(model.RecordShape{ValueBytes: 32000 - 47 - (4 + 16384), KeyBytes: 16384}, false, 32000)
	f(model.RecordShape{ValueBytes: 1600 - 41 - 128*7, Bins: 128}, false, 1600)

	want := store.RecordSize{Body: 164, Memory: 164, Flash: 164, Pages: (164 + 4080) / 4096.0} // a quarter takes 176 bytes
	if got := New("").RecordSize(model.RecordShape{ValueBytes: 113}, 0.25); got != want {
		t.Errorf("RecordSize = %+v, want %+v", got, want)
	}
}

func TestDocumentedLimitsAndCosts(t *testing.T) {
	s := New("")
	if got := s.IndexBytes(1000); got != 64000 {
		t.Errorf("IndexBytes(1000) = %g, want 64000", got)
	}
	l, d := s.Traits().Limits, s.DeadRecords(&requirements.Requirements{}, nil, store.RecordChurn{})
	if l.Nodes != 256 || l.MemoryFill != 0.7 || l.DeviceFill != 0.5 ||
		l.MinLowWaterMark != 0.5 || d.TombstoneBytes != 64 {
		t.Errorf("%+v, %+v; want 256 nodes, 70%% of memory, 50%% of a device, a mark of 50%% and tombstones of 64 bytes", l, d)
	}
	if m := s.Defaults(); m.BaseMemoryBytes != 1<<30 {
		t.Errorf("an empty node takes %g bytes, want 1 GiB", m.BaseMemoryBytes)
	}
	f := func(name int, bin, set, value float64, valid bool) {
		t.Helper()
		n := requirements.Namespace{Name: strings.Repeat("n", name), BinNameBytes: model.Exact(bin), SetNameBytes: model.Exact(set),
			ValueBytes: model.Exact(value)}
		if err := s.Check(&n); (err == nil) != valid {
			t.Errorf("names of %d, %g and %g bytes, a value of %g: %v", name, bin, set, value, err)
		}
	}
	f(31, 15, 63, 100, true)
	f(32, 15, 63, 100, false)
	f(31, 16, 63, 100, false)
	f(31, 15, 64, 100, false)
	f(1, 1, 0, 8<<20-51, true)
	f(1, 1, 0, 8<<20-50, false)
}

func TestDeadRecords(t *testing.T) {
	f := func(strong bool, turnover store.RecordChurn, expired, tombstones float64) {
		t.Helper()
		r := &requirements.Requirements{Redundancy: requirements.Redundancy{StrongConsistency: strong}}
		if got := New("").DeadRecords(r, nil, turnover); got.Expired != expired || got.Tombstones != tombstones {
			t.Errorf("%+v, strong %v: %+v, want %g expired records and %g tombstones", turnover, strong, got, expired, tombstones)
		}
	}
	f(false, store.RecordChurn{Records: 6000, Puts: 20, Deletes: 3}, 0, 0)
	f(false, store.RecordChurn{Records: 6000, TTL: 1200, Puts: 20}, 5*60, 0)
	f(true, store.RecordChurn{Records: 6000, TTL: 1200, Puts: 2, Deletes: 3}, 2*60, 3*36*3600) // a day, and half a day until the scan
}
