package sim

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

// foundedTooSoon restarts a member that reaches nobody for three seconds: it
// must not serve alone meanwhile, and join as soon as it can.
func foundedTooSoon(seed uint64) error {
	w := NewWorld(Config{Nodes: 3, Seed: seed, Net: NetConfig{Refuse: true}})
	w.startAll(w.Nodes...)
	n := w.Node(3) // the principal
	w.cutFor(3*time.Second, []*Node{n}, w.allBut(n), true)
	n.Crash(false)
	n.Start()
	alone := w.RunUntil(w.now.Add(3*time.Second), func() bool { return n.View() != nil })
	if alone && len(n.View().Members) == 1 {
		w.fail("node3 founds a cluster of its own while the others live: %v", n.View())
	}
	w.step("one View of all", func() bool { return w.OneView() && len(n.View().Members) == 3 })
	return w.Err
}

// founded returns how long after its start a node has a View.
func founded(t *testing.T, w *World, n *Node) time.Duration {
	t.Helper()
	at := w.Now()
	n.Start()
	if !w.RunUntil(at.Add(time.Minute), n.Serves) {
		t.Fatalf("no View within a minute: %v %s", w.Err, w.describe())
	}
	return w.Now().Sub(at)
}

func TestWhoLostAllOthersForGoodServesAlone(t *testing.T) {
	for _, c := range []struct {
		name   string
		host   bool // the machines are gone, too, so that no port refuses
		atMost time.Duration
	}{
		{"their ports refuse", false, 400 * time.Millisecond},
		{"their machines are gone", true, 11 * time.Second},
	} {
		w := NewWorld(Config{Nodes: 3, Seed: 1, Net: NetConfig{Refuse: true}})
		w.startAll(w.Nodes...)
		for _, n := range w.Nodes {
			n.Crash(c.host)
		}
		if took := founded(t, w, w.Node(2)); took > c.atMost {
			t.Errorf("%s: serves alone after %v, want at most %v", c.name, took, c.atMost)
		}
		// Its last View is of itself alone by then: nobody is waited for again.
		w.Node(2).Crash(c.host)
		if took := founded(t, w, w.Node(2)); took > 400*time.Millisecond {
			t.Errorf("%s: serves %v after another start", c.name, took)
		}
	}
}

// More than half of a View that restarts together does not wait for the rest.
func TestAMajorityThatRestartsWaitsForNobody(t *testing.T) {
	w := NewWorld(Config{Nodes: 5, Seed: 1})
	w.startAll(w.Nodes...)
	for _, n := range w.Nodes {
		n.Crash(true)
	}
	at := w.Now()
	for _, id := range []cluster.NodeID{1, 3, 4} {
		w.Node(id).Start()
	}
	w.step("one View of three", func() bool { return w.OneView() && len(w.Node(1).View().Members) == 3 })
	if took := w.Now().Sub(at); w.Err != nil || took > 400*time.Millisecond {
		t.Errorf("took %v, %v", took, w.Err)
	}
}

// A node that was never a member found the way to a former one sooner than the
// others: both wait for those.
func TestNobodyIsTalkedIntoFounding(t *testing.T) {
	w := NewWorld(Config{Nodes: 4, Seed: 1})
	w.startAll(w.Nodes[:3]...)
	one, fresh := w.Node(1), w.Node(4)
	w.cutFor(2*time.Second, []*Node{one, fresh}, []*Node{w.Node(2), w.Node(3)}, true)
	one.Crash(false)
	one.Start()
	fresh.Start()
	if w.RunUntil(w.now.Add(1900*time.Millisecond), func() bool { return one.View() != nil }) {
		t.Errorf("node1 has %v while the members of its last View may live", one.View())
	}
	w.step("one View of all", func() bool { return w.OneView() && len(one.View().Members) == 4 })
	if w.Err != nil {
		t.Error(w.Err)
	}
}
