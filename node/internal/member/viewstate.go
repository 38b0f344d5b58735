package member

import (
	"sync/atomic"

	"headroom/node/cluster"
)

// viewState publishes the committed View to all goroutines. Only the control plane changes it.
type viewState struct {
	view              atomic.Pointer[cluster.View]
	viewCommittedAtMS atomic.Int64 // when the current View took effect, in Unix milliseconds
	frozen            atomic.Bool
}

// View returns the View that this node has committed, or nil before the first.
func (vs *viewState) View() *cluster.View { return vs.view.Load() }

// ViewCommittedAtMS returns when the current View took effect on this node, in milliseconds since the Unix epoch. It returns
// zero if no View has taken effect yet.
func (vs *viewState) ViewCommittedAtMS() int64 { return vs.viewCommittedAtMS.Load() }

// IsFrozen reports whether this node is frozen for a View change.
func (vs *viewState) IsFrozen() bool { return vs.frozen.Load() }
