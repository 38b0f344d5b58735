package migrate

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/partition"
	"headroom/node/wire"
)

// stage is how far a job is. A stage without targets is skipped.
type stage uint8

const (
	absorbing stage = iota + 1 // take what each duplicate has and we lack
	filling                    // make each replica Full
	telling                    // Absorbed to duplicates and represented outside the replicas, and to those in sync
	waiting                    // a replica is not filled yet: see wait.go
	draining                   // wait for txn to end the writes in flight: master or write set change next
	handing                    // Handoff to the final master
	mastering                  // as the new master: Mastered to all members
	keeping                    // as the final master: wait until all replicas have kept that they are Full
	dropping                   // as the final master: AllDone to holders outside the replicas
	over
)

// job is one partition that this node drives: as the working master from absorbing on,
// or as the new master from mastering on.
type job struct {
	pid     uint16
	part    *partition.Part
	order   int // rank among the jobs of this View; comparisons first
	stage   stage
	targets []uint16 // of the stage
	at      int      // absorbing, filling: the target under way
	leg     leg      // and its state
	// compare are members in sync that may have other records: they are absorbed first.
	compare []uint16
	// delayed are replicas whose fill waits for the fill delay, declined those without space.
	delayed, declined []uint16
	yields            bool // the partition is drained for the next View: see suspend

	syncAt uint64 // the value of Core.changes that must be stored before it goes on: see awaitSync

	seq    uint32
	asking *wire.Migrate // the question under way, nil for none
	await  []uint16      // who has not answered it
	timer  cluster.Instant
	wait   time.Duration

	size int64 // bytes of one whole copy, as of the commit
	left int64 // bytes still to move, estimated
}

// newJob returns the job of pid if this node is the working master and has anything to do now.
func (c *Core) newJob(pid int) *job {
	part := &c.plan.Parts[pid]
	if !part.Available || part.Fresh || part.Master != c.self {
		return nil
	}
	j := &job{pid: uint16(pid), part: part, timer: cluster.Never, compare: c.compare(pid), delayed: c.delayedFills(pid)}
	c.skip(j)
	if j.stage == over {
		return nil
	}
	size := c.store.Partition(pid)
	j.size = size.Bytes + int64(size.Records)*recordOverhead
	c.start(j)
	if j.stage == waiting {
		c.suspend(j)
		return nil
	}
	c.setLeft(j, j.size*int64(len(part.Duplicates)+len(c.fills(j))))
	return j
}

// start makes j known; it does not run yet.
func (c *Core) start(j *job) {
	c.jobs[j.pid] = j
	c.progress.Partitions++
}

// skip moves j to its next stage that has targets.
func (c *Core) skip(j *job) {
	j.at, j.targets = 0, nil
	for j.stage++; j.stage < over; j.stage++ {
		if j.targets = c.targets(j); len(j.targets) > 0 {
			return
		}
	}
}

// fills are the members to be filled: replicas that are not Full, or, after absorbing,
// the whole write set, as even members in sync lack what was absorbed. Those in sync
// come first and duplicates last. If a duplicate was Full before them, a View change
// would leave copies that count as equal and are not.
func (c *Core) fills(j *job) []uint16 {
	part := j.part
	notNow := func(m uint16) bool { return m == c.self || slices.Contains(j.delayed, m) }
	if !j.settles() || planted.Is(planted.AbsorbedNotFilled) {
		return slices.DeleteFunc(slices.Clone(part.Fill), notNow)
	}
	all := slices.DeleteFunc(slices.Clone(part.WriteSet), notNow)
	slices.SortStableFunc(all, func(a, b uint16) int { return cmp.Compare(fillRank(part, a), fillRank(part, b)) })
	return all
}

func fillRank(part *partition.Part, m uint16) int {
	switch {
	case !slices.Contains(part.Fill, m):
		return 0
	case slices.Contains(part.Duplicates, m) || slices.Contains(part.Represented, m):
		return 2
	}
	return 1
}

func (c *Core) targets(j *job) []uint16 {
	part := j.part
	first := part.Master == c.self // else the new master
	switch {
	case j.stage == absorbing && first:
		return slices.Concat(j.compare, part.Duplicates)
	case j.stage == filling && first:
		return c.fills(j)
	case j.stage == telling && first:
		return c.tells(j)
	case j.stage == waiting && first:
		return slices.Concat(j.delayed, j.declined)
	case j.stage == draining && first && (part.Final != c.self || len(part.WriteSet) > len(part.Replicas)):
		return []uint16{part.Final}
	case j.stage == handing && first && part.Final != c.self:
		return []uint16{part.Final}
	case j.stage == mastering && !first:
		return c.others()
	case j.stage == keeping && part.Final == c.self && len(drops(part)) > 0 && !planted.Is(planted.DroppedBeforeKept):
		return part.Replicas
	case j.stage == dropping && part.Final == c.self:
		return drops(part)
	}
	return nil
}

// tells are the members that learn that a merge is over.
func (c *Core) tells(j *job) []uint16 {
	list := slices.DeleteFunc(slices.Concat(j.part.Duplicates, j.part.Represented),
		func(m uint16) bool { return slices.Contains(j.part.Replicas, m) && !slices.Contains(j.delayed, m) })
	if j.settles() {
		list = append(list, inSync(j.part)...)
	}
	return list
}

// drops are the holders outside the replicas.
func drops(part *partition.Part) []uint16 {
	if slices.Contains(part.Replicas, part.Master) {
		return part.Spares
	}
	return append(slices.Clone(part.Spares), part.Master)
}

// others are all members but this node.
func (c *Core) others() []uint16 {
	var all []uint16
	for i := range c.view.Members {
		if uint16(i) != c.self {
			all = append(all, uint16(i))
		}
	}
	return all
}

// next ends the stage of j and begins the one after.
func (c *Core) next(j *job) {
	if j.stage == c.resolvedAfter() {
		c.out.Resolved = append(c.out.Resolved, j.pid)
	}
	unstored := c.mustSync(j)
	c.skip(j)
	if j.stage > filling {
		c.mayDiffer[j.pid] = false
	}
	if j.stage < over && unstored {
		c.awaitSync(j)
		return
	}
	if j.stage == filling && j.compares() && j.order < c.ranks && !c.cfg.Strong {
		c.requeue(j)
		return
	}
	c.begin(j)
	c.busy = true
}

// begin starts the stage that j is in.
func (c *Core) begin(j *job) {
	j.asking, j.timer = nil, cluster.Never
	switch j.stage {
	case absorbing, filling:
		c.beginLeg(j)
	case telling:
		c.ask(j, j.targets, &wire.Migrate{Step: wire.StepAbsorbed})
	case waiting:
		c.suspend(j)
	case draining:
		if planted.Is(planted.DrainSkipped) {
			c.next(j)
			return
		}
		c.out.Drain = append(c.out.Drain, j.pid)
	case handing:
		c.ask(j, j.targets, &wire.Migrate{Step: wire.StepHandoff})
	case mastering:
		c.ending = append(c.ending, j)
		c.ask(j, j.targets, &wire.Migrate{Step: wire.StepMastered})
	case keeping:
		c.retire(j)
		c.askKeep(j)
	case dropping:
		c.retire(j)
		c.ask(j, j.targets, &wire.Migrate{Step: wire.StepAllDone})
	case over:
		c.finish(j)
	}
}

func (c *Core) finish(j *job) {
	c.deactivate(j)
	if i := slices.Index(c.ending, j); i >= 0 {
		last := len(c.ending) - 1
		c.ending[i] = c.ending[last]
		c.ending = c.ending[:last]
	}
	c.jobs[j.pid] = nil
	c.setLeft(j, 0)
	c.progress.Partitions--
}

// Drained answers Effects.Drain: no write of the partition is in flight, and new ones
// wait.
func (c *Core) Drained(now cluster.Instant, pid int) {
	c.now = max(c.now, now)
	j := c.jobs[pid]
	if j != nil && j.yields {
		c.out.WantView = true
	}
	if j == nil || j.stage != draining || c.frozen {
		return
	}
	if j.part.Final == c.self { // no handoff: only the write set shrinks
		c.out.Master = append(c.out.Master, Mastership{j.pid, c.cfg.Self})
	}
	c.next(j)
}

// ask puts a question to members and repeats it until all have answered.
func (c *Core) ask(j *job, to []uint16, m *wire.Migrate) {
	if m.Step != wire.StepFilled {
		j.seq++
		m.Seq = j.seq
	}
	j.asking, j.await = m, slices.Clone(to)
	for _, i := range to {
		c.post(j, i, m)
	}
	c.arm(j)
}

// arm starts the repeat timer of j anew.
func (c *Core) arm(j *job) {
	j.wait = repeatFirst
	if j.leg.blocked && len(j.leg.rewrite) > 0 {
		j.wait = rewriteWait
	}
	j.timer = c.now.Add(j.wait)
	c.wake = min(c.wake, j.timer)
}

// repeats asks again what has not been answered in time.
func (c *Core) repeats() {
	c.wake = cluster.Never
	n := 0
	for _, list := range [2][]*job{c.active, c.ending} {
		for _, j := range list {
			if j.timer <= c.now && n < repeatsPerRun {
				c.repeat(j)
				n++
			}
			c.wake = min(c.wake, j.timer)
		}
	}
}

func (c *Core) repeat(j *job) {
	if j.leg.blocked {
		j.leg.blocked, c.busy = false, true
		if j.asking == nil && len(j.leg.unacked) == 0 {
			j.timer = cluster.Never
			return
		}
		if len(j.leg.rewrite) > 0 { // nothing is overdue
			j.timer = c.now.Add(repeatFirst)
			return
		}
	}
	for i := range j.leg.unacked {
		u := &j.leg.unacked[i]
		c.limit.take(u.bytes)
		c.send(j.leg.to, j.pid, u.m)
	}
	if j.asking != nil {
		for _, i := range j.await {
			c.post(j, i, j.asking)
		}
	}
	j.wait = min(2*j.wait, repeatMost)
	j.timer = c.now.Add(j.wait + time.Duration(c.cfg.Rand.Int64N(int64(j.wait/8))))
}

// answered takes an answer to the question under way. Answers to earlier questions say
// nothing new.
func (c *Core) answered(from uint16, m *wire.Migrate) {
	j := c.jobs[m.Partition]
	if j == nil {
		return
	}
	if m.Step == wire.StepApplied {
		c.applied(j, from, m.Seq)
		return
	}
	if m.Declines() {
		c.fillDeclined(j, from)
		return
	}
	i := slices.Index(j.await, from)
	if i < 0 || j.asking == nil || m.Seq != j.asking.Seq || !c.take(j, m) {
		return
	}
	j.await = slices.Delete(j.await, i, i+1)
	c.busy = true
	if len(j.await) > 0 {
		return
	}
	j.asking, j.timer = nil, cluster.Never
	switch m.Answers {
	case wire.StepFilled:
		c.endLeg(j)
	case wire.StepHandoff:
		c.setMaster(j.pid, j.part.Final)
		c.next(j)
	case wire.StepAbsorbed, wire.StepMastered, wire.StepKeep, wire.StepAllDone:
		c.next(j)
	}
}

// take uses what an answer carries. It returns false if the question has to be asked
// again.
func (c *Core) take(j *job, m *wire.Migrate) bool {
	q := j.asking.Step
	switch m.Step {
	case wire.StepSummary:
		return q == wire.StepSummaryAsk && c.compareSums(j, m)
	case wire.StepList:
		return q == wire.StepListAsk && c.compareList(j, m)
	case wire.StepRecords:
		return q == wire.StepFetch && c.fetched(j, m)
	case wire.StepDone:
		return q == m.Answers
	}
	return false
}

// setMaster records and reports a change of the working master.
func (c *Core) setMaster(pid, member uint16) {
	if c.master[pid] != member {
		c.master[pid] = member
		c.out.Master = append(c.out.Master, Mastership{pid, c.view.Members[member].Node})
	}
}
