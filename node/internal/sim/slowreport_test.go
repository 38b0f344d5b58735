package sim

import (
	"fmt"
	"testing"
	"time"

	livenesscore "headroom/node/internal/protocol/liveness"
)

// Package daemon tests the other causes with whole nodes.
func TestAllNodesBlameTheCPUForPauses(t *testing.T) {
	for _, c := range []struct {
		rf    int
		pause time.Duration
		want  livenesscore.SlowMember
	}{
		{2, 550 * time.Millisecond, livenesscore.SlowMember{Excluded: true}},
		{2, 3 * time.Second, livenesscore.SlowMember{Excluded: true}},
		{1, 400 * time.Millisecond, livenesscore.SlowMember{}},
		{2, 400 * time.Millisecond, livenesscore.SlowMember{AllAreSlow: true}},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			l := startTimeline(Config{Nodes: 3, Seed: 1}, []NamespaceConfig{{RF: c.rf, Available: true}})
			defer l.Close()
			l.insert(durableNamespace, 20, 0)
			l.settle()

			paused := l.World.Nodes[1:2]
			if c.want.AllAreSlow {
				paused = l.World.Nodes
			}
			for range 12 {
				for _, n := range paused {
					n.Pause()
				}
				l.run(c.pause)
				for _, n := range paused {
					n.Resume()
				}
				l.run(300 * time.Millisecond)
			}

			for _, n := range l.World.Nodes {
				want := c.want
				want.Node, want.Cause = 2, livenesscore.CPU
				if want.AllAreSlow {
					want.Node = n.ID
				}
				checkPauseReport(t, n, want, c.pause)
			}
		})
	}
}

func checkPauseReport(t *testing.T, n *Node, want livenesscore.SlowMember, pause time.Duration) {
	list := n.proc.core.SlowMembers()
	if len(list) != 1 {
		t.Errorf("node%d lists %+v, want %+v", n.ID, list, want)
		return
	}

	got := list[0]
	if got.Delay < pause || got.Delay > pause+150*time.Millisecond {
		t.Errorf("node%d reports a pause of %v, want about %v", n.ID, got.Delay, pause)
	}
	got.Delay, got.ReturnsIn = 0, 0
	if got != want {
		t.Errorf("node%d reports %+v, want %+v", n.ID, got, want)
	}
}
