package migrate

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// noteMayDiffer marks the partitions whose copies may differ although they count as
// equal. That is so if the last master is not in v, as a write that it had in flight may
// be on some copies only, or if a holder reports it. A master that stays repeats its
// writes by itself.
func (c *Core) noteMayDiffer(v *cluster.View, plan *partition.Plan) {
	if planted.Is(planted.SurvivorsNotCompared) {
		return
	}
	lost := c.mastersLost(v.Members)
	for pid := range plan.Parts {
		next := &plan.Parts[pid]
		told := next.MayDiffer && next.InSync(c.report.Copies[pid])
		c.mayDiffer[pid] = c.mayDiffer[pid] || told || lost(pid)
	}
}

// tellMayDiffer puts into our report which of our copies may differ from those that
// count as equal, by what this node knows itself.
func (c *Core) tellMayDiffer(r *partition.Report, members []cluster.Member) {
	lost := c.mastersLost(members)
	for pid := range r.Copies {
		if r.Copies[pid].State == lineage.Full && (c.mayDiffer[pid] || lost(pid)) {
			r.MayDiffer[pid] = lineage.Uncompared
		}
	}
}

// mastersLost tells of each partition that is served whether its master will be
// missing in a View of members.
func (c *Core) mastersLost(members []cluster.Member) func(pid int) bool {
	if c.self == partition.Nobody {
		return func(int) bool { return false }
	}
	gone := make([]bool, len(c.view.Members))
	for i, m := range c.view.Members {
		gone[i] = !slices.ContainsFunc(members, func(n cluster.Member) bool { return n.Node == m.Node && n.Inc == m.Inc })
	}
	return func(pid int) bool {
		part := &c.plan.Parts[pid]
		return part.Available && (gone[part.Master] || gone[part.Final]) // Final may serve already, without our knowledge
	}
}

// noteMerge marks our copy if the partition has duplicates: the working master begins
// to absorb them, and the copies in sync with its own are behind until it has filled
// them. A copy that is not complete becomes equal by its fill.
func (c *Core) noteMerge(pid int) {
	part := &c.plan.Parts[pid]
	full := c.report.Copies[pid].State == lineage.Full && !part.Fresh // which is empty everywhere
	c.mayDiffer[pid] = full && (c.mayDiffer[pid] || len(part.Duplicates) > 0)
}

// Compare lists the members in sync with this node, the working master, whose copies
// may have records that ours lacks. They are absorbed before all duplicates, so that a
// merge judges what this side holds. The newer version wins, as they have the same
// lineage. Call it after Commit. Transactions ask these members first, too.
func (c *Core) Compare(pid int) []uint16 {
	if j := c.jobs[pid]; j != nil {
		return j.compare
	}
	return nil
}

// compare makes the answer of Compare.
func (c *Core) compare(pid int) []uint16 {
	if !c.mayDiffer[pid] && !c.cfg.Strong {
		return nil
	}
	return inSync(&c.plan.Parts[pid])
}

// inSync are the members beside the master whose copies count as equal to its.
func inSync(part *partition.Part) []uint16 {
	return slices.DeleteFunc(slices.Clone(part.WriteSet), func(m uint16) bool {
		return m == part.Master || slices.Contains(part.Fill, m)
	})
}

// compares reports whether j only compares copies in sync. That moves hardly any bytes.
func (j *job) compares() bool { return len(j.compare) > 0 && len(j.part.Duplicates) == 0 }

// settles reports whether the copies in sync with the working master have to be filled,
// too.
func (j *job) settles() bool { return len(j.compare)+len(j.part.Duplicates) > 0 }

// absorbed handles StepAbsorbed. To a duplicate it says that the working master has all
// that our copy holds; to a member in sync, that all copies in sync are equal.
func (c *Core) absorbed(from uint16, m *wire.Migrate) bool {
	pid, part := int(m.Partition), &c.plan.Parts[m.Partition]
	switch {
	case slices.Contains(part.Duplicates, c.self) || slices.Contains(part.Represented, c.self):
		before, of := c.report.Copies[pid], c.report.Lineages[pid]
		c.setCopy(pid, c.plan.CopyAbsorbed(pid, c.self, before))
		c.noteDemoted(pid, before, of)
		c.noteAbsorbed(pid)
	case slices.Contains(part.WriteSet, c.self):
		c.mayDiffer[pid] = false
	default:
		return false
	}
	c.done(from, m)
	return true
}
