package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
)

// strongFaults lets everything happen to a strong namespace that takes no data away:
// pauses, cuts and splits of any kind at any time, clocks that jump. With full
// redundancy one node crashes now and then, loses its disk, or finds an old copy of it;
// the roster changes; and where writes are acknowledged when they are synced, the power
// of all fails. What clients are told of each record must fit one order.
func strongFaults(seed uint64, log func(string)) (*Data, int, error) {
	d, r := dataWorldOn(seed, log, func(r *rand.Rand, s *SpaceConfig) {
		if s.Strong = true; r.IntN(2) == 0 {
			s.DeviceConfig = DeviceConfig{Devices: 1 + r.IntN(2), Blocks: 48 + r.IntN(64), WriteBlock: 4096 << r.IntN(2),
				CommitToDevice: r.IntN(3) > 0,
				InMemory:       r.IntN(3) == 0, Latency: time.Duration(float64(20*time.Microsecond) * pow10(r.Float64()*2))}
		}
	})
	d.W.cfg.Suspends, d.W.cfg.Unchecked = true, true       // no clock is trusted
	d.cfg.Skew, d.cfg.Horizon = time.Second, 3*time.Second // so that records expire, and tombstones go
	d.cfg.Breaks = d.durable()
	if err := beginActs(d, r); err != nil {
		return d, 0, err
	}
	d.cfg.ReapEvery = min(d.cfg.ReapEvery, 2*time.Second)
	plan := DefaultPlan
	plan.Crash, plan.Restart, plan.Storm, plan.Leave = 0, 0, 0, 0
	plan.Jump, plan.Pause, plan.Every = 2, 8, time.Duration(300+r.IntN(1500))*time.Millisecond
	faults := 0
	var old saved
	for end := d.W.now.Add(atLeast); d.W.now < end; faults++ {
		d.W.recovered = false
		last := time.Duration(2+r.IntN(8)) * time.Second
		d.W.Schedule(plan, last)
		_ = d.W.Run(last + time.Duration(r.Int64N(int64(time.Second))))
		d.W.Recover()
		if err := d.Await("redundancy after faults", 40*time.Second, d.undivided); err != nil {
			return d, faults, err
		}
		d.W.recovered = false
		d.strongFault(r, &old)
		if err := d.Await("redundancy after one fault", 40*time.Second, d.undivided); err != nil {
			return d, faults, err
		}
	}
	return d, faults, d.judgeActs()
}

// undivided reports whether all is as redundant as it can be, votes included.
func (d *Data) undivided() bool {
	if !d.Settled() {
		return false
	}
	for _, n := range d.W.Nodes {
		for _, s := range n.proc.spaces {
			if t := s.Strong(); !t.Open || len(t.InvalidVoters) > 0 {
				return false
			}
		}
	}
	return true
}

// strongFault does one fault that needs the others whole.
func (d *Data) strongFault(r *rand.Rand, old *saved) {
	w := d.W
	n := w.Nodes[r.IntN(len(w.Nodes))]
	if r.IntN(3) == 0 {
		*old = d.save(n)
	}
	switch x := r.IntN(12); {
	case x < 4:
		d.singleFault(r)
	case x < 5 && d.cfg.Breaks:
		d.damage(n, r)
	case x < 7 && d.durable() && w.Fired[FaultDamage] == 0: // else copies may have suffered on two nodes at once
		d.powerCut(r)
	case x < 9:
		w.note(FaultWiped)
		n.Crash(r.IntN(2) == 0)
		_ = w.Run(time.Duration(r.Int64N(int64(2 * time.Second)))) // an error is in w.Err
		d.unplug(n)
		d.putDisk(n, nil)
		n.Start()
	case x < 10 && old.node != 0:
		w.note(FaultStale)
		n = w.Node(old.node)
		n.Crash(r.IntN(2) == 0)
		_ = w.Run(time.Second + time.Duration(r.Int64N(int64(2*time.Second)))) // nobody puts a copy back before the others notice
		d.unplug(n)
		d.putDisk(n, old)
		n.Start()
	default:
		d.changeRoster(r)
	}
}

// putDisk gives a node that is down another disk: a new one, or an old copy of its own.
func (d *Data) putDisk(n *Node, old *saved) {
	for i := range d.cfg.Spaces {
		switch {
		case d.cfg.Spaces[i].Devices > 0 && old != nil:
			d.setMedia(n.ID, i, old.media[i].crashed(nil))
		case d.cfg.Spaces[i].Devices > 0:
			d.setMedia(n.ID, i, newMedia(&d.cfg.Spaces[i].DeviceConfig))
		case old != nil:
			d.votes[nodeSpace{n.ID, i}] = old.votes[i].Crashed(nil)
		default:
			d.votes[nodeSpace{n.ID, i}] = faulty.NewDir()
		}
	}
}

// changeRoster lets some nodes vote, or all.
func (d *Data) changeRoster(r *rand.Rand) {
	d.W.note(FaultRoster)
	var list []cluster.NodeID
	for _, n := range d.W.Nodes {
		if r.IntN(3) > 0 {
			list = append(list, n.ID)
		}
	}
	if len(list) < 3 || r.IntN(3) == 0 { // of fewer none may lose its disk
		list = nil
	}
	for i := range d.cfg.Spaces {
		d.setRoster(i, list...)
	}
	if list != nil {
		_ = d.Await("the roster is in force", 10*time.Second, func() bool { return d.undivided() && slices.Equal(d.voters(0), list) }) // an error is in W.Err
	}
}

// voters are those whom the first node knows.
func (d *Data) voters(space int) []cluster.NodeID {
	return votersOf(d.W.Nodes[0].proc.spaces[space].Strong().Roster.Voters)
}
