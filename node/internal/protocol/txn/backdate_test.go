package txn

import (
	"testing"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// cutoff implements Evictions for a namespace that has evicted every version before a stamp.
type cutoff hlc.Stamp

func (c cutoff) MinUnevictedStamp(uint32) hlc.Stamp { return hlc.Stamp(c) }
func (cutoff) EvictsTombstones() bool               { return false }

func (cutoff) RecordRead(*record.Digest, bool)              {}
func (cutoff) MarkUsed(*record.Digest)                      {}
func (cutoff) IsRenewalDue(ClockReading, *record.Meta) bool { return false }
func (cutoff) ExpectsSpace(cluster.Instant) bool            { return false }

func TestWriteIsStampedJustAfterAFutureEvictionCutoff(t *testing.T) {
	const nowMS, hourMS = 1_800_000_000_000, 3_600_000
	stamp := func(ms int64) hlc.Stamp { return hlc.Stamp(ms) << 16 }
	f := func(cutoffMS, lastMS, wantMS int64) {
		t.Helper()
		w := newWorld(t, 1)
		w.commit(1, 1, 1)
		c := w.nodes[1].core
		c.cfg.Evictions, c.maxStamp = cutoff(stamp(cutoffMS)), stamp(lastMS)
		got := c.versionForWrite(ClockReading{WallMS: nowMS}, &Request{Kind: wire.KindPut}, record.Version{}, 1).Stamp
		if got != stamp(wantMS)+1 {
			t.Errorf("cutoff at %+d ms, latest stamp at %+d ms: stamped at %+d ms, want %+d",
				cutoffMS-nowMS, lastMS-nowMS, got.Millis()-nowMS, wantMS-nowMS)
		}
	}
	f(nowMS+500, nowMS+hourMS, nowMS+500)               // another node's clock is slightly ahead
	f(nowMS+hourMS, nowMS, nowMS+hourMS)                // the first write after a wrong clock
	f(nowMS+hourMS, nowMS+hourMS+500, nowMS+hourMS+500) // later writes keep their order
}

// The store would reject a renewal of a record that does not exist.
func TestARestoredRenewalIsNotARenewal(t *testing.T) {
	const nowMS = 1_800_000_000_000
	w := newWorld(t, 1)
	w.commit(1, 1, 1)
	written := (hlc.Stamp(nowMS-10) << 16).AsRenewal()

	q := &Request{Kind: wire.KindPut, Request: wire.Request{Body: wire.AppendRestored(nil, written, nil)}}
	got := w.nodes[1].core.versionForWrite(ClockReading{WallMS: nowMS}, q, record.Version{}, 0).Stamp
	if got.IsRenewal() || got.Original().Millis() != written.Millis() {
		t.Errorf("the renewal %x is restored as %x", written, got)
	}
}
