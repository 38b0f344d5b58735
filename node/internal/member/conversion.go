package member

import (
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/viewplan"
)

// Package viewplan decides when an AP namespace becomes strong (consistency.go). This file applies its decisions, and requests
// the View in which it can convert.

// The pause before a View for a conversion lets all members learn that the current View is established. It doubles with
// each attempt, because every View change stalls the requests briefly.
const (
	minConversionPause = time.Second
	maxConversionPause = time.Minute
)

// conversionState is the progress of a namespace's conversion. Only the control plane changes it.
type conversionState struct {
	isPossible     atomic.Bool     // this AP member has reported for a View that it has not committed yet
	hasModeChanged bool            // the current View has changed Namespace.IsStrong
	committedAt    cluster.Instant // when the current View was committed
	extraPause     time.Duration   // what the failed attempts add to minConversionPause
}

// commitConsistency adopts the consistency of a committed View, before its plan is applied.
func (ns *Namespace) commitConsistency(committed *viewplan.Namespace) {
	strong := committed.Policy.Strong
	ns.conversion.hasModeChanged = strong != ns.IsStrong()
	ns.conversion.committedAt = ns.n.host.Now()

	if ns.conversion.hasModeChanged {
		ns.setStrong(strong)
	}
	ns.conversion.isPossible.Store(false)

	switch {
	case strong && ns.conversion.hasModeChanged:
		ns.n.log.Info("namespace is becoming strong", "namespace", ns.cfg.Name)
	case !strong && ns.wantsStrong():
		ns.votes.CommitAP()
		ns.n.log.Info("namespace is AP, and waits to become strong", "namespace", ns.cfg.Name, "why", committed.WhyNotStrong)
	}
}

// requestViewForConversion makes the principal request a View once the migrations that have delayed a conversion are done.
func (n *Node) requestViewForConversion(now cluster.Instant) {
	for _, ns := range n.namespaces {
		committed, c := ns.CommittedPlan(), &ns.conversion
		if committed == nil || committed.View.Principal() != n.id {
			continue
		}

		isWaiting := committed.WhyNotStrong == viewplan.WhyUnsettled || committed.ConversionWait > 0
		pause := min(minConversionPause+c.extraPause, maxConversionPause)
		if !isWaiting || n.frozen.Load() || now.Sub(c.committedAt) < pause+committed.ConversionWait {
			continue
		}

		if sum, allReported := n.reportedProgress(n.view.Load()); allReported && !sum.Migrating && !ns.awaitsStoredView() {
			c.extraPause += pause
			n.control.membership.WantView(now)
		}
	}
}
