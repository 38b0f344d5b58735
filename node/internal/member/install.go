package member

import (
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/membership"
	"headroom/node/wire"
)

// A committed View must be on the disk before anything relies on it, but the control plane never waits for a disk, because
// it also sends the heartbeats. An installation therefore alternates between the two:
//
//	control plane                                 background
//	beginInstall    the node stays frozen   --->  the View, the origins and the truncations
//	applyStoredView the namespaces commit,  <---
//	                the principal sends the --->  the namespace numbers, and the replica states that cannot wait
//	                commit
//	finishInstall   heartbeats show the View <--
//
// Until the last step, the heartbeats say that the node is frozen in its previous View, so no member has a lease in the new
// one. The node rejects all ballots meanwhile (IsStoring). If that takes too long, package liveness excludes it.

// installation is a committed View that is being stored.
type installation struct {
	effects membership.Effects // the effects of the commit, whose messages wait until the View is stored
	begun   bool
}

// IsStoring implements membership.Host.
func (n *Node) IsStoring() bool { return n.control.install != nil || n.control.sealer.IsStoring() }

// advanceDiskWork continues after the background writes that have finished, and starts those that are due.
func (n *Node) advanceDiskWork() {
	c := &n.control
	c.dataDir.poll()
	c.sealer.CheckStored()
	if c.install != nil && !c.install.begun && !c.dataDir.isRunning() {
		n.beginInstall(c.install)
	}
}

func (n *Node) beginInstall(in *installation) {
	in.begun = true
	state := in.effects.Persist
	n.control.storedState = state
	writes := []func() bool{func() bool { return n.host.Persist(state) }}

	truncationErrs := make([]error, len(n.namespaces))
	if len(n.namespaces) > 0 {
		plans := n.planForCommit(in.effects.Commit)
		for _, ns := range n.namespaces {
			if ns.wantsStrong() && !plans.Namespaces[ns.cfg.Name].Policy.Strong {
				writes = append(writes, ns.votes.WritesForAP()...)
			}
		}
		n.Identity.Commit(plans)
		writes = append(writes, n.Identity.PendingWrites()...)

		// Truncated records must be gone before the namespaces serve.
		for i, ns := range n.namespaces {
			writes = append(writes, func() bool {
				truncationErrs[i] = ns.Truncation.Install(plans.Namespaces[ns.cfg.Name].Truncation.Marks)
				return true
			})
		}
	}
	n.control.dataDir.start(n.host, func() { n.applyStoredView(in, truncationErrs) }, writes...)
}

// applyStoredView puts a View into effect on this node. truncationErrs has the result of storing each namespace's truncations.
func (n *Node) applyStoredView(in *installation, truncationErrs []error) {
	if n.control.saidGoodbye {
		return
	}
	n.frozen.Store(false)
	n.commitView(in.effects.Commit, truncationErrs)
	n.control.liveness.SetView(n.host.Now(), n.view.Load(), n.isRemovedOrStopped)
	n.sendViewMessages(in.effects.Send)

	writes := n.namespaceNumberWrites()
	for _, ns := range n.namespaces {
		writes = append(writes, ns.replicaStateWrites()...)
	}
	if len(writes) == 0 {
		n.finishInstall()
		return
	}
	n.control.dataDir.start(n.host, n.finishInstall, writes...)
}

// namespaceNumberWrites returns the write that stores the namespace numbers, unless they are up to date.
func (n *Node) namespaceNumberWrites() []func() bool {
	write := n.control.knownNamespaces.PendingWrite(n.cfg.Dir)
	if write == nil {
		return nil
	}
	return []func() bool{func() bool {
		if err := write(); err != nil {
			n.log.Warn("cannot store the namespace numbers", "err", err)
		}
		return true
	}}
}

func (n *Node) finishInstall() {
	c, v := &n.control, n.view.Load()
	c.install = nil
	c.heartbeat.SetView(n.host.Now(), v, false)
	n.beginSealing(v)
	n.publishLivePeers()
}

func (n *Node) sendViewMessages(list []membership.Envelope) {
	for _, e := range list {
		if !n.host.Send(e.To, framing.Control, wire.Header{Kind: e.Msg.Kind()}, e.Msg) {
			n.log.Debug("membership message not sent", "to", e.To.String(), "kind", e.Msg.Kind())
		}
	}
}

// diskJob runs one series of disk operations at a time in the background, and times them. Only the control plane calls
// its methods.
type diskJob struct {
	timer  diskTimer
	result chan bool // receives whether all operations succeeded; nil if none is running
	then   func()
}

func (j *diskJob) isRunning() bool { return j.result != nil }

// start runs the operations in order, until one returns false. If none does, a later call of poll calls then, which may be nil.
func (j *diskJob) start(host Host, then func(), operations ...func() bool) {
	result := make(chan bool, 1)
	j.result, j.then = result, then
	j.timer.begin(host.Now())

	host.StoreInBackground(func() {
		// Each operation is timed on its own, or a node with more files to write would seem to have a slower disk.
		var longest time.Duration
		ok := true
		for _, run := range operations {
			ok = ok && run()
			longest = max(longest, j.timer.restart(host.Now()))
		}
		j.timer.finish(longest)

		result <- ok
		host.Post(func(cluster.Instant) {}) // triggers an iteration of the control plane; if the queue is full, one follows anyway
	})
}

func (j *diskJob) poll() {
	select {
	case ok := <-j.result:
		j.result = nil
		if ok && j.then != nil {
			j.then()
		}
	default:
	}
}

// diskTimer times one disk operation at a time. It is safe for concurrent use.
type diskTimer struct {
	beganAt atomic.Int64 // the cluster.Instant at which the running operation began, or zero
	last    atomic.Int64 // the duration of the last operation
}

// begin starts to time an operation, and reports false if another one is being timed.
func (t *diskTimer) begin(now cluster.Instant) bool {
	return t.beganAt.Load() == 0 && t.beganAt.CompareAndSwap(0, int64(now))
}

// restart returns the duration of the running operation, and starts to time the next one.
func (t *diskTimer) restart(now cluster.Instant) time.Duration {
	return now.Sub(cluster.Instant(t.beganAt.Swap(int64(now))))
}

func (t *diskTimer) finish(took time.Duration) {
	t.last.Store(int64(took))
	t.beganAt.Store(0)
}

// end finishes the running operation.
func (t *diskTimer) end(now cluster.Instant) { t.finish(t.restart(now)) }

// delay returns the duration of the last operation, or of the running one if that has already taken longer.
func (t *diskTimer) delay(now cluster.Instant) time.Duration {
	d := time.Duration(t.last.Load())
	if began := t.beganAt.Load(); began != 0 {
		d = max(d, now.Sub(cluster.Instant(began)))
	}
	return d
}
