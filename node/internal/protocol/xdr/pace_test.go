package xdr

import (
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// loadedLink is a link under a constant load, which writes its keys in round-robin order.
type loadedLink struct {
	*Core
	now    cluster.Instant
	rate   int // writes per millisecond
	keys   int // the number of distinct records
	writes int
}

func newLoadedLink(t *testing.T, room, rate, keys int) *loadedLink {
	return &loadedLink{Core: newSyncedCore(t, room), now: cluster.Instant(time.Second), rate: rate, keys: keys}
}

// runStats is the result of run.
type runStats struct {
	frames, records int
	lag             time.Duration // the maximum
}

// run simulates the link for d. cpuShort means that the node is short of CPU. The remote cluster
// responds after rtt.
func (l *loadedLink) run(d time.Duration, cpuShort bool, rtt time.Duration) (r runStats) {
	type frame struct {
		id      uint64
		records int
		at      cluster.Instant
	}
	var inFlight []frame
	turn := l.now
	for end := l.now.Add(d); l.now < end; l.now = l.now.Add(time.Millisecond) {
		for range l.rate {
			l.writes++
			if x := digest(l.writes % l.keys); !l.isMarked(&x) {
				l.HandleWrite(l.now, &x, false)
			}
		}
		for len(inFlight) > 0 && l.now >= inFlight[0].at {
			l.ReceiveShipmentReply(l.now, inFlight[0].id, make([]wire.Status, inFlight[0].records))
			inFlight = inFlight[1:]
		}
		if l.now < turn {
			continue
		}
		r.lag = max(r.lag, l.State(l.now).Lag)
		l.Tick(l.now)
		turn = l.now.Add(l.GatherDelay(l.now, cpuShort))
		for id, sent := l.ship(l.now); sent != nil; id, sent = l.ship(l.now) {
			inFlight = append(inFlight, frame{id, len(sent), l.now.Add(rtt)})
			r.frames++
			r.records += len(sent)
		}
		if l.IsWindowFull() {
			turn = l.now
		}
	}
	for _, f := range inFlight {
		l.ReceiveShipmentReply(l.now, f.id, make([]wire.Status, f.records))
	}
	return r
}

const (
	quick     = 2 * time.Millisecond
	slow      = 60 * time.Millisecond
	noRepeats = 1 << 30 // so many keys that none is written twice
)

func TestALinkFillsItsFramesUnderCongestion(t *testing.T) {
	for why, pressed := range map[string]struct {
		cpuShort bool
		rtt      time.Duration
	}{"the processors are busy": {true, quick}, "the other cluster is slow": {false, slow}} {
		c := newLoadedLink(t, 0, 5, noRepeats)
		quiet := c.run(5*time.Second, false, quick)
		busy := c.run(5*time.Second, pressed.cpuShort, pressed.rtt)
		t.Logf("%s: %+v; in quiet times %+v", why, busy, quiet)
		if quiet.lag > 20*time.Millisecond || busy.lag > 160*time.Millisecond || busy.frames > quiet.frames/5 {
			t.Errorf("%s: %+v, in quiet times %+v; want a fifth of the frames, and a lag of at most 160 and 20 ms", why, busy, quiet)
		}
	}
}

// The load writes each of 20,000 records five times per second.
func TestALinkShipsHotRecordsRarelyUnderCongestion(t *testing.T) {
	testmark.Slow(t)
	c := newLoadedLink(t, 0, 100, 20_000)
	quiet := c.run(5*time.Second, false, quick)
	c.run(10*time.Second, true, quick)
	busy := c.run(20*time.Second, true, quick)
	t.Logf("%+v in 20 s, in 5 quiet ones %+v", busy, quiet)
	if busy.records/20 > 8_000 || busy.lag > maxHoldTime+200*time.Millisecond {
		t.Errorf("%d records a second with a lag of %v, want 8,000 and %v", busy.records/20, busy.lag, maxHoldTime)
	}
	c.run(5*time.Second, false, quick)
	if after := c.run(time.Second, false, quick); after.lag > 200*time.Millisecond {
		t.Errorf("lag %v when that has been over for 5 s", after.lag)
	}
}

// For half a minute, the load writes more records than the queue can hold.
func TestThrottlingIsBounded(t *testing.T) {
	testmark.Slow(t)
	for _, room := range []int{20_000, DefaultMaxChanges} {
		c := newLoadedLink(t, room, 50, noRepeats)
		r, s := c.run(30*time.Second, true, quick), c.State(c.now)
		t.Logf("room for %d changes: %+v, %d wait", room, r, s.Queued)
		if r.lag > maxHoldTime+200*time.Millisecond || s.Overflowed > 0 || s.Queued > room*2/3 {
			t.Errorf("room for %d changes: lag %v, %d wait and %d had no room; want at most %v, half of them, and none",
				room, r.lag, s.Queued, s.Overflowed, maxHoldTime)
		}
	}
}

func TestALinkThatShipsMuchGathersForLonger(t *testing.T) {
	const many = DefaultMaxChanges / highRateDivisor
	p, now := pacer{}, cluster.Instant(0)
	looks := func(shipped, want int) {
		t.Helper()
		for range 10 {
			p.recordsShipped = shipped
			p.update(now, false, DefaultMaxChanges)
			now = now.Add(paceInterval)
		}
		if p.throttleLevel != want {
			t.Errorf("with %d records in each look the link is on step %d, want %d", shipped, p.throttleLevel, want)
		}
	}
	looks(2*many, maxGatherOnlyLevel)
	looks(many/2, 0)
}
