package member

import (
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/wire"
)

// ClientLimits are the restrictions of a client's credentials. The node that receives a request from the
// client enforces them, so they are not sent with forwarded requests.
type ClientLimits struct {
	Client           string // the client's name, for the log
	ReadOnly         bool
	Namespaces       []string // the namespaces that the client may use; empty means all
	XDRSourceCluster uint8    // if not zero, the client is a link from this cluster and may do nothing else
}

// accessControl decides which requests a client may send, and counts those that its limits forbid.
type accessControl struct {
	*env
	*namespaceTable

	deniedRequests atomic.Uint64
	denialLoggedAt atomic.Int64 // Host.Now of the last log line; zero if none
}

// isRequestAllowed reports whether a client may send a frame. Unknown kinds are rejected.
func (ac *accessControl) isRequestAllowed(l *ClientLimits, k wire.Kind, payload []byte) bool {
	switch {
	case k == wire.KindHello:
		return true
	case l.XDRSourceCluster != 0: // a link may send only the frames of XDR
		return k >= wire.KindLinkHello && k <= wire.KindWanted
	case k == wire.KindConfirm:
		return true
	}

	// Every request for records begins with the index of its namespace.
	if len(payload) == 0 || int(payload[0]) >= len(ac.namespaces) {
		return false
	}
	if len(l.Namespaces) > 0 && !slices.Contains(l.Namespaces, ac.namespaces[payload[0]].cfg.Name) {
		return false
	}

	switch k {
	case wire.KindGet, wire.KindGetHeader, wire.KindBatchGet, wire.KindScan:
		return true
	case wire.KindOperate:
		return !l.ReadOnly || hasOnlyReadOps(payload)
	case wire.KindPut, wire.KindDelete, wire.KindTouch, wire.KindBatchPut:
		return !l.ReadOnly
	}
	return false
}

// hasOnlyReadOps reports whether an operate request consists only of reads.
func hasOnlyReadOps(payload []byte) bool {
	var q wire.Request
	return q.Parse(payload) == nil && wire.HasOnlyReads(q.Body)
}

// isStrongWrite reports whether a frame is a write to a strong-consistency namespace. Clients may retry writes in
// other namespaces, but here a retry could apply the write again after a later one.
func (ac *accessControl) isStrongWrite(k wire.Kind, payload []byte) bool {
	if len(payload) == 0 || int(payload[0]) >= len(ac.namespaces) || !ac.namespaces[payload[0]].IsStrong() {
		return false
	}
	switch k {
	case wire.KindPut, wire.KindDelete, wire.KindTouch, wire.KindBatchPut:
		return true
	case wire.KindOperate:
		return !hasOnlyReadOps(payload)
	}
	return false
}

// MayRunAdminCommand reports whether a session's client may run an admin command. changes is set if the command modifies the
// node. Only clients without limits may run modifying commands, because they affect all namespaces.
func (ac *accessControl) MayRunAdminCommand(s *Session, changes bool) bool {
	if s.Limits == nil {
		return true
	}
	isXDRLink := s.Limits.XDRSourceCluster != 0
	if !changes && !isXDRLink {
		return true
	}

	ac.recordDeniedRequest(s.Limits)
	return false
}

// denialLogInterval is the minimum interval between log lines about rejected requests.
const denialLogInterval = time.Minute

// DeniedRequests counts the requests that were rejected because of the client's ClientLimits.
func (ac *accessControl) DeniedRequests() uint64 { return ac.deniedRequests.Load() }

// recordDeniedRequest counts a request that the client's limits forbid, and logs at most one per
// denialLogInterval.
func (ac *accessControl) recordDeniedRequest(l *ClientLimits) {
	total := ac.deniedRequests.Add(1)

	// Of several concurrent callers, only the one that wins the swap logs.
	now := int64(ac.host.Now())
	last := ac.denialLoggedAt.Load()
	loggedRecently := last != 0 && now-last < int64(denialLogInterval)
	if loggedRecently || !ac.denialLoggedAt.CompareAndSwap(last, now) {
		return
	}
	ac.log.Warn("rejecting a request that the client's credentials do not allow", "client", l.Client, "refused_so_far", total)
}
