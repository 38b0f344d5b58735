package client

import (
	"errors"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/record"
	"headroom/node/wire"
)

// harm writes records 0 to n-1 and damages those listed.
func (w *world) harm(t *testing.T, c *Client, n int64, damaged ...int64) (digests []record.Digest) {
	t.Helper()
	w.damaged = map[record.Digest]bool{}
	for i := range n {
		k, err := NewKey("users", record.Int(i))
		if err == nil {
			err = c.Put(t.Context(), k, bins(i), WithStoredKey())
		}
		if err != nil {
			t.Fatal(err)
		}
		digests = append(digests, k.digest)
		w.damaged[k.digest] = slices.Contains(damaged, i)
	}
	return digests
}

// repair makes a record readable again, as another copy does.
func (w *world) repair(d record.Digest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.damaged, d)
}

func TestAScanGoesOnPastUnreadableRecords(t *testing.T) {
	testmark.Slow(t)
	inWorld(t, 3, func(t *testing.T, w *world, c *Client) {
		const n = 3000
		d := w.harm(t, c, n, 7, 1234, 2999)
		f := func(wait time.Duration, told, seen int, took time.Duration) {
			t.Helper()
			begin, keys, unread := time.Now(), map[int64]bool{}, []record.Digest{}
			err := c.Scan(t.Context(), "users", func(r Record) error { k, _ := r.Key.Int(); keys[k] = true; return nil },
				WithUnreadable(wait, func(r Record) error {
					if r.Generation == 0 || r.Set != "" {
						t.Errorf("told of %+v", r)
					}
					unread = append(unread, r.Digest)
					return nil
				}))
			if err != nil || len(unread) != told || len(keys) != seen || told > 0 && !slices.Contains(unread, d[7]) {
				t.Errorf("%d records seen, told of %x, %v; want %d and %d", len(keys), unread, err, seen, told)
			}
			if got := time.Since(begin); got < took || got > took+time.Second {
				t.Errorf("took %v, want %v", got, took)
			}
		}
		f(0, 3, n-3, 0)
		time.AfterFunc(3*time.Second, func() { w.repair(d[1234]) })
		f(10*time.Second, 2, n-2, 10*time.Second)
		time.AfterFunc(3*time.Second, func() { w.repair(d[7]); w.repair(d[2999]) })
		f(10*time.Second, 0, n, 3*time.Second)
	})
}

func TestAScanFailsForAnUnreadableRecordUnlessToldOtherwise(t *testing.T) {
	inWorld(t, 1, func(t *testing.T, w *world, c *Client) {
		d := w.harm(t, c, 100, 7)
		f := func(want error, opts ...Option) {
			t.Helper()
			err := c.Scan(t.Context(), "", func(Record) error { return nil }, opts...)
			var e *ScanError
			if !errors.Is(err, want) || !errors.As(err, &e) || e.Partition > d[7].Partition() {
				t.Errorf("%v, want %v, not behind partition %d", err, want, d[7].Partition())
			}
		}
		enough := errors.New("enough")
		f(ErrUnavailable)
		f(enough, WithUnreadable(0, func(Record) error { return enough }))
		f(enough, WithUnreadable(time.Second, func(Record) error { return enough }))
	})
}

func TestAScanFindsRecordsByTheirDigests(t *testing.T) {
	inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
		d := w.harm(t, c, 5000, 7)
		absent, err := record.NewDigest("users", record.Int(5000))
		if err != nil {
			t.Fatal(err)
		}
		f := func(set string, want []int64, opts ...Option) {
			t.Helper()
			var got []int64
			err := c.Scan(t.Context(), set, func(r Record) error {
				k, _ := r.Key.Int()
				got = append(got, k)
				return nil
			}, append(opts, WithDigests([]record.Digest{d[3], absent, d[4000], d[3]}))...)
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("found %v, %v; want %v", got, err, want)
			}
		}
		before := w.count(1, wire.KindScan) + w.count(2, wire.KindScan)
		f("", []int64{3, 4000})
		f("users", []int64{3, 4000})
		f("others", nil)
		f("", []int64{3}, WithLimit(1))
		f("", []int64{4000}, WithPartitions(d[4000].Partition(), 1))
		if n := w.count(1, wire.KindScan) + w.count(2, wire.KindScan) - before; n > 12 {
			t.Errorf("%d requests, want one for each record", n)
		}
		if err := c.Scan(t.Context(), "", func(Record) error { return errors.New("visited") }, WithDigests(nil)); err != nil {
			t.Errorf("no digests: %v", err)
		}
	})
}
