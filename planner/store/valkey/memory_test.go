package valkey

import (
	"math"
	"testing"

	"headroom/planner/model"
	"headroom/planner/store"
)

// measurement is the growth of a server's used_memory after it stored keys of one shape. In
// cluster mode the server owned all slots.
type measurement struct {
	store   *server
	key     keyShape
	keys    int
	cluster bool
	bytes   float64
}

func (m measurement) error() float64 {
	owned, keys := 0, float64(m.keys)
	bytes := keys * float64(m.store.keyBytes(m.key))
	if m.cluster {
		owned, bytes = Slots, bytes+keys*m.store.ClusterKeyBytes()
	}
	bytes += m.store.TableBytes(keys, owned)
	if m.key.hasTTL {
		bytes += m.store.TableBytes(keys, owned)
	}
	return bytes/m.bytes - 1
}

func (m measurement) check(t *testing.T) {
	t.Helper()
	if e := m.error(); math.Abs(e) > 0.05 {
		t.Errorf("%+v: the prediction is off by %+.1f%%, want at most 5%%", m, 100*e)
	}
}

var redis, valkey = NewRedis("7.0.15").(*server), New("9.1.0").(*server)

// The formulas were built from these measurements of 200,000 keys of 16 bytes.
func TestMemoryOfCalibrationShapes(t *testing.T) {
	f := func(s *server, value int, cluster bool, plain, withTTL float64) {
		t.Helper()
		measurement{s, keyShape{16, value, false}, 200_000, cluster, plain * 200_000}.check(t)
		measurement{s, keyShape{16, value, true}, 200_000, cluster, withTTL * 200_000}.check(t)
	}
	f(redis, 32, false, 138.5, 181)
	f(redis, 100, false, 202.5, 245)
	f(redis, 1024, false, 1370.5, 1413)
	f(redis, 100, true, 218.6, 261.1)
	f(valkey, 32, false, 77.5, 106.8)
	f(valkey, 100, false, 165.5, 186.9)
	f(valkey, 1024, false, 1333.5, 1354.9)
	f(valkey, 100, true, 174.1, 203.9)
	f(NewRedis("8.8.0").(*server), 100, false, 167.3, 190.7)
	f(NewRedis("8.8.0").(*server), 1024, false, 1335.4, 1358.7)
}

func TestMemoryOfRecordedShapes(t *testing.T) {
	for _, m := range recordedMemory {
		m.check(t)
	}
}

// The expected shares were measured during snapshots of 200,000 keys under uniform overwrites.
func TestForkShareFollowsMeasurements(t *testing.T) {
	f := func(s *server, value int, writesPerKey, want float64) {
		t.Helper()
		got := store.CopyOnWriteShare(store.ProcessMemory(s, model.RecordShape{KeyBytes: 16, ValueBytes: value}, 0, 200_000, 1),
			writesPerKey*200_000, float64(value))
		if math.Abs(got-want) > 0.12 {
			t.Errorf("%s, %d bytes, %g writes per key: fork share %.2f, measured %.2f", s.id, value, writesPerKey, got, want)
		}
	}
	f(redis, 100, 0.01, 0.38)
	f(redis, 100, 0.1, 0.87)
	f(redis, 1024, 0.01, 0.07)
	f(redis, 1024, 0.1, 0.36)
	f(valkey, 100, 0.01, 0.43)
	f(valkey, 100, 0.1, 0.92)
	f(valkey, 1024, 0.01, 0.06)
	f(valkey, 1024, 0.1, 0.35)
}

// The expected sizes were measured for 2,000 hashes with keys of 10 bytes and field names of 6.
func TestHashEstimateFollowsMeasurements(t *testing.T) {
	f := func(s *server, fields, value int, want float64) {
		t.Helper()
		got := float64(s.hashBytes(keyShape{nameBytes: 10, valueBytes: fields * value}, fields, 6)) + s.TableBytes(2000, 0)/2000
		if math.Abs(got/want-1) > 0.06 {
			t.Errorf("%s, %d fields of %d bytes: %.0f bytes, measured %.0f", s.id, fields, value, got, want)
		}
	}
	f(redis, 10, 100, 1885)
	f(redis, 10, 20, 392)
	f(redis, 300, 20, 10326)
	f(valkey, 10, 100, 1430)
	f(valkey, 10, 20, 369)
	f(valkey, 300, 20, 10298)
}
