package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// damagedAlone lets a node write records while all others stand still, and then damages
// some of them on its devices. Who comes back has older versions, and must not answer with
// them: such a record is unavailable until it is written again.
func (d *Data) damagedAlone(n *Node, r *rand.Rand) {
	w, others := d.W, d.W.allBut(n)
	w.note(FaultNewest)
	_ = w.Run(opTimeout) // nothing is under way that could end on the others alone
	for _, o := range others {
		o.Pause()
		d.apart(o, w.Net.Cut) // else it may answer for a side of its own when it comes back
		for _, c := range d.Clients {
			if l := c.nodes[o.ID].link; l != nil {
				l.lose()
			}
		}
	}
	alone := func() bool { return n.Up && n.View() != nil && len(n.View().Members) == 1 && n.Serves() }
	if d.Await("the node serves alone", 20*time.Second, alone) != nil {
		return
	}
	mine := d.masteredBy(n)
	if d.doAll(d.Clients[0], opPut, mine) != nil {
		return
	}
	d.Leave(n, time.Second)
	if d.Await("the node has stopped", 5*time.Second, func() bool { return !n.Up }) != nil {
		return
	}
	for i := range d.cfg.Spaces {
		d.mediaOf(n.ID, i).damage(100+r.IntN(400), r)
	}
	n.Start() // without the buffers that hid the damage
	if d.Await("the node serves alone again", 20*time.Second, alone) != nil {
		return
	}
	if r.IntN(2) == 0 {
		d.scrub(n)
	}
	for _, o := range others {
		o.Resume()
	}
	if d.Await("redundancy for all other records", 20*time.Second, d.repaired) != nil {
		return
	}
	for _, o := range others {
		d.apart(o, w.Net.Heal)
	}
	d.scrub(n)
	if d.Await("redundancy when all damage is known", 20*time.Second, d.repaired) != nil {
		return
	}
	lost := slices.DeleteFunc(slices.Clone(mine), func(k *key) bool { m, _ := d.masterMeta(k); return !m.Unreadable })
	w.logf("%d of %d records are damaged for good", len(lost), len(mine))
	d.readEach(mine) // an older version shows as a stale read
	d.scanPast(lost)
	_ = d.doAll(d.Clients[0], opPut, lost)
}

// scanPast scans everything, and demands to be told of the damaged keys and no others.
func (d *Data) scanPast(damaged []*key) {
	told, left := map[*key]bool{}, 0
	for space := range d.cfg.Spaces {
		for slot := range d.pids {
			left++
			var s *partitionScan
			s = d.Clients[0].Scan(space, slot, 4, func() {
				left--
				for _, k := range s.damaged {
					told[k] = true
				}
			})
		}
	}
	if d.Await("every scan ends", 2*scanPatience, func() bool { return left == 0 }) != nil {
		return
	}
	for _, k := range damaged {
		m, _ := d.masterMeta(k) // others may have written it since, or it has expired
		if !told[k] && m.Unreadable && m.Live(uint32(d.server(k.space, k.pid()).p.core.Now().WallMS/1000)) {
			d.W.fail("no scan tells that key %d is damaged", k.index)
		}
		delete(told, k)
	}
	if len(told) > 0 {
		d.W.fail("scans tell of %d damaged keys that can be read", len(told))
	}
}

// onlyNewestDamaged is one such fault on a cluster of three.
func onlyNewestDamaged(seed uint64) error {
	r := rand.New(rand.NewPCG(seed, 5))
	space := SpaceConfig{RF: 2, DeviceConfig: DeviceConfig{Devices: 1, Blocks: 32, WriteBlock: 4096, Latency: 100 * time.Microsecond}}
	d := NewData(Config{Nodes: 3, Seed: seed}, DataConfig{Keys: 64, Parts: 8, Breaks: true, Spaces: []SpaceConfig{space}})
	defer d.Close()
	if err := d.startTwoClients(); err != nil {
		return err
	}
	if err := d.FillRecorded(d.Clients[0]); err != nil {
		return err
	}
	if err := d.Await("redundancy", 20*time.Second, d.Settled); err != nil {
		return err
	}
	d.damagedAlone(d.W.Nodes[r.IntN(3)], r)
	return d.judgeActs()
}

// readEach reads keys once, and takes no answer for an answer.
func (d *Data) readEach(keys []*key) {
	left := len(keys)
	for _, k := range keys {
		d.Clients[0].Execute(k, d.newOperation(k, opGet), func() { left-- })
	}
	_ = d.Await("every read ends", 2*opTimeout, func() bool { return left == 0 })
}
