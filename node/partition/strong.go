package partition

import (
	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// A strong namespace has no sides of a split: a partition is served in a View that
// may open (package roster), from a copy that has every acknowledged write. Such a
// copy is complete. All others are bases for a difference, and made equal.
//
// Report.Established is the newest View known to be sealed in which the partition
// was served. A copy's Key is the newest View that was committed with it as a
// complete one. That View may have been sealed or not. If it was not, it has
// answered nobody, and the copy is as good as it was before.

// Strong is what a View may do with a strong namespace.
type Strong struct {
	Open bool // else every partition is unavailable, and nothing changes
	// Revive starts partitions without a complete copy from the newest copies there are,
	// or empty. The newest version of each record on them wins.
	Revive   bool
	ServedMS []int64 // by member index: until when its copies got every write, Unix milliseconds
}

// Distrust makes of a member's report one of copies that are bases for a difference.
func (r *Report) Distrust() {
	for pid := range r.Copies {
		if k := &r.Copies[pid]; k.State != lineage.None {
			k.State = lineage.Spare
		}
		r.Established[pid], r.Lineages[pid] = cluster.ViewKey{}, ""
	}
}

// Loss is what partitions without a complete copy have lost, or had when they were
// revived.
type Loss struct {
	Partitions int
	Empty      int   // of these, nobody has any record
	SinceMS    int64 // writes from then on may be missing, Unix milliseconds; zero: not known
	Revived    bool  // the View has started them again all the same
}

// NewStrongPlan is NewPlan for a strong namespace. It changes the reports.
func NewStrongPlan(v *cluster.View, t *Table, reports []*Report, s Strong) *Plan {
	p := &Plan{Key: v.Key, members: v.Members}
	if !s.Open {
		for pid := range p.Parts {
			p.Parts[pid].Master, p.Parts[pid].Replicas = Nobody, t.Replicas(pid)
		}
		return p
	}
	b := planner{key: v.Key, table: t, reports: reports, strong: true, copies: make([]lineage.Copy, len(v.Members))}
	for pid := range p.Parts {
		w := survivors(reports, pid)
		if !w.served.IsZero() && !w.complete {
			p.Loss.add(s.ServedMS, reports, pid, w.best)
			w.revived, p.Loss.Revived = s.Revive, s.Revive
		}
		w.level(reports, pid)
		b.plan(pid, &p.Parts[pid])
		if w.revived {
			p.Parts[pid].revived, p.Parts[pid].Proven = w.best, w.served
		}
	}
	return p
}

// worth is what the copies of a partition are worth.
type worth struct {
	served   cluster.ViewKey // the newest View known to be sealed in which the partition was served
	complete bool            // somebody has a complete copy
	best     lineage.Copy    // the fullest with records; None: there is none
	revived  bool            // all that are as full count as complete
}

// alike reports whether c is as full as the fullest copy, by what is known of it.
func alike(c, best lineage.Copy) bool {
	return c.HoldsRecords() && c.State == best.State && c.Key.Counter == best.Key.Counter
}

func survivors(reports []*Report, pid int) (w worth) {
	for _, r := range reports {
		if r != nil && w.served.Less(r.Established[pid]) {
			w.served = r.Established[pid]
		}
	}
	for _, r := range reports {
		if r == nil {
			continue
		}
		c := r.Copies[pid]
		w.complete = w.complete || complete(c, r.Established[pid], w.served)
		if c.Fuller(w.best) {
			w.best = c
		}
	}
	return w
}

// level makes the complete copies of a partition equal, as they differ by writes at
// most that nobody was told of, and all others bases for a difference.
func (w *worth) level(reports []*Report, pid int) {
	best := lineage.Copy{State: lineage.Full, Empty: true, Key: w.served}
	if w.served.IsZero() {
		best.Key = cluster.ViewKey{Counter: 1} // no copy is without a key
	}
	counts := func(r *Report) bool {
		if w.revived {
			return alike(r.Copies[pid], w.best)
		}
		return complete(r.Copies[pid], r.Established[pid], w.served)
	}
	full := make([]bool, len(reports))
	for i, r := range reports {
		if full[i] = r != nil && counts(r); full[i] {
			best.Empty = best.Empty && r.Copies[pid].Empty
		}
	}
	for i, r := range reports {
		switch {
		case r == nil:
		case full[i]:
			r.Copies[pid] = best
		case r.Copies[pid].State != lineage.None:
			r.Copies[pid].State = lineage.Spare
		}
		if r != nil && w.revived && w.best.State == lineage.None {
			r.Established[pid] = cluster.ViewKey{} // it starts as if it never had records
		}
	}
}

func (l *Loss) add(served []int64, reports []*Report, pid int, best lineage.Copy) {
	l.Partitions++
	if best.State == lineage.None {
		l.Empty++
		return
	}
	last := int64(0)
	for m, r := range reports {
		if r != nil && m < len(served) && alike(r.Copies[pid], best) {
			last = max(last, served[m])
		}
	}
	if l.SinceMS == 0 || last < l.SinceMS {
		l.SinceMS = last
	}
}

// complete reports whether the copy c has every write that was acknowledged, where
// its holder knows of the sealed View own, and somebody of the newest.
func complete(c lineage.Copy, own, newest cluster.ViewKey) bool {
	if c.Torn() && !planted.Is(planted.TornCopyServes) {
		return false
	}
	return c.State == lineage.Full && (c.Key == newest || own == newest && newest.Less(c.Key) || planted.Is(planted.OlderCopyServes))
}

// whole is complete for a member's copy in this plan.
func (part *Part) whole(c lineage.Copy, established cluster.ViewKey) bool {
	if part.revived.State != lineage.None {
		return alike(c, part.revived)
	}
	return complete(c, established, part.Proven)
}

// strongBefore is what a member's copy counts as in the plan; established is what
// the member reported.
func (p *Plan) strongBefore(pid int, c lineage.Copy, established cluster.ViewKey) lineage.Copy {
	part := &p.Parts[pid]
	switch {
	case part.whole(c, established):
		return part.best
	case c.State != lineage.None:
		c.State = lineage.Spare
	}
	return c
}

// StrongCommitted returns the state of the member's copy when the View is committed,
// but may not be sealed yet: a complete copy that the View does not need stays one.
func (p *Plan) StrongCommitted(pid int, member uint16, c lineage.Copy, established cluster.ViewKey) lineage.Copy {
	part := &p.Parts[pid]
	if !part.Available {
		return c
	}
	after := p.CopyAfter(pid, member, p.strongBefore(pid, c, established))
	if after.State != lineage.Full && part.whole(c, established) {
		return c
	}
	return after
}

// StrongSealed returns the state of the member's copy c when the View is sealed.
func (p *Plan) StrongSealed(pid int, c lineage.Copy) lineage.Copy {
	part := &p.Parts[pid]
	if !part.Available || c.State != lineage.Full || c.Key == p.Key {
		return c
	}
	if part.Fresh {
		return lineage.Copy{}
	}
	return lineage.Copy{State: lineage.Spare, Empty: c.Empty, Key: p.Key}
}

// writer is the member that serves a partition of a strong namespace: the one that
// has writes in flight if its copy is complete, so that it can end them itself.
func (b *planner) writer(pid int, row []uint16, s *survey) uint16 {
	for _, m := range row {
		if b.copies[m] == s.best && b.reports[m].MayDiffer[pid]&lineage.Writing != 0 {
			return m
		}
	}
	return s.master
}
