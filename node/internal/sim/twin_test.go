package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
)

const twinSeeds = 300

// secondProcess starts a duplicate process with a node's ID on another host. It reaches at least one
// member, possibly after a time in isolation. checkTwins checks when it may serve.
func secondProcess(seed uint64) error {
	_, err := twinRun(seed)
	return err
}

// twinRun implements secondProcess. It reports whether the duplicate served while it was isolated.
func twinRun(seed uint64) (served bool, err error) {
	r := rand.New(rand.NewPCG(seed, 31))
	w := NewWorld(Config{Nodes: 2 + r.IntN(5), Seed: seed, Multicast: r.IntN(4) == 0, Net: NetConfig{ReportClosedPorts: r.IntN(2) == 0,
		Duplicate: r.Float64() * 0.2, Jitter: time.Duration(1+r.IntN(5000)) * time.Microsecond}})
	nodes := w.Nodes
	w.startAll(nodes...)
	_ = w.Run(time.Duration(r.IntN(1000)) * time.Millisecond) // errors are in w.Err
	before := 0
	for _, n := range nodes {
		before += len(n.Commits)
	}
	t, open, alone := w.AddDuplicateNode(nodes[r.IntN(len(nodes))].ID), nodes[r.IntN(len(nodes))], r.IntN(3) == 0
	for _, n := range nodes {
		if alone || n != open && r.IntN(2) == 0 {
			w.Net.Cut(n.endpoint(), t.endpoint())
			w.Net.Cut(t.endpoint(), n.endpoint())
		}
	}
	t.Start()
	if alone {
		_ = w.Run(time.Duration(300+r.IntN(5000)) * time.Millisecond)
		served = t.Serves()
		w.Net.Heal(open.endpoint(), t.endpoint())
		w.Net.Heal(t.endpoint(), open.endpoint())
	}
	if o := nodes[r.IntN(len(nodes))]; r.IntN(2) == 0 { // a pause shorter than the failure detector's timeout
		at := time.Duration(r.IntN(1000)) * time.Millisecond
		w.After(at, o.Pause)
		w.After(at+time.Duration(r.IntN(300))*time.Millisecond, o.Resume)
	}
	_ = w.Run(4 * time.Second)
	w.Net.HealAll()
	w.step("the second process stops", func() bool { return !t.Up })
	w.step("one view", w.AllServeOneView)
	after := 0
	for _, n := range nodes {
		after += len(n.Commits)
	}
	if before != after {
		w.fail("a duplicate process of node%d caused %d view commits, want none", t.ID, after-before)
	}
	return served, w.Err
}

func TestADuplicateProcessDoesNotServeIfAMemberCanNotifyIt(t *testing.T) {
	testmark.Slow(t)
	alone := 0
	for seed := range uint64(twinSeeds) {
		served, err := twinRun(seed)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if served {
			alone++
		}
	}
	t.Logf("%d duplicate processes, %d of which served alone before they reached a member", twinSeeds, alone)
	if alone < twinSeeds/10 {
		t.Errorf("proves nothing: only %d duplicate processes served alone", alone)
	}
}

// twinStorm starts a duplicate process while members pause and restart. It may replace the original if
// that is declared dead. In the end, exactly one of the two must be running.
func twinStorm(seed uint64) error {
	r := rand.New(rand.NewPCG(seed, 37))
	w := NewWorld(Config{Nodes: 2 + r.IntN(5), Seed: seed, Net: RandomNet(r)})
	w.Net.cfg.Loss = 0 // with packet loss, an open path may fail to notify the duplicate
	nodes := w.Nodes
	w.startAll(nodes...)
	t, open := w.AddDuplicateNode(nodes[r.IntN(len(nodes))].ID), nodes[r.IntN(len(nodes))]
	for _, n := range nodes {
		if n != open && r.IntN(2) == 0 {
			w.Net.Cut(n.endpoint(), t.endpoint())
			w.Net.Cut(t.endpoint(), n.endpoint())
		}
	}
	w.After(time.Duration(r.IntN(2000))*time.Millisecond, t.Start)
	for range 2 + r.IntN(8) {
		n, at := nodes[r.IntN(len(nodes))], time.Duration(r.IntN(6000))*time.Millisecond
		last := time.Duration(float64(20*time.Millisecond) * approxPow10(r.Float64()*2))
		down, up := n.Pause, n.Resume
		if r.IntN(3) == 0 {
			down, up = func() { n.Crash(r.IntN(2) == 0) }, n.Start
		}
		w.After(at, down)
		w.After(at+last, up)
	}
	_ = w.Run(9 * time.Second) // errors are in w.Err
	w.Net.HealAll()
	w.Net.StopRandomFaults()
	first := w.Node(t.ID)
	w.step("one of two processes stops", func() bool { return first.Up != t.Up })
	w.step("one view", w.AllServeOneView)
	return w.Err
}

func TestOneOfTwoDuplicateProcessesRemainsAfterRandomFaults(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(twinSeeds) {
		if err := twinStorm(seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}
