package testbed

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"headroom/loadgen/result"
	"headroom/node/linux"
)

const (
	// slowPollInterval is the normal polling interval. fastPollInterval applies after a fault until redundancy is
	// restored, for at most maxFastPollTime.
	slowPollInterval = time.Second
	fastPollInterval = 100 * time.Millisecond
	maxFastPollTime  = 2 * time.Minute
	// idlePollsNeeded is the number of consecutive polls in which each node must report no migrations before redundancy
	// counts as restored. The recovery time is taken from the first of these polls. A node that has just committed a
	// view may not have planned its migrations yet.
	idlePollsNeeded = 3
)

// Sample is the result of one poll of a node.
type Sample struct {
	At   time.Time
	Node string
	result.NodeSample
	Devices []result.DeviceSample // the use since the previous device samples; their TSec is not set
	// CPUSince is set if the server reports its CPU usage as a mean over a past period. It is the earliest time at
	// which that period may have begun; see serverstats.Config.
	CPUSince time.Time
}

// Event is something that happened during a run. The watcher reports new views, the start and end
// of migrations, and discarded versions.
type Event struct {
	At   time.Time
	Kind result.EventKind
	Node string
	Text string
	result.EventData
}

// Observer receives the watcher's samples and events. Several goroutines call it, one at a time.
type Observer interface {
	OnSample(Sample)
	OnEvent(Event)
}

// FaultRecovery is a fault and the cluster's recovery from it. A duration is zero until that stage of the recovery
// has been observed.
type FaultRecovery struct {
	Action          Action
	Nodes           []string
	At              time.Time
	ViewAgreedAfter time.Duration // the time until the last survivor committed the view that follows the fault
	RestoredAfter   time.Duration // the time until no migrations were left, in that view or a later one

	needsNoRecovery bool // the fault removes no replica, so there is no recovery to wait for
	// degraded reports that the failover is complete, but that the store does not replace the
	// lost replicas.
	degraded bool
}

// isRecovering reports whether the cluster is still recovering from the fault.
func (f *FaultRecovery) isRecovering() bool {
	return f.RestoredAfter == 0 && !f.needsNoRecovery && !f.degraded
}

// Watcher polls the status of every node of a cluster.
type Watcher struct {
	cluster  *Cluster
	observer Observer
	// linkSpeed overrides the speed that the nodes report for their interfaces, unless it is zero.
	linkSpeed int64
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	pollNow   []chan struct{} // one for each node; a send triggers an immediate poll

	mu         sync.Mutex // guards all below; the observer is called under it
	nodeStates map[string]*nodeState
	faults     []*FaultRecovery
	conflicts  conflictCounter
}

// nodeState is the watcher's state for one node.
type nodeState struct {
	polledAt       time.Time // when the latest status request was sent
	status         *Status   // the response to that request; nil if there was none
	lastStatus     *Status   // the latest response that was received, to the request sent at lastStatusAt
	lastStatusAt   time.Time
	idlePolls      int       // the number of consecutive responses without migrations
	idleSince      time.Time // the time of the first of those responses
	viewKey        string    // the last view key, to detect a new view
	partitionsLeft int64     // the partitions left to migrate at the last response
	sawMigrations  bool      // the node has reported migrations in its current view
	cpuSeconds     float64   // the CPU time of process pid at cpuSampledAt, in seconds
	cpuSampledAt   time.Time
	cpuPct         float64 // the CPU use computed at cpuSampledAt; negative if unknown
	pid            int
	deviceUse      deviceUse
}

// Watch starts polling; Close ends it.
func (c *Cluster) Watch(o Observer) *Watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watcher{cluster: c, observer: o, linkSpeed: c.cfg.LinkSpeed, cancel: cancel, nodeStates: map[string]*nodeState{}}
	for _, n := range c.nodes {
		w.pollNow = append(w.pollNow, make(chan struct{}, 1))
		w.nodeStates[n.name] = &nodeState{}
	}
	for i, n := range c.nodes { // start the pollers only now, because each reads the state of every node
		w.wg.Go(func() { w.poll(ctx, n, w.pollNow[i]) })
	}
	return w
}

// Close ends the polling and returns when it has ended. It does nothing if w is nil.
func (w *Watcher) Close() {
	if w != nil {
		w.cancel()
		w.wg.Wait()
	}
}

// RecordFault reports an injected fault to the watcher, which then polls faster and times the recovery.
func (w *Watcher) RecordFault(a Action, nodes []string, at time.Time) *FaultRecovery {
	// A local network partition names a site instead of its nodes.
	if a.isOnNetwork() && w.cluster.cfg.Fleet == nil {
		nodes = w.cluster.siteMembers(Fault{Action: a, Node: nodes[0]})
	}
	f := &FaultRecovery{Action: a, Nodes: nodes, At: at, needsNoRecovery: a == Fill || a == DeleteFill || a == CorruptDevice}

	// Nodes that return change the view, so this is the last chance to see a recovery without them.
	w.mu.Lock()
	if a == Restart || a == Cont || a == Heal {
		for _, earlier := range w.faults {
			if earlier.isRecovering() {
				w.updateRecovery(earlier, nodes)
			}
		}
	}

	// Polls from before the fault do not show that its migrations have ended.
	w.faults = append(w.faults, f)
	for _, state := range w.nodeStates {
		state.idlePolls = 0
	}
	w.mu.Unlock()

	for _, k := range w.pollNow {
		select {
		case k <- struct{}{}:
		default: // a poll is already due
		}
	}
	return f
}

// Faults returns a copy of the observations of the faults so far.
func (w *Watcher) Faults() []FaultRecovery {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []FaultRecovery
	for _, f := range w.faults {
		out = append(out, *f)
	}
	return out
}

// NumRecovering counts the faults from which the cluster is still recovering.
func (w *Watcher) NumRecovering() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	open := 0
	for _, f := range w.faults {
		if f.isRecovering() {
			open++
		}
	}
	return open
}

// IsMerging reports whether a partition has healed and the nodes do not agree on a common view yet.
func (w *Watcher) IsMerging() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.faults,
		func(f *FaultRecovery) bool { return f.Action == Heal && f.ViewAgreedAfter == 0 && f.RestoredAfter == 0 })
}

func (w *Watcher) pollInterval(now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.faults {
		if f.isRecovering() && now.Sub(f.At) < maxFastPollTime {
			return fastPollInterval
		}
	}
	return slowPollInterval
}

// poll requests one node's status until ctx ends.
func (w *Watcher) poll(ctx context.Context, n *node, kick <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-kick:
		case <-timer.C:
		}
		w.pollOnce(ctx, n, minUseInterval)
		timer.Reset(w.pollInterval(time.Now()))
	}
}

// Poll polls every node once, and returns when the observer has the samples. They cover the time since
// the previous poll, however short. Poll also works after Close.
func (w *Watcher) Poll(ctx context.Context) {
	var wg sync.WaitGroup
	for _, n := range w.cluster.nodes {
		wg.Go(func() { w.pollOnce(ctx, n, 0) })
	}
	wg.Wait()
}

func (w *Watcher) pollOnce(ctx context.Context, n *node, minInterval time.Duration) {
	asked := time.Now()
	var s *Status
	if n.isRunning() && !n.isPaused() {
		s, _ = w.cluster.store.status(ctx, n) // a node that does not respond counts as down
	}
	if ctx.Err() == nil {
		w.recordPoll(n, asked, s, minInterval)
	}
}

// recordPoll records the result of one poll. s is nil if the node did not respond. Device and CPU use are computed
// only over minInterval or more.
func (w *Watcher) recordPoll(n *node, asked time.Time, s *Status, minInterval time.Duration) {
	pid := n.pid()
	if s != nil && s.shards != nil {
		pid = 0 // the servers report their own usage
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	state := w.nodeStates[n.name]
	state.polledAt = asked
	state.status = s

	out := Sample{At: asked, Node: n.name}
	out.NodeSample = result.NodeSample{Up: s != nil, RSSBytes: -1, CPUPct: -1, NetBusyPct: -1, NetDropped: -1, DevicePct: -1}
	if s == nil {
		state.idlePolls = 0
	} else {
		w.fillSample(state, pid, minInterval, &out)
		w.followMigrations(state, &out)
	}
	w.observer.OnSample(out)

	for _, f := range slices.Backward(w.faults) { // newest first: recovering from a later fault can complete an earlier recovery
		if f.RestoredAfter == 0 && !f.needsNoRecovery {
			w.updateRecovery(f, nil)
		}
	}
}

// fillSample adds the node's view and partitions to out, and its use of resources since its previous response.
func (w *Watcher) fillSample(state *nodeState, pid int, minInterval time.Duration, out *Sample) {
	s := state.status
	previous := state.lastStatus
	elapsed := out.At.Sub(state.lastStatusAt)
	state.lastStatus, state.lastStatusAt = s, out.At

	out.ViewKey = s.ViewKey
	out.Members = len(s.Members)
	out.PartitionsLeft, out.BytesLeft, out.Unavailable = s.migrationBacklog()
	for _, ns := range s.Namespaces {
		out.Masters += int64(ns.Masters[out.Node])
		out.Copies += int64(ns.Copies[out.Node])
	}

	overrideSpeed(&s.Network, w.linkSpeed)
	out.setNetworkUse(previous, s, elapsed)
	if pid == 0 { // there is no local process to sample
		out.setReportedUse(previous, s)
	}
	out.setStorageState(s)
	state.deviceUse.fillSample(s, out.At, minInterval, out)
	w.sampleProcess(state, pid, minInterval, &out.NodeSample)
	if s.shards != nil {
		s.shards.fillSample(previous, elapsed, &out.NodeSample)
	}
}

// followMigrations reports the changes of the node's view and partitions, and counts the polls without migrations.
func (w *Watcher) followMigrations(state *nodeState, out *Sample) {
	s := state.status
	if s.ViewKey != state.viewKey { // the node's responses in an earlier view do not apply to this one
		state.idlePolls = 0
		state.sawMigrations = false
	}
	state.sawMigrations = state.sawMigrations || out.PartitionsLeft > 0
	w.reportChanges(out.Node, state, s, out.PartitionsLeft, out.BytesLeft)
	for _, c := range w.conflicts.record(out.Node, s) {
		text := fmt.Sprintf("%d acknowledged versions of namespace %s discarded after a network partition (%s)", c.Discarded, c.Namespace, c.Cause)
		w.observer.OnEvent(Event{At: out.At, Kind: result.EventAudit, Node: out.Node, Text: text, Code: result.Discarded, Conflict: c})
	}

	if out.PartitionsLeft+out.Unavailable != 0 || s.State != "serving" {
		state.idlePolls = 0
		return
	}
	state.idlePolls++
	if state.idlePolls == 1 {
		state.idleSince = out.At
	}
}

// sampleProcess samples memory and CPU of the process.
func (w *Watcher) sampleProcess(state *nodeState, pid int, minInterval time.Duration, s *result.NodeSample) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return
	}
	stat, err := p.Stat()
	if err != nil {
		return
	}

	now, cpu := time.Now(), linux.ProcessCPU(pid).Seconds() // more exact than the clock ticks in stat
	s.RSSBytes = int64(stat.ResidentMemory())
	s.CPUSec = cpu
	if state.pid == pid && now.Sub(state.cpuSampledAt) < minInterval {
		s.CPUPct = state.cpuPct
		return
	}

	state.cpuPct = -1
	if state.pid == pid {
		state.cpuPct = max(0, 100*(cpu-state.cpuSeconds)/now.Sub(state.cpuSampledAt).Seconds())
	}
	s.CPUPct = state.cpuPct
	state.pid = pid
	state.cpuSeconds = cpu
	state.cpuSampledAt = now
}

// reportChanges reports a new view, and the start and the end of migrations.
func (w *Watcher) reportChanges(name string, state *nodeState, s *Status, partitions, bytes int64) {
	if s.ViewKey != state.viewKey && s.ViewKey != "" { // the key is empty while the node is joining
		var members []string
		for _, m := range s.Members {
			members = append(members, m.Node)
		}
		at := time.UnixMilli(s.CommittedMS)
		if s.CommittedMS == 0 {
			at = state.polledAt
		}
		w.observer.OnEvent(Event{At: at, Kind: result.EventView, Node: name, Text: "view " + s.ViewKey + ": " + strings.Join(members, " ")})
		state.viewKey = s.ViewKey
	}
	switch {
	case state.partitionsLeft == 0 && partitions > 0:
		w.observer.OnEvent(Event{At: state.polledAt, Kind: result.EventMigration, Node: name,
			Text: fmt.Sprintf("began: %d partitions, %d bytes", partitions, bytes)})
	case state.partitionsLeft > 0 && partitions == 0:
		w.observer.OnEvent(Event{At: state.polledAt, Kind: result.EventMigration, Node: name, Text: "ended"})
	}
	state.partitionsLeft = partitions
}

// updateRecovery sets f.ViewAgreedAfter once all nodes have committed the view that follows f, and f.RestoredAfter once redundancy has been
// restored. returning names the nodes that have just been brought back, if any. They will change the view, so further polls cannot
// confirm that a node's migrations have ended. One poll without migrations then suffices, instead of idlePollsNeeded.
func (w *Watcher) updateRecovery(f *FaultRecovery, returning []string) {
	if w.handleUndoneFault(f) {
		return
	}

	// All reachable nodes must report the same view since the fault, and the view must reflect the fault.
	removesNodes := slices.Contains([]Action{Kill, Term, Stop, Cut}, f.Action)
	var viewKey string
	var committedMS int64   // when the last node committed the view
	var idleSince time.Time // when the last node ended its migrations
	allIdle, degraded := true, false
	for _, n := range w.cluster.nodes {
		leaving := f.Action == Term && slices.Contains(f.Nodes, n.name)
		if !n.isRunning() || n.isPaused() || leaving || w.isCutOff(n.name) || slices.Contains(returning, n.name) {
			continue
		}

		state := w.nodeStates[n.name]
		if state.status == nil || state.polledAt.Before(f.At) || state.status.CommittedMS == 0 {
			return
		}
		disagrees := viewKey != "" && state.status.ViewKey != viewKey
		predatesFault := slices.ContainsFunc(f.Nodes, func(name string) bool { return state.status.HasMember(name) == removesNodes })
		if disagrees || predatesFault {
			return
		}

		viewKey = state.status.ViewKey
		committedMS = max(committedMS, state.status.CommittedMS)
		hasJustFinished := returning != nil && state.idlePolls > 0 && state.sawMigrations
		allIdle = allIdle && (state.idlePolls >= idlePollsNeeded || hasJustFinished)
		degraded = degraded || state.status.isUnderReplicated()
		if state.idleSince.After(idleSince) {
			idleSince = state.idleSince
		}
	}

	// A restart and a device failure can end with the same members as before. Only the commit time then
	// shows that the view is a new one.
	agreedAfter := time.UnixMilli(committedMS).Sub(f.At)
	keepsMembers := f.Action == Restart || f.Action == FailDevice
	if viewKey == "" || (keepsMembers && agreedAfter < 0) {
		return
	}

	if f.ViewAgreedAfter == 0 && agreedAfter > 0 {
		f.ViewAgreedAfter = agreedAfter
	}
	if allIdle && degraded {
		f.degraded = true
	} else if allIdle {
		f.RestoredAfter = max(idleSince.Sub(f.At), time.Millisecond) // zero would mean not restored
	}
}

// isCutOff reports whether a network partition isolates the node, which then has a view of its own.
func (w *Watcher) isCutOff(node string) (cut bool) {
	for _, f := range w.faults {
		if f.Action.isOnNetwork() && slices.Contains(f.Nodes, node) {
			cut = f.Action == Cut
		}
	}
	return cut
}

// handleUndoneFault handles a fault that was undone, for example by a restart, before the cluster had
// recovered from it. The recovery from f then ends with the recovery from that later action. The result
// reports whether f.RestoredAfter was set.
func (w *Watcher) handleUndoneFault(f *FaultRecovery) bool {
	undo := Restart
	switch f.Action {
	case Kill, Term:
	case Stop:
		undo = Cont
	case Cut:
		undo = Heal
	default:
		return false
	}

	for _, later := range w.faults {
		if later.Action == undo && later.At.After(f.At) && later.RestoredAfter > 0 && slices.Equal(later.Nodes, f.Nodes) {
			f.RestoredAfter = later.At.Add(later.RestoredAfter).Sub(f.At)
			return true
		}
	}
	return false
}
