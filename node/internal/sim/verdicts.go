package sim

import (
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/wire"
)

// Weather is how bad a network and its hosts are. No healthy node may be taken for dead
// in it.
type Weather struct {
	Loss   float64       // of pulses
	Jitter time.Duration // each pulse is late by up to this
	Pause  time.Duration // each node stands still for so long
	Every  time.Duration // once in each such span, at a random time
}

// Verdicts lets a cluster that shares a View run for d, and returns how many nodes were
// given up. Thousands of hours are needed, so only heartbeat runs, and pulses are not
// encoded. While nobody is given up, no View changes.
func Verdicts(nodes int, seed uint64, d time.Duration, w Weather) (verdicts int) {
	s := newStorm(nodes, seed, w)
	if err := s.time.Run(d); err != nil {
		panic(err) // a deadline that stays in the past; the rest of d would not be tried
	}
	return s.verdicts
}

// storm is one such cluster.
type storm struct {
	Weather
	rand     *rand.Rand
	time     *World // without nodes of its own
	nodes    []*exposed
	verdicts int
}

// exposed is a node in a storm.
type exposed struct {
	core   *heartbeat.Core
	rings  cluster.Instant // the next event that looks whether a tick is due; Never: none
	paused bool
	inbox  []*wire.Pulse // while paused: some tens
}

func newStorm(nodes int, seed uint64, w Weather) *storm {
	s := &storm{Weather: w, time: NewWorld(Config{}), rand: rand.New(rand.NewPCG(seed, 0xbad))}
	v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: cluster.NodeID(nodes), Inc: 1}}
	var seeds []string
	for i := nodes; i >= 1; i-- {
		v.Members = append(v.Members, cluster.Member{Node: cluster.NodeID(i), Inc: 1, Addr: stormAddr(i - 1)})
		seeds = append(seeds, stormAddr(i-1))
	}
	for i := range nodes {
		c := heartbeat.New(0, heartbeat.Config{Self: v.Members[nodes-1-i], Cluster: 1, Seeds: seeds,
			Rand: rand.New(rand.NewPCG(s.rand.Uint64(), s.rand.Uint64()))})
		c.SetView(0, v, false)
		s.nodes = append(s.nodes, &exposed{core: c, rings: cluster.Never})
	}
	for _, n := range s.nodes {
		s.settle(n)
		if s.Pause > 0 {
			s.time.After(time.Duration(s.rand.Int64N(int64(s.Every-s.Pause))), func() { s.pause(n) })
		}
	}
	return s
}

func stormAddr(i int) string { return string(rune('a' + i)) }

// pause lets a node stand still, and again about once in each span of Every.
func (s *storm) pause(n *exposed) {
	n.paused = true
	s.time.After(s.Pause, func() {
		n.paused = false
		for _, p := range n.inbox {
			n.core.Receive(s.time.now, p, "")
		}
		n.inbox = n.inbox[:0]
		n.core.Tick(s.time.now)
		s.settle(n)
		s.time.After(s.Every/2+time.Duration(s.rand.Int64N(int64(s.Every))), func() { s.pause(n) })
	})
}

// settle carries out a core's effects and plans its next tick.
func (s *storm) settle(n *exposed) {
	out := n.core.Take()
	for _, o := range out.Pulses {
		if to := s.nodes[o.Addr[0]-'a']; to != n && s.rand.Float64() >= s.Loss {
			p := o.Pulse
			s.time.After(200*time.Microsecond+time.Duration(s.rand.Int64N(int64(s.Jitter)+1)), func() { s.arrive(to, p) })
		}
	}
	for _, e := range out.Events {
		switch e.Kind {
		case heartbeat.Silent, heartbeat.LinkBroken, heartbeat.Refused:
			s.verdicts++
		}
	}
	s.plan(n)
}

func (s *storm) arrive(to *exposed, p *wire.Pulse) {
	if to.paused {
		to.inbox = append(to.inbox, p)
		return
	}
	to.core.Receive(s.time.now, p, "")
	s.settle(to)
}

// plan makes sure that ring is called when the next tick is due. Most pulses only put
// the tick off. Then the event that was scheduled finds out by itself.
func (s *storm) plan(n *exposed) {
	if d := n.core.Deadline(); d < n.rings {
		n.rings = d
		s.time.After(d.Sub(s.time.now), func() { s.ring(n, d) })
	}
}

// ring is the event that was scheduled for the instant at.
func (s *storm) ring(n *exposed, at cluster.Instant) {
	if n.rings != at {
		return // an earlier event came in between
	}
	n.rings = cluster.Never
	switch {
	case n.paused:
	case n.core.Deadline() > s.time.now:
		s.plan(n)
	default:
		n.core.Tick(s.time.now)
		s.settle(n)
	}
}
