package member

import (
	"maps"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// settleTime is how long all members of a view need to follow a jump of the time, and to store it.
const settleTime = 5 * time.Second

// dataAges is the source of this node's partition.DataAge. It is stored in node.times, so a snapshot
// of the data directory carries its own age. It belongs to the control plane.
type dataAges struct {
	// served has, for views of the history, the last node time at which this node accepted the view
	// or held a lease in it.
	served map[cluster.ViewKey]partition.Served
	// settling becomes Settled of the current view, if the node still has a lease at settlesAt.
	settling  uint32
	settlesAt cluster.Instant
	// lastViews describes each member and each departed node.
	lastViews  map[cluster.NodeID]partition.LastView
	mergesAll  bool   // the migrations of the current view leave no replica of an AP namespace unmerged
	rolledBack uint64 // see partition.DataAge.RolledBack
}

// noteServed records that this node's replicas are current, if it holds a lease.
func (n *Node) noteServed(now cluster.Instant) {
	a, v := &n.ctl.absences, n.view.Load()
	if v == nil || cluster.Instant(n.lease.Load()) <= now || len(a.awaited) > 0 || len(n.spaces) == 0 {
		return
	}
	s, sec := a.ages.served[v.Key], seconds(n.clock.core.NowMS(now))
	if time.Duration(int64(sec)-int64(s.Until))*time.Second > storeTimesEvery {
		// After a pause or a clock step, a crash with the old time in the file would look like a rollback.
		n.clock.checkAt, n.ctl.times.dueAt = now, now
	}
	if s.Until = sec; now >= a.ages.settlesAt {
		s.Settled, a.ages.settling, a.ages.settlesAt = a.ages.settling, sec, now.Add(settleTime)
	}
	a.ages.served[v.Key] = s
}

// reportDataAge returns the DataAge for a report that has its history, for a proposed view of members.
func (n *Node) reportDataAge(r *partition.MemberReport, members []cluster.Member) *partition.DataAge {
	a := &n.ctl.absences.ages
	d := &partition.DataAge{Now: seconds(n.Now().WallMS), RolledBack: a.rolledBack, Merged: a.lastViews[n.id].Counter}
	for _, k := range r.History {
		d.Served = append(d.Served, a.served[k])
	}
	v := n.view.Load()
	for _, id := range slices.Sorted(maps.Keys(a.lastViews)) {
		continues := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id && (v == nil || v.Has(id, m.Inc)) })
		if _, departed := n.ctl.absences.departed[id]; departed || !continues || a.lastViews[id].Returned != 0 {
			d.LastViews = append(d.LastViews, a.lastViews[id])
		}
	}
	d.SetAside = slices.ContainsFunc(n.spaces, func(s *Space) bool { return len(s.setAsidePartitions()) > 0 })
	return d
}

// commitDataAges updates the ages for a new view. shared are the absences with which the members continue.
func (n *Node) commitDataAges(m *Meaning, shared *partition.Absences) {
	a, history := &n.ctl.absences.ages, n.ctl.ms.History()
	future := seconds(n.Now().WallMS + partition.RollbackMargin.Milliseconds())
	maps.DeleteFunc(a.served, func(k cluster.ViewKey, s partition.Served) bool {
		return !slices.Contains(history, k) || max(s.Until, s.Settled) > future // the clock was ahead
	})
	a.settling, a.settlesAt = 0, 0
	if own := m.configs[m.View.Index(n.id)].DataAge; own != nil && len(n.ctl.absences.awaited) == 0 {
		a.served[m.View.Key] = partition.Served{Until: own.Now} // the time of the report, as a commit can arrive late
	}
	clear(a.lastViews)
	for i := range m.configs {
		if c := &m.configs[i]; c.Absences == shared && c.DataAge != nil {
			for _, v := range c.DataAge.LastViews {
				a.lastViews[v.Node] = v
			}
		}
	}
	for _, d := range shared.Departed {
		if hasNode(m.View.Members, d.Node) && n.isOverdue(d.Parting) {
			a.noteReturn(d.Node, m.View.Key)
		}
	}
	a.setMerged(m.View, m.merged)
	a.mergesAll = true
	for _, c := range m.Spaces {
		a.mergesAll = a.mergesAll && (c.Policy.Strong || c.Plan.MergesAll())
	}
	for _, s := range n.spaces {
		if counter := m.Spaces[s.cfg.Name].rollbacks.counters[n.id]; counter > a.rolledBack {
			n.noteRollback(counter, m.View.Key)
		}
	}
}

// setMerged records that the cluster has the writes of v's members up to the view with the given counter.
func (a *dataAges) setMerged(v *cluster.View, counter uint64) {
	for _, m := range v.Members {
		a.lastViews[m.Node] = partition.LastView{Node: m.Node, Counter: counter, Returned: a.lastViews[m.Node].Returned}
	}
}

// noteReturn records that a node is a member of a view after an absence of more than MaxAbsence.
func (a *dataAges) noteReturn(id cluster.NodeID, view cluster.ViewKey) {
	a.lastViews[id] = partition.LastView{Node: id, Counter: a.lastViews[id].Counter, Returned: view.Counter}
}

// noteRollback records that this node's files are from the middle of the view with the given counter.
func (n *Node) noteRollback(counter uint64, current cluster.ViewKey) {
	a, servedMS := &n.ctl.absences, int64(0)
	a.ages.rolledBack = counter
	for k, s := range a.ages.served {
		if k.Counter <= counter {
			servedMS = max(servedMS, int64(s.Until)*1000)
		}
	}
	age := time.Duration(n.Now().WallMS-servedMS) * time.Millisecond
	if age <= n.cfg.MaxAbsence { // the replicas are merged, and go on ageing until that has finished
		a.unmerged, a.returned = parting{atMS: servedMS}, current.Counter
	}
	n.log.Warn("this node's files were rolled back, so their replicas count as incomplete", "age", age.Round(time.Minute))
}

// demoteRolledBackLocked makes the replicas what the plan assumes, where another member serves the
// partition. The migration's lock is held.
func (s *Space) demoteRolledBackLocked(c *Committed) {
	counter := c.rollbacks.counters[s.n.id]
	if counter == 0 {
		return
	}
	for pid, k := range &s.mig.core.Copies().Copies {
		if k.State == lineage.Full && k.Key.Counter <= counter && c.Plan.Parts[pid].Available {
			s.mig.core.Demote(pid)
		}
	}
}

// RolledBack lists the members that have replicas of unavailable partitions, but in files that
// were rolled back.
func (c *Committed) RolledBack() []cluster.NodeID { return c.rollbacks.blocking }

// rollbacks describes the members of a view whose files were rolled back.
type rollbacks struct {
	counters map[cluster.NodeID]uint64 // see partition.Ages.RolledBack
	blocking []cluster.NodeID          // see Committed.RolledBack
}

// planAP computes the plan of an AP namespace. members and reports are by member index.
func (n *Node) planAP(c *Committed, members []*partition.MemberReport, reports []*partition.Report, name string) {
	margin := partition.RollbackMargin + 2*n.cfg.ClockTolerance
	ages := partition.AgesOf(c.View, members, partition.AgeLimits{Absence: n.cfg.MaxAbsence, Rollback: margin})
	ages.DemoteRolledBack(reports)
	c.Plan = partition.NewPlan(partition.AbsenceIn(c.View, members, n.cfg.MaxAbsence).With(ages), c.View, c.Table, reports)
	c.Plan.Revive = c.Policy.Revive
	c.provenance = partition.ProvenanceAfter(c.Plan, members, name)
	c.rollbacks.counters = map[cluster.NodeID]uint64{}
	for m, r := range reports {
		id, counter := c.View.Members[m].Node, ages.RolledBack(m)
		if counter == 0 || r == nil {
			continue
		}
		c.rollbacks.counters[id] = counter
		for pid, k := range &r.Copies {
			if k.State == lineage.Subset && k.Key.Counter <= counter && !c.Plan.Parts[pid].Available {
				c.rollbacks.blocking = append(c.rollbacks.blocking, id)
				break
			}
		}
	}
	slices.Sort(c.rollbacks.blocking)
}

// StoreUptime records the passing of time on the devices if that is due, so that the next start
// detects a device that was rolled back on its own. Call it every few seconds, from one goroutine.
func (s *Space) StoreUptime() error {
	nowMS := s.n.Now().WallMS
	if s.uptimeAtMS == 0 {
		s.uptimeAtMS = nowMS
	}
	passed := (time.Duration(nowMS-s.uptimeAtMS) * time.Millisecond).Abs()
	if passed < storage.UptimeEvery {
		return nil
	}
	s.uptimeAtMS = nowMS
	return s.store.AddUptime(passed)
}

func (a *dataAges) append(b []byte) []byte {
	b = wire.AppendUvarint(wire.AppendU64(b, a.rolledBack), uint64(len(a.served)))
	for _, k := range slices.SortedFunc(maps.Keys(a.served), cluster.ViewKey.Compare) {
		b = wire.AppendU32(wire.AppendU32(wire.AppendViewKey(b, k), a.served[k].Until), a.served[k].Settled)
	}
	b = wire.AppendUvarint(b, uint64(len(a.lastViews)))
	for _, id := range slices.Sorted(maps.Keys(a.lastViews)) {
		b = wire.AppendU64(wire.AppendU64(wire.AppendU64(b, uint64(id)), a.lastViews[id].Counter), a.lastViews[id].Returned)
	}
	return b
}

// read reads what append wrote. The file of release 0.4 ends before that.
func (a *dataAges) read(in *wire.Reader) {
	if in.Len() == 0 {
		return
	}
	a.rolledBack = in.U64()
	for range in.Count(2*partition.MaxHistory, 1) {
		k := in.ViewKey()
		a.served[k] = partition.Served{Until: in.U32(), Settled: in.U32()}
	}
	for range in.Count(2*cluster.MaxMembers, 1) {
		id := cluster.NodeID(in.U64())
		a.lastViews[id] = partition.LastView{Node: id, Counter: in.U64(), Returned: in.U64()}
	}
}
