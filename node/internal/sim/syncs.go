package sim

import (
	"strings"
	"syscall"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/member/nodetime"
)

// hangingSync is the delay from which a sync counts as hanging. It exceeds every failover time.
const hangingSync = 5 * time.Second

// DelaySyncs makes each background sync of the node take between half of d and d longer, also in
// its later processes. Zero ends the delay, and completes the syncs that are in flight.
func (n *Node) DelaySyncs(d time.Duration) {
	switch {
	case d >= hangingSync:
		n.w.note(FaultHungSync)
	case d > 0:
		n.w.note(FaultSlowSync)
	}
	n.w.logf("node%d: syncs take up to %v longer", n.ID, d)
	n.syncDelay = d
	if !n.Up {
		return
	}
	if d == 0 {
		for _, finish := range n.proc.delayed {
			n.w.After(0, finish)
		}
		n.proc.delayed = nil
	}
	for _, s := range n.proc.opened {
		if v := s.vol; v != nil {
			v.storeAt = n.Now().Add(n.syncLag())
			if v.flushAt != cluster.Never {
				v.flushAt = n.Now().Add(n.syncLag())
			}
		}
	}
	n.scheduleTick()
}

// syncLag returns the extra time that the node's next sync takes.
func (n *Node) syncLag() time.Duration {
	if n.syncDelay == 0 {
		return 0
	}
	return n.syncDelay - time.Duration(n.w.rand.Int64N(int64(n.syncDelay/2)+1))
}

// step marks a point at which a scenario may crash nodes: the node has handled a message of a view
// change or of a migration, or is just before or after a sync that it waits for.
func (n *Node) step(migration bool) {
	if n.w.onStep != nil {
		n.w.onStep(n, migration)
	}
}

// survivesStep marks a step of a view change, and reports whether the process is still running.
func (p *process) survivesStep() bool {
	if p.alive() {
		p.n.step(false)
	}
	return p.alive()
}

// nodeDir is the directory of a node's own files.
type nodeDir struct {
	disk.Dir
	n *Node
}

// Create implements disk.Dir.
func (d nodeDir) Create(name string) (disk.File, error) {
	if d.n.timesFail && strings.HasPrefix(name, nodetime.TimesFile) {
		return nil, syscall.ENOSPC
	}
	return d.Dir.Create(name)
}
