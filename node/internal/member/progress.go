package member

import (
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/progress"
	"headroom/node/wire"
)

// progressReporter reports this node's progress to the other members, and passes their reports to the namespaces.
type progressReporter struct {
	*env
	*viewState
	*namespaceTable
	lease        *lease
	absent       *absenceTracker
	takeQueueing func() bool // Node.takeQueueing
	isQueueing   bool        // its last result; progressMu guards it

	Progress   *progress.Exchange // the Host may call its methods that are safe for concurrent use
	progressMu sync.Mutex         // serializes SendProgress; taken before the locks of the cores
}

// OwnProgress returns the total migration progress of this node's namespaces. The result is zero until all
// namespaces have committed the same View.
func (pr *progressReporter) OwnProgress() progress.Report {
	var total progress.Report
	for i, ns := range pr.namespaces {
		// The View is read first, so that an older View's progress is never reported under it.
		committed := ns.CommittedPlan()
		migration := ns.MigrationProgress()
		if committed == nil || (i > 0 && committed.View.Key != total.View) {
			return progress.Report{}
		}
		total.View = committed.View.Key

		if committed.BeingRemoved { // missing replicas of a namespace that is being removed must not block a rolling restart
			migration.UnderReplicated = 0
			migration.Delayed = 0
			migration.NoSpace = 0
		}
		total.Partitions += uint32(migration.PartitionsLeft + migration.UnderReplicated)
		total.Migrating = total.Migrating || migration.PartitionsLeft > 0
		total.FillsDelayed = total.FillsDelayed || migration.Delayed > 0
		total.FillsDeclined = total.FillsDeclined || migration.NoSpace > 0

		// Do not count partitions as unavailable if some members lack the namespace, because those members may
		// still have the missing replicas.
		if !ns.hasNoRoster() && len(committed.MembersWithoutNamespace) == 0 {
			total.Unavailable += uint32(migration.Unavailable)
		}
		total.Bytes += uint64(migration.BytesLeft)

		stats := ns.store.Stats()
		total.HasCorrupt = total.HasCorrupt || stats.Corrupt > 0
		if stats.StopWrites {
			total.Stopped |= 1 << i
		}
		if migration.ViewStored {
			total.Stored |= 1 << i
		}
	}
	return total
}

// SendProgress sends this node's progress to the other members if that is due. Call it every
// progress.SendEvery.
func (pr *progressReporter) SendProgress() {
	pr.progressMu.Lock()
	defer pr.progressMu.Unlock()

	p := pr.OwnProgress()
	v := pr.view.Load()
	now := pr.host.Now()
	if v == nil {
		return
	}

	// Once every partition in the cluster has all its replicas, no fill is left to delay for an absent node.
	if p.Done() && pr.absent.absentees.DelayedUntil() != 0 {
		if sum, allReported := pr.reportedProgress(v); allReported && sum.Done() && sum.Unavailable == 0 {
			pr.absent.absentees.Forget(v.Key)
		}
	}

	p.XDRCaughtUp = !p.Migrating && p.Unavailable == 0 && pr.linksCaughtUp()
	if p.XDRCaughtUp && p.View == v.Key {
		at := pr.lease.Now()
		pr.Progress.MarkCaughtUp(at.Mono, at.WallMS, v)
	}

	pr.isQueueing = pr.takeQueueing()
	p.IsQueueing = pr.isQueueing
	p.Overdue = pr.overdueReplicas(now)
	pr.Progress.Send(now, v, &p)
}

// AreClientsQueueing reports whether clients waited in a queue of any member at its last report.
func (pr *progressReporter) AreClientsQueueing() bool {
	pr.progressMu.Lock()
	defer pr.progressMu.Unlock()
	v := pr.view.Load()
	isQueueing := func(m cluster.Member) bool { return pr.Progress.ReportOf(m.Node).IsQueueing }
	return pr.isQueueing || v != nil && slices.ContainsFunc(v.Members, isQueueing)
}

// receiveProgress handles another member's progress report.
func (pr *progressReporter) receiveProgress(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	p, err := pr.Progress.Receive(pr.host.Now(), from, h, payload)
	if err != nil {
		c.Close(err)
		return
	}
	pr.applyStoredViewReport(from, &p)
}

// applyStopWrites notifies each namespace of the members that reject writes to it or cannot flush them. It implements
// progress.Config.OnStopWrites.
func (pr *progressReporter) applyStopWrites(reports map[cluster.NodeID]progress.Report) {
	for _, ns := range pr.namespaces {
		var list []cluster.NodeID
		for m, p := range reports {
			if id, ok := ns.idOnPeer(m); ok && p.Stopped>>id&1 == 1 {
				list = append(list, m)
			}
		}
		ns.setStopWritesMembers(list)
		ns.setOverduePeers(reports)
	}
}

// reportedProgress is like ClusterProgress, but only says whether all members have reported.
func (pr *progressReporter) reportedProgress(v *cluster.View) (sum progress.Report, allReported bool) {
	sum, silent := pr.ClusterProgress(v)
	return sum, silent == 0
}

// ClusterProgress sums the progress of all members of v. silent is a member that has not reported
// under that View yet, or zero.
func (pr *progressReporter) ClusterProgress(v *cluster.View) (sum progress.Report, silent cluster.NodeID) {
	return pr.Progress.Sum(v, pr.OwnProgress())
}
