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

// stage is the phase that a job is in. A stage without targets is skipped.
type stage uint8

const (
	merging     stage = iota + 1 // fetch the records that each duplicate has and this node lacks
	filling                      // make each replica Full
	notifying                    // send StepAbsorbed to the in-sync members, and to the merged ones that are not being filled
	waiting                      // a fill is delayed or declined; see wait.go
	draining                     // wait for txn to finish the writes in flight, before the master or write set changes
	handingOver                  // send StepHandoff to the final master
	announcing                   // as the new master, send StepMastered to all members
	persisting                   // as the final master, wait until all replicas have persisted that they are Full
	dropping                     // as the final master, send StepAllDone to the members that are no longer assigned
	finished
)

// job is the migration of one partition that this node drives: as the acting master from the
// merging stage on, or as the new master from the announcing stage on.
type job struct {
	pid         uint16
	part        *partition.Part
	priority    int // the priority among the jobs of this View; lower runs first
	stage       stage
	targets     []uint16 // the members that the stage deals with
	targetIndex int      // while merging or filling, the index of the current target
	transfer    transfer // the transfer with the current target
	// compareMembers lists the in-sync members that may have different records. They are merged first.
	compareMembers []uint16
	// delayedMembers are the replicas whose fill waits for the fill delay. declinedMembers are the
	// replicas that have declined their fill for lack of space.
	delayedMembers, declinedMembers []uint16
	yieldsMastership                bool // the partition is being drained so that the next View can move it; see suspendJob

	requiredChanges uint64 // the value of Core.changeCount that must be stored before the job continues; see awaitSync

	seq            uint32          // the sequence number of the last request
	request        *wire.Migrate   // the request in flight, or nil
	awaitedMembers []uint16        // the members that have not responded to the request
	retryAt        cluster.Instant // when the request is resent
	retryInterval  time.Duration   // the current retry interval

	replicaBytes int64 // the bytes of one whole replica at the commit
	bytesLeft    int64 // an estimate of the bytes that the job still has to transfer
}

// newJob returns the job for partition pid if this node is its acting master and has work that can
// start immediately.
func (c *Core) newJob(pid int) *job {
	part := &c.plan.Parts[pid]
	if !part.Available || part.Fresh || part.Master != c.self {
		return nil
	}
	j := &job{
		pid:            uint16(pid),
		part:           part,
		retryAt:        cluster.Never,
		compareMembers: c.membersToCompare(pid),
		delayedMembers: c.delayedFills(pid),
	}
	c.selectNextStage(j)
	if j.stage == finished {
		return nil
	}
	size := c.store.Partition(pid)
	j.replicaBytes = size.Bytes + int64(size.Records)*recordOverheadBytes
	c.registerJob(j)
	if j.stage == waiting {
		c.suspendJob(j)
		return nil
	}
	c.setBytesLeft(j, j.replicaBytes*int64(len(part.Duplicates)+len(c.fillTargets(j))))
	return j
}

// registerJob records j without starting it.
func (c *Core) registerJob(j *job) {
	c.jobs[j.pid] = j
	c.progress.Partitions++
}

// selectNextStage moves j to its next stage that has targets.
func (c *Core) selectNextStage(j *job) {
	j.targetIndex, j.targets = 0, nil
	for j.stage++; j.stage < finished; j.stage++ {
		j.targets = c.stageTargets(j)
		if len(j.targets) > 0 {
			return
		}
	}
}

// fillTargets returns the members to fill. These are the replicas that are not Full or, after a
// merge, the whole write set, because even in-sync members lack the merged records. In-sync members
// come first and duplicates last. If a duplicate became Full before them, a View change would leave
// replicas that have equal states but different records.
func (c *Core) fillTargets(j *job) []uint16 {
	part := j.part
	notNow := func(m uint16) bool { return m == c.self || slices.Contains(j.delayedMembers, m) }
	if !j.mergesReplicas() || planted.Is(planted.AbsorbedNotFilled) {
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

func (c *Core) stageTargets(j *job) []uint16 {
	part := j.part
	acting := part.Master == c.self // otherwise this node is the new master
	switch {
	case j.stage == merging && acting:
		return slices.Concat(j.compareMembers, part.Duplicates)
	case j.stage == filling && acting:
		return c.fillTargets(j)
	case j.stage == notifying && acting:
		return c.mergeNoticeTargets(j)
	case j.stage == waiting && acting:
		return slices.Concat(j.delayedMembers, j.declinedMembers)
	case j.stage == draining && acting && (part.Final != c.self || len(part.WriteSet) > len(part.Replicas)):
		return []uint16{part.Final}
	case j.stage == handingOver && acting && part.Final != c.self:
		return []uint16{part.Final}
	case j.stage == announcing && !acting:
		return c.otherMembers()
	case j.stage == persisting && part.Final == c.self && len(dropTargets(part)) > 0 && !planted.Is(planted.DroppedBeforeKept):
		return part.Replicas
	case j.stage == dropping && part.Final == c.self:
		return dropTargets(part)
	}
	return nil
}

// mergeNoticeTargets returns the members that are notified when a merge has finished.
func (c *Core) mergeNoticeTargets(j *job) []uint16 {
	list := slices.DeleteFunc(slices.Concat(j.part.Duplicates, j.part.Represented),
		func(m uint16) bool {
			return slices.Contains(j.part.Replicas, m) && !slices.Contains(j.delayedMembers, m)
		})
	if j.mergesReplicas() {
		list = append(list, inSyncMembers(j.part)...)
	}
	return list
}

// dropTargets returns the members that have a replica but are no longer assigned one.
func dropTargets(part *partition.Part) []uint16 {
	if slices.Contains(part.Replicas, part.Master) {
		return part.Spares
	}
	return append(slices.Clone(part.Spares), part.Master)
}

// otherMembers returns all members except this node.
func (c *Core) otherMembers() []uint16 {
	var all []uint16
	for i := range c.view.Members {
		if uint16(i) != c.self {
			all = append(all, uint16(i))
		}
	}
	return all
}

// nextStage ends the current stage of j and begins the next.
func (c *Core) nextStage(j *job) {
	if j.stage == c.resolvingStage() {
		c.out.Resolved = append(c.out.Resolved, j.pid)
	}
	unstored := c.mustSync(j)
	c.selectNextStage(j)
	if j.stage > filling {
		c.mayDiffer[j.pid] = false
	}
	if j.stage < finished && unstored {
		c.awaitSync(j)
		return
	}
	if j.stage == filling && j.comparesOnly() && j.priority < c.jobCountAtCommit && !c.cfg.Strong {
		c.requeueAfterComparison(j)
		return
	}
	c.beginStage(j)
	c.busy = true
}

// beginStage starts the current stage of j.
func (c *Core) beginStage(j *job) {
	j.request, j.retryAt = nil, cluster.Never
	switch j.stage {
	case merging, filling:
		c.beginTransfer(j)
	case notifying:
		c.sendRequest(j, j.targets, &wire.Migrate{Step: wire.StepAbsorbed})
	case waiting:
		c.suspendJob(j)
	case draining:
		if planted.Is(planted.DrainSkipped) {
			c.nextStage(j)
			return
		}
		c.out.Drain = append(c.out.Drain, j.pid)
	case handingOver:
		c.sendRequest(j, j.targets, &wire.Migrate{Step: wire.StepHandoff})
	case announcing:
		c.endingJobs = append(c.endingJobs, j)
		c.sendRequest(j, j.targets, &wire.Migrate{Step: wire.StepMastered})
	case persisting:
		c.moveToEnding(j)
		c.requestPersist(j)
	case dropping:
		c.moveToEnding(j)
		c.sendRequest(j, j.targets, &wire.Migrate{Step: wire.StepAllDone})
	case finished:
		c.finishJob(j)
	}
}

func (c *Core) finishJob(j *job) {
	c.releaseSlot(j)
	if i := slices.Index(c.endingJobs, j); i >= 0 {
		last := len(c.endingJobs) - 1
		c.endingJobs[i] = c.endingJobs[last]
		c.endingJobs = c.endingJobs[:last]
	}
	c.jobs[j.pid] = nil
	c.setBytesLeft(j, 0)
	c.progress.Partitions--
}

// Drained is the caller's response to Effects.Drain: no write to the partition is in flight, and
// new writes are queued.
func (c *Core) Drained(now cluster.Instant, pid int) {
	c.now = max(c.now, now)
	j := c.jobs[pid]
	if j != nil && j.yieldsMastership {
		c.out.WantView = true
	}
	if j == nil || j.stage != draining || c.frozen {
		return
	}
	if j.part.Final == c.self { // no handoff: only the write set shrinks
		c.out.Master = append(c.out.Master, Mastership{j.pid, c.cfg.Self})
	}
	c.nextStage(j)
}

// sendRequest sends m to the given members, and resends it until all have responded.
func (c *Core) sendRequest(j *job, to []uint16, m *wire.Migrate) {
	if m.Step != wire.StepFilled {
		j.seq++
		m.Seq = j.seq
	}
	j.request, j.awaitedMembers = m, slices.Clone(to)
	for _, i := range to {
		c.deliverRequest(j, i, m)
	}
	c.resetTimer(j)
}

// resetTimer restarts the retry timer of j.
func (c *Core) resetTimer(j *job) {
	j.retryInterval = minRetryInterval
	if j.transfer.blocked && len(j.transfer.pendingRewrites) > 0 {
		j.retryInterval = rewritePollInterval
	}
	j.retryAt = c.now.Add(j.retryInterval)
	c.nextTimerAt = min(c.nextTimerAt, j.retryAt)
}

// retryOverdue resends the requests whose responses are overdue.
func (c *Core) retryOverdue() {
	c.nextTimerAt = cluster.Never
	n := 0
	for _, list := range [2][]*job{c.activeJobs, c.endingJobs} {
		for _, j := range list {
			if j.retryAt <= c.now && n < maxRetriesPerCall {
				c.retryJob(j)
				n++
			}
			c.nextTimerAt = min(c.nextTimerAt, j.retryAt)
		}
	}
}

func (c *Core) retryJob(j *job) {
	if j.transfer.blocked {
		j.transfer.blocked, c.busy = false, true
		if j.request == nil && len(j.transfer.unacked) == 0 {
			j.retryAt = cluster.Never
			return
		}
		if len(j.transfer.pendingRewrites) > 0 { // nothing is overdue
			j.retryAt = c.now.Add(minRetryInterval)
			return
		}
	}
	for i := range j.transfer.unacked {
		u := &j.transfer.unacked[i]
		c.rateLimiter.take(u.bytes)
		c.send(j.transfer.target, j.pid, u.msg)
	}
	if j.request != nil {
		for _, i := range j.awaitedMembers {
			c.deliverRequest(j, i, j.request)
		}
	}
	j.retryInterval = min(2*j.retryInterval, maxRetryInterval)
	j.retryAt = c.now.Add(j.retryInterval + time.Duration(c.cfg.Rand.Int64N(int64(j.retryInterval/8))))
}

// handleResponse handles a response to the request in flight. It ignores responses to earlier
// requests.
func (c *Core) handleResponse(from uint16, m *wire.Migrate) {
	j := c.jobs[m.Partition]
	if j == nil {
		return
	}
	if m.Step == wire.StepApplied {
		c.handleApplied(j, from, m.Seq)
		return
	}
	if m.Declines() {
		c.handleDeclinedFill(j, from)
		return
	}
	i := slices.Index(j.awaitedMembers, from)
	if i < 0 || j.request == nil || m.Seq != j.request.Seq || !c.applyResponse(j, m) {
		return
	}
	j.awaitedMembers = slices.Delete(j.awaitedMembers, i, i+1)
	c.busy = true
	if len(j.awaitedMembers) > 0 {
		return
	}
	j.request, j.retryAt = nil, cluster.Never
	switch m.Answers {
	case wire.StepFilled:
		c.endTransfer(j)
	case wire.StepHandoff:
		c.setMaster(j.pid, j.part.Final)
		c.nextStage(j)
	case wire.StepAbsorbed, wire.StepMastered, wire.StepKeep, wire.StepAllDone:
		c.nextStage(j)
	}
}

// applyResponse processes the content of a response. It returns false if the request must be
// repeated.
func (c *Core) applyResponse(j *job, m *wire.Migrate) bool {
	q := j.request.Step
	switch m.Step {
	case wire.StepSummary:
		return q == wire.StepSummaryAsk && c.compareHashes(j, m)
	case wire.StepList:
		return q == wire.StepListAsk && c.compareList(j, m)
	case wire.StepRecords:
		return q == wire.StepFetch && c.storeFetched(j, m)
	case wire.StepDone:
		return q == m.Answers
	}
	return false
}

// setMaster records and reports a change of the acting master.
func (c *Core) setMaster(pid, member uint16) {
	if c.master[pid] != member {
		c.master[pid] = member
		c.out.Master = append(c.out.Master, Mastership{pid, c.view.Members[member].Node})
	}
}
