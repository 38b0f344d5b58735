package wire

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/node/record"
)

func FuzzRead(f *testing.F) {
	want := Read{Namespace: 3, Digest: record.Digest{19: 7}, SentMS: 5, DeadlineMS: 6, TTL: TTLKeep, HeldVersion: 1 << 60,
		Selection: SelectRedis, ToReplica: true, Body: []byte("body")}
	b := want.Append(nil)
	var got Read
	if err := got.Parse(b); err != nil || !cmp.Equal(got, want) {
		f.Fatalf("round trip gave %+v, %v", got, err)
	}
	if size := 2*HeaderSize + len(new(Read).Append(nil)) + len(new(Reply).Append(nil)); size != ZoneReadCheckBytes {
		f.Fatalf("a confirmation has %d bytes, want %d", size, ZoneReadCheckBytes)
	}

	f.Add(b)
	f.Add(b[:readHeadSize-1])
	f.Fuzz(func(t *testing.T, p []byte) {
		var first, second Read
		if first.Parse(p) != nil {
			return
		}
		if err := second.Parse(first.Append(nil)); err != nil || !cmp.Equal(first, second) {
			t.Errorf("round trip gave %+v, %v; want %+v", second, err, first)
		}
	})
}

func TestAGetHoldsOnlyItsOwnVersion(t *testing.T) {
	seen := map[uint64]record.Version{}
	for v := (record.Version{}); v.Regime < 20; v.Regime++ {
		for v.Node = 1; v.Node < 20; v.Node++ {
			for v.Stamp = 1; v.Stamp < 100; v.Stamp++ {
				q := Request{HeldVersion: HashVersion(v)}
				if other, ok := seen[q.HeldVersion]; ok || !q.Holds(v) || q.Holds(v.Damaged()) {
					t.Fatalf("%+v is not told apart from its corrupt form, or from %+v", v, other)
				}
				seen[q.HeldVersion] = v
			}
		}
	}
	if new(Request).Holds(record.Version{}) {
		t.Error("a plain get holds the zero version")
	}
}
