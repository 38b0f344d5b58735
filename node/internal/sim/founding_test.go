package sim

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

// foundedTooSoon restarts a member that cannot reach any node for three seconds. It must not form a
// cluster of its own meanwhile, and must rejoin afterwards.
func foundedTooSoon(seed uint64) error {
	w := NewWorld(Config{Nodes: 3, Seed: seed, Net: NetConfig{ReportClosedPorts: true}})
	w.startAll(w.Nodes...)
	n := w.Node(3) // the principal
	w.cutLinksFor(3*time.Second, []*Node{n}, w.nodesExcept(n), true)
	n.Crash(false)
	n.Start()
	alone := w.RunUntil(w.now.Add(3*time.Second), func() bool { return n.View() != nil })
	if alone && len(n.View().Members) == 1 {
		w.fail("node3 formed a cluster of its own while the other members are up: %v", n.View())
	}
	w.step("one view of all", func() bool { return w.AllServeOneView() && len(n.View().Members) == 3 })
	return w.Err
}

// timeToServe starts a node and returns the time until it serves.
func timeToServe(t *testing.T, w *World, n *Node) time.Duration {
	t.Helper()
	at := w.Now()
	n.Start()
	if !w.RunUntil(at.Add(time.Minute), n.Serves) {
		t.Fatalf("no view within a minute: %v %s", w.Err, w.describeNodes())
	}
	return w.Now().Sub(at)
}

func TestANodeWhosePeersStayDownServesAlone(t *testing.T) {
	for _, c := range []struct {
		name   string
		host   bool // the hosts are down too, so no closed port is reported
		atMost time.Duration
	}{
		{"closed ports", false, 400 * time.Millisecond},
		{"silent hosts", true, 11 * time.Second},
	} {
		w := NewWorld(Config{Nodes: 3, Seed: 1, Net: NetConfig{ReportClosedPorts: true}})
		w.startAll(w.Nodes...)
		for _, n := range w.Nodes {
			n.Crash(c.host)
		}
		if took := timeToServe(t, w, w.Node(2)); took > c.atMost {
			t.Errorf("%s: serves alone after %v, want at most %v", c.name, took, c.atMost)
		}
		// Its last view has no other members, so it does not wait after the next start.
		w.Node(2).Crash(c.host)
		if took := timeToServe(t, w, w.Node(2)); took > 400*time.Millisecond {
			t.Errorf("%s: serves %v after its second start, want at most 400ms", c.name, took)
		}
	}
}

// If more than half of a view's members restart together, they do not wait for the rest.
func TestARestartedMajorityDoesNotWaitForTheRest(t *testing.T) {
	w := NewWorld(Config{Nodes: 5, Seed: 1})
	w.startAll(w.Nodes...)
	for _, n := range w.Nodes {
		n.Crash(true)
	}
	at := w.Now()
	for _, id := range []cluster.NodeID{1, 3, 4} {
		w.Node(id).Start()
	}
	w.step("one view of three", func() bool { return w.AllServeOneView() && len(w.Node(1).View().Members) == 3 })
	if took := w.Now().Sub(at); w.Err != nil || took > 400*time.Millisecond {
		t.Errorf("the view formed after %v, want at most 400ms; error: %v", took, w.Err)
	}
}

// A new node reaches a restarted member before the other members do. Both must wait for those members.
func TestANewNodeDoesNotEndTheWaitForFormerMembers(t *testing.T) {
	w := NewWorld(Config{Nodes: 4, Seed: 1})
	w.startAll(w.Nodes[:3]...)
	one, fresh := w.Node(1), w.Node(4)
	w.cutLinksFor(2*time.Second, []*Node{one, fresh}, []*Node{w.Node(2), w.Node(3)}, true)
	one.Crash(false)
	one.Start()
	fresh.Start()
	if w.RunUntil(w.now.Add(1900*time.Millisecond), func() bool { return one.View() != nil }) {
		t.Errorf("node1 committed %v while the members of its last view may be up", one.View())
	}
	w.step("one view of all", func() bool { return w.AllServeOneView() && len(one.View().Members) == 4 })
	if w.Err != nil {
		t.Error(w.Err)
	}
}
