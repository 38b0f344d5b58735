package record

import "testing"

func TestAVersionIsMarkedIfWhatItReplacesMayLiveLonger(t *testing.T) {
	f := func(old Meta, expiry uint32, want bool) {
		t.Helper()
		m := Meta{Expiry: expiry}
		m.Follow(&old)
		if m.Shortens != want {
			t.Errorf("a version that expires at %d after %+v is marked %v, want %v", expiry, old, m.Shortens, want)
		}
	}
	f(Meta{}, 100, true)                            // for ever
	f(Meta{}, 0, false)                             //
	f(Meta{Expiry: 100}, 100, false)                // the same, longer, shorter
	f(Meta{Expiry: 100}, 101, false)                //
	f(Meta{Expiry: 100}, 99, true)                  //
	f(Meta{Expiry: 100}, 0, false)                  //
	f(Meta{Expiry: 100, Shortens: true}, 200, true) // something before it may live longer than both
	f(Meta{Expiry: 100, Shortens: true}, 0, false)  //
	f(Meta{Tombstone: true}, 100, true)             // and before a delete, too
	f(Meta{Tombstone: true}, 0, false)              //

	dead := Meta{Tombstone: true}
	dead.Follow(&Meta{})
	if dead.Shortens {
		t.Error("a tombstone is marked")
	}
	again := Meta{Expiry: 100, Shortens: true} // written again in another View, after something else than at first
	again.Follow(&Meta{Expiry: 50})
	if !again.Shortens {
		t.Error("a mark was taken back")
	}
}

func TestADamagedVersionIsNewerThanAllThatItReplacedAndOlderThanItself(t *testing.T) {
	v := Version{Regime: 7, Stamp: 1000, Node: 3}
	for _, before := range []Version{{Regime: 7, Stamp: 999, Node: 1<<63 - 1}, {Regime: 6, Stamp: 2000, Node: 3},
		{Regime: 7, Stamp: 998, Node: 3}} {
		if d := v.Damaged(); !d.IsDamaged() || before.IsDamaged() || !v.Newer(d) || !d.Newer(before) {
			t.Errorf("%+v, damaged as %+v, replaced %+v", v, d, before)
		}
	}
	if v.Damaged().Node%64 != v.Node%64 {
		t.Error("a lineage takes it for a write of another node")
	}
}

func TestTheWinnerOfAConflictIsLiftedToWinAndToBeMarked(t *testing.T) {
	f := func(m Meta, loser, want uint32) {
		t.Helper()
		if got := m.LiftFor(Version{Regime: loser}, 9); got != want {
			t.Errorf("%+v against regime %d: lifted to %d, want %d", m, loser, got, want)
		}
	}
	mortal := Meta{Version: Version{Regime: 5}, Expiry: 100}
	f(mortal, 7, 7)
	f(mortal, 5, 6) // it wins by its stamp, and what lost may live longer
	f(mortal, 3, 6)
	f(Meta{Version: Version{Regime: 5}, Expiry: 100, Shortens: true}, 3, 5)
	f(Meta{Version: Version{Regime: 5}}, 3, 5)
	f(Meta{Version: Version{Regime: 5}, Tombstone: true}, 3, 5)
	f(Meta{Version: Version{Regime: 9}, Expiry: 100}, 3, 9) // no regime is beyond the View's

	good, later := Meta{Version: Version{Regime: 5, Stamp: 10}}, Version{Regime: 5, Stamp: 20}
	if !later.Beats(good.Version) || good.Version.Beats(later) || !good.Version.Beats(later.Damaged()) ||
		later.Damaged().Beats(good.Version) {
		t.Error("the later version must win, unless it is damaged")
	}
	good.Raise(good.LiftFor(later.Damaged(), 9))
	if !good.Version.Newer(later.Damaged()) {
		t.Errorf("%+v does not replace what is damaged", good)
	}
}

func TestALiftedVersionIsMarkedWhateverItWasBefore(t *testing.T) {
	for _, m := range []Meta{{Expiry: 100}, {Expiry: 100, Shortens: true}} {
		m.Raise(7)
		if !m.Shortens || m.Version.Regime != 7 {
			t.Errorf("lifted: %+v", m)
		}
	}
	for _, m := range []Meta{{}, {Tombstone: true}, {Expiry: 100, Version: Version{Regime: 8}}} {
		m.Raise(7)
		if m.Shortens {
			t.Errorf("%+v is marked", m)
		}
	}
}
