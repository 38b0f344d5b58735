package identity

import (
	"time"

	"headroom/node/internal/protocol/origin"
)

// settleAfter is how long a cluster must have had peers before it counts as settled. Nodes that
// remember one of its addresses call within 0.5 s, and may be the rest of the same cluster.
const settleAfter = 2 * time.Second

// reviewSeeds derives from the node's seeds whether its cluster is still looking for other nodes.
//
// Established becomes permanent with the next view, through the node's report. That is early
// enough, because a seed leaves only with a view. A write between views would stall the control
// plane if the data directory hangs.
func (t *Tracker) reviewSeeds(o *origin.Origin) {
	v := t.cfg.Node.View()
	longShared := o.SharedMS != 0 && t.cfg.Node.Now().WallMS-o.SharedMS >= settleAfter.Milliseconds()
	o.Settled = longShared && v != nil && t.hb.HasAllSeeds(v)
	o.Established = o.Established || o.Settled && t.cfg.Dir != nil
	t.awaitsSeeds.Store(o.SharedMS == 0 && o.LoadedMS == 0 && !t.hb.IsFounder())
}

// AwaitsSeeds reports whether this node started empty in order to join other nodes, and has never
// been in a view with one. It may be called from any goroutine.
func (t *Tracker) AwaitsSeeds() bool { return t.awaitsSeeds.Load() }
