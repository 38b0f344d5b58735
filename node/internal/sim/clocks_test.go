package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/protocol/wallclock"
)

// onTimeline runs f on a cluster whose namespaces hold records with a TTL of one day. Afterwards
// the cluster must settle, and all records must be as expected.
func onTimeline(t *testing.T, nodes int, f func(l *timeline, n []*Node)) {
	t.Helper()
	l := newTimeline(nodes, 1, nil, 0)
	defer l.Close()
	l.insert(durableNamespace, 100, day)
	l.insert(strongNamespace, 100, day)
	l.settle()
	f(l, l.World.Nodes)
	l.settle()
	l.expectNothingSetAside()
	before := l.checked
	l.audit(l.records)
	if l.World.Err != nil {
		t.Fatal(l.World.Err)
	}
	if got := l.checked - before; got != len(l.records) {
		t.Fatalf("%d of %d records were checked", got, len(l.records))
	}
}

// bootWith restarts nodes with their clocks off by some time, and lets them run for a few seconds.
func (t *timeline) bootWith(off time.Duration, nodes ...*Node) {
	for _, n := range nodes {
		t.stop(n, true)
		n.WallOffset = off
	}
	for _, n := range nodes {
		n.Start()
	}
	t.run(3 * time.Second)
}

var clockErrors = []time.Duration{2 * day, -2 * day, 15 * time.Second, -15 * time.Second, -55 * 365 * day}

func TestANodeThatBootsWithAWrongClockStaysOutUntilItIsCorrected(t *testing.T) {
	testmark.Slow(t)
	for _, off := range clockErrors {
		for _, nodes := range []int{2, 3} {
			t.Run(fmt.Sprint(off, " of ", nodes), func(t *testing.T) {
				onTimeline(t, nodes, func(l *timeline, n []*Node) {
					l.bootWith(off, n[0])
					l.idle(time.Hour)
					l.expectWithdrawn(n[0], wallclock.Outvoted)
					l.audit(l.insert(durableNamespace, 50, day))
					n[0].WallOffset = 0
				})
			})
		}
	}
}

func TestNodesThatBootWithTheSameWrongClockDoNotOutvoteARunningNode(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.bootWith(2*day, n[1], n[2])
		l.idle(time.Hour)
		l.expectWithdrawn(n[1], wallclock.Outvoted)
		l.expectWithdrawn(n[2], wallclock.Outvoted)
		n[1].WallOffset, n[2].WallOffset = 0, 0
	})
}

func TestAnOutvotedNodeStaysOutWhenItLosesItsPeers(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.bootWith(2*day, n[2])
		l.isolate(n[2])
		l.idle(time.Hour)
		l.run(3 * time.Second)
		l.expectWithdrawn(n[2], wallclock.Outvoted)
		l.World.Net.HealAll()
		n[2].WallOffset = 0
	})
}

func TestAStepOfOneClockIsNeverFollowed(t *testing.T) {
	testmark.Slow(t)
	for _, off := range clockErrors {
		for _, nodes := range []int{2, 3} {
			t.Run(fmt.Sprint(off, " of ", nodes), func(t *testing.T) {
				onTimeline(t, nodes, func(l *timeline, n []*Node) {
					n[1].WallOffset = off
					l.run(2 * time.Second)
					l.idle(time.Hour)
					l.insert(durableNamespace, 50, day)
					l.stop(n[0], true) // the node with the wrong clock may be alone now
					l.run(2 * time.Second)
					l.idle(time.Hour)
					if got := n[1].proc.core.Clock.State().IgnoredStep; (got - off).Abs() > time.Second {
						l.World.fail("the node reports a step of %v, want %v", got, off)
					}
					n[0].Start()
				})
			})
		}
	}
}

func TestAnImplausibleStepOfAllClocksIsFollowedOnlyIfItLasts(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.idle(wallclock.ProbationPeriod) // an earlier step would count as a correction
		view := n[0].View().Key
		step := func(off, lasting, want time.Duration) {
			for _, m := range n {
				m.WallOffset = off
				l.run(1500 * time.Millisecond)
			}
			l.skip(lasting - 10*time.Second)
			l.run(15 * time.Second)
			for _, m := range n {
				if got := m.timeError(); (got-want).Abs() > time.Second || m.View().Key != view {
					l.World.fail("after a step to %v for %v, node%d is off by %v in %v; want %v and no view change", off, lasting, m.ID, got, m.View(), want)
				}
			}
		}
		step(30*day, 5*time.Minute, 0)
		step(-2*day, 5*time.Minute, 0)
		step(-time.Hour, wallclock.ProbationPeriod, -time.Hour)
	})
}

func TestASuspendedNodeCatchesUpOrStaysOut(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		onTimeline(t, nodes, func(l *timeline, n []*Node) {
			n[0].Pause()
			n[0].clocksSuspended = true
			l.run(2 * time.Second)
			l.idle(3 * time.Hour)
			for _, m := range n {
				clear(m.proc.conns) // real connections end during the suspension
			}
			n[0].Resume()

			// No clock shows the suspension, so the lease lasts until the node has read its queued heartbeats.
			l.World.cfg.SkipInvariants = true
			l.World.RunUntil(l.World.now.Add(time.Second), func() bool { return !n[0].isBusy() })
			l.World.cfg.SkipInvariants = false

			l.run(3 * time.Second)
			l.expectWithdrawn(n[0], wallclock.Outvoted)
			n[0].WallOffset = 0
		})
	}
}

func TestAColdStartOutvotesAWrongClock(t *testing.T) {
	testmark.Slow(t)
	for _, off := range clockErrors {
		for _, headStart := range []time.Duration{0, 5 * time.Minute} {
			t.Run(fmt.Sprint(off, " first by ", headStart), func(t *testing.T) {
				onTimeline(t, 3, func(l *timeline, n []*Node) {
					l.stop(n[0], true)
					l.stop(n[1], true)
					l.stop(n[2], true)
					n[2].WallOffset = off
					n[2].Start()
					if headStart > 0 {
						l.run(2 * time.Second)
						l.idle(headStart)
					}
					n[0].Start()
					n[1].Start()
					l.run(3 * time.Second)
					if !n[0].Serves() || !n[1].Serves() || n[2].verdict().AllowsServing() {
						l.World.fail("clock verdicts are %v, %v and %v, want only node1 and node2 to serve: %s", n[0].verdict(), n[1].verdict(), n[2].verdict(), l.World.describeNodes())
					}
					n[2].WallOffset = 0
				})
			})
		}
	}
}

func TestTwoNodesWithDifferentClocksServeOnlyIfOneIsProvedWrong(t *testing.T) {
	t.Run("neither serves without evidence", func(t *testing.T) {
		onTimeline(t, 2, func(l *timeline, n []*Node) {
			n[0].WallOffset = 2 * day
			l.restart(0, n...)
			l.run(3 * time.Second)
			l.idle(time.Hour)
			l.expectWithdrawn(n[0], wallclock.Disputed)
			l.expectWithdrawn(n[1], wallclock.Disputed)
			n[0].WallOffset = 0
		})
	})
	t.Run("a clock that went backwards loses", func(t *testing.T) {
		onTimeline(t, 2, func(l *timeline, n []*Node) {
			n[0].WallOffset = -2 * day
			l.restart(0, n...)
			l.run(12 * time.Second)
			if n[0].verdict().AllowsServing() || !n[1].Serves() {
				l.World.fail("clock verdicts are %v and %v, want only node2 to serve: %s", n[0].verdict(), n[1].verdict(), l.World.describeNodes())
			}
			n[0].WallOffset = 0
		})
	})
}

func TestASingleNodeKeepsItsRecordsAfterBootingWithAWrongClock(t *testing.T) {
	for name, correct := range map[string]func(l *timeline, n *Node){
		"step":    func(_ *timeline, n *Node) { n.WallOffset = 0 },
		"restart": func(l *timeline, n *Node) { l.bootWith(0, n) },
	} {
		t.Run("ahead, corrected by a "+name, func(t *testing.T) {
			onTimeline(t, 1, func(l *timeline, n []*Node) {
				l.bootWith(2*day, n[0])
				l.idle(5 * time.Minute)
				correct(l, n[0])
			})
		})
		t.Run("behind, corrected by a "+name, func(t *testing.T) {
			onTimeline(t, 1, func(l *timeline, n []*Node) {
				l.bootWith(-2*day, n[0])
				l.idle(5 * time.Minute)
				l.expectWithdrawn(n[0], wallclock.Rewound)
				correct(l, n[0])
			})
		})
	}
	t.Run("a real downtime", func(t *testing.T) {
		onTimeline(t, 1, func(l *timeline, n []*Node) {
			l.restart(3*day, n[0])
			l.settle()
			l.audit(l.insert(durableNamespace, 10, day))
			l.idle(wallclock.ProbationPeriod)
			l.checkMemory(50)
		})
	})
}

func TestANodeWhoseIncarnationDecreasedRejoins(t *testing.T) {
	w := NewWorld(Config{Nodes: 3, Seed: 1})
	w.Node(1).Inc = 1000 // as if derived from a clock that was ahead
	w.EndAllFaults()
	_ = w.Run(time.Second)
	w.Node(1).Crash(false)
	w.Node(1).Inc = 0
	w.Node(1).Start()
	if !w.RunUntil(w.now.Add(15*time.Second), w.AllServeOneView) {
		t.Errorf("no common view: %v; %s", w.Err, w.describeNodes())
	}
}

// wrongClocks sets the clock of one node at a time wrong under load, at a restart or by fast
// drift, and corrects it a few seconds later.
func wrongClocks(seed uint64, strong bool) (d *DataPlane, withdrawn int, err error) {
	r := rand.New(rand.NewPCG(seed, 0xc10c))
	nsConfig := NamespaceConfig{RF: 2, Available: !strong, DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10,
		CommitToDevice: true, Latency: 200 * time.Microsecond}}
	d = NewDataPlane(Config{Nodes: 3 + r.IntN(2), Seed: seed, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: []NamespaceConfig{nsConfig}, Keys: 64, UsedPartitions: 8, DeletableKeys: 20})
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	for range 4 {
		n := d.World.Nodes[r.IntN(len(d.World.Nodes))]
		off := clockErrors[r.IntN(len(clockErrors))]
		if r.IntN(2) == 0 {
			n.Crash(false)
			n.WallOffset = off
			n.Start()
		} else {
			for range 20 { // steps that are small enough to look like drift
				n.WallOffset += off / off.Abs() * time.Second
				_ = d.World.Run(1100 * time.Millisecond)
				if !n.verdict().AllowsServing() {
					break
				}
			}
		}
		_ = d.World.Run(2 * time.Second)
		if !n.verdict().AllowsServing() && !n.Serves() {
			withdrawn++
		}
		n.WallOffset = 0
		if err := d.Await("redundancy after the correction", 20*time.Second, d.IsConverged); err != nil {
			return d, withdrawn, err
		}
	}
	if err := d.stopAndCheck(); err != nil {
		return d, withdrawn, err
	}
	return d, withdrawn, d.checkLinear()
}

func TestOperationsStayLinearizableWhileNodesAreWithdrawn(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(4) {
		d, withdrawn, err := wrongClocks(seed, seed%2 == 0)
		d.Close()
		if err != nil || withdrawn != 4 {
			t.Errorf("seed %d: %v; %d of 4 nodes were withdrawn", seed, err, withdrawn)
		}
	}
}
