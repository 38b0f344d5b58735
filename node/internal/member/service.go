package member

import (
	"errors"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/registry"
)

const (
	// LeavePollInterval is the interval at which a leaving node polls MayStop.
	LeavePollInterval = 20 * time.Millisecond
	// A node sends its goodbye GoodbyeCount times, GoodbyeGap apart, because datagrams can be lost. If none arrives,
	// the other nodes have to detect the departure from the node's closed port.
	GoodbyeCount = 3
	GoodbyeGap   = 10 * time.Millisecond
)

// serviceState records why this node hands its partitions over or is out of service, and announces that to the other nodes.
type serviceState struct {
	*env
	*viewState
	*namespaceTable
	control *controlPlane
	records *memberRecords
	lease   *lease

	leaving            atomic.Bool
	quiesced           atomic.Bool            // set by an operator, or when all devices have failed; not persisted
	quiescedForDevices atomic.Bool            // quiesced is set only because devices have failed
	withdrawn          atomic.Bool            // the node is taken out of service; see SetWithdrawn
	fatalProblem       atomic.Pointer[string] // why this node has permanently stopped serving, or nil
}

// BeginLeaving makes this node hand over its partitions. It cannot be undone.
func (ss *serviceState) BeginLeaving() {
	ss.leaving.Store(true)
	ss.host.Post(func(now cluster.Instant) {
		ss.control.heartbeat.SetLeaving(now)
		ss.control.membership.SetSelf(now, ss.selfMember())
	})
}

// IsLeaving reports whether BeginLeaving was called.
func (ss *serviceState) IsLeaving() bool { return ss.leaving.Load() }

// hasLeft reports whether this node rejects requests because it has left its cluster.
func (ss *serviceState) hasLeft() bool {
	if ss.records.IsRemoved() {
		return true
	}
	return ss.leaving.Load() && !ss.isMember()
}

// isMember reports whether this node, in this incarnation, is a member of its committed View.
func (ss *serviceState) isMember() bool {
	v := ss.view.Load()
	return v != nil && v.Has(ss.id, ss.cfg.Inc)
}

// SendGoodbye announces that this node is stopping. Afterwards the node serves nothing and installs no
// View. Only the control plane may call it, and must then call RunControlPlane.
func (ss *serviceState) SendGoodbye(now cluster.Instant) {
	ss.control.saidGoodbye = true
	ss.lease.DropLease()
	ss.control.heartbeat.SendGoodbye(now)
}

// Quiesce moves this node to the end of every succession list, or undoes that. It returns a
// description of the action for the operator.
//
// A new View assigns the partitions of a quiesced node to other nodes. When their replicas are
// complete, they become masters and the quiesced node drops its replicas. No operation fails
// meanwhile. The node stays a member and forwards requests. A restart clears the quiesced state, so
// that a machine serves again after maintenance.
func (ss *serviceState) Quiesce(on bool) (string, error) {
	switch {
	case ss.leaving.Load():
		return "", errors.New("this node is shutting down and is already handing its partitions over")
	case ss.fatalProblem.Load() != nil:
		return "", errors.New(*ss.fatalProblem.Load())
	case !on && ss.records.intent() != registry.Member:
		return "", errors.New("an operator has run remove for this node; undo that with `headroom-node add`")
	case !on && ss.AllDevicesFailed():
		return "", errors.New("all devices have failed: " + DeviceAdvice)
	}

	// The operator's decision replaces one that the node made because its devices had failed.
	ss.quiescedForDevices.Store(false)
	if ss.quiesced.Swap(on) == on {
		if on {
			return "was already quiesced", nil
		}
		return "was not quiesced", nil
	}

	if !ss.host.Post(ss.announceQuiesced) {
		ss.quiesced.Store(!on)
		return "", errors.New("this node is overloaded; try again")
	}
	ss.log.Info("quiesce", "on", on)

	if !on {
		return "no longer quiesced: it gets its partitions back", nil
	}
	if v := ss.view.Load(); v != nil && len(v.Members) == 1 {
		return "quiesced; it keeps serving because it is the only node, until another node joins and takes over", nil
	}
	return "quiesced: its partitions are moving to other nodes; safe-to-stop succeeds when they have moved", nil
}

// announceQuiesced passes this node's state to the other nodes.
func (ss *serviceState) announceQuiesced(now cluster.Instant) {
	ss.control.heartbeat.SetQuiesced(now, ss.IsQuiesced() || ss.cfg.Witness) // a witness is always quiesced
	ss.control.membership.SetSelf(now, ss.selfMember())
}

// IsQuiesced reports whether this node is quiesced: by an operator, for its removal, or because its devices have failed.
func (ss *serviceState) IsQuiesced() bool {
	return ss.quiesced.Load() || ss.records.intent() == registry.Draining
}

// quiesceForDevices keeps the node quiesced for as long as all its devices have failed.
func (ss *serviceState) quiesceForDevices(now cluster.Instant) {
	switch must := ss.AllDevicesFailed(); {
	case must && !ss.quiesced.Swap(true):
		ss.quiescedForDevices.Store(true)
	case !must && ss.quiescedForDevices.Swap(false):
		ss.quiesced.Store(false)
	default:
		return
	}

	ss.announceQuiesced(now)
}

// selfMember returns the Member with which this node describes itself to the other nodes.
func (ss *serviceState) selfMember() cluster.Member {
	m := ss.control.self
	m.Quiesced = ss.IsQuiesced() || ss.leaving.Load() || ss.cfg.Witness
	return m
}

// SetWithdrawn(true) takes the node out of service, with the same effect as a wrong clock. The node holds no
// lease and joins no View, and its heartbeats tell the other nodes to continue without it. SetWithdrawn(false)
// lets the node rejoin. SetWithdrawn reports whether the setting changed, and may be called from any goroutine.
func (ss *serviceState) SetWithdrawn(on bool) (changed bool) {
	changed = ss.withdrawn.Swap(on) != on
	if on {
		ss.lease.DropLease()
	}
	return changed
}

// IsWithdrawn reports whether SetWithdrawn has taken the node out of service.
func (ss *serviceState) IsWithdrawn() bool { return ss.withdrawn.Load() }

// mustWithdraw reports whether the Host or the other nodes keep this node out of service.
func (ss *serviceState) mustWithdraw() bool {
	return ss.withdrawn.Load() || ss.control.dataDirBlocked || ss.control.liveness.IsExcluded()
}

// FatalProblem returns the reason why this node has permanently stopped serving, or "".
func (ss *serviceState) FatalProblem() string {
	if p := ss.fatalProblem.Load(); p != nil {
		return *p
	}
	return ""
}

// CannotJoinPrefix is the prefix of Node.FatalProblem if the node's configuration conflicts with the cluster's.
const CannotJoinPrefix = "cannot join the cluster: "

// refuseToJoin records why this node cannot join the cluster, announces its departure, and stops the process.
func (ss *serviceState) refuseToJoin(why string) {
	text := CannotJoinPrefix + why
	if !ss.fatalProblem.CompareAndSwap(nil, &text) {
		return
	}
	ss.log.Error("cannot join the cluster", "why", why)
	ss.SendGoodbye(ss.host.Now())
	ss.host.Stop(text)
}
