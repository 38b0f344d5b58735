package hlc

import (
	"errors"
	"testing"
)

func TestStampsGrowWhateverTheWallClockDoes(t *testing.T) {
	var c Clock
	last := c.Now(1000)
	for _, wall := range []int64{1000, 1000, 900, 1001, 0, 1001, 5000} {
		s := c.Now(wall)
		if s <= last {
			t.Errorf("at wall %d: %d does not follow %d", wall, s, last)
		}
		last = s
	}
	if last.Millis() != 5000 {
		t.Errorf("stamp is at %d ms, want the wall clock's 5000", last.Millis())
	}
}

func TestReceivedStampsPushTheClockUnlessTooFarAhead(t *testing.T) {
	var c Clock
	near := Stamp(1000+MaxAheadMS) << 16
	if err := c.Receive(near, 1000); err != nil {
		t.Fatal(err)
	}
	if s := c.Now(1000); s <= near {
		t.Errorf("stamp %d does not follow the received %d", s, near)
	}
	far := Stamp(1001+MaxAheadMS)<<16 + 1<<16
	before := c
	if err := c.Receive(far, 1000); !errors.Is(err, ErrAhead) || c != before {
		t.Errorf("a stamp 10 s ahead: %v, clock moved: %v", err, c != before)
	}
}

func TestAReissuedStampRemembersItsOriginal(t *testing.T) {
	const written = Stamp(1_800_000_000_000)<<16 + 7
	for age := int64(0); age < 40*365*24*3600*1000; age = age*3/2 + 1 {
		after := written + Stamp(age)<<16
		s := written.Reissue(after)
		early := written.Millis() - s.Original().Millis()
		if s <= after || !s.IsReissued() || early < 0 || early > age/500 {
			t.Errorf("age %d ms: reissued as %x after %x, original is %d ms early", age, s, after, early)
		}
		if next := s.Next(); next <= s || next.IsReissued() {
			t.Errorf("%x.Next() = %x, want a later ordinary stamp", s, next)
		}
	}
}

func TestAClockIssuesOnlyOrdinaryStamps(t *testing.T) {
	var c Clock
	for range 1 << 17 {
		if s := c.Now(1000); s.IsReissued() || s.Original() != s {
			t.Fatalf("stamp %x counts as reissued", s)
		}
	}
}

func TestAClockFollowsACorrectionOfTheWallClock(t *testing.T) {
	const now, day = 1_800_000_000_000, 86_400_000
	var c Clock
	c.Now(now + 2*day)
	if s := c.Now(now); s.Millis() != now {
		t.Errorf("after the correction the stamp is %d ms ahead, want 0", s.Millis()-now)
	}
}

func TestARenewalIsMarkedAndDoesNotAdvanceAClock(t *testing.T) {
	const nowMS = 1_800_000_000_000
	var c Clock
	written := c.Now(nowMS)
	renewal := written.AsRenewal()
	if !renewal.IsRenewal() || renewal <= written || renewal.Next() <= renewal {
		t.Errorf("%x is the renewal of %x, and is followed by %x", renewal, written, renewal.Next())
	}
	for _, s := range []Stamp{written, renewal.Next(), written.Reissue(written), renewal.Reissue(0)} {
		if s.IsRenewal() {
			t.Errorf("%x counts as a renewal", s)
		}
	}

	if err := c.Receive(renewal, nowMS); err != nil || c.Now(nowMS).Millis() != nowMS {
		t.Errorf("after Receive, which returned %v, the clock is at %+d ms", err, c.Now(nowMS).Millis()-nowMS)
	}
}
